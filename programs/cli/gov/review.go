package gov

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// labelWidth is the width of the first column in the description of a proposal.
const labelWidth = len("operation")

// show prints the source code, the keys and the votes of a verified proposal. It returns the rest of the review, to
// which the caller adds its own notes.
func (s *session) show(p *wire.ProposalPage) (end *signing.Ending, err error) {
	x := p.Proposal.Proposal
	w := s.out
	pending := governance.Pending(p.Status)
	end = new(signing.Ending)
	if end.Operations, err = s.describeAll(x.Operations); err != nil {
		return nil, err
	}
	holdings := &offer.Registry{Ctx: s.cmd.Context(), Client: s.client}
	for i, o := range x.Operations {
		fmt.Fprintf(&end.Effects, "operation %s\n", end.Operations[i].Line())
		if pending {
			cli.PrintLines(&end.Notes, holdings.Losses(o.Args()))
		}
		if err := s.printContext(end, o, pending); err != nil {
			return nil, err
		}
	}
	signing.PrintKeys(w, labelWidth, keysOf(end.Operations))
	cli.PrintLine(w, "proposal  log index %d, %s, by %s: %s",
		p.Proposal.LogIndex, x.Time.Format(time.RFC3339), s.proposer(x.Member, x.By), x.Title)
	fmt.Fprintf(w, "digest    %s\n", x.Digest)
	fmt.Fprintf(w, "expires   %s\n", x.Expires.Format(time.RFC3339))
	if x.Delay > 0 {
		fmt.Fprintf(w, "delay     %s between approval and effect\n", cli.Milliseconds(x.Delay))
	}
	if m := governance.ApprovedInAdvance(s.set, x.Operations); m != nil {
		fmt.Fprintf(w, "vote      %s: approved in advance, so only the others vote\n", m.Name)
	}
	for _, v := range p.Votes {
		fmt.Fprintf(w, "vote      %s: %s, log index %d\n", s.memberList(v.Vote.Members), v.Vote.Choice, v.LogIndex)
	}
	return end, nil
}

// printContext finds what a voter needs from the ledger to decide on an operation. It prints source code, and adds the
// rest to end. A comparison with the current state is only meaningful while the proposal is pending.
func (s *session) printContext(end *signing.Ending, o wire.Operation, pending bool) error {
	switch op := o.Args().(type) {
	case *ledger.Parameters:
		if pending {
			warnUnknownVersion(&end.Notes, s.channel.ProtocolVersion, op)
		}
	case *ledger.MemberSetChange:
		if pending {
			s.printChangedMembers(end, op)
		}
	case *ledger.RuleChange:
		s.printRuleChange(s.out, &end.Notes, op)
	case *ledger.Deploy:
		return s.showSource(&end.Notes, op, pending)
	default:
		cli.PrintCode(s.out, "  | ", describe.Operation(o, describe.Names{}).Text)
	}
	return nil
}

// printChangedMembers prints which members join, leave or get new keys. Only the new keys sign a key change, so a voter
// must confirm it with the member. Otherwise an impostor could take over that member's vote.
func (s *session) printChangedMembers(end *signing.Ending, change *ledger.MemberSetChange) {
	now, err := s.currentMembers() // The set must be verified, or a node could hide the change.
	if err != nil {
		cli.PrintLine(&end.Notes, "! cannot determine which keys change: %s", err)
		return
	}
	if err := printMemberSetChange(&end.Effects, now, change); err != nil {
		cli.PrintLine(&end.Notes, "! cannot determine which keys change: %s", err)
	}
}

// stateName returns a proposal's state as it appears in text output.
func stateName(s wire.ProposalStatus) string {
	if s.State == ledger.ProposalInForce.String() {
		return "in effect"
	}
	return s.State
}

// stateDetail returns the text that follows the name of a proposal's state.
func stateDetail(p *wire.ProposalPage) string {
	switch s := p.Status; {
	case s.State == ledger.ProposalOpen.String():
		return fmt.Sprintf("; %s needed in total", cli.Count(int(s.Needed), "approval"))
	case s.State == governance.Superseded:
		return "; the members have changed since, so withdraw it and propose the change again"
	case s.State == ledger.ProposalWaiting.String() && s.Due != nil:
		return fmt.Sprintf("; approved at log index %d, takes effect with the first block at or after %s",
			s.Ended, s.Due.Format(time.RFC3339))
	case s.State == ledger.ProposalInForce.String():
		return fmt.Sprintf("; approved at log index %d, took effect at height %d", s.Ended, s.Height)
	case s.State == ledger.ProposalFailed.String():
		return fmt.Sprintf("; approved at log index %d, could not take effect at height %d: %s",
			s.Ended, s.Height, cli.Printable(s.Reason))
	case p.Withdrawal != nil && p.Withdrawal.Proposal != nil:
		return fmt.Sprintf(" at log index %d, by the members' vote", s.Ended)
	case s.State == ledger.ProposalRejected.String(), s.State == ledger.ProposalWithdrawn.String():
		return fmt.Sprintf(" at log index %d", s.Ended)
	}
	return ""
}

