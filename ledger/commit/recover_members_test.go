package commit_test

import (
	"crypto/ed25519"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// This file changes the member set during a recovery simulation. A change adds, removes or replaces a member, or
// rotates a cosigning or block key. Any leader may put any change in any block, so two branches can have different sets
// with the same number. A future member runs a machine from genesis and catches up. A removed member is disconnected.

// changingFixtures are the fixtures for simulations in which the member set changes.
var changingFixtures = newFixtures(3, 1)

// changeEvents are the events that schedules with member changes must reach between them. TestRecoverRareEvents covers
// those that are too rare to require.
var changeEvents = []string{
	"a member added", "a member replaced", "a cosigning key rotated", "a block key rotated", "handovers final",
	"handovers final in a later log", "logs that start at a handover",
	"logs that start at a handover that was not final", "catches up over a handover", "stopped permanently",
}

// generations is the number of key generations that a member can have.
const generations = 7

// addKeys generates the keys of a member.
func (g *fixture) addKeys(i int) {
	g.names = append(g.names, g.c.Set.CosignerName(name(i)))
	last := generations
	if !g.changesMembers {
		last = 1
	}
	var vkeys []tlog.VKey
	var keys []ledger.Hash
	for k := 1; k <= last; k++ {
		cosigning := g.c.Key(ledgertest.KeyName(name(i), ledger.KeyCosigning, k))
		block := g.c.Key(ledgertest.KeyName(name(i), ledger.KeyBlock, k))
		v := tlog.VKey{Name: g.names[i], Type: tlog.TypeCosignature, Public: cosigning.Public().(ed25519.PublicKey)}
		id := ledger.Sum(ledger.Ed25519SPKI(block.Public().(ed25519.PublicKey)))
		g.private[idOf(v)], g.private[id] = cosigning, block
		vkeys, keys = append(vkeys, v), append(keys, id)
	}
	g.vkeys, g.keys = append(g.vkeys, vkeys), append(g.keys, keys)
}

// idOf returns the id of a cosigning key, computed like that of a block key.
func idOf(k tlog.VKey) ledger.Hash { return ledger.Sum(ledger.Ed25519SPKI(k.Public)) }

// describe summarises a member's state for the log of a failed schedule.
func (c *recoveryMember) describe() string {
	s := fmt.Sprintf("%s dishonest %v, active %v, gone %v, final at %d (handover %v)",
		name(c.id), c.dishonest, c.activeSet(), c.gone, c.last().height, c.last().handover())
	if !c.up() {
		return s + ", down"
	}
	r := c.m.Recovery()
	return s + fmt.Sprintf(", head %d, log %d, final in %d, %+v, electors %d, after %d", c.m.Head().Channel().Height,
		c.m.Log(), c.disk.finalLog, r, len(c.last().now.Members), len(c.last().after.Members))
}

// byKey returns the member that owns a block key, or -1.
func (g *fixture) byKey(id ledger.Hash) int {
	return slices.IndexFunc(g.keys, func(keys []ledger.Hash) bool { return slices.Contains(keys, id) })
}

// keyOf returns the name of a member's block key in a set, or "" if the set lacks the member.
func (g *fixture) keyOf(c *recoveryMember, set *ledger.MemberSet) string {
	row := set.ByName(name(c.id))
	if row == nil {
		return ""
	}
	k := slices.Index(g.keys[c.id], ledger.Sum(row.Keys[ledger.KeyBlock]))
	return ledgertest.KeyName(row.Name, ledger.KeyBlock, 1+k)
}

// tolerates reports whether a set has at most as many dishonest members as its quorum allows.
func (t *recoverySim) tolerates(set *ledger.MemberSet) bool {
	liars := 0
	for i, c := range t.members {
		if c.dishonest && set.ByName(name(i)) != nil {
			liars++
		}
	}
	return liars <= len(set.Members)-int(set.Quorum)
}

// corrupt chooses the dishonest members: as many genesis members as the quorum allows, and one future member.
func (t *recoverySim) corrupt() {
	for _, i := range t.rng.Perm(t.n) {
		c := t.members[i]
		if c.dishonest = t.rng.IntN(8) > 0; !t.tolerates(t.c.Set) {
			c.dishonest = false
		}
		liars := slices.DeleteFunc(slices.Clone(t.members), func(c *recoveryMember) bool { return !c.dishonest })
		if len(liars) > t.f+1 {
			c.dishonest = false
		}
	}
}

// change returns the transactions of a random member change for the block after on, or nil.
func (t *recoverySim) change(on *executedBlock, at ledger.Millis, opens bool) [][]byte {
	if t.rng.IntN(6) > 0 {
		return nil
	}
	out := on.after.Members[t.rng.IntN(len(on.after.Members))].Name
	in := ""
	for _, i := range t.rng.Perm(t.n) {
		if on.after.ByName(name(i)) == nil {
			in = name(i)
		}
	}
	t.rotated++
	generation := 2 + t.rotated%(generations-1)
	var edit func(*ledger.MemberSet)
	what := ""
	switch r := t.rng.IntN(5); {
	case r == 0 && in != "":
		what, edit = "a member added", t.c.Joins(in)
	case r == 1 && in != "":
		what, edit = "a member replaced", func(m *ledger.MemberSet) { t.c.Joins(in)(m); ledgertest.Leaves(out)(m) }
	case r == 2 && len(on.after.Members) > t.minMembers():
		what, edit = "a member removed", ledgertest.Leaves(out)
	case r == 3:
		what, edit = "a cosigning key rotated", t.c.Rotates(out, generation, ledger.KeyCosigning)
	default:
		what, edit = "a block key rotated", t.c.Rotates(out, generation, ledger.KeyBlock)
	}
	document := t.c.After(on.after, edit)
	next, err := ledger.ParseMemberSet(document)
	if err != nil || !t.tolerates(next) {
		return nil
	}
	t.log("%s after height %d: set %d", what, on.height, next.Number)
	size := on.size
	if opens {
		size++ // the opening's entry
	}
	t.proposedChange[ledger.Sum(document)] = what
	return t.c.ChangeMembers(on.after, document, at.Time(), 1<<32+2*uint64(t.next), size)
}

// minMembers returns the smallest size to which the member set may shrink.
func (t *recoverySim) minMembers() int {
	if !t.fewerFaults {
		return 2
	}
	return 4
}

// recordSet records the member set that a block introduced.
func (t *recoverySim) recordSet(x *executedBlock) {
	if x.handover() {
		t.stats[t.proposedChange[ledger.Sum(ledger.Encode(x.after))]]++
	}
	if slices.ContainsFunc(t.sets, func(m *ledger.MemberSet) bool {
		return m.Number == x.after.Number && ledger.Sum(ledger.Encode(m)) != ledger.Sum(ledger.Encode(x.after))
	}) {
		t.stats["two sets of one number"]++
	}
	t.sets = append(t.sets, x.after)
}

// handover reports whether the block changes the member set.
func (x *executedBlock) handover() bool { return x.now != nil && x.now.Number != x.after.Number }

// has reports whether a member is in the set before or after the block.
func (x *executedBlock) has(c *recoveryMember) bool {
	return x.now.ByName(name(c.id)) != nil || x.after.ByName(name(c.id)) != nil
}

// last returns the newest final block on a member's disk.
func (c *recoveryMember) last() *executedBlock { return c.t.nodes[c.disk.chain[len(c.disk.chain)-1]] }

// activeSet returns the newest member set that is final at any member.
func (t *recoverySim) activeSet() *ledger.MemberSet {
	return t.nodes[t.oracle.chain[len(t.oracle.chain)-1]].after
}

func (c *recoveryMember) activeSet() bool { return c.t.activeSet().ByName(name(c.id)) != nil }

// knows reports whether p is a member according to c's final state.
func (c *recoveryMember) knows(p *recoveryMember) bool {
	return !c.t.changesMembers || c.last().after.ByName(name(p.id)) != nil
}

// follows reports whether the orderer delivers blocks to c. It does if c is a member, or if the leader already knows
// that c will join.
func (c *recoveryMember) follows() bool {
	return c.knows(c) || !c.last().has(c) && c.t.members[c.t.orderer(c.m.Log()).leader].knows(c)
}

// reaches reports whether messages from c reach p, which requires a connection at both ends.
func (c *recoveryMember) reaches(p *recoveryMember) bool {
	return !c.t.changesMembers || c.connectsTo(p) && p.connectsTo(c)
}

// connectsTo reports whether c has a connection to p. It has one to the members before and after its final block, and
// to incoming members while it has to leave a log.
func (c *recoveryMember) connectsTo(p *recoveryMember) bool {
	if c.last().has(p) {
		return true
	}
	if !c.up() {
		return false
	}
	incoming := c.m.IncomingMembers()
	return incoming != nil && incoming.ByName(name(p.id)) != nil
}

// mayFollow reports whether c may catch up from a peer. A removed member gets nothing above the block that removed it.
func (c *recoveryMember) mayFollow(peer *recoveryMember) bool {
	was := c.last().has(c)
	return !c.t.changesMembers || !was || peer.last().has(c)
}

// stopIfRemoved stops a member that the finalised blocks have removed, and reports whether it did.
func (c *recoveryMember) stopIfRemoved(o commit.Finalise) bool {
	last := c.t.nodes[o.Blocks[len(o.Blocks)-1].Block.Hash]
	if !c.t.changesMembers || last.has(c) {
		return false
	}
	c.t.log("%s was removed, and stops", name(c.id))
	c.crash()
	return true
}

// dismiss may keep a removed member down permanently after a crash, once all affected members know of the removal.
func (c *recoveryMember) dismiss() {
	x := c.last()
	if !c.t.changesMembers || x.after.ByName(name(c.id)) != nil || x.now.ByName(name(c.id)) == nil {
		return
	}
	behind := slices.ContainsFunc(c.t.honest(), func(p *recoveryMember) bool {
		return x.has(p) && len(p.disk.chain) < len(c.disk.chain)
	})
	if c.gone = !behind && c.t.rng.IntN(2) == 0; c.gone {
		c.t.log("%s has stopped permanently", name(c.id))
		c.t.stats["stopped permanently"]++
	}
}

// countOpening records statistics about the start of a log.
func (c *recoveryMember) countOpening(o commit.Opened) {
	d := o.Message.Decoded
	if x := c.t.nodes[d.Start.Header]; !x.handover() {
		return
	}
	c.t.stats["logs that start at a handover"]++
	if d.Final == nil {
		c.t.stats["logs that start at a handover that was not final"]++
	}
}

// countHandovers counts the handovers that became final.
func (c *recoveryMember) countHandovers(o commit.Finalise, log uint64) {
	for _, p := range o.Blocks {
		if !c.t.nodes[p.Block.Hash].handover() {
			continue
		}
		c.t.stats["handovers final"]++
		if log > 0 {
			c.t.stats["handovers final in a later log"]++
		}
	}
}

// anyKey returns a random block key that a member has had in any set.
func (t *recoverySim) anyKey(c *recoveryMember) ledger.Hash {
	return t.own(c, ledger.KeyBlock, t.keys[c.id][0])
}

// anyCosigningKey is like anyKey for cosigning keys.
func (t *recoverySim) anyCosigningKey(c *recoveryMember) tlog.VKey {
	id := t.own(c, ledger.KeyCosigning, idOf(t.vkeys[c.id][0]))
	return t.vkeys[c.id][slices.IndexFunc(t.vkeys[c.id], func(k tlog.VKey) bool { return idOf(k) == id })]
}

func (t *recoverySim) own(c *recoveryMember, purpose uint64, first ledger.Hash) ledger.Hash {
	if !t.changesMembers {
		return first
	}
	var all []ledger.Hash
	for _, m := range t.sets {
		if row := m.ByName(name(c.id)); row != nil {
			all = append(all, ledger.Sum(row.Keys[purpose]))
		}
	}
	if len(all) == 0 {
		return first
	}
	return all[t.rng.IntN(len(all))]
}

// anySet returns a random member set that a block has introduced.
func (t *recoverySim) anySet() *ledger.MemberSet {
	if !t.changesMembers {
		return t.c.Set
	}
	return t.sets[t.rng.IntN(len(t.sets))]
}

// keyName returns a unique name for a cosigning key.
func keyName(cosigner string, id uint32) string { return fmt.Sprintf("%s %x", cosigner, id) }

// quorum reports whether a quorum of the set before or after a tree's last block has cosigned the tree.
func (j *recoveryOracle) quorum(cp tlog.Checkpoint) bool {
	x := j.t.trees[tree{cp.Size, cp.Root}]
	if x == nil {
		return false
	}
	for _, set := range []*ledger.MemberSet{x.now, x.after} {
		if set == nil {
			continue
		}
		if j.cosigners[set] == nil {
			for _, w := range set.Policy(0).Witnesses {
				j.cosigners[set] = append(j.cosigners[set], keyName(w.Key.Name, w.Key.ID()))
			}
		}
		n := uint64(0)
		for _, k := range j.cosigners[set] {
			if j.on[cp][k] {
				n++
			}
		}
		if n >= set.Quorum {
			return true
		}
	}
	return false
}

// memberSets returns the member sets in the log, verified from the first one.
func (j *recoveryOracle) memberSets() []*ledger.MemberSet {
	for _, c := range j.t.honest() {
		if !c.up() || len(c.disk.chain) < len(j.chain) {
			continue
		}
		sets, refusal := ledger.Walk(ledger.Sum(ledger.Encode(j.t.c.Set)), c.m.Final().MemberLinks(1),
			profile.VerifySPKI)
		if refusal != nil {
			j.fail("the chain of member sets does not verify: %v", refusal)
		}
		return sets
	}
	j.fail("no member has the whole log")
	return nil
}

// checkPublished checks that a published checkpoint verifies under a member set that was active at its size.
func (j *recoveryOracle) checkPublished(n published, sets []*ledger.MemberSet) {
	x := j.t.trees[tree{n.cp.Size, n.cp.Root}]
	log, _ := j.t.c.Set.LogOf(n.cp.Origin)
	note := tlog.FormatNote(n.cp,
		append([]tlog.Signature{tlog.SignCheckpoint(n.cp, n.cp.Origin, j.t.c.Key(name(n.by)+"/log"))}, n.cosigners...))
	var err error
	for _, set := range sets {
		if set.Number != x.after.Number && (x.now == nil || set.Number != x.now.Number) {
			continue
		}
		if _, err = set.Policy(log).Verify(note); err == nil {
			return
		}
	}
	j.fail("size %d of %s was published by %s: %v", n.cp.Size, n.cp.Origin, name(n.by), err)
}
