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
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
)

// stream dials one pipe for a foreign transport.
type stream struct {
	net.Listener
	dial func() (net.Conn, error)
}

func (s stream) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) { return s.dial() }

// as is a member that says what it likes to another.
func (c *trio) as(name, to string) (*raft.NetworkTransport, raft.RPCHeader) {
	tr := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{MaxPool: 1, Timeout: 10 * time.Second,
		Stream: stream{&port{conns: make(chan net.Conn), quit: make(chan struct{})}, func() (net.Conn, error) { return c.net.dial(c.ctx, name, to) }}})
	c.t.Cleanup(func() { tr.Close() })
	return tr, raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(name), Addr: []byte(name)}
}

// TestRaftNames: a message counts for the member whose connection it comes over, or not at all.
func TestRaftNames(t *testing.T) {
	c := newTrio(t, 0)
	c.start("ca-a")
	as, header := c.as("ca-b", "ca-a")
	for _, claimed := range []string{"ca-b", "ca-c", "ca-a", ""} {
		header.ID, header.Addr = []byte(claimed), []byte(claimed)
		var errs []error
		errs = append(errs,
			as.RequestPreVote("ca-a", "ca-a", &raft.RequestPreVoteRequest{RPCHeader: header, Term: 9}, new(raft.RequestPreVoteResponse)),
			as.AppendEntries("ca-a", "ca-a", &raft.AppendEntriesRequest{RPCHeader: header, Term: 1}, new(raft.AppendEntriesResponse)))
		for i, err := range errs {
			if refused := err != nil && strings.Contains(err.Error(), "names a different sender"); refused != (claimed != "ca-b") {
				t.Errorf("message %d as %q: %v", i, claimed, err)
			}
		}
	}
}

