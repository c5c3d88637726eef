package commit_test

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// recoveryOracle checks what the members send and store. It inspects their machines only at the end.
type recoveryOracle struct {
	t         *recoverySim
	err       error
	on        map[tlog.Checkpoint]map[string]bool // the keys that cosigned each checkpoint
	cosigners map[*ledger.MemberSet][]string      // the key names of each set
	quorate   map[tlog.Checkpoint]bool            // checkpoints with a quorum
	votes     map[string]ledger.Hash              // honest members' votes, by voter and slot
	seals     []uint64                            // by member: it has sealed all logs below this one
	cosigs    []map[uint64]map[uint64]ledger.Hash // by honest member, log, size
	largest   []map[uint64]uint64                 // the largest signed size, by honest member and log
	chain     []ledger.Hash                       // final header hashes by height
	notes     []published
}

type published struct {
	cp        tlog.Checkpoint
	cosigners []tlog.Signature
	by        int // member
}

func newRecoveryOracle(t *recoverySim) *recoveryOracle {
	j := &recoveryOracle{
		t:         t,
		on:        map[tlog.Checkpoint]map[string]bool{},
		cosigners: map[*ledger.MemberSet][]string{},
		quorate:   map[tlog.Checkpoint]bool{},
		votes:     map[string]ledger.Hash{},
		seals:     make([]uint64, t.n),
		cosigs:    make([]map[uint64]map[uint64]ledger.Hash, t.n),
		largest:   make([]map[uint64]uint64, t.n),
		chain:     []ledger.Hash{t.block.Hash},
	}
	for i := range t.n {
		j.cosigs[i], j.largest[i] = map[uint64]map[uint64]ledger.Hash{}, map[uint64]uint64{}
	}
	return j
}

func (j *recoveryOracle) fail(format string, args ...any) {
	if j.err == nil {
		j.err = fmt.Errorf(format, args...)
	}
}

// cosigned records a released cosignature. Any two checkpoints with a quorum must be consistent, even in different
// logs.
func (j *recoveryOracle) cosigned(c commit.Cosigned) {
	if j.on[c.Checkpoint] == nil {
		j.on[c.Checkpoint] = map[string]bool{}
	}
	j.on[c.Checkpoint][keyName(c.Signature.Name, c.Signature.ID)] = true
	if j.quorate[c.Checkpoint] || !j.quorum(c.Checkpoint) {
		return
	}
	for o := range j.quorate {
		if !j.consistent(o, c.Checkpoint) {
			j.fail("a quorum cosigned size %d of %s and size %d of %s: two histories",
				o.Size, o.Origin, c.Checkpoint.Size, c.Checkpoint.Origin)
		}
	}
	j.quorate[c.Checkpoint] = true
}

// consistent reports whether one tree is a prefix of the other.
func (j *recoveryOracle) consistent(a, b tlog.Checkpoint) bool {
	if a.Size > b.Size {
		a, b = b, a
	}
	for hash, x := range j.t.nodes {
		if x.size != b.Size || x.root != b.Root {
			continue
		}
		for at := j.t.nodes[hash]; at != nil; at = j.t.nodes[at.parent] {
			if at.size == a.Size && at.root == a.Root {
				return true
			}
		}
	}
	return false
}

// voted records a durable vote. An honest member votes once per slot, and never in a log that it has sealed.
func (j *recoveryOracle) voted(c *recoveryMember, v *ledger.LogVote) {
	if c.dishonest {
		return
	}
	what, slot := v.Header, fmt.Sprint(c.id, v.Log, v.Height)
	if v.Opening != nil {
		what, slot = *v.Opening, fmt.Sprint(c.id, v.Log, "opening")
	}
	if old, ok := j.votes[slot]; ok && old != what {
		j.fail("%s votes twice in log %d, height %d", name(c.id), v.Log, v.Height)
	}
	j.votes[slot] = what
	if v.Log < j.seals[c.id] {
		j.fail("%s votes in log %d, which it sealed", name(c.id), v.Log)
	}
}

func (j *recoveryOracle) sealed(c *recoveryMember, s *ledger.Seal) {
	j.seals[c.id] = max(j.seals[c.id], s.Log+1)
}

