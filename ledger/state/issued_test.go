package state_test

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// deviceCert returns the template of a CA-issued certificate for device/<serial>, in the profile small-cell.
func deviceCert(serial, suffix string) *x509.Certificate {
	number := int64(0)
	for _, c := range serial {
		number = number*100 + int64(c)%100
	}
	return &x509.Certificate{
		SerialNumber: big.NewInt(1 + number&0xffff_ffff),
		Subject:      pkix.Name{SerialNumber: serial},
		DNSNames:     []string{"x." + suffix},
		KeyUsage:     x509.KeyUsageDigitalSignature,
		NotBefore:    ledgertest.Start,
		NotAfter:     ledgertest.Start.AddDate(1, 0, 0),
	}
}

// issueBy signs a certificate for device/<serial> with the key of a CA.
func (x *chain) issueBy(ca []byte, caKey, serial, suffix string, change func(*x509.Certificate)) []byte {
	x.t.Helper()
	parent, err := x509.ParseCertificate(ca)
	if err != nil {
		x.t.Fatal(err)
	}
	template := deviceCert(serial, suffix)
	if change != nil {
		change(template)
	}
	return createCertificate(x.t, template, parent, x.c.Key("device/"+serial).Public(), x.c.Key(caKey))
}

func createCertificate(
	t testing.TB, template, parent *x509.Certificate, key crypto.PublicKey, by crypto.Signer,
) []byte {
	t.Helper()
	der, err := x509.CreateCertificate(bytes.NewReader(make([]byte, 64)), template, parent, key, by)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// byCA returns the body that publishes a CA-issued certificate.
func byCA(der, ca []byte) []byte {
	id := ledger.Sum(ca)
	return ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: der, CA: &id})
}

// acmeCA registers a CA of acme-cells for the namespaces of the genesis block.
func (x *chain) acmeCA(key string) []byte {
	x.t.Helper()
	orgs, namespaces := x.ids()
	der := x.caOf(key, 1, nil)
	a := x.registration(orgs["acme-cells"], der, key, namespaces["ACME-"], namespaces[dns])
	expect(x.t, x.one(caBody(a), adminOne, adminTwo), reason.Accepted)
	return der
}

// try submits an operation. It returns the verdict, or the reason why the transaction was refused as a whole.
func (x *chain) try(body []byte, signers ...string) ledger.Verdict {
	x.t.Helper()
	e := x.block(x.tx([][]byte{body}, signers...))
	if len(e.Results) == 0 {
		return ledger.Verdict{Code: e.Refused[0].Why.Code}
	}
	return e.Results[0].Verdicts[0]
}

// TestPublishByChain checks that a certificate of a registered CA can be published with its own key's signature. The
// entry names the endorser and the evidence, and every index finds it by the CA's name and key.
func TestPublishByChain(t *testing.T) {
	x := start(t, 4, plenty, nil)
	ca := x.acmeCA("acme-ca")
	der := x.issueBy(ca, "acme-ca", "ACME-1", dns, nil)
	v := x.one(byCA(der, ca), "device/ACME-1")
	expect(t, v, reason.Accepted)
	entry, err := ledger.ParseEntry(x.all[v.LogIndex])
	if err != nil {
		t.Fatal(err)
	}
	orgs, namespaces := x.ids()
	e := entry.Op.Effects
	if *e.Owner != orgs["acme-cells"] || e.Evidence != ledger.EvidenceChain ||
		e.Possession != ledger.PossessionRequest ||
		*e.Endorser != ledger.Sum(x.c.SPKI("acme-ca")) || len(e.Namespaces) != 2 ||
		e.Namespaces[0] != namespaces["ACME-"] {
		t.Errorf("effects %+v", e)
	}
	read, err := profile.ParseIssued(der)
	if err != nil {
		t.Fatal(err)
	}
	cert, parent := parsed(t, der), parsed(t, ca)
	for alg, hash := range record.CertIDAlgorithms() {
		index, found, err := record.FindCertID(func(kind record.Kind, key []byte) ([]byte, error) {
			return x.store.Get(state.Key(kind, key))
		},
			alg, sumBy(hash, cert.RawIssuer), sumBy(hash, keyBits(t, parent)), read.Serial)
		if err != nil || !found || index != v.LogIndex {
			t.Errorf("CertID of algorithm %d finds %d, %t (%v)", alg, index, found, err)
		}
	}
	expect(t, x.one(byCA(der, ca), "device/ACME-1"), reason.AlreadyPublished)
	x.reload()
	if s := x.certificateStatus("ACME-1"); s.Status != ledger.Good || s.Endorser != ledger.Sum(x.c.SPKI("acme-ca")) {
		t.Errorf("%+v", s)
	}
	// A device can have a self-signed certificate that a line key endorsed, and then also a CA-issued one.
	expect(t, x.device("ACME-2", "acme-cells/line"), reason.Accepted)
	expect(t, x.one(byCA(x.issueBy(ca, "acme-ca", "ACME-2", dns, nil), ca), "device/ACME-2"), reason.Accepted)
	expect(t, x.device("ACME-1", "acme-cells/line"), reason.Accepted)
}

