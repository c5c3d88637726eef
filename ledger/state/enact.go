package state

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A kind describes how the members decide on a proposed operation.
type kind struct {
	// threshold returns the number of approvals required. It is a quorum for anything that changes privileges, and a
	// simple majority otherwise.
	threshold func(m *ledger.MemberSet) uint64
	effect    effect
}

// An effect describes how an operation changes privileges, which determines its activation delay. One operation can
// both grant and remove privileges.
type effect uint8

const (
	grantsPrivileges  effect = 1 // is delayed for at least the channel's minimum
	removesPrivileges effect = 2 // is never delayed
	neutral           effect = 0
)

func quorum(m *ledger.MemberSet) uint64   { return m.Quorum }
func majority(m *ledger.MemberSet) uint64 { return uint64(len(m.Members))/2 + 1 }

// A ballot combines the strictest requirements of all operations in a proposal.
type ballot struct {
	voters          uint64 // how many members may vote
	threshold       uint64 // how many of them must approve
	grants, removes bool   // whether it must wait for the minimum delay, and whether it must not wait
}

// ballotOf returns the requirements of a proposal in the current state.
func (f *applier) ballotOf(p *ledger.Propose) (ballot, *reason.Error) {
	m := f.st.registry.newestSet().MemberSet
	b := ballot{voters: uint64(len(m.Members))}
	var operations []any
	for _, raw := range p.Bodies {
		h, args, refusal := f.parseProposed(raw)
		if refusal != nil {
			return b, refusal
		}
		k := h.kind(f.st, args)
		b.threshold = max(b.threshold, k.threshold(m))
		b.grants = b.grants || k.effect&grantsPrivileges != 0
		b.removes = b.removes || k.effect&removesPrivileges != 0
		operations = append(operations, args)
	}
	b.grants = b.grants && !f.st.mayAdmitAtOnce(operations)
	if m.ApprovedInAdvance(p.Bodies) != nil {
		b.voters--
		b.threshold--
	}
	return b, nil
}

// parseProposed returns the handler and the arguments of an operation in a proposal.
func (f *applier) parseProposed(body []byte) (*handler, any, *reason.Error) {
	op, args, err := ledger.ParseBody(body)
	if err != nil {
		return nil, nil, reasonOf(err)
	}
	if f.handlers[op].enact == nil {
		return nil, nil, reason.New(reason.NotProposable, "%s", op)
	}
	return f.handlers[op], args, nil
}

func reasonOf(err error) *reason.Error {
	code, ok := reason.CodeOf(err)
	if !ok {
		code = reason.BadBody
	}
	return reason.New(code, "%v", err)
}

// enact applies all operations of a proposal in order. If one is refused, it applies none and returns the reason. An
// error means that the store failed.
func (f *applier) enact(p *record.Proposal, by provenance) (*reason.Error, error) {
	e := &enactment{applier: f.fork(len(p.Bodies)), by: by, rec: p}
	e.cloneRegistry()
	for i, raw := range p.Bodies {
		h, args, refusal := f.parseProposed(raw)
		if refusal != nil {
			return refusal, nil
		}
		e.id = ledger.RecordID(ledger.ProposalSeed(p.Nonce, p.Member), uint16(i))
		if refusal, err := h.enact(e, args); refusal != nil || err != nil {
			return refusal, err
		}
	}
	f.adopt(e.applier)
	return nil, nil
}

// An enactment applies a proposal to a fork of the state.
type enactment struct {
	*applier
	id  ledger.OrgID // for an organisation or namespace that the current operation creates
	by  provenance
	rec *record.Proposal // its State is zero in the dry run of a new proposal

	changedMembers bool // an earlier operation of the proposal had a member set
}

func withdrawKind(*State, *ledger.Withdraw) kind { return kind{quorum, removesPrivileges} }

// enactWithdraw withdraws another proposal by vote. Without it, only the proposer could stop an approved proposal
// during its activation delay, or end an admission.
func enactWithdraw(e *enactment, a *ledger.Withdraw) (*reason.Error, error) {
	if e.admittedBy(a.Proposal) != nil {
		e.endAdmission(record.AdmissionWithdrawn)
		return nil, nil
	}
	p := e.st.registry.proposals[a.Proposal]
	if p == nil {
		return notOpen(e.st.records, a.Proposal)
	}
	rec := *p
	rec.State = ledger.ProposalWithdrawn
	rec.Decided = e.head.Time
	rec.LogIndex = e.by.logIndex
	e.putProposal(a.Proposal, &rec)
	return nil, nil
}

