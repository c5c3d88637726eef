package ocsp

import (
	"bytes"
	"crypto"
	"net/netip"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"
)

// TestUnknownLimited checks that one client's requests for unknown certificates are rate-limited with tryLater, and
// that published ones are always answered.
func TestUnknownLimited(t *testing.T) {
	s := newTestResponder(t, func(c *Config) { c.UnknownRate = 8 })
	cert := device(t, "d", 1)
	s.source.publish(cert, CertStatus{Known: true, State: Good})
	known, unknown := certID(t, crypto.SHA1, cert), certID(t, crypto.SHA1, device(t, "e", 2))
	expect := func(allowed int) {
		t.Helper()
		for i := range allowed + 3 {
			want := successful
			if i >= allowed {
				want = tryLater
			}
			before := s.key.n.Load()
			_, status := reply(t, s.Responder, newRequest(t, nil, unknown))
			if status != want || status == tryLater && s.key.n.Load() != before {
				t.Errorf("unknown %d of %d: %v, want %v; %d signatures",
					i, allowed, status, want, s.key.n.Load()-before)
			}
		}
		if _, status := reply(t, s.Responder, newRequest(t, []byte("n"), known)); status != successful {
			t.Errorf("known: %v", status)
		}
	}
	expect(20)
	s.now = s.now.Add(1500 * time.Millisecond)
	expect(3)
	s.now = s.now.Add(-time.Hour) // setting the clock back earns no tokens
	s.source.fresh = s.now
	expect(0)
	s.now = s.now.Add(2 * time.Hour)
	s.source.fresh = s.now
	expect(20)
	// Each unknown certificate in a request counts.
	s.now = s.now.Add(time.Minute)
	_, status := reply(t, s.Responder, newRequest(t, nil, append(repeat(unknown, 21), known)...))
	if status != tryLater {
		t.Errorf("21 at once: %v", status)
	}
}

// TestUnknownShares checks that one client gets a quarter of the responses for unknown certificates, from any port or
// address in its network. Other clients get the rest.
func TestUnknownShares(t *testing.T) {
	unknown := newRequest(t, nil, certID(t, crypto.SHA1, device(t, "e", 2)))
	s := newTestResponder(t, func(c *Config) { c.UnknownRate = 8 })
	for _, c := range []struct {
		remote string
		want   int
	}{
		{"192.0.2.1:1000", 20}, {"192.0.2.1:1001", 0}, {"[::ffff:192.0.2.1]:1", 0},
		{"[2001:db8::1]:1", 20}, {"[2001:db8::ffff:1]:1", 0}, {"192.0.2.2:1", 20}, {"[2001:db8:1::1]:1", 20},
		{"192.0.2.3:1", 0}, // the total limit is reached
	} {
		got := 0
		for range 100 {
			if _, status := replyTo(t, s.Responder, c.remote, unknown); status == successful {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: %d answers, want %d", c.remote, got, c.want)
		}
	}
}

// TestRelayedShares checks that labels divide a relay's share, and neither enlarge it nor reach another relay's.
func TestRelayedShares(t *testing.T) {
	const relay, other = "192.0.2.1:1", "192.0.2.2:1"
	l := newRateLimiter(8, 0.25)
	now := time.Now()
	for _, c := range []struct {
		from sender
		want int
	}{
		{sender{other, "a"}, 5},
		{sender{relay, "a"}, 5}, {sender{relay, "a"}, 0},
		{sender{relay, "b"}, 5}, {sender{relay, ""}, 10}, {sender{relay, "c"}, 0},
		{sender{other, "c"}, 5},
	} {
		got := 0
		for range 100 {
			if l.take(c.from, now) {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%v: %d answers, want %d", c.from, got, c.want)
		}
	}
	if !newRateLimiter(1, 0.25).take(sender{relay, "a"}, now) {
		t.Error("at the lowest rate, a relay's client gets no answer")
	}
}

// TestLimitForgets checks that the limiter forgets clients once their state no longer matters.
func TestLimitForgets(t *testing.T) {
	l := newRateLimiter(1<<20, 0.25)
	for i := range 100_000 {
		remote := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 1)
		if !l.take(sender{remote: remote.String()}, time.Unix(0, int64(i)*int64(10*time.Millisecond))) {
			t.Fatal(i)
		}
	}
	if len(l.clients) > 2*limitClients { // 1,000 clients are active in any ten seconds
		t.Errorf("%d clients are remembered", len(l.clients))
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
