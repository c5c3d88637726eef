package order_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
)

// stream is a stream layer that lets a test's own transport dial a member.
type stream struct {
	net.Listener
	dial func() (net.Conn, error)
}

func (s stream) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) { return s.dial() }

// impersonate returns a transport and a header with which a test sends arbitrary messages as a member.
func (c *raftCluster) impersonate(name, to string) (*raft.NetworkTransport, raft.RPCHeader) {
	// A first election that began after the first message would make the term of the later messages stale.
	if err := poll(c.ctx, func() bool { return !order.FirstElectionDue(c.engine(to)) }); err != nil {
		c.t.Fatalf("%s did not start the first election: %v", to, err)
	}
	tr := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		MaxPool: 1,
		Timeout: 10 * time.Second,
		Stream: stream{&port{conns: make(chan net.Conn), quit: make(chan struct{})}, func() (net.Conn, error) {
			return c.net.dial(c.ctx, name, to)
		}},
	})
	c.t.Cleanup(func() { tr.Close() })
	return tr, raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(name), Addr: []byte(name)}
}

// TestRaftSenderMustMatchConnection checks that a message is rejected if it names a different sender than its
// connection.
func TestRaftSenderMustMatchConnection(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.start("ca-a")
	as, header := c.impersonate("ca-b", "ca-a")
	for _, claimed := range []string{"ca-b", "ca-c", "ca-a", ""} {
		header.ID, header.Addr = []byte(claimed), []byte(claimed)
		var errs []error
		errs = append(errs,
			as.RequestPreVote("ca-a", "ca-a", &raft.RequestPreVoteRequest{RPCHeader: header, Term: 9},
				new(raft.RequestPreVoteResponse)),
			as.AppendEntries("ca-a", "ca-a", &raft.AppendEntriesRequest{RPCHeader: header, Term: 1},
				new(raft.AppendEntriesResponse)))
		for i, err := range errs {
			refused := err != nil && strings.Contains(err.Error(), "names a different sender")
			if refused != (claimed != "ca-b") {
				t.Errorf("message %d as %q: %v", i, claimed, err)
			}
		}
	}
}

