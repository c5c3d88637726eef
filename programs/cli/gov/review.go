package gov

import (
	"encoding/json"
	"fmt"
	"io"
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

// show prints a verified proposal with its operations, keys and votes. It returns the operations' descriptions.
func (s *session) show(w io.Writer, p *wire.ProposalPage) ([]*describe.Description, error) {
	x := p.Proposal.Proposal
	described, err := s.describeAll(x.Operations)
	if err != nil {
		return nil, err
	}
	cli.PrintLine(w, "proposal  log index %d, %s, by %s: %s",
		p.Proposal.LogIndex, x.Time.Format(time.RFC3339), s.proposer(x.Member, x.By), x.Title)
	fmt.Fprintf(w, "digest    %s\n", x.Digest)
	fmt.Fprintf(w, "expires   %s\n", x.Expires.Format(time.RFC3339))
	if x.Delay > 0 {
		fmt.Fprintf(w, "delay     %s between approval and effect\n", cli.Milliseconds(x.Delay))
	}
	holdings := &offer.Registry{Ctx: s.cmd.Context(), Client: s.client}
	for i, o := range x.Operations {
		fmt.Fprintf(w, "operation %s\n", described[i].Line())
		signing.PrintKeys(w, labelWidth, described[i].Keys)
		if governance.Pending(p.Status) {
			losses := holdings.Losses(o.Args())
			cli.PrintLines(w, losses)
			s.losses = append(s.losses, losses...)
		}
		if err := s.printContext(w, o, governance.Pending(p.Status)); err != nil {
			return nil, err
		}
	}
	printOverview(w, described)
	for _, v := range p.Votes {
		fmt.Fprintf(w, "vote      %s: %s, log index %d\n", s.memberList(v.Vote.Members), v.Vote.Choice, v.LogIndex)
	}
	return described, nil
}

// printOverview repeats the summaries of several operations, so that none can hide behind the lines of another.
func printOverview(w io.Writer, operations []*describe.Description) {
	if len(operations) > 1 {
		signing.PrintOverview(w, labelWidth, operations)
	}
}

// printContext prints what a voter needs from the ledger to judge an operation. A comparison with the current state is
// only meaningful while the proposal is pending.
func (s *session) printContext(w io.Writer, o wire.Operation, pending bool) error {
	switch op := o.Args().(type) {
	case *ledger.Parameters:
		if pending {
			warnUnknownVersion(w, s.channel.ProtocolVersion, op)
		}
	case *ledger.MemberSetChange:
		if pending {
			s.printChangedMembers(w, op)
		}
	case *ledger.RuleChange:
		cli.PrintCode(w, "", ruleChange(s.cmd.Context(), s.client, op))
	case *ledger.Deploy:
		return s.showSource(w, op, pending)
	default:
		cli.PrintCode(w, "  | ", describe.Operation(o, describe.Names{}).Text)
	}
	return nil
}

// printChangedMembers prints which members join, leave or get new keys. Only the new keys sign a key change, so a voter
// must confirm it with the member. Otherwise an impostor could take over that member's vote.
func (s *session) printChangedMembers(w io.Writer, change *ledger.MemberSetChange) {
	now, err := s.currentMembers() // The set must be verified, or a node could hide the change.
	if err == nil {
		err = printMemberSetChange(w, now, change)
	}
	if err != nil {
		cli.PrintLine(w, "! cannot determine which keys change: %s", err)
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
// deployment is pending, it also prints the difference from the current version.
func (s *session) showSource(w io.Writer, d *ledger.Deploy, pending bool) error {
	if len(d.Parts) == 0 {
		return nil
	}
	source, err := s.client.Contracts().Source(s.cmd.Context(), d.Parts)
	if err != nil {
		return fmt.Errorf("reading the source of contract %s: %w", d.Name, err)
	}
	fmt.Fprintf(w, "source    %d bytes, SHA-256 %x\n", len(source), ledger.Sum(source))
	cli.PrintCode(w, "  | ", string(source))
	if !pending {
		return nil
	}
	notes, diff, err := s.difference(d, source)
	if err != nil {
		cli.PrintLine(w, "! cannot compare it with the current version: %s", err)
	}
	fmt.Fprint(w, notes)
	cli.PrintCode(w, "", diff)
	s.contracts = append(s.contracts, contractReview{Name: d.Name, Difference: notes + diff})
	return nil
}

// A contractReview is what a voter's own machine found out about a proposed contract.
type contractReview struct {
	Name       string `json:"name"`
	Difference string `json:"difference,omitempty"` // from the current version
}

// difference describes how a deployment differs from the version that the node reports as current. The results
// are empty for a new contract.
func (s *session) difference(d *ledger.Deploy, source []byte) (notes, diff string, err error) {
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
		fmt.Fprintln(&out,
			"! the contract has changed since this proposal was made, so the proposal cannot take effect")
	}
	before, after := compact(now.Parameters), compact(wire.DescribeDeployment(d).Parameters)
	if before != after {
		cli.PrintLine(&out, "! changes the parameters from %s to %s", before, after)
	}
	if now.Paused && !d.Paused {
		fmt.Fprintln(&out, "! ends the contract's pause")
	}
	return out.String(), ruleDiff(now.Source, "proposed", string(source)), nil
}

func compact(raw json.RawMessage) string {
	out, _ := json.Marshal(raw) // It came from valid JSON.
	return string(out)
}
