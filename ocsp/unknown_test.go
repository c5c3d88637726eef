package ocsp

import (
	"bytes"
	"crypto"
	"fmt"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"
)

// TestUnknownAnswersDoNotRunOut checks that no flood turns the answer unknown into tryLater, which some clients accept.
func TestUnknownAnswersDoNotRunOut(t *testing.T) {
	s := newTestResponder(t, nil)
	request := newRequest(t, nil, repeat(certID(t, crypto.SHA1, device(t, "e", 2)), 100)...)
	for i := range 200 {
		from := fmt.Sprintf("192.0.2.%d:1", i%8)
		if _, status := replyTo(t, s.Responder, from, request); status != successful {
			t.Fatalf("request %d, from %s, got %v", i, from, status)
		}
	}
}

// TestExtendedRevoke checks that the option reports a registered CA's unpublished certificates as revoked, as RFC 6960
// allows, and affects no others.
func TestExtendedRevoke(t *testing.T) {
	ca := newCA(t, "ca")
	for _, extended := range []bool{false, true} {
		s := newTestResponder(t, func(c *Config) {
			c.ExtendedRevoke = extended
			c.Issuers = []Issuer{{Certificate: ca.der, Responder: ca.delegate(t, c.Key.Public(), nil)}}
		})
		s.now = time.Now()
		s.source.fresh = s.now.Add(-time.Minute)
		never := ca.issue(t, "never", 9, newP256(t).Public(), nil)
		published := ca.issue(t, "published", 10, newP256(t).Public(), nil)
		s.source.statuses[indexKey(ca.id(t, crypto.SHA1, published))] = CertStatus{Known: true, State: Good}
		for _, c := range []struct {
			name    string
			id      CertID
			non     bool // non-issued
			unknown bool
		}{
			{"a registered CA's", ca.id(t, crypto.SHA1, never), true, true},
			{"published", ca.id(t, crypto.SHA1, published), false, false},
			{"an unregistered issuer", certID(t, crypto.SHA1, device(t, "d", 1)), false, true},
		} {
			got, body, _ := s.signed(t, newRequest(t, nil, c.id))
			revoked := extended && c.non
			want := second.Good
			switch {
			case revoked:
				want = second.Revoked
			case c.unknown:
				want = second.Unknown
			}
			if got.Status != want ||
				revoked && (got.RevocationReason != second.CertificateHold || !got.RevokedAt.Equal(time.Unix(0, 0))) {
				t.Errorf("extended %v, %s: status %d reason %d at %v",
					extended, c.name, got.Status, got.RevocationReason, got.RevokedAt)
			}
			if bytes.Contains(body, []byte(oidExtendedRevoke)) != revoked {
				t.Errorf("extended %v, %s: the extension is wrongly present or absent", extended, c.name)
			}
			if c.unknown && got.NextUpdate.After(s.now.Add(time.Minute)) {
				t.Errorf("extended %v, %s: valid until %v", extended, c.name, got.NextUpdate)
			}
		}
	}
}

// TestArchiveCutoff checks that responses for published certificates have the archive cutoff extension, and that others
// do not.
func TestArchiveCutoff(t *testing.T) {
	genesis := time.Date(2020, 2, 3, 4, 5, 6, 700_000_000, time.UTC)
	s := newTestResponder(t, func(c *Config) { c.ArchiveCutoff = genesis })
	cert := device(t, "d", 1)
	s.source.publish(cert, CertStatus{Known: true, State: Revoked, At: genesis, Reason: 5})
	id := certID(t, crypto.SHA1, cert)
	for range 2 { // once signed, and once cached
		got, _, _ := s.signed(t, newRequest(t, nil, id))
		if len(got.Extensions) != 1 || got.Extensions[0].Id.String() != "1.3.6.1.5.5.7.48.1.6" ||
			got.Extensions[0].Critical ||
			string(got.Extensions[0].Value) != "\x18\x0f20200203040506Z" {
			t.Errorf("extensions %v", got.Extensions)
		}
	}
	got, _, _ := s.signed(t, newRequest(t, nil, certID(t, crypto.SHA1, device(t, "e", 2))))
	if len(got.Extensions) != 0 {
		t.Errorf("the response for an unknown certificate has %v", got.Extensions)
	}
}