// TestRaftHostile sends a member invalid messages from a dishonest leader. The member must reject each one, and then
// work with an honest leader.
func TestRaftHostile(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.start("ca-a")
	as, header := c.impersonate("ca-b", "ca-a")
	var members raft.Configuration
	for _, n := range c.names {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(n), Address: raft.ServerAddress(n)})
	}
	same := raft.EncodeConfiguration(members)
	members.Servers = members.Servers[:1]
	other := raft.EncodeConfiguration(members)
	const never, unread = "protocol violation", "EOF" // the connection closes before the library reads the message
	for what, x := range map[string]struct {
		append raft.AppendEntriesRequest
		why    string
	}{
		"a malformed configuration": {raft.AppendEntriesRequest{
			Term:    2,
			Entries: []*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: []byte("noise")}},
		}, never},
		"another configuration": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1, PrevLogTerm: 1,
			Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogConfiguration, Data: other}},
		}, never},
		"a nil entry": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{nil},
		}, unread},
		"a gap": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 3, Term: 2, Type: raft.LogNoop}},
			LeaderCommitIndex: 3,
		}, never},
		"an entry of a later term": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 3, Type: raft.LogNoop}},
		}, never},
		"decreasing terms": {raft.AppendEntriesRequest{
			Term:         2,
			PrevLogEntry: 1,
			PrevLogTerm:  1,
			Entries:      []*raft.Log{{Index: 2, Term: 2, Type: raft.LogNoop}, {Index: 3, Term: 1, Type: raft.LogNoop}},
		}, never},
		"a term below the previous entry's": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 2, Term: 1, Type: raft.LogNoop}},
		}, never},
		"an unknown entry type": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 2, Type: 99}},
		}, never},
		"too many entries": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: noops(2, 2, 20),
		}, unread},
		"an index in the range of pieces": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1<<63 | 1<<16, PrevLogTerm: 1, Entries: noops(1<<63|1<<16+1, 2, 1),
		}, never},
		"an index that collides with a piece": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1<<47 + 1, PrevLogTerm: 1, Entries: noops(1<<47+2, 2, 1), LeaderCommitIndex: 1 << 60,
		}, never},
		"data far beyond the commit index": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 5000, PrevLogTerm: 1,
			Entries:           []*raft.Log{{Index: 5001, Term: 2, Type: raft.LogConfiguration, Data: same}},
			LeaderCommitIndex: 900,
		}, never},
		"noops very far beyond the commit index": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1 << 21, PrevLogTerm: 1, Entries: noops(1<<21+1, 2, 8),
		}, never},
		"the maximum term": {raft.AppendEntriesRequest{Term: 1<<64 - 1}, never},
		"a malformed block": {raft.AppendEntriesRequest{
			Term:         2,
			PrevLogEntry: 1,
			PrevLogTerm:  1,
			Entries:      []*raft.Log{{Index: 2, Term: 2, Type: raft.LogCommand, Data: []byte("\x01noise")}},
		}, "entry 2"},
		"an unknown entry version": {raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1, PrevLogTerm: 1,
			Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogCommand, Data: []byte("\x02")}},
		}, "unsupported version"},
	} {
		x.append.RPCHeader = header
		err := as.AppendEntries("ca-a", "ca-a", &x.append, new(raft.AppendEntriesResponse))
		if err == nil || !strings.Contains(err.Error(), x.why) {
			t.Errorf("%s: %v", what, err)
		}
	}
	err := as.RequestVote("ca-a", "ca-a", &raft.RequestVoteRequest{RPCHeader: header, Term: 1<<64 - 1},
		new(raft.RequestVoteResponse))
	if err == nil || !strings.Contains(err.Error(), never) {
		t.Errorf("a vote in the maximum term: %v", err)
	}
	empty := ledger.Encode([]any{1, 0, []any{}})
	for what, x := range map[string]struct {
		req  raft.InstallSnapshotRequest
		data []byte
		why  string
	}{
		"noise": {raft.InstallSnapshotRequest{
			SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1,
		}, []byte("noise"), "snapshot is invalid"},
		"an unknown version": {raft.InstallSnapshotRequest{
			SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1,
		}, ledger.Encode([]any{2, 7, []any{}}), "snapshot is invalid"},
		"the format of an old library": {raft.InstallSnapshotRequest{Peers: []byte("noise")}, empty, never},
		"a different configuration": {raft.InstallSnapshotRequest{
			SnapshotVersion: 1, Configuration: other, ConfigurationIndex: 1,
		}, empty, never},
		"a malformed member list": {raft.InstallSnapshotRequest{
			SnapshotVersion: 1, Configuration: []byte("noise"), ConfigurationIndex: 1,
		}, empty, never},
		"a later term": {raft.InstallSnapshotRequest{
			SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1, LastLogTerm: 10,
		}, empty, never},
		"a height that no member has": {raft.InstallSnapshotRequest{
			SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1,
		}, ledger.Encode([]any{1, 1 << 40, []any{}}), "catching up"},
		"a rejected block": {raft.InstallSnapshotRequest{
			SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1,
		}, ledger.Encode([]any{1, 0, []any{[]any{5, c.block(77)}}}), "refused"},
	} {
		x.req.RPCHeader, x.req.Term, x.req.LastLogIndex, x.req.LastLogTerm, x.req.Size = header, 9, 9,
			max(9, x.req.LastLogTerm), int64(len(x.data))
		err := as.InstallSnapshot("ca-a", "ca-a", &x.req, new(raft.InstallSnapshotResponse), bytes.NewReader(x.data))
		if err == nil || !strings.Contains(err.Error(), x.why) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if kept, err := filepath.Glob(filepath.Join(c.dirs["ca-a"], "snapshots", "*")); err != nil || len(kept) > 0 {
		t.Errorf("got snapshots %v, %v", kept, err)
	}
	c.start("ca-b", "ca-c")
	c.order("ca-a")
	c.checkSameSequence()
}

