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

	// QuorumTime returns the latest time that the clocks of a quorum of set have reached, or 0 if too few are known.
	// This member's clock shows now. The default takes all clocks to be equal.
	QuorumTime func(set *ledger.MemberSet, now ledger.Millis) ledger.Millis

	// FindKey reports whether the driver can sign with a key that is in neither Keys nor BlockKeys, because the key is
	// newer than the machine. id is the SHA-256 of its SubjectPublicKeyInfo. FindKey may be nil.
	FindKey func(id ledger.Hash) bool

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

// Machine is the commit state machine of one member. It is not safe for concurrent use.
//
// The machine decides the order of actions, and its parts hold the data. A part reads only parts that are listed before
// it, and changes nothing in them except caches.
type Machine struct {
	cfg Config

	chain     *chain
	self      *identity
	memory    *signerMemory
	certs     *certificates
	verifier  *verifier
	votes     *votePool
	cosigning *cosigning
	seals     *sealPool
	fetcher   *fetcher

	signedAt        ledger.Millis // when the last cosignature was requested
	limited         bool          // the other clocks kept that cosignature below this one
	stale           bool          // set by LetStale
	startedOutdated bool          // the protocol version was already too new in New, so the machine signs nothing

	persisting     bool     // a Finalise awaits its Persisted
	persists       finality // of that Finalise
	backdatedDelay ledger.Millis

	diverged           error
	divergenceReported bool // the Diverged output has been emitted

	stuck       stallTimers
	proposals   map[uint64]*ledger.OpeningMessage // candidate openings, by log
	proposed    uint64                            // the last log for which this member proposed an opening
	startTarget *ledger.Position                  // the start of an opening that this member must obtain
	opening     bool                              // an Opened awaits its Begun

	peerBehind    bool // a peer was seen in an earlier log
	resentAt      ledger.Millis
	openingSentAt ledger.Millis // when the opening was last sent unprompted

	sealedAtStart uint64 // the promise Sealed that this process started with
}

