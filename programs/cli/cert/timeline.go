package cert

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/verify"
)

// printHistory prints the log entries of a certificate and its device in log order, and then their current state.
func printHistory(w io.Writer, h history) {
	if c := h.certificate; c != nil {
		fmt.Fprintf(w, "certificate  SHA-256 %s\n", c.Certificate)
		if c.Key != "" {
			fmt.Fprintf(w, "key          %s\n", c.Key)
		}
		if c.Publication == nil {
			fmt.Fprintf(w, "published    %s\n", cli.Printable(describeAbsence(h.der, h.lookup)))
		}
	}
	if d := h.device; d != nil {
		cli.PrintLine(w, "device       %s of %s  %s", cli.DeviceName(d), d.Names[d.Owner], d.Device)
	}
	printEvents(w, h)
	if h.device != nil {
		printDeviceState(w, h.device)
	}
	if h.certificate != nil {
		printCertificateState(w, h.certificate)
	}
}

// A timeline is the log entries of a history.
type timeline struct {
	events    map[uint64]wire.Event // by log index
	truncated bool                  // earlier entries are omitted
}

func (t *timeline) add(truncated bool, events ...wire.Proved) {
	t.truncated = t.truncated || truncated
	for _, e := range events {
		t.events[e.LogIndex] = e.Event
	}
}

// covered reports whether a bulk revocation at the log index at covers one of the publications.
func (t *timeline) covered(at uint64, x wire.BulkRevocationEffect) bool {
	for index, e := range t.events {
		if e.Publication != nil && x.Covers(at, index, e.Publication) {
			return true
		}
	}
	return false
}

func newTimeline(h history) *timeline {
	t := &timeline{events: map[uint64]wire.Event{}}
	if c := h.certificate; c != nil && c.Publication != nil {
		t.add(false, *c.Publication)
		t.add(c.MoreChanges, c.Changes...)
	}
	if d := h.device; d != nil {
		t.add(d.MoreLifecycle || d.MoreCertificates || d.MoreActivations, d.Lifecycle...)
		for _, c := range slices.Concat(d.History.Certificates, d.History.OperatorCertificates) {
			t.add(false, c.Publication)
			t.add(c.MoreChanges && !h.isSubject(c.Publication.LogIndex), c.Changes...)
		}
		for _, a := range d.History.Activations {
			t.add(a.MoreChanges, a.Changes...)
		}
	}
	return t
}

func printEvents(w io.Writer, h history) {
	t := newTimeline(h)
	if t.truncated {
		fmt.Fprintln(w, "             there are earlier events; these are the newest")
	}
	var names map[string]string
	if h.device != nil {
		names = h.device.Names
	}
	for _, index := range slices.Sorted(maps.Keys(t.events)) {
		switch e := t.events[index]; {
		case e.Lifecycle != nil:
			fmt.Fprintf(w, "%-12s log index %d, %s: %s\n", e.Lifecycle.Step, index,
				e.Lifecycle.Time.Format(time.RFC3339), describeStep(names, e.Lifecycle))
		case e.Publication == nil:
			for _, line := range changeLines(e, func(x wire.BulkRevocationEffect) bool { return t.covered(index, x) }) {
				fmt.Fprintln(w, line)
			}
		case !h.isSubject(index):
			fmt.Fprintf(w, "published    log index %d, %s, as %s\n", index,
				e.Publication.Time.Format(time.RFC3339), input.ProfileName(e.Publication.Profile))
		}
		if h.isSubject(index) {
			printPublication(w, h.certificate)
		}
	}
}

// printPublication prints a certificate's publication, with the registrations that authorised it.
func printPublication(w io.Writer, c *client.VerifiedCertificateHistory) {
	p := c.Publication.Publication
	fmt.Fprintf(w, "published    log index %d, %s, as %s, by protocol version %d\n", c.Publication.LogIndex,
		p.Time.Format(time.RFC3339), input.ProfileName(p.Profile), p.ProtocolVersion)
	if p.Foreign {
		fmt.Fprintf(w, "foreign      %s\n", cli.VendorAbsent)
	}
	for _, g := range grants(c) {
		printGrant(w, g, p)
	}
	if p.Batch != "" {
		fmt.Fprintf(w, "batch        %s\n", p.Batch)
	}
	fmt.Fprintf(w, "evidence     names: %s; key possession: %s; key protection: %s\n",
		p.Evidence, p.Possession, p.Protection)
}

func printDeviceState(w io.Writer, d *client.VerifiedHistory) {
	for i, s := range d.Certificates {
		line := fmt.Sprintf("certificate  log index %d: %s as of %s", s.LogIndex, s.Status, s.AsOf.Format(time.RFC3339))
		if err := valid(d, i); err != nil {
			line += "; " + err.Error()
		}
		fmt.Fprintln(w, line)
	}
	for _, s := range d.OperatorCertificates {
		fmt.Fprintf(w, "operator     certificate at log index %d: %s as of %s\n",
			s.LogIndex, s.Status, s.AsOf.Format(time.RFC3339))
	}
	fmt.Fprintf(w, "now          %s\n", cli.DescribeCustody(d))
}

// valid returns an error if certificate i is outside its validity period. An expired certificate still has the status
// good.
func valid(l *client.VerifiedHistory, i int) error {
	if l.Foreign() {
		return nil
	}
	return verify.Validity(cli.CertificateAt(l, i), time.Now())
}

