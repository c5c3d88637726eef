package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// The electors of a block are the members whose quorum makes it final. A block that changes the member set is a
// handover. The old set makes the handover final, and the new set makes all later blocks final. Three rules keep this
// safe and live without extra messages:
//
//   - A member signs nothing above a handover until the handover is final at that member. A quorum of the new set on a
//     later block therefore includes an honest member that saw the old quorum's cosignatures, and a member that missed
//     them does not need them.
//   - Once the handover is final, the members of the new set also cosign it with their keys in that set. A client that
//     knows only the new set can then verify the newest checkpoint, even if no block follows for days.
//   - A member of the old set cosigns the handover before it signs anything else, even if the handover is already
//     final. It resends that cosignature until all members are known to be past the handover. A dishonest member may
//     have sent its own cosignature to this member only, in which case the others need this one to make progress.

// A committee is a member set with its quorum and its members' cosigning keys, in the order of the set.
type committee struct {
	set     *ledger.MemberSet
	quorum  int
	members []member
}

// toleratesFault reports whether the committee still has a quorum when any one member is missing.
func (b *committee) toleratesFault() bool { return len(b.members) > b.quorum }

type member struct {
	voter
	vkey tlog.VKey
}

func newCommittee(set *ledger.MemberSet, p *tlog.Policy) *committee {
	b := &committee{set: set, quorum: p.Quorum}
	for _, w := range p.Witnesses {
		b.members = append(b.members, member{voterOf(w.Key), w.Key})
	}
	return b
}

// electors are the committees whose cosignatures count for a state.
type electors struct {
	now  *committee // its quorum makes the state final
	next *committee // active after the state; differs from now only at a handover
}

func (e electors) handover() bool { return e.now != e.next }

// all returns the members of both committees, each key once. The members of e.now come first.
func (e electors) all() []member { return union(e.now.members, e.next) }

// union returns to, extended by those members of the committees whose keys it does not contain yet.
func union(to []member, bodies ...*committee) []member {
	for _, b := range bodies {
		if len(to) > 0 && len(b.members) > 0 && &to[0] == &b.members[0] {
			continue // the same committee, which is the usual case
		}
		for _, x := range b.members {
			if !slices.ContainsFunc(to, func(o member) bool { return o.voter == x.voter }) {
				to = append(slices.Clip(to), x)
			}
		}
	}
	return to
}

// electors returns the electors of a state.
func (m *Machine) electors(s *state.State) electors {
	now, err := s.Electors()
	if err != nil {
		return electors{&committee{quorum: 1}, &committee{quorum: 1}} // there are no members before genesis
	}
	after, err := s.Members()
	if err != nil {
		return electors{&committee{quorum: 1}, &committee{quorum: 1}}
	}
	return electors{m.committeeOf(now), m.committeeOf(after)}
}

// committeeOf returns the committee for a member set, and caches it.
func (m *Machine) committeeOf(set *ledger.MemberSet) *committee {
	if m.committees[set] == nil {
		m.committees[set] = newCommittee(set, set.Policy(m.log))
	}
	return m.committees[set]
}

// voters returns the members of the final state and of all pending states, the oldest set first.
func (m *Machine) voters() []member {
	all := m.electors(m.final).all()
	for _, p := range m.pending {
		all = union(all, m.electors(p.State).next)
	}
	return all
}

// verify checks that sig is a cosignature by one of m.voters() on a checkpoint of the open log.
func (m *Machine) verify(cp tlog.Checkpoint, sig tlog.Signature) (cosignature, bool) {
	if cp.Origin != m.origin {
		return cosignature{}, false
	}
	for _, x := range m.voters() {
		if x.name != sig.Name {
			continue
		}
		if t, ok := tlog.VerifyCosignature(cp, x.vkey, sig); ok {
			return cosignature{cp, x.voter, t, sig}, true
		}
	}
	return cosignature{}, false
}

// countsFor reports whether a cosignature counts for a state, that is, whether its key belongs to the state's electors.
func (m *Machine) countsFor(v cosignature, s *state.State) bool {
	return slices.ContainsFunc(m.electors(s).all(), func(x member) bool { return x.voter == v.voter })
}

// signingKey returns the key with which this member cosigns a state. That is its key in the set that makes the state
// final. Once the state is final, its key in the next set takes precedence. The result is false if the member has no
// such key or the driver cannot sign with it.
func (m *Machine) signingKey(s *state.State) (tlog.VKey, bool) {
	e := m.electors(s)
	if s == m.final {
		if k, ok := m.ownKey(e.next); ok {
			return k, true
		}
	}
	return m.ownKey(e.now)
}

func (m *Machine) ownKey(b *committee) (tlog.VKey, bool) {
	for _, x := range b.members {
		if x.name == m.cfg.Self {
			return x.vkey, slices.ContainsFunc(m.cfg.Keys, func(k tlog.VKey) bool { return voterOf(k) == x.voter })
		}
	}
	return tlog.VKey{}, false
}

