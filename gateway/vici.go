package gateway

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/strongswan/govici/vici"
)

const (
	// viciTimeout limits one command at first. charon holds some commands back while it checks a peer's status, and
	// gives OCSP and the CRL ten seconds each.
	viciTimeout = 30 * time.Second
	// viciBacklog is how many events may wait in the gateway. Further ones wait in charon.
	viciBacklog = 256
)

// The framing of VICI, from strongSwan's src/libcharon/plugins/vici/README.md. A packet has a length and then a type.
const (
	viciLengthSize = 4
	viciMaxLength  = 512 << 10
	viciEventType  = 7
)

// A viciSession is a connection to charon that delivers every event, in charon's order. Only one goroutine may use it.
//
// It avoids three faults of govici 0.8.0. CallStreaming can end a list early, so the session receives the items of a
// list as ordinary events. [viciConn] deals with the other two.
type viciSession struct {
	session *vici.Session
	conn    *viciConn
	events  chan vici.Event // closed with the connection; pass each event to deliver
	handle  func(vici.Event)
	timeout time.Duration // for one command
}

// dialVICI connects to charon, and subscribes to the events about IKE SAs. The connection closes when ctx ends.
// If the subscription or a later command exceeds the timeout, its error wraps context.DeadlineExceeded.
func dialVICI(
	ctx context.Context, socket string, timeout time.Duration, handle func(vici.Event),
) (*viciSession, error) {
	dialer := net.Dialer{Timeout: timeout}
	raw, err := dialer.DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, fmt.Errorf("connecting to charon: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn := &viciConn{Conn: raw, in: bufio.NewReader(raw), backlog: make(chan struct{}, viciBacklog), done: ctx.Done()}
	session, err := vici.NewSession(vici.WithDialContext(func(context.Context, string, string) (net.Conn, error) {
		return conn, nil
	}))
	if err != nil {
		return nil, fmt.Errorf("connecting to charon: %w", err)
	}
	events := make(chan vici.Event, viciBacklog)
	session.NotifyEvents(events)
	late := time.AfterFunc(timeout, func() { _ = raw.Close() })
	err = session.Subscribe("ike-updown", "ike-rekey", "list-sa")
	if !late.Stop() {
		err = context.DeadlineExceeded
	}
	if err != nil {
		return nil, fmt.Errorf("subscribing to charon's events: %w", err)
	}
	conn.subscribed.Store(true)
	return &viciSession{session: session, conn: conn, events: events, handle: handle, timeout: timeout}, nil
}

// deliver handles an event from s.events, and makes room for the next.
func (s *viciSession) deliver(event vici.Event) {
	<-s.conn.backlog
	s.handle(event)
}

// call runs a command, and delivers all events that charon has sent before its answer. If charon answers that the
// command has failed, call returns both the answer and an error.
func (s *viciSession) call(ctx context.Context, command string, arguments map[string]string) (*vici.Message, error) {
	request, err := vici.MarshalMessage(arguments)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	var answer *vici.Message
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		answer, err = s.session.Call(ctx, command, request)
	}()
	s.deliverUntil(answered)
	<-answered
	for range len(s.events) {
		s.deliver(<-s.events)
	}
	if err != nil {
		return answer, fmt.Errorf("waiting for charon's answer to %s: %w", command, err)
	}
	return answer, nil
}

// deliverUntil delivers events until done or the connection is closed.
func (s *viciSession) deliverUntil(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case event, open := <-s.events:
			if !open {
				return
			}
			s.deliver(event)
		}
	}
}

// A viciConn gives govici an event only when the library can take it.
//
// The library deadlocks if an event arrives during Subscribe, so a viciConn drops those events. The list of SAs that
// follows makes up for them. The library also drops an event if its channel is full, so a viciConn waits for room.
type viciConn struct {
	net.Conn
	in         io.Reader // buffers Conn
	unread     []byte    // the rest of the current packet
	subscribed atomic.Bool
	backlog    chan struct{} // has an element for each event that has been read and not yet delivered
	done       <-chan struct{}
}

// SetReadDeadline does nothing. The library would give a subscription only five seconds, which a starved charon can
// exceed each time.
func (c *viciConn) SetReadDeadline(time.Time) error { return nil }

// Read implements io.Reader.
func (c *viciConn) Read(p []byte) (int, error) {
	for len(c.unread) == 0 {
		packet, err := readVICIPacket(c.in)
		if err != nil {
			return 0, err
		}
		if packet[viciLengthSize] == viciEventType {
			if !c.subscribed.Load() {
				continue
			}
			select {
			case c.backlog <- struct{}{}:
			case <-c.done:
				return 0, net.ErrClosed
			}
		}
		c.unread = packet
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// readVICIPacket returns the next packet, including its length. The packet has at least a type.
func readVICIPacket(r io.Reader) ([]byte, error) {
	header := make([]byte, viciLengthSize)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, err
	}
	length := binary.BigEndian.Uint32(header)
	if length == 0 || length > viciMaxLength {
		return nil, fmt.Errorf("a packet has the length %d; check that strongswan.socket is a VICI socket", length)
	}
	packet := append(header, make([]byte, length)...)
	if _, err := io.ReadFull(r, packet[viciLengthSize:]); err != nil {
		return nil, err
	}
	return packet, nil
}
