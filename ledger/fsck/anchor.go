package fsck

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// checkpointOf returns the path of a log's checkpoint file.
func checkpointOf(log uint64) string { return path.Join(layout.Log(log), layout.Checkpoint) }

// anchor sets c.want to the size and root that the log must have. It prefers the cosigned checkpoint in the index, and
// falls back to the checkpoint file.
func (c *checker) anchor() {
	f := c.final
	var v *tlog.Verified
	var err error
	if f != nil && len(f.Checkpoint) > 0 && len(c.policies) > 0 {
		v, err = c.verify(f.Checkpoint)
	}
	var of uint64
	if v != nil {
		of = v.Size
	} else if err != nil {
		of = c.cosigned(f.Checkpoint)
	}
	catching := f != nil && f.Size < of
	c.logs(v)
	c.checkCheckpoint(catching)
	if v != nil || err != nil {
		if catching {
			c.note(layout.Index, "is at size %d of %d: the node was stopped while catching up, and will continue at the next start", f.Size, of)
			c.want = anchor{f.Size, f.Root, "the final record in the index", true}
			return
		}
		if err == nil {
			c.want = anchor{v.Size, v.Root, "the cosigned checkpoint in the index", true}
			return
		}
		c.differs(layout.Index, "final record: its checkpoint does not verify: %v", err)
	}
	switch {
	case f != nil && len(f.Checkpoint) == 0 && f.Height == 0 && c.genesis != nil:
		var t tlog.Frontier
		for _, raw := range c.genesis {
			t.Append(tlog.LeafHash(raw))
		}
		c.want = anchor{t.Size(), t.Root(), "the genesis block", true}
	case c.file != nil:
		c.want = anchor{c.file.Size, c.file.Root, "the cosigned checkpoint file", true}
	case f != nil:
		c.want = anchor{f.Size, f.Root, "the final record in the index", false}
	default:
		c.want = anchor{size: c.readable()}
		c.note(layout.Log(0),
			"no checkpoint or index gives the log's size, so the log is checked as far as it is readable")
	}
}

// cosigned returns the size of a checkpoint that at least one known member cosigned, or 0. A checkpoint that does not
// verify may come from a later member set, which the index lacks while the node catches up.
func (c *checker) cosigned(note []byte) uint64 {
	cp, sigs, err := tlog.ParseNote(note)
	if err != nil {
		return 0
	}
	for _, w := range c.witnesses() {
		for _, s := range sigs {
			if _, ok := tlog.VerifyCosignature(cp, w.Key, s); ok {
				return cp.Size
			}
		}
	}
	return 0
}

