package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/state"
)

// ErrRemoved means that this member was removed from the consortium. The node stops permanently.
var ErrRemoved = errors.New("this member was removed from the consortium")

// refreshMembership updates the roster from the commit machine. It runs on the loop, or before the loop starts.
func (d *driver) refreshMembership() error {
	final := d.machine.Final()
	head := d.machine.Head()
	old := d.roster.sets.Load()
	if old != nil && old.height == head.Channel().Height && d.membershipFrom == final {
		return nil
	}
	s, err := membershipOf(final, head)
	if err != nil {
		return err
	}
	s.newest = s.set
	if old != nil && old.newest.Number > s.set.Number {
		s.newest = old.newest
		s.passed = old.passed
	}
	d.roster.sets.Store(s)
	d.membershipFrom = final
	d.dropReportedMemory(s)
	d.upgrade.check(head)
	if old != nil && old.set.Number != s.set.Number {
		d.cfg.Log.Warn("the members changed", "set", s.set.Number, "members", s.set.Names())
		return d.follow(s)
	}
	return nil
}

// follow switches the connections and outboxes to a new member set. The ordering engine polls for the change itself.
func (d *driver) follow(s *membership) error {
	if s.newest.Number == s.set.Number {
		switch err := d.cfg.Network.Follow(s.set, s.before); {
		// The node keeps its old TLS key and serves what it has. Health reports the missing key.
		case errors.Is(err, peer.ErrNoKey):
			d.cfg.Log.Error("A KEY IS MISSING: put the new key into the key directory, and restart this node", "err",
				err)
		case err != nil:
			return err
		}
		d.exchange.follow(s.set)
	}
	if s.set.ByName(d.cfg.Member) == nil && s.before != nil && s.before.ByName(d.cfg.Member) != nil {
		d.cfg.Log.Error("REMOVED: this member was removed from the consortium; the node will stop shortly",
			"set", s.set.Number)
		d.removedAt = d.cfg.Now()
	}
	return nil
}

// connectPendingMembers lets the members that a non-final block would add use the exchange, while the next log may need
// them. It runs on the loop.
func (d *driver) connectPendingMembers() {
	incoming := d.machine.IncomingMembers()
	if incoming == d.pendingSet {
		return
	}
	d.pendingSet = incoming
	d.cfg.Network.AllowPending(incoming)
	d.exchange.followPending(incoming)
}

// removalGrace is how long the node of a removed member keeps running. The other members may need its cosignature on
// the height that removed it.
const removalGrace = 10 * time.Second

// stopIfRemoved stops the node once removalGrace has passed since its member was removed. It runs on the loop, once per
// tick.
func (d *driver) stopIfRemoved() {
	if !d.removedAt.IsZero() && d.cfg.Now().Sub(d.removedAt) > removalGrace {
		_ = d.failure.fail(fmt.Errorf("%w by member set %d", ErrRemoved, d.roster.members().Number))
	}
}

// changesMembers reports whether the member set changes with st.
func changesMembers(st *state.State) (bool, error) {
	electors, after, err := final.SetsOf(st)
	return electors != after, err
}
