//go:build e2e

// Package revocation searches for a breach of the first promise in docs/concepts/promises.md: a revoked device stays
// revoked until its owner's admins bring it back, and every reader agrees.
package revocation

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m, "quorate")) }

// A step is something that may happen to a device. If it takes effect, try updates the model and describes what has
// happened. Otherwise try returns "".
type step struct {
	name   string
	weight int // how often a round tries it
	try    func(*world, *device) string
}

// attacks are the steps by which somebody could make a device good without its owner's admins. They also happen to
// devices that are not stopped, which shows that they would work.
func attacks() []step {
	return []step{
		{"publish", 12, publish},
		{"rekey", 8, rekey},
		{"submit a rework", 3, submitRework},
		{"submit an offer", 3, submitOffer},
		{"resume", 12, changeIdentity(good)},
		{"enrol", 20, enrol},
	}
}

// adminSteps are the only steps that may bring a stopped device back.
func adminSteps() []step {
	return []step{
		{"countersign", 8, countersign},
		{"rekey by the admins", 5, rekeyByAdmins},
		{"batch rework", 2, batchRework},
		{"batch submit with the admins", 2, batchCountersign},
	}
}

func allSteps() []step {
	return slices.Concat(attacks(), adminSteps(), []step{
		{"publish a certificate that expires", 3, publishExpiring},
		{"publish with a status in advance", 3, publishWithAdvance},
		{"renew", 10, renew},
		{"renew many times", 1, renewManyTimes},
		{"approve a rework", 5, approveRework},
		{"countersign an offer", 3, signOffer},
		{"approve a return, and revoke again", 3, thinkAgain},
		{"transfer", 3, transfer},
		{"return", 1, giveBack},
		{"retire", 1, retire},
		{"activate", 8, activate},
		{"suspend", 12, changeIdentity(suspended)},
		{"suspend for a moment", 10, suspendForAMoment},
		{"revoke", 6, changeIdentity(revoked)},
		{"change the activation", 5, changeActivation},
		{"change an operator certificate", 6, changeIssued},
		{"revoke a small batch", 14, revokeSmallBatch},
		{"overrule an independent activation", 3, overrule},
		{"report a leaked key", 2, reportLeak},
		{"cert revoke FILE", 1, certRevokeFile},
		{"cert revoke OWNER/SERIAL", 1, certRevokeDevice},
		{"batch revoke --csv", 4, recallBySerial},
	})
}

// disasters are the steps that hit many devices at once. A round has two of them.
func disasters() []step {
	return []step{
		{"org key revoke", 1, revokeLineKey},
		{"revoke a CA", 1, revokeCA},
		{"revoke the vendor", 1, revokeVendor},
		{"batch revoke", 1, recallLot},
	}
}

// TestRevokedStaysRevoked drives devices through random histories, and compares every reader with the model. The gate
// runs one seed, and the soak 50. QUORATE_SEED repeats the steps of a seed, but not their timing.
func TestRevokedStaysRevoked(t *testing.T) {
	harness.Uses(t)
	first := ledgertest.Seed(t)
	seeds := uint64(1)
	if testtier.Soaking() {
		seeds = 50
	}
	var effects sync.Map // has the name of each step that has taken effect in some history
	search := t
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			if search.Failed() {
				t.Skip("another seed has found a breach")
			}
			w := newWorld(t, seed)
			w.effects = &effects
			w.search()
		})
	}
}

// search plays a round, and then more until every kind of step has taken effect.
func (w *world) search() {
	w.round(0)
	for round := 1; len(w.missing()) > 0; round++ {
		if round == mostRounds {
			w.t.Fatalf("these steps never took effect: %q", w.missing())
		}
		w.round(round)
	}
	w.stopFollowers()
	w.newFollowers() // These know nothing yet, and read the whole history at once.
	w.startFollowers()
	w.compare(w.devices)
	w.t.Logf("%d devices and %d certificates", len(w.devices), len(w.certificates))
}

const mostRounds = 8

// missing returns the names of the steps that have not taken effect yet.
func (w *world) missing() (names []string) {
	for _, s := range slices.Concat(allSteps(), disasters()) {
		if _, seen := w.effects.Load(s.name); !seen {
			names = append(names, s.name)
		}
	}
	return names
}

// round adds devices and plays a shuffled deck of steps. The daemons that follow the ledger miss some of those steps,
// and restart.
func (w *world) round(number int) {
	pool := w.newDevices(number)
	var deck []step
	for _, s := range allSteps() {
		deck = append(deck, slices.Repeat([]step{s}, s.weight)...)
	}
	w.rand.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
	third := len(deck) / 3

	w.play(deck[:third], pool)
	w.stopFollowers()
	w.rotateServiceKey(w.rand.IntN(3) == 0)
	w.play(deck[third:third+20], pool)
	w.startFollowers()
	w.awaitProofs(pool...)
	w.play(deck[third+20:], pool)
	w.compare(pool)

	for i, s := range disasters() {
		if i%2 == (number+int(w.seed%2))%2 {
			w.play([]step{s}, pool)
		}
	}
	w.attackThroughTheFactory(pool)
	for _, d := range pool {
		w.await(d, func(diffs *differences) { w.readGateways(diffs, w.certificatesOf(d)) })
	}
}

// play offers each step to the devices in a random order, until it takes effect on one.
func (w *world) play(deck []step, pool []*device) {
	for _, s := range deck {
		for _, i := range w.rand.Perm(len(pool)) {
			if w.take(s, pool[i]) {
				break
			}
		}
	}
}

// take tries a step, and checks the promise if it takes effect. Everybody attacks each device that it has stopped,
// and the admins may then bring the device back.
func (w *world) take(s step, d *device) bool {
	byAdmins := slices.ContainsFunc(adminSteps(), func(a step) bool { return a.name == s.name })
	if byAdmins && w.services == nil {
		return false // The service might or might not have revoked the operator certificates by then.
	}
	before := w.stoppedDevices()
	what := s.try(w, d)
	if what == "" {
		return false
	}
	w.effects.Store(s.name, true)
	d.story = append(d.story, s.name+": "+what)
	if slices.Contains(before, d) && !d.stopped() && !byAdmins {
		w.fail(d, "the device is back, although its owner's admins did not sign")
	}
	for _, other := range w.devices {
		other.follow()
	}
	w.awaitProofs(d)
	for _, other := range w.stoppedDevices() {
		if slices.Contains(before, other) {
			continue
		}
		for _, attack := range slices.Repeat(attacks(), 2) {
			w.take(attack, other)
		}
		if w.rand.IntN(2) == 0 {
			w.take(pick(w, adminSteps()...), other)
		}
	}
	return true
}

func (w *world) stoppedDevices() []*device {
	return slices.DeleteFunc(slices.Clone(w.devices), func(d *device) bool { return !d.stopped() })
}

// fail ends the test with the seed and the history of a device.
func (w *world) fail(d *device, format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("QUORATE_SEED=%d, %s: %s\n\t%s", w.seed, d.serial, fmt.Sprintf(format, args...),
		strings.Join(d.story, "\n\t"))
}
