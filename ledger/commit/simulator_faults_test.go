package commit_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// faults holds the probability of each kind of fault in a schedule, per thousand.
type faults struct {
	drop, double, echo, crash, part, clock, lie, again, roll, catch, wipe int
	// a member performs all outputs before the next input, as ledger/node does
	together bool
	// the index of a slow member, if there is one with that index
	side int
}

// drawFaults chooses the faults of a schedule. Each kind is either on or off, so some schedules have only one.
func drawFaults(rng *rand.Rand) faults {
	some := func(most int) int {
		if rng.IntN(2) == 0 {
			return 0
		}
		return 1 + rng.IntN(most)
	}
	f := faults{
		drop: some(500), double: some(200), echo: some(20), crash: some(60), part: some(30), clock: some(30),
		lie: some(80), again: some(20), together: rng.IntN(3) > 0, side: rng.IntN(2 * 7),
	}
	if rng.IntN(12) == 0 {
		f.drop, f.crash, f.part, f.clock = 0, 0, 0, 0
	}
	switch rng.IntN(8) {
	case 0:
		f.roll = 1 + rng.IntN(40)
	case 1:
		// A wiped member receives its own signatures only when it asks for them.
		f.wipe, f.echo = 1+rng.IntN(40), 0
	}
	if rng.IntN(2) == 0 {
		f.catch = 1 + rng.IntN(40)
	}
	return f
}

// runSchedule runs the schedule that a seed determines. If report is not nil, it receives every step. In one of six
// schedules the member set changes.
func runSchedule(seed uint64, b bug, s stats, report func(string, ...any)) error {
	rng := rand.New(rand.NewPCG(seed, 1))
	n := 4
	if rng.IntN(4) == 0 {
		n = 7
	}
	found := steady[n]
	if rng.IntN(6) == 0 {
		found = changing[rng.IntN(len(changing))]
	}
	h, err := found()
	if err != nil {
		return err
	}
	from := rng.IntN(historyLength - 2)
	if rng.IntN(2) == 0 {
		from = 0
	}
	length := 2 + rng.IntN(4)
	if rng.IntN(12) == 0 {
		length = historyLength
	}
	w := newSim(h, rng, from, min(from+length, historyLength), s)
	w.bug = b
	if report != nil {
		w.log = report
	}
	f := drawFaults(rng)
	if h.changes > 0 {
		f.wipe = 0 // ledger/node tests a wiped member that knows only the genesis set
	}
	for height := w.from; height <= w.to; height++ {
		if h.handover(height) {
			s["handovers"]++
		}
	}
	w.log("%d members, heights %d to %d, %+v", n, w.from, w.to, f)
	w.chooseFaulty(f)
	// A member that has not executed a handover ignores the new keys, and needs their cosignatures to be resent.
	w.lossless = f.drop+f.crash+f.part+f.clock+f.roll+f.wipe+f.catch == 0 && h.changes == 0
	w.begin()
	s["schedules"]++
	if h.changes == 0 {
		s[fmt.Sprintf("%d constant members", n)]++
	}
	snapshot := w.rng.IntN(200)
	for step := range (w.to - w.from) * n * (8 + rng.IntN(24)) {
		if w.oracle.err != nil {
			break
		}
		w.act(f, step, snapshot)
	}
	for _, m := range w.members {
		if !m.byzantine {
			s["final before healing"] += int(m.disk.height) - w.from
			s["final in the end"] += w.to - w.from
		}
	}
	w.heal()
	if w.oracle.err == nil && rng.IntN(8) == 0 {
		w.now += 3_600_000 + 31_000
		w.tick()
		w.backdate()
		w.oracle.checkFresh(w.now - 1000)
	}
	if w.oracle.err == nil {
		w.oracle.end()
	}
	return w.oracle.err
}

// chooseFaulty picks the dishonest members. Together with a rolled-back or wiped member, they are at most as many as
// the quorum allows.
func (w *sim) chooseFaulty(f faults) {
	at := w.h.n
	for h := w.from; h <= w.to; h++ {
		at = min(at, w.h.now[h].F(), w.h.next[h].F())
	}
	if f.roll+f.wipe > 0 {
		at--
	}
	if f.lie == 0 {
		return
	}
	for _, i := range w.rng.Perm(w.h.n)[:w.rng.IntN(at+1)] {
		w.members[i].byzantine = len(w.h.vkeys[i]) > 0 // a member that never joins has no keys
	}
}

func (w *sim) chance(inThousand int) bool { return inThousand > 0 && w.rng.IntN(1000) < inThousand }

func (w *sim) randomMember() *simMember { return w.members[w.rng.IntN(len(w.members))] }

// act performs one step of a schedule.
func (w *sim) act(f faults, step, snapshot int) {
	w.now += ledger.Millis(w.rng.IntN(100))
	w.injectFaults(f, step, snapshot)
	switch r := w.rng.IntN(20); {
	case r < 8:
		w.transmit(f)
	case r < 17:
		m := w.randomMember()
		if m.id == f.side && w.rng.IntN(4) > 0 {
			return // the slow member skips its turn
		}
		m.work(f)
	case r < 18:
		w.order()
	case r < 19:
		w.now += ledger.Millis(w.rng.IntN(12_000))
		w.randomMember().step(w.tickOf())
	default:
		if m := w.randomMember(); !m.up() {
			m.restart()
		}
	}
}

