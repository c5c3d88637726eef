package ocsp

import (
	"bytes"
	"crypto"
	"crypto/sha256"
	"encoding/base64"
	"io"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"
)

// countingSigner is a key that counts its signatures.
type countingSigner struct {
	crypto.Signer
	n atomic.Int64
}

func (c *countingSigner) Sign(rand io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	c.n.Add(1)
	return c.Signer.Sign(rand, digest, opts)
}

// testResponder is a responder with a counting key and a clock that the test sets.
type testResponder struct {
	*Responder
	source *fakeLedger
	key    *countingSigner
	now    time.Time
}

func newTestResponder(t *testing.T, change func(*Config)) *testResponder {
	t.Helper()
	s := &testResponder{key: &countingSigner{Signer: newP256(t)}, now: time.Date(2026, 11, 24, 12, 0, 0, 0, time.UTC)}
	s.source = newLedger(t, s.now.Add(-10*time.Second))
	s.Responder = responder(t, s.source, func(c *Config) {
		c.Key, c.Certificate = s.key, responderCertificate(t, s.key.Signer)
		c.Now = func() time.Time { return s.now }
		if change != nil {
			change(c)
		}
	})
	return s
}

// signed sends a request, and returns the parsed response, its bytes, and the number of signatures that it cost.
func (s *testResponder) signed(t *testing.T, request []byte) (*second.Response, []byte, int64) {
	t.Helper()
	before := s.key.n.Load()
	body, status := reply(t, s.Responder, request)
	if status != successful {
		t.Fatal(status)
	}
	got, err := second.ParseResponse(body, nil)
	if err != nil {
		t.Fatal(err)
	}
	return got, body, s.key.n.Load() - before
}

// TestRevocationTimeIsCappedAtThisUpdate checks that a new suspension is reported as of five minutes before thisUpdate,
// in new, cached and nonce responses. Once a quorum has attested to a later time, the real time is reported.
func TestRevocationTimeIsCappedAtThisUpdate(t *testing.T) {
	s := newTestResponder(t, nil)
	cert, since := device(t, "d", 1), s.now.Add(time.Minute)
	s.source.publish(cert, CertStatus{Known: true, State: Suspended, At: since})
	id := certID(t, crypto.SHA1, cert)
	common, own := newRequest(t, nil, id), newRequest(t, []byte("nonce"), id)
	expect := func(request []byte, want time.Time, signatures int64) {
		t.Helper()
		got, body, n := s.signed(t, request)
		if got.Status != second.Revoked || !got.RevokedAt.Equal(want) || n != signatures {
			t.Errorf("status %d since %v, want %v; thisUpdate %v; %d signatures",
				got.Status, got.RevokedAt, want, got.ThisUpdate, n)
		}
		if _, err := second.ParseResponse(body, s.own[0]); err != nil {
			t.Errorf("verifying the signature: %v", err)
		}
	}
	fresh := s.source.fresh
	slow := fresh.Add(-5 * time.Minute)
	expect(common, slow, 1)
	s.source.fresh = fresh.Add(5 * time.Second) // too little to justify a new signature
	expect(common, slow, 0)
	expect(own, slow.Add(5*time.Second), 1)
	s.now = s.now.Add(10 * time.Minute)
	s.source.fresh = s.now
	expect(common, since, 1)
	expect(common, since, 0)
	expect(own, since, 1)
}

