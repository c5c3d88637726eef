package rely

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/refusal"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func newExplain() *cobra.Command {
	var r cli.Remote
	var asJSON, all bool
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "explain --node URL --policy FILE [--channel NAME | --all-channels] [--json] [--max-age 10m] CERT",
		Short: "Show everything that the log records about a certificate",
		Long: `Show which key endorsed a certificate, in which namespace and with what evidence. List every change of its status and
every refused submission or rekey that involves it, and say which status a relying party should see.

` + cli.DeviceNameHelp + `
For a device, it explains the same certificate that quorate status checks.

The command verifies each log entry by its receipt, and the status by its proof. It cannot verify that the node has
left nothing out. A submission with a bad signature, format or expiry time is rejected before it reaches the log, so it
does not appear here.

With --json the command prints the verified response of GET /v1/<channel>/explain/<index>, with the changes from all its
pages. With --all-channels it prints one such object per line, and adds "channel". The exit codes are those of
quorate status.`,
		Example: "  quorate explain --node http://127.0.0.1:8440 --policy q/policy dev1/cert.pem",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			der, err := (&cli.Resolver{Client: c, Notes: cmd.ErrOrStderr()}).Certificate(cmd.Context(), a[0])
			if err != nil {
				return err
			}
			one := func(c *client.Client) error { return explainOne(cmd, c, der, asJSON, all, maxAge) }
			if all {
				return onAllChannels(&r, c, one)
			}
			return one(c)
		},
	}
	r.Flags(cmd)
	cmd.Flags().BoolVar(&all, "all-channels", false, "look on every channel that the nodes serve")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the explanation as JSON, proofs included")
	cmd.Flags().DurationVar(&maxAge, "max-age", DefaultMaxAge, maxAgeHelp)
	return cmd
}

func explainOne(cmd *cobra.Command, c *client.Client, der []byte, asJSON, allChannels bool, maxAge time.Duration) error {
	_, unread := profile.Read(der)
	e, err := c.Explain(cmd.Context(), der)
	if err != nil {
		return cmp.Or(unread, err)
	}
	var p client.LookupResult
	if e.Published == nil {
		places, err := c.Lookup(cmd.Context(), [][]byte{der}, CheckFresh) // It asks all nodes.
		if err != nil {
			return err
		}
		if p = places[0]; p.Found != nil { // The first node lied or lags. The client now prefers the node that had the proof.
			if e, err = c.Explain(cmd.Context(), der); err != nil {
				return err
			}
			if e.Published == nil {
				return reason.New(reason.AnswerNotTrusted, "a node reports that the certificate is not published, but it is at log index %d; try again", p.Found.LogIndex)
			}
		}
	}
	// The command's own result replaces the node's expectation. They differ if time has passed, or if the certificate
	// does not parse.
	var concluded error
	switch {
	case e.Published != nil:
		concluded = verify.Verdict(e.Published, e.Verified, der, time.Now(), maxAge)
	case unread != nil:
		concluded = unread
	}
	if code, ok := reason.CodeOf(concluded); ok {
		e.Expect.Verdict, e.Expect.Sentence = wire.Verdict{Code: code, Reason: code.String()}, reason.Of(code).Sentence
	}
	addDetails(cmd.Context(), c, der, e.Refusals)
	out := cmd.OutOrStdout()
	if asJSON {
		if allChannels {
			err = json.NewEncoder(out).Encode(struct {
				Channel string `json:"channel"`
				*wire.Explanation
			}{c.Name(), e.Explanation})
		} else {
			err = cli.PrintJSON(out, e.Explanation)
		}
		if err != nil {
			return err
		}
		out = io.Discard
	}
	explain(out, e, describeAbsence(der, p))
	if e.Published == nil && unread == nil {
		return cli.NotThere(p)
	}
	return cli.Conclude(out, concluded, false)
}

