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

// kindOf returns how an operation is decided in the current state. It reports false if members do not vote on it.
func (r *registry) kindOf(args any, m *ledger.MemberSet, c *record.Channel) (kind, bool) {
	switch a := args.(type) {
	case *ledger.Organisation:
		// An observer receives no privileges that others rely on.
		if a.Observer() && a.AllowanceMiB == 0 {
			return kind{majority, neutral}, true
		}
		return kind{quorum, grantsPrivileges}, true
	case *ledger.Namespace, *ledger.Parameters:
		return kind{quorum, grantsPrivileges}, true
	case *ledger.RuleChange:
		switch {
		case a.Narrows():
			return kind{quorum, removesPrivileges}, true
		case r.book.restores(a, c):
			return kind{quorum, neutral}, true
		}
		return kind{quorum, grantsPrivileges}, true
	case *ledger.OrganisationChange:
		if o := r.orgs[a.Organisation]; o != nil {
			return kind{quorum, organisationEffect(o, a)}, true
		}
		return kind{quorum, grantsPrivileges}, true // the same proposal creates the organisation
	case *ledger.NamespaceChange:
		if a.Action == ledger.EndNamespace {
			return kind{quorum, removesPrivileges}, true
		}
		return kind{quorum, grantsPrivileges}, true
	case *ledger.Deploy:
		return deployKind(a), true
	case *ledger.BulkRevocation:
		return kind{quorum, removesPrivileges}, true
	case *ledger.MemberSetChange:
		return kind{quorum, effectOf(a, m)}, true
	case *ledger.Release: // it only restores what the organisation had, and an innocent one should not have to wait
		return kind{quorum, neutral}, true
	case *ledger.Withdraw:
		return kind{quorum, removesPrivileges}, true
	case *ledger.Channel: // clients that trust the main channel may also trust the new one
		return kind{quorum, grantsPrivileges}, true
	}
	return kind{}, false
}

// A ballot combines the strictest requirements of all operations in a proposal.
type ballot struct {
	threshold       uint64
	grants, removes bool
}

// ballotOf returns the requirements of a proposal.
func (r *registry) ballotOf(p *ledger.Propose, m *ledger.MemberSet, c *record.Channel) (ballot, *reason.Error) {
	var b ballot
	for _, raw := range p.Bodies {
		_, args, err := ledger.ParseBody(raw)
		if err != nil {
			return b, reasonOf(err)
		}
		k, ok := r.kindOf(args, m, c)
		if !ok {
			return b, reason.New(reason.NotProposable, "%T", args)
		}
		b.threshold = max(b.threshold, k.threshold(m))
		b.grants, b.removes = b.grants || k.effect&grantsPrivileges != 0, b.removes || k.effect&removesPrivileges != 0
	}
	return b, nil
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
	e := &enactment{applier: f.fork(len(p.Bodies)), seed: ledger.ProposalSeed(p.Nonce, p.Member), by: by, rec: p}
	e.cloneRegistry()
	for i, raw := range p.Bodies {
		if refusal, err := e.operation(uint16(i), raw); refusal != nil || err != nil {
			return refusal, err
		}
	}
	f.adopt(e.applier)
	return nil, nil
}

// An enactment applies a proposal to a fork of the state.
type enactment struct {
	*applier
	seed ledger.Hash
	by   provenance
	rec  *record.Proposal // its State is zero in the dry run of a new proposal
}

// operation checks one operation against the current state and applies it.
func (e *enactment) operation(position uint16, raw []byte) (*reason.Error, error) {
	_, args, err := ledger.ParseBody(raw)
	if err != nil {
		return reasonOf(err), nil
	}
	// The state may have changed since the proposal was made, so each case validates its operation again.
	id, r := ledger.RecordID(e.seed, position), e.st.registry
	switch a := args.(type) {
	case *ledger.Organisation:
		if refusal := r.organisation(id, a); refusal != nil {
			return refusal, nil
		}
		if refusal, err := e.st.checkUnpublished(id, a.AdminKeys...); refusal != nil || err != nil {
			return refusal, err
		}
		e.addOrganisation(id, a, e.by)
	case *ledger.Namespace:
		if refusal := r.namespace(id, a); refusal != nil {
			return refusal, nil
		}
		e.addNamespace(id, a, e.by)
	case *ledger.OrganisationChange:
		if refusal, err := e.st.checkOrganisationChange(a); refusal != nil || err != nil {
			return refusal, err
		}
		e.changeOrganisation(a, e.by)
	case *ledger.NamespaceChange:
		if refusal := r.namespaceChange(a); refusal != nil {
			return refusal, nil
		}
		e.changeNamespace(a, e.by.decision)
	case *ledger.BulkRevocation:
		return e.bulkRevoke(a, ledger.ByQuorum, e.by.decision)
	case *ledger.Deploy:
		return e.deploy(a, e.by)
	case *ledger.Parameters:
		return e.setParameters(a), nil
	case *ledger.RuleChange:
		if refusal := r.rule(a); refusal != nil {
			return refusal, nil
		}
		e.setRule(a, e.by)
	case *ledger.MemberSetChange:
		return e.changeMembers(a)
	case *ledger.Channel:
		return e.createChannel(a), nil
	case *ledger.Release:
		return e.release(a), nil
	case *ledger.Withdraw:
		return e.stop(a)
	default:
		return reason.New(reason.NotProposable, "%T", args), nil
	}
	return nil, nil
}

