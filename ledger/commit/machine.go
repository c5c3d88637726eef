package commit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Pending is a block that is executed but not yet final.
type Pending struct {
	*state.Executed
	Block *ledger.Block
	Index uint64 // position in the orderer's sequence

	heldSince ledger.Millis // when its quorum was first held back as backdated; 0 if it never was
}

// Config configures a Machine.
type Config struct {
	Final         *state.State     // the final state on disk
	Cosigners     []tlog.Signature // cosignatures on the final checkpoint
	Self          string           // this member's cosigner name
	Keys          []tlog.VKey      // cosigning keys that the driver can sign with, current and upcoming
	Memory        *Signed          // this member's newest cosignature; nil if it has never signed
	MinSize       uint64           // smallest tree size to sign; see [Machine.SignFrom]
	Seen          Traces           // from the previous machine, if this one replaces it
	RenewInterval ledger.Millis    // interval at which the last cosignature is renewed; default 30 s
	Facts         state.Facts
	// Execute executes a block, or returns ErrDeferred. The default is state.Execute with Facts.
	Execute func(parent *state.State, b *ledger.Block) (*state.Executed, error)

	// The remaining fields concern recovery from a dishonest leader.
	FinalLog       uint64                 // log in which Cosigners signed; the final state's log is used if it is later
	Opened         *ledger.OpeningMessage // the newest log's stored opening with its certificate; nil in log 0
	Promises       *Promises              // from the signer memory; nil if there are none
	BlockKeys      []ledger.Hash          // ids of the block keys that the driver can sign with
	ContestedAfter ledger.Millis          // wait before asking for a seal if two headers compete; default 10 s
	StuckAfter     ledger.Millis          // wait before asking for a seal on any other stall; default 10 min
	OpenAfter      ledger.Millis          // time allowed for an opening, doubled after each failure; default 5 s
	ResendInterval ledger.Millis          // interval for resending votes, seals and openings; default 2 s
}

// ErrDeferred is what Config.Execute returns for a block that the driver does not execute yet. The machine keeps the
// block and tries again at each Step, so to its peers the member is only slow.
var ErrDeferred = errors.New("the block's execution is deferred")

// maxSettled is the number of earlier final checkpoints that are kept to detect conflicting cosignatures.
const maxSettled = 256

// Machine is the commit state machine of one member. It is not safe for concurrent use.
type Machine struct {
	cfg                Config
	origin             string
	log                uint64
	committees         map[*ledger.MemberSet]*committee // keyed by pointer, because two branches may reuse a set number
	final              *state.State
	pending            []*Pending
	ordered            []Deliver    // delivered but not yet executed, oldest first
	lastChecked        checkedBlock // the last block that checkNext accepted
	cosignatures       cosignatures
	cosignedAt         map[string]uint64 // time of each member's newest cosignature in any log, by cosigner name
	settled            []tlog.Checkpoint // the last maxSettled checkpoints before the final one, oldest first
	memory             *Signed
	signing            bool // a Sign awaits its Remembered
	persisting         bool // a Finalise awaits its Persisted
	diverged           error
	divergenceReported bool // the Diverged output has been emitted
	signedAt           ledger.Millis
	handovers          []handoverSignature // oldest first
	handoversSentAt    ledger.Millis
	backdatedDelay     ledger.Millis
	stale              bool // set by LetStale
	startedOutdated    bool // the protocol version was already too new in New, so the machine signs nothing

	recovery
}