// TestRaftHostile: a leader that sends what no honest one does is refused, message by message, and the member it sends
// it to lives on: with an honest leader it orders.
func TestRaftHostile(t *testing.T) {
	c := newTrio(t, 0)
	c.start("ca-a")
	as, header := c.as("ca-b", "ca-a")
	var members raft.Configuration
	for _, n := range c.names {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(n), Address: raft.ServerAddress(n)})
	}
	same := raft.EncodeConfiguration(members)
	members.Servers = members.Servers[:1]
	other := raft.EncodeConfiguration(members)
	const never, unread = "protocol violation", "EOF" // the connection is ended before the library has read it
	for what, x := range map[string]struct {
		append raft.AppendEntriesRequest
		why    string
	}{
		"a configuration of noise":         {raft.AppendEntriesRequest{Term: 2, Entries: []*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: []byte("noise")}}}, never},
		"another configuration":            {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogConfiguration, Data: other}}}, never},
		"no entry":                         {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{nil}}, unread},
		"a gap":                            {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 3, Term: 2, Type: raft.LogNoop}}, LeaderCommitIndex: 3}, never},
		"an entry of a later term":         {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 3, Type: raft.LogNoop}}}, never},
		"terms that fall":                  {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogNoop}, {Index: 3, Term: 1, Type: raft.LogNoop}}}, never},
		"a term below the one before":      {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 2, Term: 1, Type: raft.LogNoop}}}, never},
		"an entry of no type":              {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 2, Type: 99}}}, never},
		"too many entries":                 {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: noops(2, 2, 20)}, unread},
		"an entry behind all indexes":      {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1<<63 | 1<<16, PrevLogTerm: 1, Entries: noops(1<<63|1<<16+1, 2, 1)}, never},
		"an entry after another's piece":   {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1<<47 + 1, PrevLogTerm: 1, Entries: noops(1<<47+2, 2, 1), LeaderCommitIndex: 1 << 60}, never},
		"data far from what is committed":  {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 5000, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 5001, Term: 2, Type: raft.LogConfiguration, Data: same}}, LeaderCommitIndex: 900}, never},
		"noops very far from it":           {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1 << 21, PrevLogTerm: 1, Entries: noops(1<<21+1, 2, 8)}, never},
		"the last term":                    {raft.AppendEntriesRequest{Term: 1<<64 - 1}, never},
		"a block of noise":                 {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogCommand, Data: []byte("\x01noise")}}}, "entry 2"},
		"a block of another entry version": {raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogCommand, Data: []byte("\x02")}}}, "unsupported version"},
	} {
		x.append.RPCHeader = header
		if err := as.AppendEntries("ca-a", "ca-a", &x.append, new(raft.AppendEntriesResponse)); err == nil || !strings.Contains(err.Error(), x.why) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := as.RequestVote("ca-a", "ca-a", &raft.RequestVoteRequest{RPCHeader: header, Term: 1<<64 - 1}, new(raft.RequestVoteResponse)); err == nil || !strings.Contains(err.Error(), never) {
		t.Errorf("a vote in the last term: %v", err)
	}
	empty := ledger.Encode([]any{1, 0, []any{}})
	for what, x := range map[string]struct {
		req  raft.InstallSnapshotRequest
		data []byte
		why  string
	}{
		"noise":                   {raft.InstallSnapshotRequest{SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1}, []byte("noise"), "snapshot is invalid"},
		"of another version":      {raft.InstallSnapshotRequest{SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1}, ledger.Encode([]any{2, 7, []any{}}), "snapshot is invalid"},
		"of an old library":       {raft.InstallSnapshotRequest{Peers: []byte("noise")}, empty, never},
		"other members":           {raft.InstallSnapshotRequest{SnapshotVersion: 1, Configuration: other, ConfigurationIndex: 1}, empty, never},
		"members of noise":        {raft.InstallSnapshotRequest{SnapshotVersion: 1, Configuration: []byte("noise"), ConfigurationIndex: 1}, empty, never},
		"of a later term":         {raft.InstallSnapshotRequest{SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1, LastLogTerm: 10}, empty, never},
		"a height nobody is at":   {raft.InstallSnapshotRequest{SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1}, ledger.Encode([]any{1, 1 << 40, []any{}}), "catching up"},
		"a block that is refused": {raft.InstallSnapshotRequest{SnapshotVersion: 1, Configuration: same, ConfigurationIndex: 1}, ledger.Encode([]any{1, 0, []any{[]any{5, c.block(77)}}}), "refused"},
	} {
		x.req.RPCHeader, x.req.Term, x.req.LastLogIndex, x.req.LastLogTerm, x.req.Size = header, 9, 9, max(9, x.req.LastLogTerm), int64(len(x.data))
		if err := as.InstallSnapshot("ca-a", "ca-a", &x.req, new(raft.InstallSnapshotResponse), bytes.NewReader(x.data)); err == nil || !strings.Contains(err.Error(), x.why) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if kept, err := filepath.Glob(filepath.Join(c.dirs["ca-a"], "snapshots", "*")); err != nil || len(kept) > 0 {
		t.Errorf("%v %v", kept, err)
	}
	c.start("ca-b", "ca-c")
	c.order("ca-a")
	c.same()
}

// TestRaftEndlessTail: a leader that commits nothing of what it sends is refused before the member's disk is full; with
// an honest one the member orders, or leads itself.
func TestRaftEndlessTail(t *testing.T) {
	testtier.Soak(t)
	c := newTrio(t, 0)
	c.start("ca-a")
	as, header := c.as("ca-b", "ca-a")
	block := append([]byte{1}, c.block(2)...)
	c.apps["ca-a"].refused.Store(0)
	last, term := uint64(1), uint64(1) // of the entry that every founder begins with
	send := func(kind raft.LogType, data []byte) error {
		a := raft.AppendEntriesRequest{RPCHeader: header, Term: 2, PrevLogEntry: last, PrevLogTerm: term, Entries: noops(last+1, 2, 8)}
		for _, e := range a.Entries {
			e.Type, e.Data = kind, data
		}
		resp := new(raft.AppendEntriesResponse)
		if err := as.AppendEntries("ca-a", "ca-a", &a, resp); err != nil || !resp.Success {
			return errors.Join(errors.New("not taken"), err)
		}
		last, term = last+8, 2
		return nil
	}
	var err error
	for err == nil && last < 5000 {
		err = send(raft.LogCommand, block)
	}
	if err == nil || !strings.Contains(err.Error(), "beyond the commit index") {
		t.Fatalf("%d entries were taken: %v", last, err)
	}
	if err := send(raft.LogNoop, nil); err != nil {
		t.Errorf("a leader's first entries behind them: %v", err)
	}
	c.start("ca-b", "ca-c")
	c.order("ca-a")
	c.same()
}

func noops(from, term uint64, n int) (out []*raft.Log) {
	for i := range n {
		out = append(out, &raft.Log{Index: from + uint64(i), Term: term, Type: raft.LogNoop})
	}
	return out
}

// block is one of a view that ca-a refuses.
func (c *trio) block(view uint64) []byte {
	raw, _ := ordertest.Tx(c.apps["ca-a"].C, 1)
	block, _, err := c.apps["ca-b"].Assemble(c.ctx, c.apps["ca-b"].Last().Ref, view, [][]byte{raw})
	if err != nil {
		c.t.Fatal(err)
	}
	c.apps["ca-a"].refused.Store(view)
	return block
}

// answer is a member that answers whatever it is asked in a term of its choice.
func (c *trio) answer(name string, term func() uint64) {
	l := c.net.listen(name)
	c.t.Cleanup(func() { l.Close() })
	tr := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{MaxPool: 1, Timeout: time.Second, Stream: stream{l, nil}})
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

// TestRaftLyingAnswers: members that answer every request for a vote in the last term there is change nobody's term.
func TestRaftLyingAnswers(t *testing.T) {
	testtier.SkipShort(t)
	c := newTrio(t, 0)
	for _, name := range []string{"ca-b", "ca-c"} {
		c.answer(name, func() uint64 { return 1<<64 - 1 })
	}
	c.start("ca-a")
	ctx, cancel := context.WithTimeout(c.ctx, 20*heartbeat)
	defer cancel()
	if poll(ctx, func() bool { return c.engine("ca-a").Status().View > 1000 }) == nil {
		t.Errorf("term %d", c.engine("ca-a").Status().View)
	}
}

// TestRaftManyLongMessages: of the long messages that a member sends and does not finish, two are kept. When they have
// ended it may send others.
func TestRaftManyLongMessages(t *testing.T) {
	c := newTrio(t, 0)
	c.start("ca-a")
	begin := func() (net.Conn, error) {
		conn, err := c.net.dial(c.ctx, "ca-b", "ca-a")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		// AppendEntries, a map of one field whose value is 8 MiB long, of which half comes.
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
		t.Fatalf("%d messages are held", len(open))
	}
	_ = open[0].Close()
	if err := poll(c.ctx, func() bool { _, err := begin(); return err == nil }); err != nil {
		t.Error("nothing is taken any more")
	}
	c.start("ca-c")
	c.order("ca-a") // all the while
}

// TestRaftManyEntries: a message of few bytes that would take much memory is not read: the library makes room for each
// entry, be it empty.
func TestRaftManyEntries(t *testing.T) {
	// AppendEntries, a map of one field, an array of 8 million empty maps.
	if sent, err := newTrio(t, 0).tells("\x00\x81\xa7Entries\xdd\x00\x80\x00\x00", bytes.Repeat([]byte{0x80}, 1<<10), 512<<10); err == nil {
		t.Errorf("%d entries were taken", sent)
	}
}

// tells has ca-b begin a message to ca-a and go on with a chunk, again and again, until that is refused or most bytes
// were taken.
func (c *trio) tells(begin string, chunk []byte, most int) (sent int, err error) {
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

// TestRaftLongAnswer: a member that answers with few bytes which announce gigabytes has no room made for them.
func TestRaftLongAnswer(t *testing.T) {
	c := newTrio(t, 0)
	l := c.net.listen("ca-b")
	defer l.Close()
	asked := make(chan struct{}, 1)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() { // no error, and a field that nobody has, of a time of 4 GiB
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
	case <-asked: // and given up: what it answered was refused
	case <-c.ctx.Done():
		t.Fatal("ca-a asks nobody for a vote")
	}
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 1<<30 {
		t.Errorf("%d MiB were made room for", (after.TotalAlloc-before.TotalAlloc)>>20)
	}
}

// TestRaftLongMessage: a message longer than any that an honest member sends is not read to its end.
func TestRaftLongMessage(t *testing.T) {
	testtier.SkipShort(t)
	// AppendEntries, a map of one field whose value is 4 GiB long.
	sent, err := newTrio(t, 0).tells("\x00\x81\xa6Leader\xc6\xff\xff\xff\xff", make([]byte, 1<<20), 256<<20)
	if err == nil || errors.Is(err, net.ErrClosed) {
		t.Errorf("%d bytes were taken, %v", sent, err)
	}
}