// TestSignedOnce checks that a response is signed once per CertID and status. It is reused for GET and POST until the
// status changes or a third of its validity has passed.
func TestSignedOnce(t *testing.T) {
	s := newTestResponder(t, nil)
	cert := device(t, "d", 1)
	s.source.publish(cert, CertStatus{Known: true, State: Good})
	request := newRequest(t, nil, certID(t, crypto.SHA1, cert))
	first, body, n := s.signed(t, request)
	if n != 1 || first.Status != second.Good {
		t.Fatalf("%d signatures, status %d", n, first.Status)
	}
	s.source.takeCalls()

	// A repeated request gets the same bytes, and reads only the freshness.
	target := "/" + url.QueryEscape(base64.StdEncoding.EncodeToString(request))
	for i := range 3 {
		s.now = s.now.Add(time.Second)
		get := readAll(t, ask(s, "GET", target, nil, nil))
		post := readAll(t,
			ask(s, "POST", "/", map[string]string{"Content-Type": requestType}, bytes.NewReader(request)))
		if !bytes.Equal(get, body) || !bytes.Equal(post, body) {
			t.Errorf("request %d got different bytes", i)
		}
	}
	if calls := s.source.takeCalls(); s.key.n.Load() != 1 || len(calls) != 6 {
		t.Errorf("%d signatures; calls %v", s.key.n.Load(), calls)
	}

	// After an unrelated block, the status is read once, and nothing is signed.
	s.source.publish(device(t, "e", 2), CertStatus{Known: true, State: Good})
	for range 2 {
		if _, again, n := s.signed(t, request); n != 0 || !bytes.Equal(again, body) {
			t.Errorf("after an unrelated block: %d signatures", n)
		}
	}
	if calls := s.source.takeCalls(); len(calls) != 3 {
		t.Errorf("after an unrelated block: calls %v", calls)
	}

	// Each change of the status is reported at once, and signed once.
	at := s.now.Add(-time.Minute)
	for i, c := range []struct {
		source         CertStatus
		status, reason int
	}{
		{CertStatus{Known: true, State: Suspended, At: at}, second.Revoked, second.CertificateHold},
		{CertStatus{Known: true, State: Good}, second.Good, 0},
		{CertStatus{Known: true, State: Revoked, At: at}, second.Revoked, 0},
		{CertStatus{Known: true, State: Revoked, At: at.Add(time.Second)}, second.Revoked, 0},
		{CertStatus{Known: true, State: Revoked, At: at, Reason: 1}, second.Revoked, second.KeyCompromise},
	} {
		s.source.publish(cert, c.source)
		for _, want := range []int64{1, 0} {
			got, _, n := s.signed(t, request)
			if n != want || got.Status != c.status || got.RevocationReason != c.reason {
				t.Errorf("change %d: %d signatures, want %d; status %d, reason %d",
					i, n, want, got.Status, got.RevocationReason)
			}
		}
	}

	// As the state advances, the response is reused for a third of its validity, and then signed with the newest time.
	begin := s.source.fresh
	for _, c := range []struct {
		age   time.Duration // the response's age
		fresh time.Duration // how far the state has advanced since it was signed
		want  int64
	}{
		{time.Minute, 30 * time.Second, 0},
		{5*time.Minute - time.Second, 4 * time.Minute, 0},
		{5 * time.Minute, 0, 0}, // the state has not advanced
		{14 * time.Minute, 0, 0},
		{5 * time.Minute, time.Minute, 1},
	} {
		s.now, s.source.fresh = begin.Add(c.age), begin.Add(c.fresh)
		got, _, n := s.signed(t, request)
		want := begin
		if c.want == 1 {
			want = s.source.fresh
		}
		if n != c.want || !got.ThisUpdate.Equal(want) || !s.now.Before(got.NextUpdate) {
			t.Errorf("age %v, fresh since %v: %d signatures, this %v next %v",
				c.age, c.fresh, n, got.ThisUpdate, got.NextUpdate)
		}
	}
}

// TestCachedAnswerNeedsFreshState checks that a cached response is not served if the state is stale or the source
// fails, even before its nextUpdate.
func TestCachedAnswerNeedsFreshState(t *testing.T) {
	s := newTestResponder(t, nil)
	cert := device(t, "d", 1)
	s.source.publish(cert, CertStatus{Known: true, State: Good})
	request := newRequest(t, nil, certID(t, crypto.SHA1, cert))
	expect := func(want responseStatus) {
		t.Helper()
		if _, status := reply(t, s.Responder, request); status != want {
			t.Errorf("%v, want %v", status, want)
		}
	}
	expect(successful)
	fresh := s.source.fresh
	s.source.fresh = fresh.Add(-16 * time.Minute)
	expect(tryLater)
	s.source.fresh = fresh.Add(10 * time.Minute) // ahead of this node's clock
	expect(tryLater)
	s.source.fresh = fresh
	expect(successful)
	s.source.failFresh = errBroken
	expect(internalError)
	s.source.failFresh, s.source.failRead = nil, errBroken
	expect(successful) // no status is read
	s.source.version++
	expect(internalError)
	s.source.failRead = nil
	expect(successful)
}

// TestSignedEachTime checks that responses with a nonce, with proofs, for several certificates or for an unknown one
// are not cached.
func TestSignedEachTime(t *testing.T) {
	s := newTestResponder(t, nil)
	cert := device(t, "d", 1)
	s.source.publish(cert, CertStatus{Known: true, State: Good, LogIndex: 4})
	s.source.proofs = map[uint64]Proofs{4: {State: Good}}
	id := certID(t, crypto.SHA256, cert)
	proofs, err := NewProofsRequest(nil, id)
	if err != nil {
		t.Fatal(err)
	}
	for name, request := range map[string][]byte{
		"nonce":   newRequest(t, []byte("n"), id),
		"two":     newRequest(t, nil, id, id),
		"unknown": newRequest(t, nil, certID(t, crypto.SHA256, device(t, "e", 2))),
		"proofs":  proofs.Raw,
	} {
		for range 2 {
			before := s.key.n.Load()
			if _, status := reply(t, s.Responder, request); status != successful || s.key.n.Load() != before+1 {
				t.Errorf("%s: %v, %d signatures", name, status, s.key.n.Load()-before)
			}
		}
	}
	// A request with a nonce does not get the cached response.
	if _, _, n := s.signed(t, newRequest(t, nil, id)); n != 1 {
		t.Errorf("%d signatures", n)
	}
	if _, body, n := s.signed(t, newRequest(t, []byte("mine"), id)); n != 1 || !bytes.Contains(body, []byte("mine")) {
		t.Errorf("%d signatures, or the nonce is missing", n)
	}
}

