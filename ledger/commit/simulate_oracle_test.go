package commit_test

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// oracle checks what the members send and store. It inspects their machines only at the end.
type oracle struct {
	w     *sim
	err   error
	made  map[string]statement                // every signature that a member's key has made, by its bytes
	on    map[tlog.Checkpoint]map[uint32]bool // the keys that ever signed a checkpoint
	last  []*commit.Signed                    // by member: its newest signature
	known map[string]bool                     // the signatures seen
	roots map[uint64]ledger.Hash
	final []uint64                 // by member: its durable height
	least []uint64                 // by member: the smallest tree that it may sign after a wipe
	notes map[uint64]bool          // sizes at which the policy has verified a checkpoint
	shown []shownCheckpoint        // by member: the last checkpoint that it published since it started
	given map[uint64]issuedReceipt // receipts by log index
	trust []tlog.NoteVerifier      // by height: a caching verifier
	freshness
}

// shownCheckpoint is the size of a published checkpoint, and the time of each cosignature.
type shownCheckpoint struct {
	size  uint64
	times map[string]uint64
}

func newOracle(w *sim) *oracle {
	o := &oracle{
		w: w, made: maps.Clone(w.h.made), on: map[tlog.Checkpoint]map[uint32]bool{},
		last: make([]*commit.Signed, w.h.n), known: map[string]bool{}, roots: map[uint64]ledger.Hash{},
		final: make([]uint64, w.h.n), least: make([]uint64, w.h.n), notes: map[uint64]bool{},
		shown: make([]shownCheckpoint, w.h.n), given: map[uint64]issuedReceipt{}, freshness: newFreshness(),
	}
	for _, t := range w.h.trust {
		o.trust = append(o.trust, tlog.CachingVerifier(t))
	}
	for sig, x := range w.h.made { // signatures from before the schedule began
		o.recordSignature(x.cp, tlog.Signature{Name: x.name, ID: x.id, Bytes: []byte(sig)})
	}
	for i, d := range w.h.disks[w.from] {
		o.last[i], o.final[i] = d.memory, d.height
		if d.memory != nil {
			o.known[string(d.memory.Signature.Bytes)] = true
		}
	}
	return o
}

// recordSignature records a signature when it is made.
func (o *oracle) recordSignature(cp tlog.Checkpoint, sig tlog.Signature) {
	o.made[string(sig.Bytes)] = statement{cp, sig.Name, sig.ID}
	if o.on[cp] == nil {
		o.on[cp] = map[uint32]bool{}
	}
	o.on[cp][sig.ID] = true
}

// countSigners counts the members of a policy whose keys are in keys.
func countSigners(p *tlog.Policy, keys map[uint32]bool) (n int) {
	for _, v := range p.Witnesses {
		if keys[v.Key.ID()] {
			n++
		}
	}
	return n
}

func (o *oracle) fail(format string, args ...any) {
	if o.err == nil {
		o.err = fmt.Errorf(format, args...)
	}
}

// signed checks a signature that is durable or released. The oracle never sees one that a crash has lost.
func (o *oracle) signed(m *simMember, s commit.Signed) {
	if o.known[string(s.Signature.Bytes)] {
		return
	}
	o.known[string(s.Signature.Bytes)] = true
	o.w.stats["signatures"]++
	if root, ok := o.roots[s.Size]; ok && root != s.Root {
		o.fail("%s signed size %d with a different root than before", name(m.id), s.Size)
	}
	o.roots[s.Size] = s.Root
	if root, ok := o.w.h.roots[s.Size]; !ok || root != s.Root {
		o.fail("%s signed size %d, which is not in the log", name(m.id), s.Size)
	}
	if l := o.last[m.id]; l != nil && !m.rolledBack {
		// Only another key may take the time back, and only from the future.
		fromFuture := l.Time > uint64((o.askedAt[m.id]+ledger.MaxTimeAhead)/1000)
		mayGoBack := fromFuture && s.Signature.ID != l.Signature.ID
		if s.Size < l.Size || s.Height < l.Height || s.Time < l.Time && !mayGoBack {
			o.fail("%s signed size %d at time %d after size %d at time %d", name(m.id), s.Size, s.Time, l.Size, l.Time)
		}
	}
	if s.Size < o.least[m.id] {
		o.fail("%s was wiped, and signed size %d although its peers have finalised size %d",
			name(m.id), s.Size, o.least[m.id])
	}
	o.last[m.id] = &s
	o.dated(m, s)
}

