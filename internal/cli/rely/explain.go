package rely

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/refusal"
	"github.com/quorate-pki/quorate/verify"
)

func newExplain() *cobra.Command {
	var r cli.Remote
	var asJSON, all bool
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "explain --node URL --policy FILE [--channel NAME | --all-channels] [--json] [--max-age 10m] CERT",
		Short: "Everything the log says of a certificate, with proof",
		Long: `Everything the log says of a certificate: who vouched for it, in which namespace, with what evidence; every
change of its status; every submission of it that was refused, and why, a device's rekey to it or from it too;
what a relying party should see.

What is printed is proved: each leaf by its receipt, the status by its proof. That there is nothing else, the
node tells. What was refused before the log (a signature, the form, the expiry) left no trace: the submitter
alone was told. With --json it is the page of GET /v1/<channel>/explain/<leaf>, once it was checked, with
the changes of all its earlier pages.

The exit code is that of quorate status.`,
		Example: "  quorate explain --node http://127.0.0.1:8440 --policy q/policy dev1/cert.pem",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			der, err := input.ReadCertificate(a[0])
			if err != nil {
				return err
			}
			one := func(c *client.Client) error { return explainOne(cmd, c, der, asJSON, maxAge) }
			if all {
				if asJSON || r.Channel != "" || r.Proof != "" {
					return input.Usage(errors.New("--all-channels goes without --json and --channel"))
				}
				x := &cli.Across{Out: cmd.OutOrStdout(), Main: c}
				return x.Each(cmd.Context(), c.Name(), one)
			}
			return one(c)
		},
	}
	r.Flags(cmd)
	cmd.Flags().BoolVar(&all, "all-channels", false, "ask on every channel that the nodes serve")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the explanation as JSON, proofs included")
	cmd.Flags().DurationVar(&maxAge, "max-age", DefaultMaxAge, "how old the state may be; nodes renew it every 30 seconds")
	return cmd
}

func explainOne(cmd *cobra.Command, c *client.Client, der []byte, asJSON bool, maxAge time.Duration) error {
	_, unread := profile.Read(der)
	e, err := c.Explain(cmd.Context(), der)
	if err != nil {
		return cmp.Or(unread, err)
	}
	var p client.Place
	if e.Published == nil {
		if p, err = elsewhere(cmd.Context(), c, der); err != nil {
			return err
		}
		if p.Found != nil { // whoever said otherwise lies, or is late; who proved it is asked first from now on
			if e, err = c.Explain(cmd.Context(), der); err != nil {
				return err
			}
			if e.Published == nil {
				return reason.New(reason.AnswerNotTrusted, "a node says that it is not published, and it is, in leaf %d; ask again", p.Found.Leaf)
			}
		}
	}
	// What this command concludes is what the node lets one expect, unless time went on, or there is no such
	// certificate.
	var concluded error
	switch {
	case e.Published != nil:
		concluded = verify.Verdict(e.Published, e.Standing, der, time.Now(), maxAge)
	case unread != nil:
		concluded = unread
	}
	if code, ok := reason.CodeOf(concluded); ok {
		e.Expect.Verdict, e.Expect.Sentence = api.Verdict{Code: code, Reason: code.String()}, reason.Of(code).Sentence
	}
	addDetails(cmd.Context(), c, der, e.Refusals)
	out := cmd.OutOrStdout()
	if asJSON {
		if err := cli.PrintJSON(out, e.Explanation); err != nil {
			return err
		}
		out = io.Discard
	}
	explain(out, e, nowhere(der, p))
	if e.Published == nil && unread == nil {
		return cli.NotThere(p)
	}
	return cli.Conclude(out, concluded, false)
}

// addDetails appends the offending value to the sentence of each refused publication.
func addDetails(ctx context.Context, c *client.Client, der []byte, refusals []api.Refused) {
	for i, r := range refusals {
		if r.Rekey != nil {
			continue
		}
		p := &client.Publisher{Client: c, Profile: r.Profile, Now: time.Now}
		if ca, err := ledger.ParseHash(r.Issuer); err == nil {
			p.CA = &ca
		}
		if detail := refusal.NewExplainer(p).Detail(ctx, der, r.Code); detail != "" {
			refusals[i].Sentence += " Detail: " + cli.Printable(detail)
		}
	}
}

// elsewhere asks all nodes where a certificate is published, after one has said that it is not.
func elsewhere(ctx context.Context, c *client.Client, der []byte) (client.Place, error) {
	q := &question{c: c, maxAge: DefaultMaxAge, now: time.Now}
	places, err := c.Lookup(ctx, [][]byte{der}, q.fresh)
	if err != nil {
		return client.Place{}, err
	}
	return places[0], nil
}

// nowhere says who says that a certificate is not published.
func nowhere(der []byte, p client.Place) string {
	if _, err := profile.Read(der); err != nil {
		return "no: it does not parse, so it can be on no log"
	}
	if p.Unknown() {
		return "no: " + cli.Absent(p)
	}
	return "not established: " + cli.Absent(p)
}