// New returns a machine that starts at cfg.Final.
func New(cfg Config) (*Machine, error) {
	if cfg.Execute == nil {
		cfg.Execute = func(parent *state.State, b *ledger.Block) (*state.Executed, error) {
			return state.Execute(parent, b, cfg.Facts)
		}
	}
	cfg.RenewInterval = cmp.Or(cfg.RenewInterval, 30_000)
	cfg.ContestedAfter = cmp.Or(cfg.ContestedAfter, 10_000)
	cfg.StuckAfter = cmp.Or(cfg.StuckAfter, 600_000)
	cfg.OpenAfter = cmp.Or(cfg.OpenAfter, 5_000)
	cfg.ResendInterval = cmp.Or(cfg.ResendInterval, 2_000)
	members, err := cfg.Final.Members()
	if err != nil {
		return nil, err
	}
	log := max(cfg.Final.Channel().Log, cfg.FinalLog)
	m := &Machine{cfg: cfg, origin: members.Origin(log), log: log, committees: map[*ledger.MemberSet]*committee{}, final: cfg.Final, memory: cfg.Memory, cosignatures: newCosignatures(), cosignedAt: map[string]uint64{}, recovery: newRecovery()}
	maps.Copy(m.cosignedAt, cfg.Seen.cosignedAt)
	m.backdatedDelay = backdatedDelay
	m.startedOutdated = cfg.Final.CheckProtocolVersion() != nil
	cp := m.checkpoint(cfg.Final)
	var cosigners []tlog.Signature
	for _, s := range cfg.Cosigners {
		v, ok := m.verify(cp, s)
		if !ok {
			continue // a note may carry signatures of non-members
		}
		cosigners = append(cosigners, s)
		m.noteCosignature(v)
		m.cosignatures.count(v)
		m.keepHandover(v, cfg.Final)
	}
	m.finality = finality{log, cosigners}
	if o := cfg.Opened; o != nil && o.Decoded.Log > log {
		// The final state was cosigned in an earlier log. The open log starts at that state or above it.
		m.log, m.origin = o.Decoded.Log, members.Origin(o.Decoded.Log)
		m.cosignatures, m.handovers = newCosignatures(), nil
		clear(m.committees)
		cp = m.checkpoint(cfg.Final)
	}
	m.resume(&m.cfg, m.log)
	for key, v := range cfg.Seen.newest {
		if key.name == cfg.Self || v.Origin != m.origin {
			continue
		}
		m.cosignatures.noteNewest(v)
		if v.Size > cp.Size {
			m.cosignatures.keepEarly(v) // it is counted when this machine reaches that size
		}
	}
	// A stored cosignature on the final size must match the final root. One on a larger tree is checked when re-
	// execution reaches that size.
	if mem := cfg.Memory; mem != nil && mem.Log == m.log && mem.Size == cp.Size {
		if mem.Root != cp.Root {
			m.diverged = fmt.Errorf("this member signed a different root at size %d", mem.Size)
		}
		m.countOwn(*mem)
	}
	return m, nil
}

// Head returns the state after the newest executed block.
func (m *Machine) Head() *state.State {
	if n := len(m.pending); n > 0 {
		return m.pending[n-1].State
	}
	return m.final
}

// Log returns the number of the log that is open at this member.
func (m *Machine) Log() uint64 { return m.log }

// Final returns the newest final state, which is durable.
func (m *Machine) Final() *state.State { return m.final }

// Pending returns the number of blocks that are waiting for a quorum's votes or cosignatures.
func (m *Machine) Pending() int { return len(m.pending) + len(m.ordered) }

// Above returns the blocks above a height that are not final. The driver passes them to a machine that replaces this
// one, because the orderer delivers each block only once.
func (m *Machine) Above(height uint64) (out []Deliver) {
	for _, p := range m.pending {
		out = append(out, Deliver{p.Block, p.Index})
	}
	return slices.DeleteFunc(append(out, m.ordered...), func(d Deliver) bool { return d.Block.Header.Height <= height })
}

// Divergence returns the reason why this node has stopped signing, or nil.
func (m *Machine) Divergence() error { return m.diverged }

// Outdated returns an error if the channel's protocol version is too new for this build to execute the next block.
func (m *Machine) Outdated() error { return m.Head().CheckProtocolVersion() }

// Memory returns this member's newest known cosignature, or nil.
func (m *Machine) Memory() *Signed { return m.memory }

// Trace returns the largest checkpoint that a member is known to have cosigned, with the cosignature. A member that has
// lost its signer memory requests this from its peers.
func (m *Machine) Trace(cosigner string) (tlog.Checkpoint, tlog.Signature, bool) {
	var newest cosignature
	known := false
	for key, v := range m.cosignatures.newest { // includes the member's old keys
		if key.name == cosigner && (!known || v.Size > newest.Size || v.Size == newest.Size && v.time > newest.time) {
			newest, known = v, true
		}
	}
	return newest.Checkpoint, newest.sig, known
}

// Traces holds the data behind [Machine.Trace] and [Machine.Cosigned] for all members.
type Traces struct {
	newest     map[voter]cosignature
	cosignedAt map[string]uint64
}

