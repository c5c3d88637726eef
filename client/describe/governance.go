package describe

import (
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

func consortium(op *ledger.Consortium) *Description {
	x := summary("bootstrap channel %s of %s", op.Channel, op.Name)
	x.add("protocol version", "%d", op.RuleVersion)
	x.add("member set", "SHA-256 %x", ledger.Sum(op.MemberSet))
	if op.Main != nil {
		x.add("main channel", "%x", *op.Main).add("private", "%t", op.Private)
	}
	if op.MainSet != nil {
		x.add("main channel's member set", "SHA-256 %x", *op.MainSet)
	}
	return x
}

func (n Names) propose(op *ledger.Propose) *Description {
	x := summary("propose a change to the members")
	// An organisation's admins may propose to install one contract. Members review other proposals with quorate gov.
	if len(op.Bodies) == 1 {
		if d := wire.ArgsOf[ledger.Deploy](wire.Operation{Body: op.Bodies[0]}); d != nil && len(d.Parts) > 0 {
			x = offerable("propose version %d of contract %s to the members", d.Version, d.Name)
		}
	}
	x.add("title", "%s", op.Title)
	x.add("voting ends", "%s", timestamp(op.Expires.Time()))
	if op.Delay > 0 {
		x.add("delay", "%s between approval and effect", duration(op.Delay))
	}
	for _, body := range op.Bodies {
		part := Operation(wire.Operation{Body: body}, n)
		x.add("operation", "%s", part.Summary)
		x.Details = append(x.Details, part.Details...)
		x.Keys = append(x.Keys, part.Keys...)
		if x.Err == nil {
			x.Err = part.Err
		}
	}
	return x
}

func vote(op *ledger.Vote) *Description {
	return summary("vote on proposal %d", op.Proposal).add("choice", "%s", op.Choice).add("digest", "%x", op.Digest)
}

func withdraw(op *ledger.Withdraw) *Description {
	return offerable("withdraw proposal %d", op.Proposal)
}

func parameters(op *ledger.Parameters) *Description {
	x := summary("set the consortium's parameters")
	x.Record = "parameters"
	return x.set("protocol version", "%d", op.Version).set("minimum activation delay", "%s", duration(op.Delay))
}

func (n Names) rule(op *ledger.RuleChange) *Description {
	x := summary("set an admission rule")
	scope := op.Scope()
	if op.Text == "" {
		x = summary("remove an admission rule")
	}
	x.Record = fmt.Sprintf("rule %d %s", scope.Profile, scope.Organisation)
	x.Text = op.Text
	x.add("scope", "%s", RuleScope(scope, n))
	if op.Text != "" {
		x.add("rule", "SHA-256 %x", ledger.TextHash(op.Text))
	}
	if op.Replaces != nil {
		x.add("replaces", "SHA-256 %x", *op.Replaces)
	}
	return x
}

// RuleScope describes the certificates that an admission rule applies to.
func RuleScope(s ledger.RuleScope, names Names) string {
	who := "every organisation"
	what := "every profile"
	if !s.Organisation.IsZero() {
		who = "organisation " + names.recordName(s.Organisation)
	}
	if s.Profile != 0 {
		what = "profile " + input.ProfileName(s.Profile)
	}
	return what + " of " + who
}

func memberSet(op *ledger.MemberSetChange) *Description {
	x := summary("change the members")
	if set, err := ledger.ParseMemberSet(op.Document); err != nil {
		x.fail(err)
	} else {
		x.Keys = MemberKeys(set.Members...)
		x.set("member set", "%d", set.Number)
		x.set("quorum", "%d", set.Quorum)
		x.set("members", "%s", strings.Join(set.Names(), ", "))
	}
	if op.Delay != nil {
		x.add("minimum activation delay", "%s once the second member has joined", duration(*op.Delay))
	}
	if len(op.Terms) > 0 {
		x.add("terms", "signed by the newcomer")
	}
	return x.set("SHA-256", "%x", ledger.Sum(op.Document))
}

func ready(op *ledger.Ready) *Description {
	x := summary("complete the admission of proposal %d", op.Admission.Proposal)
	x.add("channel", "%x", op.Admission.Channel).add("member set", "SHA-256 %x", op.Admission.Set)
	x.add("accepted decisions", "up to log index %d", op.Accepted)
	for _, c := range op.Confirmations {
		x.add("confirmed", "by member %d at %s", c.Member, timestamp(c.Time.Time()))
	}
	return x
}

func relay(op *ledger.Relay) *Description {
	x := summary("relay proofs from the main channel")
	if op.Members != nil {
		x.add("member set", "SHA-256 %x", ledger.Sum(op.Members.Document))
	}
	if len(op.Status) > 0 {
		x.add("status proof", "SHA-256 %x", ledger.Sum(op.Status))
	}
	return x
}

func crashStatement(op *ledger.CrashStatement) *Description {
	x := offerable("refuse transactions that crash the nodes at height %d", op.Height)
	x.add("block", "%x", op.Block)
	for _, id := range op.Transactions {
		x.add("transaction", "%x", id)
	}
	x.add("effect", "the signers of these transactions are quarantined until the members release them")
	x.Advice = "sign only if your own node's /readyz names this block; halted nodes accept the statement even after it expires"
	return x
}

func (n Names) release(op *ledger.Release) *Description {
	if op.Organisation.IsZero() {
		return summary("release unregistered keys from quarantine")
	}
	return summary("release %s from quarantine", n.orgName(op.Organisation))
}

func recoveryPlan(p *ledger.Plan) *Description {
	x := offerable("continue the channel in log %d after a lost quorum", p.Log)
	x.add("last block", "height %d of log %d, from %s", p.Start.Height, p.Start.Log, timestamp(p.Time.Time()))
	x.add("entries kept", "%d, with root %x", p.Size, p.Root)
	x.add("effect", "every later entry is lost for good, including revocations")
	if p.ResetTo != 0 {
		x.add("clock", "the ledger's time goes back to %s", timestamp(p.ResetTo.Time()))
		x.add("afterwards", "replace each trust policy from the time of the wrong clocks with quorate policy fetch")
	}
	x.Advice = "sign only if quorate node continue check accepts this plan with every copy of the log that you can get"
	return x
}
