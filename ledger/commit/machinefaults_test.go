package commit_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

func TestQuorumOnAnotherRoot(t *testing.T) {
	w := newWorld(t, 4)
	w.grow(3)
	other := func(size uint64) tlog.Checkpoint {
		return tlog.Checkpoint{Origin: w.policy.Origin, Size: size, Root: ledger.Hash{byte(size), 1}}
	}
	for _, tc := range []struct {
		name     string
		in       []commit.Input
		conflict int
		diverged bool
	}{
		{"two peers", []commit.Input{
			w.cosign(1, other(w.states[2].Size()), w.now()),
			w.cosign(2, other(w.states[2].Size()), w.now()),
		}, 2, false},
		{"one peer three times", []commit.Input{
			w.cosign(1, other(w.states[2].Size()), w.now()),
			w.cosign(1, other(w.states[2].Size()), w.now()+1000),
			w.cosign(1, other(w.states[2].Size()), w.now()+2000),
		}, 1, false},
		{"three peers with three different roots", []commit.Input{
			w.cosign(1, other(w.states[2].Size()), w.now()),
			w.cosign(2, tlog.Checkpoint{Origin: w.policy.Origin, Size: w.states[2].Size()}, w.now()),
			w.cosign(3, tlog.Checkpoint{
				Origin: w.policy.Origin, Size: w.states[2].Size(), Root: ledger.Hash{9},
			}, w.now()),
		}, 3, false},
		{"three peers", []commit.Input{
			w.cosign(1, other(w.states[2].Size()), w.now()),
			w.cosign(2, other(w.states[2].Size()), w.now()),
			w.cosign(3, other(w.states[2].Size()), w.now()),
		}, 3, true},
		{"three peers at a size where no block ends", []commit.Input{w.cosign(1, other(w.states[2].Size()-1), w.now()),
			w.cosign(2, other(w.states[2].Size()-1), w.now()), w.cosign(3, other(w.states[2].Size()-1), w.now())}, 3,
			true},
		{"three peers at the final size", []commit.Input{w.cosign(1, other(w.states[1].Size()), w.now()),
			w.cosign(2, other(w.states[1].Size()), w.now()), w.cosign(3, other(w.states[1].Size()), w.now())}, 3, true},
		{"three peers below the final size", []commit.Input{w.cosign(1, other(w.states[0].Size()), w.now()),
			w.cosign(2, other(w.states[0].Size()), w.now()), w.cosign(3, other(w.states[0].Size()), w.now())}, 0,
			false},
	} {
		for _, early := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, early %v", tc.name, early), func(t *testing.T) {
				w.t = t
				d := w.start(1, nil)
				if early {
					d.now = w.now()
					d.step(tc.in...)
					d.deliver(2, 3)
				} else {
					d.deliver(2, 3)
					d.step(tc.in...)
				}
				if got := len(take[commit.Conflict](d)); got != tc.conflict {
					t.Errorf("got %d conflicts, want %d", got, tc.conflict)
				}
				for _, c := range take[commit.Conflict](d) {
					ok := slices.ContainsFunc(w.policy.Witnesses, func(x tlog.PolicyWitness) bool {
						_, ok := tlog.VerifyCosignature(c.Checkpoint, x.Key, c.Signature)
						return ok
					})
					if !ok {
						t.Error("the evidence does not verify")
					}
				}
				got := d.m.Divergence() != nil
				if got != tc.diverged || len(take[commit.Diverged](d)) != map[bool]int{true: 1}[got] {
					t.Errorf("diverged: %v", d.m.Divergence())
				}
				if !tc.diverged {
					d.step(w.cosign(1, w.checkpoint(3), d.now), w.cosign(2, w.checkpoint(3), d.now))
					if d.height() != 3 {
						t.Errorf("final %d", d.height())
					}
				}
			})
		}
	}
}

