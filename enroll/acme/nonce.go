package acme

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// A nonce is its creation time (8 bytes), 12 random bytes and a MAC of both (16 bytes). Creating one stores nothing, so
// a flood of requests for nonces displaces none. The server records only the nonces that have been used.
const (
	nonceBodySize = 20
	nonceMACSize  = 16
	nonceLifetime = 10 * time.Minute
	// maxClockSkew is how far the clocks of two instances may differ. A used nonce is kept this much longer.
	maxClockSkew = 10 * time.Minute
	// usesPerNonceKey is how many nonces are used before the key in memory changes. It is more than all strangers
	// together can use during nonceLifetime, so they cannot shorten the life of anybody's nonce.
	usesPerNonceKey = 200_000
)

// A nonceKey authenticates nonces.
type nonceKey struct {
	secret []byte
	// used has 8 random bytes of each used nonce of this key. It is nil if the database records them instead.
	used map[uint64]struct{}
}

// newNonceKey returns a key that exists only in memory. The server forgets the key and its used nonces together, so
// neither a restart nor a full memory allows a replay. A client whose nonce has a forgotten key gets badNonce with a
// new nonce, and repeats its request (RFC 8555 section 6.5).
func newNonceKey() *nonceKey {
	return &nonceKey{secret: []byte(rand.Text()), used: map[uint64]struct{}{}}
}

func macOf(secret, message []byte) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write(message)
	return mac.Sum(nil)[:nonceMACSize]
}

// nonceKeys has the key of new nonces, and the one before it. Instances that share a PostgreSQL database have one key,
// which never changes.
type nonceKeys struct {
	mu                sync.Mutex
	current, previous *nonceKey
	uses              int // since current is the current key
}

func (k *nonceKeys) both() [2]*nonceKey {
	k.mu.Lock()
	defer k.mu.Unlock()
	return [2]*nonceKey{k.current, k.previous}
}

// use records a nonce in memory, and reports whether it was unused. The two keys never have more than twice
// usesPerNonceKey nonces, and a nonce stays valid during at least usesPerNonceKey uses of others.
func (k *nonceKeys) use(n nonce) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	id := binary.BigEndian.Uint64(n.body[nonceBodySize-8:])
	if _, used := n.key.used[id]; used {
		return false
	}
	n.key.used[id] = struct{}{}
	k.uses++
	if k.uses == usesPerNonceKey {
		k.previous = k.current
		k.current = newNonceKey()
		k.uses = 0
	}
	return true
}

// A nonce is one that the server has created, and that has not expired.
type nonce struct {
	key  *nonceKey
	body []byte
}

// nonceTime encodes a time so that byte order is time order.
func nonceTime(t time.Time) []byte { return binary.BigEndian.AppendUint64(nil, uint64(t.UnixMilli())) }

func (s *Server) newNonce() string {
	body := make([]byte, nonceBodySize)
	n := copy(body, nonceTime(s.now()))
	rand.Read(body[n:])
	return encode(append(body, macOf(s.nonces.both()[0].secret, body)...))
}

// checkNonce checks everything but whether a nonce has been used.
func (s *Server) checkNonce(text string) (nonce, error) {
	const unknown = "the request has no current nonce from this service; repeat it with the new one"
	raw, err := decode(text)
	if err != nil || len(raw) != nonceBodySize+nonceMACSize {
		return nonce{}, refuse(reason.RequestReplayed, unknown)
	}
	for _, key := range s.nonces.both() {
		if !hmac.Equal(raw[nonceBodySize:], macOf(key.secret, raw[:nonceBodySize])) {
			continue
		}
		created := time.UnixMilli(int64(binary.BigEndian.Uint64(raw)))
		if s.now().Sub(created).Abs() > nonceLifetime {
			return nonce{}, refuse(reason.RequestReplayed, "the nonce has expired")
		}
		return nonce{key, raw[:nonceBodySize]}, nil
	}
	return nonce{}, refuse(reason.RequestReplayed, unknown)
}

// useNonce accepts a request's nonce once.
func (s *Server) useNonce(ctx context.Context, r *request) (err error) {
	var fresh bool
	if r.nonce.key.used != nil {
		fresh = s.nonces.use(r.nonce)
	} else {
		fresh, err = s.db.insertNonce(ctx, r.nonce.body)
		if err != nil {
			return err
		}
	}
	if !fresh {
		return refuse(reason.RequestReplayed, "the nonce has been used before")
	}
	return nil
}

func (s *Server) serveNonce(w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("Replay-Nonce", s.newNonce())
	if r.Method != http.MethodHead {
		w.WriteHeader(http.StatusNoContent)
	}
	return nil
}
