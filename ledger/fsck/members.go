package fsck

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// memberSets loads the later member sets from the index, and accepts them if their signatures link them to genesis.
// compareRecords later checks that each is on the log, and when it took effect.
func (c *checker) memberSets() {
	if c.members == nil || c.index.db == nil {
		return
	}
	var links []ledger.MemberSetLink
	err := guard(func() error {
		it, err := c.index.db.NewIter(&pebble.IterOptions{
			LowerBound: []byte{byte(record.KindMemberSet)},
			UpperBound: []byte{byte(record.KindMemberSet) + 1},
		})
		if err != nil {
			return err
		}
		for ok := it.First(); ok; ok = it.Next() {
			var r record.StoredMemberSet
			if err := ledger.Decode(it.Value(), &r); err != nil {
				break // compareRecords reports this record.
			}
			links = append(links, r.Link())
		}
		return it.Close()
	})
	if err != nil {
		c.reportIndexError(err)
		return
	}
	if len(links) == 0 {
		return
	}
	sets, refusal := ledger.Walk(ledger.Sum(ledger.Encode(c.members)), links, profile.VerifySPKI)
	if refusal != nil {
		c.differs(layout.Index, "the member sets do not follow from genesis: %v", refusal)
		return
	}
	for _, m := range sets[1:] {
		c.policies = append(c.policies, m.Policy(0))
	}
	c.sets = sets
	c.sum.Sets = sets
}

// witnesses returns the cosigning keys of all current and former members.
func (c *checker) witnesses() (out []tlog.PolicyWitness) {
	for _, p := range c.policies {
		out = append(out, p.Witnesses...)
	}
	return out
}

// proposed reports whether a block key of any member set signed the block. The exact set is checked once the block is
// on the log.
func (c *checker) proposed(h *ledger.Header, b *ledger.Block) bool {
	for _, m := range append([]*ledger.MemberSet{c.members}, c.sets...) {
		if _, key := m.ByBlockKey(h.Proposer); key != nil && b.Signed.VerifiedBy(key) {
			return true
		}
	}
	return false
}

// checkHandover checks that a file has only valid ML-DSA cosignatures of the member set that handed over.
func (c *checker) checkHandover(name string) {
	raw, ok := c.read(name, tlog.MaxNote)
	if !ok || c.members == nil {
		return
	}
	const remedy = "remove the file, and the node fetches it from its peers"
	i := slices.IndexFunc(c.sets, func(m *ledger.MemberSet) bool { return layout.HandoverOf(m.Number) == name })
	if i < 1 {
		c.note(name, "is for a change of members that this node's log does not have")
		return
	}
	cp, sigs, err := tlog.ParseNote(raw)
	if err != nil {
		c.differs(name, "is invalid: %v; %s", err, remedy)
	}
	witnesses := c.sets[i-1].PolicyOfKind(true, 0, 0).Witnesses
	for _, s := range sigs {
		if !slices.ContainsFunc(witnesses, func(w tlog.PolicyWitness) bool {
			_, ok := tlog.VerifyCosignature(cp, w.Key, s)
			return ok
		}) {
			c.differs(name, "has an invalid cosignature by %.80q; %s", s.Name, remedy)
		}
	}
}
