package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// An author is who signed a proposal, a withdrawal or a part of a source: members, or else one organisation's admins.
type author struct {
	members      []uint64
	organisation *ledger.OrgID
}

// authorOf returns the author that the signers stand for, or why they stand for none.
func (r *registry) authorOf(signers []ledger.Hash) (author, *reason.Error) {
	if by, _, ok := r.voters(signers); ok {
		return author{members: by}, nil
	}
	first := r.keys[signers[0]]
	if first == nil || r.admins(first.Owner, signers) != uint64(len(signers)) {
		return author{}, reason.New(reason.NotAMember, "")
	}
	if !r.enoughAdmins(first.Owner, signers) {
		return author{}, reason.New(reason.NotAuthorised, "")
	}
	return author{organisation: new(first.Owner)}, nil
}

// checkActive refuses an organisation that is not active.
func (a author) checkActive(r *registry) *reason.Error {
	if a.organisation != nil && r.orgs[*a.organisation].State != ledger.OrgActive {
		return reason.New(reason.OrganisationState, "")
	}
	return nil
}

// record writes the author into the effects of its operation.
func (a author) record(e *ledger.Effects) {
	e.Members = a.members
	e.Owner = a.organisation
	if a.organisation != nil {
		e.Authority = ledger.ByOwner
	}
}

// recorded reports whether the effects name this author.
func (a author) recorded(e *ledger.Effects) bool {
	return slices.Equal(a.members, e.Members) && sameOrganisation(a.organisation, e.Owner)
}

// made reports whether the author made a proposal.
func (a author) made(p *record.Proposal) bool {
	if a.organisation != nil {
		return sameOrganisation(a.organisation, p.Organisation)
	}
	return len(a.members) == 1 && a.members[0] == p.Member
}

func sameOrganisation(a, b *ledger.OrgID) bool { return a == b || a != nil && b != nil && *a == *b }

// textCounters returns the keys of the daily counters that a text counts against, and their limit. An organisation has
// one counter, because its admins can replace their keys.
func (a author) textCounters(signers []ledger.Hash) ([]ledger.Hash, uint64) {
	if a.organisation != nil {
		return []ledger.Hash{ledger.Sum(append([]byte("quorate/texts\n"), a.organisation[:]...))}, ledger.MaxAdminTexts
	}
	return signers, ledger.MaxDailyTexts
}

// validateSource validates an operation that stores part of a contract's source.
func validateSource(val *validator, op *operation, _ *ledger.Source) (*outcome, error) {
	by, refusal := val.fold.st.registry.authorOf(op.tx.Tx.Signers)
	if refusal != nil {
		return refuse(refusal), nil
	}
	if refusal := by.checkActive(val.fold.st.registry); refusal != nil {
		return refuse(refusal), nil
	}
	by.record(&op.Effects)
	return val.checkTextQuota(by, op.tx)
}

func applySource(f *applier, op *operation, a *ledger.Source) error {
	id := ledger.Sum(a.Text)
	f.st.records.put(record.KindSource, id[:], a)
	if f.head.Height == 0 {
		return nil
	}
	return f.countText(author{organisation: op.Effects.Owner})
}

// checkTextQuota checks that the author may store another proposal or part of a source today.
func (val *validator) checkTextQuota(by author, tx *ledger.Parsed) (*outcome, error) {
	counters, limit := by.textCounters(tx.Tx.Signers)
	for _, id := range counters {
		u, err := val.fold.st.records.usage(id[:], val.header.Time.Day())
		if err != nil {
			return nil, err
		}
		if u.Published >= limit {
			return refuse(reason.New(reason.QuotaDay, "")), nil
		}
	}
	return nil, nil
}

// countText counts a proposal or a part of a source for the author of the current transaction.
func (f *applier) countText(by author) error {
	counters, _ := by.textCounters(f.tx.Tx.Signers)
	for _, id := range counters {
		u, err := f.st.records.usage(id[:], f.head.Time.Day())
		if err != nil {
			return err
		}
		u.Published++
		f.st.records.setUsage(id[:], u)
	}
	return nil
}

// onlyInstalls reports whether a proposal only installs or upgrades contracts.
func onlyInstalls(p *ledger.Propose) bool {
	return !slices.ContainsFunc(p.Bodies, func(raw []byte) bool {
		_, args, _ := ledger.ParseBody(raw)
		d, ok := args.(*ledger.Deploy)
		return !ok || len(d.Parts) == 0
	})
}

// deployKind returns how members decide on a deployment. A pause takes effect at once.
func deployKind(_ *State, d *ledger.Deploy) kind {
	if d.Paused && len(d.Parts) == 0 {
		return kind{quorum, removesPrivileges}
	}
	return kind{quorum, grantsPrivileges}
}

// deploy checks a deployment against the current state and applies it. It compiles nothing. An error means that the
// store failed.
func (f *applier) deploy(d *ledger.Deploy, by provenance) (*reason.Error, error) {
	rec, err := record.ReadContract(f.st.records.raw, d.Name)
	if err != nil {
		return nil, err
	}
	next := uint64(1)
	if rec != nil {
		next = rec.Version + 1
	}
	switch {
	case len(d.Parts) == 0 && rec == nil:
		return reason.New(reason.UnknownContract, "%s", d.Name), nil
	case len(d.Parts) == 0 && rec.Paused == d.Paused, len(d.Parts) > 0 && d.Version != next:
		return reason.New(reason.ContractChanged, "%s", d.Name), nil
	case len(d.Parts) == 0:
		rec.Paused = d.Paused
	default:
		source, err := record.ReadSource(f.st.records.raw, d.Parts)
		if err != nil {
			return nil, err
		}
		if source == nil {
			return reason.New(reason.UnknownSource, "%s", d.Name), nil
		}
		rec = &record.Contract{Deploy: *d, Code: ledger.Sum(source), LogIndex: by.logIndex, Decision: by.decision}
	}
	f.st.records.put(record.KindContract, record.ContractKey(d.Name, nil), rec)
	return nil, nil
}

func enactDeploy(e *enactment, d *ledger.Deploy) (*reason.Error, error) { return e.deploy(d, e.by) }

// applyDeploy applies a deployment that has a log entry of its own.
func applyDeploy(f *applier, op *operation, d *ledger.Deploy) error {
	refusal, err := f.deploy(d, provenance{logIndex: op.at})
	if refusal != nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, refusal)
	}
	return err
}

// compileContracts checks that every contract in a proposal compiles and accepts its parameters. This is checked when
// the proposal is made, because Fold has no contract runtime when it applies the deciding vote.
func compileContracts(l *layer, p *ledger.Propose, facts Facts) (*reason.Error, error) {
	for _, raw := range p.Bodies {
		_, args, _ := ledger.ParseBody(raw)
		d, ok := args.(*ledger.Deploy)
		if !ok || len(d.Parts) == 0 {
			continue
		}
		source, err := record.ReadSource(l.raw, d.Parts)
		if err != nil {
			return nil, err
		}
		code, err := facts.CheckContract(source)
		if errors.Is(err, contract.ErrCompile) {
			return reason.New(reason.BadContract, "%v", err), nil
		}
		if err != nil {
			return nil, err
		}
		if _, err := contract.DecodeFields(d.Parameters, code.Declaration().Parameters); err != nil {
			return reason.New(reason.BadArguments, "%v", err), nil
		}
	}
	return nil, nil
}
