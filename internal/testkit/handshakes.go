package testkit

import (
	"crypto"
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// A StallingKey is a server's TLS key, for which [StallingKey.Flood] delays one signature as a busy module would.
type StallingKey struct {
	crypto.Signer
	stall    atomic.Pointer[func()] // runs before the next signature
	stallAll atomic.Pointer[func()] // runs before every signature
	calls    atomic.Int64
}

// Sign implements crypto.Signer.
func (k *StallingKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	k.calls.Add(1)
	if stall := k.stall.Swap(nil); stall != nil {
		(*stall)()
	}
	if stall := k.stallAll.Load(); stall != nil {
		(*stall)()
	}
	return k.Signer.Sign(random, digest, opts)
}

// Flood starts a handshake from 127.0.0.66 with the server at an address, and delays its signature until the test ends.
// It then starts n more from there, and waits for their end. The test fails if any of those reaches the key.
func (k *StallingKey) Flood(t testing.TB, address string, n int) {
	t.Helper()
	connect := flooder(t, address)
	var stalled atomic.Bool
	k.stall.Store(new(func() {
		stalled.Store(true)
		<-t.Context().Done()
	}))
	go connect()
	Eventually(t, "the first handshake reaches the key", stalled.Load)

	before := k.calls.Load()
	var flood sync.WaitGroup
	for range n {
		flood.Go(connect)
	}
	flood.Wait()
	if more := k.calls.Load() - before; more > 0 {
		t.Errorf("one client caused %d more signatures while its first was in progress", more)
	}
}

// Occupy starts n handshakes from 127.0.0.66 with the server at an address, and delays all their signatures until the
// test ends. It waits until each handshake has either failed or reached the key, and returns how many have reached it.
func (k *StallingKey) Occupy(t testing.TB, address string, n int) int {
	t.Helper()
	connect := flooder(t, address)
	reachedKey := make(chan bool, 2*n) // A delayed handshake reports again when the test ends.
	k.stallAll.Store(new(func() {
		reachedKey <- true
		<-t.Context().Done()
	}))
	defer k.stallAll.Store(nil)
	for range n {
		go func() {
			connect()
			reachedKey <- false
		}()
	}
	signatures := 0
	for range n {
		if <-reachedKey {
			signatures++
		}
	}
	return signatures
}

// flooder returns a function that attempts one handshake from 127.0.0.66 with the server at an address.
func flooder(t testing.TB, address string) func() {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has many loopback addresses by default")
	}
	dialer := tls.Dialer{
		NetDialer: &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 66)}},
		Config:    &tls.Config{InsecureSkipVerify: true},
	}
	return func() {
		if c, err := dialer.DialContext(t.Context(), "tcp", address); err == nil {
			_ = c.Close()
		}
	}
}
