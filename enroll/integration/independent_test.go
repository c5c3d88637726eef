package integration

import (
	"context"
	"crypto/elliptic"
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

func (f *fixture) activateIndependently() { f.cfg.Publisher.(faultyLedger).operator.Independent = true }

// awaitVendorRevocations waits until the service lists exactly these serials with their statuses.
func (f *fixture) awaitVendorRevocations(want ...string) (list []enroll.VendorRevocation) {
	f.t.Helper()
	f.eventually(fmt.Sprint("the list is ", want), func() bool {
		var err error
		list, err = f.VendorRevocations(f.t.Context(), ledger.Hash{}, "", 10)
		testkit.Check(f.t, err)
		var got []string
		for _, r := range list {
			got = append(got, r.Serial+" "+r.Status)
		}
		slices.Sort(got)
		n, err := f.CountVendorRevocations(f.t.Context())
		testkit.Check(f.t, err)
		return slices.Equal(got, want) && n == int64(len(want))
	})
	return list
}

func TestIndependentActivations(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	testIndependentActivations(t, storetest.SQLite(t))
}

func TestIndependentActivationsOnPostgres(t *testing.T) {
	testtier.Soak(t)
	db, err := servicedb.Open(t.Context(), storetest.Postgres(t))
	testkit.Check(t, err)
	t.Cleanup(func() { db.Close() })
	testIndependentActivations(t, db)
}

func testIndependentActivations(t *testing.T, db *store.DB) {
	f := newFixtureOn(t, db)
	f.activateIndependently()
	named, suspended, bulk := f.device("ACME-1"), f.device("ACME-2"), f.net.Deliver(t, "ACME-3", f.net.OpOne)
	identities := []*x509.Certificate{named, suspended, parse(t, bulk)}
	var certs []*x509.Certificate
	for _, identity := range identities {
		certs = append(certs, f.issue(f.request(f.authenticate(identity))))
	}
	// A gateway has a mirror of the whole log, and must agree with the ledger.
	gateway, err := mirror.Open(mirror.Config{Client: f.net.Client, Dir: t.TempDir(), MaxAge: time.Hour})
	testkit.Check(t, err)
	defer gateway.Close()
	expect := func(want ...ledger.Status) {
		t.Helper()
		testkit.Check(t, gateway.Sync(t.Context()))
		for i, cert := range certs {
			seen, err := gateway.Lookup(ledger.Sum(cert.Raw), time.Now())
			if testkit.Check(t, err); seen.Status != want[i] {
				t.Fatalf("the mirror says that certificate %d is %s, want %s", i, seen.Status, want[i])
			}
		}
	}

	line := f.net.Signer(t, "acme-cells", "line.key").KeyID()
	bulkRevocation := ledger.BulkRevocation{Scope: ledger.ScopeLineKey, Target: line[:], From: bulk.LogIndex}
	f.change(named, ledger.Revoke, ledger.KeyCompromise)
	f.change(suspended, ledger.Suspend, ledger.CertificateHold)
	f.awaitVendorRevocations("ACME-1 revoked", "ACME-2 suspended")
	f.net.Operate(t, ledger.OpBulkRevocation, bulkRevocation, f.net.Admins(t, "acme-cells")...)
	list := f.awaitVendorRevocations("ACME-1 revoked", "ACME-2 suspended", "ACME-3 revoked")
	for i, identity := range identities {
		byKey, err := f.AuthenticateKey(t.Context(), identity.PublicKey)
		testkit.Check(t, err)
		for _, c := range []*enroll.Client{byKey, f.authenticate(identity), f.authenticate(certs[i])} {
			f.issue(f.request(c))
		}
	}
	expect(ledger.Good, ledger.Good, ledger.Good)

	testkit.Check(t, f.Adopt(t.Context(), slices.DeleteFunc(list, func(r enroll.VendorRevocation) bool {
		return r.Serial == "ACME-3"
	})))
	f.change(suspended, ledger.Resume, ledger.RemoveFromCRL)
	f.awaitVendorRevocations("ACME-3 revoked")
	expect(ledger.Revoked, ledger.Good, ledger.Good)

	f.stop() // The mirror must follow the quorum without the service's help.
	f.net.Operate(t, ledger.OpBulkRevocation, bulkRevocation, f.net.Governors(t)...)
	expect(ledger.Revoked, ledger.Good, ledger.Revoked)
	f.start()
	f.eventually("the certificate is revoked", func() bool { return f.status(certs[2]) == ledger.Revoked })
	f.awaitVendorRevocations()
	for _, identity := range []*x509.Certificate{named, identities[2]} {
		if code, _ := reason.CodeOf(second(f.Authenticate(t.Context(), identity))); code != reason.ClientRevoked {
			t.Errorf("%s: got %s", identity.Subject, code)
		}
	}
}

func TestIndependentIdentityExpires(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	expiring := func(serial string) *x509.Certificate {
		d := f.net.PublishUnproven(t, "acme-cells", "small-cell", serial, newKey(t, elliptic.P256()), "op-one")
		cert, err := x509.ParseCertificate(d.Certificates[0].DER)
		testkit.Check(t, err)
		return cert
	}
	ordinary, independent := expiring("ACME-1"), expiring("ACME-2")
	f.issue(f.request(f.authenticate(ordinary)))
	f.activateIndependently()
	f.issue(f.request(f.authenticate(independent)))
	f.stop()
	f.cfg.MaxAge = 1<<63 - 1
	f.ahead.Store(int64(time.Until(independent.NotAfter.Add(time.Hour))))
	f.start()
	f.authenticate(independent)
	if code, _ := reason.CodeOf(second(f.Authenticate(t.Context(), ordinary))); code != reason.ClientExpired {
		t.Errorf("the ordinary device gets %s", code)
	}
}

// A hidingLedger omits the activations from the first lookups of revoked devices.
type hidingLedger struct {
	enroll.Ledger
	lies chan struct{}
}

func (l hidingLedger) Devices(ctx context.Context, ids []ledger.Hash) ([]*client.Device, error) {
	devices, err := l.Ledger.Devices(ctx, ids)
	for _, d := range devices {
		if d != nil && d.Status == ledger.Revoked {
			select {
			case l.lies <- struct{}{}:
				d.Activation, d.Independent = ledger.NoStatus, false
			default:
			}
		}
	}
	return devices, err
}

func TestNodeCannotHideIndependence(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	f := newFixture(t)
	f.stop()
	f.activateIndependently()
	f.cfg.Ledger = hidingLedger{f.cfg.Ledger, make(chan struct{}, 1)}
	f.start()
	identity := f.device("ACME-1")
	cert := f.issue(f.request(f.authenticate(identity)))
	f.change(identity, ledger.Revoke, ledger.Unspecified)
	f.awaitVendorRevocations("ACME-1 revoked")
	if got := f.status(cert); got != ledger.Good {
		t.Errorf("the certificate is %s", got)
	}
}