// TestRaftUncommittedEntriesAreBounded checks that a leader that commits nothing cannot fill a member's disk, and that
// the member then works with an honest leader.
func TestRaftUncommittedEntriesAreBounded(t *testing.T) {
	testtier.Soak(t)
	c := newRaftCluster(t, 0)
	c.start("ca-a")
	as, header := c.impersonate("ca-b", "ca-a")
	block := append([]byte{1}, c.block(2)...)
	c.apps["ca-a"].refused.Store(0)
	last, term := uint64(1), uint64(1) // the initial configuration entry
	send := func(kind raft.LogType, data []byte) error {
		a := raft.AppendEntriesRequest{
			RPCHeader: header, Term: 2, PrevLogEntry: last, PrevLogTerm: term, Entries: noops(last+1, 2, 8),
		}
		for _, e := range a.Entries {
			e.Type, e.Data = kind, data
		}
		resp := new(raft.AppendEntriesResponse)
		if err := as.AppendEntries("ca-a", "ca-a", &a, resp); err != nil || !resp.Success {
			return errors.Join(errors.New("the entries were rejected"), err)
		}
		last, term = last+8, 2
		return nil
	}
	var err error
	for err == nil && last < 5000 {
		err = send(raft.LogCommand, block)
	}
	if err == nil || !strings.Contains(err.Error(), "beyond the commit index") {
		t.Fatalf("%d entries were accepted: %v", last, err)
	}
	if err := send(raft.LogNoop, nil); err != nil {
		t.Errorf("a new leader's first entries after them: %v", err)
	}

	// Nobody was elected in term 2, so ca-b and ca-c could still elect a leader in it. Raft would then take that
	// leader's entries for those above, and only package commit recovers from that. So ca-b must leave the term first.
	c.start("ca-b")
	toB, fromC := c.impersonate("ca-c", "ca-b")
	laterTerm := raft.AppendEntriesRequest{RPCHeader: fromC, Term: 3}
	if err := toB.AppendEntries("ca-b", "ca-b", &laterTerm, new(raft.AppendEntriesResponse)); err != nil {
		t.Fatal(err)
	}
	c.start("ca-c")
	c.order("ca-a")
	c.checkSameSequence()
}

func noops(from, term uint64, n int) (out []*raft.Log) {
	for i := range n {
		out = append(out, &raft.Log{Index: from + uint64(i), Term: term, Type: raft.LogNoop})
	}
	return out
}

// block returns a block of the given view, and makes ca-a reject that view.
func (c *raftCluster) block(view uint64) []byte {
	raw, _ := ordertest.Tx(c.apps["ca-a"].C, 1)
	block, _, err := c.apps["ca-b"].Assemble(c.ctx, c.apps["ca-b"].Last().Ref, view, ordertest.Source(raw.Raw))
	if err != nil {
		c.t.Fatal(err)
	}
	c.apps["ca-a"].refused.Store(view)
	return block
}

// respondAs runs a fake member that answers every request with the given term.
func (c *raftCluster) respondAs(name string, term func() uint64) {
	l := c.net.listen(name)
	c.t.Cleanup(func() { l.Close() })
	tr := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		MaxPool: 1, Timeout: time.Second, Stream: stream{l, nil},
	})
	c.t.Cleanup(func() { tr.Close() })
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(name), Addr: []byte(name)}
	go func() {
		for {
			select {
			case rpc := <-tr.Consumer():
				switch rpc.Command.(type) {
				case *raft.RequestPreVoteRequest:
					rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: term()}, nil)
				case *raft.AppendEntriesRequest:
					rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header, Term: term()}, nil)
				default:
					rpc.Respond(&raft.RequestVoteResponse{RPCHeader: header, Term: term()}, nil)
				}
			case <-c.ctx.Done():
				return
			}
		}
	}()
}

// TestRaftIgnoresMaximumTermInResponses checks that a response with the maximum term does not change a member's term.
func TestRaftIgnoresMaximumTermInResponses(t *testing.T) {
	c := newRaftCluster(t, 0)
	for _, name := range []string{"ca-b", "ca-c"} {
		c.respondAs(name, func() uint64 { return 1<<64 - 1 })
	}
	c.start("ca-a")
	ctx, cancel := context.WithTimeout(c.ctx, 20*heartbeat)
	defer cancel()
	if poll(ctx, func() bool { return c.engine("ca-a").Status().View > 1000 }) == nil {
		t.Errorf("the term rose to %d", c.engine("ca-a").Status().View)
	}
}