// TestOwnNewerSignatureDiverges checks that a member diverges if a peer sends it its own signature that is newer than
// its signer memory.
func TestOwnNewerSignatureDiverges(t *testing.T) {
	w := newWorld(t, 4)
	w.grow(3)
	for name, tc := range map[string]struct {
		in       commit.Cosigned
		diverged bool
	}{
		"the stored signature": {w.cosign(0, w.checkpoint(2), w.now()), false},
		"an older time":        {w.cosign(0, w.checkpoint(2), w.now()-5000), false},
		"a smaller size":       {w.cosign(0, w.checkpoint(1), w.now()+9000), false},
		"a newer time":         {w.cosign(0, w.checkpoint(2), w.now()+9000), true},
		"a larger size":        {w.cosign(0, w.checkpoint(3), w.now()), true},
		"a different root at the same size": {w.cosign(0,
			tlog.Checkpoint{Origin: w.policy.Origin, Size: w.states[2].Size()}, w.now()), true},
	} {
		w.t = t
		d := w.start(2, w.signed(2, w.now()))
		d.step(tc.in)
		if got := d.m.Divergence() != nil; got != tc.diverged {
			t.Errorf("%s: %v", name, d.m.Divergence())
		}
	}
}

func TestBlockAheadOfTheClockWaits(t *testing.T) {
	w := newWorld(t, 1)
	w.grow(1)
	d := w.start(0, nil)
	d.step(commit.Tick{Heard: 7})
	d.reset()
	far := w.blockAfter(w.states[0], d.now+60_000, 1, "ACME-1")
	d.certified(far, 1)
	if len(d.asked) > 0 || d.m.Pending() != 1 {
		t.Fatal("the member signed a block that is a minute ahead")
	}
	d.now = far.Header.Time - ledger.MaxTimeAhead - 1
	d.step(commit.Tick{Heard: 7})
	if slices.ContainsFunc(d.asked, func(s commit.Statement) bool { return s.Height == 1 }) {
		t.Fatal("the member signed a block that is 10.001 s ahead")
	}
	d.now++
	d.step(commit.Tick{Heard: 7})
	if d.height() != 1 {
		t.Fatal("the member did not sign the block once its time had come")
	}
	// A block is signed however old it is.
	d.now += 1_000_000_000
	d.certified(w.blockAfter(d.m.Head(), far.Header.Time+1, 1, "ACME-2"), 2)
	if d.height() != 2 {
		t.Fatal("the member did not sign an old block")
	}
}

func TestCosignatureRenewal(t *testing.T) {
	w := newWorld(t, 1)
	d := w.start(0, nil)
	d.step(commit.Tick{Heard: 7})
	first := d.now
	if len(d.asked) != 1 || len(take[commit.Refresh](d)) != 1 {
		t.Fatal("genesis is not signed")
	}
	d.now = first + 29_999
	d.step(commit.Tick{Heard: 7})
	if len(d.asked) != 1 {
		t.Fatal("the cosignature was renewed too early")
	}
	for i := 1; i <= 3; i++ {
		d.now = first + ledger.Millis(i)*30_000
		d.step(commit.Tick{Heard: 7}, commit.Tick{Heard: 7})
		last := d.asked[len(d.asked)-1]
		if len(d.asked) != 1+i || last.Time != uint64(d.now/1000) || len(take[commit.Refresh](d)) != 1+i {
			t.Fatalf("%d signatures after %d periods", len(d.asked), i)
		}
	}
	// After the clock is set back, a new block is signed with the previous time, and never with an earlier one.
	at := d.memory.Time
	d.now = first - 3_600_000
	d.step(commit.Tick{Heard: 7})
	d.certified(w.blockAfter(w.states[0], first+1, 1, "ACME-1"), 1)
	d.now = first
	d.step(commit.Tick{Heard: 7})
	for _, s := range d.asked[1:] {
		if s.Time < uint64(first/1000) {
			t.Error("an earlier time")
		}
	}
	if d.memory.Time != at || d.memory.Height != 1 {
		t.Errorf("height %d at time %d", d.memory.Height, d.memory.Time)
	}
	// After a clock that was an hour ahead is corrected, renewals resume at once and then every 30 s.
	d.now = first + 3_600_000
	d.step(commit.Tick{Heard: 7})
	d.reset()
	for i := range 3 {
		d.now = first + 200_000 + ledger.Millis(i)*30_000
		d.step(commit.Tick{Heard: 7}, commit.Tick{Heard: 7})
		if len(d.asked) != 1+i {
			t.Fatalf("%d renewals %d periods after the clock was corrected", len(d.asked), i)
		}
	}
}

