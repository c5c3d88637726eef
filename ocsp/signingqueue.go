package ocsp

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"runtime"
	"sync"

	"github.com/quorate-pki/quorate/internal/share"
)

// signingQueue limits the number of concurrent signatures. It serves waiting clients in round-robin order, so a client
// with many connections delays mainly itself. A client's next request waits for at most one signature per other client,
// plus those in progress.
type signingQueue struct {
	mu      sync.Mutex // guards the fields below
	free    int        // free slots; zero while any request is waiting
	clients []string   // waiting clients, in the order in which they are served
	waiting map[string][]chan struct{}
}

func newSigningQueue(slots int) *signingQueue {
	return &signingQueue{free: slots, waiting: map[string][]chan struct{}{}}
}

// signingSlots returns the number of concurrent signatures to allow for key. An in-memory key gets a few per CPU, so
// that no CPU is idle while a slot is handed over. An external key, such as one in an HSM, gets 64.
func signingSlots(key crypto.Signer) int {
	switch key.(type) {
	case *ecdsa.PrivateKey, ed25519.PrivateKey, *rsa.PrivateKey:
		return 4 * runtime.GOMAXPROCS(0)
	}
	return 64
}

// take waits for a slot on behalf of a remote address. The caller must call leave afterwards.
func (t *signingQueue) take(remote string) {
	if next := t.queue(remote); next != nil {
		<-next
	}
}

// queue takes a free slot and returns nil. If no slot is free, it returns a channel that is closed when the caller gets
// one.
func (t *signingQueue) queue(remote string) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.free > 0 {
		t.free--
		return nil
	}
	client := share.Client(remote)
	next := make(chan struct{})
	if len(t.waiting[client]) == 0 {
		t.clients = append(t.clients, client)
	}
	t.waiting[client] = append(t.waiting[client], next)
	return next
}

// leave releases a slot and passes it to the next waiting client.
func (t *signingQueue) leave() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.clients) == 0 {
		t.free++
		return
	}
	client := t.clients[0]
	t.clients = t.clients[1:]
	own := t.waiting[client]
	close(own[0])
	if len(own) == 1 {
		delete(t.waiting, client)
		return
	}
	t.waiting[client] = own[1:]
	t.clients = append(t.clients, client)
}
