package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// A crash statement arrives like any other transaction, but a halted node uses it before it is ordered. The node stores
// it, executes the block without the named transactions, and sends it to its peers until it is in the log.
//
// A member cosigns at most one result of a block, whatever statements it is shown. Two results therefore cannot both
// become final.

// statementInterval is the pause before a stored statement is sent again.
const statementInterval = 2 * time.Second

// A statement is a stored crash statement.
type statement struct {
	*ledger.CrashStatement
	raw  []byte    // the submission
	sent time.Time // when it was last sent to the peers and the orderer
}

// refusedIn returns the transactions of a block that a statement refuses. It runs on the loop.
func (g *guard) refusedIn(block ledger.Hash) []ledger.Hash {
	if s := g.statements[block]; s != nil {
		return s.Transactions
	}
	return nil
}

// loadStatements reads the stored statements. A damaged file stops the node, which may have cosigned its result.
func (g *guard) loadStatements() error {
	g.statements = map[ledger.Hash]*statement{}
	names, err := g.cfg.FS.List(path.Join(g.cfg.Dir, layout.Statements))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("listing the crash statements: %w", err)
	}
	for _, base := range names {
		if strings.HasSuffix(base, layout.Temporary) {
			continue
		}
		name := path.Join(layout.Statements, base)
		raw, err := durablefs.Read(g.cfg.FS, path.Join(g.cfg.Dir, name), ledger.MaxSubmission)
		if err != nil {
			return fmt.Errorf("reading %s: %w", name, err)
		}
		a, err := layout.ParseStatement(name, raw)
		if err != nil {
			return fmt.Errorf("%w: %s: %v", layout.ErrDamaged, name, err)
		}
		g.statements[a.Block] = &statement{CrashStatement: a, raw: raw}
	}
	return nil
}

// acceptStatement stores a statement about a block that this node has not executed. Only a node that has halted at that
// block accepts one, so a statement cannot remove a transaction from a block that works. It runs on the loop.
func (g *guard) acceptStatement(at progress, head *state.State, signed *commit.Signed, tx *ledger.Parsed,
	a *ledger.CrashStatement) error {
	old := g.statements[a.Block]
	b := g.attempts.waiting
	switch {
	case old != nil && old.Covers(a) && a.Covers(old.CrashStatement):
		return refusalOr(head.CheckStatementSignatures(tx, g.facts)) // a copy of the stored one
	case !g.halted(at) || g.unfinished(at).Block != a.Block:
		return reason.New(reason.BadStatement, "%s has not halted at block %x", g.cfg.Member, a.Block)
	case b == nil || b.Header.Previous != head.Channel().Header:
		return fmt.Errorf("%w: the orderer has not delivered the block again yet", ledger.ErrBusy)
	case old != nil && !a.Covers(old.CrashStatement):
		return reason.New(reason.BadStatement,
			"it must also name the transactions that an earlier statement refuses: %x", old.Transactions)
	}
	if signed != nil && signed.Log >= b.Header.Log && signed.Size > head.Size() {
		return reason.New(reason.BadStatement, "%s has already cosigned a result of this block", g.cfg.Member)
	}
	if err := refusalOr(head.CheckCrashStatement(tx, b, g.facts)); err != nil {
		return err
	}
	raw := (&ledger.Submission{Envelope: tx.Raw, Bodies: tx.Bodies}).Encode()
	if err := durablefs.MkdirAll(g.cfg.FS, g.cfg.Dir, path.Join(g.cfg.Dir, layout.Statements)); err != nil {
		return g.failure.fail(fmt.Errorf("storing a crash statement: %w", err))
	}
	if err := durablefs.Replace(g.cfg.FS, path.Join(g.cfg.Dir, layout.StatementOf(a.Block)), raw); err != nil {
		return g.failure.fail(fmt.Errorf("storing a crash statement: %w", err))
	}
	g.statements[a.Block] = &statement{CrashStatement: a, raw: raw}
	g.cfg.Log.Warn("a quorum has refused transactions of the block, and this node resumes", "height", a.Height,
		"transactions", fmt.Sprintf("%x", a.Transactions))
	return nil
}

// refusalOr returns the refusal of a check in package state, or else its failure.
func refusalOr(refusal *reason.Error, err error) error {
	if refusal != nil {
		return refusal
	}
	return err
}

// forwardStatements sends the stored statements to the peers and the orderer, and removes those that the final log no
// longer needs. It runs on the loop, once per tick.
func (g *guard) forwardStatements(final *state.State) error {
	now := g.cfg.Now()
	for block, s := range g.statements {
		if final.Channel().Height >= s.Height && !final.Awaits(s.CrashStatement) {
			// The removal need not be durable, because the next start would repeat it.
			if err := g.cfg.FS.Remove(path.Join(g.cfg.Dir, layout.StatementOf(block))); err != nil {
				return fmt.Errorf("removing a crash statement: %w", err)
			}
			delete(g.statements, block)
		} else if now.Sub(s.sent).Abs() >= statementInterval {
			s.sent = now
			g.tasks.start(func() { g.sendStatement(s.raw) })
		}
	}
	return nil
}

// sendStatement submits a statement to every member. It ignores errors, because a later tick sends it again.
func (g *guard) sendStatement(raw []byte) {
	ctx, cancel := context.WithTimeout(g.tasks.ctx, peerPostTimeout)
	defer cancel()
	var sends sync.WaitGroup
	for _, peer := range g.roster.others() {
		sends.Go(func() { _ = g.peers.forward(ctx, peer, order.Item{Raw: raw}) })
	}
	// It takes a block to itself, so nothing needs to parse it for its weight.
	_ = g.ordering.submit(ctx, order.Item{ID: ledger.Sum(raw), Raw: raw, Weight: ledger.MaxBlockWeight})
	sends.Wait()
}
