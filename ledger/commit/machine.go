package commit

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Pending is a committed block that is not final yet.
type Pending struct {
	*state.Executed
	Block *ledger.Block
	Index uint64 // the orderer's
}

// Config of a Machine.
type Config struct {
	Final     *state.State     // as persisted
	Cosigners []tlog.Signature // of the final checkpoint
	Self      string           // this member's cosigner name
	Keys      []tlog.VKey      // its cosigning keys that the driver signs by: its key in the set in force, and what it has for the next
	Memory    *Signed          // newest signature this member ever gave; nil only before its first
	Least     uint64           // signs no smaller tree: for a member that does not know all it signed
	Seen      Traces           // of the machine before, when a node goes on with a new one
	Resign    ledger.Millis    // how often the last signature is renewed with a new time; default 30 s
	Facts     state.Facts

	// Settings of recovery.
	FinalLog       uint64                 // in the origin of Cosigners; the final state's own log when that is later
	Opened         *ledger.OpeningMessage // of the newest log, with its certificate, as Opened made it durable; nil in log 0
	Promises       *Promises              // of the signer memory; nil: none yet
	BlockKeys      []ledger.Hash          // key ids of the block keys that the driver signs by
	ContestedAfter ledger.Millis          // how long a height with two headers stays as it is before this member wants the log sealed; default 10 s
	StuckAfter     ledger.Millis          // the same of one that is not contested; default 10 min
	OpenAfter      ledger.Millis          // how long an opening may take, the first; each next in a row twice as long; default 5 s
	Again          ledger.Millis          // how often votes, seals and openings that matter are sent again; default 2 s
}

// maxSettled is how many blocks below the final one a false statement is still known by.
const maxSettled = 256

// Machine is the commit path. Not safe for concurrent use.
type Machine struct {
	cfg        Config
	origin     string
	log        uint64
	bodies     map[*ledger.MemberSet]*body // not by number: another branch may have another set of the same one
	final      *state.State
	pending    []*Pending
	ordered    []Deliver // not executed yet, oldest first
	fitting    fitting   // the block that fits found to follow last
	votes      votes
	heard      map[string]uint64 // by cosigner name: newest time that a member swore to, in whichever log; never forgotten
	settled    []tlog.Checkpoint // that were final before the final state, the newest maxSettled, oldest first
	memory     *Signed
	signing    bool // a Sign is out, Remembered not in
	persisting bool // a Finalise is out, Persisted not in
	diverged   error
	told       bool // Diverged is out
	signedAt   ledger.Millis
	bridges    []bridge // oldest first
	bridgedAt  ledger.Millis
	stale      bool // LetStale
	inherited  bool // the rules were too new for this build already when the machine was made: it signs nothing

	recovery
}

// New starts a machine at the final state.
func New(cfg Config) (*Machine, error) {
	if cfg.Resign == 0 {
		cfg.Resign = 30_000
	}
	for _, d := range []struct {
		of    *ledger.Millis
		value ledger.Millis
	}{{&cfg.ContestedAfter, 10_000}, {&cfg.StuckAfter, 600_000}, {&cfg.OpenAfter, 5_000}, {&cfg.Again, 2_000}} {
		if *d.of == 0 {
			*d.of = d.value
		}
	}
	members, err := cfg.Final.Members()
	if err != nil {
		return nil, err
	}
	log := max(cfg.Final.Channel().Log, cfg.FinalLog)
	m := &Machine{cfg: cfg, origin: members.Origin(log), log: log, bodies: map[*ledger.MemberSet]*body{}, final: cfg.Final, memory: cfg.Memory, votes: newVotes(), heard: map[string]uint64{}, recovery: newRecovery()}
	maps.Copy(m.heard, cfg.Seen.heard)
	m.inherited = cfg.Final.KnownRules() != nil
	cp := m.checkpoint(cfg.Final)
	var cosigners []tlog.Signature
	for _, s := range cfg.Cosigners {
		v, ok := m.verify(cp, s)
		if !ok {
			continue // a note may have lines by others
		}
		cosigners = append(cosigners, s)
		m.hear(v)
		m.votes.count(v)
		m.keepBridge(v, cfg.Final)
	}
	m.finality = finality{log, cosigners}
	if o := cfg.Opened; o != nil && o.Decoded.Log > log {
		// What is final was cosigned in an earlier log. This one begins at it, or above.
		m.log, m.origin = o.Decoded.Log, members.Origin(o.Decoded.Log)
		m.votes, m.bridges = newVotes(), nil
		clear(m.bodies)
		cp = m.checkpoint(cfg.Final)
	}
	m.resume(&m.cfg, m.log)
	for key, v := range cfg.Seen.newest {
		if key.name == cfg.Self || v.Origin != m.origin {
			continue
		}
		m.votes.see(v)
		if v.Size > cp.Size {
			m.votes.keepEarly(v) // it counts when this machine is there
		}
	}
	if mem := cfg.Memory; mem != nil && mem.Log == m.log && mem.Size == cp.Size {
		if mem.Root != cp.Root {
			m.diverged = fmt.Errorf("this member signed another root at size %d", mem.Size)
		}
		m.countOwn(*mem)
	}
	return m, nil
}

