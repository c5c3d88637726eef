package commit_test

import (
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// fixture holds what all schedules with the same number of members share: a consortium, its genesis block, and
// transactions to order. It is immutable.
type fixture struct {
	c              *ledgertest.Consortium
	n              int // members, including future ones
	f              int // the number of genesis members that may be dishonest
	changesMembers bool
	store          *ledgertest.MemStore
	genesis        *state.Executed
	block          *ledger.Block
	frontier       tlog.Frontier
	names          []string        // cosigner names
	vkeys          [][]tlog.VKey   // cosigning keys, by member and generation
	keys           [][]ledger.Hash // block key ids, by member and generation
	private        map[ledger.Hash]ed25519.PrivateKey
	txs            [][]byte
	facts          *facts
}

// fixtures are for simulations with a constant member set.
var fixtures = newFixtures(0, 0)

// newFixtures returns lazily created fixtures by number of members. The arguments are the numbers of future members for
// consortia of 3 or 4, and of 7.
func newFixtures(four, seven int) map[int]func() (*fixture, error) {
	return map[int]func() (*fixture, error){
		3: sync.OnceValues(func() (*fixture, error) { return newFixture(3, four) }),
		4: sync.OnceValues(func() (*fixture, error) { return newFixture(4, four) }),
		7: sync.OnceValues(func() (*fixture, error) { return newFixture(7, seven) }),
	}
}

// newFixture creates a consortium of n members and spare future members.
func newFixture(n, spare int) (*fixture, error) {
	g := &fixture{
		c: ledgertest.BootstrapGoverned(uint64(300+n), n, spare), n: n + spare, changesMembers: spare > 0,
		facts: &facts{}, store: &ledgertest.MemStore{}, private: map[ledger.Hash]ed25519.PrivateKey{},
	}
	g.f = n - int(g.c.Set.Quorum)
	var err error
	if g.block, err = ledger.ParseBlock(g.c.Genesis); err != nil {
		return nil, err
	}
	if g.genesis, err = state.Execute(state.Empty(g.store), g.block, g.facts); err != nil {
		return nil, err
	}
	g.store.Put(g.genesis.State.Writes())
	for _, l := range g.genesis.Entries {
		g.frontier.Append(tlog.LeafHash(l))
	}
	for i := range g.n {
		g.addKeys(i)
	}
	at := g.block.Header.Time.Time().Add(20 * time.Hour)
	for k := range 60 {
		body := ledgertest.Publish(g.c.Device(fmt.Sprintf("ACME-%d", k), "acme-cells.example", 0))
		g.txs = append(g.txs, g.c.Tx(at, ledgertest.TxOptions{Nonce: uint64(k)}, [][]byte{body}, "acme-cells/line"))
	}
	return g, nil
}

// recoverySim simulates a consortium whose orderer trusts its leader, which may be dishonest.
type recoverySim struct {
	*fixture
	rng     *rand.Rand
	members []*recoveryMember
	flight  []envelope
	now     ledger.Millis
	side    []int
	logs    map[uint64]*simOrderer
	nodes   map[ledger.Hash]*executedBlock // every executed block, by header hash
	made    map[uint64][]ledger.Hash
	trees   map[tree]*executedBlock
	sets    []*ledger.MemberSet // the genesis set, and every set that a block introduced
	rotated int

	proposedChange map[ledger.Hash]string // the kind of change, by document hash
	next           int                    // the index of the next transaction
	seals          map[uint64][]*ledger.SealMessage
	certs          []*ledger.QuorumCertificate // all that any member has seen
	openings       []*ledger.OpeningMessage    // all that any member has proposed
	oracle         *recoveryOracle
	healed         bool
	holdsBack      bool          // see scenario
	calm           bool          // dishonest members send nothing more
	stuck          ledger.Millis // the machine's StuckAfter; 0 means the default
	forgets        bool          // a crash loses the promises
	fewerFaults    bool          // see scenario
	stats          stats
	among          string // a suffix for stats, such as " among 4"; empty if the member set changes
	log            func(format string, args ...any)
}

// executedBlock is a block and the state after it.
type executedBlock struct {
	block   *ledger.Block
	parent  ledger.Hash
	height  uint64
	size    uint64
	root    ledger.Hash
	entries [][]byte
	now     *ledger.MemberSet // the set that makes the block final; nil for genesis
	after   *ledger.MemberSet // the set that is active after the block
}

// tree is the size and root of a checkpoint in any log.
type tree struct {
	size uint64
	root ledger.Hash
}

// simOrderer is the orderer of one log. It holds the leader, and the blocks for each member.
type simOrderer struct {
	leader int
	view   uint64
	given  [][]*ledger.Block
	signed map[[2]uint64]bool // the heights and views that honest leaders have signed
}

// envelope is a message in flight.
type envelope struct {
	from, to int
	in       commit.Input
}

// recoveryMember is a member's disk and its volatile state. A dishonest member also runs a machine, from which it
// derives its false messages.
type recoveryMember struct {
	t         *recoverySim
	id        int
	dishonest bool
	disk      recoveryDisk
	m         *commit.Machine
	next      int // the index of the next block that the open log's orderer delivers
	outputs   []commit.Output
	feedback  []commit.Input
	fetches   []commit.FetchBlock
	want      commit.Want
	skew      int64
	gone      bool // removed, and permanently stopped
}

// recoveryDisk is a member's durable state.
type recoveryDisk struct {
	store     *ledgertest.MemStore
	frontier  tlog.Frontier
	chain     []ledger.Hash // final headers, by height
	cosigners []tlog.Signature
	finalLog  uint64
	memory    *commit.Signed
	promises  *commit.Promises
	opened    *ledger.OpeningMessage
	blocks    []*ledger.Block // the blocks stored with the opening
}

// count counts an event, in total and by the number of members.
func (t *recoverySim) count(what string) {
	t.stats[what]++
	if t.among != "" {
		t.stats[what+t.among]++
	}
}

func newRecoverySim(g *fixture, rng *rand.Rand, s stats) *recoverySim {
	t := &recoverySim{
		fixture: g, rng: rng, now: g.block.Header.Time, side: make([]int, g.n), logs: map[uint64]*simOrderer{},
		nodes: map[ledger.Hash]*executedBlock{}, made: map[uint64][]ledger.Hash{}, trees: map[tree]*executedBlock{},
		proposedChange: map[ledger.Hash]string{}, seals: map[uint64][]*ledger.SealMessage{}, stats: s,
		log: func(string, ...any) {},
	}
	t.oracle = newRecoveryOracle(t)
	t.learn(g.block, g.genesis.State, g.genesis.Entries)
	for i := range g.n {
		t.members = append(t.members, &recoveryMember{
			t:  t,
			id: i,
			disk: recoveryDisk{
				store: g.store.Clone(), frontier: g.frontier.Clone(), chain: []ledger.Hash{g.block.Hash},
			},
		})
	}
	return t
}

// learn records an executed block.
func (t *recoverySim) learn(b *ledger.Block, s *state.State, entries [][]byte) {
	if t.nodes[b.Hash] != nil {
		return
	}
	now, err := s.Electors()
	after, err2 := s.Members()
	if err != nil || err2 != nil {
		t.oracle.fail("height %d has no members: %v, %v", b.Header.Height, err, err2)
		return
	}
	x := &executedBlock{b, b.Header.Previous, b.Header.Height, s.Size(), s.Root(), entries, now, after}
	t.nodes[b.Hash], t.trees[tree{x.size, x.root}] = x, x
	t.made[b.Header.Height] = append(t.made[b.Header.Height], b.Hash)
	if len(t.sets) == 0 || x.handover() {
		t.recordSet(x)
	}
}

// orderer returns the orderer of a log.
func (t *recoverySim) orderer(log uint64) *simOrderer {
	o := t.logs[log]
	if o == nil {
		o = &simOrderer{
			leader: t.rng.IntN(t.n), view: 1, given: make([][]*ledger.Block, t.n), signed: map[[2]uint64]bool{},
		}
		if t.healed {
			o.lead(t)
		}
		t.logs[log] = o
	}
	return o
}

// lead makes a random honest member the leader.
func (o *simOrderer) lead(t *recoverySim) {
	for o.leader = t.rng.IntN(t.n); t.members[o.leader].dishonest ||
		t.activeSet().ByName(name(o.leader)) == nil; o.leader = t.rng.IntN(t.n) {
	}
	o.view++
}

func (c *recoveryMember) up() bool { return c.m != nil }

func (c *recoveryMember) busy() bool { return len(c.outputs)+len(c.feedback) > 0 }

func (c *recoveryMember) clock() ledger.Millis { return ledger.Millis(int64(c.t.now) + c.skew) }

func (c *recoveryMember) crash() {
	if c.up() {
		c.t.log("%s crashes", name(c.id))
		c.t.stats["crashes"]++
	}
	c.m, c.outputs, c.feedback, c.fetches, c.want = nil, nil, nil, nil, commit.Want{None: true}
	if c.t.forgets {
		c.disk.promises = nil
	}
	c.dismiss()
}

func (c *recoveryMember) restart() {
	if c.up() || c.gone {
		return
	}
	c.t.log("%s starts at height %d", name(c.id), len(c.disk.chain)-1)
	st, err := state.Load(c.disk.store, c.disk.frontier.Clone())
	if err != nil {
		c.t.oracle.fail("%s cannot load its state: %v", name(c.id), err)
		return
	}
	c.begin(st, commit.Traces{}, c.disk.memory)
	if !c.up() {
		return
	}
	for _, b := range c.disk.blocks {
		c.step(commit.Deliver{Block: b})
	}
	c.tick()
}

// begin creates a machine from the member's disk.
func (c *recoveryMember) begin(st *state.State, seen commit.Traces, memory *commit.Signed) {
	var err error
	c.m, err = commit.New(commit.Config{
		Final: st, Cosigners: c.disk.cosigners, FinalLog: c.disk.finalLog, Self: c.t.names[c.id], Keys: c.t.vkeys[c.id],
		BlockKeys: c.t.keys[c.id], Memory: memory, Promises: c.disk.promises, Opened: c.disk.opened, Seen: seen,
		Facts: c.t.facts, StuckAfter: c.t.stuck,
	})
	if err != nil {
		c.m = nil
		c.t.oracle.fail("%s cannot start: %v", name(c.id), err)
		return
	}
	if !c.t.holdsBack {
		c.m.NeverHoldBack()
	}
	c.next, c.fetches, c.want = 0, nil, commit.Want{None: true}
}

func (c *recoveryMember) step(in commit.Input) {
	if !c.up() {
		return
	}
	c.t.log("%s <- %T", name(c.id), in)
	before := c.m.Log()
	out, err := c.m.Step(in, c.clock())
	if err != nil {
		c.t.oracle.fail("%s: %v", name(c.id), err)
	}
	for _, p := range c.m.Executed() {
		c.t.learn(p.Block, p.State, p.Entries)
	}
	if c.m.Log() != before {
		c.next = 0
		c.t.log("%s continues in log %d", name(c.id), c.m.Log())
	}
	c.outputs = append(c.outputs, out...)
}

func (c *recoveryMember) tick() {
	heard := 0
	for _, p := range c.t.members {
		if p.up() && c.t.side[p.id] == c.t.side[c.id] && c.knows(p) {
			heard++
		}
	}
	c.step(commit.Tick{Heard: heard, Waiting: true})
	if !c.dishonest {
		c.broadcast(commit.Wanted{Member: c.t.names[c.id], Log: c.want.Log, None: c.want.None})
	}
}

// broadcast sends a message to all peers. A dishonest member omits some.
func (c *recoveryMember) broadcast(in commit.Input) {
	if c.dishonest && c.t.calm {
		return
	}
	for _, p := range c.t.members {
		if p != c && c.reaches(p) && (!c.dishonest || c.t.rng.IntN(3) > 0) {
			c.t.flight = append(c.t.flight, envelope{c.id, p.id, in})
		}
	}
}

// behind reports whether the orderer has something to deliver.
func (c *recoveryMember) behind() bool {
	return c.up() && c.follows() && c.next < len(c.t.orderer(c.m.Log()).given[c.id])
}

func (c *recoveryMember) deliver() {
	b := c.t.orderer(c.m.Log()).given[c.id][c.next]
	c.next++
	c.step(commit.Deliver{Block: b, Index: uint64(c.next)})
}

// perform performs the oldest output.
func (c *recoveryMember) perform(k crashPoint) {
	t, o := c.t, c.outputs[0]
	c.outputs = c.outputs[1:]
	t.log("%s performs %T, crash point %d", name(c.id), o, k)
	switch o := o.(type) {
	case commit.Sign:
		c.sign(o, k)
	case commit.Release:
		if k != crashBefore {
			in := commit.Cosigned{Checkpoint: c.checkpoint(o.Signed.Statement), Signature: o.Signed.Signature}
			t.oracle.cosigned(in)
			c.broadcast(in)
		}
	case commit.SendVote:
		c.broadcast(commit.Vote(o))
	case commit.SendSeal:
		if o.Message.Certificate != nil {
			t.certs = append(t.certs, o.Message.Certificate)
		}
		c.broadcast(commit.Sealed(o))
	case commit.SendOpening:
		c.broadcast(commit.Opening(o))
	case commit.Propose:
		s := ledger.SignOpening(o.Opening, t.private[o.Opening.Key])
		d, err := s.Decode()
		if err != nil {
			t.oracle.fail("%s proposes an opening that does not decode: %v", name(c.id), err)
			return
		}
		t.stats["openings proposed"]++
		in := commit.Opening{Message: &ledger.OpeningMessage{Opening: s, Decoded: d}}
		t.openings = append(t.openings, in.Message)
		c.broadcast(in)
		c.feedback = append(c.feedback, in)
	case commit.Want:
		c.want = o
	case commit.Opened:
		if k != crashBefore {
			c.countOpening(o)
			c.disk.opened, c.disk.blocks = o.Message, nil
			for _, p := range o.Blocks {
				c.disk.blocks = append(c.disk.blocks, p.Block)
			}
			t.count("logs opened")
			if len(o.Blocks) > 0 {
				t.stats["openings with non-final blocks"]++
			}
			c.feedback = append(c.feedback, commit.Begun{Log: o.Message.Decoded.Log})
		}
	case commit.FetchBlock:
		t.stats["blocks requested"]++
		c.fetches = append(c.fetches, o)
	case commit.Finalise:
		c.finalise(o, k)
	case commit.Refresh:
		if log, ok := t.c.Set.LogOf(o.Checkpoint.Origin); ok && log != c.disk.finalLog && k != crashBefore {
			c.disk.finalLog, c.disk.cosigners = log, o.Cosigners
			t.stats["final in the next log without a block"]++
		}
		t.oracle.published(c, o.Checkpoint, o.Cosigners)
	case commit.Equivocation:
		t.count("equivocations")
		t.oracle.equivocated(c, o)
	case commit.DoubleVote:
		t.stats["double votes"]++
		t.oracle.doubleVote(c, o)
	case commit.Conflict:
		t.oracle.conflict(c, o)
	case commit.Diverged:
		if !c.dishonest {
			t.oracle.fail("%s diverged: %v", name(c.id), o.Why)
		}
	case commit.Discarded:
	default:
		t.oracle.fail("%s: unexpected output %T", name(c.id), o)
	}
	if k != noCrash {
		c.crash()
	}
}

func (c *recoveryMember) checkpoint(s commit.Statement) tlog.Checkpoint {
	return tlog.Checkpoint{Origin: c.t.c.Set.Origin(s.Log), Size: s.Size, Root: s.Root}
}

func (c *recoveryMember) sign(o commit.Sign, k crashPoint) {
	t := c.t
	if k == crashBefore {
		return // the signature never left the member
	}
	in := commit.Remembered{}
	for _, v := range o.Votes {
		t.stats["votes"]++
		in.Votes = append(in.Votes, ledger.SignVote(v, t.private[v.Key]))
		t.oracle.voted(c, v)
	}
	if o.Seal != nil {
		t.stats["seals"]++
		s := ledger.SignSeal(o.Seal, t.private[o.Seal.Key])
		in.Seal = &s
		t.oracle.sealed(c, o.Seal)
		t.seals[o.Seal.Log] = append(t.seals[o.Seal.Log], &ledger.SealMessage{Seal: s, Decoded: o.Seal})
	}
	if st := o.Statement; st.Size > 0 {
		in.Signed = commit.Signed{
			Statement: st,
			Signature: tlog.Cosign(c.checkpoint(st), t.names[c.id], st.Time, t.private[idOf(o.Key)]),
		}
		t.oracle.signs(c, st)
		c.disk.memory = &in.Signed
	}
	if o.Promises != nil {
		p := *o.Promises
		c.disk.promises = &p
		if p.Certificate != nil {
			t.certs = append(t.certs, p.Certificate)
		}
	}
	c.feedback = append(c.feedback, in)
}

func (c *recoveryMember) finalise(o commit.Finalise, k crashPoint) {
	if k == crashBefore || c.stopIfRemoved(o) {
		return
	}
	t := c.t
	log, ok := t.c.Set.LogOf(o.Checkpoint.Origin)
	if !ok {
		t.oracle.fail("%s finalises in %s", name(c.id), o.Checkpoint.Origin)
	}
	for _, p := range o.Blocks {
		c.disk.store.Put(p.State.Writes())
		for _, l := range p.Entries {
			c.disk.frontier.Append(tlog.LeafHash(l))
		}
		c.disk.chain = append(c.disk.chain, p.Block.Hash)
	}
	c.disk.cosigners, c.disk.finalLog = o.Cosigners, log
	c.countHandovers(o, log)
	t.oracle.final(c)
	if k == crashAfter {
		return
	}
	t.oracle.published(c, o.Checkpoint, o.Cosigners)
	c.feedback = append(c.feedback, commit.Persisted{Height: uint64(len(c.disk.chain) - 1)})
}

// fetch delivers the oldest block that the member has requested.
func (c *recoveryMember) fetch() {
	if len(c.fetches) == 0 {
		return
	}
	s := c.fetches[0]
	c.fetches = c.fetches[1:]
	if x := c.t.nodes[s.Header]; x != nil {
		c.step(commit.Fetched{Block: x.block})
	}
}

// catchUp copies a peer's final blocks.
func (c *recoveryMember) catchUp(peer *recoveryMember) {
	if !c.up() || c.busy() || c.dishonest && !c.t.changesMembers || peer.dishonest || !c.mayFollow(peer) ||
		len(peer.disk.chain) <= len(c.disk.chain) || c.m.Divergence() != nil {
		return
	}
	t := c.t
	t.log("%s catches up with %s, height %d", name(c.id), name(peer.id), len(peer.disk.chain)-1)
	t.stats["catches up"]++
	st := c.m.Final()
	for _, hash := range peer.disk.chain[len(c.disk.chain):] {
		var err error
		if st, err = state.Fold(st, t.nodes[hash].entries); err != nil {
			t.oracle.fail("%s cannot apply height %d: %v", name(c.id), t.nodes[hash].height, err)
			return
		}
		c.disk.store.Put(st.Writes())
		for _, l := range t.nodes[hash].entries {
			c.disk.frontier.Append(tlog.LeafHash(l))
		}
		st.Detach()
		c.disk.chain = append(c.disk.chain, hash)
		if t.nodes[hash].handover() {
			t.stats["catches up over a handover"]++
		}
	}
	c.disk.cosigners, c.disk.finalLog = peer.disk.cosigners, peer.disk.finalLog
	t.oracle.final(c)
	above, seen, memory, log := c.m.Above(uint64(len(c.disk.chain)-1)), c.m.Traces(), c.m.Memory(), c.m.Log()
	next := c.next
	c.begin(st, seen, memory)
	if !c.up() {
		return
	}
	if c.m.Log() == log {
		c.next = next
	}
	for _, p := range above {
		c.step(p)
	}
	c.tick()
}

// settle runs all members until they have nothing to do, without advancing the clock.
func (t *recoverySim) settle() {
	for again := true; again && t.oracle.err == nil; {
		again = false
		for _, c := range t.members {
			for c.up() && (c.busy() || c.behind() || len(c.fetches) > 0) && t.oracle.err == nil {
				again = true
				switch {
				case len(c.outputs) > 0:
					c.perform(noCrash)
				case len(c.feedback) > 0:
					c.deliverFeedback()
				case len(c.fetches) > 0:
					c.fetch()
				default:
					c.deliver()
				}
			}
		}
		for len(t.flight) > 0 && t.oracle.err == nil {
			again = true
			x := t.flight[0]
			t.flight = t.flight[1:]
			t.members[x.to].step(x.in)
		}
	}
}

func (c *recoveryMember) deliverFeedback() {
	in := c.feedback[0]
	c.feedback = c.feedback[1:]
	c.step(in)
}

func (t *recoverySim) honest() []*recoveryMember {
	return slices.DeleteFunc(slices.Clone(t.members), func(c *recoveryMember) bool { return c.dishonest })
}