// verify verifies a checkpoint against the known member sets. It also rejects signatures by unknown keys, because a
// flipped bit in a signature line makes its key unknown.
func (c *checker) verify(note []byte) (*tlog.Verified, error) {
	var v *tlog.Verified
	var err error
	// The newest set is the most likely. The log shows which one had to sign.
	for _, p := range slices.Backward(c.policies) {
		if v, err = p.Verify(note); err == nil {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	_, sigs, err := tlog.ParseNote(note)
	if err != nil {
		return nil, err
	}
	for _, s := range sigs {
		if !slices.ContainsFunc(c.policies, func(p *tlog.Policy) bool { return p.Knows(v.Origin, s) }) {
			return nil, fmt.Errorf("a signature by %q (%08x) is not from a member", s.Name, s.ID)
		}
	}
	return v, nil
}

// checkCheckpoint verifies the newest log's checkpoint file, without comparing it with the log.
func (c *checker) checkCheckpoint(catching bool) {
	name := checkpointOf(c.newest)
	if _, ok := c.files[name]; !ok {
		switch {
		case c.final != nil && len(c.final.Checkpoint) == 0: // The node has never started.
		case c.final != nil && (c.final.Height == 0 || catching || c.unsigned()):
			c.note(name, "is missing; the next start writes it")
		case c.newest > 0:
			c.missing = true // The log may have just begun. compareLogs decides.
		default:
			c.differs(name, "is missing")
		}
		return
	}
	c.file = c.checkpoint(c.newest)
}

// unsigned reports whether the member has signed nothing from this directory. That is the case while it recovers from
// data loss, or if the index does not yet have the block that admits it.
func (c *checker) unsigned() bool {
	_, rejoins := c.files[layout.Rejoin]
	return rejoins || len(c.policies) > 0 &&
		!slices.ContainsFunc(c.witnesses(), func(w tlog.PolicyWitness) bool { return w.Name == c.cfg.Member })
}

// checkLog reads the whole log, and checks its Merkle tree, header chain and state.
func (c *checker) checkLog() {
	c.tree = &tree{c: c, size: c.want.size, roots: map[uint64]ledger.Hash{}}
	if c.file != nil {
		c.tree.roots[c.file.Size] = ledger.Hash{}
	}
	if c.memory != nil {
		c.tree.roots[c.memory.Size] = ledger.Hash{}
	}
	for _, v := range c.sealed {
		c.tree.roots[v.Size] = ledger.Hash{}
	}
	c.chain = newChain(c)
	c.tree.onEntry = c.chain.entry
	c.tree.run()
	sound := c.want.by == "" || c.tree.compareRoots(c.want)
	c.chain.end()
	if sound {
		c.findings = append(c.findings, c.chain.findings...)
	} // Otherwise these findings only result from a damaged file that has been reported.
	c.folded = sound && c.want.by != "" && !c.chain.stopped && c.chain.st.Size() == c.want.size
	ch := c.chain.st.Channel()
	c.sum.Height = ch.Height
	c.sum.Size = c.chain.st.Size()
	c.sum.Certificates = c.chain.certificates
	if c.chain.st.Size() > 0 {
		c.sum.Root = c.chain.st.Root()
	}
	c.comparePublished()
	c.compareLogs()
}

// comparePublished compares the checkpoint file with the log and the index.
func (c *checker) comparePublished() {
	if c.file == nil || c.final == nil {
		return
	}
	size := c.want.size
	switch {
	case c.file.Size > size || len(c.final.Checkpoint) == 0:
		// The file is written after the batch is durable, so no crash explains this.
		c.differs(layout.Index,
			"the index ends at size %d, before the published checkpoint of size %d: its last records are lost",
			c.final.Size, c.file.Size)
	case c.file.Size == size && c.file.Root != c.want.root:
		c.differs(checkpointOf(c.newest), "has a different root from %s", c.want.by)
	case c.file.Size < size:
		root, ok := c.tree.roots[c.file.Size]
		if ok && !c.tree.lost && root != c.file.Root {
			c.differs(checkpointOf(c.newest), "the log has a different root at size %d", c.file.Size)
			return
		}
		c.note(checkpointOf(c.newest), "has size %d, but the index has size %d; this is normal after a crash, and the next start updates it", c.file.Size, size)
	}
}

// checkFinal compares the final record with the log.
func (c *checker) checkFinal() {
	f := c.final
	if f == nil {
		return
	}
	differ := func(field string, got, want any) {
		if got != want {
			c.differs(layout.Index, "final record: %s is %v, the log has %v", field, got, want)
		}
	}
	hex := func(h ledger.Hash) string { return fmt.Sprintf("%x", h) }
	if c.want.known {
		differ("size", f.Size, c.want.size)
		differ("root", hex(f.Root), hex(c.want.root))
	}
	if !c.folded {
		return
	}
	ch := c.chain.st.Channel()
	differ("height", f.Height, ch.Height)
	differ("view", f.View, ch.View)
	differ("header", hex(f.Header), hex(ch.Header))
	if f.Height > 0 && len(f.Checkpoint) == 0 {
		c.differs(layout.Index, "final record: it has no checkpoint at height %d", f.Height)
	}
}

// checkMemory reads the signer memory, which records what the member last signed, and verifies its signature.
func (c *checker) checkMemory() {
	if _, ok := c.files[layout.Signer]; !ok {
		if c.unsigned() {
			return
		}
		if c.final == nil || len(c.final.Checkpoint) > 0 || c.file != nil {
			c.differs(layout.Signer, "is missing")
		}
		return
	}
	raw, ok := c.read(layout.Signer, cosign.MaxFile)
	if !ok || len(c.policies) == 0 {
		return
	}
	var err error
	for _, w := range slices.Backward(c.witnesses()) {
		if w.Name != c.cfg.Member {
			continue
		}
		var m *cosign.Memory
		m, err = cosign.Parse(raw, c.channel, c.members.Origin, w.Key)
		if err != nil {
			continue
		}
		c.memory = m.Last()
		if n := cosign.DamagedSlots(raw); n > 0 {
			c.note(layout.Signer, "%d of its redundant copies cannot be read; the others are intact, and later writes will repair the file", n)
		}
		return
	}
	if err != nil {
		c.differs(layout.Signer, "is invalid: %v", err)
		return
	}
	c.differs(layout.Signer, "%q is not a member of this channel", c.cfg.Member)
}

// checkEvidence checks an evidence file, which has a cosignature that contradicts this log or two contradicting
// statements. Valid evidence is a note, because a person must decide whether the signer or this node is at fault.
func (c *checker) checkEvidence(name string) {
	if strings.HasSuffix(name, layout.Temporary) {
		c.note(name, "is left over from a crash")
		return
	}
	raw, ok := c.read(name, 1<<16)
	if !ok || len(c.policies) == 0 {
		return
	}
	if e, err := ledger.ParseContradiction(raw); err == nil {
		c.checkContradiction(name, e)
		return
	}
	cp, sigs, err := tlog.ParseNote(raw)
	if err == nil && len(sigs) == 1 && c.policies[0].Covers(cp.Origin) {
		for _, w := range c.witnesses() {
			if _, ok := tlog.VerifyCosignature(cp, w.Key, sigs[0]); ok {
				c.note(name, "is evidence that %s cosigned root %x at size %d", w.Name, cp.Root, cp.Size)
				return
			}
		}
	}
	c.differs(name, "is not a member's cosignature on this log (%v)", err)
}

// checkContradiction verifies two contradicting statements of one member.
func (c *checker) checkContradiction(name string, e *ledger.Contradiction) {
	fact, refusal := e.Check(c.channel, append([]*ledger.MemberSet{c.members}, c.sets...))
	if refusal != nil {
		c.differs(name, "is not valid evidence: %v", refusal)
		return
	}
	c.note(name, "is evidence against member %d: %v", fact.Member, fact)
}

// compareMemory compares the member's last signature with the log.
func (c *checker) compareMemory() {
	m := c.memory
	if m == nil {
		return
	}
	if newest := max(c.newest, c.begun); m.Log > newest {
		c.differs(layout.Signer, "belongs to log %d, but the newest is %d", m.Log, newest)
	}
	if m.Size > c.want.size {
		c.note(layout.Signer, "is at height %d, ahead of the index; this is normal after a crash, and the orderer will deliver the block again", m.Height)
		return
	}
	if !c.folded {
		return
	}
	if slices.ContainsFunc(c.chain.begins, func(b beginning) bool { return b.log > m.Log && b.size < m.Size }) {
		c.note(layout.Signer, "belongs to log %d, which ended before a quorum cosigned this checkpoint", m.Log)
		return
	}
	if root := c.tree.roots[m.Size]; root != m.Root {
		c.differs(layout.Signer, "the root signed at size %d differs from the log's root", m.Size)
	}
	if b, ok := c.chain.bySize[m.Size]; !ok || b.height != m.Height || b.header != m.Header {
		c.differs(layout.Signer,
			"height %d with header %x was signed at size %d; the log has height %d with header %x there",
			m.Height, m.Header, m.Size, b.height, b.header)
	}
}
