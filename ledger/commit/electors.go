package commit

import (
	"crypto/ed25519"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// electorate returns the committee whose votes count for a header. If the header's parent is not executed here, it
// returns the current committee and false. That committee is correct only if the member set does not change in between.
func (ch *chain) electorate(height uint64, header ledger.Hash) (*committee, bool) {
	if at := ch.stateIndex(height, header); at >= 0 {
		return ch.electors(ch.states()[at]).now, true
	}
	if len(ch.ordered) > 0 && ch.ordered[0].Block.Hash == header && ch.checkNext(ch.ordered[0].Block) == nil {
		return ch.electors(ch.head()).next, true
	}
	return ch.finalElectors().next, false
}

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
func (ch *chain) electors(s *state.State) electors {
	now, err := s.Electors()
	if err != nil {
		return electors{&committee{quorum: 1}, &committee{quorum: 1}} // there are no members before genesis
	}
	after, err := s.Members()
	if err != nil {
		return electors{&committee{quorum: 1}, &committee{quorum: 1}}
	}
	return electors{ch.committeeOf(now), ch.committeeOf(after)}
}

// committeeOf returns the committee for a member set, and caches it.
func (ch *chain) committeeOf(set *ledger.MemberSet) *committee {
	if ch.committees[set] == nil {
		ch.committees[set] = newCommittee(set, set.Policy(ch.log))
	}
	return ch.committees[set]
}

// voters returns the members of the final state and of all pending states, the oldest set first.
func (ch *chain) voters() []member {
	all := ch.finalElectors().all()
	for _, p := range ch.pending {
		all = union(all, ch.electors(p.State).next)
	}
	return all
}

// retired reports whether a cosigning key counts for no state above the final one. A member's key is retired as soon as
// the handover that replaces it is final. It may have been stolen, so its cosignatures no longer bind that member.
func (ch *chain) retired(key voter) bool {
	for _, s := range ch.states() {
		if slices.ContainsFunc(ch.electors(s).next.members, func(x member) bool { return x.voter == key }) {
			return false
		}
	}
	return true
}

// retiredBlockKey is like retired, for the id of a block key. Votes by such a key count for no block that is not final.
func (ch *chain) retiredBlockKey(key ledger.Hash) bool {
	for _, s := range ch.states() {
		set := ch.electors(s).next.set
		if set == nil {
			continue
		}
		if x, _ := set.ByBlockKey(key); x != nil {
			return false
		}
	}
	return true
}

// verify checks that sig is a cosignature by one of ch.voters() on a checkpoint of the open log.
func (ch *chain) verify(cp tlog.Checkpoint, sig tlog.Signature) (cosignature, bool) {
	if cp.Origin != ch.origin {
		return cosignature{}, false
	}
	for _, x := range ch.voters() {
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
func (ch *chain) countsFor(v cosignature, s *state.State) bool {
	return slices.ContainsFunc(ch.electors(s).all(), func(x member) bool { return x.voter == v.voter })
}

// electorsOf returns the electors of the block that contains the given tree size.
func (ch *chain) electorsOf(size uint64) electors {
	for _, s := range ch.states() {
		if size <= s.Size() {
			return ch.electors(s)
		}
	}
	return ch.electors(ch.head())
}

// signer returns the public block key with the given id, if it belongs to an elector of the final or a pending state.
func (ch *chain) signer(key ledger.Hash) (ed25519.PublicKey, bool) {
	for _, s := range ch.states() {
		e := ch.electors(s)
		for _, b := range []*committee{e.now, e.next} {
			if b.set == nil {
				continue
			}
			if x, pub := b.set.ByBlockKey(key); x != nil {
				return pub, true
			}
		}
	}
	return nil, false
}