// TestConcurrentRequestsShareOneSignature checks that concurrent requests for one certificate cost one signature.
func TestConcurrentRequestsShareOneSignature(t *testing.T) {
	s := newTestResponder(t, nil)
	cert := device(t, "d", 1)
	s.source.publish(cert, CertStatus{Known: true, State: Good})
	request := newRequest(t, nil, certID(t, crypto.SHA1, cert))
	var wg sync.WaitGroup
	for range 50 {
		wg.Go(func() {
			if _, err := s.answer(t.Context(), request); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := s.key.n.Load(); n != 1 {
		t.Errorf("%d signatures", n)
	}
}

// TestCachedAnswerForEveryKeyType checks that a cached response is byte-identical for every key type and signature
// length.
func TestCachedAnswerForEveryKeyType(t *testing.T) {
	for name, key := range keys(t) {
		s := newTestResponder(t, func(c *Config) { c.Key, c.Certificate = key, responderCertificate(t, key) })
		at := s.now.Add(-time.Hour)
		for i, status := range []CertStatus{
			{Known: true, State: Good, LogIndex: 1},
			{Known: true, State: Suspended, At: at, LogIndex: 2},
			{Known: true, State: Revoked, At: at, Reason: 1, LogIndex: 1 << 40},
			{Known: true, State: Revoked, At: time.Time{}, LogIndex: 4},
		} {
			cert := device(t, "d", int64(i+1))
			s.source.publish(cert, status)
			request := newRequest(t, nil, certID(t, crypto.SHA384, cert))
			first, status := reply(t, s.Responder, request)
			if status != successful {
				t.Fatal(status)
			}
			s.now = s.now.Add(time.Second)
			again, _ := reply(t, s.Responder, request)
			s.source.version++
			later, _ := reply(t, s.Responder, request)
			if !bytes.Equal(first, again) || !bytes.Equal(first, later) {
				t.Errorf("%s, status %d: the response was signed again", name, i)
			}
		}
	}
}

// TestAnswerCacheIsBounded checks that the cache never keeps more answers than its limit.
func TestAnswerCacheIsBounded(t *testing.T) {
	s := newTestResponder(t, func(c *Config) { c.Answers = 128 })
	cert := device(t, "d", 1)
	for i := range 1000 {
		id := certID(t, crypto.SHA256, cert)
		id.Serial = []byte{1, byte(i >> 8), byte(i)}
		id.Raw = id.encode(derNull)
		s.source.statuses[indexKey(id)] = CertStatus{Known: true, State: Good}
		if _, _, n := s.signed(t, newRequest(t, nil, id)); n != 1 {
			t.Fatalf("certificate %d: %d signatures", i, n)
		}
	}
	kept := 0
	for i := range s.answers.shards {
		kept += s.answers.shards[i].taken
	}
	if most := 64 * s.answers.maxSlots; kept < 128 || kept > most || most > 800 {
		t.Errorf("%d answers are cached in %d slots", kept, most)
	}
}

// TestAnswerCacheSlots checks that each answer is found with its own signature, also after the cache grows or evicts.
// Nothing is evicted below the limit.
func TestAnswerCacheSlots(t *testing.T) {
	const most = 64 * 300
	a := newAnswerCache(most, 72)
	signature := func(n int) []byte { return bytes.Repeat([]byte{byte(n), byte(n >> 8)}, 30+n%6) }
	key := func(n int) *certKey {
		k := certKey(sha256.Sum256([]byte(strconv.Itoa(n))))
		return &k
	}
	asked := 0
	for _, c := range []struct{ asked, atLeast, atMost int }{{most, most, most}, {5 * most, most, 64 * a.maxSlots}} {
		for ; asked < c.asked; asked++ {
			a.put(a.shard(key(asked)), key(asked), cachedAnswer{logIndex: uint64(asked)}, signature(asked))
		}
		found := 0
		for n := range asked {
			k, s, ok := a.get(a.shard(key(n)), key(n), nil)
			if !ok {
				continue
			}
			if found++; k.logIndex != uint64(n) || !bytes.Equal(s, signature(n)) {
				t.Fatalf("answer %d: log index %d, signature %x", n, k.logIndex, s)
			}
		}
		if found < c.atLeast || found > c.atMost {
			t.Errorf("after %d requests, %d answers are cached", asked, found)
		}
	}
}
