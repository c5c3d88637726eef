package node

import (
	"context"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// signedSoFar is an upper bound on what this member has cosigned. Any of it may be final elsewhere before it is final
// here.
type signedSoFar struct {
	newest *commit.Signed // nil before the first cosignature
	least  uint64         // the member may have signed a tree of this size and lost the record
}

// within reports whether the final head h covers everything in p. A head of a later log covers the cosignatures of a
// sealed log: it contains all that was final there, and the rest may never become final.
func (p signedSoFar) within(h ledger.Head) bool {
	_, log, _ := tlog.LogNumber(h.Origin)
	return h.Size >= p.least && (p.newest == nil || h.Size >= p.newest.Size || log > p.newest.Log)
}

// Settled waits until everything that this member has cosigned so far is final here.
//
// A quorum has cosigned every final checkpoint, and any two quorums share an honest member. A client that calls Settled
// on a quorum and reads the newest of their heads therefore sees everything that was final before the call.
func (m *Member) Settled(ctx context.Context) error {
	p, err := m.driver.signedSoFar(ctx)
	if err != nil {
		return err
	}
	return m.store.Until(ctx, p.within)
}

func (d *driver) signedSoFar(ctx context.Context) (signedSoFar, error) {
	return onLoop(ctx, d.loop, func() (signedSoFar, error) {
		if !d.maySign {
			return signedSoFar{}, ledger.ErrBusy // the node does not yet know what it has signed
		}
		return signedSoFar{d.machine.Memory(), d.minSignSize}, nil
	})
}