func (o *oracle) finalised(m *simMember, f commit.Finalise) {
	last := f.Blocks[len(f.Blocks)-1].Block.Header.Height
	if f.Blocks[0].Block.Header.Height != m.disk.height+1 || last != m.disk.height+uint64(len(f.Blocks)) {
		o.fail("%s finalises height %d on height %d", name(m.id), f.Blocks[0].Block.Header.Height, m.disk.height)
	}
	if last > uint64(o.w.to) || o.w.h.cps[last] != f.Checkpoint {
		o.fail("%s finalises height %d with the wrong checkpoint", name(m.id), last)
	}
	// Each member set must have signed the last block of its own range, whoever signed the blocks above.
	for h := m.disk.height + 1; h <= last && o.err == nil; h++ {
		if p := o.w.h.now[h]; (h == last || o.w.h.handover(int(h))) && countSigners(p, o.on[o.w.h.cps[h]]) < p.Quorum {
			o.fail("%s finalises height %d, which %d of its %d electors have signed",
				name(m.id), h, countSigners(p, o.on[o.w.h.cps[h]]), p.N())
		}
	}
	o.becameFinal(last)
	o.w.stats["finalised"]++
}

// durable checks the final state on a member's disk.
func (o *oracle) durable(m *simMember) {
	if m.disk.height < o.final[m.id] && !m.rolledBack {
		o.fail("%s: height %d was final, now %d", name(m.id), o.final[m.id], m.disk.height)
	}
	o.final[m.id] = m.disk.height
	if m.disk.frontier.Size() != o.w.h.cps[m.disk.height].Size ||
		m.disk.frontier.Root() != o.w.h.cps[m.disk.height].Root {
		o.fail("%s: the entries up to height %d have a different root", name(m.id), m.disk.height)
	}
}

func (o *oracle) started(m *simMember) {
	o.durable(m)
	o.shown[m.id] = shownCheckpoint{}
}

// wiped records that a member has lost its disk. It may repeat earlier signatures, but must not contradict them.
func (o *oracle) wiped(m *simMember) {
	o.last[m.id], o.final[m.id], o.shown[m.id] = nil, 0, shownCheckpoint{}
}

// recalled records what a wiped member learned from its peers: its newest signature, and their final size.
func (o *oracle) recalled(m *simMember, newest *commit.Signed, least uint64) {
	o.last[m.id], o.least[m.id] = newest, least
}

// asked checks an output at the time of the step that produced it, before it is performed.
func (o *oracle) asked(m *simMember, out commit.Output) {
	switch out.(type) {
	case commit.Sign, commit.Release, commit.Finalise, commit.Refresh:
		if why := m.m.Divergence(); why != nil {
			o.fail("%s emitted %T although it has diverged: %v", name(m.id), out, why)
		}
	}
	switch x := out.(type) {
	case commit.Sign:
		o.readsClock(m, x.Statement)
		if h := x.Statement.Height; h > uint64(o.w.to) || o.w.h.channel[h].Time > m.clock()+ledger.MaxTimeAhead {
			o.fail("%s wants to sign height %d too early", name(m.id), x.Statement.Height)
		}
	case commit.Discarded:
		if o.w.h.effective[x.Header] {
			o.fail("%s rejected a valid block: %v", name(m.id), x.Why)
		}
	}
}

// checkMonotonic checks that a running member never publishes an older checkpoint or cosignature than before.
func (o *oracle) checkMonotonic(m *simMember, cp tlog.Checkpoint, cosigners []tlog.Signature) {
	old, now := o.shown[m.id], shownCheckpoint{cp.Size, map[string]uint64{}}
	for _, s := range cosigners {
		now.times[fmt.Sprintf("%s+%08x", s.Name, s.ID)] = binary.BigEndian.Uint64(s.Bytes)
	}
	if now.size < old.size {
		o.fail("%s published size %d after size %d", name(m.id), now.size, old.size)
	}
	for name, t := range old.times {
		if now.size == old.size && now.times[name] < t {
			o.fail("%s published an older cosignature by %s", o.w.h.names[m.id], name)
		}
	}
	o.shown[m.id] = now
}

// checkFresh checks that a quorum has renewed each published checkpoint after the given time.
func (o *oracle) checkFresh(after ledger.Millis) {
	for _, m := range o.w.members {
		if !m.honest() || m.due() < o.w.to || o.err != nil {
			continue
		}
		h := o.w.h.height[o.shown[m.id].size]
		p := o.w.h.next[h] // After a handover the old keys may be gone, so the next set renews the checkpoint.
		var times []uint64
		for _, v := range p.Witnesses {
			if t, ok := o.shown[m.id].times[fmt.Sprintf("%s+%08x", v.Key.Name, v.Key.ID())]; ok {
				times = append(times, t)
			}
		}
		slices.Sort(times)
		if len(times) < p.Quorum || times[len(times)-p.Quorum] < uint64(after/1000) {
			o.fail("%s serves a checkpoint from before %d: %v", name(m.id), after/1000, times)
		}
	}
}

