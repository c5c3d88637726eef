package govern

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
)

// list prints proposals, newest first, each as it is proved. Which there are is told.
func (g *governed) list(w io.Writer, all, asJSON bool) error {
	before, none := uint64(0), true
	for {
		page, err := g.client.Proposals(g.cmd.Context(), before)
		if err != nil {
			return err
		}
		for _, told := range page.Proposals {
			if !pending(told.Standing) && !all {
				before = told.Leaf
				continue
			}
			proved, err := g.client.Proposal(g.cmd.Context(), told.Leaf)
			if err != nil {
				return err
			}
			none = false
			p := proved.Row()
			switch {
			case asJSON:
				if err := json.NewEncoder(w).Encode(p); err != nil {
					return err
				}
			default:
				fmt.Fprintf(w, "leaf %-8d %-10s %d of %d approve, %d reject  %s, by %s, digest %s\n", p.Leaf, p.Standing.State, len(p.Approve),
					p.Standing.Needed, len(p.Reject), cli.Printable(p.Title), g.member(p.Member), p.Digest)
			}
			before = told.Leaf
		}
		if !page.More || len(page.Proposals) == 0 {
			if none && !asJSON && !all {
				fmt.Fprintln(g.cmd.ErrOrStderr(), "no proposal is open; --all has those that are decided")
			}
			return nil
		}
	}
}

// pending says of a proposal that it may still take effect.
func pending(s api.Standing) bool {
	return s.State == ledger.ProposalOpen.String() || s.State == ledger.ProposalWaiting.String()
}

// member names a member; by its number, when it is none any more.
func (g *governed) member(n uint64) string {
	if n == 0 {
		return "a finding"
	}
	if name := g.names[n]; name != "" {
		return name
	}
	return fmt.Sprintf("member %d", n)
}

func (g *governed) members(numbers []uint64) string {
	var out []string
	for _, n := range numbers {
		out = append(out, g.member(n))
	}
	return strings.Join(out, ", ")
}

// show prints a proposal and its votes.
func (g *governed) show(w io.Writer, p *api.ProposalPage) error {
	x := p.Proposal.Proposal
	lines, coming := make([]string, len(x.Operations)), map[string]string{}
	for i, o := range x.Operations {
		if o.Organisation != nil {
			coming[o.Organisation.ID] = o.Organisation.Name
		}
		var err error
		if lines[i], err = g.describe(o, coming); err != nil {
			return err
		}
	}
	fmt.Fprintf(w, "proposal  leaf %d, %s, by %s: %s\n", p.Proposal.Leaf, x.Time.Format(time.RFC3339), g.member(x.Member), cli.Printable(x.Title))
	fmt.Fprintf(w, "digest    %s\n", x.Digest)
	if f := p.Proposal.Finding; f != nil {
		fmt.Fprintf(w, "finding   %s: %s; quorate evidence show %d checks it\n", g.member(f.Member), cli.Printable(f.What), p.Proposal.Leaf)
	}
	fmt.Fprintf(w, "expires   %s\n", x.Expires.Format(time.RFC3339))
	if x.Hold > 0 {
		fmt.Fprintf(w, "hold      %s between decision and effect\n", cli.Milliseconds(x.Hold))
	}
	h := &cli.Holdings{Ctx: g.cmd.Context(), Client: g.client}
	for i, o := range x.Operations {
		fmt.Fprintf(w, "operation %s\n", lines[i])
		if pending(p.Standing) { // else it has them already, or never will
			h.Losses(w, o)
			warnUnknownVersion(w, g.rules, o.Rules)
			if o.MemberSet != nil {
				g.newKeys(w, o.Body)
			}
		}
		if o.Rule != nil {
			fmt.Fprint(w, ruleChange(g.cmd.Context(), g.client, o.Rule))
		}
		if err := g.showSource(w, o.Deployment); err != nil {
			return err
		}
	}
	for _, v := range p.Votes {
		fmt.Fprintf(w, "vote      %s: %s, leaf %d\n", g.members(v.Vote.Members), v.Vote.Choice, v.Leaf)
	}
	return nil
}

// newKeys prints who comes and goes, and whose keys are others. The new keys agree to it, not the old ones: so it is
// for who votes to ask the member, whose vote somebody else would have otherwise.
func (g *governed) newKeys(w io.Writer, body []byte) {
	now, _, err := g.client.MembersInForce(g.cmd.Context()) // proved: a node could hide the change
	if err == nil {
		err = changedMembers(w, now, body)
	}
	if err != nil {
		cli.PrintLine(w, "! whose keys it changes cannot be said: %s", err)
	}
}

// standing prints where a proposal stands.
func (g *governed) standing(w io.Writer, p *api.ProposalPage) {
	s := p.Standing
	fmt.Fprintf(w, "state     %s", s.State)
	switch s.State {
	case ledger.ProposalOpen.String():
		fmt.Fprintf(w, "; %d approvals needed in all", s.Needed)
	case ledger.ProposalWaiting.String():
		if s.Due != nil {
			fmt.Fprintf(w, "; decided in leaf %d, takes effect with the first block from %s on", s.Ended, s.Due.Format(time.RFC3339))
		}
	case ledger.ProposalInForce.String():
		fmt.Fprintf(w, "; decided in leaf %d, took effect at height %d", s.Ended, s.Height)
	case ledger.ProposalFailed.String():
		fmt.Fprintf(w, "; decided in leaf %d, and at height %d no longer possible: %s", s.Ended, s.Height, s.Reason)
	case ledger.ProposalRejected.String(), ledger.ProposalWithdrawn.String():
		fmt.Fprintf(w, " in leaf %d", s.Ended)
		if p.Withdrawal != nil && p.Withdrawal.Proposal != nil {
			fmt.Fprint(w, ", by the members' vote")
		}
	}
	fmt.Fprintln(w)
}

