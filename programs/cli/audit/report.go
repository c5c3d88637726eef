package audit

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/audit"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// reportText formats an audit report for people.
func reportText(r *audit.Report) []byte {
	var b bytes.Buffer
	date := func(t time.Time) string { return t.UTC().Format("2 January 2006 15:04:05 UTC") }
	section := func(title string) { fmt.Fprintf(&b, "\n%s\n%s\n", title, strings.Repeat("-", len(title))) }

	title := fmt.Sprintf("Audit report: channel %s of consortium %s", r.Channel, r.Consortium)
	fmt.Fprintf(&b, "%s\n%s\n", title, strings.Repeat("=", len(title)))
	fmt.Fprintf(&b, "Period            %s to %s\n", date(r.Period.From), date(r.Period.To))
	fmt.Fprintf(&b, "Blocks            height %d to %d, log index %d to %d\n",
		r.Period.FirstHeight, r.Period.LastHeight, r.Period.FirstIndex, r.Period.LastIndex)
	fmt.Fprintf(&b, "Channel id        %s\n", r.ChannelID)
	fmt.Fprintf(&b, "Audited log       %d entries, root %s\n", r.Log.Entries, r.Log.Root)
	if r.Log.CheckpointHash != "" {
		fmt.Fprintf(&b, "Last checkpoint   SHA-256 %s\n", r.Log.CheckpointHash)
	} else {
		fmt.Fprintln(&b, "Last checkpoint   none of this size yet; the copy is still catching up")
	}
	fmt.Fprintf(&b, "This audit        started %s, last round %s, report generated %s\n",
		date(r.Period.Begun), date(r.Period.Last), date(r.Made))

	section("Result")
	switch n := len(r.OpenAlarms); n {
	case 0:
		fmt.Fprintln(&b, "No alarm is open.")
	case 1:
		fmt.Fprintln(&b, "ONE ALARM IS OPEN.")
	default:
		fmt.Fprintf(&b, "%d ALARMS ARE OPEN.\n", n)
	}
	for _, a := range r.OpenAlarms {
		printAlarm(&b, a)
	}

	section("Checks since the audit started")
	c := r.Checked
	for _, row := range []struct {
		n    uint64
		what string
	}{
		{c.Blocks, "blocks applied to the auditor's copy of the state, with status root, payload hash and proposer's signature verified"},
		{c.Transactions, "transactions revalidated: format, expiry, replay, signers and signatures"},
		{c.Operations,
			"accepted operations revalidated by the rules at their height, with their effects compared byte by byte"},
		{c.Refusals, "refusals revalidated"},
		{c.Checkpoints, "checkpoints of nodes verified and compared with one another"},
		{c.Answers, "OCSP answers compared with the log"},
		{c.Proofs, "status proofs verified and compared with the log"},
	} {
		fmt.Fprintf(&b, "%10d  %s\n", row.n, row.what)
	}

	section("What could not be checked, and why")
	for _, line := range r.Unchecked {
		fmt.Fprintf(&b, "- %s\n", line)
	}

	section("Members")
	fmt.Fprintf(&b, "%d of %d must cosign. Protocol version %d is active.\n",
		r.Quorum, len(r.Members), r.ProtocolVersion)
	for _, m := range r.Members {
		seen := "no cosignature was seen"
		if m.Seen != nil {
			seen = "last cosignature seen " + date(*m.Seen)
		}
		fmt.Fprintf(&b, "- %s (number %d): %s\n", m.Name, m.Number, seen)
	}

	section("Organisations in this period")
	for _, o := range r.Organisations {
		printOrganisation(&b, o)
	}
	if len(r.Refused) > 0 {
		var words []string
		for _, x := range r.Refused {
			words = append(words, fmt.Sprintf("%d %s", x.Count, x.Code))
		}
		fmt.Fprintf(&b, "Refused operations: %s.\n", strings.Join(words, ", "))
	}

	if len(r.Proposals) > 0 {
		section("Proposals in this period")
	}
	for _, p := range r.Proposals {
		became := p.Status.State
		if p.Status.Reason != "" {
			became += ", " + p.Status.Reason
		}
		fmt.Fprintf(&b, "log index %-8d %s: %s\n", p.LogIndex, cli.Printable(p.Title), became)
	}

	section("Decisions in this period")
	if len(r.Decisions) == 0 {
		fmt.Fprintln(&b, "None.")
	}
	names := map[uint64]string{}
	for _, m := range slices.Concat(r.Members, r.Former) {
		names[m.Number] = m.Name
	}
	named := map[string]string{} // The text shows names. The JSON form has the ids.
	for _, o := range r.Organisations {
		named[o.ID] = o.Name
		for _, n := range o.Namespaces {
			named[n.ID] = n.Type + ":" + n.Value
		}
	}
	name := func(id string) string { return cmp.Or(named[id], id) }
	for _, e := range r.Decisions {
		fmt.Fprintf(&b, "log index %-8d %s\n", e.LogIndex, cli.Printable(decision(e, names, name)))
	}

	if len(r.Cleared) > 0 {
		section("Alarms that were cleared")
		for _, a := range r.Cleared {
			printAlarm(&b, a)
		}
	}
	return b.Bytes()
}

