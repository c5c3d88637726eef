package commit_test

import (
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

const twoDays ledger.Millis = 48 * 3_600_000

// timeOf returns the time that a verifier gives a checkpoint with some cosignatures.
func (w *world) timeOf(cp tlog.Checkpoint, cosigners ...tlog.Signature) uint64 {
	w.t.Helper()
	log := tlog.SignCheckpoint(cp, cp.Origin, w.c.Key(name(0)+"/log"))
	v, err := w.policy.Verify(tlog.FormatNote(cp, append([]tlog.Signature{log}, cosigners...)))
	if err != nil {
		w.t.Fatal(err)
	}
	return v.Time
}

// TestOldTreeStaysOld has an honest member that is two days behind cosign an old tree with the current time. A
// dishonest member adds its own new cosignature, and an old one of a third member.
func TestOldTreeStaysOld(t *testing.T) {
	w := newWorld(t, 4)
	w.grow(1)
	cp, then := w.checkpoint(1), w.now()
	for how, renews := range map[string]bool{"a first cosignature": false, "a renewal": true} {
		victim := w.start(0, nil)
		if renews {
			victim.deliver(1, 1)
		}
		victim.now = then + twoDays
		victim.step(commit.Tick{Heard: 3})
		victim.deliver(1, 1)
		if m := victim.memory; m.Size != cp.Size || m.Time != uint64(victim.now/1000) {
			t.Fatalf("%s: the member has signed %+v", how, m.Statement)
		}
		old, lie := w.cosign(1, cp, then), w.cosign(3, cp, victim.now)
		got := w.timeOf(cp, victim.memory.Signature, old.Signature, lie.Signature)
		if want := uint64(then / 1000); got != want {
			t.Errorf("%s: the old tree has the time %d, want %d", how, got, want)
		}
	}
}

// TestThreeOfFourRenew checks that an idle ledger stays fresh while the fourth member backdates its cosignatures.
func TestThreeOfFourRenew(t *testing.T) {
	w := newWorld(t, 4)
	d, cp := w.start(0, nil), w.checkpoint(0)
	for range 3 {
		d.now += twoDays
		d.step(commit.Tick{Heard: 4}, w.cosign(3, cp, d.now-twoDays), w.cosign(1, cp, d.now), w.cosign(2, cp, d.now))
		published := take[commit.Refresh](d)
		if got, want := w.timeOf(cp, published[len(published)-1].Cosigners...), uint64(d.now/1000); got != want {
			t.Errorf("the checkpoint has the time %d, want %d", got, want)
		}
	}
}

// startAmong starts member 0, which can also vote, among peers whose clocks show the time in *others.
func (w *world) startAmong(others *ledger.Millis) *driver {
	d := w.start(0, nil)
	d.m = testkit.Must(commit.New(commit.Config{
		Final: d.m.Final(), Self: w.c.Set.CosignerName(name(0)), Keys: w.ownKeys(0), Facts: state.Direct{},
		BlockKeys:  []ledger.Hash{ledger.Sum(w.c.SPKI(name(0) + "/block"))},
		QuorumTime: func(*ledger.MemberSet, ledger.Millis) ledger.Millis { return *others },
	}))
	return d
}

// TestRenewsOnceClocksAreKnown starts a member on an old log. It must sign with the block's time, renew as soon as it
// knows the other clocks, and not renew again each time that a peer changes its claim.
func TestRenewsOnceClocksAreKnown(t *testing.T) {
	w := newWorld(t, 4)
	var others ledger.Millis
	d := w.startAmong(&others)
	d.now += twoDays
	for _, claim := range []ledger.Millis{0, d.now - 20_000, 0, d.now - 15_000, d.now + twoDays, 0, d.now} {
		others = claim
		d.step(commit.Tick{Heard: 4})
	}
	var got []ledger.Millis
	for _, s := range d.asked {
		got = append(got, ledger.Millis(s.Time*1000))
	}
	if want := []ledger.Millis{w.now(), d.now - 20_000, d.now}; !slices.Equal(got, want) {
		t.Errorf("the member has signed with the times %v, want %v", got, want)
	}
}

// TestNoVoteByOneClock has a dishonest leader show a postdated block to a member whose clock is just as far ahead.
func TestNoVoteByOneClock(t *testing.T) {
	w := newWorld(t, 4)
	date := w.now() + twoDays
	for others, want := range map[ledger.Millis]bool{0: false, w.now(): false, date: true} {
		block := w.blockAfter(w.states[0], date, 1, "ACME-1")
		out := testkit.Must(w.startAmong(&others).m.Step(commit.Deliver{Block: block}, date))
		voted := slices.ContainsFunc(out, func(o commit.Output) bool {
			sign, ok := o.(commit.Sign)
			return ok && len(sign.Votes) > 0
		})
		if voted != want {
			t.Errorf("with the other clocks at %d, the member votes for a block of %d: %v", others, date, voted)
		}
	}
}
