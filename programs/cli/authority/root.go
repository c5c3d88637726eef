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
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
	"github.com/quorate-pki/quorate/reason"
)

func newRoot() *cobra.Command {
	list := admincmd.List(&cobra.Command{
		Use:     "list",
		Short:   "List the roots and when their CRLs expire",
		Example: "  quorate authority root list",
	},
		"/admin/roots/list", new(admin.PageRequest), rootHeaders(), rootRow)
	retire := changeCommand(cli.Irreversible(&cobra.Command{
		Use:   "retire ID",
		Short: "Stop serving clients that trust only an old root",
		Long: `Retire a root for good, after all its issuers. Devices that trust only this root can then no longer
verify the service's TLS certificate and CMP responses.`,
		Example: "  quorate authority root retire 9a41c07be2d35f18",
	}, "This retires the root ARGS for good."), "/admin/roots/retire",
		"retire it although an older root is reached through it", showRoots)
	return cli.Noun("root", "Renew the offline root's CRL, and replace the root", list, newRootSign(), newRootCRL(),
		newRootRotate(),
		newRootInstall(), retire)
}

func rootHeaders() []string {
	return []string{"ID", "STATE", "EXPIRES", "CRL EXPIRES", "REPLACES", "SUBJECT"}
}

func rootRow(r issuers.RootInfo) []any {
	state := "current"
	crlExpiry := "no CRL"
	if r.Retired {
		state = "retired"
	}
	if !r.CRLExpires.IsZero() {
		crlExpiry = r.CRLExpires.Format(time.DateOnly)
	}
	return []any{r.ID, state, r.NotAfter.Format(time.DateOnly), crlExpiry, r.Replaces, r.Subject}
}

func showRoots(w io.Writer, page admin.Page[issuers.RootInfo]) error {
	return cli.Rows(rootHeaders(), rootRow)(w, page.Items)
}

type outFile struct {
	path string
	data []byte
}

// writeFiles writes public files and returns their names.
func writeFiles(files ...outFile) (*cli.Summary, error) {
	var paths []string
	for _, f := range files {
		if err := input.WriteNamed(f.path, f.data); err != nil {
			return nil, err
		}
		paths = append(paths, f.path)
	}
	return cli.Summarise(map[string][]string{"files": paths}, "Wrote %s.", strings.Join(paths, ", ")), nil
}

// errDryRun ends an offline command after its checks.
var errDryRun = errors.New("dry run")

// An offlineRoot is the root of an offline command. Its Key is nil until openKey.
type offlineRoot struct {
	authority.Root
	keyName string
	dryRun  bool
}

// openKey opens the root's key. A command calls it after all its checks, so that nobody fetches the key in vain.
func (r *offlineRoot) openKey() (err error) {
	switch {
	case r.dryRun:
		return errDryRun
	case r.keyName == "":
		return errors.New("the checks have passed; now add --root-key")
	}
	r.Key, err = keystore.Open(r.keyName)
	return err
}

// offlineCommand completes a command that runs where the root's key is, and needs no network. With withURL, it signs
// certificates, which name the root's certificate and CRL.
func offlineCommand(
	cmd *cobra.Command, withURL bool, run func(root *offlineRoot, args []string) ([]outFile, error),
) *cobra.Command {
	var root offlineRoot
	var certFile string
	cmd.Flags().StringVar(&certFile, "root", "", "the root's certificate")
	cmd.Flags().StringVar(&root.keyName, "root-key", "", "the root's key, as a file or a KMS URI")
	cmd.Flags().BoolVar(&root.dryRun, "dry-run", false, "only check that the root can do this, without its key")
	if withURL {
		cmd.Flags().StringVar(&root.BaseURL, "http-url", "",
			"the service's plain HTTP URL, at which clients get the root's certificate and CRL")
		cli.Require(cmd, "http-url")
	}
	cli.Require(cmd, "root")
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		root.BaseURL = strings.TrimSuffix(root.BaseURL, "/")
		if err := (crl.Layout{BaseURL: root.BaseURL}).Check(); err != nil {
			return nil, input.Usage(err)
		}
		chain, err := input.ReadChain(certFile)
		if err != nil {
			return nil, err
		}
		if root.Certificate, err = ca.ParseIssuer(chain[len(chain)-1].Raw); err != nil {
			return nil, input.Usage(err)
		}
		files, err := run(&root, args)
		var summary *cli.Summary
		switch {
		case errors.Is(err, errDryRun):
			summary = cli.Summarise(map[string][]string{"files": {}}, "The checks have passed. Nothing was written.")
		case err != nil:
			return nil, input.Usage(err)
		default:
			summary, err = writeFiles(files...)
			if err != nil {
				return nil, err
			}
		}
		if withURL {
			summary.Add(`The certificates that this root signs name its CRL. If "quorate authority root list" shows`)
			summary.Add(`"no CRL", run "quorate authority root crl" before you put its key away.`)
		}
		return summary, nil
	}, cli.ShowSummary)
}

