package acme

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// A flood of valid requests neither fills the memory nor allows a replay, and it leaves other clients time.
func TestFloodOfNonces(t *testing.T) {
	now, key := time.Now(), newNonceKey()
	s := &Server{now: func() time.Time { return now }, nonces: nonceKeys{current: key, previous: key}}
	accepts := func(text string) bool {
		n, err := s.checkNonce(text)
		return err == nil && s.useNonce(t.Context(), &request{nonce: n}) == nil
	}
	flood := func(n int) {
		for range n {
			if !accepts(s.newNonce()) {
				t.Fatal("the server has refused a new nonce")
			}
		}
	}

	used := s.newNonce()
	if !accepts(used) {
		t.Fatal("the server has refused a new nonce")
	}
	replayInProgress := testkit.Must(s.checkNonce(used))
	flood(usesPerNonceKey - 2)
	saved := s.newNonce() // The key changes with the next use, so this is the worst moment.
	flood(usesPerNonceKey)
	if keys := s.nonces.both(); keys[0] == keys[1] || len(keys[0].used)+len(keys[1].used) > 2*usesPerNonceKey {
		t.Errorf("the keys have %d and %d nonces", len(keys[0].used), len(keys[1].used))
	}
	if accepts(used) {
		t.Error("the server accepts a replay under its previous key")
	}
	if !accepts(saved) {
		t.Errorf("a nonce has not outlived %d uses of others", usesPerNonceKey)
	}
	if keys := s.nonces.both(); keys[0] == key || keys[1] == key {
		t.Error("the server still has its first key")
	}
	if accepts(used) || s.nonces.use(replayInProgress) {
		t.Error("the server accepts a replay under a key that it has forgotten")
	}
}

func TestStrangersCannotShortenTheLifeOfANonce(t *testing.T) {
	if most := strangerSlots * int(nonceLifetime/strangerPace); most >= usesPerNonceKey {
		t.Errorf("strangers can use %d nonces during the life of one", most)
	}
}
