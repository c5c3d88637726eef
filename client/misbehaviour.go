package client

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// A Misbehaviour is a misbehaviour report on the log. The client has verified both its receipt and its evidence.
type Misbehaviour struct {
	wire.Event
	Receipt []byte // a C2SP tlog-proof of the report's entry
	Fact    ledger.Fact
	Member  string // the accused member's name, from the newest member set that has it
}

// Accuse submits evidence of misbehaviour, an encoded [ledger.Contradiction], and returns the verified report. If the
// misbehaviour is already recorded, it returns the earlier report and an error with the code reason.EvidenceKnown.
func (c *Client) Accuse(ctx context.Context, evidence []byte) (*Misbehaviour, error) {
	given := false // an earlier attempt may have recorded the evidence, which is not an error
	return withFailover(c, func() (*Misbehaviour, error) {
		f, err := c.accuse(ctx, evidence)
		if code, _ := reason.CodeOf(err); given && code == reason.EvidenceKnown && f != nil {
			return f, nil
		}
		given = true
		return f, err
	})
}

func (c *Client) accuse(ctx context.Context, evidence []byte) (*Misbehaviour, error) {
	checker, err := c.accusations(ctx)
	if err != nil {
		return nil, err
	}
	fact, _, err := checker.of(evidence)
	if err != nil {
		return nil, err
	}
	var raw []byte
	err = c.retryBusy(ctx, c.cfg.Wait, func() error {
		raw, err = c.post(ctx, c.v1("/evidence"), evidence)
		return translate(err)
	})
	if code, _ := reason.CodeOf(err); code == reason.EvidenceKnown {
		old, otherErr := c.reportOfFact(ctx, checker, fact)
		if otherErr != nil {
			return nil, otherErr
		}
		return old, reason.New(reason.EvidenceKnown, "in entry %d", old.LogIndex)
	}
	if err != nil {
		return nil, err
	}
	var reported wire.Reported
	if err := json.Unmarshal(raw, &reported); err != nil {
		return nil, untrusted("the answer to evidence: %v", err)
	}
	f, err := c.provedReport(ctx, checker, reported.LogIndex)
	if err == nil && f.Fact != *fact {
		err = untrusted("entry %d records a different misbehaviour", reported.LogIndex)
	}
	return f, err
}

// reportOfFact returns the verified report that records a fact.
func (c *Client) reportOfFact(ctx context.Context, checker *evidenceChecker, fact *ledger.Fact) (*Misbehaviour, error) {
	var rec record.Misbehaviour
	id := fact.ID()
	if err := c.record(ctx, record.KindMisbehaviour, id[:], &rec); err != nil {
		return nil, err
	}
	f, err := c.provedReport(ctx, checker, rec.LogIndex)
	if err == nil && f.Fact != *fact {
		err = untrusted("entry %d records a different misbehaviour", rec.LogIndex)
	}
	return f, err
}

// Misbehaviour fetches the report at a log index, and verifies its receipt and evidence. If the verified entry is not a
// report, the error has the code reason.NotFound. A [ledger.ErrNotFound] is unverified.
func (c *Client) Misbehaviour(ctx context.Context, index uint64) (*Misbehaviour, error) {
	return withFailover(c, func() (*Misbehaviour, error) {
		checker, err := c.accusations(ctx)
		if err != nil {
			return nil, err
		}
		return c.provedReport(ctx, checker, index)
	})
}

func (c *Client) provedReport(ctx context.Context, checker *evidenceChecker, index uint64) (*Misbehaviour, error) {
	receipt, err := c.Receipt(ctx, index)
	if err != nil {
		return nil, err
	}
	event, err := eventOf(c.Following(ctx), receipt, index)
	if err != nil {
		return nil, err
	}
	if event.Misbehaviour == nil {
		return nil, reason.New(reason.NotFound, "entry %d is not a misbehaviour report; its kind is %s", index, event.Kind)
	}
	fact, name, err := checker.of(event.Misbehaviour.Evidence)
	if err != nil {
		return nil, err
	}
	if fact.Member != event.Misbehaviour.Member {
		return nil, untrusted("entry %d accuses member %d, but its evidence is about member %d", index, event.Misbehaviour.Member, fact.Member)
	}
	return &Misbehaviour{Event: event, Receipt: receipt, Fact: *fact, Member: name}, nil
}

// MisbehaviourReports returns all misbehaviour reports in log order, each verified as in [Client.Misbehaviour]. It
// cannot verify that the list is complete.
func (c *Client) MisbehaviourReports(ctx context.Context) ([]*Misbehaviour, error) {
	return withFailover(c, func() (out []*Misbehaviour, err error) {
		var indexes []uint64
		if err := walk(ctx, c, record.KindMisbehaviour, func(_ ledger.Hash, f record.Misbehaviour) { indexes = append(indexes, f.LogIndex) }); err != nil || len(indexes) == 0 {
			return nil, err
		}
		checker, err := c.accusations(ctx)
		if err != nil {
			return nil, err
		}
		for _, index := range slices.Compact(slices.Sorted(slices.Values(indexes))) {
			f, err := c.provedReport(ctx, checker, index)
			if err != nil {
				return nil, err
			}
			out = append(out, f)
		}
		return out, nil
	})
}

// evidenceChecker has the data needed to check evidence: the channel id and all its member sets.
type evidenceChecker struct {
	channel ledger.Hash
	sets    []*ledger.MemberSet // newest first
}

func (a *evidenceChecker) of(evidence []byte) (*ledger.Fact, string, error) {
	c, err := ledger.ParseContradiction(evidence)
	if err != nil {
		return nil, "", err
	}
	fact, refusal := c.Check(a.channel, a.sets)
	if refusal != nil {
		return nil, "", refusal
	}
	for _, m := range a.sets {
		if x := m.ByNumber(fact.Member); x != nil {
			return fact, x.Name, nil
		}
	}
	return fact, "", nil
}

func (c *Client) accusations(ctx context.Context) (*evidenceChecker, error) {
	channel, err := c.channel(ctx)
	if err != nil {
		return nil, err
	}
	sets, err := c.memberSets(ctx)
	return &evidenceChecker{channel, sets}, err
}

// memberSets returns all member sets, newest first. The client trusts the newest, and verifies each earlier one by the
// hash in its successor.
func (c *Client) memberSets(ctx context.Context) (out []*ledger.MemberSet, err error) {
	trust, err := c.followMembers(ctx)
	if err != nil {
		return nil, err
	}
	links, err := c.memberLinks(ctx, nil)
	if err != nil {
		return nil, err
	}
	for i := len(links) - 1; i >= 0; i-- {
		m, err := ledger.ParseMemberSet(links[i].Document)
		if err != nil {
			return nil, untrusted("member set: %v", err)
		}
		if len(out) == 0 {
			if now := ledger.Encode(trust.Members()); !bytes.Equal(now, links[i].Document) {
				continue // newer than the trusted set
			}
		} else if ledger.Sum(links[i].Document) != out[len(out)-1].Previous {
			return nil, untrusted("member set %d is not the one before %d", m.Number, out[len(out)-1].Number)
		}
		out = append(out, m)
	}
	if n := len(out); n == 0 || out[n-1].Number != 1 {
		return nil, untrusted("the reported member sets do not link the first set to the trusted one")
	}
	return out, nil
}
