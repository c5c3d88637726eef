package ocsp

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"net/http"
	"net/url"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/reason"
)

// TestParseDelegated checks that a certificate from DelegatedResponder is accepted, and that each defect has its reason
// code.
func TestParseDelegated(t *testing.T) {
	key, ca, now := newP256(t), newCA(t, "ca"), time.Now()
	issue := func(begins, ends time.Time) []byte {
		der, err := DelegatedResponder(parseX509(t, ca.der), ca.key, &key.PublicKey, "ca-a OCSP responder", begins,
			ends, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	with := func(change func(*x509.Certificate)) []byte { return ca.delegate(t, &key.PublicKey, change) }
	for _, c := range []struct {
		name string
		der  []byte
		want reason.Code
	}{
		{"as issued", issue(now.Add(-time.Minute), now.Add(7*24*time.Hour)), reason.Accepted},
		{"with the maximum lifetime", issue(now.Add(-time.Minute), now.Add(MaxDelegation-time.Minute)),
			reason.Accepted},
		{"with a longer lifetime", issue(now.Add(-time.Minute), now.Add(MaxDelegation)), reason.DelegationTooLong},
		{"that is not yet valid", issue(now.Add(time.Minute), now.Add(time.Hour)), reason.DelegationNotNow},
		{"that has expired", issue(now.Add(-time.Hour), now.Add(-time.Minute)), reason.DelegationNotNow},
		{"rubbish", []byte("rubbish"), reason.DelegationForm},
		{"for another key", ca.delegate(t, &newP256(t).PublicKey, nil), reason.DelegationKey},
		{"without the OCSP signing usage", ca.issue(t, "x", 2, &key.PublicKey, nil), reason.DelegationForm},
		{"without ocsp-nocheck", with(func(c *x509.Certificate) { c.ExtraExtensions = nil }), reason.DelegationForm},
		{"of a CA", with(func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true }),
			reason.DelegationForm},
		{"without the digitalSignature usage",
			with(func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageKeyAgreement }), reason.DelegationForm},
		{"with an unknown critical extension", with(func(c *x509.Certificate) {
			c.ExtraExtensions = append(c.ExtraExtensions, pkix.Extension{
				Id: asn1.ObjectIdentifier{1, 2, 3, 4}, Critical: true, Value: []byte(derNull),
			})
		}), reason.DelegationForm},
	} {
		_, err := ParseDelegated(c.der, &key.PublicKey, now)
		if code, coded := reason.CodeOf(err); code != c.want || coded != (err != nil) {
			t.Errorf("a certificate %s: %v, want %v", c.name, err, c.want)
		}
	}
}

// FuzzParseDelegated checks that every refusal has a reason code, and that an accepted certificate is for the
// responder's key and short-lived.
func FuzzParseDelegated(f *testing.F) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		f.Fatal(err)
	}
	now := time.Now()
	own, err := SelfSignedResponder(key, "ca-a", now.Add(-time.Minute), now.Add(time.Hour), rand.Reader)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(own)
	f.Fuzz(func(t *testing.T, der []byte) {
		c, err := ParseDelegated(der, key.Public(), now)
		if code, coded := reason.CodeOf(err); coded != (err != nil) {
			t.Errorf("%v has the code %v", err, code)
		}
		if err == nil &&
			(c.NotAfter.Sub(c.NotBefore) > MaxDelegation || !c.PublicKey.(*ecdsa.PublicKey).Equal(key.Public())) {
			t.Errorf("accepted a certificate until %s for the key %v", c.NotAfter, c.PublicKey)
		}
	})
}

// TestDelegate checks that a new delegation replaces the previous one in the next response, and changes the entity tag.
func TestDelegate(t *testing.T) {
	source, key, ca := newLedger(t, time.Now()), newP256(t), newCA(t, "ca")
	r := responder(t, source, func(c *Config) { c.Key, c.Certificate = key, responderCertificate(t, key) })
	source.register(t, ca)
	known := ca.issue(t, "known", 100, &newP256(t).PublicKey, nil)
	id := ca.id(t, crypto.SHA256, known)
	source.statuses[indexKey(id)] = CertStatus{Known: true, State: Good}
	if _, status := reply(t, r, newRequest(t, nil, id)); status != unauthorized {
		t.Errorf("without a delegation: %v", status)
	}
	target, tag := "/"+url.QueryEscape(base64.StdEncoding.EncodeToString(newRequest(t, nil, id))), `"none"`
	for range 2 {
		given := ca.delegate(t, &key.PublicKey, nil)
		if err := r.Delegate(Issuer{Certificate: ca.der, Responder: given}); err != nil {
			t.Fatal(err)
		}
		body, _ := reply(t, r, newRequest(t, nil, id))
		got, err := second.ParseResponseForCert(body, parseX509(t, known), parseX509(t, ca.der))
		if err != nil || got.Status != second.Good || !bytes.Equal(got.Certificate.Raw, given) {
			t.Errorf("verifying with only the CA: %v", err)
		}
		resp := ask(r, "GET", target, map[string]string{"If-None-Match": tag}, nil)
		if resp.StatusCode != http.StatusOK || !bytes.Contains(readAll(t, resp), given) {
			t.Errorf("a request with the previous entity tag got %s", resp.Status)
		}
		tag = resp.Header.Get("ETag")
	}
	err := r.Delegate(Issuer{Certificate: ca.der, Responder: newCA(t, "ca").delegate(t, &key.PublicKey, nil)})
	if err == nil {
		t.Error("a delegation from another CA with the same name was accepted")
	}
}
