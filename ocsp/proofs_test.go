package ocsp

import (
	"context"
	"crypto"
	"fmt"
	"testing"
	"testing/synctest"
)

// slowProofs blocks each call of Proofs until the test releases it.
type slowProofs struct {
	Source
	end chan struct{}
}

func (s slowProofs) Proofs(context.Context, uint64) (Proofs, error) {
	<-s.end
	return Proofs{State: Good}, nil
}

// TestProofsShared checks that a client's request for proofs overtakes those of eight addresses that are at their
// limits, and that requests without proofs do not wait.
func TestProofsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flooders = 8
		end := make(chan struct{})
		defer close(end)
		s := newTestResponder(t, func(c *Config) { c.Source = slowProofs{c.Source, end} })
		cert := device(t, "d", 1)
		s.source.publish(cert, CertStatus{Known: true, State: Good})
		id := certID(t, crypto.SHA1, cert)
		proved, err := NewProofsRequest(nil, id)
		if err != nil {
			t.Fatal(err)
		}
		ask := func(from string) chan responseStatus {
			answer := make(chan responseStatus, 1)
			go func() { answer <- statusOf(s.parseAndAnswer(t.Context(), &exchange{in: proved.Raw, remote: from})) }()
			synctest.Wait()
			return answer
		}
		for i := range flooders * clientProofs {
			if len(ask(fmt.Sprintf("192.0.2.%d:%d", i%flooders, i))) > 0 {
				t.Fatalf("request %d did not wait", i)
			}
		}
		if excess := ask("192.0.2.1:1"); len(excess) == 0 || <-excess != tryLater {
			t.Error("a client above its limit did not get tryLater at once")
		}
		for _, plain := range [][]byte{
			newRequest(t, nil, id), newRequest(t, []byte("n"), id), newRequest(t, nil, id, id),
		} {
			if _, status := replyTo(t, s.Responder, "192.0.2.1:1", plain); status != successful {
				t.Errorf("a request without proofs got %v", status)
			}
		}
		other := ask("198.51.100.1:1")
		for range maxProvers + 1 {
			end <- struct{}{}
			synctest.Wait()
		}
		if len(other) == 0 || <-other != successful {
			t.Error("another client did not get the first free slot")
		}
	})
}
