package order_test

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
)

// cut has a member reach another no more; connections that are there stay.
func (n *network) cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart = map[[2]string]bool{{from, to}: true}
}

// join ends every cut.
func (n *network) join() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart = nil
}

// newest is the last place in its log that a member has applied.
func (c *trio) newest(name string) (uint64, order.Position) {
	c.t.Helper()
	for index := order.LastIndex(c.engine(name)); index > 0; index-- {
		if at, err := c.engine(name).Position(index); err == nil {
			return index, at
		}
	}
	c.t.Fatalf("%s is nowhere", name)
	return 0, order.Position{}
}

// snapshot is what an honest member sends of another's state: how far it is final, and the blocks above.
func (c *trio) snapshot(of string, without int) []byte {
	blocks, final := []any{}, c.apps[of].Last().Height
	delivered := c.apps[of].Delivered()
	for h := final + 1; delivered[h] != nil; h++ {
		blocks = append(blocks, []any{1, delivered[h]})
	}
	return ledger.Encode([]any{1, final, blocks[:len(blocks)-without]})
}

// founders are what every member begins with.
func (c *trio) founders() []byte {
	var members raft.Configuration
	for _, n := range c.names {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(n), Address: raft.ServerAddress(n)})
	}
	return raft.EncodeConfiguration(members)
}

// TestRaftPosition: a member that is behind is sent snapshots by a dishonest one, which says that they end where nobody
// is, or leaves out blocks. None is installed, and the member votes and orders with the honest one as before. One that
// ends where the honest member is, is installed, once: it brings nobody back.
func TestRaftPosition(t *testing.T) {
	testtier.SkipShort(t)
	c := newTrio(t, 0)
	for _, n := range c.names {
		c.apps[n].Lag = 2
	}
	c.start(c.names...)
	c.order("ca-a")
	c.stop("ca-a")
	for range 5 {
		c.order("ca-c")
	}
	c.net.cut("ca-c", "ca-a")
	c.stop("ca-b")
	index, at := c.newest("ca-c")
	c.apps["ca-a"].Peer = c.apps["ca-c"].App
	c.start("ca-a")
	as, header := c.as("ca-b", "ca-a")
	whole, short := c.snapshot("ca-c", 0), c.snapshot("ca-c", 1)
	send := func(data []byte, change func(*raft.InstallSnapshotRequest)) (resp raft.InstallSnapshotResponse, err error) {
		req := raft.InstallSnapshotRequest{RPCHeader: header, SnapshotVersion: 1, Term: 1 << 20, LastLogIndex: index, LastLogTerm: at.Term,
			Configuration: c.founders(), ConfigurationIndex: at.Configured, Size: int64(len(data))}
		change(&req)
		return resp, as.InstallSnapshot("ca-a", "ca-a", &req, &resp, bytes.NewReader(data))
	}
	same := func(*raft.InstallSnapshotRequest) {}
	installed := func() int {
		kept, err := filepath.Glob(filepath.Join(c.dirs["ca-a"], "snapshots", "*"))
		if err != nil {
			t.Fatal(err)
		}
		return len(kept)
	}
	for what, x := range map[string]struct {
		data   []byte
		change func(*raft.InstallSnapshotRequest)
		why    string
	}{
		"an absurd index":              {whole, func(r *raft.InstallSnapshotRequest) { r.LastLogIndex = 1 << 40 }, "too few members"},
		"the next index":               {whole, func(r *raft.InstallSnapshotRequest) { r.LastLogIndex = order.LastIndex(c.engine("ca-c")) + 1 }, "too few members"},
		"an absurd term":               {whole, func(r *raft.InstallSnapshotRequest) { r.LastLogTerm = 1 << 20 }, "its entry has term"},
		"a configuration of elsewhere": {whole, func(r *raft.InstallSnapshotRequest) { r.ConfigurationIndex++ }, "different configuration"},
		"a block left out":             {short, same, "lacks its block"},
		"a block of elsewhere":         {ledger.Encode([]any{1, c.apps["ca-c"].Last().Height, []any{[]any{index + 1, c.apps["ca-c"].Delivered()[3]}}}), same, "at a later index"},
	} {
		if _, err := send(x.data, x.change); err == nil || !strings.Contains(err.Error(), x.why) {
			t.Errorf("%s: %v", what, err)
		}
		if installed() > 0 {
			t.Fatalf("%s: it is installed", what)
		}
	}
	if last := order.LastIndex(c.engine("ca-a")); last >= index {
		t.Errorf("it is at index %d", last)
	}
	for range 2 {
		if resp, err := send(whole, same); err != nil || !resp.Success {
			t.Errorf("%+v, %v", resp, err)
		}
	}
	if _, err := send(whole, func(r *raft.InstallSnapshotRequest) { r.LastLogTerm++ }); err == nil {
		t.Error("it is taken back to an entry that it does not have")
	}
	if got, err := c.engine("ca-a").Position(index); err != nil || got != at {
		t.Errorf("it is at %+v, %v, not at %+v", got, err, at)
	}
	c.net.join()
	c.order("ca-a")
	last, there := c.newest("ca-a")
	// Going back would be the end of it: the library panics where an entry to apply is gone.
	if resp, err := send(whole, func(r *raft.InstallSnapshotRequest) { r.Term = c.engine("ca-a").Status().View }); err != nil || !resp.Success {
		t.Errorf("%+v, %v", resp, err)
	}
	if now, err := c.engine("ca-a").Position(last); err != nil || now != there {
		t.Fatalf("it was at %+v, and is at %+v, %v", there, now, err)
	}
	c.start("ca-b")
	c.order("ca-c")
	c.same()
}

