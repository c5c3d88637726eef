package verify_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// TestNewerStatusWins checks that the status from the larger tree wins, whatever the cosigners' clocks say. The time
// decides between equal trees, and a revocation always wins.
func TestNewerStatusWins(t *testing.T) {
	w := newWorld(t, 4)
	w.device("ACME-1", time.Time{})
	w.publish("ACME-1")
	index := w.indexOf["ACME-1"]
	published := w.size()
	w.change(ledger.Suspend, ledger.CertificateHold, "ACME-1")
	suspended := w.size()
	w.change(ledger.Resume, ledger.RemoveFromCRL, "ACME-1")
	resumed := w.size()
	const good, suspendedStatus, revoked = ledger.Good, ledger.Suspended, ledger.Revoked
	cause := map[uint64]uint64{suspended: w.indexOf["change/2/ACME-1"], resumed: w.indexOf["change/3/ACME-1"]}
	w.change(ledger.Revoke, ledger.KeyCompromise, "ACME-1")
	revokedAt := w.size()
	cause[revokedAt] = w.indexOf["change/1/ACME-1"]
	for _, c := range []struct {
		name        string
		size, other uint64 // the sizes of the trees of the proof, which was cosigned at asOf, and of the other status
		later       int64  // seconds from asOf to the time of the other status
		want        ledger.Status
		age         int64 // seconds from asOf to the time of the status that wins
	}{
		{"a tie: the proof is older", published, suspended, 0, suspendedStatus, 0},
		{"a tie: the proof is newer", suspended, published, 0, suspendedStatus, 0},
		{"the older tree has a later time", suspended, published, 5, suspendedStatus, 0},
		{"the newer tree has an earlier time", published, suspended, -5, suspendedStatus, -5},
		{"resumed since", resumed, suspended, 5, good, 0},
		{"same tree, cosigned later", published, published, 5, good, 5},
		{"same tree, cosigned earlier", published, published, -5, good, 0},
		{"revoked at an earlier time", resumed, revokedAt, -5, revoked, -5},
	} {
		e := verify.Evidence{
			Receipt: w.receiptOf(index, published, w.certs["ACME-1"]).file(),
			Status:  w.statusOf(index, c.size, cause[c.size]).file(),
		}
		at := asOf + c.later
		got, err := weigh(w, e, "ACME-1", w.statusOf(index, c.other, cause[c.other]).do(times(at, at, at)))
		if (err == nil) != (c.want == good) || got == nil || got.Status != c.want || got.AsOf.Unix() != asOf+c.age {
			t.Errorf("%s: %+v, %v", c.name, got, err)
		}
	}
}

// weigh verifies a device's evidence, with a status proof as the other source.
func weigh(w *world, e verify.Evidence, device string, other []byte) (*verify.VerifiedStatus, error) {
	more := func(index uint64) (*verify.VerifiedStatus, error) { return verify.Status(w.c.Policy(), other, index) }
	_, status, err := e.Verify(w.c.Policy(), w.certs[device], time.Unix(asOf+60, 0), time.Hour, more)
	return status, err
}

// TestLostStatusIsNeverChosen checks that a status from a lost history displaces no other, although its tree is larger
// or it says "revoked".
func TestLostStatusIsNeverChosen(t *testing.T) {
	lost, kept := newWorld(t, 4), newWorld(t, 4)
	for _, w := range []*world{lost, kept} {
		w.device("ACME-KEPT", time.Time{})
		w.publish("ACME-KEPT")
	}
	lost.device("ACME-OLD", time.Time{})
	lost.publish("ACME-OLD")
	lost.change(ledger.Suspend, ledger.CertificateHold, "ACME-OLD")
	lost.change(ledger.Revoke, ledger.KeyCompromise, "ACME-OLD")
	kept.now = lost.now
	kept.device("ACME-NEW", time.Time{})
	kept.publish("ACME-NEW")
	kept.change(ledger.Suspend, ledger.CertificateHold, "ACME-KEPT")
	reused, old := kept.indexOf["ACME-NEW"], kept.indexOf["ACME-KEPT"]
	if reused != lost.indexOf["ACME-OLD"] || kept.size() >= lost.size() {
		t.Fatal("the histories do not overlap as the test needs")
	}

	e := verify.Evidence{Receipt: kept.receiptOf(reused, kept.size(), kept.certs["ACME-NEW"]).file(),
		Status: kept.statusOf(reused, kept.size(), 0).file()}
	lostRevocation := lost.statusOf(reused, lost.size(), lost.indexOf["change/1/ACME-OLD"]).file()
	if _, err := weigh(kept, e, "ACME-NEW", lostRevocation); err != nil {
		t.Errorf("a new certificate beside the revocation of a lost one: %v", err)
	}

	e = verify.Evidence{Receipt: lost.receiptOf(old, lost.size(), lost.certs["ACME-KEPT"]).file(),
		Status: lost.statusOf(old, lost.size(), 0).file()}
	suspension := kept.statusOf(old, kept.size(), kept.indexOf["change/2/ACME-KEPT"]).do(in(ledger.ContinuationGap))
	_, err := weigh(kept, e, "ACME-KEPT", suspension)
	if code, _ := reason.CodeOf(err); code != reason.SuspendedCert {
		t.Errorf("a lost status beside a newer suspension: %v", err)
	}
}
