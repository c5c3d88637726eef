package commit_test

import (
	"math/rand/v2"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// sim simulates a consortium in one goroutine: its members, their messages and the orderer's sequence. The random
// number generator determines every event.
type sim struct {
	h           *history
	rng         *rand.Rand
	members     []*simMember
	flight      []message
	now         ledger.Millis
	from, to    int // the height at which all members start, and the last one that is ordered
	ordered     int // the number of ordered blocks in the sequence
	side        []int
	logged      []commit.Cosigned // every cosignature that was ever sent
	oracle      *oracle
	stats       stats
	bug         bug
	crashBefore bool // a member has been wiped in this schedule
	lossless    bool // this schedule has no lost messages, crashes or wrong clocks
	log         func(format string, args ...any)
}

// message is a cosignature or a vote in flight.
type message struct {
	from, to int
	in       commit.Input
}

// simMember is a member's disk and its volatile state.
type simMember struct {
	w          *sim
	id         int
	disk       disk
	m          *commit.Machine // nil while it is down
	next       int             // the next position in the sequence
	outputs    []commit.Output // not performed yet
	feedback   []commit.Input  // completed writes that the machine has not been told about
	skew       int64           // the clock offset, in milliseconds
	byzantine  bool
	rolledBack bool   // its disk was rolled back, so it counts as faulty
	wiped      bool   // its disk was lost, and it has signed nothing since
	least      uint64 // the smallest tree that it may sign since it started
	synced     disk   // an earlier disk, for rollbacks and planted bugs
}

// bug is a way in which a driver disobeys the machine. The oracle must detect each one.
type bug int

const (
	noBug                bug = iota
	releaseBeforeMemory      // sends a signature before it is durable
	forgetMemory             // a crash loses the signer memory
	finalInMemory            // reports a height as persisted, but loses it in a crash
	rememberedThoughLost     // reports a signature as durable when it is not
	publishUnverified        // publishes a peer's cosignature without a quorum
	skipBlocks               // skips a block after a crash
	loseRecord               // a final height lacks a record on disk
	ownTime                  // signs with its clock's time, not the statement's
	twoCopies                // a second instance signs a different root with the same key
	forgetAbove              // forgets its pending blocks when it catches up
	recallNothing            // ignores its earlier signatures after a wipe
	moveEntry                // stores the last two entries of a block in the wrong order
	loseEntry                // loses the last entry in a crash
	corruptLog               // stores a wrong last entry in the tiles
	corruptIndex             // appends a byte to a record in the index
	bugs                     // the number of bugs
)

func (b bug) String() string {
	return []string{
		"none", "release before memory", "forget the memory", "final in memory only", "remembered though lost",
		"publish unverified", "skip blocks", "lose a record", "wrong time", "two copies", "forget pending blocks",
		"recall nothing", "move an entry", "lose an entry", "corrupt log", "corrupt index",
	}[b]
}

func newSim(h *history, rng *rand.Rand, from, to int, s stats) *sim {
	w := &sim{
		h: h, rng: rng, from: from, to: to, now: h.channel[from].Time, side: make([]int, h.n), stats: s,
		log: func(string, ...any) {},
	}
	w.oracle = newOracle(w)
	w.ordered = h.end(from)
	for i := range h.n {
		w.members = append(w.members, &simMember{w: w, id: i, disk: h.disks[from][i].clone()})
	}
	return w
}

// begin starts all members.
func (w *sim) begin() {
	for _, m := range w.members {
		m.synced = m.disk.clone()
		m.restart()
	}
}

// order makes the next block of the sequence available. Its proposer's clock is correct.
func (w *sim) order() bool {
	if w.ordered >= w.h.end(w.to) {
		return false
	}
	b := w.h.sequence[w.ordered]
	w.now = max(w.now, b.Header.Time-ledger.Millis(w.rng.IntN(8000)))
	w.ordered++
	return true
}

// honest reports whether a member is neither dishonest nor rolled back.
func (m *simMember) honest() bool { return !m.byzantine && !m.rolledBack }

func (m *simMember) up() bool { return m.m != nil }

func (m *simMember) busy() bool { return len(m.outputs)+len(m.feedback) > 0 }

func (m *simMember) behind() bool { return m.up() && m.next < m.w.ordered }

// clock returns the member's time.
func (m *simMember) clock() ledger.Millis { return ledger.Millis(int64(m.w.now) + m.skew) }

func (m *simMember) crash() {
	if !m.up() {
		return
	}
	m.w.log("%s crashes", name(m.id))
	m.w.stats["crashes"]++
	m.m, m.outputs, m.feedback = nil, nil, nil
	switch m.w.bug {
	case forgetMemory:
		m.disk.memory, m.disk.promises = nil, nil
	case finalInMemory:
		memory, promises := m.disk.memory, m.disk.promises
		m.disk = m.synced.clone()
		m.disk.memory, m.disk.promises = memory, promises
	case loseEntry:
		m.disk.entries = slices.Clip(m.disk.entries[:len(m.disk.entries)-1])
	}
}

// restart starts the machine from the disk. The orderer resumes after the final height.
func (m *simMember) restart() {
	w := m.w
	if m.up() || m.byzantine {
		return
	}
	w.log("%s starts at height %d", name(m.id), m.disk.height)
	w.oracle.started(m)
	st, err := state.Load(m.disk.store, m.disk.frontier)
	if err != nil {
		w.oracle.fail("%s cannot load height %d: %v", name(m.id), m.disk.height, err)
		return
	}
	cfg := commit.Config{
		Final: st, Cosigners: m.disk.cosigners, Self: w.h.names[m.id], Keys: w.h.vkeys[m.id], Memory: m.disk.memory,
		Promises: m.disk.promises, BlockKeys: w.h.blockKeys(m.id), Facts: w.h.facts,
	}
	if m.wiped {
		var ok bool
		if cfg.Memory, cfg.MinSize, ok = m.recall(); !ok {
			return // the member starts once enough peers answer
		}
		w.stats["rejoins"]++
	}
	m.least = cfg.MinSize
	m.m, err = commit.New(cfg)
	if err != nil {
		m.m = nil
		w.oracle.fail("%s cannot start: %v", name(m.id), err)
		return
	}
	if s := m.disk.memory; s != nil && s.Size > st.Size() {
		w.stats["starts with a memory ahead"]++
	}
	m.next = w.h.at[m.disk.height] + 1
	if w.bug == skipBlocks && m.disk.height > uint64(w.from) {
		m.next++
	}
	m.step(w.tickOf())
}

// step passes an input to the machine, and queues the outputs.
func (m *simMember) step(in commit.Input) {
	w := m.w
	if !m.up() {
		return
	}
	w.log("%s <- %T", name(m.id), in)
	out, err := m.m.Step(in, m.clock())
	if err != nil {
		w.oracle.fail("%s: %v", name(m.id), err)
	}
	if c, ok := in.(commit.Cosigned); ok && c.Checkpoint.Size > m.m.Head().Size() {
		w.stats["early cosignatures"]++
	}
	for _, o := range out {
		w.oracle.asked(m, o)
	}
	m.outputs = append(m.outputs, out...)
}

// deliver passes the next block of the sequence to the machine.
func (m *simMember) deliver() {
	b := m.w.h.sequence[m.next]
	m.next++
	if b.Header.Time > m.clock()+ledger.MaxTimeAhead {
		m.w.stats["blocks ahead of the clock"]++
	}
	m.step(commit.Deliver{Block: b, Index: uint64(m.next)})
}

// crashPoint says whether and when a member crashes while it performs an output.
type crashPoint int

const (
	noCrash     crashPoint = iota
	crashBefore            // before the output is durable
	crashAfter             // after the output is durable, but before anyone learns of it
)

// perform performs the oldest output.
func (m *simMember) perform(c crashPoint) {
	w := m.w
	o := m.outputs[0]
	m.outputs = m.outputs[1:]
	w.log("%s performs %T, crash point %d", name(m.id), o, c)
	switch o := o.(type) {
	case commit.Sign:
		m.sign(o, c)
	case commit.Release:
		if c != crashBefore {
			m.release(o.Signed)
		}
	case commit.Finalise:
		m.finalise(o, c)
	case commit.Refresh:
		w.stats["refreshed"]++
		if c != crashBefore && w.h.handover(int(m.disk.height)) && w.h.cps[m.disk.height] == o.Checkpoint {
			m.disk.cosigners = o.Cosigners
		}
		w.oracle.published(m, o.Checkpoint, o.Cosigners)
	case commit.SendVote:
		if c != crashBefore {
			m.send(commit.Vote(o))
		}
	case commit.Discarded:
		w.stats["blocks without effect"]++
	case commit.Conflict:
		w.oracle.conflict(m, o)
	case commit.DoubleVote:
		w.oracle.doubleVote(m, o)
	case commit.Diverged:
		w.oracle.diverged(m, o.Why)
	}
	if c != noCrash {
		w.log("%s crashes during the output", name(m.id))
		m.crash()
	}
}

// cosign returns a cosignature by one of a member's keys, and records it in the oracle.
func (w *sim) cosign(member int, cp tlog.Checkpoint, seconds uint64) commit.Cosigned {
	keys := w.h.vkeys[member]
	return w.cosignBy(keys[w.rng.IntN(len(keys))], cp, seconds)
}

func (w *sim) cosignBy(key tlog.VKey, cp tlog.Checkpoint, seconds uint64) commit.Cosigned {
	sig := tlog.Cosign(cp, key.Name, seconds, w.h.keys[key.String()])
	w.oracle.recordSignature(cp, sig)
	return commit.Cosigned{Checkpoint: cp, Signature: sig}
}

func (m *simMember) sign(o commit.Sign, c crashPoint) {
	w, st, key := m.w, o.Statement, o.Key
	in := commit.Remembered{}
	for _, v := range o.Votes {
		in.Votes = append(in.Votes, ledger.SignVote(v, w.h.c.Key(name(m.id)+"/block")))
		w.stats["votes"]++
	}
	if st.Size == 0 {
		if c != crashBefore {
			m.disk.promises = o.Promises
			m.feedback = append(m.feedback, in)
		}
		return
	}
	if w.bug == ownTime {
		st.Time = uint64(m.clock() / 1000)
	}
	s := commit.Signed{
		Statement: st,
		Signature: w.cosignBy(key, tlog.Checkpoint{Origin: w.h.origin, Size: st.Size, Root: st.Root},
			st.Time).Signature,
	}
	if w.bug == releaseBeforeMemory {
		m.release(s)
	}
	if c == crashBefore {
		w.stats["signatures lost by a crash"]++
		return // the signature never left the member
	}
	if w.bug != rememberedThoughLost || w.rng.IntN(2) == 0 {
		m.disk.memory, m.wiped = &s, false
		if o.Promises != nil {
			m.disk.promises = o.Promises
		}
		w.oracle.signed(m, s)
	}
	if w.bug == twoCopies && w.rng.IntN(8) == 0 {
		other := s
		other.Root[0] ^= 1
		other.Signature = w.cosignBy(key, tlog.Checkpoint{Origin: w.h.origin, Size: st.Size, Root: other.Root},
			st.Time).Signature
		m.release(other)
	}
	in.Signed = s
	m.feedback = append(m.feedback, in)
	if c == crashAfter {
		w.stats["signatures durable but not reported"]++
	}
}

// release sends a cosignature to all peers. Dishonest peers run no machine, and see every message anyway.
func (m *simMember) release(s commit.Signed) {
	w := m.w
	w.oracle.signed(m, s)
	c := commit.Cosigned{
		Checkpoint: tlog.Checkpoint{Origin: w.h.origin, Size: s.Size, Root: s.Root},
		Signature:  s.Signature,
	}
	w.logged = append(w.logged, c)
	m.send(c)
}

// send sends a message to all peers.
func (m *simMember) send(in commit.Input) {
	w := m.w
	for _, p := range w.members {
		if p != m && !p.byzantine {
			w.flight = append(w.flight, message{m.id, p.id, in})
		}
	}
}

func (m *simMember) finalise(o commit.Finalise, c crashPoint) {
	w := m.w
	if c == crashBefore {
		w.stats["final blocks lost by a crash"]++
		return
	}
	w.oracle.finalised(m, o)
	for i, p := range o.Blocks {
		writes := p.State.Writes()
		if w.bug == loseRecord && i == 0 && len(p.Results) > 0 {
			writes = without(writes, record.KindTx)
		}
		m.disk.store.Put(writes)
		for _, l := range p.Entries {
			m.disk.frontier.Append(tlog.LeafHash(l))
			m.disk.entries = append(m.disk.entries, l)
		}
		if end := len(m.disk.entries); w.bug == moveEntry && len(p.Entries) > 1 {
			m.disk.entries[end-1], m.disk.entries[end-2] = m.disk.entries[end-2], m.disk.entries[end-1]
		}
	}
	m.disk.height, m.disk.cosigners = o.Blocks[len(o.Blocks)-1].Block.Header.Height, o.Cosigners
	w.oracle.durable(m)
	if c == crashAfter {
		w.stats["final blocks durable but not reported"]++
		return // durable, but not published
	}
	w.oracle.published(m, o.Checkpoint, o.Cosigners)
	w.oracle.issueReceipts(m, o)
	m.feedback = append(m.feedback, commit.Persisted{Height: m.disk.height})
}

// without returns the writes except those of one record kind.
func without(writes map[string][]byte, kind record.Kind) map[string][]byte {
	out := map[string][]byte{}
	for k, v := range writes {
		if k[0] != byte(kind) {
			out[k] = v
		}
	}
	return out
}

// deliverFeedback reports the oldest completed write to the machine.
func (m *simMember) deliverFeedback() {
	in := m.feedback[0]
	m.feedback = m.feedback[1:]
	m.step(in)
}

// receive passes a message to the machine.
func (m *simMember) receive(in commit.Input) {
	w := m.w
	c, ok := in.(commit.Cosigned)
	if ok && w.bug == publishUnverified && m.up() && c.Checkpoint.Size > m.m.Final().Size() && w.rng.IntN(4) == 0 {
		w.oracle.published(m, c.Checkpoint, []tlog.Signature{c.Signature})
	}
	m.step(in)
}

// settle runs all members until they have nothing to do, without advancing the clock.
func (w *sim) settle() { w.settleUntil(func(*simMember) bool { return false }) }

// settleUntil is like settle, but pauses each member when stops returns true for it.
func (w *sim) settleUntil(stops func(*simMember) bool) {
	for again := true; again && w.oracle.err == nil; {
		again = false
		for _, m := range w.members {
			for m.up() && (m.busy() || m.behind()) && w.oracle.err == nil && !stops(m) {
				again = true
				switch {
				case len(m.outputs) > 0:
					m.perform(noCrash)
				case len(m.feedback) > 0:
					m.deliverFeedback()
				default:
					m.deliver()
				}
			}
		}
		for len(w.flight) > 0 {
			again = true
			x := w.flight[0]
			w.flight = w.flight[1:]
			w.members[x.to].receive(x.in)
		}
	}
}

// heal ends all faults, and advances the clock until every member has finished.
func (w *sim) heal() {
	w.log("heals")
	for w.order() {
	}
	w.now = max(w.now, w.h.channel[w.to].Time)
	clear(w.side)
	for range 2 { // a wiped member needs the others to be up
		for _, m := range w.members {
			m.skew = 0
			m.restart()
		}
	}
	w.settle()
	w.outwaitBackdating()
	if w.lossless && w.oracle.err == nil &&
		slices.ContainsFunc(w.members, func(m *simMember) bool { return !m.finished() }) {
		w.oracle.fail("blocks are not final without a renewal, although no message was lost")
	}
	for range 4 {
		w.catchUpFutureMembers()
		if w.oracle.err != nil || !slices.ContainsFunc(w.members, func(m *simMember) bool { return !m.finished() }) {
			return
		}
		w.now += 31_000
		w.tick()
		w.outwaitBackdating()
	}
}

// outwaitBackdating lets the time pass for which the members may hold back blocks whose quorum is backdated. Each block
// may be held back once. The waits do not overlap across a handover, because nobody votes above it until it is final.
func (w *sim) outwaitBackdating() {
	for range w.to - w.from {
		w.now += commit.BackdatedDelay
		w.tick()
	}
}

// tickOf returns a Tick that counts all running members as reachable.
func (w *sim) tickOf() commit.Tick {
	t := commit.Tick{}
	for _, m := range w.members {
		if m.up() {
			t.Heard++
		}
	}
	return t
}

func (w *sim) tick() {
	for _, m := range w.members {
		m.step(w.tickOf())
	}
	w.settle()
}

// due returns the height that a member must have finalised at the end: the last one, or the one that removes it. A
// member that has not joined needs to finalise nothing.
func (m *simMember) due() int {
	if has(m.w.h.next[m.w.to], m) {
		return m.w.to
	}
	for height := m.w.to; height > m.w.from; height-- {
		if has(m.w.h.now[height], m) {
			return height
		}
	}
	return m.w.from
}

// finished reports whether a member has finalised all that is due. A dishonest member always counts as finished.
func (m *simMember) finished() bool {
	return m.byzantine ||
		m.up() && (m.m.Final().Channel().Height >= uint64(m.due()) || m.rolledBack && m.m.Divergence() != nil)
}
