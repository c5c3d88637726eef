package client

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// Governance reads a channel's proposals and admission rules. [Client.Operate] submits proposals and votes.
type Governance struct{ c *Client }

// Governance returns the calls for proposals and admission rules.
func (c *Client) Governance() Governance { return Governance{c} }

// Operate signs encoded operations as one transaction, submits it and waits until it is final. It returns the verdicts,
// verified against the transaction's log entry. A rejected operation is a verdict, not an error. The transaction's
// expiry counts from now.
func (c *Client) Operate(
	ctx context.Context, bodies [][]byte, mode ledger.Mode, now time.Time, signers ...ledger.Signer,
) (ledger.Result, error) {
	return withExpiry(now, bodies, func(expiry ledger.Millis) (ledger.Result, error) {
		raw, id, err := c.operation(ctx, bodies, mode, expiry, ledger.ForLedger, signers)
		if err != nil {
			return ledger.Result{}, err
		}
		return withFailover(c, func() (ledger.Result, error) { return c.submitVerified(ctx, raw, id, len(bodies)) })
	})
}

// TryOperations is a dry run of [Client.Operate]. It records nothing, and its verdicts are unverified.
func (c *Client) TryOperations(
	ctx context.Context, bodies [][]byte, mode ledger.Mode, now time.Time, signers ...ledger.Signer,
) ([]ledger.Verdict, error) {
	raw, _, err := c.operation(ctx, bodies, mode, ledger.MillisOf(now.Add(txLifetime)), ledger.ForDryRun, signers)
	if err != nil {
		return nil, err
	}
	return c.try(ctx, raw, len(bodies))
}

// try requests a dry run of a transaction of n operations, and retries while the nodes are busy.
func (c *Client) try(ctx context.Context, raw []byte, n int) ([]ledger.Verdict, error) {
	return withFailover(c, func() (verdicts []ledger.Verdict, err error) {
		err = c.Retry(ctx, func() error {
			verdicts, err = c.DryRun(ctx, raw)
			return err
		})
		if err != nil {
			return nil, err
		}
		if len(verdicts) != n {
			return nil, untrusted("%d verdicts for %d operations", len(verdicts), n)
		}
		return verdicts, nil
	})
}

func (c *Client) operation(
	ctx context.Context,
	bodies [][]byte,
	mode ledger.Mode,
	expiry ledger.Millis,
	purpose ledger.Purpose,
	signers []ledger.Signer,
) ([]byte, ledger.Hash, error) {
	channel, err := c.Channel(ctx)
	if err != nil {
		return nil, ledger.Hash{}, err
	}
	tx := ledger.Tx{Channel: channel, Mode: mode, Expires: expiry, Work: ledger.ProposalWork(bodies)}
	rand.Read(tx.Nonce[:])
	return signed(tx, bodies, purpose, signers...)
}

// Proposals returns a page of the proposals below the log index before, newest first. If before is 0, it starts with
// the newest. The result is unverified.
func (gov Governance) Proposals(ctx context.Context, before uint64) (*wire.Proposals, error) {
	return withFailover(gov.c, func() (*wire.Proposals, error) { return gov.proposals(ctx, before) })
}

func (gov Governance) proposals(ctx context.Context, before uint64) (*wire.Proposals, error) {
	path := gov.c.transport.v1("/proposals")
	if before > 0 {
		path = gov.c.transport.v1("/proposals?before=%d", before)
	}
	raw, err := gov.c.transport.get(ctx, path)
	if err != nil {
		return nil, err
	}
	out := &wire.Proposals{}
	if err := json.Unmarshal(raw, out); err != nil || out.Proposals == nil {
		return nil, untrusted("malformed list of proposals: %v", err)
	}
	return out, nil
}

// Proposal returns the proposal at a log index, and verifies its content, the reported votes and the decision. It
// cannot verify that there are no later votes, or whether an approved proposal is waiting, in effect or failed.
func (gov Governance) Proposal(ctx context.Context, index uint64) (*wire.ProposalPage, error) {
	return withFailover(gov.c, func() (*wire.ProposalPage, error) { return gov.proposal(ctx, index) })
}

