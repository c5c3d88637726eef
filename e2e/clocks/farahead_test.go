//go:build e2e

package clocks

import (
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// awaitPurges waits until both purges have been due three times under the wrong clock, or a request has been deleted.
const awaitPurges = `within 90 python3 -c '
import sqlite3
db = sqlite3.connect("file:org/state/service.db?mode=ro", uri=True)
count = lambda rows: db.execute("SELECT count(*) FROM " + rows).fetchone()[0]
assert count("purge_times WHERE doubted >= 30000") == 2 or count("enroll_requests WHERE log_index > 0") == 0'`

// TestBeyondTheRetention runs a sole CA with a clock by which all its records are overdue for deletion. Afterwards it
// must still be able to revoke its certificates.
func TestBeyondTheRetention(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	for _, peer := range []string{"bash", "faketime", "openssl", "curl", "jq", "python3"} {
		testtier.Peer(t, peer)
	}
	programs := t.TempDir()
	testkit.Check(t, harness.BuildWithClock("quorate", filepath.Join(programs, "quorate")))
	w := newWorld(t, programs)
	ca := &machine{org: "ca", port: testkit.Must(freeport.Range(10))}
	ca.row = row{name: "ca", daemon: serve, probes: "admin_api audit_trail", sole: true}
	w.add(ca)
	w.must(ca, "init")
	w.start(ca)
	w.check("on the first day", w.machines, nil)
	w.must(ca, "sign kept.pem")

	w.stop(ca)
	w.setClocks(1200*day, w.machines)
	w.start(ca)
	w.must(ca, awaitPurges)
	w.setClocks(0, w.machines)

	w.check("afterwards", w.machines, afterAWrongClock)
	w.must(ca, "withdraw kept.pem; within 10 prints 'kept.pem: revoked' service_ocsp kept.pem")
}

// TestKeptStatus keeps a good status from a clock that was ahead, and shows it when its date has come and the device is
// revoked. It deceives a verifier with the old policy, but none that knows of the rotation which the guide asks for.
func TestKeptStatus(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	for _, peer := range []string{"bash", "faketime", "openssl", "curl", "jq", "python3"} {
		testtier.Peer(t, peer)
	}
	programs := t.TempDir()
	testkit.Check(t, harness.BuildWithClock("quorate", filepath.Join(programs, "quorate")))
	w := newWorld(t, programs)
	ca := &machine{org: "ca", port: testkit.Must(freeport.Range(10))}
	ca.row = row{name: "ca", daemon: serve, probes: "recall", sole: true}
	w.add(ca)
	w.must(ca, "init --vendor; cp org/state/policy old.policy; cp org/state/policy new.policy")
	w.start(ca)
	w.check("on the first day", w.machines, nil)
	w.must(ca, "publish board")

	w.stop(ca)
	w.setClocks(200*day, w.machines)
	w.start(ca)
	w.must(ca, "within 60 quorate cert status --save kept.status board/cert.pem")
	w.setClocks(0, w.machines)
	w.check("afterwards", w.machines, afterAWrongClock)
	w.must(ca, "quorate gov member rotate --config org/quorate.json $GOVERNANCE --yes; revoke board")
	w.must(ca, "quorate policy update --policy new.policy")

	w.stop(ca)
	w.setClocks(200*day, w.machines)
	const replay = "quorate cert verify --status-proof kept.status board/cert.pem --policy "
	w.must(ca, replay+"old.policy")
	w.must(ca, "prints no-log-signature "+replay+"new.policy")
}
