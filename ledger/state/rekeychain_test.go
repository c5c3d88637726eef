package state_test

import (
	"crypto/x509"
	"errors"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// startWithCA returns a chain on which a CA of acme-cells has issued ACME-1's first certificate, which is published.
func startWithCA(t *testing.T) (*chain, []byte) {
	t.Helper()
	x := start(t, 4, plenty, nil)
	ca := x.acmeCA("acme-ca")
	expect(t, x.one(byCA(x.issueBy(ca, "acme-ca", "ACME-1", dns, nil), ca), "device/ACME-1"), reason.Accepted)
	return x, ca
}

// issueNextKey returns a CA-issued certificate for ACME-1 with the key device/ACME-1b.
func (x *chain) issueNextKey(ca []byte, key string, change func(*x509.Certificate)) []byte {
	return x.issueBy(ca, key, "ACME-1b", dns, func(c *x509.Certificate) {
		c.Subject.SerialNumber = "ACME-1"
		if change != nil {
			change(c)
		}
	})
}

// byChain returns a rekey of ACME-1 to a CA-issued certificate for device/ACME-1b, which the old key signs.
func (x *chain) byChain(der, ca []byte) *ledger.Rekey {
	r, id := x.rekey("ACME-1", "ACME-1b"), ledger.Sum(ca)
	r.Certificate, r.CA = der, &id
	return r
}

// TestRekeyByChain checks that a device can change its key with a certificate from its owner's CA. Only the old key
// needs to sign.
func TestRekeyByChain(t *testing.T) {
	x, ca := startWithCA(t)
	first := x.certificateStatus("ACME-1")
	der := x.issueNextKey(ca, "acme-ca", nil)
	v := x.step(x.byChain(der, ca), "ACME-1", "device/ACME-1")
	expect(t, v, reason.Accepted)
	entry, err := ledger.ParseEntry(x.all[v.LogIndex])
	if err != nil {
		t.Fatal(err)
	}
	e := entry.Op.Effects
	if e.Evidence != ledger.EvidenceChain || e.Possession != ledger.PossessionProof || e.Authority != ledger.BySelf ||
		*e.Endorser != ledger.Sum(x.c.SPKI("acme-ca")) || *e.Owner != x.org("acme-cells") || len(e.Namespaces) != 2 {
		t.Errorf("effects %+v", e)
	}
	read, err := profile.ParseIssued(der)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if x.status(first.LogIndex) != ledger.Revoked || x.status(v.LogIndex) != ledger.Good {
			t.Errorf("the old one is %s, the new one %s", x.status(first.LogIndex), x.status(v.LogIndex))
		}
		// Standard OCSP clients find both certificates by the CA's name and key.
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
		x.reload()
	}
	// Bulk-revoking the CA revokes the new certificate. The admins can then give the device a self-signed one.
	revocation := x.one(revokeCA(x, "acme-ca", v.LogIndex), adminOne, adminTwo)
	expect(t, revocation, reason.Accepted)
	if x.status(v.LogIndex) != ledger.Revoked {
		t.Errorf("the CA is bulk-revoked, but the certificate is %s", x.status(v.LogIndex))
	}
	back := x.rekey("ACME-1b", "ACME-1c")
	expect(t, x.step(back, "ACME-1b", "device/ACME-1b acme-cells/line", acme), reason.Accepted)
}

