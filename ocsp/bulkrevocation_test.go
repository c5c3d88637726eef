package ocsp

import (
	"crypto"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// TestBulkRevocation checks that a revoked line key's certificates are reported with the time and reason of the bulk
// revocation. One that was revoked earlier keeps its own, and one that the admins countersigned later is good.
func TestBulkRevocation(t *testing.T) {
	c := ledgertest.Bootstrap(7, 1)
	clock := &ledgertest.Clock{}
	cfg := nodetest.Config(c, vfs.NewMem(), clock)
	if err := node.Init(cfg); err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	nonce := uint64(0)
	send := func(body []byte, signers ...string) uint64 {
		t.Helper()
		nonce++
		clock.Advance(time.Second)
		res, err := n.Submit(t.Context(),
			c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, signers...))
		if err != nil || !res.Verdicts[0].Code.OK() {
			t.Fatalf("%+v, %v", res, err)
		}
		return res.Verdicts[0].LogIndex
	}
	admins, line := []string{"acme-cells/admin-1", "acme-cells/admin-2"}, "acme-cells/line"
	source := NewLedgerSource(n)
	ask := func(serial string) CertStatus {
		t.Helper()
		s, err := source.Status(t.Context(), certID(t, crypto.SHA256, c.Device(serial, dns, 0)))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	publish := func(serial string, signers ...string) uint64 {
		t.Helper()
		return send(ledgertest.Publish(c.Device(serial, dns, 0)), signers...)
	}
	publish("ACME-1", line)
	from := publish("ACME-2", line)
	third := publish("ACME-3", line)
	send(ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, LogIndex: &third, Reason: ledger.Superseded,
		Target: ledger.Sum(c.SPKI("device/ACME-3")),
	}), admins...)
	before := ask("ACME-3")
	id := ledger.Sum(c.SPKI(line))
	bulkIndex := send(ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: id[:], From: from, Reason: ledger.PrivilegeWithdrawn,
	}), admins...)
	publish("ACME-4", append(admins, line)...)
	raw, err := n.Entry(t.Context(), bulkIndex)
	if err != nil {
		t.Fatal(err)
	}
	e, err := ledger.ParseEntry(raw)
	if err != nil {
		t.Fatal(err)
	}
	if s := ask("ACME-1"); s.State != Good {
		t.Errorf("before the first revoked index: %+v", s)
	}
	s := ask("ACME-2")
	if s.State != Revoked || s.Reason != int(ledger.PrivilegeWithdrawn) || !s.At.Equal(e.Op.Effects.Time.Time()) {
		t.Errorf("bulk-revoked: %+v", s)
	}
	if s := ask("ACME-3"); s != before || s.Reason != int(ledger.Superseded) {
		t.Errorf("revoked earlier: %+v, was %+v", s, before)
	}
	if s := ask("ACME-4"); s.State != Good {
		t.Errorf("countersigned: %+v", s)
	}
}