// Traces returns the value of Config.Seen for a machine that replaces this one.
func (m *Machine) Traces() Traces { return Traces{m.cosignatures.newest, m.cosignedAt} }

// SignFrom stops the machine from signing any tree smaller than size. The driver calls it when peers have shown a log
// of that size and this member does not know which parts of it it has signed.
func (m *Machine) SignFrom(size uint64) { m.cfg.MinSize = max(m.cfg.MinSize, size) }

// LetStale pauses or resumes the renewal of the last cosignature. While renewal is paused the checkpoint ages, which
// shows relying parties that something is being withheld. The machine still signs new blocks.
func (m *Machine) LetStale(stale bool) { m.stale = stale }

// Step processes one input and returns the outputs that the driver must perform, in order. An error means that the
// store failed. The node must then stop and restart from disk.
func (m *Machine) Step(in Input, now ledger.Millis) (out []Output, err error) {
	switch in := in.(type) {
	case Deliver:
		out = m.deliver(in)
	case Remembered:
		out = m.onRemembered(in)
	case Cosigned:
		out = m.onCosigned(in)
	case Persisted:
		m.onPersisted(in.Height)
	case Tick:
		m.onTick(in, now)
	case Vote:
		out = m.voteArrived(in.Message)
	case Sealed:
		out = m.sealArrived(in.Message)
	case Opening:
		out = m.openingArrived(in.Message)
	case Wanted:
		m.onWanted(in)
	case Fetched:
		m.onFetched(in.Block)
	case Begun:
		m.onBegun(in.Log)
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
		if !m.divergenceReported {
			m.divergenceReported = true
			out = append(out, Diverged{Why: m.diverged})
		}
		return out, nil
	}
	out = append(out, m.sign(now)...)
	out = append(out, m.resendHandovers(now)...)
	return append(out, m.finalise(now)...), nil
}

// deliver queues a block from the orderer for execution.
func (m *Machine) deliver(in Deliver) []Output {
	if m.diverged != nil {
		return nil // a diverged node only serves the final state
	}
	if m.final.Size() > 0 && in.Block.Header.Height <= m.final.Channel().Height {
		return nil // redelivery of a final block
	}
	for _, p := range m.pending {
		if p.Block.Hash == in.Block.Hash {
			p.Index = max(p.Index, in.Index)
			return nil // redelivery of a pending block
		}
	}
	if m.Outdated() != nil {
		return nil // the driver keeps the block for a newer build
	}
	return m.order(in)
}

// Diverge permanently stops this member from signing. The next Step emits a Diverged output. The driver may also call
// Diverge, for a reason that it found itself or stored before a restart.
func (m *Machine) Diverge(why error) {
	if m.diverged == nil {
		m.diverged = why
	}
}

func (m *Machine) checkpoint(s *state.State) tlog.Checkpoint {
	return tlog.Checkpoint{Origin: m.origin, Size: s.Size(), Root: s.Root()}
}

// sign requests everything that this member must sign now, so that one durable write covers it all. That may be votes,
// a seal, and a cosignature on the newest block or a renewal of the last one.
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
		m.addVotes(&out, &next, now)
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
	out.Promises = &next
	m.signing, m.asked = true, out.Promises
	return []Output{out}
}

// cosign adds a cosignature request to out, if one is due.
func (m *Machine) cosign(out *Sign, now ledger.Millis) {
	s, key := m.toSign(now)
	if s == nil {
		return
	}
	c := s.Channel()
	if s.Size() < m.cfg.MinSize {
		return
	}
	mem := m.lastSigned()
	fresh := mem == nil || s.Size() > mem.Size || s.Size() == mem.Size && s == m.final && !m.cosignedFinal(key)
	if m.Outdated() != nil && (!fresh || m.startedOutdated) {
		return // an outdated build signs its last block once and never renews that signature
	}
	if !fresh && (s.Size() < mem.Size || m.stale || !m.renewalDue(now)) {
		return // already signed a larger tree, or no renewal is due
	}
	// A renewal asserts that this state is still the newest, which a member cannot know without a quorum. A verifier
	// that trusts an earlier member set would also count the renewal together with those of former members.
	if !fresh && m.Apart() {
		return
	}
	t := uint64(now / 1000)
	if m.memory != nil {
		t = max(t, m.memory.Time) // the time must not decrease if the clock is set back
	}
	m.signedAt = now
	out.Statement, out.Key = Statement{Log: m.log, Height: c.Height, Size: s.Size(), Root: s.Root(), Header: c.Header, Time: t}, key
}

