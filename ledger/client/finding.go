package client

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// A Finding is a misbehaviour report on the log. The client has verified both its receipt and its evidence.
type Finding struct {
	wire.Event
	Receipt []byte // a C2SP tlog-proof of the finding's entry
	Fact    ledger.Fact
	Member  string // the accused member's name, from the newest member set that has it
}

// Accuse submits evidence of misbehaviour, an encoded [ledger.Contradiction], and returns the verified finding. If the
// misbehaviour is already recorded, it returns the earlier finding and an error with the code reason.EvidenceKnown.
func (c *Client) Accuse(ctx context.Context, evidence []byte) (*Finding, error) {
	given := false // an earlier attempt may have recorded the evidence, which is not an error
	return withFailover(c, func() (*Finding, error) {
		f, err := c.accuse(ctx, evidence)
		if code, _ := reason.CodeOf(err); given && code == reason.EvidenceKnown && f != nil {
			return f, nil
		}
		given = true
		return f, err
	})
}

func (c *Client) accuse(ctx context.Context, evidence []byte) (*Finding, error) {
	judge, err := c.accusations(ctx)
	if err != nil {
		return nil, err
	}
	fact, _, err := judge.of(evidence)
	if err != nil {
		return nil, err
	}
	var raw []byte
	err = c.retryBusy(ctx, c.cfg.Wait, func() error {
		raw, err = c.post(ctx, c.v1("/evidence"), evidence)
		return translate(err)
	})
	if code, _ := reason.CodeOf(err); code == reason.EvidenceKnown {
		old, no := c.findingOf(ctx, judge, fact)
		if no != nil {
			return nil, no
		}
		return old, reason.New(reason.EvidenceKnown, "in entry %d", old.Leaf)
	}
	if err != nil {
		return nil, err
	}
	var reported wire.Reported
	if err := json.Unmarshal(raw, &reported); err != nil {
		return nil, untrusted("the answer to evidence: %v", err)
	}
	f, err := c.provedFinding(ctx, judge, reported.Leaf)
	if err == nil && f.Fact != *fact {
		err = untrusted("entry %d records a different finding", reported.Leaf)
	}
	return f, err
}

// findingOf returns the verified finding that records a fact.
func (c *Client) findingOf(ctx context.Context, judge *evidenceChecker, fact *ledger.Fact) (*Finding, error) {
	var rec ledger.FindingRecord
	id := fact.ID()
	if err := c.record(ctx, ledger.RecordFinding, id[:], &rec); err != nil {
		return nil, err
	}
	f, err := c.provedFinding(ctx, judge, rec.Leaf)
	if err == nil && f.Fact != *fact {
		err = untrusted("entry %d records a different finding", rec.Leaf)
	}
	return f, err
}

// Finding fetches the finding at a log index, and verifies its receipt and evidence. If the verified entry is not a
// finding, the error has the code reason.NotFound. A [ledger.ErrNotFound] is unverified.
func (c *Client) Finding(ctx context.Context, leaf uint64) (*Finding, error) {
	return withFailover(c, func() (*Finding, error) {
		judge, err := c.accusations(ctx)
		if err != nil {
			return nil, err
		}
		return c.provedFinding(ctx, judge, leaf)
	})
}

func (c *Client) provedFinding(ctx context.Context, judge *evidenceChecker, leaf uint64) (*Finding, error) {
	receipt, err := c.Receipt(ctx, leaf)
	if err != nil {
		return nil, err
	}
	event, err := eventOf(c.Following(ctx), receipt, leaf)
	if err != nil {
		return nil, err
	}
	if event.Finding == nil {
		return nil, reason.New(reason.NotFound, "entry %d is not a finding; its kind is %s", leaf, event.Kind)
	}
	fact, name, err := judge.of(event.Finding.Evidence)
	if err != nil {
		return nil, err
	}
	if fact.Member != event.Finding.Member {
		return nil, untrusted("entry %d accuses member %d, but its evidence is about member %d", leaf, event.Finding.Member, fact.Member)
	}
	return &Finding{Event: event, Receipt: receipt, Fact: *fact, Member: name}, nil
}

// Findings returns all findings in log order, each verified as in [Client.Finding]. It cannot verify that the list is
// complete.
func (c *Client) Findings(ctx context.Context) ([]*Finding, error) {
	return withFailover(c, func() (out []*Finding, err error) {
		var leaves []uint64
		if err := walk(ctx, c, ledger.RecordFinding, func(_ ledger.Hash, f ledger.FindingRecord) { leaves = append(leaves, f.Leaf) }); err != nil || len(leaves) == 0 {
			return nil, err
		}
		judge, err := c.accusations(ctx)
		if err != nil {
			return nil, err
		}
		for _, leaf := range slices.Compact(slices.Sorted(slices.Values(leaves))) {
			f, err := c.provedFinding(ctx, judge, leaf)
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
	fact, no := c.Check(a.channel, a.sets)
	if no != nil {
		return nil, "", no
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