// printCertificateState prints a certificate's status and refusals, and the results that a relying party should see.
func printCertificateState(w io.Writer, c *client.VerifiedCertificateHistory) {
	if s := c.Verified; s != nil {
		if c.Blocklisted {
			fmt.Fprintln(w, "key          permanently blocklisted (unverified)")
		}
		fmt.Fprintf(w, "status       %s as of %s\n", cli.Status(w, s.Status.String()), s.AsOf.Format(time.RFC3339))
	}
	for _, r := range c.Refusals {
		fmt.Fprintf(w, "refused      log index %d, operation %d, %s: %s (%d): %s\n",
			r.LogIndex, r.Position, refusedRequest(c.Certificate, r), r.Reason, r.Code, r.Sentence)
	}
	if c.MoreRefusals {
		fmt.Fprintln(w, "refused      there are more refusals; quorate audit log shows all of them")
	}
	expected := c.Expect.Verdict.Reason
	if c.Expect.Verdict.Code.OK() {
		expected = "good"
	}
	fmt.Fprintf(w, "expect       OCSP: %s; quorate cert status: %s\n", cli.Printable(c.Expect.OCSP), expected)
	if c.Expect.ByCA {
		fmt.Fprintln(w,
			"             a member that has no responder certificate from the CA answers OCSP with unauthorized")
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

// A grant is a registration that authorised a publication, with a description of its place in the log.
type grant struct {
	wire.Operation
	where string
}

// grants returns the registrations that authorised a publication. Each has its own log entry, or is part of a proposal
// that a vote approved.
func grants(e *client.VerifiedCertificateHistory) (out []grant) {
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
			out = append(out, grant{g.Operations()[0], fmt.Sprintf("log index %d", g.LogIndex)})
		default:
			for _, o := range g.Proposal.Operations {
				if o.ID == p.Owner || slices.Contains(p.Namespaces, o.ID) {
					out = append(out,
						grant{o, fmt.Sprintf("log index %d, decided at log index %d", g.LogIndex, decided[g.LogIndex])})
				}
			}
		}
	}
	return out
}

// printGrant says which part a registration had in the publication p.
func printGrant(w io.Writer, g grant, p *wire.Publication) {
	switch a := g.Args().(type) {
	case *ledger.Organisation:
		cli.PrintLine(w, "owner        %s (%s), %s, registered at %s", a.Name, a.LegalName, g.ID, g.where)
	case *ledger.LineKey:
		role := "endorser     line key"
		if a.Rights&ledger.RightIssue != 0 {
			role = "issuer       service key"
		}
		cli.PrintLine(w, "%s %x, registered at %s", role, ledger.Sum(a.SPKI), g.where)
	case *ledger.CA:
		cli.PrintLine(w, "endorser     CA key %s, certificate %s, registered at %s", p.Endorser, p.CA, g.where)
	case *ledger.Namespace:
		control := ""
		if a.Evidence != nil {
			control = ", control: " + describe.Control(a.Evidence)
		}
		cli.PrintLine(w, "namespace    %s %s, granted at %s%s",
			ledger.NamespaceTypeName(a.Type), a.Value, g.where, control)
	}
}

// changeLines describes how a log entry changed a status, either directly or by those of its bulk revocations that
// wanted selects.
func changeLines(e wire.Event, wanted func(wire.BulkRevocationEffect) bool) (out []string) {
	for _, x := range e.BulkRevocations {
		if wanted(x) {
			out = append(out,
				fmt.Sprintf("changed      log index %d, %s: %s bulk-revoked by %s, from log index %d, reason %s",
					e.LogIndex, x.Time.Format(time.RFC3339), x.Scope, x.By, x.From, x.Reason))
		}
	}
	if c := e.Change; c != nil {
		out = append(out, fmt.Sprintf("changed      log index %d, %s: %s by %s, scope %s, reason %s",
			e.LogIndex, c.Time.Format(time.RFC3339), c.Action, c.By, c.Scope, c.Reason))
	}
	return out
}

// describeStep describes a lifecycle event. names maps organisation ids to names. An organisation that is not in it is
// shown by its id.
func describeStep(names map[string]string, x *wire.LifecycleEvent) string {
	name := func(id string) string { return cmp.Or(names[id], id) }
	out := ""
	switch x.Step {
	case "transfer":
		out = "to " + name(x.Holder)
	case "activate":
		out = "by " + name(x.Holder) + ", key proved by " + x.Possession
		if x.Possession == ledger.PossessionName(ledger.PossessionAttested) {
			out = "by " + name(x.Holder) + ", which attests that the device proved its key"
		}
		if x.Independent {
			out += ", independent of its vendor"
		}
	case "return":
		out = "to " + name(x.Holder) + ", its owner, by " + x.By
	case "retire":
		out = "by " + x.By
	case "rekey":
		out = "to key " + x.NewKey + " by " + x.By
		if x.OldKey && x.By != ledger.BySelf.String() {
			out += " and the old key"
		}
	}
	if x.Evidence != "" {
		out += ", evidence " + x.Evidence
	}
	return out
}

// DeviceEvents returns the log entries of a device's history in log order. Each keeps only the bulk revocations that
// concern the device. truncated is true if earlier entries are omitted.
func DeviceEvents(d *client.VerifiedHistory) (events []wire.Event, truncated bool) {
	t := newTimeline(history{device: d})
	for _, index := range slices.Sorted(maps.Keys(t.events)) {
		e := t.events[index]
		e.BulkRevocations = slices.DeleteFunc(slices.Clone(e.BulkRevocations),
			func(x wire.BulkRevocationEffect) bool { return !t.covered(index, x) })
		events = append(events, e)
	}
	return events, t.truncated
}
