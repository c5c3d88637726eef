package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// An identity is this member's name and the keys that its driver can sign with. It selects the key for each signature.
type identity struct {
	chain *chain

	name          string // cosigner name
	cosigningKeys []tlog.VKey
	blockKeys     []ledger.Hash             // key ids
	find          func(id ledger.Hash) bool // see Config.FindKey
}

// signingKey returns the key with which this member cosigns a state. That is its key in the set that makes the state
// final. Once the state is final, its key in the next set takes precedence. The result is false if the member has no
// such key or the driver cannot sign with it.
func (me *identity) signingKey(s *state.State) (tlog.VKey, bool) {
	e := me.chain.electors(s)
	if s == me.chain.final {
		if k, ok := me.cosigningKeyIn(e.next); ok {
			return k, true
		}
	}
	return me.cosigningKeyIn(e.now)
}

func (me *identity) cosigningKeyIn(b *committee) (tlog.VKey, bool) {
	for _, x := range b.members {
		if x.name == me.name {
			return x.vkey, slices.ContainsFunc(me.cosigningKeys, func(k tlog.VKey) bool {
				return voterOf(k) == x.voter
			}) || me.find != nil && me.find(ledger.Sum(ledger.Ed25519SPKI(x.vkey.Public)))
		}
	}
	return tlog.VKey{}, false
}

// joining reports whether this node is not a member as of the final state. Such a node publishes nothing, and the
// driver catches it up from other nodes. A member that the final block removes is not joining.
func (me *identity) joining() bool {
	e := me.chain.finalElectors()
	return !me.memberOf(e.now) && !me.memberOf(e.next)
}

func (me *identity) memberOf(b *committee) bool {
	return slices.ContainsFunc(b.members, func(x member) bool { return x.name == me.name })
}

// blockKeyIn returns the id of this member's block key in b. The result is false if the member is not in b or the
// driver cannot sign with that key.
func (me *identity) blockKeyIn(b *committee) (ledger.Hash, bool) {
	if b.set == nil {
		return ledger.Hash{}, false
	}
	for i, x := range b.members {
		if x.name == me.name {
			id := ledger.Sum(b.set.Members[i].Keys[ledger.KeyBlock])
			return id, slices.Contains(me.blockKeys, id) || me.find != nil && me.find(id)
		}
	}
	return ledger.Hash{}, false
}

// sealKey returns the id of this member's block key in the current set, or else in a set that a pending block
// introduces.
func (me *identity) sealKey() (ledger.Hash, bool) {
	for _, s := range me.chain.states() {
		e := me.chain.electors(s)
		for _, b := range []*committee{e.next, e.now} {
			if key, ok := me.blockKeyIn(b); ok {
				return key, true
			}
		}
	}
	return ledger.Hash{}, false
}