func (gov Governance) proposal(ctx context.Context, index uint64) (*wire.ProposalPage, error) {
	raw, err := gov.c.transport.get(ctx, gov.c.transport.v1("/proposals/%d", index))
	if err != nil {
		return nil, err
	}
	reported := &wire.ProposalPage{}
	if err := json.Unmarshal(raw, reported); err != nil || reported.Votes == nil {
		return nil, untrusted("malformed proposal or votes: %v", err)
	}
	p := prover{tlog.CachingVerifier(gov.c.Following(ctx))}
	if err := p.entry(&reported.Proposal); err != nil {
		return nil, err
	}
	if reported.Proposal.LogIndex != index || reported.Proposal.Proposal == nil {
		return nil, untrusted("entry %d is not the requested proposal %d", reported.Proposal.LogIndex, index)
	}
	decision, err := p.votes(reported)
	if err != nil {
		return nil, err
	}
	if err := p.proposalState(reported, decision); err != nil {
		return nil, err
	}
	// The withdrawing proposal has a higher index, so the recursion ends.
	if w := reported.Withdrawal; reported.Status.State == ledger.ProposalWithdrawn.String() && w.Proposal != nil {
		by, err := gov.proposal(ctx, w.LogIndex)
		if err != nil {
			return nil, err
		}
		if by.Status.State != ledger.ProposalInForce.String() {
			return nil, untrusted("withdrawn by the proposal of entry %d, which is %s", w.LogIndex, by.Status.State)
		}
	}
	return reported, nil
}

// votes verifies the votes on a proposal and returns the decision, which is empty if there is none. It counts each
// member once.
func (p *prover) votes(reported *wire.ProposalPage) (decision string, err error) {
	last := reported.Proposal.LogIndex
	voted := map[uint64]bool{}
	for i := range reported.Votes {
		v := &reported.Votes[i]
		if err := p.entry(v); err != nil {
			return "", err
		}
		switch {
		case v.LogIndex <= last || v.Vote == nil || v.Vote.Proposal != reported.Proposal.LogIndex ||
			v.Vote.Digest != reported.Proposal.Proposal.Digest:
			return "", untrusted("entry %d is not a vote on this proposal or is out of order", v.LogIndex)
		case decision != "":
			return "", untrusted("entry %d is a vote after the decision", v.LogIndex)
		}
		// A member can appear in two entries if it first voted together with others. Its last vote counts.
		for _, n := range v.Vote.Members {
			voted[n] = v.Vote.Choice == ledger.Approve.String()
		}
		last = v.LogIndex
		decision = v.Vote.Decision
	}
	if decision == ledger.Approved.String() {
		approvals := uint64(0)
		for yes := range maps.Values(voted) {
			if yes {
				approvals++
			}
		}
		if approvals < reported.Status.Needed {
			return "", untrusted("the proposal is reported as approved with %d of %d required approvals",
				approvals, reported.Status.Needed)
		}
	}
	return decision, nil
}

// proposalState checks that a proposal's reported state agrees with its verified votes.
func (p *prover) proposalState(reported *wire.ProposalPage, decision string) error {
	states := map[string][]string{
		ledger.Approved.String(): {ledger.ProposalWaiting.String(), ledger.ProposalInForce.String(),
			ledger.ProposalFailed.String()},
		ledger.Rejected.String(): {ledger.ProposalRejected.String()},
		"":                       {ledger.ProposalOpen.String(), ledger.ProposalExpired.String()},
	}[decision]
	s := reported.Status.State
	if s == ledger.ProposalWithdrawn.String() {
		if reported.Withdrawal == nil {
			return untrusted("the proposal is reported as withdrawn without a log entry")
		}
		if err := p.entry(reported.Withdrawal); err != nil {
			return err
		}
		if !withdraws(reported.Withdrawal, reported.Proposal.LogIndex) {
			return untrusted("entry %d does not withdraw this proposal", reported.Withdrawal.LogIndex)
		}
		return nil
	}
	if !slices.Contains(states, s) {
		return untrusted("the votes decided %q, but the node reports the proposal as %s", decision, s)
	}
	return nil
}

// withdraws reports whether an entry withdraws a proposal, or proposes to withdraw it.
func withdraws(event *wire.Proved, proposal uint64) bool {
	return event.LogIndex > proposal && slices.ContainsFunc(event.Operations(), func(o wire.Operation) bool {
		w := wire.ArgsOf[ledger.Withdraw](o)
		return w != nil && w.Proposal == proposal
	})
}

// Event fetches the entry at a log index, verifies its receipt and decodes it.
func (c *Client) Event(ctx context.Context, index uint64) (wire.Event, error) {
	return withFailover(c, func() (wire.Event, error) { return fetchEvent(ctx, c, index) })
}

// fetchEvent is like Event, but does not retry with other nodes if verification fails.
func fetchEvent(ctx context.Context, c *Client, index uint64) (wire.Event, error) {
	receipt, err := c.Receipt(ctx, index)
	if err != nil {
		return wire.Event{}, err
	}
	return eventOf(c.Following(ctx), receipt, index)
}

func fetchChannelRecord(ctx context.Context, c *Client) (*record.Channel, error) {
	for rec, err := range c.Records(ctx, record.KindChannel, nil, nil) {
		if err != nil {
			return nil, err
		}
		var ch record.Channel
		if err := ledger.Decode(rec.Value, &ch); err != nil {
			return nil, untrusted("the channel: %v", err)
		}
		return &ch, nil
	}
	return nil, untrusted("no channel record")
}