func newRootSign() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sign --root FILE --root-key KEY --http-url URL --out FILE REQUEST",
		Short: "Sign a new issuing CA, on the offline machine",
		Long:  `Sign the request from "quorate authority issuer request", and write the chain for "quorate authority issuer add".`,
		Example: `  quorate authority root sign --root root.pem --root-key root.key \
    --http-url http://ca.op-one.example:8080 \
    --out ca-2.pem ca-2.csr`,
		Args: cobra.ExactArgs(1),
	}
	out := cmd.Flags().String("out", "", "file for the chain")
	valid := cmd.Flags().Duration("valid", authority.IssuerValidity,
		"how long the issuing CA is valid; it does not outlive the root")
	cli.Require(cmd, "out")
	return offlineCommand(cmd, true, func(root *offlineRoot, args []string) ([]outFile, error) {
		data, err := input.ReadSmall(args[0], 1<<20)
		if err != nil {
			return nil, err
		}
		if block, _ := pem.Decode(data); block != nil {
			data = block.Bytes
		}
		csr, err := x509.ParseCertificateRequest(data)
		if err != nil {
			return nil, fmt.Errorf("%s is not a certificate request: %w", args[0], err)
		}
		if _, err := authority.TryRequest(csr, []*x509.Certificate{root.Certificate}, time.Now()); err != nil {
			return nil, err
		}
		if err := root.openKey(); err != nil {
			return nil, err
		}
		cert, err := root.SignRequest(csr, time.Now(), *valid)
		if err != nil {
			return nil, err
		}
		return []outFile{{*out, operator.EncodeChain(cert, root.Certificate)}}, nil
	})
}

func newRootCRL() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "crl --root FILE --root-key KEY [--revoke-ca CHAIN]... CRL",
		Short: "Renew the root's CRL, on the offline machine",
		Long: `Replace the file CRL by the root's next CRL, which keeps all its entries. Then run "quorate authority
root install" with it. Software that checks whole chains refuses every certificate once the installed CRL has
expired. If the file does not exist, the command writes the root's first CRL.`,
		Example: "  quorate authority root crl --root root.pem --root-key root.key root.crl",
		Args:    cobra.ExactArgs(1),
	}
	revoke := cmd.Flags().StringArray("revoke-ca", nil,
		"PEM file whose first certificate is an issuing CA to revoke for good")
	why := cmd.Flags().String("reason", "ca-compromise",
		"with --revoke-ca: ca-compromise, superseded or cessation-of-operation")
	valid := cmd.Flags().Duration("valid", authority.RootCRLValidity, "how long the CRL is valid")
	return offlineCommand(cli.YesFlag(cmd), false, func(root *offlineRoot, args []string) ([]outFile, error) {
		if err := cli.RefuseRoot(cmd, durable.Dir(args[0])); err != nil {
			return nil, err
		}
		crlReason, err := input.Named("reason", *why, map[string]int{
			"ca-compromise":          2,
			"superseded":             4,
			"cessation-of-operation": 5,
		})
		if err != nil {
			return nil, err
		}
		var previous *x509.RevocationList
		if _, err := os.Stat(args[0]); !errors.Is(err, fs.ErrNotExist) {
			if previous, err = operator.ReadCRL(args[0]); err != nil {
				return nil, err
			}
		}
		var certs []*x509.Certificate
		for _, file := range *revoke {
			chain, err := input.ReadChain(file)
			if err != nil {
				return nil, err
			}
			certs = append(certs, chain[0])
		}
		if err := root.CheckCRL(previous, certs); err != nil {
			return nil, err
		}
		if err := root.openKey(); err != nil {
			return nil, err
		}
		if len(certs) > 0 {
			err := cli.Confirm(cmd, "This revokes the issuing CAs in %s permanently.", strings.Join(*revoke, ", "))
			if err != nil {
				return nil, err
			}
		}
		list, err := root.SignCRL(previous, certs, crlReason, time.Now(), *valid)
		if err != nil {
			return nil, err
		}
		return []outFile{{args[0], operator.EncodeCRL(list)}}, nil
	})
}