// TestRekeyByChainRefusals violates each requirement for a rekey to a CA-issued certificate in turn.
func TestRekeyByChainRefusals(t *testing.T) {
	const self = "device/ACME-1"
	plain := func(x *chain, ca []byte) *ledger.Rekey { return x.byChain(x.issueNextKey(ca, "acme-ca", nil), ca) }
	with := func(change func(*x509.Certificate)) func(*chain, []byte) *ledger.Rekey {
		return func(x *chain, ca []byte) *ledger.Rekey { return x.byChain(x.issueNextKey(ca, "acme-ca", change), ca) }
	}
	cut := func(x *chain) { expect(x.t, x.one(revokeCA(x, "acme-ca", 9999), adminOne, adminTwo), reason.Accepted) }
	for name, tc := range map[string]struct {
		step    func(x *chain, ca []byte) *ledger.Rekey
		signers string
		want    reason.Code
	}{
		"accepted": {plain, self, reason.Accepted},
		"by the owner's admins": {func(x *chain, ca []byte) *ledger.Rekey {
			return byOwnerAlone(plain(x, ca))
		}, acme, reason.Accepted},
		"by another organisation's admins": {func(x *chain, ca []byte) *ledger.Rekey {
			return byOwnerAlone(plain(x, ca))
		}, reseller, reason.NotAuthorised},
		"by a line key alone": {func(x *chain, ca []byte) *ledger.Rekey {
			return byOwnerAlone(plain(x, ca))
		}, "acme-cells/line", reason.NotAuthorised},
		"an unregistered CA": {func(x *chain, ca []byte) *ledger.Rekey {
			return x.byChain(x.issueNextKey(ca, "acme-ca", nil), []byte("none"))
		}, self, reason.IssuerNotRegistered},
		"no CA named": {func(x *chain, ca []byte) *ledger.Rekey { r := plain(x, ca); r.CA = nil; return r },
			self + " acme-cells/line", reason.IssuerNotSubject},
		"a CA named for a self-signed certificate": {func(x *chain, ca []byte) *ledger.Rekey {
			r := x.rekey("ACME-1", "ACME-1b")
			id := ledger.Sum(ca)
			r.CA = &id
			return r
		}, self, reason.IssuerIsSubject},
		"one bit changed": {func(x *chain, ca []byte) *ledger.Rekey {
			return x.byChain(withBadSignature(x.issueNextKey(ca, "acme-ca", nil)), ca)
		}, self, reason.IssuerSignature},
		"another device's serial": {with(func(c *x509.Certificate) { c.Subject.SerialNumber = "ACME-2" }), self,
			reason.RekeyOfAnotherDevice},
		"a foreign name": {with(func(c *x509.Certificate) { c.DNSNames = []string{"x." + other} }), self,
			reason.NameNotOwned},
		"a serial number again": {with(func(c *x509.Certificate) {
			c.SerialNumber = deviceCert("ACME-1", dns).SerialNumber
		}), self, reason.CertIDTaken},
		"no proof of the new key": {func(x *chain, ca []byte) *ledger.Rekey {
			r := plain(x, ca)
			r.Proof = slices.Clone(r.Proof)
			r.Proof[9] ^= 1
			return r
		}, self, reason.PossessionProof},
		"another organisation's CA": {func(x *chain, ca []byte) *ledger.Rekey {
			orgs, namespaces := x.ids()
			foreign := x.caOf("other-ca", 7, nil)
			expect(x.t, x.one(caBody(x.registration(orgs["other-cells"], foreign, "other-ca", namespaces[other])),
				reseller), reason.Accepted)
			return x.byChain(x.issueNextKey(foreign, "other-ca", nil), foreign)
		}, self, reason.CAOfAnotherOwner},
		"the CA is bulk-revoked": {func(x *chain, ca []byte) *ledger.Rekey { cut(x); return plain(x, ca) },
			self, reason.Countersignature},
		"the CA is bulk-revoked, and admins": {func(x *chain, ca []byte) *ledger.Rekey { cut(x); return plain(x, ca) },
			self + " " + acme, reason.Accepted},
	} {
		t.Run(name, func(t *testing.T) {
			x, ca := startWithCA(t)
			expect(t, x.step(tc.step(x, ca), "ACME-1", tc.signers), tc.want)
		})
	}
}

func TestFoldRejectsTamperedRekeyEndorsement(t *testing.T) {
	x, ca := startWithCA(t)
	e, err := state.Execute(x.head,
		x.next(x.tx([][]byte{x.body(x.byChain(x.issueNextKey(ca, "acme-ca", nil), ca), "ACME-1")}, "device/ACME-1")),
		facts)
	if err != nil || e.Results[0].Verdicts[0].Code != reason.Accepted {
		t.Fatal(err, e.Results)
	}
	for what, mutate := range map[string]func(*ledger.Effects){
		"by a line key":    func(e *ledger.Effects) { e.Evidence = ledger.EvidenceLine },
		"by the owner":     func(e *ledger.Effects) { e.Evidence, e.Endorser = ledger.EvidenceOwner, nil },
		"another endorser": func(e *ledger.Effects) { e.Endorser = &ledger.Hash{1} },
		"other possession": func(e *ledger.Effects) { e.Possession = ledger.PossessionRequest },
		"no endorser":      func(e *ledger.Effects) { e.Endorser = nil },
	} {
		entries := slices.Clone(e.Entries)
		entry, err := ledger.ParseEntry(entries[1])
		if err != nil {
			t.Fatal(err)
		}
		mutate(&entry.Op.Effects)
		entries[1] = entry.Op.Encode()
		if _, err := state.Fold(x.head, entries); !errors.Is(err, state.ErrBadEntries) {
			t.Errorf("%s: folds: %v", what, err)
		}
	}
}
