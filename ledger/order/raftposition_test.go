package order_test

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
)

// partition stops one member from connecting to another. Existing connections stay open.
func (n *network) partition(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart = map[[2]string]bool{{from, to}: true}
}

// heal ends the partition.
func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart = nil
}

// newest returns the last index that a member has applied, and its position.
func (c *raftCluster) newest(name string) (uint64, order.Position) {
	c.t.Helper()
	for index := order.LastIndex(c.engine(name)); index > 0; index-- {
		if at, err := c.engine(name).Position(index); err == nil {
			return index, at
		}
	}
	c.t.Fatalf("%s has applied no entry", name)
	return 0, order.Position{}
}

// snapshot encodes a member's final height and its non-final blocks as an honest snapshot, except for the last without
// blocks.
func (c *raftCluster) snapshot(of string, without int) []byte {
	blocks, final := []any{}, c.apps[of].Last().Height
	delivered := c.apps[of].Delivered()
	for h := final + 1; delivered[h] != nil; h++ {
		blocks = append(blocks, []any{1, delivered[h]})
	}
	return ledger.Encode([]any{1, final, blocks[:len(blocks)-without]})
}

// initialConfiguration returns the encoded configuration with which every member starts.
func (c *raftCluster) initialConfiguration() []byte {
	var members raft.Configuration
	for _, n := range c.names {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(n), Address: raft.ServerAddress(n)})
	}
	return raft.EncodeConfiguration(members)
}

// TestRaftSnapshotPositionIsConfirmed sends a lagging member snapshots with a false position or missing blocks. It must
// reject them all and keep working. It must install a genuine snapshot once, and never move back to it.
func TestRaftSnapshotPositionIsConfirmed(t *testing.T) {
	c := newRaftCluster(t, 0)
	for _, n := range c.names {
		c.apps[n].Lag = 2
	}
	c.start(c.names...)
	c.order("ca-a")
	c.stop("ca-a")
	for range 5 {
		c.order("ca-c")
	}
	c.net.partition("ca-c", "ca-a")
	c.stop("ca-b")
	index, at := c.newest("ca-c")
	c.apps["ca-a"].Peer = c.apps["ca-c"].App
	c.start("ca-a")
	as, header := c.impersonate("ca-b", "ca-a")
	whole, short := c.snapshot("ca-c", 0), c.snapshot("ca-c", 1)
	send := func(
		data []byte, change func(*raft.InstallSnapshotRequest),
	) (resp raft.InstallSnapshotResponse, err error) {
		req := raft.InstallSnapshotRequest{
			RPCHeader: header, SnapshotVersion: 1, Term: 1 << 20, LastLogIndex: index, LastLogTerm: at.Term,
			Configuration: c.initialConfiguration(), ConfigurationIndex: at.Configured, Size: int64(len(data)),
		}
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
		"an absurd index": {whole, func(r *raft.InstallSnapshotRequest) { r.LastLogIndex = 1 << 40 },
			"too few members"},
		"the next index": {whole, func(r *raft.InstallSnapshotRequest) {
			r.LastLogIndex = order.LastIndex(c.engine("ca-c")) + 1
		}, "too few members"},
		"an absurd term": {whole, func(r *raft.InstallSnapshotRequest) { r.LastLogTerm = 1 << 20 },
			"its entry has term"},
		"a wrong configuration index": {whole, func(r *raft.InstallSnapshotRequest) { r.ConfigurationIndex++ },
			"different configuration"},
		"a missing block": {short, same, "lacks its block"},
		"a block at a wrong index": {ledger.Encode([]any{
			1,
			c.apps["ca-c"].Last().Height,
			[]any{[]any{index + 1, c.apps["ca-c"].Delivered()[3]}},
		}), same, "at a later index"},
	} {
		if _, err := send(x.data, x.change); err == nil || !strings.Contains(err.Error(), x.why) {
			t.Errorf("%s: %v", what, err)
		}
		if installed() > 0 {
			t.Fatalf("%s: the snapshot was installed", what)
		}
	}
	if last := order.LastIndex(c.engine("ca-a")); last >= index {
		t.Errorf("the member is at index %d", last)
	}
	for range 2 {
		if resp, err := send(whole, same); err != nil || !resp.Success {
			t.Errorf("%+v, %v", resp, err)
		}
	}
	if _, err := send(whole, func(r *raft.InstallSnapshotRequest) { r.LastLogTerm++ }); err == nil {
		t.Error("a snapshot with a wrong term was accepted")
	}
	if got, err := c.engine("ca-a").Position(index); err != nil || got != at {
		t.Errorf("the member is at %+v, %v, want %+v", got, err, at)
	}
	c.net.heal()
	c.order("ca-a")
	last, there := c.newest("ca-a")
	// The member must not move back, because the library panics if an entry to apply is missing.
	resp, err := send(whole, func(r *raft.InstallSnapshotRequest) { r.Term = c.engine("ca-a").Status().View })
	if err != nil || !resp.Success {
		t.Errorf("%+v, %v", resp, err)
	}
	if now, err := c.engine("ca-a").Position(last); err != nil || now != there {
		t.Fatalf("the member moved from %+v to %+v, %v", there, now, err)
	}
	c.start("ca-b")
	c.order("ca-c")
	c.checkSameSequence()
}

