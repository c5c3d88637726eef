package ocsp

import (
	"context"
	"crypto"
	"strings"
	"testing"
)

// slowProofs signals each call of Proofs, and blocks it until the test releases it.
type slowProofs struct {
	Source
	begun, end chan struct{}
}

func (s slowProofs) Proofs(context.Context, uint64) (Proofs, error) {
	s.begun <- struct{}{}
	<-s.end
	return Proofs{State: Good}, nil
}

// TestProofsShared checks that one address gets at most a quarter of the slots for proofs, from any port, and then gets
// tryLater. Other clients keep their slots, and requests without proofs are always answered.
func TestProofsShared(t *testing.T) {
	type asks struct { // each client requests proofs until it gets tryLater
		from  string
		slots int
	}
	all := []asks{
		{"192.0.2.1:1000", 32},
		{"192.0.2.1:1001", 0},
		{"192.0.2.2:1000", 32},
		{"[2001:db8::1]:1", 32},
		{"192.0.2.3:1 for a", 8}, // a relay and its label
		{"192.0.2.3:2 for a", 0},
		{"192.0.2.3:1 for b", 8},
		{"192.0.2.3:1", 16},
		{"192.0.2.4:1", 0},
	}
	begun, end := make(chan struct{}), make(chan struct{})
	s := newTestResponder(t, func(c *Config) { c.Source = slowProofs{c.Source, begun, end} })
	cert := device(t, "d", 1)
	s.source.publish(cert, CertStatus{Known: true, State: Good})
	id := certID(t, crypto.SHA1, cert)
	proved, err := NewProofsRequest(nil, id)
	if err != nil {
		t.Fatal(err)
	}
	answers := make(chan responseStatus)
	ask := func(from string) (refused bool) { // false means that its proofs are being read
		remote, label, _ := strings.Cut(from, " for ")
		x := &exchange{in: proved.Raw, sender: sender{remote, label}}
		go func() { answers <- statusOf(s.parseAndAnswer(t.Context(), x)) }()
		select {
		case <-begun:
			return false
		case status := <-answers:
			if status != tryLater {
				t.Errorf("%s got %v", from, status)
			}
			return true
		}
	}
	under := 0
	for _, x := range all {
		slots := 0
		for slots <= maxProvers && !ask(x.from) {
			slots++
		}
		if slots != x.slots {
			t.Errorf("%s has %d slots, want %d", x.from, slots, x.slots)
		}
		under += slots
		for _, plain := range [][]byte{
			newRequest(t, nil, id), newRequest(t, []byte("n"), id), newRequest(t, nil, id, id),
		} {
			if _, status := replyTo(t, s.Responder, x.from, plain); status != successful {
				t.Errorf("%s, without proofs: %v", x.from, status)
			}
		}
	}
	close(end)
	for range under {
		if status := <-answers; status != successful {
			t.Errorf("a request that had a slot got %v", status)
		}
	}
	if ask(all[0].from) {
		t.Fatal("a released slot was not reused")
	}
	<-answers
}