// New returns a machine that starts at cfg.Final.
func New(cfg Config) (*Machine, error) {
	if cfg.Execute == nil {
		cfg.Execute = func(parent *state.State, b *ledger.Block) (*state.Executed, error) {
			return state.Execute(parent, b, cfg.Facts)
		}
	}
	if cfg.QuorumTime == nil {
		cfg.QuorumTime = func(_ *ledger.MemberSet, now ledger.Millis) ledger.Millis { return now }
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
	m := assemble(cfg, newChain(cfg.Final, log, members.Origin(log)))
	m.restore(members)
	m.sealedAtStart = m.memory.promises.Sealed
	return m, nil
}

// assemble returns a machine whose parts are connected to a chain.
func assemble(cfg Config, ch *chain) *Machine {
	m := &Machine{
		cfg:      cfg,
		chain:    ch,
		self:     &identity{ch, cfg.Self, cfg.Keys, cfg.BlockKeys, cfg.FindKey},
		memory:   &signerMemory{chain: ch, signed: cfg.Memory},
		certs:    &certificates{chain: ch},
		verifier: &verifier{chain: ch, results: map[verifiedKey]bool{}},
		votes:    newVotePool(ch),
		fetcher:  &fetcher{chain: ch, missing: map[ledger.Hash]bool{}, blocks: map[ledger.Hash]*ledger.Block{}},

		startedOutdated: cfg.Final.CheckProtocolVersion() != nil,
		backdatedDelay:  backdatedDelay,
		proposals:       map[uint64]*ledger.OpeningMessage{},
	}
	m.cosigning = &cosigning{
		chain: ch, self: m.self, memory: m.memory, renewInterval: cfg.RenewInterval,
		pool: newCosignatures(), cosignedAt: map[string]cosignature{},
	}
	m.seals = &sealPool{
		chain: ch, self: m.self, memory: m.memory, certs: m.certs, verifier: m.verifier,
		wants: map[string]uint64{}, byLog: map[uint64]map[ledger.Hash]*ledger.SealMessage{},
	}
	return m
}

// restore loads what the driver stored and what the previous machine saw. The members are those of the final state.
func (m *Machine) restore(members *ledger.MemberSet) {
	cfg := &m.cfg
	log := m.chain.log
	maps.Copy(m.cosigning.cosignedAt, cfg.Seen.cosignedAt)
	cp := m.chain.checkpoint(cfg.Final)
	var cosigners []tlog.Signature
	for _, s := range cfg.Cosigners {
		v, ok := m.chain.verify(cp, s)
		if !ok {
			continue // a note may carry signatures of non-members
		}
		cosigners = append(cosigners, s)
		m.cosigning.note(v)
		m.cosigning.pool.count(v)
		m.cosigning.keepHandover(v, cfg.Final)
	}
	m.chain.finality = finality{log, cosigners}
	if o := cfg.Opened; o != nil && o.Decoded.Log > log {
		// The final state was cosigned in an earlier log. The open log starts at that state or above it.
		m.chain.enterLog(o.Decoded.Log, members.Origin(o.Decoded.Log))
		m.cosigning.enterLog()
		cp = m.chain.checkpoint(cfg.Final)
	}
	m.resume()
	for key, v := range cfg.Seen.newest {
		if key.name == cfg.Self || v.Origin != m.chain.origin {
			continue
		}
		m.cosigning.pool.noteNewest(v)
		if v.Size > cp.Size {
			m.cosigning.pool.keepEarly(v) // it is counted when this machine reaches that size
		}
	}
	// A stored cosignature on the final size must match the final root. One on a larger tree is checked when re-
	// execution reaches that size.
	if mem := cfg.Memory; mem != nil && mem.Log == m.chain.log && mem.Size == cp.Size {
		if mem.Root != cp.Root {
			m.diverged = fmt.Errorf("this member signed a different root at size %d", mem.Size)
		}
		m.cosigning.countOwn(*mem)
	}
}

// resume restores the promises and the opening that the driver stored.
func (m *Machine) resume() {
	if p := m.cfg.Promises; p != nil {
		m.memory.promises = *p
		m.certs.newest = p.Certificate
	}
	if o := m.cfg.Opened; o != nil && o.Decoded.Log == m.chain.log {
		m.chain.opened = o
		m.certs.keep(o.Certificate)
	}
}

// Head returns the state after the newest executed block.
func (m *Machine) Head() *state.State { return m.chain.head() }

// Log returns the number of the log that is open at this member.
func (m *Machine) Log() uint64 { return m.chain.log }

// Final returns the newest final state, which is durable.
func (m *Machine) Final() *state.State { return m.chain.final }

// Pending returns the number of blocks that are waiting for a quorum's votes or cosignatures.
func (m *Machine) Pending() int { return m.chain.waiting() }

// Above returns the blocks above a height that are not final. The driver passes them to a machine that replaces this
// one, because the orderer delivers each block only once.
func (m *Machine) Above(height uint64) (out []Deliver) {
	for _, p := range m.chain.pending {
		out = append(out, Deliver{p.Block, p.Index})
	}
	return slices.DeleteFunc(append(out, m.chain.ordered...), func(d Deliver) bool {
		return d.Block.Header.Height <= height
	})
}

// Divergence returns the reason why this node has stopped signing, or nil.
func (m *Machine) Divergence() error { return m.diverged }

// Outdated returns an error if the channel's protocol version is too new for this build to execute the next block.
func (m *Machine) Outdated() error { return m.Head().CheckProtocolVersion() }

// Memory returns this member's newest known cosignature, or nil.
func (m *Machine) Memory() *Signed { return m.memory.signed }

// SetMemory replaces this member's newest known cosignature with the durable one, which may be nil. The driver calls it
// if Config.Memory came from the peers, and a final block has since replaced the key that made it.
func (m *Machine) SetMemory(durable *Signed) { m.memory.signed = durable }

// Trace returns the largest checkpoint that a member is known to have cosigned, with the cosignature. A member that has
// lost its signer memory requests this from its peers. Trace ignores the keys that a final block has replaced, because
// their thief could otherwise keep the member from signing again.
func (m *Machine) Trace(cosigner string) (tlog.Checkpoint, tlog.Signature, bool) {
	var newest cosignature
	known := false
	for key, v := range m.cosigning.pool.newest {
		if key.name != cosigner || m.chain.retired(key) {
			continue
		}
		if !known || v.Size > newest.Size || v.Size == newest.Size && v.time > newest.time {
			newest = v
			known = true
		}
	}
	return newest.Checkpoint, newest.sig, known
}

// Traces holds the data behind [Machine.Trace] and [Machine.Cosigned] for all members.
type Traces struct {
	newest     map[voter]cosignature
	cosignedAt map[string]cosignature
}

// Traces returns the value of Config.Seen for a machine that replaces this one.
func (m *Machine) Traces() Traces { return Traces{m.cosigning.pool.newest, m.cosigning.cosignedAt} }

// SignFrom stops the machine from signing any tree smaller than size. The driver calls it when peers have shown a log
// of that size and this member does not know which parts of it it has signed.
func (m *Machine) SignFrom(size uint64) { m.cfg.MinSize = max(m.cfg.MinSize, size) }

// LetStale stops or resumes the time in this member's cosignatures. While it is stopped, the checkpoint ages, which
// shows relying parties that something is being withheld. The machine still signs new blocks, but with the old time.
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
		m.fetcher.keep(in.Block)
	case Begun:
		m.onBegun(in.Log)
	}
	for _, next := range []func() ([]Output, error){
		m.advance, func() ([]Output, error) { return m.recover(in, now) }, m.advance,
	} {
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
	out = append(out, m.cosigning.resendHandovers(now)...)
	return append(out, m.finalise(now)...), nil
}

// Diverge permanently stops this member from signing. The next Step emits a Diverged output. The driver may also call
// Diverge, for a reason that it found itself or stored before a restart.
func (m *Machine) Diverge(why error) {
	if m.diverged == nil {
		m.diverged = why
	}
}
