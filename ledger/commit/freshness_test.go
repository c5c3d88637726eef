package commit_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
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
