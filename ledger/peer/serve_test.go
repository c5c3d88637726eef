package peer_test

import (
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/peer"
)

func TestSilentConnectionsGiveWay(t *testing.T) {
	c := ledgertest.Bootstrap(6, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	at := a.Streams(peer.Raft)
	a.serve()
	dial := func() net.Conn {
		conn, err := net.Dial("tcp", a.addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	silent := []net.Conn{dial()}
	hello(t, b, a, peer.Raft, at) // one silent connection does not delay others
	for len(silent) < peer.MaxHandshakes {
		silent = append(silent, dial())
	}
	hello(t, b, a, peer.Raft, at) // The member has the same address, and displaces the oldest.
	awaitClosed(t, silent[0])
	a.awaitWarning(t, "too many handshakes")
}

// TestMemberConnectsDuringAFlood holds 4,096 silent connections from 64 addresses.
func TestMemberConnectsDuringAFlood(t *testing.T) {
	s := newMembers(t, ledgertest.Bootstrap(6, 4), nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	at := a.Streams(peer.Raft)
	a.serve()
	dialled, accepted := hello(t, b, a, peer.Raft, at)
	flood := testkit.Flood(t, a.addr, "")
	hello(t, b, a, peer.Raft, at)
	awaitClosed(t, flood[0])
	testkit.Must(dialled.Write([]byte{1}))
	if _, err := accepted.Read(make([]byte, 1)); err != nil {
		t.Errorf("the member's earlier connection: %v", err)
	}
}

// TestStrangerCannotOccupyTheKey floods a member with handshakes, so many that they also evict each other. The TLS key
// may be in the module that cosigns, where a queue of signatures would stop the member.
func TestStrangerCannotOccupyTheKey(t *testing.T) {
	t.Parallel()
	c := ledgertest.Bootstrap(6, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	cfg := config(c, a.name, nil, a.logged)
	key := &testkit.StallingKey{Signer: cfg.Key}
	cfg.Key = key
	a.Network = testkit.Must(peer.New(cfg))
	defer a.Close()
	at := a.Streams(peer.Raft)
	a.serve()
	key.Flood(t, a.addr, 2*peer.MaxHandshakes)
	hello(t, b, a, peer.Raft, at)
}

// TestFailedHandshakeEndsItsTurn sends a record that TLS rejects without an answer, from the address of a member.
func TestFailedHandshakeEndsItsTurn(t *testing.T) {
	s := newMembers(t, ledgertest.Bootstrap(6, 4), nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	at := a.Streams(peer.Raft)
	a.serve()
	junk := testkit.Must(net.Dial("tcp", a.addr))
	defer junk.Close()
	testkit.Must(junk.Write([]byte{99, 3, 1, 0, 1, 0}))
	awaitClosed(t, junk)
	hello(t, b, a, peer.Raft, at)
}

func TestHandshakeAndAcceptTimeouts(t *testing.T) {
	testtier.Soak(t)
	c := ledgertest.Bootstrap(7, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	a.Streams(peer.Raft)
	a.SetHandshakeTimeout(500 * time.Millisecond)
	a.serve()
	silent, err := net.Dial("tcp", a.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	awaitClosed(t, silent)
	a.awaitWarning(t, "deadline exceeded")
	var conn *peer.Conn
	for ctx := testContext(t); conn == nil; { // on a busy machine, the handshake itself may time out
		if conn, err = b.Dial(ctx, peer.Raft, "ca-a"); ctx.Err() != nil {
			t.Fatal(err)
		}
	}
	awaitClosed(t, conn)
	a.awaitWarning(t, "not accepted in time")
	if err := conn.Close(); err != nil {
		t.Error(err)
	}
}

// TestConnectionsPerMemberAreLimited opens one more connection than a member may have.
func TestConnectionsPerMemberAreLimited(t *testing.T) {
	c := ledgertest.Bootstrap(8, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-b", "ca-c")
	a, b := s[0], s[1]
	at := a.Streams(peer.Raft)
	a.serve()
	var last *peer.Conn
	for range peer.MaxAccepted {
		_, last = hello(t, b, a, peer.Raft, at)
	}
	more, err := b.Dial(t.Context(), peer.Raft, "ca-a")
	if err != nil {
		t.Fatal(err)
	}
	awaitClosed(t, more)
	a.awaitWarning(t, "64 connections")
	hello(t, s[2], a, peer.Raft, at) // another member is not affected
	if err := last.Close(); err != nil {
		t.Fatal(err)
	}
	hello(t, b, a, peer.Raft, at)
}

func TestClose(t *testing.T) {
	c := ledgertest.Bootstrap(9, 4)
	s := newMembers(t, c, nil, "ca-a", "ca-b")
	a, b := s[0], s[1]
	at, idle := a.Streams(peer.Raft), a.Streams(peer.Exchange)
	back := b.Streams(peer.Raft)
	a.serve()
	b.serve()
	far, near := hello(t, b, a, peer.Raft, at)
	out, in := hello(t, a, b, peer.Raft, back)
	silent, err := net.Dial("tcp", a.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	waiting, err := b.Dial(t.Context(), peer.Raft, "ca-a") // it is never accepted
	if err != nil {
		t.Fatal(err)
	}
	accepted, read := make(chan error), make(chan error)
	go func() {
		_, err := idle.Accept()
		accepted <- err
	}()
	go func() {
		_, err := near.Read(make([]byte, 1))
		read <- err
	}()

	if err := a.Close(); err != nil {
		t.Error(err)
	}
	if err := <-a.served; err != nil {
		t.Errorf("Serve: %v", err)
	}
	if err := <-accepted; !errors.Is(err, net.ErrClosed) {
		t.Errorf("a blocked Accept: %v", err)
	}
	if err := <-read; err == nil {
		t.Error("a blocked Read succeeded")
	}
	for _, x := range []net.Conn{far, near, out, in, waiting, silent} {
		awaitClosed(t, x)
	}
	if _, err := at.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept: %v", err)
	}
	if _, err := a.Dial(t.Context(), peer.Raft, "ca-b"); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Dial: %v", err)
	}
	late := listen(t)
	if err := a.Serve(late); err != nil {
		t.Errorf("Serve after Close: %v", err)
	}
	if _, err := late.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the listener of a late Serve: %v", err)
	}
	if err := a.Close(); err != nil {
		t.Errorf("the second Close: %v", err)
	}
	_ = near.Close() // its owner eventually closes it
	if a.Open() != 0 {
		t.Errorf("%d resources are still open", a.Open())
	}
	if _, err := b.Client().Get("http://ca-a/"); err == nil {
		t.Error("a closed member responded")
	}
}

// TestRefusalsDoNotFillTheLog checks that the log is throttled both for one repeated refusal, as from an incoming
// member, and for many different ones.
func TestRefusalsDoNotFillTheLog(t *testing.T) {
	c, logged, now := ledgertest.Bootstrap(13, 4), make(logLines, 200), atomic.Int64{}
	cfg := config(c, "ca-a", nil, logged)
	cfg.Now = func() time.Time { return ledgertest.Start.Add(time.Duration(now.Load())) }
	n, err := peer.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	n.Streams(peer.Raft)
	l := listen(t)
	go func() { _ = n.Serve(l) }()
	for len(logged) > 0 { // discard the warnings from New about addresses
		<-logged
	}
	knock := func(protocol string) {
		t.Helper()
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}}).
			HandshakeContext(t.Context()); err == nil {
			t.Errorf("the protocol %s was accepted", protocol)
		}
		awaitClosed(t, conn)
	}
	output := func(want int, unlogged string) {
		t.Helper()
		if len(logged) != want {
			t.Errorf("%d refusals logged, want %d", len(logged), want)
		}
		if line := <-logged; !strings.Contains(line, unlogged) {
			t.Errorf("%s is missing from %s", unlogged, line)
		}
		for len(logged) > 0 {
			<-logged
		}
	}
	for range 6 {
		knock("same")
	}
	output(1, "unlogged=0")
	now.Store(int64(time.Minute))
	knock("same")
	output(1, "unlogged=5")
	now.Store(int64(2 * time.Minute))
	for i := range peer.MaxRefusals + 5 {
		knock(strconv.Itoa(i))
	}
	output(peer.MaxRefusals, "unlogged=0")
	now.Store(int64(3 * time.Minute))
	knock("same")
	output(1, "unlogged=5")
}

// TestCloseEndsDial checks that Close cancels a Dial whose peer does not respond.
func TestCloseEndsDial(t *testing.T) {
	c := ledgertest.Bootstrap(10, 4)
	l := listen(t)
	a := newMembers(t, c, map[string]string{"ca-b": l.Addr().String()}, "ca-a")[0]
	dialled := make(chan error)
	go func() {
		_, err := a.Dial(t.Context(), peer.Raft, "ca-b")
		dialled <- err
	}()
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := a.Close(); err != nil {
		t.Error(err)
	}
	if err := <-dialled; !errors.Is(err, net.ErrClosed) {
		t.Errorf("%v", err)
	}
}

func TestServeFails(t *testing.T) {
	a := newMembers(t, ledgertest.Bootstrap(11, 4), nil, "ca-a")[0]
	_ = a.l.Close()
	if err := a.Serve(a.l); !errors.Is(err, net.ErrClosed) {
		t.Errorf("got %v, want ErrClosed for a listener that was closed elsewhere", err)
	}
}
