package keystore

import (
	"crypto"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// ErrUnavailable means that a hardware module or an SSH agent does not answer, or does not have the key at present. A
// later attempt may succeed.
var ErrUnavailable = errors.New("the key is unavailable")

// ErrPINRefused means that a PKCS#11 token has refused a PIN. A token locks itself after a few such attempts.
var ErrPINRefused = errors.New("the token has refused this PIN")

// unavailable keeps only the text of its cause, so that a missing socket is not taken for a key that does not exist.
func unavailable(cause error) error { return fmt.Errorf("%w: %v", ErrUnavailable, cause) }

const (
	signTimeout = 10 * time.Second // long enough for a person to touch a token
	slowAfter   = time.Second      // Check reports a key that takes longer
	checkFor    = 2 * time.Second  // how long Check reuses a result
	maxCalls    = 64               // calls that may be in progress for one key
)

// An externalKey is a key outside the process. It bounds the time and the number of calls, because a call into a module
// cannot be cancelled.
type externalKey struct {
	name  string
	key   crypto.Signer // connects again by itself after a failure
	calls chan struct{}

	mu    sync.Mutex
	check *check // the newest one
}

// A check is one trial signature.
type check struct {
	begun time.Time
	done  chan struct{}
	err   error // set before done is closed
}

func newExternalKey(name string, key crypto.Signer) crypto.Signer {
	return &externalKey{name: name, key: key, calls: make(chan struct{}, maxCalls)}
}

// Public implements crypto.Signer.
func (k *externalKey) Public() crypto.PublicKey { return k.key.Public() }

// Sign implements crypto.Signer.
func (k *externalKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	return k.call(digest, func(own []byte) ([]byte, error) { return k.key.Sign(random, own, opts) })
}

// SignMessage implements crypto.MessageSigner.
func (k *externalKey) SignMessage(random io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	return k.call(message, func(own []byte) ([]byte, error) { return crypto.SignMessage(k.key, random, own, opts) })
}

// call runs sign on a copy of data, because sign may outlive the call.
func (k *externalKey) call(data []byte, sign func([]byte) ([]byte, error)) ([]byte, error) {
	var signature []byte
	limit := signTimeout
	if isCard(k.name) {
		limit = cardTimeout
	}
	done := make(chan error, 1)
	timeout := time.After(limit)
	select {
	case k.calls <- struct{}{}:
		go func(own []byte) {
			var err error
			signature, err = sign(own)
			<-k.calls
			done <- err
		}(append([]byte(nil), data...))
	case <-timeout:
		return nil, k.slow(limit)
	}
	select {
	case err := <-done:
		return signature, tokenError(k.name, err)
	case <-timeout:
		return nil, k.slow(limit)
	}
}

func (k *externalKey) slow(limit time.Duration) error {
	return tokenError(k.name, fmt.Errorf("%w: it has not signed within %s", ErrUnavailable, limit))
}

// Check returns an error unless each of the keys that is outside the process signs within a second. It asks a key at
// most every two seconds, so a health check may call it freely. It ignores nil keys and keys in memory.
func Check(keys ...crypto.Signer) error {
	for _, key := range keys {
		k, ok := key.(*externalKey)
		if !ok {
			continue
		}
		c := k.recentCheck()
		select {
		case <-c.done:
		case <-time.After(time.Until(c.begun.Add(slowAfter))):
		}
		select {
		case <-c.done:
			if c.err != nil {
				return c.err
			}
		default:
			return k.slow(slowAfter)
		}
	}
	return nil
}

// recentCheck returns a check that is running or recent. It starts one if there is none.
func (k *externalKey) recentCheck() *check {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.check != nil {
		select {
		case <-k.check.done:
			if time.Since(k.check.begun) < checkFor {
				return k.check
			}
		default:
			return k.check
		}
	}
	c := &check{begun: time.Now(), done: make(chan struct{})}
	k.check = c
	go func() {
		defer close(c.done)
		// No protocol gives this message a meaning.
		_, c.err = k.SignMessage(rand.Reader, []byte("Quorate checks that this key can sign."), usualHash(k.Public()))
		if c.err == nil && time.Since(c.begun) > slowAfter {
			c.err = k.slow(slowAfter)
		}
	}()
	return c
}