// lastSigned returns this member's newest cosignature in the open log, or nil. A cosignature in an earlier log
// restricts the member only in that log.
func (m *Machine) lastSigned() *Signed {
	if m.memory == nil || m.memory.Log < m.log {
		return nil
	}
	return m.memory
}

// renewalDue reports whether the last cosignature should be renewed. If the clock has been set back, the signature's
// age is unknown and renewal is due.
func (m *Machine) renewalDue(now ledger.Millis) bool {
	return m.signedAt == 0 || now < m.signedAt || now >= m.signedAt+m.cfg.RenewInterval
}

// toSign returns the state that this member cosigns next and the key to use, or nil. It picks the newest signable state
// whose block time is not too far ahead of the local clock. That limit also applies to the final state, because the
// cosignature would otherwise be dated before its block.
func (m *Machine) toSign(now ledger.Millis) (*state.State, tlog.VKey) {
	if key, ok := m.unsignedHandover(); ok && m.final.Channel().Time <= now+ledger.MaxTimeAhead {
		return m.final, key
	}
	for _, s := range slices.Backward(m.signable()) {
		if s.Size() == 0 || s.Channel().Time > now+ledger.MaxTimeAhead {
			continue
		}
		if key, ok := m.signingKey(s); ok {
			return s, key
		}
	}
	return nil, tlog.VKey{}
}

func (m *Machine) onRemembered(in Remembered) (out []Output) {
	m.signing = false
	if m.asked != nil {
		m.promises, m.asked = *m.asked, nil
	}
	s := in.Signed
	if s.Size > 0 {
		m.memory = &s
	}
	if m.diverged != nil {
		return nil // the signature is on disk, but is never sent
	}
	out = m.rememberedVotes(in.Votes)
	if in.Seal != nil {
		out = append(out, m.rememberedSeal(in.Seal)...)
	}
	if s.Size == 0 || s.Log != m.log {
		return out // no cosignature, or its log has since ended
	}
	m.countOwn(s)
	out = append(out, Release{Signed: s})
	return append(out, m.refresh(s.Size)...)
}

// countOwn counts this member's own cosignature, which must already be durable.
func (m *Machine) countOwn(s Signed) {
	if v, ok := m.verify(tlog.Checkpoint{Origin: m.origin, Size: s.Size, Root: s.Root}, s.Signature); ok {
		m.cosignatures.count(v)
		for _, own := range m.states() {
			if own.Size() == v.Size && own.Root() == v.Root {
				m.keepHandover(v, own)
			}
		}
	}
}

// refresh republishes the final checkpoint with its newest cosignatures. It does nothing while a later checkpoint is
// being persisted, because the older checkpoint must not overwrite it.
func (m *Machine) refresh(size uint64) []Output {
	e := m.electors(m.final)
	if size != m.final.Size() || m.persisting || !m.publishable(size, e) {
		return nil
	}
	r := Refresh{Checkpoint: m.checkpoint(m.final), Cosigners: m.cosignatures.cosigners(size, e.all())}
	m.finality = finality{m.log, r.Cosigners}
	return []Output{r}
}

// onCosigned verifies and processes a cosignature from a peer.
func (m *Machine) onCosigned(in Cosigned) []Output {
	v, ok := m.verify(in.Checkpoint, in.Signature)
	if !ok {
		return nil
	}
	m.noteCosignature(v)
	if m.diverged != nil {
		return nil
	}
	if v.name == m.cfg.Self {
		return m.checkOwnCosignature(v)
	}
	if v.Size > m.Head().Size() {
		m.cosignatures.keepEarly(v)
		return nil
	}
	return m.checkCosignature(v)
}