// TestChainRefusals violates each requirement for a CA-issued certificate in turn.
func TestChainRefusals(t *testing.T) {
	const key = "device/ACME-1"
	plain := func(x *chain, ca []byte) []byte { return x.issueBy(ca, "acme-ca", "ACME-1", dns, nil) }
	with := func(change func(*x509.Certificate)) func(*chain, []byte) []byte {
		return func(x *chain, ca []byte) []byte { return x.issueBy(ca, "acme-ca", "ACME-1", dns, change) }
	}
	for name, tc := range map[string]struct {
		q       ledgertest.Quotas
		before  func(x *chain, ca []byte)
		der     func(x *chain, ca []byte) []byte
		names   func(x *chain, ca []byte) []byte // the CA that the body names, or nil for the registered one
		signers []string
		want    reason.Code
	}{
		"accepted": {der: plain, want: reason.Accepted},
		"an unregistered CA": {
			der:   plain,
			names: func(x *chain, _ []byte) []byte { return x.caOf("acme-ca", 2, nil) },
			want:  reason.IssuerNotRegistered,
		},
		"another CA of the same name": {der: func(x *chain, ca []byte) []byte {
			return x.issueBy(x.caOf("mallory", 1, func(c *x509.Certificate) { c.Subject.CommonName = "acme-ca" }),
				"mallory", "ACME-1", dns, nil)
		}, want: reason.AuthorityKeyID},
		"another CA of the same name and key id": {der: func(x *chain, ca []byte) []byte {
			return x.issueBy(x.caOf("mallory", 1, func(c *x509.Certificate) {
				c.Subject.CommonName, c.SubjectKeyId = "acme-ca", parsed(x.t, ca).SubjectKeyId
			}), "mallory", "ACME-1", dns, nil)
		}, want: reason.IssuerSignature},
		"a CA of another name over the same key": {der: func(x *chain, ca []byte) []byte {
			return x.issueBy(x.caOf("acme-ca", 1, func(c *x509.Certificate) { c.Subject.CommonName = "other" }),
				"acme-ca", "ACME-1", dns, nil)
		}, want: reason.IssuerName},
		"no authorityKeyIdentifier": {der: func(x *chain, ca []byte) []byte {
			parent := parsed(x.t, ca)
			parent.SubjectKeyId = nil
			return createCertificate(x.t, deviceCert("ACME-1", dns), parent, x.c.Key(key).Public(), x.c.Key("acme-ca"))
		}, want: reason.Accepted},
		"signed by itself under the CA's name": {der: func(x *chain, ca []byte) []byte {
			parent := parsed(x.t, ca)
			parent.PublicKey = x.c.Key(key).Public()
			return createCertificate(x.t, deviceCert("ACME-1", dns), parent, x.c.Key(key).Public(), x.c.Key(key))
		}, want: reason.IssuerSignature},
		"self-issued": {
			der:  func(x *chain, _ []byte) []byte { return x.c.Device("ACME-1", dns, 0) },
			want: reason.IssuerIsSubject,
		},
		"one bit changed": {
			der:  func(x *chain, ca []byte) []byte { return withBadSignature(plain(x, ca)) },
			want: reason.IssuerSignature,
		},
		"the CA's own certificate": {
			der:     func(x *chain, ca []byte) []byte { return ca },
			signers: []string{"acme-ca"},
			want:    reason.IssuerIsSubject,
		},
		"signed by a line key": {der: plain, signers: []string{"acme-cells/line"}, want: reason.Accepted},
		"signed by a line key and another vendor's admin": {
			der: plain, signers: []string{"acme-cells/line", "other-cells/admin-1"}, want: reason.WrongSigners,
		},
		"signed by an admin alone": {der: plain, signers: []string{adminOne}, want: reason.WrongSigners},
		"signed by the CA":         {der: plain, signers: []string{"acme-ca"}, want: reason.NotAuthenticated},
		"signed by another device": {
			der: plain, signers: []string{"device/ACME-2"}, want: reason.NotAuthenticated,
		},
		"signed by a line key too": {
			der: plain, signers: []string{key, "acme-cells/line"}, want: reason.WrongSigners,
		},
		"countersigned by another vendor too": {
			der: plain, signers: []string{key, adminOne, adminTwo, "other-cells/admin-1"}, want: reason.WrongSigners,
		},
		"a foreign serial": {der: func(x *chain, ca []byte) []byte {
			return createCertificate(x.t, deviceCert("OTHER-1", dns), parsed(x.t, ca), x.c.Key(key).Public(),
				x.c.Key("acme-ca"))
		}, want: reason.SerialNotOwned},
		"a foreign name": {
			der:  with(func(c *x509.Certificate) { c.DNSNames = []string{"x." + other} }),
			want: reason.NameNotOwned,
		},
		"one foreign name of two": {
			der:  with(func(c *x509.Certificate) { c.DNSNames = []string{"x." + dns, "x." + other} }),
			want: reason.NameNotOwned,
		},
		"a wildcard": {
			der:  with(func(c *x509.Certificate) { c.DNSNames = []string{"*." + dns} }),
			want: reason.Accepted,
		},
		"a wildcard above its namespace": {
			der:  with(func(c *x509.Certificate) { c.DNSNames = []string{"*.other.example"} }),
			want: reason.NameNotOwned,
		},
		"a foreign commonName": {
			der:  with(func(c *x509.Certificate) { c.Subject.CommonName = "bank.example" }),
			want: reason.NameNotOwned,
		},
		"its serial in a host name": {
			der:  with(func(c *x509.Certificate) { c.Subject = pkix.Name{CommonName: "acme-1." + dns} }),
			want: reason.Accepted,
		},
		"another CA": {
			der:  with(func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true }),
			want: reason.BasicConstraintsForm,
		},
		"it signs certificates": {
			der:  with(func(c *x509.Certificate) { c.KeyUsage |= x509.KeyUsageCertSign }),
			want: reason.KeyUsageForm,
		},
		"expired": {
			der:  with(func(c *x509.Certificate) { c.NotAfter = ledgertest.Start.Add(time.Second) }),
			want: reason.CertificateExpired,
		},
		"for longer than 25 years": {
			der:  with(func(c *x509.Certificate) { c.NotAfter = ledgertest.Start.AddDate(26, 0, 0) }),
			want: reason.Accepted,
		},
		"longer than the CA's own": {
			der:  with(func(c *x509.Certificate) { c.NotAfter = ledgertest.Start.AddDate(20, 0, 0) }),
			want: reason.Accepted,
		},
		"an extension of no profile": {der: with(func(c *x509.Certificate) {
			c.ExtraExtensions = []pkix.Extension{{Id: []int{1, 2, 3}, Value: []byte{5, 0}}}
		}), want: reason.Accepted},
		"pointers for stock software": {der: with(func(c *x509.Certificate) {
			c.OCSPServer, c.CRLDistributionPoints = []string{"http://ocsp." + dns}, []string{"http://crl." + dns}
		}), want: reason.Accepted},
		"the organisation lost the profile": {before: func(x *chain, _ []byte) {
			none := []uint64{}
			x.decide(x.proposal(1, orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) {
				c.Profiles = &none
			})))
		}, der: plain, want: reason.ProfileNotGranted},
		"the organisation is suspended": {before: func(x *chain, _ []byte) {
			suspended := ledger.OrgSuspended
			x.decide(x.proposal(1, orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) {
				c.State = &suspended
			})))
		}, der: plain, want: reason.OrganisationState},
		"the organisation's quota": {
			q:      ledgertest.Quotas{Day: 1, Total: 9},
			before: func(x *chain, _ []byte) { x.publish(x.c.Device("ACME-9", dns, 0)) },
			der:    plain,
			want:   reason.QuotaDay,
		},
		"after the CA's end": {
			before: func(x *chain, _ []byte) { x.now = ledgertest.Start.AddDate(10, 0, 0) },
			der: with(func(c *x509.Certificate) {
				c.NotAfter = ledgertest.Start.AddDate(20, 0, 0)
			}),
			want: reason.CANotActive,
		},
		"the CA's last second": {
			before: func(x *chain, _ []byte) { x.now = ledgertest.Start.AddDate(10, 0, 0).Add(-time.Second) },
			der: with(func(c *x509.Certificate) {
				c.NotAfter = ledgertest.Start.AddDate(20, 0, 0)
			}),
			want: reason.Accepted,
		},
		"the CA is retired": {before: func(x *chain, ca []byte) {
			orgs, _ := x.ids()
			expect(x.t, x.one(caBody(x.registration(orgs["acme-cells"], ca, "acme-ca")), adminOne, adminTwo),
				reason.Accepted)
		}, der: plain, want: reason.SerialNotOwned},
		"the CA is bulk-revoked": {
			before: func(x *chain, _ []byte) { x.one(revokeCA(x, "acme-ca", 0), adminOne, adminTwo) },
			der:    plain,
			want:   reason.Countersignature,
		},
		"the CA is bulk-revoked, and one admin of two": {
			before:  func(x *chain, _ []byte) { x.one(revokeCA(x, "acme-ca", 0), adminOne, adminTwo) },
			der:     plain,
			signers: []string{key, adminOne},
			want:    reason.Countersignature,
		},
		"the CA is bulk-revoked, and admins": {
			before:  func(x *chain, _ []byte) { x.one(revokeCA(x, "acme-ca", 0), adminOne, adminTwo) },
			der:     plain,
			signers: []string{key, adminOne, adminTwo},
			want:    reason.Accepted,
		},
		"the CA is bulk-revoked, and admins of others": {
			before:  func(x *chain, _ []byte) { x.one(revokeCA(x, "acme-ca", 0), adminOne, adminTwo) },
			der:     plain,
			signers: []string{key, adminOne, adminTwo, "other-cells/admin-1"},
			want:    reason.WrongSigners,
		},
		"a serial number of the CA's again": {before: func(x *chain, ca []byte) {
			der := x.issueBy(ca, "acme-ca", "ACME-2", dns, func(c *x509.Certificate) {
				c.SerialNumber = deviceCert("ACME-1", dns).SerialNumber
			})
			expect(x.t, x.one(byCA(der, ca), "device/ACME-2"), reason.Accepted)
		}, der: plain, want: reason.CertIDTaken},
		"a key of the consortium": {der: func(x *chain, ca []byte) []byte {
			return createCertificate(x.t, deviceCert("ACME-1", dns), parsed(x.t, ca),
				x.c.Key("acme-cells/line").Public(), x.c.Key("acme-ca"))
		}, signers: []string{"acme-cells/line"}, want: reason.KeyOfTheConsortium},
		"another key of the device": {
			before: func(x *chain, _ []byte) { x.publish(x.c.DeviceKey("ACME-1", dns, "device/ACME-7", 0)) },
			der:    plain,
			want:   reason.DeviceHasAnotherKey,
		},
		"a key of another device": {
			before: func(x *chain, _ []byte) { x.publish(x.c.DeviceKey("ACME-7", dns, key, 0)) },
			der:    plain,
			want:   reason.KeyOfAnotherDevice,
		},
		"a blocklisted key": {before: func(x *chain, _ []byte) {
			x.publish(x.c.Device("ACME-1", dns, 0))
			x.one(x.change("ACME-1", onKey(ledger.Revoke, 4)), adminOne, adminTwo)
		}, der: plain, want: reason.KeyBlocklisted},
	} {
		t.Run(name, func(t *testing.T) {
			q := tc.q
			if q == (ledgertest.Quotas{}) {
				q = plenty
			}
			x := start(t, 4, q, nil)
			ca := x.acmeCA("acme-ca")
			if tc.before != nil {
				tc.before(x, ca)
			}
			named, signers := ca, tc.signers
			if tc.names != nil {
				named = tc.names(x, ca)
			}
			if signers == nil {
				signers = []string{key}
			}
			expect(t, x.try(byCA(tc.der(x, ca), named), signers...), tc.want)
		})
	}
}

