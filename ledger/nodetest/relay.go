package nodetest

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"sync"

	"github.com/quorate-pki/quorate/ledger/peer"
)

// Relay forwards TCP connections to one member. It reads the ALPN protocol from the unencrypted ClientHello, so it can
// block the exchange of cosignatures without affecting Raft. It is safe for concurrent use.
type Relay struct {
	listener net.Listener
	mu       sync.Mutex
	target   string
	cut      bool
	down     bool
	closed   bool
	refused  int
	conns    map[net.Conn]bool // both ends of each connection; true for exchange connections
	wg       sync.WaitGroup
}

// NewRelay listens on the loopback interface. Call To to set its target.
func NewRelay() (*Relay, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	r := &Relay{listener: l, conns: map[net.Conn]bool{}}
	r.wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			r.wg.Go(func() { r.serve(conn) })
		}
	})
	return r, nil
}

// Address returns the relay's host:port.
func (r *Relay) Address() string { return r.listener.Addr().String() }

// To sets the host:port to which new connections are forwarded.
func (r *Relay) To(target string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.target = target
}

func (r *Relay) serve(in net.Conn) {
	defer in.Close()
	if !r.keep(false, in) {
		return
	}
	defer r.forget(in)
	hello, err := firstRecord(in)
	if err != nil {
		return
	}
	exchange := bytes.Contains(hello, []byte(peer.Exchange))
	r.mu.Lock()
	target, refuse := r.target, exchange && r.cut
	if refuse {
		r.refused++
	}
	r.mu.Unlock()
	if refuse {
		return
	}
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer out.Close()
	if !r.keep(exchange, in, out) {
		return
	}
	defer r.forget(out)
	if _, err := out.Write(hello); err != nil {
		return
	}
	back := make(chan struct{})
	go func() {
		defer close(back)
		_, _ = io.Copy(in, out)
		_ = in.Close()
	}()
	_, _ = io.Copy(out, in)
	_ = out.Close()
	<-back
}

// firstRecord reads one complete TLS record, including its five-byte header.
func firstRecord(in io.Reader) ([]byte, error) {
	header := make([]byte, 5)
	if _, err := io.ReadFull(in, header); err != nil {
		return nil, err
	}
	record := make([]byte, 5+int(binary.BigEndian.Uint16(header[3:])))
	copy(record, header)
	_, err := io.ReadFull(in, record[5:])
	return record, err
}

// keep registers the ends of a connection. It returns false if the relay is closed or now blocks this kind of
// connection.
func (r *Relay) keep(exchange bool, ends ...net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.down || exchange && r.cut {
		return false
	}
	for _, c := range ends {
		r.conns[c] = exchange
	}
	return true
}

func (r *Relay) forget(end net.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, end)
}

// BlockExchange closes and blocks the exchange connections to the member, or allows them again.
func (r *Relay) BlockExchange(cut bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut, r.refused = cut, 0
	if !cut {
		return
	}
	for conn, exchange := range r.conns {
		if exchange {
			_ = conn.Close()
		}
	}
}

// BlockAll closes and blocks all connections to the member, or allows them again.
func (r *Relay) BlockAll(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = down
	if !down {
		return
	}
	for conn := range r.conns {
		_ = conn.Close()
	}
}

// Refused returns the number of exchange connections refused since the last call of BlockExchange.
func (r *Relay) Refused() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refused
}

// Close closes the listener and all connections.
func (r *Relay) Close() {
	_ = r.listener.Close()
	r.mu.Lock()
	r.closed = true
	for conn := range r.conns {
		_ = conn.Close()
	}
	r.mu.Unlock()
	r.wg.Wait()
}
