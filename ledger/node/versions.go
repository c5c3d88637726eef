package node

import (
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/release"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// This file tracks the members' builds, and warns the operator about protocol versions that this build does not
// support.

// Every peer request and response names the sender's build, and the newest protocol version that the build supports.
const (
	headerBuild           = "Quorate-Build"
	headerProtocolVersion = "Quorate-Protocol-Version"
)

// A peer chooses the name of its build, and people read it in /readyz. These limits keep out long texts, markup and
// terminal escapes.
const (
	maxBuildName        = 64
	buildNameCharacters = "0123456789abcdefghijklmnopqrstuvwxyz.+-"
)

// peerBuilds records the build that each peer reports. It is used only for health output.
type peerBuilds struct {
	own wire.Build

	mu     sync.Mutex
	byPeer map[string]wire.Build
}

func newPeerBuilds() *peerBuilds {
	return &peerBuilds{
		own:    wire.Build{Name: release.Build(), ProtocolVersion: ledger.NewestProtocolVersion},
		byPeer: map[string]wire.Build{},
	}
}

// announce adds this node's build to the header of a request or a response.
func (b *peerBuilds) announce(h http.Header) {
	h.Set(headerBuild, b.own.Name)
	h.Set(headerProtocolVersion, strconv.FormatUint(b.own.ProtocolVersion, 10))
}

// note records the build in a peer's header. An invalid name is left out. An invalid version removes the peer's entry.
func (b *peerBuilds) note(peer string, h http.Header) {
	name := h.Get(headerBuild)
	if len(name) > maxBuildName || strings.Trim(name, buildNameCharacters) != "" {
		name = ""
	}
	n, err := strconv.ParseUint(h.Get(headerProtocolVersion), 10, 32)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		delete(b.byPeer, peer)
		return
	}
	b.byPeer[peer] = wire.Build{Name: name, ProtocolVersion: n}
}

// reported returns the build of this member and of each peer that reported one.
func (b *peerBuilds) reported(self string) map[string]wire.Build {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := map[string]wire.Build{self: b.own}
	maps.Copy(out, b.byPeer)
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