func revokeCA(x *chain, key string, from uint64) []byte {
	id := ledger.Sum(x.c.SPKI(key))
	return ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeCA, Target: id[:], From: from, Reason: withdrawn,
	})
}

// TestUnendorsedKeyCannotFillLog checks that a transaction leaves no entry if its key is not certified by a registered
// CA, or if that CA is bulk-revoked.
func TestUnendorsedKeyCannotFillLog(t *testing.T) {
	x := start(t, 4, plenty, nil)
	ca := x.acmeCA("acme-ca")
	entries := func(body []byte, signers ...string) int {
		return len(x.block(x.tx([][]byte{body}, signers...)).Entries) - 1
	}
	foreign := x.caOf("mallory", 1, nil)
	if n := entries(byCA(x.issueBy(foreign, "mallory", "ACME-1", dns, nil), foreign), "device/ACME-1"); n != 0 {
		t.Errorf("%d entries for an unregistered CA", n)
	}
	if n := entries(byCA(withBadSignature(x.issueBy(ca, "acme-ca", "ACME-1", dns, nil)), ca), "device/ACME-1"); n != 0 {
		t.Errorf("%d entries for a bad CA signature", n)
	}
	wrongName := byCA(x.issueBy(ca, "acme-ca", "ACME-1", other, nil), ca)
	if n := entries(wrongName, "device/ACME-1"); n != 1 {
		t.Errorf("%d entries for a device whose CA gave it another owner's name", n)
	}
	many := [][]byte{wrongName}
	for i := range 16 {
		many = append(many, x.change(fmt.Sprint("ACME-", i), onKey(ledger.Revoke, 1)))
	}
	if n := len(x.block(x.tx(many, "device/ACME-1")).Entries) - 1; n != 0 {
		t.Errorf("%d entries for a new key's transaction of %d operations", n, len(many))
	}
	expect(t, x.one(revokeCA(x, "acme-ca", 0), adminOne, adminTwo), reason.Accepted)
	if n := entries(wrongName, "device/ACME-1"); n != 0 {
		t.Errorf("%d entries for a bulk-revoked CA", n)
	}
}