// work has a member perform an output, report a completed write, or take the next block.
func (m *simMember) work(f faults) {
	w := m.w
	if !m.up() {
		return
	}
	switch r := w.rng.IntN(8); {
	case len(m.outputs) > 0 && (f.together || r < 4):
		c := noCrash
		if _, final := m.outputs[0].(commit.Finalise); w.chance(f.crash) || final && w.chance(4*f.crash) {
			c = []crashPoint{crashBefore, crashAfter}[w.rng.IntN(2)]
		}
		m.perform(c)
	case len(m.feedback) > 0 && (f.together || r < 6):
		m.deliverFeedback()
	case m.behind():
		m.deliver()
	}
}

// transmit delivers or drops a random message, however old it is.
func (w *sim) transmit(f faults) {
	if len(w.flight) == 0 {
		return
	}
	i := w.rng.IntN(len(w.flight))
	x := w.flight[i]
	to := w.members[x.to]
	if f.together && to.up() && to.busy() {
		to.work(f)
		return
	}
	unreachable := w.side[x.from] != w.side[x.to] || !to.up()
	if unreachable && w.rng.IntN(2) == 0 {
		return // the message stays in flight
	}
	if w.chance(f.double) {
		w.stats["doubled"]++
	} else {
		w.flight[i] = w.flight[len(w.flight)-1]
		w.flight = w.flight[:len(w.flight)-1]
	}
	if unreachable || w.chance(f.drop) {
		w.stats["dropped"]++
		return
	}
	to.receive(x.in)
}

// injectFaults injects crashes, partitions, clock errors and the other faults that do not affect a single message.
func (w *sim) injectFaults(f faults, step, snapshot int) {
	if w.chance(f.crash / 4) {
		w.randomMember().crash()
	}
	if w.chance(f.part) {
		w.stats["partitions"]++
		for i := range w.side {
			w.side[i] = w.rng.IntN(1 + w.rng.IntN(2))
		}
	}
	if w.chance(f.clock) {
		w.stats["clocks set"]++
		m := w.randomMember()
		m.skew = []int64{
			0, w.rng.Int64N(40_000) - 20_000, 3_600_000, -3_600_000, w.rng.Int64N(7_200_000) - 3_600_000,
		}[w.rng.IntN(5)]
		w.log("%s: clock %d", name(m.id), m.skew)
	}
	if w.chance(f.again) {
		if m := w.randomMember(); m.up() {
			m.next = w.rng.IntN(m.next + 1) // the orderer redelivers blocks
		}
	}
	if w.chance(f.echo) && len(w.logged) > 0 {
		w.echo()
	}
	if w.chance(f.lie) {
		w.lie(f)
	}
	if w.chance(f.catch) {
		w.randomMember().catchUp()
	}
	if w.chance(f.wipe) && !w.crashBefore {
		w.randomMember().wipe() // at most once per schedule
	}
	if f.roll > 0 {
		w.rollBack(f, step, snapshot)
	}
}

// echo sends an earlier cosignature to a random member, possibly to its signer.
func (w *sim) echo() {
	w.stats["echoes"]++
	c := w.logged[w.rng.IntN(len(w.logged))]
	to := w.randomMember()
	for i, n := range w.h.names {
		if n == c.Signature.Name && w.rng.IntN(2) == 0 {
			to = w.members[i]
		}
	}
	if !to.byzantine {
		w.flight = append(w.flight, message{w.randomMember().id, to.id, c})
	}
}

// rollBack restores one member's disk to an earlier state, at most once per schedule.
func (w *sim) rollBack(f faults, step, snapshot int) {
	victim := w.members[0]
	for victim.byzantine {
		victim = w.members[victim.id+1]
	}
	if step == snapshot%50 {
		victim.synced = victim.disk.clone()
	}
	if step > snapshot%50 && !victim.rolledBack && w.chance(f.roll) {
		w.log("%s: its disk is rolled back to height %d", name(victim.id), victim.synced.height)
		w.stats["rollbacks"]++
		victim.crash()
		victim.disk, victim.rolledBack = victim.synced.clone(), true
		for _, c := range slices.Backward(w.logged) {
			if c.Signature.Name == w.h.names[victim.id] && w.rng.IntN(2) == 0 {
				victim.restart()
				victim.receive(c) // a peer sends the member its own newer cosignature
				break
			}
		}
	}
}

