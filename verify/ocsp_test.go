package verify_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// TestOCSPSigner checks that an answer is attributed to a member only if its responder key, in a proved member set,
// signed exactly these bytes.
func TestOCSPSigner(t *testing.T) {
	w := newTLSWorld(t)
	der, e := w.certs["ACME-1"], w.proofs("ACME-1")
	pub, status, err := e.Verify(w.c.Policy(), der, time.Unix(asOf, 0), time.Hour, nil)
	testkit.Check(t, err)
	document := ledger.Encode(w.c.Set)
	set, err := status.Members(document)
	testkit.Check(t, err)
	if pub.LogIndex != w.indexOf["ACME-1"] {
		t.Errorf("published at entry %d", pub.LogIndex)
	}
	for name, want := range map[string]string{
		"ca-a/responder":  "ca-a",
		"ca-d/responder":  "ca-d",
		"ca-a/governance": "",
		"ca-a/cosigning":  "",
		"device/ACME-1":   "",
	} {
		a, err := verify.ParseOCSP(answer(t, w.c.Key(name), der, ocsp.Good, e), der, nil)
		testkit.Check(t, err)
		m, err := a.Signer(set)
		if got := code(err); want == "" && got != reason.NotAResponder || want != "" && (err != nil || m.Name != want) {
			t.Errorf("signed by %s: %+v, %v", name, m, err)
		}
	}
	raw := answer(t, w.c.Key("ca-a/responder"), der, ocsp.Good, verify.Evidence{})
	for i := range bytes.LastIndex(raw, []byte{0xa0, 0x82}) { // up to the certificates, which are ignored
		mutated := bytes.Clone(raw)
		mutated[i] ^= 1
		a, err := verify.ParseOCSP(mutated, der, nil)
		if err != nil {
			continue
		}
		if _, err := a.Signer(set); err == nil {
			t.Errorf("the signature verifies although octet %d changed", i)
		}
	}
	if _, err := status.Members(append(document, 0)); code(err) != reason.BadMemberSet {
		t.Errorf("another document: %v", err)
	}
	more := *w.c.Set
	more.Quorum = 4
	if _, err := status.Members(ledger.Encode(more)); code(err) != reason.BadMemberSet {
		t.Errorf("another set: %v", err)
	}
}

// TestParseOCSP checks that the parser returns the responder's status unchanged, and rejects malformed answers.
func TestParseOCSP(t *testing.T) {
	w := newTLSWorld(t)
	der, key := w.certs["ACME-1"], w.c.Key("ca-a/responder")
	for state, want := range map[ocsp.State]verify.OCSPStatus{
		ocsp.Good:      verify.OCSPGood,
		ocsp.Suspended: verify.OCSPRevoked,
		ocsp.Revoked:   verify.OCSPRevoked,
		0:              verify.OCSPUnknown,
	} {
		a, err := verify.ParseOCSP(answer(t, key, der, state, verify.Evidence{}), der, nil)
		testkit.Check(t, err)
		if a.Reported != want || a.ThisUpdate.Unix() != asOf || a.Receipt != nil || a.Status != nil {
			t.Errorf("%d: %+v", state, a)
		}
	}
	good := answer(t, key, der, ocsp.Good, w.proofs("ACME-1"))
	for name, raw := range map[string][]byte{
		"nothing":                 nil,
		"more":                    append(bytes.Clone(good), 0),
		"cut":                     good[:len(good)-1],
		"too long":                make([]byte, verify.MaxOCSPAnswer+1),
		"an error with an answer": append([]byte{0x30, 5, 0x0a, 1, 3}, 5, 0),
	} {
		if _, err := verify.ParseOCSP(raw, der, nil); code(err) != reason.BadOCSPAnswer {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := verify.ParseOCSP(good, []byte("none"), nil); code(err) != reason.BadCertificateFile {
		t.Errorf("no certificate: %v", err)
	}
}

// FuzzParseOCSP checks that the parser never panics, and that every error has a reason code.
func FuzzParseOCSP(f *testing.F) {
	w := newWorld(f, 4)
	der := w.device("ACME-1", time.Time{})
	key := w.c.Key("ca-a/responder")
	f.Add(answer(f, key, der, ocsp.Good, verify.Evidence{}))
	f.Add(answer(f, key, der, ocsp.Revoked, verify.Evidence{}))
	f.Add(answer(f, key, der, 0, verify.Evidence{}))
	f.Add([]byte{0x30, 3, 0x0a, 1, 6})
	f.Fuzz(func(t *testing.T, raw []byte) {
		a, err := verify.ParseOCSP(raw, der, nil)
		if err == nil && (a.Reported < verify.OCSPGood || a.Reported > verify.OCSPUnknown) {
			t.Errorf("%+v", a)
		}
		if _, ok := reason.CodeOf(err); err != nil && !ok {
			t.Errorf("an error without a reason: %v", err)
		}
	})
}