// TestBulkRevocationOfCA checks that it revokes what the CA endorsed from the given index on. Certificates that the CA
// issued earlier and nobody published then need the admins' countersignature.
func TestBulkRevocationOfCA(t *testing.T) {
	x := start(t, 4, plenty, nil)
	ca := x.acmeCA("acme-ca")
	publish := func(serial string, signers ...string) ledger.Verdict {
		t.Helper()
		return x.try(byCA(x.issueBy(ca, "acme-ca", serial, dns, nil), ca),
			append([]string{"device/" + serial}, signers...)...)
	}
	expect(t, publish("ACME-1"), reason.Accepted)
	second := publish("ACME-2")
	expect(t, second, reason.Accepted)
	expect(t, x.device("ACME-3", "acme-cells/line"), reason.Accepted)
	expect(t, publish("ACME-4"), reason.Accepted)
	revocation := x.one(revokeCA(x, "acme-ca", second.LogIndex), adminOne, adminTwo)
	expect(t, revocation, reason.Accepted)
	for range 2 {
		for serial, want := range map[string]ledger.Status{"ACME-1": 1, "ACME-2": 3, "ACME-3": 1, "ACME-4": 3} {
			s := x.certificateStatus(serial)
			if s.Status != want ||
				want == 3 &&
					(s.Cause != revocation.LogIndex || s.Reason != withdrawn || s.Authority != ledger.ByOwner) {
				t.Errorf("%s: %+v", serial, s)
			}
		}
		if n := checkStatusBits(t, x.store, x.head); n != 2 {
			t.Errorf("%d certificates are bulk-revoked", n)
		}
		x.reload()
	}
	entry, err := ledger.ParseEntry(x.all[revocation.LogIndex])
	if err != nil || len(entry.Op.Effects.BulkRevocations) != 1 || entry.Op.Effects.BulkRevocations[0].Runs != 2 ||
		entry.Op.Effects.BulkRevocations[0].Entries != 2 {
		t.Errorf("%+v (%v)", entry.Op.Effects, err)
	}
	expect(t, x.one(revokeCA(x, "acme-ca", second.LogIndex), adminOne, adminTwo), reason.AlreadyBulkRevoked)
	expect(t, publish("ACME-5"), reason.Countersignature)
	expect(t, publish("ACME-5", adminOne, adminTwo), reason.Accepted)
	if s := x.certificateStatus("ACME-5"); s.Status != ledger.Good {
		t.Errorf("the countersigned certificate is %s", s.Status)
	}
	// The CA's key cannot be registered again, and its namespaces cannot be changed.
	orgs, namespaces := x.ids()
	expect(t, x.one(caBody(x.registration(orgs["acme-cells"], ca, "acme-ca", namespaces["ACME-"])), adminOne, adminTwo),
		reason.CARevoked)
	expect(t, x.one(caBody(x.registration(orgs["acme-cells"], x.caOf("acme-ca", 2, nil), "acme-ca")), adminOne,
		adminTwo), reason.CARevoked)
	expect(t, x.one(revokeCA(x, "acme-ca", 0), adminOne, adminTwo), reason.Accepted)
	if s := x.certificateStatus("ACME-1"); s.Status != ledger.Revoked {
		t.Errorf("after a bulk revocation from the first entry, the certificate is %s", s.Status)
	}
	// Other organisations' admins cannot bulk-revoke the CA, but a vote can. Bulk-revoking an organisation includes its
	// CAs.
	y := start(t, 4, plenty, nil)
	ca = y.acmeCA("acme-ca")
	expect(t, y.one(revokeCA(y, "acme-ca", 0), "other-cells/admin-1"), reason.NotAuthorised)
	expect(t, y.one(revokeCA(y, "acme-ca", 0), adminOne), reason.NotAuthorised)
	expect(t, y.one(byCA(y.issueBy(ca, "acme-ca", "ACME-1", dns, nil), ca), "device/ACME-1"), reason.Accepted)
	y.decide(y.proposal(1, revokeCA(y, "acme-ca", 0)))
	if s := y.certificateStatus("ACME-1"); s.Status != ledger.Revoked || s.Authority != ledger.ByQuorum {
		t.Errorf("by vote: %+v", s)
	}
	z := start(t, 4, plenty, nil)
	ca = z.acmeCA("acme-ca")
	expect(t, z.one(byCA(z.issueBy(ca, "acme-ca", "ACME-1", dns, nil), ca), "device/ACME-1"), reason.Accepted)
	expect(t, z.one(revokeOrganisation(z, "acme-cells", 0, withdrawn), adminOne, adminTwo), reason.Accepted)
	if s := z.certificateStatus("ACME-1"); s.Status != ledger.Revoked {
		t.Errorf("with its organisation: %+v", s)
	}
}