// explain prints an explanation; none is what is told in place of a publication.
func explain(w io.Writer, e *client.Explained, none string) {
	fmt.Fprintf(w, "certificate  SHA-256 %s\n", e.Certificate)
	if e.Key != "" {
		fmt.Fprintf(w, "key          %s\n", e.Key)
	}
	if e.Publication == nil {
		fmt.Fprintf(w, "published    %s\n", cli.Printable(none))
	} else {
		explainPublication(w, e)
	}
	for _, r := range e.Refusals {
		fmt.Fprintf(w, "refused      leaf %d, operation %d, %s: %s (%d): %s\n", r.Leaf, r.Position, asked(e.Certificate, r), r.Reason, r.Code, r.Sentence)
	}
	if e.MoreRefusals {
		fmt.Fprintln(w, "refused      more often; quorate follow shows all")
	}
	if e.Held != nil {
		fmt.Fprintf(w, "held         %s: a revocation that is not final yet, the node says\n", e.Held.UTC().Format(time.RFC3339))
	}
	fmt.Fprintf(w, "expect       OCSP: %s; quorate status: %s\n", cli.Printable(e.Expect.OCSP), expected(e.Expect))
	if e.Expect.ByCA {
		fmt.Fprintln(w, "             a member to which its CA gave no responder certificate answers OCSP with unauthorized")
	}
}

// asked says what was refused of a certificate.
func asked(certificate string, r api.Refused) string {
	switch {
	case r.Rekey == nil:
		return "as " + input.ProfileName(r.Profile)
	case r.Rekey.New == certificate:
		return fmt.Sprintf("as %s, in place of key %s", input.ProfileName(r.Profile), r.Rekey.Old)
	}
	return "rekey to certificate " + r.Rekey.New
}

func expected(x api.Expectation) string {
	if x.Verdict.Code.OK() {
		return "good"
	}
	return x.Verdict.Reason
}

func explainPublication(w io.Writer, e *client.Explained) {
	p := e.Publication.Publication
	fmt.Fprintf(w, "published    leaf %d, %s, as %s, by protocol version %d\n", e.Publication.Leaf, p.Time.Format(time.RFC3339), input.ProfileName(p.Profile), p.Rules)
	names := map[string]string{}
	for _, g := range grants(e) {
		if g.Organisation != nil {
			names[g.Organisation.ID] = g.Organisation.Name
		}
		explainGrant(w, g)
	}
	if p.Batch != "" {
		fmt.Fprintf(w, "batch        %s\n", p.Batch)
	}
	fmt.Fprintf(w, "evidence     of the names: %s; of the key: %s; its protection: %s\n", p.Evidence, p.Possession, p.Protection)
	if e.MoreChanges {
		fmt.Fprintln(w, "changed      more often; these are the newest")
	}
	for _, c := range e.Changes {
		for _, line := range changeLines(c.Event, func(x api.CutOffEffect) bool { return x.Covers(c.Leaf, e.Publication.Leaf, p) }) {
			fmt.Fprintln(w, line)
		}
	}
	if e.MoreLife {
		fmt.Fprintln(w, "life         there is more before; quorate history tells it")
	}
	for _, x := range e.Life {
		fmt.Fprintf(w, "life         leaf %d, %s: %s of the device %s\n", x.Leaf, x.Life.Time.Format(time.RFC3339), x.Life.Step, lifeText(names, x.Life))
	}
	if e.Barred {
		fmt.Fprintln(w, "key          barred for ever (told)")
	}
	for _, leaf := range e.Siblings {
		fmt.Fprintf(w, "key          also certified in leaf %d (told)\n", leaf)
	}
	fmt.Fprintf(w, "status       %s as of %s\n", e.Standing.Status, e.Standing.AsOf.Format(time.RFC3339))
}

// grant is what entitled a publication, and where it was given.
type grant struct {
	api.Registered
	where string
}

// grants are those of a publication: each has a leaf of its own, or was proposed, among others perhaps, and decided by
// vote.
func grants(e *client.Explained) (out []grant) {
	decided := map[uint64]uint64{} // by proposal
	for _, g := range e.Grants {
		if g.Vote != nil {
			decided[g.Vote.Proposal] = g.Leaf
		}
	}
	p := e.Publication.Publication
	for _, g := range e.Grants {
		switch {
		case g.Vote != nil:
		case g.Proposal == nil:
			out = append(out, grant{g.Registered, fmt.Sprintf("leaf %d", g.Leaf)})
		default:
			for _, o := range g.Proposal.Operations {
				if o.Organisation != nil && o.Organisation.ID == p.Owner || o.Namespace != nil && slices.Contains(p.Namespaces, o.Namespace.ID) {
					out = append(out, grant{o.Registered, fmt.Sprintf("leaf %d, decided in leaf %d", g.Leaf, decided[g.Leaf])})
				}
			}
		}
	}
	return out
}

func explainGrant(w io.Writer, g grant) {
	switch {
	case g.Organisation != nil:
		cli.PrintLine(w, "owner        %s (%s), %s, registered in %s", g.Organisation.Name, g.Organisation.LegalName, g.Organisation.ID, g.where)
	case g.LineKey != nil && slices.Contains(g.LineKey.Rights, "issue"):
		cli.PrintLine(w, "issuer       service key %s, registered in %s", g.LineKey.ID, g.where)
	case g.LineKey != nil:
		cli.PrintLine(w, "voucher      line key %s, registered in %s", g.LineKey.ID, g.where)
	case g.CA != nil:
		cli.PrintLine(w, "voucher      CA key %s, certificate %s, registered in %s", g.CA.Key, g.CA.Certificate, g.where)
	case g.Namespace != nil:
		control := ""
		if g.Namespace.Evidence != nil {
			control = ", control: " + cli.DescribeControl(g.Namespace.Evidence)
		}
		cli.PrintLine(w, "namespace    %s %s, granted in %s%s", g.Namespace.Type, g.Namespace.Value, g.where, control)
	}
}
