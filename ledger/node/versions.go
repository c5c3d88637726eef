package node

import (
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// This file tracks the protocol versions that the members' builds support, and warns the operator about versions that
// this build does not support.

// headerProtocolVersion is the HTTP header in which every peer request and response reports the newest protocol version
// that the sender supports.
const headerProtocolVersion = "Quorate-Protocol-Version"

// peerVersions records the newest protocol version that each peer reports. It is used only for health output.
type peerVersions struct {
	mu    sync.Mutex
	rules map[string]uint64 // by peer
}

// note records the version that a peer reports. An invalid value removes the peer's entry.
func (b *peerVersions) note(peer, rules string) {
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

// reported returns the newest protocol version of this member and of each peer that reported one.
func (b *peerVersions) reported(self string) map[string]uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := map[string]uint64{self: ledger.NewestProtocolVersion}
	maps.Copy(out, b.rules)
	return out
}

// upgradeWatch follows the newest protocol version that the log mentions. It is not safe for concurrent use.
type upgradeWatch struct {
	log     *slog.Logger
	upgrade state.Upgrade
}

// check logs a warning when the newest executed block refers to a protocol version that this build does not
// support. The operator learns of it in time, because the proposal and the decision both precede the first block that
// uses the version.
func (w *upgradeWatch) check(head *state.State) {
	was := w.upgrade
	w.upgrade = head.Upgrade()
	if w.upgrade == was {
		return
	}
	switch u := w.unsupported(); {
	case u == nil && was.Version > ledger.NewestProtocolVersion:
		w.log.Warn("an upgrade is no longer needed")
	case u == nil:
	case u.Stage == state.StageOpen.String():
		w.log.Warn("a newer build may be needed", "why", u.Message)
	default:
		w.log.Error("A NEWER BUILD IS NEEDED", "why", u.Message)
	}
}

// unsupported returns the proposed or active protocol version that this build does not support, or nil if there
// is none.
func (w *upgradeWatch) unsupported() *wire.Upgrade {
	s := w.upgrade
	if s.Version <= ledger.NewestProtocolVersion {
		return nil
	}
	u := &wire.Upgrade{Version: s.Version, Stage: s.Stage.String(), LogIndex: s.LogIndex}
	known := fmt.Sprintf("this build supports only versions up to %d", ledger.NewestProtocolVersion)
	if s.Stage != state.StageInForce {
		at := time.UnixMilli(int64(s.At)).UTC()
		u.At = &at
	}
	switch s.Stage {
	case state.StageOpen:
		u.Message = fmt.Sprintf("members are voting on protocol version %d (proposal %d), but %s; install a newer build before it takes effect, or vote against it", s.Version, s.LogIndex, known)
	case state.StageDecided:
		u.Message = fmt.Sprintf("protocol version %d is approved (proposal %d) and takes effect at %s, but %s; install a newer build before then", s.Version, s.LogIndex, u.At.Format(time.RFC3339), known)
	case state.StageInForce:
		u.Message = fmt.Sprintf("protocol version %d is active, but %s; this node serves existing data and cannot cosign new blocks; install a newer build and restart it with the same directory", s.Version, known)
	}
	return u
}
