package start

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/joining"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

func (j *joinFlags) addServiceFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&j.service.Host, "service-host", "",
		"DNS name or IP address at which clients reach an operator's service; default: --host")
	addCAFlags(f, &j.service.CA)
	f.StringArrayVar(&j.signing.Signers, "signer", nil, "governance key that signs a new application, or admin key that registers the service; may be repeated; default: in DIR/offline")
	j.signing.AddOffer(cmd)
}

// serviceOrNil returns the service that the flags describe, or nil if the organisation runs none.
func (j *joinFlags) serviceOrNil() (*joining.Service, error) {
	switch {
	case len(j.signing.Signers) > 0 || j.signing.Offer != "":
		return nil, errors.New("--signer and --offer are for a later run, when the folder exists; leave them out")
	case !j.operator && j.service.Host != "":
		return nil, errors.New("--service-host is for an operator; add --operator")
	}
	if err := j.service.CA.Open(j.operator); err != nil {
		return nil, err
	}
	if !j.operator {
		return nil, nil
	}
	j.service.Port = j.seat.Port
	return &j.service, nil
}

// registerService registers the folder's service if that is due, and adds the result or the next step to s.
func (j *joinFlags) registerService(s *cli.Summary, status *joining.Status) (*cli.Summary, error) {
	unsigned := false
	done, err := status.RegisterService(j.Cmd.Context(), j.dir, func() (operator.Admins, error) {
		unsigned = len(j.signing.Signers) == 0 && j.signing.Offer == ""
		if unsigned {
			if _, err := os.Stat(j.path(installation.AdminKey)); err == nil {
				j.signing.Signers = []string{j.path(installation.AdminKey)}
			}
		}
		return admincmd.SignersOrOffer(j.Cmd, &j.signing)
	})
	switch code, _ := reason.CodeOf(err); {
	case unsigned && code == reason.NotAuthorised: // The user may only have asked how far the application has come.
		s.Add("").Add("Your admins must still register the service. Give their keys, or write an offer for them:")
		s.Add("").Add("  quorate join %s --signer KEY...", quote(j.dir))
		return s.Add("  quorate join %s --offer FILE", quote(j.dir)), nil
	case done:
		s.Add("").Add("Registered the issuing CA and the service key. Start the daemon, or restart it if it runs:")
		s.Add("").Add("  quorate serve --config %s", quote(j.path(installation.ConfigName)))
		s.Add("").Add("Give %s to relying parties. To let a system enrol, run:", j.path(installation.RootName))
		s.Add("").Add("  quorate authority credential add --allow NAME")
	}
	return s, err
}
