package gov

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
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

// show prints a verified proposal with its operations, keys and votes. It returns the keys.
func (s *session) show(w io.Writer, p *wire.ProposalPage) ([]governance.Key, error) {
	x := p.Proposal.Proposal
	names := newNamer(s.cmd.Context(), s.client, x.Operations...)
	lines := make([]string, len(x.Operations))
	for i, o := range x.Operations {
		lines[i] = describeOperation(o, names.name)
	}
	if names.err != nil {
		return nil, names.err
	}
	cli.PrintLine(w, "proposal  log index %d, %s, by %s: %s", p.Proposal.LogIndex, x.Time.Format(time.RFC3339), s.proposer(x.Member, x.By), x.Title)
	fmt.Fprintf(w, "digest    %s\n", x.Digest)
	fmt.Fprintf(w, "expires   %s\n", x.Expires.Format(time.RFC3339))
	if x.Delay > 0 {
		fmt.Fprintf(w, "delay     %s between approval and effect\n", cli.Milliseconds(x.Delay))
	}
	all, holdings := []governance.Key{}, &offer.Registry{Ctx: s.cmd.Context(), Client: s.client}
	for i, o := range x.Operations {
		fmt.Fprintf(w, "operation %s\n", lines[i])
		keys, err := governance.OperationKeys(o.Body, names.name)
		if err != nil {
			cli.PrintLine(w, "! %s", err)
		}
		signing.PrintKeys(w, labelWidth, keys)
		all = append(all, keys...)
		if governance.Pending(p.Status) { // A comparison with the current state is only meaningful before the proposal takes effect.
			cli.PrintLines(w, holdings.Losses(o))
			warnUnknownVersion(w, s.channel.ProtocolVersion, o.Parameters)
			if o.MemberSet != nil {
				s.printChangedMembers(w, o.Body)
			}
		}
		if o.Rule != nil {
			cli.PrintCode(w, "", ruleChange(s.cmd.Context(), s.client, o.Rule))
		}
		if err := s.showSource(w, o.Deployment, governance.Pending(p.Status)); err != nil {
			return nil, err
		}
	}
	for _, v := range p.Votes {
		fmt.Fprintf(w, "vote      %s: %s, log index %d\n", s.memberList(v.Vote.Members), v.Vote.Choice, v.LogIndex)
	}
	return all, nil
}

// printChangedMembers prints which members join, leave or get new keys. Only the new keys sign a key change, so a voter
// must confirm it with the member. Otherwise an impostor could take over that member's vote.
func (s *session) printChangedMembers(w io.Writer, body []byte) {
	now, err := s.currentMembers() // The set must be verified, or a node could hide the change.
	if err == nil {
		err = printMemberSetChange(w, now, body)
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
		return fmt.Sprintf("; approved at log index %d, takes effect with the first block at or after %s", s.Ended, s.Due.Format(time.RFC3339))
	case s.State == ledger.ProposalInForce.String():
		return fmt.Sprintf("; approved at log index %d, took effect at height %d", s.Ended, s.Height)
	case s.State == ledger.ProposalFailed.String():
		return fmt.Sprintf("; approved at log index %d, could not take effect at height %d: %s", s.Ended, s.Height, cli.Printable(s.Reason))
	case p.Withdrawal != nil && p.Withdrawal.Proposal != nil:
		return fmt.Sprintf(" at log index %d, by the members' vote", s.Ended)
	case s.State == ledger.ProposalRejected.String(), s.State == ledger.ProposalWithdrawn.String():
		return fmt.Sprintf(" at log index %d", s.Ended)
	}
	return ""
}

// DescribeOperation returns a one-line description of an operation. Organisations and namespaces appear as their ids.
func DescribeOperation(o wire.Operation) string {
	return describeOperation(o, func(id string) string { return id })
}

