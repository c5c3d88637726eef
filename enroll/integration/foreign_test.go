package integration

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/mldsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/foreign"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// An outsider is a certificate of a vendor outside the consortium, with its key.
type outsider struct {
	*x509.Certificate
	key crypto.Signer
}

// certify issues a certificate, or a root if parent is nil. It is a CA if the name ends in "CA".
func (f *fixture) certify(parent *outsider, name string, edits ...func(*x509.Certificate)) *outsider {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Check(f.t, err)
	return f.certifyKey(parent, name, key, edits...)
}

// certifyKey is like certify, for a given key.
func (f *fixture) certifyKey(
	parent *outsider, name string, key crypto.Signer, edits ...func(*x509.Certificate),
) *outsider {
	c := &x509.Certificate{
		Subject:               pkix.Name{SerialNumber: name},
		NotBefore:             time.Now().Add(-48 * time.Hour),
		NotAfter:              time.Now().AddDate(1, 0, 0),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		BasicConstraintsValid: true,
	}
	if c.IsCA = strings.HasSuffix(name, "CA"); c.IsCA {
		c.Subject, c.KeyUsage = pkix.Name{CommonName: name}, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	}
	for _, edit := range edits {
		edit(c)
	}
	if parent == nil {
		parent = &outsider{c, key}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent.Certificate, key.Public(), parent.key)
	testkit.Check(f.t, err)
	c, err = x509.ParseCertificate(der)
	testkit.Check(f.t, err)
	return &outsider{c, key}
}

// enrolForeign returns an operator certificate for a device that sends the other certificates.
func (f *fixture) enrolForeign(device *outsider, sent ...*x509.Certificate) *x509.Certificate {
	f.t.Helper()
	c, err := f.Authenticate(f.t.Context(), device.Certificate, sent...)
	testkit.Check(f.t, err)
	return f.issue(f.request(c))
}

// refuseForeign checks that a device is refused with a message that has a text.
func (f *fixture) refuseForeign(want reason.Code, text string, device *outsider, sent ...*x509.Certificate) {
	f.t.Helper()
	_, err := f.Authenticate(f.t.Context(), device.Certificate, sent...)
	if code, _ := reason.CodeOf(err); code != want || !strings.Contains(err.Error(), text) {
		f.t.Errorf("%s: got %v, want %s with %q", device.Subject, err, want, text)
	}
}

func (f *fixture) importNote(ca, name string, revoke bool, entries ...string) error {
	return second(f.Foreign().Import(f.t.Context(), foreign.Part{
		CA: ca, Name: name, Entries: entries, Last: true, Revoke: revoke,
	}))
}

func TestForeignDevices(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	testForeignDevices(newFixture(t))
}

func TestForeignDevicesOnPostgres(t *testing.T) {
	testtier.Soak(t)
	db, err := servicedb.Open(t.Context(), storetest.Postgres(t))
	testkit.Check(t, err)
	t.Cleanup(func() { db.Close() })
	testForeignDevices(newFixtureOn(t, db))
}

func testForeignDevices(f *fixture) {
	f.stop()
	f.cfg.Outbound = outbound.Loopback()
	f.start()
	for _, test := range []func(*fixture){
		testForeignChains, testEmptySubject, testDeliveryNotes, testAnotherCustomer, testVendorCRL,
		testVendorJoinsLater, testNodeHidesPublication,
	} {
		test(f)
	}
}

// A forgetfulLedger reports foreign devices as revoked, as a node can by showing only an earlier publication.
type forgetfulLedger struct{ enroll.Ledger }

func (l forgetfulLedger) Devices(ctx context.Context, ids []ledger.Hash) ([]*client.Device, error) {
	devices, err := l.Ledger.Devices(ctx, ids)
	for _, d := range devices {
		if d != nil && d.Foreign {
			d.Status, d.Restorable = ledger.Revoked, true
		}
	}
	return devices, err
}

func testNodeHidesPublication(f *fixture) {
	root := f.certify(nil, "Hidden CA")
	testkit.Check(f.t, f.Foreign().Add(f.t.Context(), foreign.CA{
		Name: "foreign-hidden", Certificates: [][]byte{root.Raw}, AdmitAll: true,
	}))
	cert := f.enrolForeign(f.certify(root, "HIDDEN"))
	f.stop()
	f.cfg.Ledger = forgetfulLedger{f.cfg.Ledger}
	f.start()
	testkit.Check(f.t, f.Foreign().Remove(f.t.Context(), "foreign-hidden", true))
	f.awaitRevoked(cert)
}