// Head is the state after the newest committed block.
func (m *Machine) Head() *state.State {
	if n := len(m.pending); n > 0 {
		return m.pending[n-1].State
	}
	return m.final
}

// Log is the number of the log that is open here.
func (m *Machine) Log() uint64 { return m.log }

// Final is the state that is durable.
func (m *Machine) Final() *state.State { return m.final }

// Pending is the number of blocks that wait for a quorum: for its votes, or its cosignatures.
func (m *Machine) Pending() int { return len(m.pending) + len(m.ordered) }

// Above are the blocks above a height that are not final: a machine that follows this one needs them delivered, and
// the orderer does that once.
func (m *Machine) Above(height uint64) (out []Deliver) {
	for _, p := range m.pending {
		out = append(out, Deliver{p.Block, p.Index})
	}
	return slices.DeleteFunc(append(out, m.ordered...), func(d Deliver) bool { return d.Block.Header.Height <= height })
}

// Divergence is why this node stopped signing, or nil.
func (m *Machine) Divergence() error { return m.diverged }

// Outdated is why this build judges nothing that follows: the channel's rules are newer. Nil when it does.
func (m *Machine) Outdated() error { return m.Head().KnownRules() }

// Memory is the newest signature that this member is known to have given, or nil.
func (m *Machine) Memory() *Signed { return m.memory }

// Trace is the largest tree that a member is known here to have cosigned, for a member that lost its memory.
func (m *Machine) Trace(cosigner string) (tlog.Checkpoint, tlog.Signature, bool) {
	var newest vote
	known := false
	for key, v := range m.votes.newest { // of its old key, too
		if key.name == cosigner && (!known || v.Size > newest.Size || v.Size == newest.Size && v.time > newest.time) {
			newest, known = v, true
		}
	}
	return newest.Checkpoint, newest.sig, known
}

// Traces are what Trace and Cosigned tell of every member.
type Traces struct {
	newest map[voter]vote
	heard  map[string]uint64
}

// Traces are for the machine that follows this one.
func (m *Machine) Traces() Traces { return Traces{m.votes.newest, m.heard} }

// SignFrom has the machine sign no tree smaller than size: others have shown a log of that size, and this member does
// not know what it signed on the way there.
func (m *Machine) SignFrom(size uint64) { m.cfg.Least = max(m.cfg.Least, size) }

// LetStale has the machine renew its last signature no more, or again: relying parties are to see that something is
// withheld. Whatever is new it signs.
func (m *Machine) LetStale(stale bool) { m.stale = stale }