func newRootRotate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate --root FILE --root-key KEY --http-url URL --name NAME [--new-key KEY] PREFIX",
		Short: "Create the root's successor, on the offline machine",
		Long: `Create a new root in PREFIX.pem, its first CRL in PREFIX.crl, and in PREFIX-cross.pem the certificates
by which the two roots certify each other. Give all three to "quorate authority root install". The new key is
generated unless it exists.

A root that is not valid now, or has a path length below 2 as step-ca's has, cannot certify a successor. The command says
so before it needs the key. With --force it then creates only the new root, which you must give to every client.`,
		Example: `  quorate authority root rotate --root root.pem --root-key root.key \
    --http-url http://ca.op-one.example:8080 \
    --name "Root CA 2" root-2`,
		Args: cobra.ExactArgs(1),
	}
	name := cmd.Flags().String("name", "", "common name of the new root; it must differ from the old one")
	key := cmd.Flags().String("new-key", "", "key of the new root, as a file or a KMS URI; default: PREFIX.key")
	valid := cmd.Flags().Duration("valid", authority.RootValidity, "how long the new root is valid")
	force := cmd.Flags().Bool("force", false, "create the new root although the old one cannot certify it")
	cli.Require(cmd, "name")
	return offlineCommand(cmd, true, func(old *offlineRoot, args []string) ([]outFile, error) {
		prefix := args[0]
		if err := cli.RefuseRoot(cmd, durable.Dir(prefix)); err != nil {
			return nil, err
		}
		if _, err := os.Stat(prefix + ".pem"); err == nil {
			return nil, fmt.Errorf("%s.pem exists already; choose another prefix", prefix)
		}
		replace, err := chooseReplacement(old, *name, *valid, *force)
		if err != nil {
			return nil, err
		}
		signer, err := cli.EnsureKey(cmd, cmp.Or(*key, prefix+".key"), cmd.Flag("root-key").Value.String())
		if err != nil {
			return nil, err
		}
		next, err := replace(signer, *name, time.Now(), *valid)
		if err != nil {
			return nil, err
		}
		files := []outFile{{prefix + ".crl", operator.EncodeCRL(next.CRL)}}
		cross := slices.DeleteFunc([]*x509.Certificate{next.NewWithOld, next.OldWithNew},
			func(cert *x509.Certificate) bool { return cert == nil })
		if len(cross) > 0 {
			files = append(files, outFile{prefix + "-cross.pem", operator.EncodeChain(cross...)})
		}
		// The root comes last, so that the command can be repeated after a failure.
		return append(files, outFile{prefix + ".pem", operator.EncodeChain(next.Root)}), nil
	})
}

// A replacement is authority.Root.Replace or authority.Root.Successor.
type replacement func(key crypto.Signer, name string, now time.Time, valid time.Duration) (authority.Successor, error)

// chooseReplacement checks that a root can be replaced. It opens the root's key if that can certify the successor.
func chooseReplacement(old *offlineRoot, name string, valid time.Duration, force bool) (replacement, error) {
	err := old.TryReplace(name, time.Now(), valid)
	_, cannotCertify := reason.CodeOf(err)
	switch {
	case err == nil:
		err = old.openKey()
		return old.Replace, err
	case !cannotCertify:
		return nil, err
	case !force:
		return nil, fmt.Errorf("%w; add --force to create a new root without cross-certificates, which you must give to every client", err)
	case old.dryRun:
		return nil, errDryRun
	}
	return old.Successor, nil
}

func newRootInstall() *cobra.Command {
	return cli.AdminCommand(&cobra.Command{
		Use:   "install FILE...",
		Short: "Give the service a root's CRL, or a new root",
		Long: `Give the running service a new CRL of a root, or a new root with its cross-certificates. A file has
one CRL, or certificates in PEM. CMP and EST offer a new root at once, so that devices can fetch it before any issuer
under it signs.`,
		Example: "  quorate authority root install root.crl\n" +
			"  quorate authority root install root-2.pem root-2-cross.pem root-2.crl",
		Args: cobra.MinimumNArgs(1),
	}, func(ctx context.Context, api *admin.Client, files []string) (roots admin.Page[issuers.RootInfo], _ error) {
		var in issuers.RootMaterial
		for _, file := range files {
			list, notCRL := operator.ReadCRL(file)
			if notCRL == nil {
				in.CRLs = append(in.CRLs, list.Raw)
				continue
			}
			certs, err := input.ReadChain(file)
			if err != nil {
				return roots, fmt.Errorf("%w, and %w", notCRL, err)
			}
			for _, cert := range certs {
				in.Certificates = append(in.Certificates, cert.Raw)
			}
		}
		return admin.Post[admin.Page[issuers.RootInfo]](ctx, api, "/admin/roots/install", in)
	}, showRoots)
}