func printAlarm(w io.Writer, a audit.Alarm) {
	fmt.Fprintf(w, "%d. %s (%d) %s, %s\n", a.Number, a.Code, uint16(a.Code), cli.Printable(a.Subject),
		time.Unix(a.Raised, 0).UTC().Format(time.RFC3339))
	fmt.Fprintf(w, "   %s\n   %s\n", reason.Of(a.Code).Sentence, cli.Printable(a.Text))
	for _, name := range a.Evidence {
		fmt.Fprintf(w, "   evidence: %s\n", name)
	}
	if a.Cleared != 0 {
		fmt.Fprintf(w, "   cleared %s: %s\n", time.Unix(a.Cleared, 0).UTC().Format(time.RFC3339), cli.Printable(a.Why))
	}
}

func printOrganisation(w io.Writer, o audit.OrganisationRow) {
	fmt.Fprintf(w, "- %s (%s; %s; %s)\n", cli.Printable(o.Name), cli.Printable(o.LegalName),
		strings.Join(o.Roles, ", "), o.State)
	if o.Published+o.Revoked+o.BulkRevoked+o.Suspended+o.Resumed+o.Lifecycle > 0 {
		fmt.Fprintf(w, "  published %d, revoked %d, bulk-revoked %d, suspended %d, resumed %d, lifecycle events %d\n",
			o.Published, o.Revoked, o.BulkRevoked, o.Suspended, o.Resumed, o.Lifecycle)
	}
	for _, n := range o.Namespaces {
		ended := ""
		if n.Ended {
			ended = ", ended"
		}
		fmt.Fprintf(w, "  namespace %s %s%s: published %d\n", n.Type, cli.Printable(n.Value), ended, n.Published)
	}
}

// decision describes in one line what the members, or an organisation's admins, decided in a log entry. names maps
// member numbers to names, and may be nil.
func decision(e wire.Event, names map[uint64]string, name func(id string) string) string {
	member := func(n uint64) string {
		if names[n] != "" {
			return names[n]
		}
		return fmt.Sprintf("member %d", n)
	}
	switch {
	case e.Opening != nil && !e.Opening.Misdated.IsZero():
		return fmt.Sprintf("the only member reset its clock, and log %d continues from height %d; earlier checkpoints are dated ahead, and the last block has the date %s",
			e.Opening.Log, e.Opening.Height, e.Opening.Misdated.Format(time.RFC3339))
	case e.Opening != nil:
		return fmt.Sprintf("log %d was sealed by %d members, and log %d continues from height %d",
			e.Opening.Log-1, len(e.Opening.Sealed), e.Opening.Log, e.Opening.Height)
	case e.Proposal != nil:
		return fmt.Sprintf("%s  %s proposed %q: %s", e.Proposal.Time.Format(time.RFC3339), member(e.Proposal.Member),
			e.Proposal.Title, describeOperations(e, name))
	case e.Vote != nil:
		var who []string
		for _, n := range e.Vote.Members {
			who = append(who, member(n))
		}
		line := fmt.Sprintf("%s voted %s on proposal %d", strings.Join(who, ", "), e.Vote.Choice, e.Vote.Proposal)
		if e.Vote.Decision != "" {
			line += ", which is now " + e.Vote.Decision
		}
		for _, c := range e.BulkRevocations {
			line += fmt.Sprintf("; %s %s bulk-revoked from log index %d, reason %s: certificates revoked %d",
				c.Scope, name(c.Target), c.From, c.Reason, c.Entries)
		}
		return line
	case len(e.BulkRevocations) > 0:
		var what []string
		for _, c := range e.BulkRevocations {
			what = append(what,
				fmt.Sprintf("%s %s bulk-revoked by %s from log index %d, reason %s: certificates revoked %d",
					c.Scope, name(c.Target), c.By, c.From, c.Reason, c.Entries))
		}
		return strings.Join(what, "; ")
	}
	return describeOperations(e, name)
}

// describeOperations describes the operations that an entry contains or proposes, on one line.
func describeOperations(e wire.Event, name func(id string) string) string {
	var lines []string
	for _, o := range e.Operations() {
		lines = append(lines, describe.Operation(o, describe.Names{Record: name}).Line())
	}
	return strings.Join(lines, "; and ")
}
