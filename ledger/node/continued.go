package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// After a lost quorum, Rebuilt.Seal leaves a signer memory with an ordinary seal, and the commit machine opens the next
// log as it does after any seal. The sealed logs may once have been longer than the surviving copy. This file keeps the
// node away from that abandoned part.

// continued is the plan that this member applied last. It is zero if there is none.
type continued struct {
	ledger.Plan
	blocks map[ledger.Hash]*ledger.Block // certified blocks up to the plan's start, by hash
	reset  *ledger.ClockReset            // for the block at the plan's start, or nil
}

// awaitsReset reports whether the member has a clock reset that no final block carries yet.
func (m *Member) awaitsReset() bool {
	return m.continued.reset != nil && m.driver.lastFinal().Hash == m.continued.Start.Header
}

// resetClock applies the plan's clock reset to a new state, if the plan starts there.
func (c *continued) resetClock(st *state.State) {
	if c.reset != nil && st.Channel().Header == c.Start.Header {
		st.ResetClock(c.reset)
	}
}

// completeReset calls recordReset once the plan's start is final, unless another member has been faster.
func (m *Member) completeReset(ctx context.Context) {
	for m.driver.lastFinal().Height <= m.continued.Start.Height {
		if m.awaitsReset() {
			err := m.recordReset(ctx)
			if err == nil {
				return
			}
			m.cfg.Log.Error("cannot record the reset of the clock", "err", err)
		}
		if !sleep(ctx, m.cfg.Tick, nil) {
			return
		}
	}
}

// recordReset causes the block that carries a clock reset. Until then, verifiers would go by the wrong times of earlier
// continuations, and a backup would lack the repair. A block needs a transaction, and a node can sign only relays. So
// it submits an empty relay, which the ledger refuses but logs.
func (m *Member) recordReset(ctx context.Context) error {
	sets := m.roster.sets.Load()
	key := m.keyring.keyIn(sets.set, ledger.KeyBlock)
	if key == nil {
		return ErrKeys
	}
	signer, err := ledger.NewSigner(key, sets.set.ByName(m.cfg.Member).Keys[ledger.KeyBlock])
	if err != nil {
		return err
	}
	tx := ledger.Tx{Channel: sets.channel, Expires: ledger.MillisOf(m.cfg.Now()) + ledger.MaxExpiryAhead/2}
	s, err := ledger.SignTx(tx, [][]byte{ledger.EncodeBody(ledger.OpRelay, ledger.Relay{})}, ledger.ForLedger, signer)
	if err != nil {
		return err
	}
	it, err := m.intake.acceptFromPeer(ctx, s.Encode())
	if err != nil {
		return err
	}
	return m.intake.hold(it) // The watchdog sends it once the new log has a leader.
}

// readContinued reads the plan that this member applied last.
func readContinued(cfg *Config) (*continued, error) {
	raw, err := durablefs.Read(cfg.FS, path.Join(cfg.Dir, layout.Continued), layout.MaxContinued)
	if errors.Is(err, fs.ErrNotExist) {
		return &continued{}, nil
	}
	if err != nil {
		return nil, err
	}
	applied, err := layout.ParseContinued(raw)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", layout.ErrDamaged, layout.Continued, err)
	}
	plan := &continued{applied.Plan, map[ledger.Hash]*ledger.Block{}, applied.Reset}
	for _, raw := range applied.Blocks {
		b, err := ledger.ParseBlock(raw)
		if err != nil {
			return nil, fmt.Errorf("%w: %s: %w", layout.ErrDamaged, layout.Continued, err)
		}
		plan.blocks[b.Hash] = b
	}
	return plan, nil
}

// peerHeads has the cosigned checkpoints that the peers have shown. A member that has lost its data has also lost the
// plan, so it learns only from them that a later log exists.
type peerHeads struct {
	mu     sync.Mutex
	newest tlog.Checkpoint // by log, and then by size
	last   map[string]tlog.Checkpoint
}

// note records a peer's checkpoint, and reports whether it may have been abandoned. That is so if a later log exists,
// unless more than f peers have reached the checkpoint's size in its log. One of those is honest, and an honest member
// with such entries prevents a plan that loses them.
func (h *peerHeads) note(peer string, cp tlog.Checkpoint, f int) (doubtful bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.last == nil {
		h.last = map[string]tlog.Checkpoint{}
	}
	h.last[peer] = cp
	if cp.Log() > h.newest.Log() || cp.Log() == h.newest.Log() && cp.Size > h.newest.Size {
		h.newest = cp
	}
	reached := 0
	for _, other := range h.last {
		if other.Log() == cp.Log() && other.Size >= cp.Size {
			reached++
		}
	}
	return cp.Log() < h.newest.Log() && reached <= f
}

// size returns the size of the newest checkpoint. A larger one of an earlier log was abandoned.
func (h *peerHeads) size() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.newest.Size
}

// doubts records a peer's checkpoint, and reports whether this node must not catch up to it; see peerHeads.note.
func (p *peers) doubts(peer string, cp tlog.Checkpoint) bool {
	set := p.roster.sets.Load().newest
	return p.heads.note(peer, cp, len(set.Members)-int(set.Quorum))
}

// checkNotAbandoned returns an error for a cosigned checkpoint that goes beyond the point at which a later log
// continued. Catching up to it would take this node to another history, and waiting for its size would stop this node
// from signing.
func (p *peers) checkNotAbandoned(cp tlog.Checkpoint) error {
	abandoned := cp.Log() < p.continued.Log && cp.Size > p.continued.Size
	if v, err := p.store.Acquire(); err == nil { // This also protects a member that did not apply the plan itself.
		abandoned = abandoned || cp.Log() < tlog.Checkpoint{Origin: v.Head.Origin}.Log() && cp.Size > v.Head.Size
		v.Release()
	}
	if abandoned {
		return fmt.Errorf("its %d entries of log %d were abandoned after a lost quorum", cp.Size, cp.Log())
	}
	return nil
}
