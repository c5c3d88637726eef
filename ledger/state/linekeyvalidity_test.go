package state_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// TestLineKeyValidityPeriod checks that a line key can publish and suspend only in its validity period, measured in
// milliseconds of block time.
func TestLineKeyValidityPeriod(t *testing.T) {
	x := start(t, 1, plenty, nil)
	acme := organisation(t, x, "acme-cells")
	l := lineOf(x, acme, "acme-cells/line-9", x.namespaces("acme-cells")...)
	begins, ends := ledgertest.Start.Add(24*time.Hour), ledgertest.Start.Add(48*time.Hour)
	l.NotBefore, l.Expires = ledger.MillisOf(begins), ledger.MillisOf(ends)
	expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, l), adminOne, adminTwo), reason.Accepted)
	x.reload()
	const by = "acme-cells/line-9"
	id := ledger.Sum(x.c.SPKI(by))
	at := func(when time.Time, serial string, want reason.Code) uint64 {
		t.Helper()
		x.now = when.Add(-time.Second) // the next block is a second later
		v := x.one(ledgertest.Publish(x.c.Device(serial, dns, 0)), by)
		expect(t, v, want)
		return v.LogIndex
	}
	at(begins.Add(-time.Millisecond), "ACME-1", reason.LineKeyNotActive)
	if !x.head.Entitled(id) {
		t.Error("the key is not entitled at the start of its validity period")
	}
	at(begins, "ACME-1", reason.Accepted)
	last := at(ends.Add(-time.Second-time.Millisecond), "ACME-2", reason.Accepted)
	at(ends.Add(-time.Millisecond), "ACME-3", reason.Accepted)
	expect(t, x.one(x.change("ACME-2", on(last, ledger.Suspend, 6)), by), reason.LineKeyNotActive)
	at(ends.Add(2*time.Second), "ACME-4", reason.LineKeyNotActive)
	if x.head.Entitled(id) {
		t.Error("the key is entitled after the end of its validity period")
	}
	checkStatusBits(t, x.store, x.head)

	l = lineOf(x, acme, "acme-cells/line-10", x.namespaces("acme-cells")...)
	l.NotBefore, l.Expires = 5, 5
	expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, l), adminOne, adminTwo), reason.RegistrationForm)
	l.NotBefore = 4
	expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, l), adminOne, adminTwo), reason.Accepted)
}

func TestLineKeyEndIsExclusive(t *testing.T) {
	x := start(t, 1, plenty, line(0, func(l *ledger.LineKey) {
		l.Expires = ledger.MillisOf(ledgertest.Start.Add(2 * time.Second))
	}))
	x.publish(x.c.Device("ACME-1", dns, 0))
	expect(t, x.device("ACME-2", "acme-cells/line"), reason.LineKeyNotActive)
}