// signs records a durable cosignature. Honest members never contradict themselves or each other within a log.
func (j *recoveryOracle) signs(c *recoveryMember, s commit.Statement) {
	if c.dishonest {
		return
	}
	if s.Log < j.seals[c.id] {
		j.fail("%s cosigns in log %d, which it sealed", name(c.id), s.Log)
	}
	if s.Size < j.largest[c.id][s.Log] {
		j.fail("%s cosigns size %d after size %d of log %d", name(c.id), s.Size, j.largest[c.id][s.Log], s.Log)
	}
	j.largest[c.id][s.Log] = s.Size
	for _, other := range j.t.honest() {
		if root, ok := j.cosigs[other.id][s.Log][s.Size]; ok && root != s.Root {
			j.fail("%s cosigns size %d of log %d with a different root than %s",
				name(c.id), s.Size, s.Log, name(other.id))
		}
	}
	if j.cosigs[c.id][s.Log] == nil {
		j.cosigs[c.id][s.Log] = map[uint64]ledger.Hash{}
	}
	j.cosigs[c.id][s.Log][s.Size] = s.Root
}

// final checks that a member's durable chain agrees with that of all other honest members.
func (j *recoveryOracle) final(c *recoveryMember) {
	if c.dishonest {
		return
	}
	for h, hash := range c.disk.chain {
		switch {
		case h >= len(j.chain):
			j.chain = append(j.chain, hash)
		case j.chain[h] != hash:
			j.fail("%s finalised a different block at height %d", name(c.id), h)
			return
		}
	}
	last := j.t.nodes[c.disk.chain[len(c.disk.chain)-1]]
	if c.disk.frontier.Size() != last.size || c.disk.frontier.Root() != last.root {
		j.fail("%s: the entries up to height %d have a different root", name(c.id), last.height)
	}
}

// published records a checkpoint that relying parties can see.
func (j *recoveryOracle) published(c *recoveryMember, cp tlog.Checkpoint, cosigners []tlog.Signature) {
	if !c.dishonest {
		j.notes = append(j.notes, published{cp, cosigners, c.id})
	}
}

func (j *recoveryOracle) equivocated(c *recoveryMember, e commit.Equivocation) {
	a, err := e.A.Decode()
	b, err2 := e.B.Decode()
	if err != nil || err2 != nil || a.Proposer != b.Proposer || a.Log != b.Log || a.Height != b.Height ||
		a.View != b.View || e.A.Hash() == e.B.Hash() {
		j.fail("%s reports an equivocation without valid evidence", name(c.id))
		return
	}
	if i := j.t.byKey(a.Proposer); i < 0 || !j.t.members[i].dishonest {
		j.fail("%s accuses an honest proposer", name(c.id))
	}
}

func (j *recoveryOracle) doubleVote(c *recoveryMember, d commit.DoubleVote) {
	a, err := d.A.Decode()
	b, err2 := d.B.Decode()
	if err != nil || err2 != nil || !a.Contradicts(b) {
		j.fail("%s reports a double vote without valid evidence", name(c.id))
		return
	}
	if i := j.t.byKey(a.Key); i < 0 || !j.t.members[i].dishonest {
		j.fail("%s accuses an honest voter", name(c.id))
	}
}

func (j *recoveryOracle) conflict(c *recoveryMember, x commit.Conflict) {
	if i := slices.Index(j.t.names, x.Signature.Name); !c.dishonest && (i < 0 || !j.t.members[i].dishonest) {
		j.fail("%s accuses %s of a cosignature on size %d of %s",
			name(c.id), x.Signature.Name, x.Checkpoint.Size, x.Checkpoint.Origin)
	}
}

// end runs after the faults have ended. It checks that every published checkpoint is part of the final history.
func (j *recoveryOracle) end() {
	last := j.t.nodes[j.chain[len(j.chain)-1]]
	whole := tlog.Checkpoint{Size: last.size, Root: last.root}
	sets := j.memberSets()
	for _, n := range j.notes {
		if _, ok := j.t.c.Set.LogOf(n.cp.Origin); !ok || !j.consistent(n.cp, whole) {
			j.fail("size %d of %s was published, but is not in the log", n.cp.Size, n.cp.Origin)
			return
		}
		if j.t.rng.IntN(4) == 0 {
			j.checkPublished(n, sets)
		}
	}
	for _, c := range j.t.honest() {
		if c.up() && c.m.Divergence() != nil {
			j.fail("%s has diverged", name(c.id))
		}
	}
}
