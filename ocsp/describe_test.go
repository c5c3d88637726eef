package ocsp

import (
	"crypto"
	"fmt"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ledger"
)

// TestDescribeStatus checks that DescribeStatus agrees with the OCSP response for the same certificate.
func TestDescribeStatus(t *testing.T) {
	source, key, now := newLedger(t, time.Now()), newP256(t), time.Now()
	delegating, silent := newCA(t, "gave"), newCA(t, "silent")
	r := responder(t, source, func(c *Config) {
		c.Key, c.Certificate, c.ExtendedRevoke = key, responderCertificate(t, key), true
		c.Issuers = []Issuer{{Certificate: delegating.der, Responder: delegating.delegate(t, &key.PublicKey, nil)}}
		c.Now = func() time.Time { return now }
	})
	source.register(t, delegating, silent)
	type asked struct {
		der  []byte
		id   CertID
		want string
	}
	var all []asked
	for i, status := range []CertStatus{
		{},
		{Known: true, State: Good},
		{Known: true, State: Suspended, At: now},
		{Known: true, State: Revoked, At: now, Reason: 1},
	} {
		own := device(t, "device", int64(i+1))
		all = append(all, asked{own, certID(t, crypto.SHA256, own),
			[]string{"unknown", "good", "revoked, certificateHold", "revoked, keyCompromise"}[i]})
		for _, ca := range []*testCA{delegating, silent} {
			der := ca.issue(t, "issued", int64(i+1), &newP256(t).PublicKey, nil)
			want := all[len(all)-1].want
			switch {
			case ca == silent:
				want = "unauthorized"
			case !status.Known:
				want = "revoked, certificateHold" // the extended definition of revoked, RFC 6960 section 2.2
			}
			all = append(all, asked{der, ca.id(t, crypto.SHA256, der), want})
		}
		for _, x := range all[len(all)-3:] {
			source.statuses[indexKey(x.id)] = status
		}
	}
	source.version++
	for _, late := range []bool{false, true} {
		if late {
			now = now.Add(time.Hour)
		}
		for i, x := range all {
			if late {
				x.want = "tryLater"
			}
			logged, err := r.DescribeStatus(t.Context(), x.der)
			if answered := answeredWord(t, r, x.id); err != nil || logged != x.want || logged != answered {
				t.Errorf("certificate %d, stale: %v: described as %q (%v), answered as %q, want %q",
					i, late, logged, err, answered, x.want)
			}
		}
	}
	if logged, err := r.DescribeStatus(t.Context(), []byte("no certificate")); logged != "unknown" || err != nil {
		t.Errorf("for a malformed certificate: %q, %v", logged, err)
	}
	now = now.Add(-time.Hour)
	source.failRead = errBroken
	if logged, err := r.DescribeStatus(t.Context(), all[0].der); err == nil {
		t.Errorf("an unreadable status is described as %q", logged)
	}
}

// TestDescribeStatusAfterRollover uses CAs with the same name and different keys, which reuse a serial number.
func TestDescribeStatusAfterRollover(t *testing.T) {
	source, key := newLedger(t, time.Now()), newP256(t)
	cas := []*testCA{newCA(t, "one name"), newCA(t, "one name"), newCA(t, "one name")}
	r := responder(t, source, func(c *Config) {
		c.Key, c.Certificate = key, responderCertificate(t, key)
		for _, ca := range cas {
			c.Issuers = append(c.Issuers, Issuer{Certificate: ca.der, Responder: ca.delegate(t, &key.PublicKey, nil)})
		}
	})
	source.register(t, cas...)
	for i, status := range []CertStatus{
		{Known: true, State: Good},
		{Known: true, State: Revoked, At: time.Now(), Reason: 1},
		{},
	} {
		der := cas[i].issue(t, "issued", 1, &newP256(t).PublicKey, nil)
		id := cas[i].id(t, crypto.SHA256, der)
		source.statuses[indexKey(id)] = status
		source.version++
		logged, err := r.DescribeStatus(t.Context(), der)
		if answered := answeredWord(t, r, id); err != nil || logged != answered {
			t.Errorf("key %d: described as %q (%v), answered as %q", i, logged, err, answered)
		}
	}
}

// answeredWord sends an OCSP request, and returns the status in the words of DescribeStatus.
func answeredWord(t *testing.T, r *Responder, id CertID) string {
	t.Helper()
	body, status := reply(t, r, newRequest(t, nil, id))
	if status != successful {
		return status.String()
	}
	got, err := second.ParseResponse(body, nil)
	if err != nil {
		t.Fatal(err)
	}
	switch got.Status {
	case second.Good:
		return "good"
	case second.Revoked:
		return fmt.Sprintf("revoked, %s", ledger.ReasonName(uint64(got.RevocationReason)))
	}
	return "unknown"
}