func describeOperation(o wire.Operation, name nameFunc) string {
	switch {
	case o.Organisation != nil:
		x := o.Organisation
		return cli.Printable(fmt.Sprintf("organisation %s (%s), id %s: %s; %d of %d admins; profiles %s; %s",
			x.Name, x.LegalName, x.ID, strings.Join(x.Roles, ", "), x.AdminsNeeded, len(x.Admins),
			input.ProfileNames(x.Profiles), input.DescribeQuotas(x.QuotaDay, x.QuotaTotal, x.AllowanceMiB)))
	case o.Namespace != nil:
		x := o.Namespace
		return fmt.Sprintf("namespace %s %s of organisation %s, control: %s", x.Type, cli.Printable(x.Value), name(x.Owner), offer.DescribeControl(x.Evidence))
	case o.Deployment != nil:
		return describeDeployment(o.Deployment)
	case o.Rule != nil:
		return describeRule(o.Rule, name)
	case o.Parameters != nil:
		return describeParameters(o.Parameters.Version, o.Parameters.Delay)
	case o.MemberSet != nil:
		x := o.MemberSet
		var names []string
		for _, m := range x.Members {
			names = append(names, m.Name)
		}
		return fmt.Sprintf("member set %d, SHA-256 %s: %d of %s", x.Number, x.Hash, x.Quorum, strings.Join(names, ", "))
	case o.OrganisationChange != nil:
		return describeOrgChange(o.OrganisationChange, name)
	case o.NamespaceChange != nil:
		x := o.NamespaceChange
		line := fmt.Sprintf("namespace-change %s of namespace %s", x.Action, name(x.Namespace))
		if x.Owner != "" {
			line += fmt.Sprintf(" to organisation %s, control: %s", name(x.Owner), offer.DescribeControl(x.Evidence))
		}
		return line
	case o.BulkRevocation != nil:
		x := o.BulkRevocation
		return fmt.Sprintf("bulk revocation of %s %s from log index %d on, reason %s", x.Scope, name(x.Target), x.From, x.Reason)
	case o.Release != nil:
		return "release of organisation " + name(o.Release.Organisation) + " from quarantine"
	case o.Withdrawal != nil:
		return fmt.Sprintf("withdrawal of proposal %d", o.Withdrawal.Proposal)
	case o.Channel != nil:
		x := o.Channel
		return fmt.Sprintf("channel %s of members %v, id %s, genesis block SHA-256 %s", x.Name, x.Members, x.ID, x.Genesis)
	}
	return "unknown to this build: " + hex.EncodeToString(o.Body)
}

// describeParameters describes the consortium parameters that the "parameters" operation sets.
func describeParameters(version uint64, delay ledger.Millis) string {
	return fmt.Sprintf("protocol version %d; minimum activation delay %s", version, cli.Milliseconds(uint64(delay)))
}

// proposalKeys returns every key that a proposal's operations would register.
func (s *session) proposalKeys(operations []wire.Operation) ([]governance.Key, error) {
	names, all := newNamer(s.cmd.Context(), s.client, operations...), []governance.Key{}
	for _, o := range operations {
		keys, err := governance.OperationKeys(o.Body, names.name)
		if err != nil {
			return nil, err
		}
		all = append(all, keys...)
	}
	return all, names.err
}

// describeDeployment returns a one-line description of a contract deployment.
func describeDeployment(d *wire.Deployment) string {
	switch {
	case len(d.Parts) == 0 && d.Paused:
		return "pause contract " + d.Name
	case len(d.Parts) == 0:
		return "resume contract " + d.Name
	}
	line := fmt.Sprintf("deploy version %d of contract %s", d.Version, d.Name)
	if len(d.Parameters) > 0 {
		line += " with parameters " + cli.Printable(string(d.Parameters))
	}
	if d.Paused {
		line += ", paused"
	}
	return line
}

// showSource prints the source that a deployment names, after checking it against the proposal's hashes. If the
// deployment is pending, it also prints the difference from the current version.
func (s *session) showSource(w io.Writer, d *wire.Deployment, pending bool) error {
	if d == nil || len(d.Parts) == 0 {
		return nil
	}
	source, err := s.client.ContractSource(s.cmd.Context(), d.Parts)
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
func (s *session) difference(d *wire.Deployment, source []byte) (notes, diff string, err error) {
	now, err := s.client.Contract(s.cmd.Context(), d.Name)
	if code, _ := reason.CodeOf(err); code == reason.UnknownContract && d.Version == 1 {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	var out strings.Builder
	fmt.Fprintf(&out, "replaces  version %d, SHA-256 %x\n", now.Version, ledger.Sum([]byte(now.Source)))
	if now.Version+1 != d.Version {
		fmt.Fprintln(&out, "! the contract has changed since this proposal was made, so the proposal cannot take effect")
	}
	if before, after := compact(now.Parameters), compact(d.Parameters); before != after {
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