// describeAll describes the operations of a proposal, with verified names.
func (s *session) describeAll(operations []wire.Operation) (all []*describe.Description, _ error) {
	names := newNamer(s.cmd.Context(), s.client, operations...)
	for _, o := range operations {
		all = append(all, describe.Operation(o, names.lookups()))
	}
	return all, names.err
}

// keysOf returns every key that the operations would register.
func keysOf(operations []*describe.Description) []describe.Key {
	keys := []describe.Key{}
	for _, x := range operations {
		keys = append(keys, x.Keys...)
	}
	return keys
}

// showSource prints the source that a deployment names, after checking it against the proposal's hashes. If the
// deployment is pending, it also prints the difference from the current version, and writes warnings to notes.
func (s *session) showSource(notes io.Writer, d *ledger.Deploy, pending bool) error {
	if len(d.Parts) == 0 {
		return nil
	}
	source, err := s.client.Contracts().Source(s.cmd.Context(), d.Parts)
	if err != nil {
		return fmt.Errorf("reading the source of contract %s: %w", d.Name, err)
	}
	cli.PrintLine(s.out, "source    of contract %s, %d bytes, SHA-256 %x", d.Name, len(source), ledger.Sum(source))
	cli.PrintCode(s.out, "  | ", string(source))
	if !pending {
		return nil
	}
	var warnings strings.Builder
	replaced, diff, err := s.difference(&warnings, d, source)
	if err != nil {
		cli.PrintLine(notes, "! cannot compare contract %s with its current version: %s", d.Name, err)
	}
	fmt.Fprint(s.out, replaced)
	cli.PrintCode(s.out, "", diff)
	fmt.Fprint(notes, &warnings)
	s.contracts = append(s.contracts, contractReview{Name: d.Name, Difference: replaced + warnings.String() + diff})
	return nil
}

// A contractReview is what a voter's own machine found out about a proposed contract.
type contractReview struct {
	Name       string `json:"name"`
	Difference string `json:"difference,omitempty"` // from the current version
}

// difference describes how a deployment differs from the version that the node reports as current. The results
// are empty for a new contract.
func (s *session) difference(warnings io.Writer, d *ledger.Deploy, source []byte) (replaced, diff string, err error) {
	now, err := s.client.Contracts().Contract(s.cmd.Context(), d.Name)
	if code, _ := reason.CodeOf(err); code == reason.UnknownContract && d.Version == 1 {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	var out strings.Builder
	fmt.Fprintf(&out, "replaces  version %d, SHA-256 %x\n", now.Version, ledger.Sum([]byte(now.Source)))
	if now.Version+1 != d.Version {
		cli.PrintLine(warnings,
			"! contract %s has changed since this proposal was made, so the proposal cannot take effect", d.Name)
	}
	if changed := changedParameters(now.Parameters, wire.DescribeDeployment(d).Parameters); len(changed) > 0 {
		cli.PrintLine(&out, "replaces  the parameters %s", compact(now.Parameters))
		for _, change := range changed {
			cli.PrintLine(warnings, "! contract %s: %s", d.Name, change)
		}
	}
	if now.Paused && !d.Paused {
		cli.PrintLine(warnings, "! ends the pause of contract %s", d.Name)
	}
	return out.String(), ruleDiff(now.Source, "proposed", string(source)), nil
}

// changedParameters describes each parameter that differs between two JSON objects. So a changed one does not hide
// among those that stay.
func changedParameters(before, after json.RawMessage) (changes []string) {
	var old, next map[string]json.RawMessage
	// A contract may have no parameters, which leaves its map empty.
	_ = json.Unmarshal(before, &old)
	_ = json.Unmarshal(after, &next)
	names := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(next))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		from := compact(old[name])
		to := compact(next[name])
		if from != to {
			changes = append(changes, fmt.Sprintf("changes the parameter %q from %s to %s", name, from, to))
		}
	}
	return changes
}

// compact returns JSON without spaces, and "nothing" if there is none.
func compact(raw json.RawMessage) string {
	if len(raw) == 0 {
		return "nothing"
	}
	out, _ := json.Marshal(raw) // It came from valid JSON.
	return string(out)
}