// TestRenewalNeedsQuorum checks that a member renews its cosignature only while it can reach a quorum. Otherwise it
// cannot know that its checkpoint is still the newest.
func TestRenewalNeedsQuorum(t *testing.T) {
	w := newWorld(t, 4)
	d := w.start(0, nil)
	d.step(commit.Tick{Heard: 3})
	d.now += 100_000
	d.step(commit.Tick{Heard: 2})
	if len(d.asked) != 1 {
		t.Fatal("the member renewed its cosignature without a reachable quorum")
	}
	d.step(commit.Tick{Heard: 3})
	if len(d.asked) != 2 {
		t.Error("the member did not renew its cosignature with a reachable quorum")
	}
}

// TestBackdatedCosignatureIsHeldBack checks that a block waits for the honest members, but not for long, if its quorum
// needs a backdated cosignature. That cosignature arrives well before the block, as a dishonest leader's could.
func TestBackdatedCosignatureIsHeldBack(t *testing.T) {
	const day = 86_400_000
	w := newWorld(t, 4)
	w.grow(1)
	cp, now := w.checkpoint(1), w.now()+5000
	for _, c := range []struct {
		name    string
		fourth  ledger.Millis // the time in the fourth member's cosignature
		third   bool          // the third honest member cosigns too
		passed  ledger.Millis
		final   bool
		cosigns int
	}{
		{name: "a true time", fourth: now, final: true, cosigns: 3},
		{name: "a slow clock", fourth: now - ledger.MaxTimeAhead, final: true, cosigns: 3},
		{name: "a time in the future", fourth: now + day, final: true, cosigns: 3},
		{name: "backdated", fourth: now - day, passed: commit.BackdatedDelay - 1},
		{name: "backdated, and replaced", fourth: now - day, third: true, final: true, cosigns: 4},
		{name: "backdated, and needed", fourth: now - day, passed: commit.BackdatedDelay, final: true, cosigns: 3},
	} {
		d := w.start(0, nil)
		d.step(w.cosign(3, cp, c.fourth))
		d.now = now
		d.deliver(1, 1)
		d.step(w.cosign(1, cp, now))
		if c.third {
			d.step(w.cosign(2, cp, now))
		}
		d.now += c.passed
		d.step(commit.Tick{Heard: 4})
		got := take[commit.Finalise](d)
		if (len(got) == 1) != c.final || c.final && len(got[0].Cosigners) != c.cosigns {
			t.Errorf("%s: got %+v", c.name, got)
		}
	}
}

// TestLetStale checks that LetStale suspends renewals, but not the signing of new blocks.
func TestLetStale(t *testing.T) {
	w := newWorld(t, 1)
	d := w.start(0, nil)
	d.step(commit.Tick{Heard: 7})
	d.m.LetStale(true)
	d.now += 100_000
	d.step(commit.Tick{Heard: 7})
	if len(d.asked) != 1 {
		t.Fatal("the cosignature was renewed")
	}
	d.certified(w.blockAfter(w.states[0], d.now, 1, "ACME-1"), 1)
	if len(d.asked) != 2 || d.memory.Height != 1 {
		t.Fatal("a new block is not signed")
	}
	d.m.LetStale(false)
	d.now += 30_000
	d.step(commit.Tick{Heard: 7})
	if len(d.asked) != 3 {
		t.Error("the cosignature was not renewed")
	}
}

// TestFinalBlockAheadOfTheClock checks that a member with a slow clock waits before it signs a block that the others
// have made final.
func TestFinalBlockAheadOfTheClock(t *testing.T) {
	w := newWorld(t, 4)
	d := w.start(0, nil)
	d.step(commit.Tick{Heard: 7})
	d.certified(w.blockAfter(w.states[0], d.now+ledger.MaxTimeAhead+60_000, 1, "ACME-1"), 1)
	cp := d.m.Head()
	for i := 1; i <= 3; i++ {
		d.step(w.cosign(i, tlog.Checkpoint{Origin: w.policy.Origin, Size: cp.Size(), Root: cp.Root()}, d.now+60_000))
	}
	if d.height() != 1 {
		t.Fatal("a quorum of the other members did not make the block final")
	}
	d.now += 59_999
	d.step(commit.Tick{Heard: 7})
	if slices.ContainsFunc(d.asked, func(s commit.Statement) bool { return s.Height == 1 }) {
		t.Fatal("the member signed a final block that is 10.001 s ahead")
	}
	d.now++
	d.step(commit.Tick{Heard: 7})
	if !slices.ContainsFunc(d.asked, func(s commit.Statement) bool { return s.Height == 1 }) {
		t.Fatal("the member did not sign the block once its time had come")
	}
}

