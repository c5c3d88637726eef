package state

import (
	"errors"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// Engines run a channel's admission rules and contracts. They take part in every verdict, so all members must use the
// same implementation. The function policies.NewEngines returns it.
type Engines struct {
	Rules     ledger.RuleEngine
	Contracts *contract.Cache
}

// Check returns an error if an engine is missing. A program calls it at start-up, so that it does not fail later at
// the first block that needs the engine.
func (e Engines) Check() error {
	if e.Rules == nil {
		return errors.New("no engine for admission rules is configured")
	}
	if e.Contracts == nil {
		return errors.New("no engine for contracts is configured")
	}
	return nil
}
