package state_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// An endedLog is a channel of four members whose log 0 ends at height 1.
type endedLog struct {
	t     *testing.T
	c     *ledgertest.Consortium
	store *ledgertest.MemStore
	head  *state.State
	nonce uint64
}

func newEndedLog(t *testing.T) *endedLog {
	t.Helper()
	c := ledgertest.Bootstrap(43, 4)
	e := &endedLog{t: t, c: c, store: &ledgertest.MemStore{}}
	b, err := ledger.ParseBlock(c.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	e.head = state.Empty(e.store)
	e.apply(b)
	e.apply(e.block(nil, 5))
	return e
}

func (e *endedLog) block(opening *ledger.SignedOpening, view uint64) *ledger.Block {
	e.t.Helper()
	e.nonce++
	at := e.head.Channel().Time.Time().Add(time.Second)
	body := ledgertest.Publish(e.c.Device(fmt.Sprintf("ACME-%d", e.nonce), dns, 0))
	b, _, err := e.c.BlockBy("ca-c", opening, e.head.Channel(), at, view,
		e.c.Tx(at, ledgertest.TxOptions{Nonce: e.nonce}, [][]byte{body}, "acme-cells/line"))
	if err != nil {
		e.t.Fatal(err)
	}
	return b
}

// apply executes a block, and checks that folding its entries gives the same state.
func (e *endedLog) apply(b *ledger.Block) *state.Executed {
	e.t.Helper()
	x, err := state.Execute(e.head, b, state.Direct{})
	if err != nil {
		e.t.Fatal(err)
	}
	folded, err := state.Fold(e.head, x.Entries)
	if err != nil {
		e.t.Fatal(err)
	}
	if folded.Root() != x.State.Root() || folded.Channel().Log != x.State.Channel().Log ||
		len(folded.Writes()) != len(x.State.Writes()) {
		e.t.Fatal("folding gives a different state")
	}
	for k, v := range x.State.Writes() {
		if !bytes.Equal(folded.Writes()[k], v) {
			e.t.Fatalf("folding gives a different record %q", k)
		}
	}
	e.store.Put(x.State.Writes())
	x.State.Detach()
	e.head = x.State
	return x
}

func (e *endedLog) refused(b *ledger.Block, why string) {
	e.t.Helper()
	if _, err := state.Execute(e.head, b, state.Direct{}); !errors.Is(err, state.ErrInvalidBlock) {
		e.t.Errorf("%s: %v", why, err)
	}
}

// TestFirstBlockOfALog checks that the opening is the block's first entry, that the tree continues, and that later
// blocks belong to the new log.
func TestFirstBlockOfALog(t *testing.T) {
	e := newEndedLog(t)
	size, o := e.head.Size(), e.c.Opening(e.head.Channel(), 1)
	x := e.apply(e.block(o, 1)) // views start again in a new log
	entry, err := ledger.ParseEntry(x.Entries[0])
	if err != nil || entry.Opening == nil || entry.Opening.Signed.Hash() != o.Hash() || len(x.Entries) != 4 {
		t.Fatalf("%d entries, %v, %+v", len(x.Entries), err, entry)
	}
	if c := e.head.Channel(); c.Log != 1 || c.Height != 2 || e.head.Size() != size+4 {
		t.Errorf("%+v", c)
	}
	if len(x.Results) != 1 || x.Results[0].LogIndex != size+1 || !x.Results[0].Verdicts[0].Code.OK() {
		t.Errorf("%+v", x.Results)
	}
	raw, err := e.store.Get(state.Key(record.KindOpening, state.Uint64Key(1)))
	var rec record.Opening
	if err != nil || ledger.Decode(raw, &rec) != nil || rec != (record.Opening{LogIndex: size, Height: 2}) {
		t.Errorf("%+v %v", rec, err)
	}
	if b := e.block(nil, 1); b.Header.Log != 1 {
		t.Errorf("the next block is of log %d", b.Header.Log)
	} else {
		e.apply(b)
	}
	e.apply(e.block(e.c.Opening(e.head.Channel(), 4), 1)) // logs 2 and 3 never opened
	if e.head.Channel().Log != 4 {
		t.Errorf("%+v", e.head.Channel())
	}
}

func TestEpochsListContinuations(t *testing.T) {
	e := newEndedLog(t)
	e.apply(e.block(e.c.Opening(e.head.Channel(), 3), 1))
	want := ledger.Continuations{{Log: 7, Size: e.head.Size()}}
	e.apply(e.block(e.c.Opening(e.head.Channel(), 7), 1))
	parent := e.head
	x, err := state.Execute(parent, e.block(nil, 1), state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	last := &x.Entries[len(x.Entries)-1]
	entry, err := ledger.ParseEntry(*last)
	if err != nil || !slices.Equal(entry.Epoch.Continuations, want) {
		t.Fatalf("got %+v, %v; want the continuations %v", entry, err, want)
	}
	entry.Epoch.Continuations = nil
	*last = entry.Epoch.Encode()
	if _, err := state.Fold(parent, x.Entries); !errors.Is(err, state.ErrBadEntries) {
		t.Errorf("an epoch that hides the continuation: %v", err)
	}
}

// TestNewLogNeedsMatchingOpening checks that a block of another log is invalid without an opening that starts from the
// current state.
func TestNewLogNeedsMatchingOpening(t *testing.T) {
	e := newEndedLog(t)
	before := e.head.Channel()
	early := e.c.Opening(before, 1)
	later := before
	later.Log = 1
	at := before.Time.Time().Add(time.Second)
	bare, _, err := e.c.BlockBy("ca-c", nil, later, at, 6,
		e.c.Tx(at, ledgertest.TxOptions{Nonce: 90}, [][]byte{[]byte("x")}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	e.refused(bare, "a block of log 1 without an opening")
	e.apply(e.block(nil, 5))
	e.refused(e.block(early, 5), "an opening that starts at an earlier block")
	e.apply(e.block(e.c.Opening(e.head.Channel(), 2), 1))
	back := e.head.Channel()
	back.Log = 0
	e.refused(e.block(e.c.Opening(back, 2), 1), "the same log again")
	e.refused(e.block(e.c.Opening(back, 3), 1), "a start in a log before the current one")

}

// TestHeaderCoversOpening checks that two members cannot be given the same header with different openings.
func TestHeaderCoversOpening(t *testing.T) {
	e := newEndedLog(t)
	b := e.block(e.c.Opening(e.head.Channel(), 1), 1)
	for name, opening := range map[string][]byte{
		"none":                            nil,
		"another":                         e.c.Opening(e.head.Channel(), 2).Encode(),
		"of the same log, from elsewhere": e.c.Opening(record.Channel{Channel: e.c.Channel}, 1).Encode(),
	} {
		if _, err := ledger.ParseBlock(ledger.EncodeBlock(b.Signed, opening, b.Txs)); err == nil {
			t.Errorf("the same header with an opening that is %s", name)
		}
	}
	h, hash, err := ledger.BlockHeader(ledger.EncodeBlock(b.Signed, b.Opening.Raw, b.Txs))
	if err != nil || hash != b.Hash || h.Log != 1 {
		t.Errorf("%+v %v", h, err)
	}
}

func TestFoldRequiresOpeningFirst(t *testing.T) {
	e := newEndedLog(t)
	x, err := state.Execute(e.head, e.block(e.c.Opening(e.head.Channel(), 1), 1), state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	l := x.Entries
	for name, entries := range map[string][][]byte{
		"left out": {l[1], l[2], l[3]},
		"twice":    {l[0], l[0], l[1], l[2], l[3]},
		"later":    {l[1], l[2], l[0], l[3]},
		"alone":    {l[0], l[3]},
		"another's": {
			(&ledger.OpeningEntry{
				BlockOpening: ledger.BlockOpening{Raw: e.c.Opening(record.Channel{Channel: e.c.Channel}, 1).Encode()},
			}).Encode(),
			l[1],
			l[2],
			l[3],
		},
	} {
		if _, err := state.Fold(e.head, entries); !errors.Is(err, state.ErrBadEntries) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestOnlyASoleMembersGovernanceKeyResetsTheClock dates the first block of a log a day before its predecessor.
func TestOnlyASoleMembersGovernanceKeyResetsTheClock(t *testing.T) {
	for _, test := range []struct {
		name    string
		members int
		signer  string // of the reset; empty for an ordinary opening
		edit    func(r *ledger.ClockReset, header *ledger.Hash)
		want    bool
	}{
		{"the governance key", 1, "ca-a/governance", nil, true},
		{"an ordinary opening", 1, "", nil, false},
		{"the block key", 1, "ca-a/block", nil, false},
		{"one of two members", 2, "ca-a/governance", nil, false},
		{"for another block", 1, "ca-a/governance", func(_ *ledger.ClockReset, h *ledger.Hash) { h[0]++ }, false},
		{"before the reset", 1, "ca-a/governance", func(r *ledger.ClockReset, _ *ledger.Hash) { r.To++ }, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			x := start(t, test.members, plenty, nil)
			x.now = x.now.Add(48 * time.Hour)
			x.publish(x.c.Device("ACME-1", dns, 0))
			x.now = x.now.Add(-24 * time.Hour)
			on := x.head.Channel()
			o := testkit.Must(x.c.Opening(on, 4).Decode())
			if header := on.Header; test.signer != "" {
				o.Reset = &ledger.ClockReset{From: on.Time, To: ledger.MillisOf(x.now) - 1}
				if test.edit != nil {
					test.edit(o.Reset, &header)
				}
				o.Reset.Signature = testkit.Must(x.c.Signer(test.signer).SignCOSE(o.Reset.Message(on.Channel, header)))
			}
			tx := x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-2", dns, 0))}, "acme-cells/line")
			on.Time = 0 // BlockBy would date the block after it.
			b, _, err := x.c.BlockBy("ca-a", new(ledger.SignOpening(o, x.c.Key("ca-a/block"))), on, x.now, 1, tx)
			testkit.Check(t, err)
			if _, err := state.Execute(x.head, b, facts); (err == nil) != test.want {
				t.Fatalf("executing the block: %v", err)
			}
			if test.want {
				x.apply(b)
				x.checkReplay()
			}
		})
	}
}

// TestQuorumResetsTheClock has four members date the first block of a log a day before its predecessor.
func TestQuorumResetsTheClock(t *testing.T) {
	quorum := []string{"ca-a/governance", "ca-b/governance", "ca-c/governance"}
	type attempt struct {
		plan    ledger.Plan
		reset   ledger.ClockReset
		options ledgertest.TxOptions
		signers []string
		forged  bool
	}
	for name, edit := range map[string]func(*attempt){
		"valid":            func(*attempt) {},
		"too few":          func(a *attempt) { a.signers = quorum[:2] },
		"a block key":      func(a *attempt) { a.signers = []string{quorum[0], quorum[1], "ca-c/block"} },
		"forged":           func(a *attempt) { a.forged = true },
		"another channel":  func(a *attempt) { a.options.Channel = &ledger.Hash{1} },
		"another block":    func(a *attempt) { a.plan.Start.Header[0]++ },
		"another target":   func(a *attempt) { a.reset.To-- },
		"another origin":   func(a *attempt) { a.reset.From++ },
		"an ordinary plan": func(a *attempt) { a.plan.ResetTo, a.reset.To = 0, 0 },
	} {
		t.Run(name, func(t *testing.T) {
			x := start(t, 4, plenty, nil)
			x.now = x.now.Add(48 * time.Hour)
			x.publish(x.c.Device("ACME-1", dns, 0))
			x.now = x.now.Add(-24 * time.Hour)
			on, to := x.head.Channel(), ledger.MillisOf(x.now)-1
			o := testkit.Must(x.c.Opening(on, 4).Decode())
			a := attempt{signers: quorum, reset: ledger.ClockReset{From: on.Time, To: to},
				plan: ledger.Plan{Start: o.Start, Time: on.Time, Log: 4, ResetTo: to}}
			edit(&a)
			body := ledger.EncodeBody(ledger.OpPlan, a.plan)
			a.reset.Signature = x.c.Tx(x.now, a.options, [][]byte{body}, a.signers...)
			if a.forged {
				envelope := testkit.Must(ledger.ParseSubmission(a.reset.Signature, ledger.ForLedger)).Raw
				envelope[len(envelope)-1] ^= 1
			}
			o.Reset = &a.reset
			tx := x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-2", dns, 0))}, "acme-cells/line")
			on.Time = 0 // BlockBy would date the block after it.
			b, _, err := x.c.BlockBy("ca-a", new(ledger.SignOpening(o, x.c.Key("ca-a/block"))), on, x.now, 1, tx)
			testkit.Check(t, err)
			if _, err := state.Execute(x.head, b, facts); (err == nil) != (name == "valid") {
				t.Fatalf("executing the block: %v", err)
			}
			if name == "valid" {
				x.apply(b)
				x.checkReplay()
			}
		})
	}
}

// TestProposerCannotOmitTheReset gives an ordinary opening to a member that has applied a clock reset.
func TestProposerCannotOmitTheReset(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.publish(x.c.Device("ACME-1", dns, 0))
	signed := x.c.Opening(x.head.Channel(), 4)
	o := testkit.Must(signed.Decode())
	testkit.Check(t, x.head.CheckOpening(signed, o))
	x.head.ResetClock(&ledger.ClockReset{To: 1})
	if x.head.CheckOpening(signed, o) == nil {
		t.Error("the member accepts the opening")
	}
}

// TestResetRestartsDelays has the members approve a proposal while their clocks are 200 days ahead.
func TestResetRestartsDelays(t *testing.T) {
	x := startOperators(t, nil)
	right := x.now.Add(time.Hour)
	x.now = right.AddDate(0, 0, 200)
	change := ledger.OrganisationChange{Organisation: x.org("op-one"), LegalName: new("Renamed")}
	p := x.proposal(1, ledger.EncodeBody(ledger.OpOrganisationChange, change))
	p.Delay = ledger.Millis(time.Hour.Milliseconds())
	index := x.decide(p)

	x.now = right
	on, to := x.head.Channel(), ledger.MillisOf(x.now)-1
	o := testkit.Must(x.c.Opening(on, 4).Decode())
	plan := ledger.EncodeBody(ledger.OpPlan, ledger.Plan{Start: o.Start, Time: on.Time, Log: 4, ResetTo: to})
	signed := x.c.Tx(x.now, ledgertest.TxOptions{}, [][]byte{plan}, govA, "ca-b/governance", "ca-c/governance")
	o.Reset = &ledger.ClockReset{From: on.Time, To: to, Signature: signed}
	tx := x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-701", dns, 0))}, "acme-cells/line")
	on.Time = 0 // BlockBy would date the block after it.
	b, _, err := x.c.BlockBy("ca-a", new(ledger.SignOpening(o, x.c.Key("ca-a/block"))), on, x.now, 1, tx)
	testkit.Check(t, err)
	x.apply(b)

	x.now = right.Add(59 * time.Minute)
	x.publish(x.c.Device("ACME-702", dns, 0))
	x.wantState(index, ledger.ProposalWaiting)
	x.now = right.Add(61 * time.Minute)
	x.publish(x.c.Device("ACME-703", dns, 0))
	x.wantState(index, ledger.ProposalInForce)
	x.checkReplay()
}