// TestStatusAuthorityForCAIssuedCertificates checks that the usual authorities apply. The CA's key cannot sign
// transactions.
func TestStatusAuthorityForCAIssuedCertificates(t *testing.T) {
	x := start(t, 4, plenty, nil)
	ca := x.acmeCA("acme-ca")
	index := x.one(byCA(x.issueBy(ca, "acme-ca", "ACME-1", dns, nil), ca), "device/ACME-1").LogIndex
	try := func(c ledger.StatusChange, want reason.Code, signers ...string) {
		t.Helper()
		expect(t, x.try(x.change("ACME-1", c), signers...), want)
	}
	try(on(index, ledger.Suspend, 6), reason.NotAuthenticated, "acme-ca")
	try(on(index, ledger.Suspend, 6), reason.NotAuthorised, "acme-cells/line")
	try(on(index, ledger.Suspend, 6), reason.NotAuthorised, "other-cells/admin-1")
	try(on(index, ledger.Suspend, 6), reason.Accepted, adminOne, adminTwo)
	try(on(index, ledger.Resume, 8), reason.Accepted, govA, govB, govC)
	own := onKey(ledger.Revoke, ledger.KeyCompromise)
	own.SPKI = x.c.SPKI("device/ACME-1")
	try(own, reason.Accepted, "device/ACME-1")
}