func parametersKind(*State, *ledger.Parameters) kind { return kind{quorum, grantsPrivileges} }

// enactParameters changes the consortium parameters. A new protocol version applies from the next height, so that each
// block has one version. The next version is accepted even if this build does not know it, because all builds must
// agree on the result. An older build then stops before the next block with ErrNewerProtocol.
func enactParameters(e *enactment, a *ledger.Parameters) (*reason.Error, error) {
	c := &e.st.channel
	now := c.ProtocolVersion
	if c.NextProtocolVersion != 0 {
		now = c.NextProtocolVersion
	}
	if a.Version != now && a.Version != now+1 {
		return reason.New(reason.RuleVersionStep, "version %d cannot follow version %d", a.Version, now), nil
	}
	if a.Delay > ledger.MaxProposalAhead {
		return reason.New(reason.RegistrationForm, "the activation delay of %d ms is too long", a.Delay), nil
	}
	c.NextProtocolVersion = a.Version
	c.Delay = a.Delay
	return nil, nil
}

// checkUnpublished checks that none of the keys that an organisation registers is a device's identity, or has a status
// in advance.
func (s *State) checkUnpublished(owner ledger.OrgID, spkis ...[]byte) (*reason.Error, error) {
	for _, spki := range spkis {
		id := ledger.Sum(spki)
		if refusal, err := s.checkNoIdentity(owner, id); refusal != nil || err != nil {
			return refusal, err
		}
		if refusal, err := s.records.checkNoAdvance(owner, id); refusal != nil || err != nil {
			return refusal, err
		}
	}
	return nil, nil
}

// checkNoIdentity checks that a key that an organisation registers is no device's identity. Each key has only one
// purpose. Other organisations' unproven records do not count.
func (s *State) checkNoIdentity(owner ledger.OrgID, key ledger.Hash) (*reason.Error, error) {
	k, err := s.keyRecordFor(owner, key)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, nil
	}
	return reason.New(reason.KeyTaken, "%x is the key of a published certificate", key), nil
}

// enactDue runs before a block's first transaction. It enacts the proposals whose activation delay has passed, and
// expires those that were not decided in time. It depends only on the block's time, so Execute and Fold agree.
func (f *applier) enactDue() error {
	for _, index := range f.st.registry.live() {
		p := f.st.registry.proposals[index]
		switch {
		case p == nil: // an earlier proposal withdrew it, which happens only in a dishonest log
		case p.State == ledger.ProposalWaiting && p.Due() <= f.head.Time:
			if f.delayTooShort(p) {
				f.cloneRegistry()
				f.failShortDelay(index, *p)
				continue
			}
			if err := f.takeEffect(index, *p); err != nil {
				return fmt.Errorf("enacting proposal %d: %w", index, err)
			}
		case p.State == ledger.ProposalOpen && p.Expires <= f.head.Time:
			rec := *p
			rec.State = ledger.ProposalExpired
			rec.Decided = f.head.Time
			f.cloneRegistry()
			f.putProposal(index, &rec)
		}
	}
	return nil
}

// delayTooShort reports whether a waiting proposal now grants privileges but was delayed for less than the minimum.
// This happens if it granted nothing new when it was approved, and those privileges have since been removed.
func (f *applier) delayTooShort(p *record.Proposal) bool {
	if p.Delay >= f.st.channel.Delay {
		return false
	}
	need, refusal := f.ballotOf(&p.Propose)
	return refusal == nil && need.grants
}

// failShortDelay fails a proposal that would grant privileges too early. The caller must have called cloneRegistry.
func (f *applier) failShortDelay(index uint64, rec record.Proposal) {
	rec.State = ledger.ProposalFailed
	rec.Height = f.head.Height
	rec.Code = reason.DelayTooShort
	f.putProposal(index, &rec)
}

// takeEffect enacts an approved proposal, or records why it failed.
func (f *applier) takeEffect(index uint64, rec record.Proposal) error {
	refusal, err := f.enact(&rec, provenance{index, rec.LogIndex})
	if err != nil {
		return err
	}
	rec.State = ledger.ProposalInForce
	rec.Height = f.head.Height
	if refusal != nil {
		rec.State = ledger.ProposalFailed
		rec.Code = refusal.Code
	}
	f.cloneRegistry()
	f.putProposal(index, &rec)
	return nil
}
