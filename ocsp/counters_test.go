package ocsp

import (
	"bytes"
	"crypto"
	"testing"
	"time"
)

// TestAnswered checks that each response is counted once by its outcome, whether it was newly signed or came from
// either cache.
func TestAnswered(t *testing.T) {
	s, ca := newTestResponder(t, nil), newCA(t, "ca")
	s.source.register(t, ca) // this CA has not delegated to the responder
	ids := map[string]CertID{
		"unknown":      certID(t, crypto.SHA256, device(t, "nobody's", 1)),
		"unauthorized": ca.id(t, crypto.SHA256, ca.issue(t, "known", 100, &newP256(t).PublicKey, nil)),
	}
	for name, status := range map[string]CertStatus{
		"good":    {Known: true, State: Good},
		"revoked": {Known: true, State: Revoked, At: s.now},
		"on hold": {Known: true, State: Suspended, At: s.now},
	} {
		cert := device(t, name, 1)
		s.source.publish(cert, status)
		ids[name] = certID(t, crypto.SHA256, cert)
	}
	expect := func(times int, request []byte, want [7]uint64) {
		t.Helper()
		for range times {
			ask(s, "POST", "/", map[string]string{"Content-Type": requestType}, bytes.NewReader(request))
		}
		a := s.cfg.Answered
		got := [7]uint64{
			a.Good.Swap(0), a.Revoked.Swap(0), a.Unknown.Swap(0), a.TryLater.Swap(0), a.Unauthorized.Swap(0),
			a.Malformed.Swap(0), a.Failed.Swap(0),
		}
		if got != want {
			t.Errorf("counted as %d, want %d", got, want)
		}
	}
	about := func(names ...string) []byte {
		var all []CertID
		for _, name := range names {
			all = append(all, ids[name])
		}
		return newRequest(t, nil, all...)
	}
	expect(5, about("good"), [7]uint64{5})
	expect(5, about("revoked"), [7]uint64{0, 5})
	expect(5, about("on hold"), [7]uint64{0, 5})
	expect(5, about("unknown"), [7]uint64{2: 5})
	expect(5, about("good", "unknown", "good"), [7]uint64{2: 5})
	expect(5, about("good", "revoked", "unknown"), [7]uint64{1: 5})
	expect(5, about("good", "unauthorized"), [7]uint64{4: 5})
	expect(5, []byte("rubbish"), [7]uint64{5: 5})
	s.source.failRead = errBroken
	expect(5, about("unknown"), [7]uint64{6: 5})
	s.now = s.now.Add(time.Hour)
	expect(5, about("good"), [7]uint64{3: 5})
}
