package ledger_test

import (
	"bytes"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Each target checks that an accepted input is the only encoding of the parsed value.

func sameBytes(t *testing.T, got, want []byte) {
	t.Helper()
	if !bytes.Equal(got, want) {
		t.Errorf("accepted %x\nwhich encodes to %x", want, got)
	}
}

// seed adds inputs and their truncations and extensions.
func seed(f *testing.F, inputs ...[]byte) {
	for _, in := range inputs {
		f.Add(in)
		f.Add(in[:len(in)/2])
		f.Add(append(bytes.Clone(in), 0))
	}
}

func FuzzParseSubmission(f *testing.F) {
	e := sharedExample(f)
	seed(f, e.sub.Encode())
	f.Fuzz(func(t *testing.T, raw []byte) {
		p, err := ledger.ParseSubmission(raw, ledger.ForLedger)
		if err != nil {
			return
		}
		sameBytes(t, (&ledger.Submission{Envelope: p.Raw, Bodies: p.Bodies}).Encode(), raw)
		sameBytes(t, ledger.Encode(&p.Tx), p.Payload)
		if len(p.Signatures) != len(p.Tx.Signers) || p.ID != p.Tx.ID() {
			t.Error("the signatures or the id do not match the transaction")
		}
		for _, b := range p.Bodies {
			if op, args, err := ledger.ParseBody(b); err == nil {
				sameBytes(t, ledger.EncodeBody(op, args), b)
			}
		}
	})
}

func FuzzParseBody(f *testing.F) {
	e := sharedExample(f)
	seed(f, e.sub.Bodies...)
	genesis, err := ledger.ParseBlock(e.genesis)
	testkit.Check(f, err)
	seed(f, genesis.Txs[0].Bodies...)
	ca := ledger.Hash{1, 2}
	seed(f, ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: []byte{0x30, 0}, CA: &ca}),
		ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: ledger.ScopeCA, Target: ca[:]}))
	for op, args := range lifecycleBodies() {
		seed(f, ledger.Encode([]any{op, args}))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if op, args, err := ledger.ParseBody(raw); err == nil {
			sameBytes(t, ledger.EncodeBody(op, args), raw)
		}
	})
}

func FuzzParseBlock(f *testing.F) {
	e := sharedExample(f)
	seed(f, e.genesis, e.block1)
	f.Fuzz(func(t *testing.T, raw []byte) {
		b, err := ledger.ParseBlock(raw)
		if err != nil {
			return
		}
		var opening []byte
		if b.Opening != nil {
			opening = b.Opening.Raw
		}
		sameBytes(t, ledger.EncodeBlock(b.Signed, opening, b.Txs), raw)
		sameBytes(t, ledger.Encode(b.Header), b.Signed.Header)
	})
}

func FuzzParseEntry(f *testing.F) {
	seed(f, sharedExample(f).entries...)
	f.Fuzz(func(t *testing.T, raw []byte) {
		e, err := ledger.ParseEntry(raw)
		if err != nil {
			return
		}
		switch {
		case e.Tx != nil:
			sameBytes(t, e.Tx.Encode(), raw)
		case e.Op != nil:
			sameBytes(t, e.Op.Encode(), raw)
		case e.Opening != nil:
			sameBytes(t, e.Opening.Encode(), raw)
		default:
			sameBytes(t, e.Epoch.Encode(), raw)
		}
	})
}

func FuzzParseMemberSet(f *testing.F) {
	seed(f, ledger.Encode(sharedExample(f).members))
	f.Fuzz(func(t *testing.T, raw []byte) {
		m, err := ledger.ParseMemberSet(raw)
		if err != nil {
			return
		}
		sameBytes(t, ledger.Encode(m), raw)
		p := m.Policy(0)
		if err := p.Check(); err != nil {
			t.Fatalf("its policy: %v", err)
		}
		if _, err := tlog.ParsePolicy(p.Format()); err != nil {
			t.Errorf("its policy: %v", err)
		}
	})
}

func FuzzReceiptExtra(f *testing.F) {
	seed(f, sharedExample(f).extra)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if x, err := ledger.ParseReceiptExtra(raw); err == nil {
			sameBytes(t, ledger.Encode(x), raw)
		}
	})
}

func FuzzStatusExtra(f *testing.F) {
	seed(f, sharedExample(f).statusX)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if x, err := ledger.ParseStatusExtra(raw); err == nil {
			sameBytes(t, ledger.Encode(x), raw)
		}
	})
}

func FuzzParseContradiction(f *testing.F) {
	c := ledgertest.Bootstrap(3, 4)
	channel := ledger.Hash{7}
	cp := tlog.Checkpoint{Origin: c.Set.Origin(0), Size: 9, Root: ledger.Hash{1}}
	other := cp
	other.Root[0]++
	note := func(cp tlog.Checkpoint) []byte { return c.Cosigned(cp, "ca-d", "ca-d/cosigning", 1) }
	further := tlog.Checkpoint{Origin: cp.Origin, Size: 10, Root: tlog.NodeHash(ledger.Hash{2}, ledger.Hash{3})}
	root := ledger.Hash{2}
	seed(f, c.TwoHeaders("ca-d/block", ledger.Header{Channel: channel, Height: 3, View: 1}).Encode(),
		c.TwoVotes("ca-d/block", ledger.LogVote{Channel: channel, Height: 3}).Encode(),
		ledger.Contradict(ledger.TwoCheckpoints, note(cp), note(other)).Encode(),
		(&ledger.Contradiction{
			Version: 1, Kind: ledger.TwoCheckpoints, First: note(cp), Second: note(further), Root: &root,
			Consistency: []ledger.Hash{{2}, {3}},
		}).Encode())
	f.Fuzz(func(t *testing.T, raw []byte) {
		e, err := ledger.ParseContradiction(raw)
		if err != nil {
			return
		}
		sameBytes(t, e.Encode(), raw)
		if fact, refusal := e.Check(channel, []*ledger.MemberSet{c.Set}); refusal == nil {
			if fact.Kind != e.Kind || fact.Member != c.Set.ByName("ca-d").Number {
				t.Errorf("evidence of %v by ca-d proves %+v", e.Kind, fact)
			}
		}
	})
}

func FuzzParseMemberChain(f *testing.F) {
	c := ledgertest.Bootstrap(7, 4)
	links := []ledger.MemberSetLink{{Document: ledger.Encode(c.Set)}}
	seed(f, c.ProvenChain(links, c.Set).Encode(), (&ledger.MemberChain{Version: 1, Links: links}).Encode())
	f.Fuzz(func(t *testing.T, raw []byte) {
		chain, err := ledger.ParseMemberChain(raw)
		if err != nil {
			return
		}
		sameBytes(t, chain.Encode(), raw)
		sets, refusal := ledger.Walk(ledger.Sum(chain.Links[0].Document), chain.Links,
			func(_, _, _ []byte) bool { return false })
		if refusal == nil && len(sets) != 1 {
			t.Errorf("%d member sets follow without a signature", len(sets)-1)
		}
	})
}
