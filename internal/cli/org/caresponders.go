package org

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"
	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/verify/online"
)

// delegating issues responder certificates to the members.
type delegating struct {
	cli.Remote
	key      string
	lasts    time.Duration
	every    time.Duration
	maxAge   time.Duration
	issuer   *x509.Certificate
	signer   crypto.Signer
	out, err io.Writer
}

// backdated is how long before now a responder certificate begins: the clocks of clients may be slow.
const backdated = 5 * time.Minute

func newCAResponders() *cobra.Command {
	var d delegating
	cmd := &cobra.Command{
		Use:   "responders --node URL... --policy FILE --key CAKEY [--lasts 168h] [--every 24h] CACERT",
		Short: "Let the members' nodes answer OCSP for a registered CA",
		Long: `Issue a responder certificate to every member, and give it to the member's node: from then on that answers
about this CA's certificates with the CA's authority, and stock clients need to trust the CA alone. The CA
must be registered (quorate ca register). Name the nodes of all members. The responder keys are those of the
member set in force, proved by the policy; the CA's key goes nowhere.

Nobody can revoke such a certificate, so it is short-lived. With --every the command goes on, and issues the
next ones so often; without, run it by a timer, well before they end. Each round reads CACERT and the policy
again, so replace the files when they are renewed. Each node is then asked by OCSP, and its answer says that
it has the certificate. Exit code 1: one that was named does not.`,
		Example: "  quorate ca responders --node http://127.0.0.1:8440 --node http://127.0.0.1:8441 --node http://127.0.0.1:8442 --node http://127.0.0.1:8443 --policy q/policy --key ca.key --every 24h ca.pem",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			d.out, d.err = cmd.OutOrStdout(), cmd.ErrOrStderr()
			return d.run(cmd.Context(), a[0])
		},
	}
	d.Flags(cmd)
	cmd.Flags().StringVar(&d.key, "key", "", "file of the CA's private key; it signs the certificates and goes nowhere")
	cmd.Flags().DurationVar(&d.lasts, "lasts", 7*24*time.Hour, "how long a responder certificate is valid; at most 336h, 14 days")
	cmd.Flags().DurationVar(&d.every, "every", 0, "go on, and issue new ones so often; at most half of --lasts. Default: once")
	cmd.Flags().DurationVar(&d.maxAge, "max-age", time.Hour, "how old the proof may be that the member set is in force")
	return cmd
}

func (d *delegating) run(ctx context.Context, file string) error {
	if err := cli.Needs(map[string]string{"key": d.key}); err != nil {
		return err
	}
	if d.lasts <= 2*backdated || d.lasts > ocsp.MaxDelegation || d.every < 0 || d.every > d.lasts/2 {
		return input.Usage(fmt.Errorf("--lasts is more than %v and at most %v, --every at most half of it", 2*backdated, ocsp.MaxDelegation))
	}
	var err error
	if d.signer, err = ca.ReadSigner(d.key); err != nil {
		return input.Usage(err)
	}
	c, err := d.read(file)
	if err != nil {
		return err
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
	if d.issuer, err = x509.ParseCertificate(der); err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", file, err))
	}
	spki, err := ca.SPKI(d.signer.Public())
	if err != nil || string(spki) != string(d.issuer.RawSubjectPublicKeyInfo) {
		return nil, input.Usage(fmt.Errorf("%s is not the key of %s", d.key, file))
	}
	return d.Client()
}

// issued is a member's responder certificate.
type issued struct {
	member string
	der    []byte
	given  bool // the member's node answers by it
}

// round issues a certificate to each member of the set in force, and gives it to the node that takes it: which member's
// a node is, its own key says.
func (d *delegating) round(ctx context.Context, c *client.Client) error {
	set, epoch, err := c.MembersInForce(ctx)
	if err == nil {
		err = epoch.Fresh(time.Now(), d.maxAge) // whoever was a member then would get a certificate
	}
	if err != nil {
		return err
	}
	begins := time.Now().Add(-backdated)
	ends := begins.Add(d.lasts)
	if ends.After(d.issuer.NotAfter) {
		ends = d.issuer.NotAfter
	}
	var all []*issued
	for _, m := range set.Members {
		x := &issued{member: m.Name}
		if x.der, err = d.issue(&m, begins, ends); err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		all = append(all, x)
	}
	nodes, err := c.Apart()
	if err != nil {
		return err
	}
	failed := false
	for i, n := range nodes {
		x, err := give(ctx, n, all, i)
		if err == nil {
			err = d.answersBy(ctx, d.Nodes[i], x)
		}
		if err != nil {
			fmt.Fprintf(d.out, "failed   %s  %s\n", d.Nodes[i], cli.Printable(err.Error()))
			failed = true
		}
	}
	for _, x := range all {
		if x.given {
			fmt.Fprintf(d.out, "given    %s  until %s\n", x.member, ends.UTC().Format(time.RFC3339))
		} else {
			fmt.Fprintf(d.out, "missing  %s  no node that was named answers by its certificate\n", x.member)
		}
	}
	if failed {
		return cli.Exit(cli.ExitNo)
	}
	return nil
}

func (d *delegating) issue(m *ledger.Member, begins, ends time.Time) ([]byte, error) {
	key, err := x509.ParsePKIXPublicKey(m.Keys[ledger.KeyResponder])
	if err != nil {
		return nil, err
	}
	return ocsp.DelegatedResponder(d.issuer, d.signer, key, m.Name+" OCSP responder", begins, ends, rand.Reader)
}

// give offers a node the members' certificates, the likeliest first, until it takes one.
func give(ctx context.Context, n *client.Client, all []*issued, likely int) (*issued, error) {
	for i := range all {
		x := all[(likely+i)%len(all)]
		err := n.Delegate(ctx, x.der)
		if code, _ := reason.CodeOf(err); code != reason.DelegationKey {
			return x, err
		}
	}
	return nil, reason.New(reason.DelegationKey, "it is the node of none of the members")
}

// answersBy asks a node about the certificate that it was given, of which nobody can have an answer yet: that must be
// signed by the key in it, which is the member's, and carry it.
func (d *delegating) answersBy(ctx context.Context, node string, x *issued) error {
	cert, err := x509.ParseCertificate(x.der)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	raw, _, err := online.Ask(ctx, http.DefaultClient, strings.TrimRight(node, "/"), online.Question{Certificate: x.der, Issuer: d.issuer.Raw})
	if len(raw) == 0 {
		return err // else it may be that this certificate is none that is ever published
	}
	answer, err := xocsp.ParseResponseForCert(raw, cert, d.issuer)
	if err != nil {
		return reason.New(reason.BadOCSPAnswer, "%v", err)
	}
	if answer.Certificate == nil || !answer.Certificate.Equal(cert) {
		return reason.New(reason.BadOCSPAnswer, "it does not answer by the certificate that it was given")
	}
	x.given = true
	return nil
}