// TestRefreshByPeers checks that newer cosignatures on the final checkpoint are published, but only with a quorum.
func TestRefreshByPeers(t *testing.T) {
	w := newWorld(t, 4)
	d := w.start(0, nil)
	d.step(commit.Tick{Heard: 7}, w.cosign(1, w.checkpoint(0), d.now))
	if len(take[commit.Refresh](d)) > 0 {
		t.Fatal("a checkpoint with two of four cosignatures was published")
	}
	d.step(w.cosign(2, w.checkpoint(0), d.now))
	if r := take[commit.Refresh](d); len(r) != 1 || len(r[0].Cosigners) != 3 {
		t.Fatal("the genesis checkpoint has a quorum, but was not published")
	}
	d.reset()
	d.step(w.cosign(2, w.checkpoint(0), d.now), w.cosign(2, w.checkpoint(0), d.now-5000))
	if len(take[commit.Refresh](d)) > 0 {
		t.Error("the checkpoint was published again without a newer cosignature")
	}
	d.step(w.cosign(2, w.checkpoint(0), d.now+5000))
	if len(take[commit.Refresh](d)) != 1 {
		t.Error("a newer time was not published")
	}
	// The old checkpoint is not published while a newer one is being written.
	w.grow(1)
	d.reset()
	d.delayFinalise = true
	d.deliver(1, 1)
	d.step(w.cosign(1, w.checkpoint(1), d.now), w.cosign(2, w.checkpoint(1), d.now),
		w.cosign(3, w.checkpoint(0), d.now+9000))
	if len(take[commit.Finalise](d)) != 1 || len(take[commit.Refresh](d)) > 0 {
		t.Error("the older checkpoint would replace the newer")
	}
}

func TestInvalidBlocksHaveNoEffect(t *testing.T) {
	w := newWorld(t, 4)
	w.grow(3)
	d := w.start(1, nil)
	d.deliver(2, 2)
	d.reset()
	head := d.m.Head().Channel()
	d.step(commit.Deliver{Block: w.blocks[1], Index: 1}, commit.Deliver{Block: w.blocks[2], Index: 2})
	if len(d.out) > 0 || d.m.Pending() != 1 {
		t.Fatalf("redelivered blocks: %T", d.out)
	}
	at := w.now() + 5
	wrongPrevious := w.blockAfter(w.states[3], at, 1, "ACME-50")
	for name, b := range map[string]*ledger.Block{
		"another block of a pending height": w.blockAfter(w.states[1], at, 1, "ACME-51"),
		"height skipped":                    wrongPrevious,
		"view 0":                            w.blockAfter(w.states[2], at, 0, "ACME-52"),
		"time not later":                    alteredBlock(w, func(h *ledger.Header) { h.Time = head.Time }),
		"wrong previous hash":               alteredBlock(w, func(h *ledger.Header) { h.Previous[0] ^= 1 }),
		"another channel":                   alteredBlock(w, func(h *ledger.Header) { h.Channel[0] ^= 1 }),
	} {
		d.reset()
		d.step(commit.Deliver{Block: b, Index: 9})
		r := take[commit.Discarded](d)
		if len(r) != 1 || r[0].Header != b.Hash || !errors.Is(r[0].Why, state.ErrInvalidBlock) {
			t.Errorf("%s: %v", name, d.out)
		}
		if d.m.Head().Channel().Header != head.Header {
			t.Fatalf("%s had an effect", name)
		}
	}
	d.deliver(3, 3)
	if d.m.Head().Channel().Height != 3 {
		t.Error("a valid block was not executed afterwards")
	}
}

func alteredBlock(w *world, change func(*ledger.Header)) *ledger.Block {
	b := w.blockAfter(w.states[2], w.now()+1, 1, "ACME-60")
	h := *b.Header
	change(&h)
	signed := ledger.SignHeader(&h, w.c.Key("ca-a/block"))
	return &ledger.Block{Signed: signed, Header: &h, Hash: signed.Hash(), Txs: b.Txs}
}

