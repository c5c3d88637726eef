package api_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// TestBulkRevocationIsProvedAndExplained checks that a bulk revocation is proved as the cause for exactly the
// certificates that it revoked, and that CertificateHistory reports it.
func TestBulkRevocationIsProvedAndExplained(t *testing.T) {
	s := serve(t, 3)
	nonce := uint64(5000)
	send := func(body []byte, signers ...string) uint64 {
		t.Helper()
		nonce++
		res, err := s.node.Submit(t.Context(),
			s.c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, signers...))
		if err != nil || res.Verdicts[0].Code.OK() == false {
			t.Fatalf("%+v, %v", res, err)
		}
		return res.Verdicts[0].LogIndex
	}
	ders := [][]byte{
		s.c.Device("ACME-0", "acme-cells.example", 0),
		s.c.Device("ACME-1", "acme-cells.example", 0),
		s.c.Device("ACME-2", "acme-cells.example", 0),
	}
	var indexes []uint64
	for _, der := range ders {
		indexes = append(indexes, send(ledgertest.Publish(der), "acme-cells/line")) // published already
	}
	first := indexes[0]
	send(ledgertest.Change(ledger.StatusChange{
		Action: ledger.Suspend, Scope: ledger.ScopeCertificate, LogIndex: &indexes[1], Reason: ledger.CertificateHold,
		Target: ledger.Sum(s.c.SPKI("device/ACME-1")),
	}), "acme-cells/line")
	other := send(ledgertest.Publish(s.c.Device("OTHER-1", "other-cells.example", 0)), "other-cells/line")
	line := ledger.Sum(s.c.SPKI("acme-cells/line"))
	at := send(ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: line[:], From: indexes[1], Reason: ledger.PrivilegeWithdrawn,
	}),
		"acme-cells/admin-1", "acme-cells/admin-2")

	c := s.client(t)
	for i, der := range ders {
		e, err := c.CertificateHistory(t.Context(), der)
		if err != nil {
			t.Fatal(err)
		}
		st, err := c.VerifiedStatus(t.Context(), indexes[i])
		if err != nil {
			t.Fatal(err)
		}
		verdict := verify.Verdict(e.Published, st.VerifiedStatus, der, st.AsOf, time.Hour)
		if i == 0 {
			if len(e.Changes) != 0 || e.Expect.OCSP != "good" || st.Status != ledger.Good || st.BulkRevocation != nil ||
				verdict != nil {
				t.Errorf("entry %d: %v, %v, %v", first, e.Expect, st.VerifiedStatus, verdict)
			}
			continue
		}
		last := e.Changes[len(e.Changes)-1]
		if len(e.Changes) != 3-i || last.LogIndex != at || len(last.BulkRevocations) != 1 ||
			last.BulkRevocations[0].Entries != 2 || e.Expect.OCSP != "revoked, privilegeWithdrawn" ||
			e.Status != "revoked" {
			t.Errorf("certificate %d: %d changes, %+v, %v", i, len(e.Changes), last.BulkRevocations, e.Expect)
		}
		why, _ := st.Reason()
		if st.BulkRevocation == nil || st.Cause.Index != at || st.By != ledger.ByOwner ||
			why != ledger.PrivilegeWithdrawn {
			t.Errorf("certificate %d: %+v", i, st.VerifiedStatus)
		}
		if code, _ := reason.CodeOf(verdict); code != reason.RevokedCertificate {
			t.Errorf("certificate %d: %v", i, verdict)
		}
	}
	// Bulk-revoking a line key does not affect another endorser's certificate in the same index range.
	st, err := c.VerifiedStatus(t.Context(), other)
	if err != nil || st.Status != ledger.Good {
		t.Fatal(st, err)
	}
	receipt, err := c.Receipt(t.Context(), at)
	if err != nil {
		t.Fatal(err)
	}
	_, _, entry, err := verify.Entry(s.c.Policy(), receipt, nil)
	if err != nil {
		t.Fatal(err)
	}
	event, err := wire.Describe(at, entry)
	if err != nil || event.Kind != "bulk-revocation" ||
		wire.ArgsOf[ledger.BulkRevocation](event.Operations()[0]) == nil ||
		event.BulkRevocations[0].Covers(at, other, &wire.Publication{Endorser: "00"}) {
		t.Errorf("%+v, %v", event, err)
	}
}