// lie sends false messages from a dishonest member to some others. A wiped member would diverge if it saw its own
// signatures, but ledger/node accepts a cosignature only from its signer. Schedules with wipes therefore never send a
// member its own.
func (w *sim) lie(f faults) {
	var liars, others []int
	for _, m := range w.members {
		if m.byzantine {
			liars = append(liars, m.id)
		} else {
			others = append(others, m.id)
		}
	}
	if len(liars) == 0 {
		return
	}
	w.stats["lies"]++
	liar := liars[w.rng.IntN(len(liars))]
	var made []commit.Input
	if w.rng.IntN(3) == 0 {
		made = w.falseVotes(liar)
	} else {
		for _, c := range w.falseCosignatures(liar) {
			made = append(made, c)
		}
	}
	for _, to := range others {
		if len(others) == 1 || w.rng.IntN(2) == 0 {
			for _, in := range made {
				if c, ok := in.(commit.Cosigned); ok && f.wipe > 0 && c.Signature.Name == w.h.names[to] {
					continue
				}
				w.flight = append(w.flight, message{liar, to, in})
			}
		}
	}
}

// backdate has each dishonest member send the others a cosignature on the newest tree that is an hour old.
func (w *sim) backdate() {
	for _, m := range w.members {
		if m.byzantine {
			w.stats["renewals beside a backdating member"]++
			m.send(w.cosign(m.id, w.h.cps[w.to], uint64(w.now/1000)-3600))
		}
	}
	w.settle()
}

// falseVotes returns a dishonest member's votes for a real block, and for its own block at the same height.
func (w *sim) falseVotes(liar int) (made []commit.Input) {
	key := w.h.c.Key(name(liar) + "/block")
	b := w.h.sequence[w.rng.IntN(len(w.h.sequence))]
	own := *b.Header
	own.Proposer, own.View = w.h.blockKeys(liar)[0], own.View+uint64(w.rng.IntN(3))
	for i, signed := range []ledger.SignedHeader{b.Signed, ledger.SignHeader(&own, key)} {
		if w.rng.IntN(3) == 0 {
			continue
		}
		w.stats["false votes"] += i
		v := &ledger.LogVote{
			Version: 1, Channel: w.h.c.Channel, Height: own.Height, Header: signed.Hash(), Key: own.Proposer,
		}
		made = append(made, commit.Vote{
			Message: &ledger.VoteMessage{Vote: ledger.SignVote(v, key), Header: &signed, Decoded: v},
		})
	}
	return made
}

// falseCosignatures returns valid, conflicting or malformed cosignatures from a dishonest member.
func (w *sim) falseCosignatures(liar int) []commit.Cosigned {
	cp := w.h.cps[w.from+w.rng.IntN(w.to-w.from+1)]
	seconds := uint64(w.now / 1000)
	other := cp
	other.Root = ledger.Hash{byte(cp.Size), 1} // all dishonest members use the same false root
	one := func(cp tlog.Checkpoint, seconds uint64) []commit.Cosigned {
		return []commit.Cosigned{w.cosign(liar, cp, seconds)}
	}
	switch w.rng.IntN(12) {
	case 0, 1: // a true cosignature, possibly early
		return one(cp, seconds+uint64(w.rng.IntN(100)))
	case 2, 3:
		return one(other, seconds)
	case 4: // a size at which no block ends
		other.Size += 1 + uint64(w.rng.IntN(3))
		other.Root[2] = byte(w.rng.IntN(2))
		return one(other, seconds)
	case 5:
		other.Size = []uint64{1 << 40, math.MaxInt64, math.MaxUint64, 0, 1}[w.rng.IntN(5)]
		return one(other, seconds)
	case 6: // an arbitrary time
		return one(cp, []uint64{0, 1, math.MaxInt64, math.MaxUint64, seconds - 86_400, seconds + 86_400}[w.rng.IntN(6)])
	case 7: // both the true and the false root
		return append(one(cp, seconds), one(other, seconds)...)
	case 8: // fills the buffer of early cosignatures
		out := one(other, seconds)
		for k := range uint64(w.rng.IntN(6)) {
			other.Size = 1<<50 + uint64(w.rng.IntN(100)) + k
			out = append(out, one(other, seconds)...)
		}
		return out
	case 9: // another member's cosignature, possibly altered
		if len(w.logged) == 0 {
			return nil
		}
		c := w.logged[w.rng.IntN(len(w.logged))]
		switch w.rng.IntN(4) {
		case 0:
			c.Checkpoint = other
		case 1:
			c.Signature.Name = w.h.names[liar]
		case 2:
			mine := w.cosign(liar, c.Checkpoint, seconds).Signature
			c.Signature.Name, c.Signature.ID = mine.Name, mine.ID
		}
		return []commit.Cosigned{c}
	case 10: // its own signature with another member's name and key id
		c := w.cosign(liar, other, seconds)
		v := w.h.next[len(w.h.next)-1].Witnesses[w.rng.IntN(4)].Key
		c.Signature.Name, c.Signature.ID = v.Name, v.ID()
		return []commit.Cosigned{c}
	default: // garbage
		c := w.cosign(liar, cp, seconds)
		switch w.rng.IntN(3) {
		case 0:
			c.Checkpoint.Origin = "test.example/other/0"
		case 1:
			c.Signature.Bytes = c.Signature.Bytes[:w.rng.IntN(len(c.Signature.Bytes))]
		case 2:
			c.Signature.Bytes[w.rng.IntN(len(c.Signature.Bytes))] ^= 1 << w.rng.IntN(8)
		}
		return []commit.Cosigned{c}
	}
}
