// Package consent is the standard contract that records people's consents, and its client.
//
// A consent to an app is a [login.Consent]. The ledger holds only its commitment, and package person keeps the receipt.
// A consent to the circulation of data is a grant, which a pseudonym signs and the ledger holds in clear.
package consent

import (
	"context"
	"time"

	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/verify/login"
)

// Contract is the name under which the contract is deployed.
const Contract = login.ConsentContract

// Refusal codes of the contract that callers handle. See registry.Refused.
const (
	IDTaken        = 3
	UnknownConsent = 4
)

// Give returns the call that records a consent to an app.
func Give(c *login.Consent) registry.Call {
	return registry.Call{
		Contract:  Contract,
		Command:   "give",
		Arguments: map[string]any{"id": c.ID, "commitment": c.Commitment()},
	}
}

// Withdraw returns the call that withdraws a consent to an app.
func Withdraw(id string) registry.Call {
	return registry.Call{Contract: Contract, Command: "withdraw", Arguments: map[string]any{"id": id}}
}

// Check checks any operator's consent against the verified local copy. A consent that is unknown, withdrawn or expired
// gives reason.ConsentNotCurrent.
func Check(l registry.Ledger, c *login.Consent, now time.Time) error {
	value, err := l.Get(Contract, login.ConsentPrefix+c.ID)
	if err != nil {
		return err
	}
	return c.CheckEntry(value, now)
}

// Prove fetches the evidence that an app passes to login.CheckConsent.
func Prove(ctx context.Context, l registry.Ledger, id string) (*login.Evidence, error) {
	return l.Prove(ctx, Contract, login.ConsentPrefix+id)
}

// WithdrawGrants returns the call with which an operator withdraws all grants of one of its pseudonyms.
func WithdrawGrants(pseudonym []byte) registry.Call {
	return registry.Call{Contract: Contract, Command: "withdraw_grants", Work: contract.MaxCallWork,
		Arguments: map[string]any{"pseudonym": pseudonym}}
}
