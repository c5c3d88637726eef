package node

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
)

// A halt must show, even where one member can cause it. So while an account has waited for a minute, this member does
// not advance the time in its cosignatures, and relying parties see stale statuses. No client may be able to cause that
// while the members are honest. The methods in this file run on the loop.

// reviewBacklog measures the waits again, and tells the machine whether statuses must go stale.
func (d *driver) reviewBacklog() {
	d.review = d.backlog.Review(d.cfg.Now())
	d.machine.LetStale(d.review.Stale)
}

// complaint returns the transaction with which this member must ask for another leader, or nil if it need not. After a
// backdated block, that may be an empty one.
func (d *driver) complaint() *order.Item {
	tx := d.review.Overdue
	if tx == nil && d.backdated {
		tx = new(order.Item)
	}
	d.backdated = false
	return tx
}

// endWaits ends the waits of the accounts that have a transaction in a block that becomes final after parent. It does
// nothing while every wait is short, which is nearly always.
func (d *driver) endWaits(parent *state.State, p *commit.Pending) error {
	if len(d.review.Waits) == 0 || d.review.Waits[0].For < d.cfg.resendInterval() {
		return nil
	}
	logged := map[ledger.Hash]bool{}
	for _, r := range p.Results {
		logged[r.ID] = true
	}
	for _, tx := range p.Block.Txs {
		if logged[tx.ID] { // Anybody can put another's name on a transaction that gets no log entry.
			sender, err := senderOf(d.cfg, parent, tx, d.facts)
			if err != nil {
				return err
			}
			d.backlog.Served(sender, d.cfg.Now())
		}
	}
	return d.restartInvalidWaits(p.State)
}

// restartInvalidWaits checks the transactions of the long waits after a final state, and restarts the wait of each that
// is invalid there or has moved to another account. A check every few seconds would not be enough, because a client
// could make its own transaction invalid only for the moment in which the leader looks at it.
func (d *driver) restartInvalidWaits(s *state.State) error {
	for _, w := range d.review.Waits {
		if w.For < 3*d.cfg.Patience || !d.backlog.Has(w.ID) {
			continue
		}
		tx, err := ledger.ParseSubmission(w.Raw, ledger.ForLedger)
		if err != nil {
			return err
		}
		refusal, err := state.CheckTransaction(s, tx, d.cfg.blockTime(s), d.facts)
		it := w.Item
		if refusal == nil && err == nil {
			it.Sender, err = senderOf(d.cfg, s, tx, d.facts)
		}
		if err != nil {
			return err
		}
		if refusal != nil || it.Sender != w.Sender {
			d.backlog.Remove(it.ID)
			d.backlog.Add(it, d.cfg.Now())
		}
	}
	return nil
}
