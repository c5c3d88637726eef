package mirror_test

import (
	"bytes"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
)

// TestStartsAgainAfterAClockReset lets a time ten years ahead drop a revoked certificate. It must be listed again once
// a much later log has an earlier time, but an ordinary new log must not empty the mirror.
func TestStartsAgainAfterAClockReset(t *testing.T) {
	h, _ := newHistory(t)
	m := testkit.Must(mirror.Open(mirror.Config{
		Client: h.Client, Dir: t.TempDir(), MaxAge: time.Hour, CAs: []*x509.Certificate{h.issuer()},
	}))
	defer m.Close()
	h.Operate(t, ledger.OpStatus, ledger.StatusChange{
		Action:   ledger.Revoke,
		Scope:    ledger.ScopeCertificate,
		LogIndex: &testkit.Must(h.Client.Find(t.Context(), h.good.Raw)).LogIndex,
		Target:   ledger.Sum(h.good.RawSubjectPublicKeyInfo),
	}, h.Admins(t, "op-one")...)
	testkit.Check(t, m.Sync(t.Context()))
	at, tracker := testkit.Must(m.Sink().Position(t.Context())), mirror.NewTracker(m)
	apply := func(log string, asOf time.Time) error {
		end := at
		end.Origin = strings.TrimSuffix(at.Origin, "0") + log
		return m.Sink().Apply(t.Context(), &follow.Batch{End: end, AsOf: asOf, Latest: true})
	}
	testkit.Check(t, apply("0", time.Now().AddDate(10, 0, 0)))
	testkit.Check(t, apply("1", time.Now()))
	if testkit.Must(tracker.Lists(h.good.SerialNumber)) {
		t.Fatal("the mirror has kept the certificate")
	}
	if apply("5", time.Now()) == nil {
		t.Fatal("the mirror goes on")
	}
	testkit.Check(t, follow.New(follow.Config{Client: h.Client, Sink: m.Sink()}).Sync(t.Context()))
	if err := m.Fresh(time.Now()); err != nil || !testkit.Must(tracker.Lists(h.good.SerialNumber)) {
		t.Errorf("the mirror does not list the revoked certificate again (%v)", err)
	}
}

func TestDropsExpiredCertificates(t *testing.T) {
	if mirror.Retention <= crl.MaxLifetime {
		t.Error("the mirror drops certificates that a CRL must still list")
	}
	h, _ := newHistory(t)
	device := h.PublishFor(t, "ACME-B", "op-one")
	hook := mirror.Hook{Name: "names", Apply: func(tx *mirror.Tx, e *mirror.Entry) error {
		if c := e.Certificate; c != nil && c.Issued() {
			return tx.SetUntil(c.Serial, []byte("name"), c.NotAfter)
		}
		return nil
	}}
	m := testkit.Must(mirror.Open(mirror.Config{
		Client: h.Client, Dir: t.TempDir(), MaxAge: time.Hour, Hooks: []mirror.Hook{hook},
	}))
	defer m.Close()
	revoke := func(der []byte) {
		found := testkit.Must(h.Client.Find(t.Context(), der))
		h.Operate(t, ledger.OpStatus, ledger.StatusChange{
			Action:   ledger.Revoke,
			Scope:    ledger.ScopeCertificate,
			LogIndex: &found.LogIndex,
			Target:   ledger.Sum(testkit.Must(x509.ParseCertificate(der)).RawSubjectPublicKeyInfo),
		}, h.Admins(t, "op-one")...)
		testkit.Check(t, m.Sync(t.Context()))
	}
	// kindsAt lets the ledger's time pass, and returns the first byte of each key in the database.
	kindsAt := func(asOf time.Time) []byte {
		at := testkit.Must(m.Sink().Position(t.Context()))
		testkit.Check(t, m.Sink().Apply(t.Context(), &follow.Batch{End: at, AsOf: asOf, Latest: true}))
		return m.Kinds()
	}
	revoke(h.revoked.Raw)
	before := m.Kinds()
	if kinds := kindsAt(h.good.NotAfter.Add(mirror.Retention - time.Minute)); !bytes.Equal(kinds, before) {
		t.Errorf("before the retention has passed, the records are %s, want %s", kinds, before)
	}
	kindsAt(h.revoked.NotAfter.Add(mirror.Retention + time.Hour))
	revoke(h.good.Raw) // A late revocation must not leave a record either.
	// One activation, and a certificate, a device and an index for each of two identities remain. So do their changes.
	if kinds := bytes.ReplaceAll(m.Kinds(), []byte("j"), nil); string(kinds) != "accddiip" {
		t.Errorf("the records were %s and are %s", before, m.Kinds())
	}
	testkit.Check(t, m.Read(func(s *mirror.State) error {
		if testkit.Must(s.Lookup(ledger.Sum(h.revoked.Raw))) != nil ||
			testkit.Must(s.Lookup(ledger.Sum(device.DER))) == nil {
			t.Error("the mirror must drop the operator certificate and keep the identity")
		}
		for c, err := range s.Changes(0) {
			if err != nil || c.Operator != "" {
				t.Errorf("Changes yields %+v, %v", c, err)
			}
		}
		return nil
	}))
}
