package org

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/responders"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// responderIssuer issues responder certificates to the members.
type responderIssuer struct {
	cli.Remote
	key      string
	export   string // directory for the members' public keys
	install  string // directory of certificates that the CA issued elsewhere
	valid    time.Duration
	interval time.Duration
	maxAge   time.Duration
	issuer   *x509.Certificate
	signer   crypto.Signer
	emit     func(*responderResult) error
	err      io.Writer
}

func newCAResponders() *cobra.Command {
	var d responderIssuer
	cmd := &cobra.Command{
		Use:   "responders (--key CAKEY | --export DIR | --install DIR) [--valid 168h] [--interval 24h] CACERT",
		Short: "Let the members' nodes answer OCSP for a registered CA",
		Long: `Issue an OCSP responder certificate to every member, and install it on the member's node. The nodes
then answer for the CA, so ordinary OCSP clients only need to trust the CA. Register the CA first, and name the nodes
of all members with
--node. The responder keys come from the verified member set. The CA's key never leaves this machine.

Responder certificates cannot be revoked, so they are short-lived. Renew them with --interval, or run the command from a
timer. Each round reads CACERT and the trust policy again, so you can replace these files while the command runs.

The command checks each installation with an OCSP request. The exit code is 1 if a node fails the check. With --json it
prints one line for each round.

If the command cannot open the CA's key, --export writes each member's public key to DIR/MEMBER.pub. Have the CA issue a
certificate for each key, and send these to the nodes with --install. See docs/guides/factory/existing-devices.md.`,
		Example: "  quorate org ca responders --key ca.key --interval 24h ca.pem",
		Args:    cobra.ExactArgs(1),
	}
	d.Flags(cmd)
	cmd.Flags().StringVar(&d.key, "key", "", "the CA's key, as a file or a KMS URI")
	cmd.Flags().StringVar(&d.export, "export", "", "write the members' responder keys to this directory, and stop")
	cmd.Flags().StringVar(&d.install, "install", "",
		"directory of responder certificates that the CA issued for the exported keys")
	cmd.Flags().DurationVar(&d.valid, "valid", responders.DefaultValidity,
		"how long a responder certificate is valid; at most 336h (14 days)")
	cmd.Flags().DurationVar(&d.interval, "interval", 0,
		"keep running and renew at this interval, at most half of --valid (default: run once)")
	cmd.Flags().DurationVar(&d.maxAge, "max-age", time.Hour, "maximum age of the proof that the member set is current")
	return cli.Stream(cmd, func(cmd *cobra.Command, args []string, emit func(*responderResult) error) error {
		if err := cli.ExactlyOne(cmd, "key", "export", "install"); err != nil {
			return err
		}
		d.emit = emit
		d.err = cmd.ErrOrStderr()
		return d.run(cmd.Context(), args[0])
	}, printResponders)
}

func (d *responderIssuer) run(ctx context.Context, file string) error {
	if d.valid <= 2*responders.Backdate || d.valid > ocsp.MaxDelegation || d.interval < 0 || d.interval > d.valid/2 {
		return input.Usage(fmt.Errorf("--valid %v --interval %v is invalid; --valid must be more than %v and at most %v, and --interval at most half of it",
			d.valid, d.interval, 2*responders.Backdate, ocsp.MaxDelegation))
	}
	var err error
	if d.key != "" {
		if d.signer, err = keystore.Open(d.key); err != nil {
			return input.Usage(err)
		}
	}
	if err := d.read(file); err != nil {
		return err
	}
	c, _, err := d.RenewingClient("", nil)
	if err != nil {
		return err
	}
	if d.export != "" {
		return d.exportKeys(ctx, c)
	}
	if d.interval == 0 {
		return d.round(ctx, c)
	}
	next := time.NewTicker(d.interval)
	defer next.Stop()
	err = d.round(ctx, c)
	for {
		if _, printed := errors.AsType[cli.Exit](err); err != nil && !printed && ctx.Err() == nil {
			fmt.Fprintln(d.err, "quorate:", err) // The installed certificates last until the next round.
		}
		select {
		case <-next.C:
		case <-ctx.Done():
			return nil
		}
		err = d.nextRound(ctx, c, file)
	}
}

