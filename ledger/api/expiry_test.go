package api_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// TestRevocationsHaveLongExpiry checks that status changes are signed with the longest allowed expiry, so that they
// outlast a stalled log. Other transactions expire after an hour. A client whose clock is minutes ahead can still
// revoke.
func TestRevocationsHaveLongExpiry(t *testing.T) {
	s := serve(t, 4)
	c, now := s.client(t), ledgertest.Start
	admins := []ledger.Signer{s.c.Signer("acme-cells/admin-1"), s.c.Signer("acme-cells/admin-2")}
	suspend := func(serial string, index uint64, now time.Time) uint64 {
		t.Helper()
		change := ledger.StatusChange{
			Action: ledger.Suspend, Scope: ledger.ScopeCertificate, Target: ledger.Sum(s.c.SPKI("device/" + serial)),
			LogIndex: &index, Reason: ledger.CertificateHold,
		}
		done, err := c.Change(t.Context(), []client.StatusChange{{StatusChange: change, Of: index}}, now, admins...)
		if err != nil || !done[0].Code.OK() || done[0].Err != nil {
			t.Fatalf("%+v, %v", done, err)
		}
		return done[0].Status.Cause.Index - 1
	}
	operate := func(body []byte, signers ...ledger.Signer) uint64 {
		t.Helper()
		res, err := c.Operate(t.Context(), [][]byte{body}, ledger.EachAlone, now, signers...)
		if err != nil || !res.Verdicts[0].Code.OK() {
			t.Fatalf("%+v, %v", res, err)
		}
		return res.LogIndex
	}
	lasts := func(what string, tx uint64, from time.Time, want time.Duration) {
		t.Helper()
		raw, err := s.node.Entry(t.Context(), tx)
		if err != nil {
			t.Fatal(err)
		}
		e, err := ledger.ParseEntry(raw)
		if err != nil || e.Tx == nil {
			t.Fatalf("%s: entry %d is not a transaction: %v", what, tx, err)
		}
		env, err := ledger.ParseEnvelope(e.Tx.Envelope, ledger.ForLedger)
		if err != nil {
			t.Fatal(err)
		}
		if got := env.Tx.Expires.Time().Sub(from); got != want {
			t.Errorf("%s is signed for %v, want %v", what, got, want)
		}
	}
	const day = 24*time.Hour - time.Minute
	indexes := s.published()
	lasts("a suspension", suspend("ACME-0", indexes[0], now), now, day)
	ahead := now.Add(5 * time.Minute)
	lasts("a suspension with a clock that is ahead", suspend("ACME-1", indexes[1], ahead), ahead, time.Hour)
	lasts("a publication", operate(ledgertest.Publish(s.c.Device("ACME-9", "acme-cells.example", 0)),
		s.c.Signer("acme-cells/line")), now, time.Hour)
	untrusting, err := client.New(client.Config{Nodes: []string{s.server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	for serial, c := range map[string]*client.Client{"ACME-2": c, "ACME-3": untrusting} {
		v, err := c.RevokeKey(t.Context(),
			client.NewCompromise(s.c.Signer("device/"+serial), s.c.SPKI("device/"+serial), now))
		if err != nil || !v.Code.OK() {
			t.Fatalf("%s: %+v, %v", serial, v, err)
		}
		lasts("a self-revocation of "+serial, v.LogIndex-1, now, day)
	}
	line := ledger.Sum(s.c.SPKI("acme-cells/line"))
	lasts("a bulk revocation",
		operate(ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
			Scope: ledger.ScopeLineKey, Target: line[:], From: indexes[3], Reason: ledger.PrivilegeWithdrawn,
		}), admins...), now, day)
}
