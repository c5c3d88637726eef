//go:build e2e && unix

package silence

import (
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// A relay stands between a daemon and a real peer, and passes their bytes on until it is given a fault.
//
// A connection that has gone silent stays silent, also after the fault has ended, and neither side learns that the
// other has closed it. That is how a lost machine looks. The kernel still acknowledges every byte, as it does behind
// a proxy, so TCP's own timeouts never help the daemon.
type relay struct {
	address string // where the daemon must connect: HOST:PORT, or the path of a Unix socket

	t      *testing.T
	target string

	mu       sync.Mutex
	fault    fault
	listener net.Listener // nil while the relay refuses
	links    []*link
}

// A link is one connection through a relay.
type link struct {
	daemon, peer net.Conn
	silent       atomic.Bool
}

func (l *link) close() {
	l.daemon.Close()
	l.peer.Close()
}

// newRelay starts a relay that listens on the network "tcp" or "unix" until the test ends. The target is HOST:PORT or
// the absolute path of a Unix socket, and need not exist yet.
func newRelay(t *testing.T, network, target string) *relay {
	r := &relay{t: t, target: target}
	if network == "unix" {
		dir := testkit.Must(os.MkdirTemp("", "relay-")) // The path of t.TempDir can be too long for a socket.
		t.Cleanup(func() { os.RemoveAll(dir) })
		r.address = filepath.Join(dir, "socket")
	} else {
		r.address = freeAddress()
	}
	r.set(healthy)
	t.Cleanup(func() { r.set(refuses) })
	return r
}

func freeAddress() string { return testkit.Must(freeport.Find(1))[0] }

func networkOf(address string) string {
	if filepath.IsAbs(address) {
		return "unix"
	}
	return "tcp"
}

// set begins a fault, or ends it if f is healthy.
func (r *relay) set(f fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fault = f
	for _, l := range r.links {
		switch f {
		case refuses:
			l.close()
		case saysNothing, restarts:
			l.silent.Store(true)
		}
	}
	listens := f != refuses && f != restarts
	if !listens && r.listener != nil {
		r.listener.Close()
		r.listener = nil
	}
	if listens && r.listener == nil {
		listener, err := net.Listen(networkOf(r.address), r.address)
		testkit.Check(r.t, err)
		r.listener = listener
		go r.accept(listener)
	}
}

func (r *relay) current() fault {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.fault
}

func (r *relay) accept(listener net.Listener) {
	for {
		daemon, err := listener.Accept()
		if err != nil {
			return
		}
		peer, err := net.Dial(networkOf(r.target), r.target)
		if err != nil {
			daemon.Close()
			continue
		}
		r.add(&link{daemon: daemon, peer: peer})
	}
}

func (r *relay) add(l *link) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.listener == nil {
		l.close()
		return
	}
	l.silent.Store(r.fault == saysNothing)
	r.links = append(r.links, l)
	go r.pass(l, l.daemon, l.peer)
	go r.pass(l, l.peer, l.daemon)
}

// pass copies one direction of a link until the link is closed or silent.
func (r *relay) pass(l *link, from, to net.Conn) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if l.silent.Load() {
			return
		}
		if err != nil {
			l.close()
			return
		}
		if from == l.peer && r.current() == stopsMidAnswer {
			l.silent.Store(true)
			n-- // Only the last byte is missing, so a timeout that covers only the header does not help.
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			from.Close()
			return
		}
	}
}