// publishable reports whether this member can publish the checkpoint of the given size. That requires cosignatures from
// a quorum of a set that includes this member. For the block that admits the member, this is the new set.
func (m *Machine) publishable(size uint64, e electors) bool {
	for _, b := range []*committee{e.now, e.next} {
		if m.memberOf(b) && m.cosignatures.tally(size, b) >= b.quorum {
			return true
		}
	}
	return false
}

// joining reports whether this node is not a member as of the final state. Such a node publishes nothing, and the
// driver catches it up from other nodes. A member that the final block removes is not joining.
func (m *Machine) joining() bool {
	e := m.electors(m.final)
	return !m.memberOf(e.now) && !m.memberOf(e.next)
}

func (m *Machine) memberOf(b *committee) bool {
	return slices.ContainsFunc(b.members, func(x member) bool { return x.name == m.cfg.Self })
}

// cosignedFinal reports whether the final state has this member's cosignature by the given key.
func (m *Machine) cosignedFinal(key tlog.VKey) bool {
	_, ok := m.cosignatures.on[m.final.Size()][voterOf(key)]
	return ok
}

// unsignedHandover reports whether the final block is a handover that this member must still cosign as a member of the
// old set, and returns the key to use.
func (m *Machine) unsignedHandover() (tlog.VKey, bool) {
	e := m.electors(m.final)
	if !e.handover() || m.lastSigned() != nil && m.memory.Size > m.final.Size() {
		return tlog.VKey{}, false
	}
	key, ok := m.ownKey(e.now)
	return key, ok && !m.cosignedFinal(key)
}

// signable returns the states that this member may cosign, oldest first. It omits states that no certificate covers,
// and states above a handover that is not final.
func (m *Machine) signable() []*state.State {
	out := []*state.State{m.final}
	covered := m.covered()
	for i, p := range m.pending {
		if i >= covered {
			break // no quorum has voted for this block or a later one
		}
		out = append(out, p.State)
		if m.electors(p.State).handover() {
			break
		}
	}
	return out
}

// electorsOf returns the electors of the block that contains the given tree size.
func (m *Machine) electorsOf(size uint64) electors {
	for _, s := range m.states() {
		if size <= s.Size() {
			return m.electors(s)
		}
	}
	return m.electors(m.Head())
}

// A handoverSignature is this member's cosignature on a handover, made as a member of the old set.
type handoverSignature struct {
	Signed
	electors electors
}

// keepHandover keeps a cosignature for resending if it is this member's, s is a handover and the key is in the old set.
func (m *Machine) keepHandover(v cosignature, s *state.State) {
	e := m.electors(s)
	if v.name != m.cfg.Self || !e.handover() || !slices.ContainsFunc(e.now.members, func(x member) bool { return x.voter == v.voter }) {
		return
	}
	c := s.Channel()
	b := handoverSignature{Signed{Statement{Log: c.Log, Height: c.Height, Size: v.Size, Root: v.Root, Header: c.Header, Time: v.time}, v.sig}, e}
	m.handovers = append(slices.DeleteFunc(m.handovers, func(o handoverSignature) bool { return o.Size == v.Size }), b)
	m.handovers = m.handovers[max(0, len(m.handovers)-ledger.MaxPending):]
}

// resendHandovers periodically resends this member's cosignatures on handovers until no member can need them. Normal
// renewal does not cover them, because this member may have signed a later block or left the consortium.
func (m *Machine) resendHandovers(now ledger.Millis) (out []Output) {
	m.handovers = slices.DeleteFunc(m.handovers, m.allPastHandover)
	if len(m.handovers) == 0 || m.handoversSentAt != 0 && now >= m.handoversSentAt && now < m.handoversSentAt+m.cfg.RenewInterval {
		return nil
	}
	for _, b := range m.handovers {
		if m.lastSigned() != nil && m.memory.Size == b.Size && b.Size == m.final.Size() && m.memory.Signature.ID == b.Signature.ID {
			continue // it is the newest signature, so renewal resends it
		}
		m.handoversSentAt = now
		out = append(out, Release{b.Signed})
	}
	return out
}

// allPastHandover reports whether all members of both sets are known to be past a handover. A member that stays must
// have cosigned a later block. A member that leaves must have cosigned the handover itself. If a member stays silent
// forever, the cost is at most MaxPending messages per interval.
func (m *Machine) allPastHandover(b handoverSignature) bool {
	for _, x := range b.electors.all() {
		if x.name == m.cfg.Self {
			continue
		}
		signed, stays := uint64(0), slices.ContainsFunc(b.electors.next.members, func(o member) bool { return o.name == x.name })
		for key, v := range m.cosignatures.newest {
			if key.name == x.name {
				signed = max(signed, v.Size)
			}
		}
		if signed < b.Size || stays && signed == b.Size {
			return false
		}
	}
	return true
}
