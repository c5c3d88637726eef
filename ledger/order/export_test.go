package order

import (
	"time"

	"github.com/hashicorp/raft"
)

// LastIndex returns the index of the newest entry in an engine's log.
func LastIndex(r *Raft) uint64 { return r.life.library().LastIndex() }

// FirstIndex returns the index of the oldest entry in an engine's log.
func FirstIndex(r *Raft) (uint64, error) { return r.positions.logs.FirstIndex() }

// Fail stops an engine as a disk failure would.
func Fail(r *Raft, err error) { r.life.fail(err) }

// Snapshot makes an engine take a snapshot now.
func Snapshot(r *Raft) error { return r.life.library().Snapshot().Error() }

// SnapshotBytes is the size of the entries that cause a snapshot.
const SnapshotBytes = snapshotBytes

// MaxMessage is the size in bytes of the longest request that an engine reads.
const MaxMessage = maxMessage

// Applied returns the index of the newest entry that an engine has delivered.
func Applied(r *Raft) uint64 { return r.life.library().AppliedIndex() }

// SetCommitTimeout sets the time after which an idle leader sends its commit index to the followers. Zero selects the
// default.
func SetCommitTimeout(c *RaftConfig, d time.Duration) { c.commitTimeout = d }

// BlockBytes is the maximum size of the transactions in a block.
const BlockBytes = blockBytes

// Rotation exposes the state that decides which members are excluded from elections.
type Rotation struct{ t rotation }

// Step records an observation, and returns the excluded members. A heartbeat is one second.
func (t *Rotation) Step(now time.Time, term uint64, leader string, requested bool, members []string, f int) []string {
	t.t.beat = time.Second
	t.t.step(now, observation{members, f, term, leader, requested})
	return t.t.out
}

// Choose returns the f members that a turn excludes.
var Choose = choose

// Send makes a leader send a member an AppendEntries request without entries.
func Send(r *Raft, to string) error {
	var resp raft.AppendEntriesResponse
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r.cfg.Self), Addr: []byte(r.cfg.Self)}
	return r.transport.AppendEntries(raft.ServerID(to), raft.ServerAddress(to), &raft.AppendEntriesRequest{
		RPCHeader: header, Term: r.life.library().CurrentTerm(), PrevLogEntry: 1, PrevLogTerm: 1,
	}, &resp)
}

// FirstElectionDue reports whether an engine is about to start the first election of its log, which raises its term.
func FirstElectionDue(r *Raft) bool {
	return r.cfg.Members[0] == r.cfg.Self && r.life.term() == 1 &&
		!r.transport.rejoining.Load() && r.proposer.fit() == nil
}

// Exclude makes an engine exclude a member, as a new turn does.
func Exclude(r *Raft, member string) {
	r.transport.exclude([]string{member}, time.Now())
	signal(r.proposer.excluded)
}
