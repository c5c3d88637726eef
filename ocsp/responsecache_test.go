package ocsp

import (
	"bytes"
	"crypto"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"maps"
	"net/url"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"
)

// TestRepeatedRequest checks that a repeated request within one second gets the same response, unless the status has
// changed.
func TestRepeatedRequest(t *testing.T) {
	s := newTestResponder(t, nil)
	cert := device(t, "d", 1)
	s.source.publish(cert, CertStatus{Known: true, State: Good})
	request := newRequest(t, nil, certID(t, crypto.SHA1, cert))
	asked := func() (status int, age string, body []byte) {
		t.Helper()
		res := ask(s, "GET", "/"+url.QueryEscape(base64.StdEncoding.EncodeToString(request)), nil, nil)
		first := maps.Clone(res.Header)
		body = readAll(t, res)
		post := ask(s, "POST", "/", map[string]string{"Content-Type": requestType}, bytes.NewReader(request))
		got := readAll(t, post)
		if !bytes.Equal(got, body) || post.Header.Get("Cache-Control") != "no-store" || post.Header.Get("ETag") != "" {
			t.Errorf("POST returned %x with %v", got, post.Header)
		}
		answer, err := second.ParseResponse(body, s.own[0])
		if err != nil {
			t.Fatal(err)
		}
		return answer.Status, first.Get("Cache-Control"), body
	}
	status, age, body := asked()
	for range 3 {
		again, sameAge, same := asked()
		if again != second.Good || status != second.Good || sameAge != age || !bytes.Equal(same, body) {
			t.Errorf("status %d, %s, then %d, %s", status, age, again, sameAge)
		}
	}
	s.now = s.now.Add(time.Second)
	if _, older, same := asked(); older == age || !bytes.Equal(same, body) {
		t.Errorf("a second later: %s after %s", older, age)
	}
	s.source.publish(cert, CertStatus{Known: true, State: Revoked, At: s.now.Add(-time.Minute)})
	if status, _, _ := asked(); status != second.Revoked {
		t.Errorf("status %d after the revocation", status)
	}
	s.now = s.now.Add(time.Hour)
	res := ask(s, "GET", "/"+url.QueryEscape(base64.StdEncoding.EncodeToString(request)), nil, nil)
	if res.Header.Get("Cache-Control") != "no-store" {
		t.Errorf("with a stale state: %v", res.Header)
	}
}

// TestResponseCacheCollision checks that two requests that share a slot are not confused.
func TestResponseCacheCollision(t *testing.T) {
	l := newResponseCache()
	l.keep(&httpResponse{request: []byte("0"), body: []byte("answer")})
	for i := 1; ; i++ {
		other := fmt.Append(nil, i)
		l.find([]byte("0"))
		if _, again := l.find(other); again {
			t.Fatalf("%s counts as repeated", other)
		}
		if _, again := l.find([]byte("0")); !again {
			if g, again := l.find([]byte("0")); g == nil || !again {
				t.Fatal("the cached response was not found")
			}
			l.find(other)
			if g, again := l.find(other); g != nil || !again {
				t.Fatalf("request %s got the response %q", other, g.body)
			}
			return
		}
	}
}

// TestResponseCacheCopiesBuffers checks that a cached response is not overwritten when the next request reuses its
// buffers, whether or not it has the same slot.
func TestResponseCacheCopiesBuffers(t *testing.T) {
	s := newTestResponder(t, nil)
	request := func(serial uint32) []byte {
		id := CertID{
			Hash:           crypto.SHA1,
			IssuerNameHash: make([]byte, 20),
			IssuerKeyHash:  make([]byte, 20),
			Serial:         binary.BigEndian.AppendUint32(nil, serial),
		}
		id.Raw = id.encode(derNull)
		s.source.statuses[indexKey(id)] = CertStatus{Known: true, State: Good}
		return newRequest(t, nil, id)
	}
	slot := func(serial uint32) uint64 {
		return maphash.Bytes(s.recent.seed, request(serial)) % responseSlots
	}
	const a = 1 << 24 // all serial numbers have the same length
	elsewhere, same := uint32(a+1), uint32(a+1)
	for slot(elsewhere) == slot(a) {
		elsewhere++
	}
	for slot(same) != slot(a) {
		same++
	}
	for range 20 { // a buffer is not always reused at once
		for _, serial := range []uint32{a, a, elsewhere, a, same, same, a} {
			res := ask(s, "POST", "/", map[string]string{"Content-Type": requestType}, bytes.NewReader(request(serial)))
			answer, err := second.ParseResponse(readAll(t, res), s.own[0])
			if err != nil {
				t.Fatal(err)
			}
			if got := answer.SerialNumber.Uint64(); got != uint64(serial) {
				t.Fatalf("requested serial %d, got %d", serial, got)
			}
		}
	}
}

// TestLargeResponsesAreNotCached checks that large responses, which anyone can request, cannot fill the memory.
func TestLargeResponsesAreNotCached(t *testing.T) {
	l := newResponseCache()
	l.keep(&httpResponse{request: []byte("r"), body: make([]byte, maxCachedSize)})
	l.find([]byte("r"))
	if g, _ := l.find([]byte("r")); g != nil {
		t.Errorf("%d octets are cached", len(g.body))
	}
}
