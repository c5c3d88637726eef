package serve

import (
	"cmp"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

func newInit() *cobra.Command {
	var ic operator.InitConfig
	var admins signing.Flags
	var csr bool
	cmd := &cobra.Command{
		Use:   "init --dir DIR --org NAME --signer ADMIN... --url URL --http-url URL [--csr | --chain FILE]",
		Short: "Create and register an operator's CA and service",
		Long: `Create a root CA, an issuing CA and a service key in DIR, register the last two on the ledger, and
write the configuration DIR/service.json and the admin file DIR/admin.json. As many admins must sign as the operator
requires. The service needs neither their keys nor the root's key afterwards. If the command fails, run it again.

If the admin keys are on other machines, run the command with --offer, have the admins sign and submit that file with
"quorate sign", and run the command again without --offer and --signer.

Every certificate names --http-url for OCSP and CRLs, so choose a URL that will last.

To put the issuing CA under a CA that you have, run the command with --csr, have your CA sign DIR/ca.csr, and run it
again with --chain. A key is a file or a KMS URI, and is generated if it does not exist. See
docs/guides/operator/README.md.`,
		Example: `  quorate serve init --dir svc --org op-one --signer admin-1.key --signer admin-2.key \
    --url https://ca.op-one.example:8443 --http-url http://ca.op-one.example:8080`,
	}
	f := cmd.Flags()
	f.StringVar(&ic.Dir, "dir", "", "directory for the service's files")
	f.StringVar(&ic.Organisation, "org", "", "short name of the operator")
	admins.AddSigning(cmd)
	f.StringSliceVar(&ic.Nodes, "node", nil, "URL of a node; name the node of every member")
	f.StringVar(&ic.Policy, "policy", "", "trust policy file")
	f.StringVar(&ic.HTTPS.URL, "url", "", "HTTPS URL at which clients reach ACME and EST")
	f.StringVar(&ic.HTTP.URL, "http-url", "", "plain HTTP URL at which clients reach CMP, OCSP and CRLs")
	f.StringVar(&ic.HTTPS.Listen, "listen", "", "address of the HTTPS listener; default: the port of --url")
	f.StringVar(&ic.HTTP.Listen, "http-listen", "",
		"address of the plain HTTP listener; default: the port of --http-url")
	f.StringVar(&ic.Admin.Listen, "admin-listen", operator.DefaultAdminAddress, "address of the admin API's listener")
	f.StringVar(&ic.Admin.URL, "admin-url", "", "HTTPS URL at which admins reach that listener; default: its address")
	f.StringVar(&ic.FirstAdmin, "admin-name", "admin", "name of the service's first admin, who has all roles")
	f.StringVar(&ic.Database, "database", "", "postgres:// URL, or SQLite file in DIR; default: service.db")
	f.StringVar(&ic.RootKey, "root-key", "", "key of the root CA; default: DIR/root.key")
	f.StringVar(&ic.CAKey, "ca-key", "", "key of the issuing CA; default: DIR/ca.key")
	f.StringVar(&ic.ServiceKey, "service-key", "",
		"service key, which may be registered already; default: DIR/service.key")
	f.StringVar(&ic.DeviceDomain, "device-domain", "", "subdomain reserved for devices; default: devices.NAMESPACE")
	f.StringVar(&ic.Country, "country", "", "two-letter country code for the subjects of certificates")
	f.BoolVar(&csr, "csr", false, "only write DIR/ca.csr, for an existing CA to sign")
	f.StringVar(&ic.Chain, "chain", "", "PEM file with the signed issuing CA, followed by its issuers up to the root")
	cli.Require(cmd, "dir", "org", "node", "policy")
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		if csr && ic.Chain != "" {
			return nil, input.Usage(fmt.Errorf("--csr and --chain are two separate runs; give only one"))
		}
		if csr {
			return writeCSR(cmd, ic)
		}
		return initService(cmd, ic, &admins)
	}, cli.ShowSummary)
}

func writeCSR(cmd *cobra.Command, ic operator.InitConfig) (*cli.Summary, error) {
	path := filepath.Join(ic.Dir, operator.CSRName)
	return cli.Summarise(map[string]string{"csr": path},
		"Wrote %s. Have your CA sign it with the requested extensions.", path).
		Add("Then run this command again with --chain FILE instead of --csr."), operator.WriteCSR(cmd.Context(), ic)
}

func initService(cmd *cobra.Command, ic operator.InitConfig, admins *signing.Flags) (_ *cli.Summary, err error) {
	if err := cli.Given(cmd, "url", "http-url"); err != nil {
		return nil, err
	}
	if ic.Admins, ic.Offer, err = admincmd.SignersOrOffer(cmd, admins); err != nil {
		return nil, err
	}
	ic.HTTPS, ic.HTTP = withDefaults(ic.HTTPS, "443"), withDefaults(ic.HTTP, "80")
	ic.Admin.URL = strings.TrimSuffix(cmp.Or(ic.Admin.URL, "https://"+ic.Admin.Listen), "/")
	cfg, err := operator.Init(cmd.Context(), ic)
	if err != nil {
		return nil, err
	}
	file := func(name string) string { return filepath.Join(ic.Dir, name) }
	s := cli.Summarise(map[string]string{
		"organisation":     cfg.Organisation.Name,
		"config":           file(operator.ConfigName),
		"device_domain":    cfg.CA.DeviceDomain,
		"admin_file":       file(operator.AdminName),
		"root_certificate": file(operator.RootName),
	},
		"Registered the issuing CA and the service key of %s.", cfg.Organisation.Name).Add("")
	s.Add("  configuration     %s", file(operator.ConfigName))
	s.Add("  admin file        %s (secret)", file(operator.AdminName))
	s.Add("  database key      %s (secret; quorate serve backup includes it)", file(operator.SecretKeyName))
	s.Add("  root certificate  %s", file(operator.RootName))
	s.Add("  device domain     %s", cfg.CA.DeviceDomain).Add("")
	if ic.Chain == "" && ic.RootKey == "" {
		s.Add("The service does not need %s. Move it to offline storage.", file("root.key"))
	}
	s.Add("Start the service with: quorate serve --config %s", file(operator.ConfigName))
	return s.Add("Login for subscribers is off. To switch it on, %s.", signin.HowToEnable), nil
}

// withDefaults completes an endpoint. It listens on the URL's port, and only on the loopback interface if the URL is
// local.
func withDefaults(e component.Endpoint, defaultPort string) component.Endpoint {
	e.URL = strings.TrimSuffix(e.URL, "/")
	u, err := url.Parse(e.URL)
	if e.Listen != "" || err != nil {
		return e
	}
	e.Listen = ":" + cmp.Or(u.Port(), defaultPort)
	if host := u.Hostname(); host == "localhost" || host == "127.0.0.1" {
		e.Listen = "127.0.0.1" + e.Listen
	}
	return e
}