// Step takes one input. An error is the store's: the node must stop, and start again from disk.
func (m *Machine) Step(in Input, now ledger.Millis) (out []Output, err error) {
	switch in := in.(type) {
	case Deliver:
		out = m.deliver(in)
	case Remembered:
		out = m.remembered(in)
	case Cosigned:
		out = m.cosigned(in)
	case Persisted:
		m.persisted(in.Height)
	case Tick:
		m.time(in, now)
	case Vote:
		out = m.voteArrived(in.Message)
	case Sealed:
		out = m.sealArrived(in.Message)
	case Opening:
		out = m.openingArrived(in.Message)
	case Wanted:
		m.wanted(in)
	case Fetched:
		m.fetched(in.Block)
	case Begun:
		m.begun(in.Log)
	}
	for _, next := range []func() ([]Output, error){m.advance, func() ([]Output, error) { return m.recover(in, now) }, m.advance} {
		if m.diverged != nil {
			break
		}
		more, err := next()
		if err != nil {
			return nil, err
		}
		out = append(out, more...)
	}
	if m.diverged != nil {
		if !m.told {
			m.told = true
			out = append(out, Diverged{Why: m.diverged})
		}
		return out, nil
	}
	out = append(out, m.sign(now)...)
	out = append(out, m.bridged(now)...)
	return append(out, m.finalise()...), nil
}

// deliver takes a block that is to be executed (step 4 of the commit path).
func (m *Machine) deliver(in Deliver) []Output {
	if m.diverged != nil {
		return nil // a diverged node serves what is final and computes nothing more
	}
	if m.final.Size() > 0 && in.Block.Header.Height <= m.final.Channel().Height {
		return nil // redelivered, and final for long
	}
	for _, p := range m.pending {
		if p.Block.Hash == in.Block.Hash {
			p.Index = max(p.Index, in.Index)
			return nil // redelivered
		}
	}
	if m.Outdated() != nil {
		return nil // the driver knows, and keeps the block for a newer build
	}
	return m.order(in)
}

// Diverge has this member sign nothing any more, for good; the next Step tells the driver, who may have found the
// reason himself, now or before a restart.
func (m *Machine) Diverge(why error) {
	if m.diverged == nil {
		m.diverged = why
	}
}

func (m *Machine) checkpoint(s *state.State) tlog.Checkpoint {
	return tlog.Checkpoint{Origin: m.origin, Size: s.Size(), Root: s.Root()}
}

// sign asks for a signature on the newest block, or for a renewal of the last (steps 6 and 12), and for votes and a
// seal: whatever this member has to give now, in one durable write.
func (m *Machine) sign(now ledger.Millis) []Output {
	if m.signing || m.opening {
		return nil
	}
	next := m.promised()
	var out Sign
	if out.Seal = m.newSeal(); out.Seal != nil {
		if out.Seal.Log >= next.Sealed {
			next.Position = &out.Seal.Position
		}
		next.Sealed = max(next.Sealed, out.Seal.Log+1)
	} else {
		m.ballot(&out, &next, now)
	}
	if next.Sealed <= m.log && !m.leaving() {
		m.cosign(&out, now)
	}
	if out.Seal == nil && len(out.Votes) == 0 && out.Statement.Size == 0 {
		return nil
	}
	if m.cert != nil {
		next.Certificate = m.cert
	}
	if m.votable(m.final) || m.votable(m.Head()) || m.cfg.Promises != nil || m.promises.binds() {
		out.Promises = &next
	}
	m.signing, m.asked = true, out.Promises
	return []Output{out}
}

// cosign adds the cosignature that is due.
func (m *Machine) cosign(out *Sign, now ledger.Millis) {
	s, key := m.toSign(now)
	if s == nil {
		return
	}
	c := s.Channel()
	if s.Size() < m.cfg.Least {
		return
	}
	mem := m.remembers()
	fresh := mem == nil || s.Size() > mem.Size || s.Size() == mem.Size && s == m.final && !m.voted(key)
	if m.Outdated() != nil && (!fresh || m.inherited) {
		return // the last height that this build judged is signed once; its signature must not grow old with it
	}
	if !fresh && (s.Size() < mem.Size || m.stale || !m.due(now)) {
		return // memory larger than this tree: do not sign, go on
	}
	// A renewal says that this is still the newest. Of any quorum that made something newer an honest member is in
	// every quorum that is heard, and tells of it. Who hears fewer would vouch, with as few as f dishonest members,
	// that a certificate revoked since is good.
	if !fresh && m.Apart() {
		return
	}
	t := uint64(now / 1000)
	if m.memory != nil {
		t = max(t, m.memory.Time) // a clock set back must not make a newer signature look older
	}
	m.signedAt = now
	out.Statement, out.Key = Statement{Log: m.log, Height: c.Height, Size: s.Size(), Root: s.Root(), Header: c.Header, Time: t}, key
}

