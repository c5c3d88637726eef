package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// After a lost quorum, Rebuilt.Seal leaves a signer memory with an ordinary seal, and the commit machine opens the next
// log as it does after any seal. The sealed logs may once have been longer than the surviving copy. This file keeps the
// node away from that abandoned part.

// continued is the plan that this member applied last. It is zero if there is none.
type continued struct {
	layout.Plan
	blocks map[ledger.Hash]*ledger.Block // certified blocks up to the plan's start, by hash
}

// readContinued reads the plan that this member applied last.
func (n *Node) readContinued() error {
	raw, err := durablefs.Read(n.cfg.FS, path.Join(n.cfg.Dir, layout.Continued), layout.MaxContinued)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	applied, err := layout.ParseContinued(raw)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", layout.ErrDamaged, layout.Continued, err)
	}
	n.continued = continued{applied.Plan, map[ledger.Hash]*ledger.Block{}}
	for _, raw := range applied.Blocks {
		b, err := ledger.ParseBlock(raw)
		if err != nil {
			return fmt.Errorf("%w: %s: %w", layout.ErrDamaged, layout.Continued, err)
		}
		n.continued.blocks[b.Hash] = b
	}
	return nil
}

// checkNotAbandoned returns an error for a cosigned checkpoint that goes beyond the point at which a later log continued.
// Catching up to it would take this node to another history, and waiting for its size would stop this node from signing.
func (n *Node) checkNotAbandoned(cp tlog.Checkpoint) error {
	abandoned := cp.Log() < n.continued.Log && cp.Size > n.continued.Size
	if v, err := n.acquire(); err == nil { // This also protects a member that did not apply the plan itself.
		abandoned = abandoned || cp.Log() < tlog.Checkpoint{Origin: v.head.Origin}.Log() && cp.Size > v.head.Size
		v.release()
	}
	if abandoned {
		return fmt.Errorf("its %d entries of log %d were abandoned after a lost quorum", cp.Size, cp.Log())
	}
	return nil
}
