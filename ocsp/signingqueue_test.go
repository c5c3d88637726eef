package ocsp

import (
	"context"
	"crypto"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// blockedSigner signs only when the test releases it.
type blockedSigner struct {
	crypto.Signer
	sign chan struct{}
}

func (s blockedSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	<-s.sign
	return s.Signer.Sign(random, digest, opts)
}

// TestSigningIsFair checks that a client with many connections delays another by at most one signature per turn, plus
// the one in progress.
func TestSigningIsFair(t *testing.T) {
	t.Run("nonce", func(t *testing.T) { testSigningIsFair(t, []byte("nonce"), CertStatus{Known: true, State: Good}) })
	t.Run("unknown", func(t *testing.T) { testSigningIsFair(t, nil, CertStatus{}) })
}

func testSigningIsFair(t *testing.T, nonce []byte, status CertStatus) {
	synctest.Test(t, func(t *testing.T) {
		sign := make(chan struct{})
		s := newTestResponder(t, nil)
		s.signer.key, s.signQueue = blockedSigner{s.key, sign}, newSigningQueue(1)
		cert := device(t, "d", 1)
		if status.Known {
			s.source.publish(cert, status)
		}
		request := newRequest(t, nonce, certID(t, crypto.SHA1, cert))
		answered := make(chan string, 100)
		asks := func(client, address string, times int) {
			for port := range times {
				go func() {
					err := s.parseAndAnswer(t.Context(), &exchange{
						in: request, remote: fmt.Sprintf("%s:%d", address, 1000+port),
					})
					if err != nil {
						t.Error(err)
					}
					answered <- client
				}()
			}
			synctest.Wait() // until all of them are queued
		}
		asks("a", "192.0.2.1", 6)
		asks("b", "192.0.2.2", 3)
		asks("c", "[2001:db8::1]", 1)
		order := ""
		for range 10 {
			sign <- struct{}{}
			order += <-answered
		}
		if want := "aabcababaa"; order != want {
			t.Errorf("got the order %s, want %s", order, want)
		}
		if s.signQueue.free != 1 || len(s.signQueue.waiting) != 0 {
			t.Errorf("%d slots are free and %d clients wait after all responses",
				s.signQueue.free, len(s.signQueue.waiting))
		}
	})
}

// blockedLedger reads a status only when the test releases it.
type blockedLedger struct {
	*fakeLedger
	read chan struct{}
	at   atomic.Int32 // the number of reads in progress
}

func (r *blockedLedger) Status(ctx context.Context, id CertID) (CertStatus, error) {
	r.at.Add(1)
	defer r.at.Add(-1)
	<-r.read
	return r.fakeLedger.Status(ctx, id)
}

// TestLookupsAreQueued checks that requests for several certificates also take turns for their lookups, however many
// connections there are.
func TestLookupsAreQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestResponder(t, nil)
		slow := &blockedLedger{fakeLedger: s.source, read: make(chan struct{})}
		s.cfg.Source, s.signQueue = slow, newSigningQueue(1)
		var ids []CertID
		for i := range int64(2) {
			cert := device(t, "d", 1+i)
			s.source.publish(cert, CertStatus{Known: true, State: Good})
			ids = append(ids, certID(t, crypto.SHA1, cert))
		}
		request := newRequest(t, nil, ids...)
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				if err := s.parseAndAnswer(t.Context(), &exchange{in: request, remote: "192.0.2.1:1"}); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if n := slow.at.Load(); n != 1 {
			t.Errorf("%d reads were in progress at once", n)
		}
		close(slow.read)
		all.Wait()
	})
}
