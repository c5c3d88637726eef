package node

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A halt must show, even where one member can cause it. So while an account has waited for a minute, this member does
// not advance the time in its cosignatures, and relying parties see stale statuses. No client may be able to cause that
// while the members are honest. The methods in this file run on the loop.

// reviewBacklog measures the waits again, and tells the machine whether statuses must go stale.
func (d *driver) reviewBacklog() {
	d.review = d.backlog.Review(d.cfg.Now())
	d.machine.LetStale(d.letsStale())
}

// letsStale reports whether this member holds back the time in its cosignatures. A sole member never does, because it
// has no leader to distrust.
func (d *driver) letsStale() bool {
	return d.review.Stale && (len(d.roster.members().Members) > 1 || d.cfg.distrustsItself)
}

// waitingHealth describes the backlog. It also returns an error for Health, which is empty unless a wait is too long.
func (d *driver) waitingHealth() (h wire.WaitingHealth, problem string) {
	if d.review.Held == 0 {
		return h, ""
	}
	longest := d.review.Worst
	h = wire.WaitingHealth{
		Transactions: d.review.Held,
		Longest:      longest.For.Seconds(),
		Organisation: d.organisationOf(longest.Sender),
	}
	if !d.review.Stale {
		return h, ""
	}
	problem = fmt.Sprintf("no transaction of one account of organisation %s has become final for %.0f s; transaction %x is waiting", h.Organisation, h.Longest, longest.ID)
	if d.letsStale() {
		problem += ", so this member lets statuses go stale"
	}
	return h, problem
}

// organisationOf returns the name of the organisation in a result of senderOf.
func (d *driver) organisationOf(s order.Sender) string {
	var id ledger.OrgID
	copy(id[:], s.Org)
	return d.machine.Head().OrganisationName(id)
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
		if !logged[tx.ID] {
			// Anybody can put another's name on a transaction that gets no log entry. But one that was valid before
			// the block has had its turn, even if an earlier one in the block has spoiled it.
			refusal, err := state.CheckTransaction(parent, tx, p.Block.Header.Time, d.facts)
			if err != nil {
				return err
			}
			if refusal != nil {
				continue
			}
		}
		sender, err := senderOf(parent, tx, p.Block.Header.Time, d.facts)
		if err != nil {
			return err
		}
		it := itemOf(tx, (&ledger.Submission{Envelope: tx.Raw, Bodies: tx.Bodies}).Encode())
		it.Sender = sender
		d.backlog.Served(it, d.cfg.Now())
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
		if err != nil {
			return err
		}
		it := w.Item
		if refusal == nil {
			it.Sender, err = senderOf(s, tx, d.cfg.blockTime(s), d.facts)
			if err != nil {
				return err
			}
		}
		if refusal != nil || it.Sender != w.Sender {
			d.backlog.Remove(it.ID)
			d.backlog.Add(it, d.cfg.Now())
		}
	}
	return nil
}