// remembers is the newest signature of this member in the log that is open. One of an earlier log binds it in that log.
func (m *Machine) remembers() *Signed {
	if m.memory == nil || m.memory.Log < m.log {
		return nil
	}
	return m.memory
}

// due says that the last signature is to be renewed. A clock that was set back since then says nothing about how old
// that is.
func (m *Machine) due(now ledger.Millis) bool {
	return m.signedAt == 0 || now < m.signedAt || now >= m.signedAt+m.cfg.Resign
}

// toSign is the state that this member signs next, and by which key: the newest that it may sign, whose block time is
// not too far ahead of this node's clock; nil when there is none. What is final is no exception: the others' clocks
// agreed to it, this node would date it before its block.
func (m *Machine) toSign(now ledger.Millis) (*state.State, tlog.VKey) {
	if key, ok := m.owed(); ok && m.final.Channel().Time <= now+ledger.MaxTimeAhead {
		return m.final, key
	}
	for _, s := range slices.Backward(m.signable()) {
		if s.Size() == 0 || s.Channel().Time > now+ledger.MaxTimeAhead {
			continue
		}
		if key, ok := m.key(s); ok {
			return s, key
		}
	}
	return nil, tlog.VKey{}
}

func (m *Machine) remembered(in Remembered) (out []Output) {
	m.signing = false
	if m.asked != nil {
		m.promises, m.asked = *m.asked, nil
	}
	s := in.Signed
	if s.Size > 0 {
		m.memory = &s
	}
	if m.diverged != nil {
		return nil // it is on disk, and nobody will ever see it
	}
	out = m.rememberedVotes(in.Votes)
	if in.Seal != nil {
		out = append(out, m.rememberedSeal(in.Seal)...)
	}
	if s.Size == 0 || s.Log != m.log {
		return out // nothing, or of a log that has ended since
	}
	m.countOwn(s)
	out = append(out, Release{Signed: s})
	return append(out, m.refresh(s.Size)...)
}

// countOwn counts this member's own signature. It is remembered.
func (m *Machine) countOwn(s Signed) {
	if v, ok := m.verify(tlog.Checkpoint{Origin: m.origin, Size: s.Size, Root: s.Root}, s.Signature); ok {
		m.votes.count(v)
		for _, own := range m.states() {
			if own.Size() == v.Size && own.Root() == v.Root {
				m.keepBridge(v, own)
			}
		}
	}
}

// refresh republishes the final checkpoint when it has newer cosignatures. Not while a newer one is on its way to the
// disk: the older must not replace it.
func (m *Machine) refresh(size uint64) []Output {
	e := m.electors(m.final)
	if size != m.final.Size() || m.persisting || !m.speaks(size, e) {
		return nil
	}
	r := Refresh{Checkpoint: m.checkpoint(m.final), Cosigners: m.votes.cosigners(size, e.all())}
	m.finality = finality{m.log, r.Cosigners}
	return []Output{r}
}

// cosigned takes a peer's cosignature (step 7).
func (m *Machine) cosigned(in Cosigned) []Output {
	v, ok := m.verify(in.Checkpoint, in.Signature)
	if !ok {
		return nil
	}
	m.hear(v)
	if m.diverged != nil {
		return nil
	}
	if v.name == m.cfg.Self {
		return m.echoed(v)
	}
	if v.Size > m.Head().Size() {
		m.votes.keepEarly(v)
		return nil
	}
	return m.judge(v)
}