// TestRandomSchedules feeds the machine inputs in random order, with crashes and dishonest cosigners. Only the agreed
// history may become final, signatures must never go back, and every block must be final at the end.
func TestRandomSchedules(t *testing.T) {
	testtier.Slow(t)
	rounds := 12
	if testtier.Long() {
		rounds = 400
	}
	for _, n := range []int{1, 4, 7} {
		w := newWorld(t, n)
		w.grow(12)
		first := ledgertest.Seed(t)
		for round := range rounds {
			seed := first + uint64(round)
			if !t.Run(fmt.Sprintf("%d members, seed %d", n, seed), func(t *testing.T) {
				w.t = t
				schedule(t, w, n, seed)
			}) {
				return
			}
		}
	}
}

func schedule(t *testing.T, w *world, n int, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	d := w.start(0, nil)
	next := 1
	final := uint64(0)
	for range 150 {
		d.now = max(d.now, w.blocks[min(next, 12)].Header.Time) + ledger.Millis(rng.IntN(3000))
		switch rng.IntN(9) {
		case 0, 1, 2:
			if next <= 12 {
				d.deliver(next, next)
				next++
			}
		case 3:
			d.step(commit.Tick{Heard: 7})
		case 4, 5, 6:
			if n > 1 {
				d.step(w.cosign(1+rng.IntN(n-1), w.checkpoint(rng.IntN(13)), d.now))
			}
		case 7:
			if n > 1 {
				// At most f members are dishonest.
				liar := 1 + rng.IntN(n-quorumOf(n))
				cp := w.checkpoint(rng.IntN(13))
				cp.Size += uint64(rng.IntN(3))
				cp.Root[0] ^= 1
				d.step(w.cosign(liar, cp, d.now))
			}
		case 8:
			// A crash loses the machine. The disk keeps the final state and the signer memory, and the orderer
			// redelivers its blocks. A write in progress may or may not survive.
			for _, in := range d.later {
				if r, ok := in.(commit.Remembered); ok && rng.IntN(2) == 0 {
					d.memory = &r.Signed
				}
			}
			height := int(d.height())
			now := d.now
			d = w.start(height, d.memory)
			d.now, next = now, height+1
			d.delaySign, d.delayFinalise = rng.IntN(3) == 0, rng.IntN(3) == 0
		}
		if len(d.later) > 0 && rng.IntN(2) == 0 {
			in := d.later
			d.later = nil
			for _, i := range in {
				if r, ok := i.(commit.Remembered); ok {
					d.memory = &r.Signed
				}
				d.step(i)
			}
		}
		if d.height() < final {
			t.Fatalf("the final height went back from %d to %d", final, d.height())
		}
		final = d.height()
		if d.m.Final().Root() != w.states[final].Root() {
			t.Fatalf("a different history is final at height %d", final)
		}
		if d.m.Divergence() != nil {
			t.Fatalf("diverged: %v", d.m.Divergence())
		}
	}
	d.delaySign, d.delayFinalise = false, false
	for len(d.later) > 0 {
		in := d.later
		d.later = nil
		for _, i := range in {
			if r, ok := i.(commit.Remembered); ok {
				d.memory = &r.Signed
			}
			d.step(i)
		}
	}
	d.deliver(next, 12)
	for i := 1; i < n; i++ {
		d.step(w.cosign(i, w.checkpoint(12), d.now))
	}
	if d.height() != 12 {
		t.Fatalf("the final height is %d at the end", d.height())
	}
}

// TestConflictBelowFinalHeight checks that a cosignature on a false root is evidence even after newer blocks are final.
// One on the correct root only shows that the peer lags.
func TestConflictBelowFinalHeight(t *testing.T) {
	w := newWorld(t, 4)
	w.grow(3)
	d := w.start(1, nil)
	d.now = w.now()
	d.deliver(2, 3)
	d.step(w.cosign(1, w.checkpoint(3), d.now), w.cosign(2, w.checkpoint(3), d.now))
	if d.height() != 3 {
		t.Fatalf("final %d", d.height())
	}
	for _, height := range []int{1, 2} {
		other := tlog.Checkpoint{Origin: w.policy.Origin, Size: w.states[height].Size(), Root: ledger.Hash{1}}
		d.step(w.cosign(3, w.checkpoint(height), d.now), w.cosign(3, other, d.now), w.cosign(3, other, d.now+1000))
		if got := len(take[commit.Conflict](d)); got != height || d.m.Divergence() != nil {
			t.Errorf("up to height %d: %d conflicts, diverged %v", height, got, d.m.Divergence())
		}
	}
}
