package state

import (
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// source validates the storing of a part of a source text. Only members may store one.
func (j *judge) source(tx *ledger.Parsed, e *ledger.Effects) *outcome {
	by, _, ok := j.fold.st.voters(tx.Tx.Signers)
	if !ok {
		return refuse(reason.New(reason.NotAMember, ""))
	}
	if no := j.fold.st.registry.barred(by); no != nil {
		return refuse(no)
	}
	e.Members = by
	return nil
}

func (f *folder) source(a *ledger.Source) {
	id := ledger.Sum(a.Text)
	f.st.put(ledger.RecordSource, id[:], a)
}

// deployKind says how members decide on a deployment. A pause takes effect at once.
func deployKind(d *ledger.Deploy) kind {
	if d.Paused && len(d.Parts) == 0 {
		return kind{quorum, narrows}
	}
	return kind{quorum, widens}
}

// deploy checks a deployment against the current state and applies it. It compiles nothing. The error is the store's.
func (f *folder) deploy(d *ledger.Deploy, by grant) (*reason.Error, error) {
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

// deployInGenesis folds a deployment that has an entry of its own.
func (f *folder) deployInGenesis(d *ledger.Deploy, at uint64) error {
	no, err := f.deploy(d, grant{leaf: at})
	if no != nil {
		return fmt.Errorf("%w: %w", ErrBadLeaves, no)
	}
	return err
}

// compileContracts checks that every contract in a proposal compiles and accepts its parameters. The check is made
// when the proposal is, because folding a vote has no runtime.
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
		code, err := facts.Contract(ledger.Sum(source), func() ([]byte, error) { return source, nil })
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
