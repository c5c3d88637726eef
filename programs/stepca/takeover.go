package stepca

import (
	"context"
	"crypto"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

// settings are those of the service's component for step-ca's API. Only an import reads them.
type settings struct {
	// Provisioners has what each provisioner has become, by its id.
	Provisioners map[string]successor `json:"provisioners"`
}

// A successor is the credential that stands for a provisioner.
type successor struct {
	Credential string `json:"credential"`
	Digest     string `json:"digest"` // of the provisioner at the time of the plan
}

// OpenKey opens the issuing CA's key, and checks that Quorate can use that CA. The passphrase is the one in ca.json, or
// comes from where package keystore looks for it.
func (s *Source) OpenKey(now time.Time) (key crypto.Signer, err error) {
	if s.Config.Password != "" && !keystore.IsURI(s.Key) {
		key, err = ca.ReadEncryptedSigner(s.Key, func() ([]byte, error) { return []byte(s.Config.Password), nil })
	} else {
		key, err = keystore.Open(s.Key)
	}
	if err != nil {
		return nil, input.Usage(err)
	}
	if err := authority.CheckChain(s.Chain, key.Public(), now); err != nil {
		return nil, input.Usage(err)
	}
	return key, nil
}

// A Takeover is a plan that is ready to be carried out.
type Takeover struct {
	Source *Source
	Plan   *Plan
	Key    crypto.Signer // from [Source.OpenKey]
	Now    func() time.Time

	// Imported is the result of the first import, once [installation.Create] has succeeded.
	Imported *Report
}

// Configure makes [installation.Create] carry out the plan with a configuration. It sets the names and the CA.
func (t *Takeover) Configure(cfg *installation.CreateConfig) {
	p := t.Plan
	cfg.Operator = true
	cfg.DNS = p.Namespaces[0]
	cfg.Host = p.Hosts[0]
	cfg.Chain = t.Source.Chain
	cfg.CASigner = t.Key
	cfg.CAKey = t.Source.Key
	cfg.Predecessor = p.predecessor()
	cfg.Predecessor.Import = t.fill
}

// ChoosePorts returns the first of the installation's own ports, as [installation.ChoosePort] does, and adds their
// listeners to the plan.
func (p *Plan) ChoosePorts(port int) (int, error) {
	port, err := p.predecessor().ChoosePort(port)
	if err != nil {
		return 0, err
	}
	p.Listeners = p.predecessor().Listeners(installation.Addresses{Host: p.Hosts[0], Port: port})
	return port, nil
}

func (p *Plan) predecessor() *installation.Predecessor {
	return &installation.Predecessor{
		HTTPS:        component.Endpoint{Listen: p.Listen, URL: p.URL},
		ListenHTTP:   p.ListenHTTP,
		Hosts:        p.Hosts[1:],
		Namespaces:   p.Namespaces[1:],
		DeviceDomain: p.DeviceDomain,
	}
}

// fill gives a new service its templates and credentials, and makes the first import.
func (t *Takeover) fill(ctx context.Context, cfg *operator.Config) error {
	signer, err := operator.NewAuthority(cfg, t.Source.Chain, t.Key, t.Now)
	if err != nil {
		return err
	}
	saved := settings{Provisioners: map[string]successor{}}
	event := audittrail.Event{Action: "step-ca.take-over"}
	err = operator.Locally(ctx, cfg, t.Now, event, func(d operator.Database) error {
		templates := catalog.New(catalog.Config{
			DB:    d.DB,
			CA:    func() *authority.Authority { return signer },
			Check: func(context.Context, authority.Request, *authority.Draft) error { return nil },
			Now:   t.Now,
		})
		for _, g := range t.Plan.Grants {
			if err := templates.Add(ctx, g.Template, ""); err != nil {
				return fmt.Errorf("provisioner %q: %w", g.Provisioner, err)
			}
			credential, err := d.Credentials.Add(ctx, g.Settings)
			if err != nil {
				return fmt.Errorf("provisioner %q: %w", g.Provisioner, err)
			}
			saved.Provisioners[g.from.ID] = successor{credential.ID, t.Source.digest(g.from)}
		}
		return nil
	})
	if err != nil {
		return err
	}
	cfg.CA.Limits = t.Plan.Limits
	data, _ := json.Marshal(saved) // Strings always encode.
	cfg.Components = map[string]json.RawMessage{operator.StepComponent: data}
	t.Imported, err = Import(ctx, t.Source, cfg, t.Now)
	return err
}
