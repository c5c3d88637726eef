package authority

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
)

func newIssuer() *cobra.Command {
	list := admincmd.List(&cobra.Command{
		Use:   "list",
		Short: "List the issuing CAs",
		Long: `List the issuing CAs, the default first. VALID counts the certificates that are neither expired nor
revoked. KEY MISSING ON names the running instances that have not opened the key.`,
		Example: "  quorate authority issuer list",
	}, "/admin/issuers/list", new(admin.PageRequest), []string{
		"ID", "STATE", "EXPIRES", "VALID", "ROOT", "SUBJECT", "KEY MISSING ON",
	},
		func(i issuers.IssuerInfo) []any {
			return []any{
				i.ID, i.State, i.NotAfter.Format(time.DateOnly), i.Valid, i.Root, i.Subject,
				strings.Join(i.MissingOn, " "),
			}
		})
	makeDefault := changeCommand(&cobra.Command{
		Use:   "default ID",
		Short: "Make an issuing CA sign all new certificates",
		Long: `Make an issuing CA sign all new certificates, including those of the service's TLS and CMP keys. The
earlier default keeps its CRLs and OCSP, and its certificates renew under the new one. The command refuses until the
issuer is registered, every running instance has its key, the nodes answer OCSP for it, and clients of the current
roots can verify it.`,
		Example: "  quorate authority issuer default 5f0c3a9d1b7e4c22",
	}, "/admin/issuers/default", "switch although instances, nodes or clients are not ready", showIssuer)
	retire := changeCommand(cli.Irreversible(&cobra.Command{
		Use:   "retire ID",
		Short: "Take an issuing CA out of the trusted set",
		Long: `Retire an issuing CA for good. Gateways drop it, and CMP and EST no longer list it. While its key
exists, the service signs its CRLs and responder certificates until its last certificate expires.`,
		Example: "  quorate authority issuer retire 5f0c3a9d1b7e4c22",
	}, "This retires the issuing CA ARGS for good."), "/admin/issuers/retire",
		"retire it although certificates are valid or an instance still uses it", showIssuer)
	return cli.Noun("issuer", "Rotate the service's issuing CAs", list, newIssuerRequest(), newIssuerAdd(),
		makeDefault, retire)
}

// changeCommand completes a command that takes the id of an issuer or a root, and --force.
func changeCommand[Out any](cmd *cobra.Command, path, force string, show func(io.Writer, Out) error) *cobra.Command {
	var in issuers.IssuerChange
	cmd.Args = cobra.ExactArgs(1)
	cmd.Flags().BoolVar(&in.Force, "force", false, force)
	return admincmd.Call(cmd, path, &in, admincmd.FirstArgument(&in.ID), show)
}

func showIssuer(w io.Writer, i issuers.IssuerInfo) error {
	cli.PrintLine(w, "%s %s: %s", i.ID, i.State, i.Subject)
	if len(i.MissingOn) > 0 {
		cli.PrintLine(w, "These instances have not opened the key %s yet: %s", i.Key, strings.Join(i.MissingOn, ", "))
	}
	return nil
}

// An issuerRequest has the flags of "issuer request".
type issuerRequest struct{ key, name, chain, root, out string }

func newIssuerRequest() *cobra.Command {
	var r issuerRequest
	cmd := &cobra.Command{
		Use:   "request --config FILE --key KEY (--name NAME | --chain FILE) --out FILE",
		Short: "Write the certificate request of a new or renewed issuing CA",
		Long: `With --name, generate the key of a new issuing CA, unless it exists, and write a certificate request.
With --chain, request another certificate for an issuing CA and its key. The command refuses a request that the root's
path length, name constraints or expiry forbid.

Have the root sign the request with "quorate authority root sign" or with your own CA software. Then run "quorate
authority issuer add".`,
		Example: `  quorate authority issuer request --config svc/quorate.json --key svc/state/ca-2.key --name "Issuing CA 2" --out ca-2.csr
  quorate authority issuer request --config svc/quorate.json --key svc/state/ca.key \
    --chain svc/state/chain.pem --out ca-2.csr`,
	}
	f := cmd.Flags()
	f.StringVar(&r.key, "key", "", "key of the issuing CA, as a file or a KMS URI")
	f.StringVar(&r.name, "name", "", "common name of a new issuing CA")
	f.StringVar(&r.chain, "chain", "", "PEM file with the issuing CA to renew, followed by its issuers up to the root")
	f.StringVar(&r.root, "root", "",
		"certificate of the root that will sign; default: the issuer in --chain, or else in ca.chain")
	f.StringVar(&r.out, "out", "", "file for the request")
	cli.Require(cmd, "key", "out")
	return admincmd.Local(cmd, func(_ context.Context, cfg *operator.Config, _ []string) (*cli.Summary, error) {
		if (r.name == "") == (r.chain == "") {
			return nil, input.Usage(errors.New("give --name for a new issuing CA, or --chain to renew one"))
		}
		der, until, err := r.create(cmd, cfg)
		if err != nil {
			return nil, input.Usage(err)
		}
		s, err := writeFiles(outFile{r.out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})})
		if err != nil {
			return nil, err
		}
		return s.Add("The root can sign it, for use until %s at the latest.", until.Format(time.DateOnly)), nil
	})
}