// TestRaftKeeps: who claims to lead does not have a member cut its log below what is final there, nor stand for
// election. The member goes on with the honest one, at the same place.
func TestRaftKeeps(t *testing.T) {
	c := newTrio(t, 0)
	c.start(c.names...)
	for range 12 {
		c.order("ca-a")
	}
	c.stop("ca-b")
	c.order("ca-a")
	index, at := c.newest("ca-a")
	for {
		before, err := c.engine("ca-a").Position(index - 1)
		if err != nil {
			t.Fatal(err)
		}
		if before.Head != at.Head {
			break
		}
		index, at = index-1, before // the block, and not the barrier behind it
	}
	as, header := c.as("ca-b", "ca-a")
	term := c.engine("ca-a").Status().View
	if err := as.TimeoutNow("ca-a", "ca-a", &raft.TimeoutNowRequest{RPCHeader: header}, new(raft.TimeoutNowResponse)); err == nil {
		t.Error("it stands for election by the word of who does not lead")
	}
	if now := c.engine("ca-a").Status().View; now != term {
		t.Errorf("term %d, not %d", now, term)
	}
	noop := func(index uint64) []*raft.Log { return []*raft.Log{{Index: index, Term: term + 9, Type: raft.LogNoop}} }
	before, err := c.engine("ca-a").Position(4)
	if err != nil {
		t.Fatal(err)
	}
	for what, a := range map[string]raft.AppendEntriesRequest{
		"below":            {PrevLogEntry: 4, PrevLogTerm: before.Term, Entries: noop(5)},
		"the newest block": {PrevLogEntry: index - 1, PrevLogTerm: at.Term, Entries: noop(index)},
		"from the beginning": {Entries: []*raft.Log{{Index: 1, Term: term + 9, Type: raft.LogConfiguration, Data: c.founders()},
			{Index: 2, Term: term + 9, Type: raft.LogNoop}}},
	} {
		a.RPCHeader, a.Term = header, term+9
		if err := as.AppendEntries("ca-a", "ca-a", &a, new(raft.AppendEntriesResponse)); err == nil || !strings.Contains(err.Error(), "too few members") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if got, err := c.engine("ca-a").Position(index); err != nil || got != at || order.LastIndex(c.engine("ca-a")) < index {
		t.Errorf("its log is cut: %+v, %v", got, err)
	}
	c.order("ca-a")
	c.start("ca-b")
	c.order("ca-b")
	c.same()
}

// TestRaftOutgoing: who led a log when it was sealed is neither followed nor voted for in the next one, and the others
// elect one of themselves.
func TestRaftOutgoing(t *testing.T) {
	c := newTrio(t, 0)
	c.leaving = []string{"ca-b"}
	c.start("ca-a")
	as, header := c.as("ca-b", "ca-a")
	const term = 1000
	for what, err := range map[string]error{
		"a heartbeat": as.AppendEntries("ca-a", "ca-a", &raft.AppendEntriesRequest{RPCHeader: header, Term: term}, new(raft.AppendEntriesResponse)),
		"a vote": as.RequestVote("ca-a", "ca-a", &raft.RequestVoteRequest{RPCHeader: header, Term: term, LastLogIndex: 1000, LastLogTerm: 999,
			LeadershipTransfer: true}, new(raft.RequestVoteResponse)),
	} {
		if err == nil || !strings.Contains(err.Error(), "temporarily ignoring") {
			t.Errorf("%s: %v", what, err)
		}
	}
	c.start("ca-c")
	c.order("ca-a")
	if s := c.engine("ca-a").Status(); s.View >= term || s.Leader == "ca-b" {
		t.Errorf("%+v", s)
	}
	c.same()
}

// TestRaftOutgoingVotes: the vote of who led a log when it was sealed counts in the next one: another member may be
// away.
func TestRaftOutgoingVotes(t *testing.T) {
	c := newTrio(t, 0)
	c.leaving = []string{"ca-b"}
	c.start("ca-a", "ca-b")
	c.order("ca-a")
	if s := c.engine("ca-a").Status(); s.Leader != "ca-a" {
		t.Errorf("%+v", s)
	}
	c.same()
}

// TestRaftOutgoingApart: members that saw different ones lead when a log was sealed, and so have nobody whom enough of
// them follow, elect one all the same.
func TestRaftOutgoingApart(t *testing.T) {
	testtier.SkipShort(t)
	c := newTrio(t, 0)
	c.leaving = []string{"ca-b"}
	c.start("ca-a")
	c.leaving = []string{"ca-a"}
	c.start("ca-b")
	c.order("ca-a")
	c.same()
}

// TestRaftHandsOnToNobodyIgnored: a leader does not hand leadership on to whom the others do not follow: he would stand
// for election in vain, and have no entry from then on.
func TestRaftHandsOnToNobodyIgnored(t *testing.T) {
	c := newTrio(t, 0)
	c.leaving = []string{"ca-b"}
	c.start(c.names...)
	c.order("ca-a")
	for range 3 {
		c.engine(c.leader()).HandOver()
		c.order("ca-a")
	}
	c.same()
}