// published checks a checkpoint that relying parties can see. The oracle knows who made each signature, so it runs the
// expensive policy check only once per size, or if a signature looks wrong.
func (o *oracle) published(m *simMember, cp tlog.Checkpoint, cosigners []tlog.Signature) {
	if root, ok := o.w.h.roots[cp.Size]; !ok || root != cp.Root {
		o.fail("%s published size %d, which is not in the log", name(m.id), cp.Size)
	}
	keys := map[uint32]bool{}
	for _, s := range cosigners {
		if o.made[string(s.Bytes)] == (statement{cp, s.Name, s.ID}) {
			keys[s.ID] = true
		}
	}
	o.checkMonotonic(m, cp, cosigners)
	height := o.w.h.height[cp.Size]
	p := o.w.h.now[height]
	good := len(keys) == len(cosigners) && countSigners(p, keys) >= p.Quorum
	if good && o.notes[cp.Size] {
		return
	}
	o.notes[cp.Size] = true
	if v, err := o.trust[height].Verify(o.w.h.note(cp, cosigners)); err != nil {
		o.fail("%s published size %d: %v", name(m.id), cp.Size, err)
	} else if !good || v.Checkpoint != cp {
		o.fail("%s published size %d: the policy accepts an invalid checkpoint", name(m.id), cp.Size)
	}
}

// conflict checks that an honest member accuses only dishonest ones. A member with a rolled-back disk never signs a
// different history.
func (o *oracle) conflict(m *simMember, c commit.Conflict) {
	o.w.stats["conflicts"]++
	i := slices.Index(o.w.h.names, c.Signature.Name)
	switch {
	case i < 0:
		o.fail("%s accuses %q", name(m.id), c.Signature.Name)
	case m.honest() && !o.w.members[i].byzantine:
		o.fail("%s accuses %s, at size %d", name(m.id), name(i), c.Checkpoint.Size)
	case o.made[string(c.Signature.Bytes)] != (statement{c.Checkpoint, c.Signature.Name, c.Signature.ID}):
		o.fail("%s keeps evidence that %s did not sign", name(m.id), name(i))
	}
}

func (o *oracle) doubleVote(m *simMember, d commit.DoubleVote) {
	o.w.stats["double votes"]++
	a, err := d.A.Decode()
	b, err2 := d.B.Decode()
	if err != nil || err2 != nil || !a.Contradicts(b) {
		o.fail("%s reports a double vote without valid evidence", name(m.id))
		return
	}
	for _, x := range o.w.members {
		if !x.byzantine && slices.Contains(o.w.h.blockKeys(x.id), a.Key) {
			o.fail("%s accuses %s of two votes", name(m.id), name(x.id))
		}
	}
}

func (o *oracle) diverged(m *simMember, why error) {
	if m.honest() {
		o.fail("%s diverged: %v", name(m.id), why)
	}
	o.w.stats["rolled back, and diverged"]++
}

// end runs the final checks after the faults have ended.
func (o *oracle) end() {
	w := o.w
	for _, m := range w.members {
		if m.byzantine || o.err != nil {
			continue
		}
		if !m.up() {
			o.fail("%s is down at the end", name(m.id))
			return
		}
		if err := m.m.Divergence(); err != nil {
			if m.honest() {
				o.fail("%s has diverged: %v", name(m.id), err)
			}
			continue
		}
		if m.due() < w.to {
			if m.disk.height < uint64(m.due()) {
				o.fail("%s, which height %d removes, ends at height %d", name(m.id), m.due(), m.disk.height)
				return
			}
			continue
		}
		c, cp := m.m.Final(), w.h.cps[w.to]
		if m.disk.height != uint64(w.to) || c.Size() != cp.Size || c.Root() != cp.Root || m.m.Pending() != 0 {
			o.fail("%s ends at height %d of %d, %d pending", name(m.id), m.disk.height, w.to, m.m.Pending())
			return
		}
		if m.rolledBack {
			w.stats["rolled back, and continued"]++
		}
	}
	o.checkReceipts()
	o.checkOldTreesStayOld()
	honest := slices.DeleteFunc(slices.Clone(w.members), func(m *simMember) bool { return !m.honest() })
	m := honest[w.rng.IntN(len(honest))]
	if o.err == nil {
		if err := m.fsck(); err != nil { // fsck also derives the records from the entries
			o.fail("%s ends with a directory that fails fsck: %v", name(m.id), err)
		}
	}
	for _, m := range honest { // both those that executed the blocks and those that caught up
		if o.err == nil && m.disk.store.Sum() != w.h.records[m.disk.height] {
			o.fail("%s ends with the wrong records for height %d", name(m.id), m.disk.height)
		}
	}
}

// stats counts the events that the schedules have reached.
type stats map[string]int

// simulationEvents are the events that the schedules must reach between them for the test to be meaningful.
var simulationEvents = []string{
	"schedules", "4 constant members", "7 constant members", "votes", "false votes", "double votes", "crashes",
	"signatures lost by a crash", "signatures durable but not reported", "final blocks lost by a crash",
	"final blocks durable but not reported", "starts with a memory ahead", "early cosignatures",
	"blocks ahead of the clock", "refreshed",
	"handovers", "blocks without effect", "conflicts", "signatures", "finalised", "dropped",
	"doubled", "partitions", "clocks set", "lies", "echoes",
	"rollbacks", "catches up", "catches up below its executed blocks", "wiped", "rejoins", "rolled back, and continued",
	"rolled back, and diverged", "final before healing", "final in the end",
	"old trees cosigned late", "renewals beside a backdating member",
}