func testForeignChains(f *fixture) {
	expired := func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }
	root := f.certify(nil, "Root CA")
	sub, old := f.certify(root, "Device CA"), f.certify(root, "Old CA", expired)
	testkit.Check(f.t, f.Foreign().Add(f.t.Context(), foreign.CA{
		Name: "foreign-chains", Certificates: [][]byte{root.Raw}, AdmitAll: true,
	}))
	device, forger := f.certify(sub, "OUT-1"), f.certify(nil, "Root CA")
	f.refuseForeign(reason.ClientNotPublished, "Device CA", device)
	f.refuseForeign(reason.ForeignChainRefused, "Root CA", f.certify(forger, "OUT-1"), forger.Certificate)
	f.refuseForeign(reason.ForeignChainRefused, "Device CA", sub)
	f.refuseForeign(reason.ForeignChainRefused, "no serial",
		f.certify(root, "", func(c *x509.Certificate) { c.Subject.Organization = []string{"x"} }))
	f.refuseForeign(reason.ClientExpired, "Old CA", f.certify(old, "OUT-2"), old.Certificate)
	f.refuseForeign(reason.ClientExpired, "OUT-3", f.certify(root, "OUT-3", expired))

	// crypto/x509 would verify this chain.
	lattice := f.certifyKey(root, "Lattice CA", testkit.Must(mldsa.GenerateKey(mldsa.MLDSA44())))
	f.refuseForeign(reason.ClientNotPublished, "Lattice CA", f.certify(lattice, "OUT-4"), lattice.Certificate)
	refused := f.Foreign().Add(f.t.Context(), foreign.CA{Name: "foreign-lattice", Certificates: [][]byte{lattice.Raw}})
	if refused == nil || !strings.Contains(refused.Error(), "not RSA, ECDSA or Ed25519") {
		f.t.Errorf("registering an ML-DSA CA: %v", refused)
	}

	// The first contact survives a transaction that does not reach the ledger, and may certify the identity key.
	c, err := f.Authenticate(f.t.Context(), device.Certificate, old.Certificate, sub.Certificate)
	testkit.Check(f.t, err)
	first := f.requestFor(c, device.PublicKey)
	f.lose.Store(loseRequest)
	_, _ = f.Issue(f.t.Context(), first) // It is pending.
	f.lose.Store(0)
	_, err = f.db.Exec(`UPDATE enroll_requests SET retry_at = 0`)
	testkit.Check(f.t, err)
	issued, err := f.outcome(first.ID)
	testkit.Check(f.t, err)
	f.next(issued.Certificate)
	f.refuseForeign(reason.DeviceHasAnotherKey, "OUT-1", f.certify(root, "OUT-1"))
}

// testEmptySubject enrols a certificate as a TPM has it: without a subject, and with a critical directory name.
func testEmptySubject(f *fixture) {
	name, err := asn1.Marshal(pkix.Name{
		ExtraNames: []pkix.AttributeTypeAndValue{{Type: []int{2, 23, 133, 2, 1}, Value: "id:49465800"}},
	}.ToRDNSequence())
	testkit.Check(f.t, err)
	names, err := asn1.Marshal([]asn1.RawValue{
		{Class: asn1.ClassContextSpecific, Tag: 4, IsCompound: true, Bytes: name},
	})
	testkit.Check(f.t, err)
	root := f.certify(nil, "TPM CA")
	testkit.Check(f.t, f.Foreign().Add(f.t.Context(), foreign.CA{
		Name: "foreign-tpm", Certificates: [][]byte{root.Raw}, AdmitAll: true, Identifier: "key",
	}))
	with := func(extensions ...pkix.Extension) *outsider {
		return f.certify(root, "", func(c *x509.Certificate) {
			c.ExtraExtensions = append(extensions, pkix.Extension{
				Id: []int{2, 5, 29, 17}, Critical: true, Value: names,
			})
		})
	}
	f.enrolForeign(with())
	f.enrolForeign(with())
	f.refuseForeign(reason.ForeignChainRefused, "1.2.3.4", with(pkix.Extension{
		Id: []int{1, 2, 3, 4}, Critical: true, Value: asn1.NullBytes,
	}))
}