// TestChainNeedsRegistration checks that a CA can endorse certificates only once it is registered, and that it is
// registered only once.
func TestChainNeedsRegistration(t *testing.T) {
	x := start(t, 4, plenty, nil)
	ca := x.caOf("acme-ca", 1, nil)
	der := x.issueBy(ca, "acme-ca", "ACME-1", dns, nil)
	expect(t, x.try(byCA(der, ca), "device/ACME-1"), reason.IssuerNotRegistered)
	expect(t, x.one(revokeCA(x, "acme-ca", 0), adminOne, adminTwo), reason.UnknownCA)
	orgs, namespaces := x.ids()
	registration := caBody(x.registration(orgs["acme-cells"], ca, "acme-ca", namespaces["ACME-"], namespaces[dns]))
	expect(t, x.one(registration, adminOne, adminTwo), reason.Accepted)
	expect(t, x.one(registration, adminOne, adminTwo), reason.CARegistered)
	expect(t, x.one(byCA(der, ca), "device/ACME-1"), reason.Accepted)
}

func sumBy(hash crypto.Hash, b []byte) []byte {
	h := hash.New()
	h.Write(b)
	return h.Sum(nil)
}

func keyBits(t testing.TB, c *x509.Certificate) []byte {
	t.Helper()
	k, err := profile.ParseSPKI(c.RawSubjectPublicKeyInfo)
	if err != nil {
		t.Fatal(err)
	}
	return k.Raw
}