// stop withdraws another proposal by vote. Without it, only the proposer could stop an approved proposal during its
// activation delay.
func (e *enactment) stop(a *ledger.Withdraw) (*reason.Error, error) {
	p := e.st.registry.proposals[a.Proposal]
	if p == nil {
		return e.st.notOpen(a.Proposal)
	}
	rec := *p
	rec.State, rec.Decided, rec.LogIndex = ledger.ProposalWithdrawn, e.head.Time, e.by.logIndex
	e.putProposal(a.Proposal, &rec)
	return nil, nil
}

// setParameters changes the consortium parameters. A new protocol version applies from the next height, so that each
// block has one version. The next version is accepted even if this build does not know it, because all builds must
// agree on the result. An older build then stops before the next block with ErrNewerProtocol.
func (e *enactment) setParameters(a *ledger.Parameters) *reason.Error {
	c := &e.st.channel
	now := c.ProtocolVersion
	if c.NextProtocolVersion != 0 {
		now = c.NextProtocolVersion
	}
	if a.Version != now && a.Version != now+1 {
		return reason.New(reason.RuleVersionStep, "version %d cannot follow version %d", a.Version, now)
	}
	if a.Delay > ledger.MaxProposalAhead {
		return reason.New(reason.RegistrationForm, "the activation delay of %d ms is too long", a.Delay)
	}
	c.NextProtocolVersion, c.Delay = a.Version, a.Delay
	return nil
}

// checkUnpublished checks that none of the keys that an organisation registers is a device's identity. Each key has
// only one purpose. Other organisations' unproven records do not count.
func (s *State) checkUnpublished(owner ledger.OrgID, spkis ...[]byte) (*reason.Error, error) {
	for _, spki := range spkis {
		id := ledger.Sum(spki)
		k, err := s.keyRecordFor(owner, id)
		if err != nil {
			return nil, err
		}
		if k != nil {
			return reason.New(reason.KeyTaken, "%x is the key of a published certificate", id), nil
		}
	}
	return nil, nil
}

// enactDue runs before a block's first transaction. It enacts the proposals whose activation delay has passed, and
// expires those that were not decided in time. It depends only on the block's time, so Execute and Fold agree.
func (f *applier) enactDue() error {
	for _, index := range f.st.registry.live() {
		p := f.st.registry.proposals[index]
		switch {
		case p == nil: // an earlier proposal withdrew it, which happens only in a dishonest log
		case p.State == ledger.ProposalWaiting && p.Due() <= f.head.Time:
			tooEarly, err := f.delayTooShort(p)
			if err != nil {
				return err
			}
			if tooEarly {
				f.cloneRegistry()
				f.failShortDelay(index, *p)
				continue
			}
			if err := f.takeEffect(index, *p); err != nil {
				return fmt.Errorf("enacting proposal %d: %w", index, err)
			}
		case p.State == ledger.ProposalOpen && p.Expires <= f.head.Time:
			rec := *p
			rec.State, rec.Decided = ledger.ProposalExpired, f.head.Time
			f.cloneRegistry()
			f.putProposal(index, &rec)
		}
	}
	return nil
}

// delayTooShort reports whether a waiting proposal now grants privileges but was delayed for less than the minimum.
// This happens if it granted nothing new when it was approved, and those privileges have since been removed.
func (f *applier) delayTooShort(p *record.Proposal) (bool, error) {
	c := &f.st.channel
	if p.Delay >= c.Delay {
		return false, nil
	}
	m, err := f.st.Members()
	if err != nil {
		return false, err
	}
	need, refusal := f.st.registry.ballotOf(&p.Propose, m, c)
	return refusal == nil && need.grants, nil
}

// failShortDelay fails a proposal that would grant privileges too early. The caller must have called cloneRegistry.
func (f *applier) failShortDelay(index uint64, rec record.Proposal) {
	rec.State, rec.Height, rec.Code = ledger.ProposalFailed, f.head.Height, reason.DelayTooShort
	f.putProposal(index, &rec)
}

// takeEffect enacts an approved proposal, or records why it failed.
func (f *applier) takeEffect(index uint64, rec record.Proposal) error {
	refusal, err := f.enact(&rec, provenance{index, rec.LogIndex})
	if err != nil {
		return err
	}
	rec.State, rec.Height = ledger.ProposalInForce, f.head.Height
	if refusal != nil {
		rec.State, rec.Code = ledger.ProposalFailed, refusal.Code
	}
	f.cloneRegistry()
	f.putProposal(index, &rec)
	return nil
}
