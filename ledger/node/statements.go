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
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/reason"
)

// A crash statement arrives like any other transaction, but a halted node uses it before it is ordered. The node stores
// it, executes the block without the named transactions, and sends it to its peers until it is in the log.
//
// A member cosigns at most one result of a block, whatever statements it is shown. Two results therefore cannot both
// become final.

// A statement is a stored crash statement.
type statement struct {
	*ledger.CrashStatement
	raw  []byte    // the submission
	sent time.Time // when it was last sent to the peers and the orderer
}

// refusedIn returns the transactions of a block that a statement refuses. It runs on the loop.
func (n *Node) refusedIn(block ledger.Hash) []ledger.Hash {
	if s := n.statements[block]; s != nil {
		return s.Transactions
	}
	return nil
}

// loadStatements reads the stored statements. A damaged file stops the node, which may have cosigned its result.
func (n *Node) loadStatements() error {
	n.statements = map[ledger.Hash]*statement{}
	names, err := n.cfg.FS.List(path.Join(n.cfg.Dir, layout.Statements))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("listing the crash statements: %w", err)
	}
	for _, base := range names {
		if strings.HasSuffix(base, layout.Temporary) {
			continue
		}
		name := path.Join(layout.Statements, base)
		raw, err := durablefs.Read(n.cfg.FS, path.Join(n.cfg.Dir, name), ledger.MaxSubmission)
		if err != nil {
			return fmt.Errorf("reading %s: %w", name, err)
		}
		a, err := layout.ParseStatement(name, raw)
		if err != nil {
			return fmt.Errorf("%w: %s: %v", layout.ErrDamaged, name, err)
		}
		n.statements[a.Block] = &statement{CrashStatement: a, raw: raw}
	}
	return nil
}

// acceptStatement stores a statement about a block that this node has not executed. Only a node that has halted at that
// block accepts one, so a statement cannot remove a transaction from a block that works. It runs on the loop.
func (n *Node) acceptStatement(tx *ledger.Parsed, a *ledger.CrashStatement) error {
	old, head, b := n.statements[a.Block], n.machine.Head(), n.attempts.waiting
	switch {
	case old != nil && old.Covers(a) && a.Covers(old.CrashStatement):
		return refusalOr(head.CheckStatementSignatures(tx, n.facts)) // a copy of the stored one
	case !n.halted() || n.unfinished().Block != a.Block:
		return reason.New(reason.BadStatement, "%s has not halted at block %x", n.cfg.Member, a.Block)
	case b == nil || b.Header.Previous != head.Channel().Header:
		return fmt.Errorf("%w: the orderer has not delivered the block again yet", ledger.ErrBusy)
	case old != nil && !a.Covers(old.CrashStatement):
		return reason.New(reason.BadStatement, "it must also name the transactions that an earlier statement refuses: %x", old.Transactions)
	}
	if m := n.machine.Memory(); m != nil && m.Log >= b.Header.Log && m.Size > head.Size() {
		return reason.New(reason.BadStatement, "%s has already cosigned a result of this block", n.cfg.Member)
	}
	if err := refusalOr(head.CheckCrashStatement(tx, b, n.facts)); err != nil {
		return err
	}
	raw := (&ledger.Submission{Envelope: tx.Raw, Bodies: tx.Bodies}).Encode()
	err := durablefs.MkdirAll(n.cfg.FS, n.cfg.Dir, path.Join(n.cfg.Dir, layout.Statements))
	if err == nil {
		err = durablefs.Replace(n.cfg.FS, path.Join(n.cfg.Dir, layout.StatementOf(a.Block)), raw)
	}
	if err != nil {
		return n.fail(fmt.Errorf("storing a crash statement: %w", err))
	}
	n.statements[a.Block] = &statement{CrashStatement: a, raw: raw}
	n.updateTip()
	n.cfg.Log.Warn("a quorum has refused transactions of the block, and this node resumes", "height", a.Height, "transactions", fmt.Sprintf("%x", a.Transactions))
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
func (n *Node) forwardStatements() error {
	now, final := n.cfg.Now(), n.machine.Final()
	for block, s := range n.statements {
		if final.Channel().Height >= s.Height && !final.Awaits(s.CrashStatement) {
			// The removal need not be durable, because the next start would repeat it.
			if err := n.cfg.FS.Remove(path.Join(n.cfg.Dir, layout.StatementOf(block))); err != nil {
				return fmt.Errorf("removing a crash statement: %w", err)
			}
			delete(n.statements, block)
		} else if now.Sub(s.sent).Abs() >= resubmitInterval {
			s.sent = now
			n.views.Go(func() { n.sendStatement(s.raw) }) // Close waits for this goroutine
		}
	}
	return nil
}

// sendStatement submits a statement to every member. It ignores errors, because a later tick sends it again.
func (n *Node) sendStatement(raw []byte) {
	ctx, cancel := context.WithTimeout(n.running, peerPostTimeout)
	defer cancel()
	var sends sync.WaitGroup
	for _, peer := range n.others() {
		sends.Go(func() { _ = n.exchange.forward(ctx, peer, raw) })
	}
	_ = n.engine().Submit(ctx, raw)
	sends.Wait()
}