// describe names the member and the organisations that an operation is about. Those that come by the same proposal no
// node knows before it is decided.
func (g *governed) describe(o api.Operation, coming map[string]string) (string, error) {
	line := DescribeOperation(o)
	if o.Organisation != nil {
		return line, nil // it says its name
	}
	line, err := withNames(g.cmd.Context(), g.client, line, coming)
	if o.Standing != nil {
		line += " (" + g.member(o.Standing.Member) + ")"
	}
	return line, err
}

// DescribeOperation says in a line what an operation does.
func DescribeOperation(o api.Operation) string {
	switch {
	case o.Organisation != nil:
		x := o.Organisation
		return fmt.Sprintf("organisation %s (%s), id %s: %s; %d of %d admins; profiles %s; %d publications a day, %d in all", x.Name, cli.Printable(x.LegalName), x.ID,
			strings.Join(x.Roles, ", "), x.AdminsNeeded, len(x.Admins), input.ProfileNames(x.Profiles), x.QuotaDay, x.QuotaTotal)
	case o.Namespace != nil:
		x := o.Namespace
		more := ""
		if x.Delegable {
			more = "; its owner may delegate parts of it"
		}
		return fmt.Sprintf("namespace %s %s of organisation %s, control: %s%s", x.Type, cli.Printable(x.Value), x.Owner, cli.DescribeControl(x.Evidence), more)
	case o.Deployment != nil:
		return describeDeployment(o.Deployment)
	case o.Rule != nil:
		return describeRule(o.Rule)
	case o.Rules != nil:
		return fmt.Sprintf("protocol version %d; what widens trust waits %s", o.Rules.Version, cli.Milliseconds(uint64(o.Rules.Hold)))
	case o.MemberSet != nil:
		x := o.MemberSet
		var names []string
		for _, m := range x.Members {
			names = append(names, m.Name)
		}
		return fmt.Sprintf("member set %d, fingerprint %s: %d of %s", x.Number, x.Hash, x.Quorum, strings.Join(names, ", "))
	}
	if line, ok := describeRegistryChange(o.Registered); ok {
		return line
	}
	if x := o.Standing; x != nil {
		return fmt.Sprintf("standing: %s member %d", x.Action, x.Member)
	}
	if x := o.Withdrawal; x != nil {
		return fmt.Sprintf("withdrawal of the proposal of leaf %d", x.Proposal)
	}
	if x := o.Channel; x != nil {
		return fmt.Sprintf("channel %s of members %v, id %s, genesis block SHA-256 %s", x.Name, x.Members, x.ID, x.Genesis)
	}
	return "unknown to this build: " + hex.EncodeToString(o.Body)
}

// differ tells what a proposal would change against what is in force, which a node tells.
type differ struct {
	ctx     context.Context
	client  *client.Client
	channel *ledger.ChannelRecord
	out     io.Writer
}

// proposal prints what goes and what comes.
func (d *differ) proposal(p *api.Proposal) error {
	told := func(line string) string { return line }
	h := &cli.Holdings{Ctx: d.ctx, Client: d.client}
	for _, o := range p.Operations {
		if o.Rules != nil {
			fmt.Fprintf(d.out, "- protocol version %d; what widens trust waits %s\n", d.channel.Rules, cli.Milliseconds(uint64(d.channel.Hold)))
		}
		if o.MemberSet != nil {
			d.members(o.Body)
		}
		line := DescribeOperation(o)
		if x := o.Organisation; x != nil {
			// Its id comes of the transaction that proposes it, and this is none: what follows is told by its name.
			line = strings.Replace(line, ", id "+x.ID, "", 1)
			before := told
			told = func(line string) string { return strings.ReplaceAll(before(line), x.ID, x.Name) }
		}
		if o.Registered.OrganisationChange != nil {
			if err := d.organisation(o.Registered.OrganisationChange); err != nil {
				return err
			}
		}
		h.Losses(d.out, o)
		if err := d.line("+", told(line)); err != nil {
			return err
		}
		warnUnknownVersion(d.out, d.channel.Rules, o.Rules)
		if o.Rule != nil {
			fmt.Fprint(d.out, ruleChange(d.ctx, d.client, o.Rule))
		}
	}
	return nil
}

// members prints how a member set differs from the one in force.
func (d *differ) members(body []byte) {
	now, err := ledger.ParseMemberSet(d.channel.MemberSet)
	if err != nil || changedMembers(d.out, now, body) != nil {
		return // it is refused
	}
	fmt.Fprintf(d.out, "- member set %d: %d of %s\n", now.Number, now.Quorum, strings.Join(bootstrap.MemberNames(now), ", "))
}

// changedMembers prints how the member set of an operation differs from the one in force.
func changedMembers(w io.Writer, now *ledger.MemberSet, body []byte) error {
	_, args, err := ledger.ParseBody(body)
	change, ok := args.(*ledger.MemberSetChange)
	if err != nil || !ok {
		return errors.Join(err, errors.New("it is no change of the member set"))
	}
	next, err := ledger.ParseMemberSet(change.Document)
	if err != nil {
		return err
	}
	printMemberChanges(w, now, next)
	return nil
}
