package joining

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
)

// A Service describes the service of an applicant that is an operator.
type Service struct {
	// Addresses.Host is required. Addresses.Port is passed to [installation.ChoosePort], unless there is a [Seat],
	// whose ports the service shares.
	installation.Addresses
	// CA must have been opened with [installation.CA.Open].
	installation.CA
}

// draftService checks the addresses of the service, if there is one, and chooses its ports.
func (c *creation) draftService() (err error) {
	s := c.Service
	if s == nil {
		return nil
	}
	s.Host = strings.ToLower(s.Host)
	if c.Seat != nil {
		s.Port = c.Seat.Port
	} else {
		s.Port, err = installation.ChoosePort(s.Port)
		if err != nil {
			return err
		}
	}
	return s.Check()
}

// addService adds the service, if there is one, to the staged folder and to c.File.
func (c *creation) addService(stage *installation.Staging) (err error) {
	if c.Service == nil {
		return nil
	}
	s := c.Service.Addresses.Service()
	s.Organisation = c.Application.Name
	s.LegalName = c.Organisation.LegalName
	s.CA = c.Service.CA
	s.Nodes = c.Ledger.Nodes
	var owner ledger.OrgID // The applicant has no id yet.
	var namespaces []client.Namespace
	for _, claim := range c.Namespaces {
		var n client.Namespace
		n.Type = claim.Type
		n.Value = claim.Value
		namespaces = append(namespaces, n)
	}
	if known := c.basis.Registered; known != nil {
		owner = known.ID
		s.LegalName = known.LegalName
		if namespaces, err = c.client.Registry().Namespaces(c.ctx); err != nil {
			return err
		}
	}
	s.DeviceDomain = operator.DeviceDomain(namespaces, owner)
	if s.DeviceDomain == "" {
		return input.Usage(fmt.Errorf("the service of %s needs a domain; apply for one with --namespace dns:SUFFIX, or with quorate org update if you are registered", s.Organisation))
	}
	if c.File == nil {
		c.File = c.Service.FileWithoutNode()
	}
	return stage.AddService(c.ctx, c.File, s)
}

// RegisterService registers the service in an applicant's folder, and reports whether it has. It does nothing if the
// folder has no service that waits for that, or if the members have not decided yet. It calls admins only to sign.
//
// Its one write to the folder comes last, and puts the operator's id into the configuration. So it can be repeated
// after a crash, or after the admins have submitted an offer.
func (s *Status) RegisterService(
	ctx context.Context, dir string, admins func() (operator.Admins, error),
) (bool, error) {
	if s.Stage != Registered && s.Stage != Candidate && s.Stage != Member {
		return false, nil
	}
	path := in(dir, installation.ConfigName)
	f, err := installation.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if !f.Unregistered() {
		return false, nil
	}
	signers, err := admins()
	if err != nil {
		return false, err
	}
	if err := operator.RegisterAt(ctx, s.client, &f.Config, signers, time.Now); err != nil {
		return false, err
	}
	return true, f.Write(path)
}