// create returns a request that the root can sign, in DER, and the time at which that root's chain expires.
func (r issuerRequest) create(cmd *cobra.Command, cfg *operator.Config) (der []byte, until time.Time, err error) {
	chain, err := input.ReadChain(cmp.Or(r.chain, cfg.Path(cfg.CA.Chain)))
	if err != nil {
		return nil, until, err
	}
	parents := chain[min(1, len(chain)-1):]
	if r.root != "" {
		if parents, err = input.ReadChain(r.root); err != nil {
			return nil, until, err
		}
	}
	der, key, err := r.sign(cmd, cfg, chain[0])
	if err != nil {
		return nil, until, err
	}
	if err := operator.CheckRequest(cfg, der, key, parents, time.Now); err != nil {
		return nil, until, fmt.Errorf("%w; if another root will sign, give it as --root", err)
	}
	return der, authority.LastValid(parents, parents[0].NotAfter), nil
}

// sign returns the request and its key. old is the certificate to renew, if r has no name.
func (r issuerRequest) sign(
	cmd *cobra.Command, cfg *operator.Config, old *x509.Certificate,
) (der []byte, key crypto.Signer, err error) {
	if r.name == "" {
		key, err = keystore.Open(r.key)
		if err != nil {
			return nil, nil, err
		}
		der, err = authority.NewRenewalCSR(old, key)
		return der, key, err
	}
	if key, err = cli.EnsureKey(cmd, r.key); err != nil {
		return nil, nil, err
	}
	if own, ok := old.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); ok && own.Equal(key.Public()) {
		return nil, nil, fmt.Errorf("the key is that of %q; renew it with --chain instead of --name, or give a new key",
			old.Subject)
	}
	der, err = authority.NewCSR(authority.CAConfig{
		Key:          key,
		CommonName:   r.name,
		Organization: cfg.CA.Organisation,
		Country:      cfg.CA.Country,
	})
	return der, key, err
}

func newIssuerAdd() *cobra.Command {
	var config, key, chainFile string
	var admins signing.Flags
	cmd := &cobra.Command{
		Use:   "add --config FILE --key KEY --chain FILE (--signer ADMIN... | --offer FILE)",
		Short: "Add an issuing CA and register it on the ledger",
		Long: `Add an issuing CA to the running service, and register it on the ledger for all the operator's
namespaces. It signs no certificates until "quorate authority issuer default". The command can be repeated, also to
change where the key is.

The database stores only the key's name, so every instance needs the key under that name. A file in the service's
directory is named relative to that directory.

If the admin keys are on other machines, use --offer, and have the admins sign and submit that file with "quorate
sign".`,
		Example: `  quorate authority issuer add --config svc/quorate.json --key svc/state/ca-2.key --chain ca-2.pem \
    --signer admin-1.key --signer admin-2.key`,
	}
	f := cmd.Flags()
	f.StringVar(&config, "config", "", "the service's configuration file")
	f.StringVar(&key, "key", "", "key of the issuing CA, as a file or a KMS URI")
	f.StringVar(&chainFile, "chain", "", "PEM file with the issuing CA, followed by its issuers up to the root")
	cli.AllowRoot(cmd) // Only root may be able to read both the folder and the signer's key.
	admins.AddSigning(cmd)
	cli.Require(cmd, "config", "key", "chain")
	return cli.AdminCommand(cmd,
		func(ctx context.Context, api *admin.Client, _ []string) (info issuers.IssuerInfo, err error) {
			signers, err := admincmd.SignersOrOffer(cmd, &admins)
			if err != nil {
				return info, err
			}
			cfg, c, err := openService(ctx, config)
			if err != nil {
				return info, err
			}
			chain, err := input.ReadChain(chainFile)
			if err != nil {
				return info, err
			}
			signer, err := openIssuerKey(key)
			if err != nil {
				return info, input.Usage(err)
			}
			if err := operator.CheckIssuer(cfg, chain, signer, time.Now); err != nil {
				return info, input.Usage(err)
			}
			in := issuers.NewIssuer{Key: keyName(cfg.Dir, key)}
			for _, cert := range chain {
				in.Chain = append(in.Chain, cert.Raw)
			}
			if err := api.Call(ctx, http.MethodPost, "/admin/issuers/add", in, &info); err != nil {
				return info, err
			}
			if err := operator.RegisterIssuer(ctx, c, cfg, chain[0], signer, signers); err != nil {
				return info, fmt.Errorf("the service has issuer %s, but the ledger does not yet: %w", info.ID, err)
			}
			return info, nil
		}, showIssuer)
}

// openService reads a service's configuration and opens its ledger, as the owner of its folder.
func openService(ctx context.Context, config string) (cfg *operator.Config, c *client.Client, _ error) {
	err := cli.AsOwner(filepath.Dir(config), func() (err error) {
		if cfg, err = installation.ReadService(config); err != nil {
			return input.Usage(err)
		}
		c, err = operator.OpenLedger(ctx, cfg)
		return err
	})
	return cfg, c, err
}

// openIssuerKey opens the key of an issuing CA. If root gets a file in another user's directory, that file must hold
// the key itself. A reference to a module would let that user choose a library for root to load.
func openIssuerKey(name string) (key crypto.Signer, _ error) {
	dir := filepath.Dir(name)
	if _, other := cli.OtherOwner(dir); other == nil || keystore.IsURI(name) {
		return keystore.Open(name)
	}
	err := cli.AsOwner(dir, func() (err error) {
		if keystore.Reference(name) != "" {
			return fmt.Errorf("%s refers to a module or an agent, and another user can change it; give the key's URI as --key", name)
		}
		key, err = keystore.OpenFile(name)
		return err
	})
	return key, err
}

// keyName returns the name under which the instances of a service open a key.
func keyName(dir, key string) string {
	abs, err := filepath.Abs(key)
	if err != nil || keystore.IsURI(key) {
		return key
	}
	if rel, err := filepath.Rel(dir, abs); err == nil && filepath.IsLocal(rel) {
		return rel
	}
	return abs
}