// TestRaftKeepsFinalEntries checks that a false leader can neither truncate a member's final entries nor make it start
// an election.
func TestRaftKeepsFinalEntries(t *testing.T) {
	c := newRaftCluster(t, 0)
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
		index, at = index-1, before // find the block itself, not the barrier after it
	}
	as, header := c.impersonate("ca-b", "ca-a")
	term := c.engine("ca-a").Status().View
	if err := as.TimeoutNow("ca-a", "ca-a", &raft.TimeoutNowRequest{RPCHeader: header},
		new(raft.TimeoutNowResponse)); err == nil {
		t.Error("a member that does not lead could trigger an election")
	}
	if now := c.engine("ca-a").Status().View; now != term {
		t.Errorf("got term %d, want %d", now, term)
	}
	noop := func(index uint64) []*raft.Log { return []*raft.Log{{Index: index, Term: term + 9, Type: raft.LogNoop}} }
	before, err := c.engine("ca-a").Position(4)
	if err != nil {
		t.Fatal(err)
	}
	for what, a := range map[string]raft.AppendEntriesRequest{
		"below":            {PrevLogEntry: 4, PrevLogTerm: before.Term, Entries: noop(5)},
		"the newest block": {PrevLogEntry: index - 1, PrevLogTerm: at.Term, Entries: noop(index)},
		"from the beginning": {
			Entries: []*raft.Log{
				{Index: 1, Term: term + 9, Type: raft.LogConfiguration, Data: c.initialConfiguration()},
				{Index: 2, Term: term + 9, Type: raft.LogNoop},
			},
		},
	} {
		a.RPCHeader, a.Term = header, term+9
		err := as.AppendEntries("ca-a", "ca-a", &a, new(raft.AppendEntriesResponse))
		if err == nil || !strings.Contains(err.Error(), "too few members") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if got, err := c.engine("ca-a").Position(index); err != nil || got != at ||
		order.LastIndex(c.engine("ca-a")) < index {
		t.Errorf("the log was truncated: %+v, %v", got, err)
	}
	c.order("ca-a")
	c.start("ca-b")
	c.order("ca-b")
	c.checkSameSequence()
}

// TestRaftExcluded checks that the members neither follow nor vote for the member that a new log excludes, and elect
// another one.
func TestRaftExcluded(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.sealed = 1 // excludes ca-b
	c.start("ca-a")
	as, header := c.impersonate("ca-b", "ca-a")
	const term = 1000
	for what, err := range map[string]error{
		"a heartbeat": as.AppendEntries("ca-a", "ca-a", &raft.AppendEntriesRequest{RPCHeader: header, Term: term},
			new(raft.AppendEntriesResponse)),
		"a vote": as.RequestVote("ca-a", "ca-a", &raft.RequestVoteRequest{
			RPCHeader: header, Term: term, LastLogIndex: 1000, LastLogTerm: 999, LeadershipTransfer: true,
		}, new(raft.RequestVoteResponse)),
	} {
		if err == nil || !strings.Contains(err.Error(), "excluding") {
			t.Errorf("%s: %v", what, err)
		}
	}
	c.start("ca-c")
	c.order("ca-a")
	if s := c.engine("ca-a").Status(); s.View >= term || s.Leader == "ca-b" {
		t.Errorf("got status %+v", s)
	}
	c.checkSameSequence()
}

// TestRaftExcludedVotes checks that the vote of an excluded member still counts, because another member may be
// down.
func TestRaftExcludedVotes(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.sealed = 1 // excludes ca-b
	c.start("ca-a", "ca-b")
	c.order("ca-a")
	if s := c.engine("ca-a").Status(); s.Leader != "ca-a" {
		t.Errorf("got status %+v", s)
	}
	c.checkSameSequence()
}

// TestRaftExcludedDisagreement checks that members elect a leader even if they exclude each other, as they do when
// their clocks disagree.
func TestRaftExcludedDisagreement(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.sealed = 1 // excludes ca-b
	c.start("ca-a")
	c.sealed = 3 // excludes ca-a
	c.start("ca-b")
	c.order("ca-a")
	c.checkSameSequence()
}

// TestRaftNeverTransfersToExcludedMember checks that a leader does not transfer its leadership to an excluded member.
// That member would lose the election, and then receive no more entries.
func TestRaftNeverTransfersToExcludedMember(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.sealed = 1 // excludes ca-b
	c.start(c.names...)
	c.order("ca-a")
	for range 3 {
		c.engine(c.leader()).HandOver()
		c.order("ca-a")
	}
	c.checkSameSequence()
}
