package state

import (
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

// source validates an operation that stores part of a contract's source. Only members may store one.
func (val *validator) source(tx *ledger.Parsed, e *ledger.Effects) (*outcome, error) {
	by, _, ok := val.fold.st.voters(tx.Tx.Signers)
	if !ok {
		return refuse(reason.New(reason.NotAMember, "")), nil
	}
	if no := val.fold.st.registry.checkNotSuspended(by); no != nil {
		return refuse(no), nil
	}
	e.Members = by
	return val.checkTextQuota(tx)
}

func (f *folder) source(a *ledger.Source) error {
	id := ledger.Sum(a.Text)
	f.st.put(ledger.RecordSource, id[:], a)
	if f.head.Height == 0 {
		return nil
	}
	return f.countText()
}

// checkTextQuota checks that each signer may store another proposal or part of a source today.
func (val *validator) checkTextQuota(tx *ledger.Parsed) (*outcome, error) {
	for _, id := range tx.Tx.Signers {
		u, err := val.fold.st.usage(id[:], val.header.Time.Day())
		if err != nil {
			return nil, err
		}
		if u.Published >= ledger.MaxDailyTexts {
			return refuse(reason.New(reason.QuotaDay, "")), nil
		}
	}
	return nil, nil
}

// countText counts a proposal or a part of a source for each signer of the current transaction.
func (f *folder) countText() error {
	for _, id := range f.tx.Tx.Signers {
		u, err := f.st.usage(id[:], f.head.Time.Day())
		if err != nil {
			return err
		}
		u.Published++
		f.st.setUsage(id[:], u)
	}
	return nil
}

// deployKind returns how members decide on a deployment. A pause takes effect at once.
func deployKind(d *ledger.Deploy) kind {
	if d.Paused && len(d.Parts) == 0 {
		return kind{quorum, removesPrivileges}
	}
	return kind{quorum, grantsPrivileges}
}

// deploy checks a deployment against the current state and applies it. It compiles nothing. An error means that the
// store failed.
func (f *folder) deploy(d *ledger.Deploy, by provenance) (*reason.Error, error) {
	record, err := ledger.ReadContract(f.st.raw, d.Name)
	if err != nil {
		return nil, err
	}
	next := uint64(1)
	if record != nil {
		next = record.Version + 1
	}
	switch {
	case len(d.Parts) == 0 && record == nil:
		return reason.New(reason.UnknownContract, "%s", d.Name), nil
	case len(d.Parts) == 0 && record.Paused == d.Paused, len(d.Parts) > 0 && d.Version != next:
		return reason.New(reason.ContractChanged, "%s", d.Name), nil
	case len(d.Parts) == 0:
		record.Paused = d.Paused
	default:
		source, err := ledger.ReadSource(f.st.raw, d.Parts)
		if err != nil {
			return nil, err
		}
		if source == nil {
			return reason.New(reason.UnknownSource, "%s", d.Name), nil
		}
		record = &ledger.ContractRecord{Deploy: *d, Code: ledger.Sum(source), Leaf: by.leaf, Decision: by.decision}
	}
	f.st.put(ledger.RecordContract, ledger.ContractKey(d.Name, nil), record)
	return nil, nil
}

// deployInGenesis applies a deployment that has a log entry of its own.
func (f *folder) deployInGenesis(d *ledger.Deploy, at uint64) error {
	no, err := f.deploy(d, provenance{leaf: at})
	if no != nil {
		return fmt.Errorf("%w: %w", ErrBadLeaves, no)
	}
	return err
}

// compileContracts checks that every contract in a proposal compiles and accepts its parameters. This is checked when
// the proposal is made, because Fold has no contract runtime when it applies the deciding vote.
func (s *State) compileContracts(p *ledger.Propose, facts Facts) (*reason.Error, error) {
	for _, raw := range p.Bodies {
		_, args, _ := ledger.ParseBody(raw)
		d, ok := args.(*ledger.Deploy)
		if !ok || len(d.Parts) == 0 {
			continue
		}
		source, err := ledger.ReadSource(s.raw, d.Parts)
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
