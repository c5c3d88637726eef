package node

import (
	"fmt"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
)

// Which protocol versions the members' builds know, and what this one's operator must be told of versions that it does not
// know.

// headerRules is the newest protocol version of a peer's build, in all it asks and answers.
const headerRules = "Quorate-Rules"

// builds are the newest protocol versions of the peers' builds, as each says of itself. It decides nothing.
type builds struct {
	mu    sync.Mutex
	rules map[string]uint64 // by peer
}

// note takes what a peer says; a peer that says nothing valid is forgotten.
func (b *builds) note(peer, rules string) {
	n, err := strconv.ParseUint(rules, 10, 32)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		delete(b.rules, peer)
		return
	}
	if b.rules == nil {
		b.rules = map[string]uint64{}
	}
	b.rules[peer] = n
}

// told are the versions of this member's build and of those that told; of a member alone, its own.
func (x *exchange) told(self string) map[string]uint64 {
	out := map[string]uint64{}
	if x != nil {
		x.builds.mu.Lock()
		out = maps.Clone(x.builds.rules)
		x.builds.mu.Unlock()
	}
	if out == nil {
		out = map[string]uint64{}
	}
	out[self] = ledger.NewestRules
	return out
}

// Upgrade is a protocol version that this build does not know.
type Upgrade struct {
	Version uint64     `json:"version"`
	Stage   string     `json:"stage"`          // proposed, decided, in-force
	Leaf    uint64     `json:"leaf,omitempty"` // of the proposal, until it is in force
	At      *time.Time `json:"at,omitempty"`   // proposed: until when members vote; decided: from when on it takes effect
	Message string     `json:"message"`
}

// lookAhead sees what the newest executed block says of protocol versions, and tells the operator of a new one that this
// build does not know: in time, for a proposal is seen before it is decided, and a decision before the first block that
// is judged by it.
func (n *Node) lookAhead(head *state.State) {
	was := n.upgrade
	n.upgrade = head.Upgrade()
	if n.upgrade == was {
		return
	}
	switch u := n.missing(); {
	case u == nil && was.Version > ledger.NewestRules:
		n.cfg.Log.Warn("no newer build is needed any more")
	case u == nil:
	case u.Stage == state.StageOpen.String():
		n.cfg.Log.Warn("a newer build may be needed", "why", u.Message)
	default:
		n.cfg.Log.Error("A NEWER BUILD IS NEEDED", "why", u.Message)
	}
}

// missing is the protocol version that this build does not know; nil when there is none. On the loop.
func (n *Node) missing() *Upgrade {
	s := n.upgrade
	if s.Version <= ledger.NewestRules {
		return nil
	}
	u := &Upgrade{Version: s.Version, Stage: s.Stage.String(), Leaf: s.Leaf}
	known := fmt.Sprintf("this build knows up to version %d", ledger.NewestRules)
	if s.Stage != state.StageInForce {
		at := time.UnixMilli(int64(s.At)).UTC()
		u.At = &at
	}
	switch s.Stage {
	case state.StageOpen:
		u.Message = fmt.Sprintf("members vote on protocol version %d (proposal of leaf %d), %s: install a newer build before it is in force, or vote against it", s.Version, s.Leaf, known)
	case state.StageDecided:
		u.Message = fmt.Sprintf("protocol version %d is decided (proposal of leaf %d) and takes effect from %s on, %s: install a newer build before", s.Version, s.Leaf, u.At.Format(time.RFC3339), known)
	case state.StageInForce:
		u.Message = fmt.Sprintf("protocol version %d is in force, %s: this node cosigns nothing that follows, and serves what it has; install a newer build, on the same directory", s.Version, known)
	}
	return u
}