// checkOwnCosignature handles this member's own cosignature when a peer sends it back. It is not counted again. If it
// is newer than the signer memory, then the memory was rolled back or a second copy of this member is running, and the
// machine diverges.
func (m *Machine) checkOwnCosignature(v cosignature) []Output {
	if mem := m.lastSigned(); mem == nil || v.Size > mem.Size || (v.Size == mem.Size && (v.time > mem.Time || v.Root != mem.Root)) {
		m.Diverge(fmt.Errorf("a peer has this member's cosignature on size %d, which its signer memory does not record", v.Size))
		return []Output{Conflict{Checkpoint: v.Checkpoint, Signature: v.sig}}
	}
	return nil
}

// checkCosignature compares a peer's verified cosignature with this node's history, which must reach its size.
func (m *Machine) checkCosignature(v cosignature) []Output {
	if v.Size < m.final.Size() {
		return m.checkOldCosignature(v)
	}
	for _, s := range m.states() {
		if s.Size() == v.Size && s.Root() == v.Root {
			if !m.countsFor(v, s) || !m.cosignatures.count(v) {
				return nil
			}
			return m.refresh(v.Size)
		}
	}
	// The root differs, or none of this node's blocks ends at that size.
	if !m.committedTo(v.Size) {
		m.cosignatures.keepEarly(v) // this member may be on the wrong branch, so keep it for later
		return nil
	}
	if !m.cosignatures.contradict(v) {
		return nil
	}
	if b := m.electorsOf(v.Size).now; m.cosignatures.against(v, b) >= b.quorum {
		m.Diverge(fmt.Errorf("a quorum cosigned a different log at size %d", v.Size))
	}
	return []Output{Conflict{Checkpoint: v.Checkpoint, Signature: v.sig}}
}

// checkOldCosignature compares a cosignature below the final size with the earlier final checkpoints. A matching root
// only means that the peer is behind. A different root is evidence of a conflict.
func (m *Machine) checkOldCosignature(v cosignature) []Output {
	i := slices.IndexFunc(m.settled, func(cp tlog.Checkpoint) bool { return cp.Size == v.Size })
	if i < 0 || m.settled[i].Root == v.Root || !m.cosignatures.contradict(v) {
		return nil
	}
	return []Output{Conflict{Checkpoint: v.Checkpoint, Signature: v.sig}}
}

// states returns the final state followed by the pending states.
func (m *Machine) states() []*state.State {
	out := []*state.State{m.final}
	for _, p := range m.pending {
		out = append(out, p.State)
	}
	return out
}

// finalise emits a Finalise for the highest block that a quorum of its electors has cosigned. That quorum also makes
// all lower blocks final, including handovers.
func (m *Machine) finalise(now ledger.Millis) []Output {
	if m.persisting {
		return nil
	}
	for i, p := range slices.Backward(m.pending) {
		size := p.State.Size()
		e := m.electors(p.State)
		if m.cosignatures.tally(size, e.now) < e.now.quorum || m.joining() && !m.publishable(size, e) {
			continue
		}
		if m.cosignatures.backdated(size, e.now) && m.holdBack(p, now) {
			continue
		}
		f := Finalise{Blocks: m.pending[: i+1 : i+1], Checkpoint: m.checkpoint(p.State), Cosigners: m.cosignatures.cosigners(size, e.all())}
		m.persisting, m.persists = true, finality{m.log, f.Cosigners}
		return []Output{f}
	}
	return nil
}

// backdatedDelay is how long a block waits for more cosignatures, if its quorum needs a backdated one. The honest
// members can then form the quorum by themselves. The block still becomes final while one of them is down.
const backdatedDelay ledger.Millis = 500

// holdBack reports whether a block must still wait for better cosignatures. The wait starts with the first call,
// and not when the cosignature arrives, because a dishonest leader can send that before its block.
func (m *Machine) holdBack(p *Pending, now ledger.Millis) bool {
	p.heldSince = cmp.Or(p.heldSince, now)
	return p.heldSince <= now && now < p.heldSince+m.backdatedDelay // a clock that is set back ends the wait
}

// onPersisted advances the final state to the given height.
func (m *Machine) onPersisted(height uint64) {
	m.persisting = false
	if len(m.pending) > 0 && m.pending[0].Block.Header.Height <= height {
		m.finality = m.persists
		m.stuck.stalled, m.stuck.contested = 0, 0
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
		// The final state's writes are now in the store, so its child reads them from there.
		m.pending[0].State.Detach()
	}
	m.cosignatures.forget(m.final.Size())
	m.forgetVotes()
	clear(m.verified)
	m.certify()
}
