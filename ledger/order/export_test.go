package order

import (
	"time"

	"github.com/hashicorp/raft"
)

// LastIndex is the index of the newest entry in an engine's log.
func LastIndex(r *Raft) uint64 { return r.raft.LastIndex() }

// FirstIndex is the index of the oldest entry in an engine's log.
func FirstIndex(r *Raft) (uint64, error) { return r.logs.FirstIndex() }

// Fail ends an engine as a broken disk does.
func Fail(r *Raft, err error) { r.fail(err) }

// Snapshot has an engine make one now.
func Snapshot(r *Raft) error { return r.raft.Snapshot().Error() }

// Applied is the index of the newest entry that an engine has delivered.
func Applied(r *Raft) uint64 { return r.raft.AppliedIndex() }

// TellIdle sets after how long an idle leader's library tells followers what is committed; 0: its own default.
func TellIdle(c *RaftConfig, d time.Duration) { c.commitTimeout = d }

// BlockBytes is how many bytes of transactions a block takes.
const BlockBytes = blockBytes

// Turns is who is passed over, as of a sequence of looks.
type Turns struct{ t rotation }

// Look takes in what is seen now; a heartbeat is a second.
func (t *Turns) Look(now time.Time, term, final uint64, waits bool, leader string, members []string, f int) []string {
	t.t = t.t.step(now, time.Second, elections{term, final, waits, leader}, members, f)
	return t.t.out
}

// Choose is the choice of f names whose turn it is.
var Choose = choose

// Waits says whether an engine sees that something waits for others than who leads.
func Waits(r *Raft) bool { return r.elections().waits }

// Send has a leader send a member what it has after the first entry: nothing.
func Send(r *Raft, to string) error {
	var resp raft.AppendEntriesResponse
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r.cfg.Self), Addr: []byte(r.cfg.Self)}
	return r.transport.AppendEntries(raft.ServerID(to), raft.ServerAddress(to), &raft.AppendEntriesRequest{RPCHeader: header, Term: r.raft.CurrentTerm(), PrevLogEntry: 1, PrevLogTerm: 1}, &resp)
}
