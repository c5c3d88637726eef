package node_test

import (
	"errors"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// TestPendingKeyRevocation has the leader withhold the revocation of a compromised key. The revocation must also be
// pending for certificates that are published for the key later, even after a restart. The key must not be able to
// rekey its device, but other devices can still rekey.
func TestPendingKeyRevocation(t *testing.T) {
	c, clock, leader, n, cfg := startWithholding(t)
	defer func() { n.Close() }()
	nonce := uint64(0)
	tx := func(body []byte, signers ...string) []byte {
		nonce++
		return c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, signers...)
	}
	publish := func(serial string, variant int) uint64 {
		t.Helper()
		res, err := n.Submit(t.Context(),
			tx(ledgertest.Publish(c.Device(serial, "acme-cells.example", variant)), "acme-cells/line"))
		if err != nil || res.Verdicts[0].Code != reason.Accepted {
			t.Fatal(res, err)
		}
		return res.Verdicts[0].LogIndex
	}
	// rekey replaces a device's key, with a signature from the old key.
	rekey := func(serial string, index uint64) error {
		t.Helper()
		rec, err := record.ReadPublication(record.GetterOf(t.Context(), n), index)
		if err != nil {
			t.Fatal(err)
		}
		spki := c.SPKI("device/" + serial)
		r := &ledger.Rekey{
			Profile: 1, Certificate: c.DeviceKey(serial, "acme-cells.example", "device/"+serial+"b", 0),
			Target: ledger.Sum(spki), SPKI: spki, Previous: index,
		}
		r.Alg, r.Proof = c.Prove(r, serial+"b", rec.Owner)
		step := tx(ledger.EncodeBody(ledger.OpRekey, r), "acme-cells/line", "device/"+serial)
		leader.except.Store(&step)
		res, err := n.Submit(t.Context(), step)
		if err == nil && res.Verdicts[0].Code != reason.Accepted {
			return reason.New(res.Verdicts[0].Code, "")
		}
		return err
	}
	first, other := publish("ACME-1", 0), publish("ACME-2", 0)
	leader.on.Store(true)
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, LogIndex: &first,
		Target: ledger.Sum(c.SPKI("device/ACME-1")), Reason: ledger.KeyCompromise,
	}
	revocation := tx(ledgertest.Change(change), "acme-cells/admin-1", "acme-cells/admin-2")
	decided := make(chan error, 1)
	submit := func() {
		_, err := n.Submit(t.Context(), revocation)
		decided <- err
	}
	go submit()
	<-leader.dropped
	second := publish("ACME-1", 1)
	expect := func(when string) {
		t.Helper()
		if !isPending(t, n, first) || !isPending(t, n, second) || isPending(t, n, other) {
			t.Errorf("%s: pending for the first certificate: %v, the second: %v, another device's: %v",
				when, isPending(t, n, first), isPending(t, n, second), isPending(t, n, other))
		}
		if err := rekey("ACME-1", first); !errors.Is(err, ledger.ErrBusy) {
			t.Errorf("%s: rekeying with the revoked key: %v", when, err)
		}
	}
	expect("withheld")
	if err := rekey("ACME-2", other); err != nil {
		t.Errorf("rekeying another device: %v", err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	<-decided
	var err error
	if n, err = node.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	expect("after a restart")
	leader.on.Store(false)
	submit()
	if err := <-decided; err != nil {
		t.Fatal(err)
	}
	if isPending(t, n, first) || isPending(t, n, second) {
		t.Error("the revocation is still pending after it became final")
	}
	if code, _ := reason.CodeOf(rekey("ACME-1", first)); code != reason.OwnerAlone {
		t.Errorf("rekeying after the revocation: %v", code)
	}
}