// nextRound reads the CA's certificate again, and runs a round with it.
func (d *responderIssuer) nextRound(ctx context.Context, c *client.Client, file string) error {
	if err := d.read(file); err != nil {
		return err
	}
	return d.round(ctx, c)
}

// read reads the CA's certificate. It runs before each round, because the file may have been renewed.
func (d *responderIssuer) read(file string) (err error) {
	d.issuer, err = readIssuer(file)
	if err != nil {
		return err
	}
	if d.signer == nil {
		return nil
	}
	spki, err := ca.SPKI(d.signer.Public())
	if err != nil || string(spki) != string(d.issuer.RawSubjectPublicKeyInfo) {
		return input.Usage(fmt.Errorf("%s is not the key of %s", keystore.Redact(d.key), file))
	}
	return nil
}

// exportKeys writes the public responder key of each member to a file.
func (d *responderIssuer) exportKeys(ctx context.Context, c *client.Client) error {
	set, err := responders.Members(ctx, responders.Config{Client: c, MaxAge: d.maxAge})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.export, 0o755); err != nil {
		return input.Usage(err)
	}
	files := map[string]string{}
	for _, m := range set.Members {
		path := filepath.Join(d.export, filepath.Base(m.Name)+".pub")
		if err := durable.WriteFile(path, input.EncodePublic(m.Keys[ledger.KeyResponder]), 0o644); err != nil {
			return input.Usage(err)
		}
		files[m.Name] = path
	}
	return d.emit(&responderResult{Exported: files})
}

// round renews the responder certificates and prints what each node did.
func (d *responderIssuer) round(ctx context.Context, c *client.Client) error {
	if err := d.checkExpiry(time.Now()); err != nil {
		return err
	}
	cfg := responders.Config{
		Client:   c,
		CA:       d.issuer,
		Key:      d.signer,
		Validity: d.valid,
		MaxAge:   d.maxAge,
	}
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
	r := &responderResult{
		Expires:   report.NotAfter.UTC().Truncate(time.Second),
		Installed: map[string]bool{},
		Failures:  map[string]string{},
	}
	for _, x := range report.Certificates {
		r.Installed[x.Member] = x.Installed
	}
	for _, f := range report.Failures {
		r.Failures[f.Node] = f.Err.Error()
	}
	if err := d.emit(r); err != nil {
		return err
	}
	if len(r.Failures) > 0 {
		return cli.Exit(cli.ExitNo)
	}
	return nil
}

// checkExpiry refuses a CA that has expired, and warns in the last 30 days before that. A responder certificate cannot
// outlast its CA, although the devices' certificates often do.
func (d *responderIssuer) checkExpiry(now time.Time) error {
	const remedy = "renew the CA's certificate with the same key and register it, as docs/guides/gateway/ocsp.md describes"
	end := d.issuer.NotAfter.UTC().Format(time.RFC3339)
	if now.After(d.issuer.NotAfter) {
		return reason.New(reason.CANotActive, "%s expired at %s; %s", d.issuer.Subject, end, remedy)
	}
	if now.AddDate(0, 0, 30).After(d.issuer.NotAfter) {
		fmt.Fprintf(d.err, "warning: %s expires at %s, and OCSP for its certificates ends then; %s\n",
			d.issuer.Subject, end, remedy)
	}
	return nil
}

// A responderResult is the result of one round, or of --export.
type responderResult struct {
	Expires   time.Time         `json:"expires,omitzero"`
	Installed map[string]bool   `json:"installed,omitzero"` // by member
	Failures  map[string]string `json:"failures,omitzero"`  // by node
	Exported  map[string]string `json:"exported,omitzero"`  // the file of each member
}

func printResponders(w io.Writer, r *responderResult) error {
	table := cli.NewTable("STATUS", "MEMBER OR NODE", "DETAIL")
	for _, member := range slices.Sorted(maps.Keys(r.Exported)) {
		table.Add("exported", member, r.Exported[member])
	}
	for _, node := range slices.Sorted(maps.Keys(r.Failures)) {
		table.Add("failed", node, r.Failures[node])
	}
	for _, member := range slices.Sorted(maps.Keys(r.Installed)) {
		if r.Installed[member] {
			table.Add("installed", member, "until "+r.Expires.Format(time.RFC3339))
		} else {
			table.Add("missing", member, "no --node answers with this member's new certificate")
		}
	}
	return table.Print(w)
}
