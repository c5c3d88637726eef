package node

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
)

// A roster tells all parts of a member who the members are. It is safe for concurrent use.
type roster struct {
	cfg *Config

	sets atomic.Pointer[membership]
}

// membership is an immutable snapshot of the member sets. The loop replaces it whenever the final or the executed state
// changes.
type membership struct {
	channel ledger.Hash
	set     *ledger.MemberSet   // active for the heights above the final one
	before  *ledger.MemberSet   // the previous set, or nil
	final   *ledger.MemberSet   // whose quorum made the final state final
	known   []*ledger.MemberSet // every executed set, oldest first
	height  uint64              // last executed height
	newest  *ledger.MemberSet   // newest verified set, which the node connects to; may be ahead of the log
	passed  []*ledger.MemberSet // the sets that lead up to newest, if that is ahead of the log
}

// membershipOf reads the member sets from the final state and the newest executed state.
func membershipOf(final, head *state.State) (*membership, error) {
	set, err := final.Members()
	if err != nil {
		return nil, err
	}
	electors, err := final.Electors()
	if err != nil {
		return nil, err
	}
	s := &membership{channel: final.Channel().Channel, set: set, final: electors, height: head.Channel().Height}
	for _, l := range head.MemberLinks(1) {
		m, err := ledger.ParseMemberSet(l.Document)
		if err != nil {
			return nil, fmt.Errorf("parsing a stored member set: %w", err)
		}
		if m.Number+1 == set.Number {
			s.before = m
		}
		s.known = append(s.known, m)
	}
	return s, nil
}

// members returns the active member set, according to the final state.
func (r *roster) members() *ledger.MemberSet { return r.sets.Load().set }

// others returns the names of the other members in the newest verified member set.
func (r *roster) others() (out []string) {
	for _, m := range r.sets.Load().newest.Members {
		if m.Name != r.cfg.Member {
			out = append(out, m.Name)
		}
	}
	return out
}

// proposer reports whether the block's header is signed by a block key of any executed member set.
func (s *membership) proposer(b *ledger.Block) bool { return s.signed(&b.Signed, b.Header) }

func (s *membership) signed(signed *ledger.SignedHeader, h *ledger.Header) bool {
	for _, m := range slices.Backward(s.known) {
		if _, key := m.ByBlockKey(h.Proposer); key != nil && signed.VerifiedBy(key) {
			return true
		}
	}
	return false
}

// engineMembers returns the members and the quorum that the Raft configuration must converge to.
func (r *roster) engineMembers() ([]string, int) {
	m := r.members()
	return m.Names(), int(m.Quorum)
}

// engineKnown returns the members of every executed set. The engine checks Raft configurations against them.
func (r *roster) engineKnown() (out [][]string) {
	for _, m := range r.sets.Load().known {
		out = append(out, m.Names())
	}
	return out
}

// left reports whether the most recent membership change removed peer. A removed member may not read later heights.
func (s *membership) left(peer string) bool {
	return s.set.ByName(peer) == nil && s.before != nil && s.before.ByName(peer) != nil
}

// replacedIn reports whether a member had the cosigning key spki before a set, and has another one in that set.
func (s *membership) replacedIn(set *ledger.MemberSet, member string, spki []byte) bool {
	hasKey := func(m *ledger.MemberSet) bool {
		row := m.ByName(member)
		return row != nil && bytes.Equal(row.Keys[ledger.KeyCosigning], spki)
	}
	if set.ByName(member) == nil || hasKey(set) {
		return false
	}
	for _, m := range slices.Concat(s.known, s.passed) {
		if m.Number < set.Number && hasKey(m) {
			return true
		}
	}
	return false
}

// pastHandover reports whether a block after the newest change of members is final. A quorum of the newest set has then
// cosigned that block, and can confirm the change to a member that has missed it.
func (s *membership) pastHandover() bool { return s.final.Number >= s.newest.Number }

// enough reports whether the peers that a node has heard complete a quorum of the newest set.
func (s *membership) enough(self string, heard map[string]bool) bool {
	var n uint64
	for _, m := range s.newest.Members {
		if heard[m.Name] {
			n++
		}
	}
	return n >= s.peersNeeded(self)
}

// peersNeeded returns how many peers a node needs for a quorum of the newest set. Only a member counts itself.
func (s *membership) peersNeeded(self string) uint64 {
	if s.newest.ByName(self) == nil {
		return s.newest.Quorum
	}
	return s.newest.Quorum - 1
}

// removed reports whether a member is in an earlier set but not in the active one.
func (s *membership) removed(member string) bool {
	has := func(m *ledger.MemberSet) bool { return m.ByName(member) != nil }
	return !has(s.set) && slices.ContainsFunc(s.known, has)
}