func parsed(t testing.TB, der []byte) *x509.Certificate {
	t.Helper()
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFoldRejectsTamperedCAEndorsement(t *testing.T) {
	x := start(t, 4, plenty, nil)
	ca := x.acmeCA("acme-ca")
	x.acmeCA("acme-ca-2")
	orgs, _ := x.ids()
	expect(t, x.one(byCA(x.issueBy(ca, "acme-ca", "ACME-2", dns, nil), ca), "device/ACME-2"), reason.Accepted)
	otherOwner, otherKey := orgs["other-cells"], ledger.Sum(x.c.SPKI("acme-ca-2"))
	issued := x.tx([][]byte{byCA(x.issueBy(ca, "acme-ca", "ACME-1", dns, nil), ca)}, "device/ACME-1")
	plain := x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-3", dns, 0))}, "acme-cells/line")
	mutated := func(raw []byte, mutate func(*ledger.OpEntry)) error {
		t.Helper()
		e, err := state.Execute(x.head, x.next(raw), facts)
		if err != nil || len(e.Entries) != 3 {
			t.Fatal(e, err)
		}
		entry, err := ledger.ParseEntry(e.Entries[1])
		if err != nil {
			t.Fatal(err)
		}
		mutate(entry.Op)
		e.Entries[1] = entry.Op.Encode()
		_, err = state.Fold(x.head, e.Entries)
		return err
	}
	if err := mutated(issued, func(*ledger.OpEntry) {}); err != nil {
		t.Fatal(err)
	}
	for name, mutate := range map[string]func(*ledger.Effects){
		"a line key's evidence": func(e *ledger.Effects) { e.Evidence = ledger.EvidenceLine },
		"no evidence":           func(e *ledger.Effects) { e.Evidence = 0 },
		"another possession":    func(e *ledger.Effects) { e.Possession = ledger.PossessionSelf },
		"another CA's key":      func(e *ledger.Effects) { e.Endorser = &otherKey },
		"another owner":         func(e *ledger.Effects) { e.Owner = &otherOwner },
		"no endorser":           func(e *ledger.Effects) { e.Endorser = nil },
	} {
		err := mutated(issued, func(l *ledger.OpEntry) { mutate(&l.Effects) })
		if !errors.Is(err, state.ErrBadEntries) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := mutated(plain, func(l *ledger.OpEntry) { l.Effects.Evidence = ledger.EvidenceChain }); !errors.Is(err,
		state.ErrBadEntries) {
		t.Errorf("a self-issued certificate by chain: %v", err)
	}
	// Validation refuses a repeated serial number, but forged entries can have one. To get them, execute the block on a
	// state that lacks the first certificate.
	y := start(t, 4, plenty, nil)
	if got := y.acmeCA("acme-ca"); !bytes.Equal(got, ca) {
		t.Fatal("another CA")
	}
	y.acmeCA("acme-ca-2")
	expect(t, y.device("ACME-9", "acme-cells/line"), reason.Accepted)
	twice := y.issueBy(ca, "acme-ca", "ACME-1", dns, func(c *x509.Certificate) {
		c.SerialNumber = deviceCert("ACME-2", dns).SerialNumber
	})
	raw := x.tx([][]byte{byCA(twice, ca)}, "device/ACME-1")
	y.now = x.now
	e, err := state.Execute(y.head, y.next(raw), facts)
	if err != nil || len(e.Entries) != 3 {
		t.Fatal(e, err)
	}
	b, err := state.Execute(x.head, x.next(raw), facts)
	if err != nil || len(b.Entries) != 2 || b.Results[0].Verdicts[0].Code != reason.CertIDTaken {
		t.Fatal(b, err)
	}
	if _, err := state.Fold(x.head, [][]byte{e.Entries[0], e.Entries[1], b.Entries[1]}); !errors.Is(err,
		state.ErrBadEntries) || !strings.Contains(err.Error(), "CertID") {
		t.Errorf("a CA's serial number twice: %v", err)
	}
}