func testDeliveryNotes(f *fixture) {
	const name = "foreign-notes"
	root := f.certify(nil, "Notes CA")
	numbered := func(n int64) *outsider {
		return f.certify(root, "shared", func(c *x509.Certificate) { c.SerialNumber = big.NewInt(n) })
	}
	a, b := numbered(0x0abc), numbered(0x81)
	ca := foreign.CA{Name: name, Certificates: [][]byte{root.Raw}, Identifier: "serial-number"}
	testkit.Check(f.t, f.Foreign().Add(f.t.Context(), ca))
	f.wantCode("a second CA of one name", f.Foreign().Add(f.t.Context(), ca), reason.ForeignCARefused)
	_, err := f.Foreign().Import(f.t.Context(), foreign.Part{CA: name, Name: "unfinished", Entries: []string{"ABC"}})
	testkit.Check(f.t, err)
	f.refuseForeign(reason.NotOnDeliveryNote, "0ABC", a)
	testkit.Check(f.t, f.importNote(name, "lot", false, "0A:BC", "0081"))
	certA, certB := f.enrolForeign(a), f.enrolForeign(b)

	f.wantCode("dropping an enrolled device", f.importNote(name, "lot", false, "81"), reason.ForeignCARefused)
	testkit.Check(f.t, f.importNote(name, "lot", true, "81"))
	f.awaitRevoked(certA)
	f.refuseForeign(reason.NotOnDeliveryNote, "0ABC", a)
	testkit.Check(f.t, f.importNote(name, "again", false, "abc"))
	certA = f.enrolForeign(a)

	f.wantCode("removing a CA with devices", f.Foreign().Remove(f.t.Context(), name, false), reason.ForeignCARefused)
	testkit.Check(f.t, f.Foreign().Remove(f.t.Context(), name, true))
	f.awaitRevoked(certA, certB)
	testkit.Check(f.t, f.Foreign().Sweep(f.t.Context()))
	var left int
	testkit.Check(f.t, f.db.QueryRow(`SELECT COUNT(*) FROM foreign_entries`).Scan(&left))
	if left != 0 {
		f.t.Errorf("%d entries of a removed CA are left", left)
	}
}

// testAnotherCustomer has a CA below the same root attack a delivery note of keys.
func testAnotherCustomer(f *fixture) {
	const name = "foreign-chip"
	root := f.certify(nil, "Chip CA")
	bought, rival := f.certify(root, "BOUGHT"), f.certify(root, "Rival CA")
	key := fmt.Sprintf("%x", ledger.Sum(bought.RawSubjectPublicKeyInfo))
	testkit.Check(f.t, f.Foreign().Add(f.t.Context(), foreign.CA{Name: name, Certificates: [][]byte{root.Raw}}))
	testkit.Check(f.t, f.importNote(name, "lot", false, key))
	forged := f.certify(rival, key, func(c *x509.Certificate) {
		c.CRLDistributionPoints = []string{"http://127.0.0.1:1/crl"}
	})
	f.refuseForeign(reason.NotOnDeliveryNote, key, forged, rival.Certificate)
	f.refuseForeign(reason.ForeignChainRefused, "",
		f.certify(rival, "", func(c *x509.Certificate) { c.Subject.SerialNumber = "key\t" + key }), rival.Certificate)
	if status, err := f.Foreign().Status(f.t.Context(), name); err != nil || len(status.Followed) > 0 {
		f.t.Errorf("a device that is on no delivery note made the service follow %v (%v)", status.Followed, err)
	}
	f.enrolForeign(bought)
	testkit.Check(f.t, f.Foreign().Remove(f.t.Context(), name, true))
}

func testVendorCRL(f *fixture) {
	var served atomic.Pointer[[]byte]
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(*served.Load())
	}))
	defer server.Close()
	root := f.certify(nil, "CRL CA")
	serve := func(signer *outsider, age time.Duration, why int, revoked ...*outsider) {
		list := &x509.RevocationList{
			Number:     big.NewInt(1),
			ThisUpdate: time.Now().Add(-age),
			NextUpdate: time.Now().Add(24*time.Hour - age),
		}
		for _, c := range revoked {
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
				x509.RevocationListEntry{
					SerialNumber: c.SerialNumber, RevocationTime: list.ThisUpdate, ReasonCode: why,
				})
		}
		der, err := x509.CreateRevocationList(rand.Reader, list, signer.Certificate, signer.key)
		testkit.Check(f.t, err)
		served.Store(&der)
	}
	ca := foreign.CA{
		Name: "foreign-crl", Certificates: [][]byte{root.Raw}, AdmitAll: true, Identifier: "names", Profile: "iot",
	}
	refresh := func(problem string) {
		f.t.Helper()
		testkit.Check(f.t, f.Foreign().Update(f.t.Context(), ca, false))
		// The service's own task may be the one that fetches it.
		f.eventually("the CRL has the problem "+problem, func() bool {
			err := f.Foreign().Refresh(f.t.Context())
			return err == nil && problem == "" || err != nil && problem != "" && strings.Contains(err.Error(), problem)
		})
	}
	named := func(c *x509.Certificate) { c.CRLDistributionPoints = []string{"ldap://directory", server.URL} }
	sub := f.certify(root, "Lot CA", named)
	early, held, below := f.certify(root, "EARLY", named), f.certify(root, "HELD", named), f.certify(sub, "BELOW")
	serve(root, 30*time.Hour, ledger.KeyCompromise, early)
	testkit.Check(f.t, f.Foreign().Add(f.t.Context(), ca))
	f.enrolForeign(f.certify(root, "PLAIN"))
	_, _ = f.Authenticate(f.t.Context(), held.Certificate) // The service learns the URL.
	refresh("stale")
	f.refuseForeign(reason.ClientRevoked, "CRL", early)
	certHeld, certBelow := f.enrolForeign(held), f.enrolForeign(below, sub.Certificate)

	serve(f.certify(nil, "CRL CA"), 0, ledger.KeyCompromise, held)
	refresh(reason.ForeignCRLRefused.String())
	f.next(certHeld)
	serve(root, 3*time.Hour, ledger.CertificateHold, held, sub)
	refresh("")
	f.awaitRevoked(certHeld, certBelow)
	serve(root, 4*time.Hour, 0)
	refresh("before that of the last CRL")
	f.refuseForeign(reason.ClientRevoked, "CRL", held)
	serve(root, time.Hour, 0)
	refresh("")
	f.enrolForeign(held)
	f.refuseForeign(reason.ClientRevoked, "CRL", early)
	server.Close()
	refresh("connection refused")
	f.enrolForeign(held)
	ca.CRLs = []string{foreign.NoCRL}
	refresh("")
}