// TestRaftManyLongMessages checks that a member can have only two unfinished long messages at a time, and can send
// another when one ends.
func TestRaftManyLongMessages(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.start("ca-a")
	begin := func() (net.Conn, error) {
		conn, err := c.net.dial(c.ctx, "ca-b", "ca-a")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		// An AppendEntries request with one field of 8 MiB, of which only half is sent.
		if _, err = conn.Write([]byte("\x00\x81\xa6Leader\xc6\x00\x80\x00\x00")); err == nil {
			_, err = conn.Write(make([]byte, 4<<20))
		}
		return conn, err
	}
	var open []net.Conn
	for range 8 {
		if conn, err := begin(); err == nil {
			open = append(open, conn)
		}
	}
	if len(open) != 2 {
		t.Fatalf("%d unfinished messages were accepted", len(open))
	}
	_ = open[0].Close()
	if err := poll(c.ctx, func() bool { _, err := begin(); return err == nil }); err != nil {
		t.Error("no further message was accepted")
	}
	c.start("ca-c")
	c.order("ca-a") // while the long messages are still open
}

// TestRaftManyEntries checks that a short message with millions of empty entries is rejected, because the library
// allocates memory for each.
func TestRaftManyEntries(t *testing.T) {
	// An AppendEntries request whose only field is an array of 8 million empty maps.
	sent, err := newRaftCluster(t, 0).sendEndless("\x00\x81\xa7Entries\xdd\x00\x80\x00\x00",
		bytes.Repeat([]byte{0x80}, 1<<10), 512<<10)
	if err == nil {
		t.Errorf("%d entries were accepted", sent)
	}
}

// sendEndless has ca-b start a message to ca-a and then repeat a chunk, until the write fails or most bytes are sent.
func (c *raftCluster) sendEndless(begin string, chunk []byte, most int) (sent int, err error) {
	c.t.Helper()
	c.start("ca-a")
	conn, err := c.net.dial(c.ctx, "ca-b", "ca-a")
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte(begin)); err != nil {
		c.t.Fatal(err)
	}
	for err == nil && sent < most {
		var n int
		n, err = conn.Write(chunk)
		sent += n
	}
	return sent, err
}

// TestRaftOversizedResponse checks that a short response that announces gigabytes causes no large allocation.
func TestRaftOversizedResponse(t *testing.T) {
	c := newRaftCluster(t, 0)
	l := c.net.listen("ca-b")
	defer l.Close()
	asked := make(chan struct{}, 1)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() { // a response with no error and an unknown field that is a timestamp of 4 GiB
				go func() { _, _ = conn.Write([]byte("\xa0\x81\xa1x\xc9\xff\xff\xff\xff\xff")) }()
				_, _ = io.Copy(io.Discard, conn)
				select {
				case asked <- struct{}{}:
				default:
				}
			}()
		}
	}()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	c.start("ca-a")
	select {
	case <-asked: // ca-a has rejected the response and closed the connection
	case <-c.ctx.Done():
		t.Fatal("ca-a requested no vote")
	}
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 1<<30 {
		t.Errorf("%d MiB were allocated", (after.TotalAlloc-before.TotalAlloc)>>20)
	}
}

// TestRaftLongMessage checks that a member stops reading a message that is longer than any valid one.
func TestRaftLongMessage(t *testing.T) {
	// An AppendEntries request with one field of 4 GiB. The test stops soon after the limit, because the library copies
	// the field each time that it grows. A member without the limit would need minutes to read a few hundred MiB.
	sent, err := newRaftCluster(t, 0).sendEndless("\x00\x81\xa6Leader\xc6\xff\xff\xff\xff",
		make([]byte, 1<<20), order.MaxMessage+4<<20)
	if err == nil || errors.Is(err, net.ErrClosed) {
		t.Errorf("%d bytes were accepted, %v", sent, err)
	}
}