// addDetails appends the offending value to the sentence of each refused publication.
func addDetails(ctx context.Context, c *client.Client, der []byte, refusals []wire.Refused) {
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

// describeAbsence says why a certificate counts as not published.
func describeAbsence(der []byte, p client.LookupResult) string {
	if _, err := profile.Read(der); err != nil {
		return "no: the certificate does not parse, so it cannot be on any log"
	}
	if p.Unknown() {
		return "no: " + cli.DescribeAbsence(p)
	}
	return "indeterminate: " + cli.DescribeAbsence(p)
}

// explain prints an explanation. If the certificate is not published, it prints absence instead of the publication.
func explain(w io.Writer, e *client.Explained, absence string) {
	fmt.Fprintf(w, "certificate  SHA-256 %s\n", e.Certificate)
	if e.Key != "" {
		fmt.Fprintf(w, "key          %s\n", e.Key)
	}
	if e.Publication == nil {
		fmt.Fprintf(w, "published    %s\n", cli.Printable(absence))
	} else {
		explainPublication(w, e)
	}
	for _, r := range e.Refusals {
		fmt.Fprintf(w, "refused      log index %d, operation %d, %s: %s (%d): %s\n", r.LogIndex, r.Position, refusedRequest(e.Certificate, r), r.Reason, r.Code, r.Sentence)
	}
	if e.MoreRefusals {
		fmt.Fprintln(w, "refused      there are more refusals; quorate follow shows all of them")
	}
	if e.PendingSince != nil {
		fmt.Fprintf(w, "pending      %s: the node reports a revocation that is not final yet (unverified)\n", e.PendingSince.UTC().Format(time.RFC3339))
	}
	expected := e.Expect.Verdict.Reason
	if e.Expect.Verdict.Code.OK() {
		expected = "good"
	}
	fmt.Fprintf(w, "expect       OCSP: %s; quorate status: %s\n", cli.Printable(e.Expect.OCSP), expected)
	if e.Expect.ByCA {
		fmt.Fprintln(w, "             a member that has no responder certificate from the CA answers OCSP with unauthorized")
	}
}

// refusedRequest describes the request that was refused.
func refusedRequest(certificate string, r wire.Refused) string {
	switch {
	case r.Rekey == nil:
		return "as " + input.ProfileName(r.Profile)
	case r.Rekey.New == certificate:
		return fmt.Sprintf("as %s, in place of key %s", input.ProfileName(r.Profile), r.Rekey.Old)
	}
	return "rekey to certificate " + r.Rekey.New
}

func explainPublication(w io.Writer, e *client.Explained) {
	p := e.Publication.Publication
	fmt.Fprintf(w, "published    log index %d, %s, as %s, by protocol version %d\n", e.Publication.LogIndex, p.Time.Format(time.RFC3339), input.ProfileName(p.Profile), p.ProtocolVersion)
	if p.Foreign {
		fmt.Fprintf(w, "foreign      %s\n", cli.VendorAbsent)
	}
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
	fmt.Fprintf(w, "evidence     names: %s; key possession: %s; key protection: %s\n", p.Evidence, p.Possession, p.Protection)
	if e.MoreChanges {
		fmt.Fprintln(w, "changed      there are earlier changes; these are the newest")
	}
	for _, c := range e.Changes {
		for _, line := range changeLines(c.Event, func(x wire.BulkRevocationEffect) bool { return x.Covers(c.LogIndex, e.Publication.LogIndex, p) }) {
			fmt.Fprintln(w, line)
		}
	}
	if e.MoreLifecycle {
		fmt.Fprintln(w, "lifecycle    there are earlier events; quorate history shows them")
	}
	for _, x := range e.Lifecycle {
		fmt.Fprintf(w, "lifecycle    log index %d, %s: %s of the device %s\n", x.LogIndex, x.Lifecycle.Time.Format(time.RFC3339), x.Lifecycle.Step, describeStep(names, x.Lifecycle))
	}
	if e.Blocklisted {
		fmt.Fprintln(w, "key          permanently blocklisted (unverified)")
	}
	for _, index := range e.Siblings {
		fmt.Fprintf(w, "key          also certified at log index %d (unverified)\n", index)
	}
	fmt.Fprintf(w, "status       %s as of %s\n", cli.Status(w, e.Verified.Status.String()), e.Verified.AsOf.Format(time.RFC3339))
}

// A grant is a registration that authorised a publication, with a description of its place in the log.
type grant struct {
	wire.Registered
	where string
}

// grants returns the registrations that authorised a publication. Each has its own log entry, or is part of a proposal
// that a vote approved.
func grants(e *client.Explained) (out []grant) {
	decided := map[uint64]uint64{} // the log index of the deciding vote, by proposal
	for _, g := range e.Grants {
		if g.Vote != nil {
			decided[g.Vote.Proposal] = g.LogIndex
		}
	}
	p := e.Publication.Publication
	for _, g := range e.Grants {
		switch {
		case g.Vote != nil:
		case g.Proposal == nil:
			out = append(out, grant{g.Registered, fmt.Sprintf("log index %d", g.LogIndex)})
		default:
			for _, o := range g.Proposal.Operations {
				if o.Organisation != nil && o.Organisation.ID == p.Owner || o.Namespace != nil && slices.Contains(p.Namespaces, o.Namespace.ID) {
					out = append(out, grant{o.Registered, fmt.Sprintf("log index %d, decided at log index %d", g.LogIndex, decided[g.LogIndex])})
				}
			}
		}
	}
	return out
}

func explainGrant(w io.Writer, g grant) {
	switch {
	case g.Organisation != nil:
		cli.PrintLine(w, "owner        %s (%s), %s, registered at %s", g.Organisation.Name, g.Organisation.LegalName, g.Organisation.ID, g.where)
	case g.LineKey != nil && slices.Contains(g.LineKey.Rights, "issue"):
		cli.PrintLine(w, "issuer       service key %s, registered at %s", g.LineKey.ID, g.where)
	case g.LineKey != nil:
		cli.PrintLine(w, "endorser     line key %s, registered at %s", g.LineKey.ID, g.where)
	case g.CA != nil:
		cli.PrintLine(w, "endorser     CA key %s, certificate %s, registered at %s", g.CA.Key, g.CA.Certificate, g.where)
	case g.Namespace != nil:
		control := ""
		if g.Namespace.Evidence != nil {
			control = ", control: " + offer.DescribeControl(g.Namespace.Evidence)
		}
		cli.PrintLine(w, "namespace    %s %s, granted at %s%s", g.Namespace.Type, g.Namespace.Value, g.where, control)
	}
}
