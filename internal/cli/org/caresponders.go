package org

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/responders"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/keystore"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ocsp"
)

// delegating issues responder certificates to the members.
type delegating struct {
	cli.Remote
	key      string
	export   string // directory for the members' public keys
	install  string // directory of certificates that the CA issued elsewhere
	lasts    time.Duration
	every    time.Duration
	maxAge   time.Duration
	issuer   *x509.Certificate
	signer   crypto.Signer
	out, err io.Writer
}

func newCAResponders() *cobra.Command {
	var d delegating
	cmd := &cobra.Command{
		Use:   "responders --node URL... --policy FILE (--key CAKEY | --export DIR | --install DIR) [--lasts 168h] [--every 24h] CACERT",
		Short: "Let the members' nodes answer OCSP for a registered CA",
		Long: `Issue a responder certificate to every member, and give it to the member's node: from then on that answers
about this CA's certificates with the CA's authority, and stock clients need to trust the CA alone. The CA
must be registered (quorate ca register). Name the nodes of all members. The responder keys are those of the
member set in force, proved by the policy; the CA's key goes nowhere.

Nobody can revoke such a certificate, so it is short-lived. With --every the command goes on, and issues the
next ones so often; without, run it by a timer, well before they end. Each round reads CACERT and the policy
again, so replace the files when they are renewed. Each node is then asked by OCSP, and its answer says that
it has the certificate. Exit code 1: one that was named does not.

If the command cannot open the CA's key, --export writes each member's public key to DIR/MEMBER.pub. Have the
CA issue a certificate for each key, and give them to the nodes with --install. See docs/guides/factory/existing-devices.md.`,
		Example: "  quorate ca responders --node http://127.0.0.1:8440 --node http://127.0.0.1:8441 --node http://127.0.0.1:8442 --node http://127.0.0.1:8443 --policy q/policy --key ca.key --every 24h ca.pem",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			d.out, d.err = cmd.OutOrStdout(), cmd.ErrOrStderr()
			return d.run(cmd.Context(), a[0])
		},
	}
	d.Flags(cmd)
	cmd.Flags().StringVar(&d.key, "key", "", "the CA's key, a file or a KMS URI; it signs the certificates and goes nowhere")
	cmd.Flags().StringVar(&d.export, "export", "", "write the members' responder keys to this directory, and stop")
	cmd.Flags().StringVar(&d.install, "install", "", "directory of responder certificates that the CA issued for the exported keys")
	cmd.Flags().DurationVar(&d.lasts, "lasts", responders.DefaultValidity, "how long a responder certificate is valid; at most 336h, 14 days")
	cmd.Flags().DurationVar(&d.every, "every", 0, "go on, and issue new ones so often; at most half of --lasts. Default: once")
	cmd.Flags().DurationVar(&d.maxAge, "max-age", time.Hour, "how old the proof may be that the member set is in force")
	return cmd
}

func (d *delegating) run(ctx context.Context, file string) error {
	if err := exactlyOne("--key, --export and --install", d.key, d.export, d.install); err != nil {
		return err
	}
	if d.lasts <= 2*responders.Backdate || d.lasts > ocsp.MaxDelegation || d.every < 0 || d.every > d.lasts/2 {
		return input.Usage(fmt.Errorf("--lasts is more than %v and at most %v, --every at most half of it", 2*responders.Backdate, ocsp.MaxDelegation))
	}
	var err error
	if d.key != "" {
		if d.signer, err = keystore.Open(d.key); err != nil {
			return input.Usage(err)
		}
	}
	c, err := d.read(file)
	if err != nil {
		return err
	}
	if d.export != "" {
		return d.exportKeys(ctx, c)
	}
	if d.every == 0 {
		return d.round(ctx, c)
	}
	next := time.NewTicker(d.every)
	defer next.Stop()
	for {
		if err == nil {
			err = d.round(ctx, c)
		}
		if _, told := errors.AsType[cli.Exit](err); err != nil && !told && ctx.Err() == nil {
			fmt.Fprintln(d.err, "quorate:", err) // the next round may do better: what the nodes have lasts for two
		}
		select {
		case <-next.C:
		case <-ctx.Done():
			return nil
		}
		c, err = d.read(file)
	}
}

// read reads the CA's certificate and the policy. Both end, and whoever renews them replaces the files while the
// command runs.
func (d *delegating) read(file string) (*client.Client, error) {
	der, err := input.ReadCertificate(file)
	if err != nil {
		return nil, err
	}
	if d.issuer, err = ca.ParseIssuer(der); err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", file, err))
	}
	if d.signer == nil {
		return d.Client()
	}
	spki, err := ca.SPKI(d.signer.Public())
	if err != nil || string(spki) != string(d.issuer.RawSubjectPublicKeyInfo) {
		return nil, input.Usage(fmt.Errorf("%s is not the key of %s", keystore.Redact(d.key), file))
	}
	return d.Client()
}

// exportKeys writes the public responder key of each member to a file.
func (d *delegating) exportKeys(ctx context.Context, c *client.Client) error {
	set, err := responders.Members(ctx, responders.Config{Client: c, MaxAge: d.maxAge})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.export, 0o755); err != nil {
		return input.Usage(err)
	}
	for _, m := range set.Members {
		path := filepath.Join(d.export, filepath.Base(m.Name)+".pub")
		if err := os.WriteFile(path, input.EncodePublic(m.Keys[ledger.KeyResponder]), 0o644); err != nil {
			return input.Usage(err)
		}
		fmt.Fprintf(d.out, "exported  %s  %s\n", m.Name, path)
	}
	return nil
}

// round renews the responder certificates and prints what each node did.
func (d *delegating) round(ctx context.Context, c *client.Client) error {
	cfg := responders.Config{Client: c, Nodes: d.Nodes, CA: d.issuer, Key: d.signer, Validity: d.lasts, MaxAge: d.maxAge}
	if d.install != "" {
		for it, err := range cli.Certificates([]string{d.install}, strings.NewReader(""), d.err) {
			if err != nil {
				return err
			}
			cfg.Issued = append(cfg.Issued, it.DER)
		}
	}
	report, err := responders.Renew(ctx, cfg)
	if err != nil {
		return err
	}
	for _, f := range report.Failures {
		fmt.Fprintf(d.out, "failed   %s  %s\n", f.Node, cli.Printable(f.Err.Error()))
	}
	for _, x := range report.Certificates {
		if x.Installed {
			fmt.Fprintf(d.out, "given    %s  until %s\n", x.Member, report.NotAfter.UTC().Format(time.RFC3339))
		} else {
			fmt.Fprintf(d.out, "missing  %s  no node that was named answers by its certificate\n", x.Member)
		}
	}
	if len(report.Failures) > 0 {
		return cli.Exit(cli.ExitNo)
	}
	return nil
}