// echoed is this member's own signature, come back. It was counted when it was remembered and is not counted here; one
// newer than the memory means that the memory was rolled back, or that a second copy of this member runs.
func (m *Machine) echoed(v vote) []Output {
	if mem := m.remembers(); mem == nil || v.Size > mem.Size || (v.Size == mem.Size && (v.time > mem.Time || v.Root != mem.Root)) {
		m.Diverge(fmt.Errorf("this member's key signed size %d elsewhere, beyond its signer memory", v.Size))
		return []Output{Conflict{Checkpoint: v.Checkpoint, Signature: v.sig}}
	}
	return nil
}

// judge holds a peer's verified statement against this node's own history, which reaches that far.
func (m *Machine) judge(v vote) []Output {
	if v.Size < m.final.Size() {
		return m.late(v)
	}
	for _, s := range m.states() {
		if s.Size() == v.Size && s.Root() == v.Root {
			if !m.entitled(v, s) || !m.votes.count(v) {
				return nil
			}
			return m.refresh(v.Size)
		}
	}
	// Another root, or the end of a block where this node's history has none.
	if !m.bound(v.Size) {
		m.votes.keepEarly(v) // this member may have been given another block than the others: it counts when it has theirs
		return nil
	}
	if !m.votes.contradict(v) {
		return nil
	}
	if b := m.electorsOf(v.Size).now; m.votes.against(v, b) >= b.quorum {
		m.Diverge(fmt.Errorf("a quorum cosigned another log at size %d", v.Size))
	}
	return []Output{Conflict{Checkpoint: v.Checkpoint, Signature: v.sig}}
}

// late holds a statement about what was final before against the blocks that ended there: it comes of a peer that lags,
// or is evidence.
func (m *Machine) late(v vote) []Output {
	i := slices.IndexFunc(m.settled, func(cp tlog.Checkpoint) bool { return cp.Size == v.Size })
	if i < 0 || m.settled[i].Root == v.Root || !m.votes.contradict(v) {
		return nil
	}
	return []Output{Conflict{Checkpoint: v.Checkpoint, Signature: v.sig}}
}

// states are the final state and those above it.
func (m *Machine) states() []*state.State {
	out := []*state.State{m.final}
	for _, p := range m.pending {
		out = append(out, p.State)
	}
	return out
}

// finalise finds the highest block with a quorum of its electors (step 8): a quorum on it covers all below, a handover
// too.
func (m *Machine) finalise() []Output {
	if m.persisting {
		return nil
	}
	for i, p := range slices.Backward(m.pending) {
		size := p.State.Size()
		e := m.electors(p.State)
		if m.votes.number(size, e.now) < e.now.quorum || m.comes() && !m.speaks(size, e) {
			continue
		}
		f := Finalise{Blocks: m.pending[: i+1 : i+1], Checkpoint: m.checkpoint(p.State), Cosigners: m.votes.cosigners(size, e.all())}
		m.persisting, m.persists = true, finality{m.log, f.Cosigners}
		return []Output{f}
	}
	return nil
}

// persisted moves what is final.
func (m *Machine) persisted(height uint64) {
	m.persisting = false
	if len(m.pending) > 0 && m.pending[0].Block.Header.Height <= height {
		m.finality = m.persists
		m.stuck.still, m.stuck.contested = 0, 0
	}
	for len(m.pending) > 0 && m.pending[0].Block.Header.Height <= height {
		if m.settled = append(m.settled, m.checkpoint(m.final)); len(m.settled) > maxSettled {
			m.settled = m.settled[1:]
		}
		m.final = m.pending[0].State
		m.final.Detach()
		m.pending = m.pending[1:]
	}
	if len(m.pending) > 0 {
		// The final state's own writes are in the store; whoever builds on it reads them there.
		m.pending[0].State.Detach()
	}
	m.votes.forget(m.final.Size())
	m.forgetVotes()
	clear(m.weighed)
	m.certify()
}
