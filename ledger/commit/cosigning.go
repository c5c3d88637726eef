package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// cosigning tracks what each member has cosigned, and the cosignatures on handovers that this member owes its peers.
type cosigning struct {
	chain         *chain
	self          *identity
	memory        *signerMemory
	renewInterval ledger.Millis

	pool            cosignatures           // of the open log
	cosignedAt      map[string]cosignature // each member's latest cosignature in its newest log, by cosigner name
	handovers       []handoverSignature    // oldest first
	handoversSentAt ledger.Millis
}

// enterLog discards the cosignatures of earlier logs.
func (co *cosigning) enterLog() {
	co.pool = newCosignatures()
	co.handovers = nil
}

// countOwn counts this member's own cosignature, which must already be durable.
func (co *cosigning) countOwn(s Signed) {
	if v, ok := co.chain.verify(tlog.Checkpoint{Origin: co.chain.origin, Size: s.Size, Root: s.Root}, s.Signature); ok {
		co.pool.count(v)
		for _, own := range co.chain.states() {
			if own.Size() == v.Size && own.Root() == v.Root {
				co.keepHandover(v, own)
			}
		}
	}
}

// checkOldCosignature compares a cosignature below the final size with the earlier final checkpoints. A matching root
// only means that the peer is behind. A different root is evidence of a conflict.
func (co *cosigning) checkOldCosignature(v cosignature) []Output {
	i := slices.IndexFunc(co.chain.settled, func(cp tlog.Checkpoint) bool { return cp.Size == v.Size })
	if i < 0 || co.chain.settled[i].Root == v.Root || !co.pool.contradict(v) {
		return nil
	}
	return []Output{Conflict{Checkpoint: v.Checkpoint, Signature: v.sig}}
}

// publishable reports whether this member can publish the checkpoint of the given size. That requires cosignatures from
// a quorum of a set that includes this member. For the block that admits the member, this is the new set.
func (co *cosigning) publishable(size uint64, e electors) bool {
	for _, b := range []*committee{e.now, e.next} {
		if co.self.memberOf(b) && co.pool.tally(size, b) >= b.quorum {
			return true
		}
	}
	return false
}

// cosignedFinal reports whether the final state has this member's cosignature by the given key.
func (co *cosigning) cosignedFinal(key tlog.VKey) bool {
	_, ok := co.pool.on[co.chain.final.Size()][voterOf(key)]
	return ok
}

// unsignedHandover reports whether the final block is a handover that this member must still cosign as a member of the
// old set, and returns the key to use.
func (co *cosigning) unsignedHandover() (tlog.VKey, bool) {
	e := co.chain.finalElectors()
	if !e.handover() || co.memory.lastSigned() != nil && co.memory.signed.Size > co.chain.final.Size() {
		return tlog.VKey{}, false
	}
	key, ok := co.self.cosigningKeyIn(e.now)
	return key, ok && !co.cosignedFinal(key)
}

// A handoverSignature is this member's cosignature on a handover, made as a member of the old set.
type handoverSignature struct {
	Signed
	electors electors
}

// keepHandover keeps a cosignature for resending if it is this member's, s is a handover and the key is in the old set.
func (co *cosigning) keepHandover(v cosignature, s *state.State) {
	e := co.chain.electors(s)
	if v.name != co.self.name || !e.handover() ||
		!slices.ContainsFunc(e.now.members, func(x member) bool { return x.voter == v.voter }) {
		return
	}
	c := s.Channel()
	statement := Statement{Log: c.Log, Height: c.Height, Size: v.Size, Root: v.Root, Header: c.Header, Time: v.time}
	co.handovers = slices.DeleteFunc(co.handovers, func(o handoverSignature) bool { return o.Size == v.Size })
	co.handovers = append(co.handovers, handoverSignature{Signed{statement, v.sig}, e})
	co.handovers = co.handovers[max(0, len(co.handovers)-ledger.MaxPending):]
}

// resendHandovers periodically resends this member's cosignatures on handovers until no member can need them. Normal
// renewal does not cover them, because this member may have signed a later block or left the consortium.
func (co *cosigning) resendHandovers(now ledger.Millis) (out []Output) {
	co.handovers = slices.DeleteFunc(co.handovers, co.allPastHandover)
	if len(co.handovers) == 0 ||
		co.handoversSentAt != 0 && now >= co.handoversSentAt && now < co.handoversSentAt+co.renewInterval {
		return nil
	}
	for _, b := range co.handovers {
		if co.memory.lastSigned() != nil && co.memory.signed.Size == b.Size && b.Size == co.chain.final.Size() &&
			co.memory.signed.Signature.ID == b.Signature.ID {
			continue // it is the newest signature, so renewal resends it
		}
		co.handoversSentAt = now
		out = append(out, Release{b.Signed})
	}
	return out
}

// allPastHandover reports whether all members of both sets are known to be past a handover. A member that stays must
// have cosigned a later block. A member that leaves must have cosigned the handover itself. If a member stays silent
// forever, the cost is at most MaxPending messages per interval.
func (co *cosigning) allPastHandover(b handoverSignature) bool {
	for _, x := range b.electors.all() {
		if x.name == co.self.name {
			continue
		}
		var signed uint64
		stays := slices.ContainsFunc(b.electors.next.members, func(o member) bool { return o.name == x.name })
		for key, v := range co.pool.newest {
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

// mustSignHandover reports whether this member must still cosign a final handover as a member of the old set.
func (co *cosigning) mustSignHandover() bool {
	_, owed := co.unsignedHandover()
	return owed
}

// note records a member's newest cosignature and its time.
func (co *cosigning) note(v cosignature) {
	co.pool.noteNewest(v)
	if co.chain.retired(v.voter) {
		return
	}
	old := co.cosignedAt[v.name]
	// A recovery plan may have taken the time back, and the thief of a replaced key may have signed any time.
	if v.time > old.time || v.Log() > old.Log() || v.voter != old.voter {
		co.cosignedAt[v.name] = v
	}
}