func testVendorJoinsLater(f *fixture) {
	ctx, root := f.t.Context(), f.certify(nil, "Acme CA")
	kept, sold, late := f.certify(root, "ACME-F1"), f.certify(root, "ACME-F2"), f.certify(root, "ACME-F3")
	testkit.Check(f.t, f.Foreign().Add(ctx, foreign.CA{
		Name: "foreign-acme", Certificates: [][]byte{root.Raw}, AdmitAll: true,
	}))
	cert := f.enrolForeign(kept)
	f.enrolForeign(sold)

	admins := f.net.Admins(f.t, "acme-cells")
	line, _, err := input.ReadSigner(filepath.Join(f.net.Dir, "orgs", "acme-cells", "line.key"))
	testkit.Check(f.t, err)
	registered, err := f.net.Client.Registry().Key(ctx, line.KeyID())
	testkit.Check(f.t, err)
	signer, _, err := input.SignerOf(root.key)
	testkit.Check(f.t, err)
	proof, err := signer.SignCOSE(ledger.CAMessage(registered.Owner, root.Raw))
	testkit.Check(f.t, err)
	f.net.Operate(f.t, ledger.OpCA, ledger.CA{
		Owner: registered.Owner, Certificate: root.Raw, Alg: signer.Alg(), Possession: proof,
		Coverage: registered.Line.Coverage,
	}, admins...)
	var published []*client.Device
	for _, d := range []*outsider{kept, sold, late} {
		f.net.Operate(f.t, ledger.OpPublish, ledger.Publish{
			Profile: uint64(profile.IoT), Certificate: d.Raw, CA: new(ledger.Sum(root.Raw)),
		}, line)
		device, err := f.net.Client.DeviceOf(ctx, d.Raw)
		testkit.Check(f.t, err)
		published = append(published, device)
	}
	f.net.Operate(f.t, ledger.OpTransfer, ledger.Transfer{
		Target: published[1].Key, Previous: published[1].LastEvent, To: f.cfg.Operator,
	},
		append(f.net.Admins(f.t, "op-one"), admins...)...)
	a, b := f.enrolForeign(kept).Subject, f.enrolForeign(sold).Subject
	if a.OrganizationalUnit[0] != "foreign-acme" || b.OrganizationalUnit[0] != "acme-cells" {
		f.t.Errorf("got %s and %s; only the transferred device should have its vendor's name", a, b)
	}

	key := ledger.Sum(root.RawSubjectPublicKeyInfo)
	f.net.Operate(f.t, ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeCA, Target: key[:], Reason: ledger.PrivilegeWithdrawn,
	}, admins...)
	f.refuseForeign(reason.ClientRevoked, "vendor", late)
	// The same certificate with another signature has another hash.
	der, err := x509.CreateCertificate(rand.Reader, late.Certificate, root.Certificate, late.key.Public(), root.key)
	testkit.Check(f.t, err)
	late.Certificate = testkit.Must(x509.ParseCertificate(der))
	f.refuseForeign(reason.ClientRevoked, "vendor", late)

	unpublished := f.certify(root, "ACME-F4")
	recalled := f.enrolForeign(unpublished)
	f.net.Operate(f.t, ledger.OpAdvanceStatus, ledger.AdvanceStatus{
		Owner:  registered.Owner,
		Action: ledger.Revoke,
		Scope:  ledger.ScopeKey,
		Target: ledger.Sum(unpublished.RawSubjectPublicKeyInfo),
	}, admins...)
	f.refuseForeign(reason.ClientRevoked, "vendor", unpublished)
	_, err = f.db.Exec(`UPDATE foreign_devices SET check_at = 1`) // as after foreign.CheckInterval
	testkit.Check(f.t, err)
	f.awaitRevoked(cert)
	f.awaitRevoked(recalled)
}
