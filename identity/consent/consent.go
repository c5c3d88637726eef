// Package consent is the standard contract that records people's consents, and its client.
//
// A consent to an app is a [login.Consent]. The ledger holds only its commitment, and package person keeps the receipt.
// A consent to the circulation of data is a [Grant], which a pseudonym signs and the ledger holds in clear.
package consent

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Contract is the name under which the contract is deployed.
const Contract = login.ConsentContract

// Source is the contract's Starlark source.
//
//go:embed consent.star
var Source string

// Refusal codes of the contract that callers handle. See registry.Refused.
const (
	IDTaken        = 3
	UnknownConsent = 4
)

// Give returns the call that records a consent to an app.
func Give(c *login.Consent) registry.Call {
	return registry.Call{Contract: Contract, Command: "give", Arguments: map[string]any{"id": c.ID, "commitment": c.Commitment()}}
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

// GrantPrefix and an id form the key of a grant in the contract.
const GrantPrefix = "grant/"

// A Grant allows a provider to give a person's data to other organisations.
type Grant struct {
	Operator   string   `json:"operator"`   // the short name of the operator that appointed the pseudonym
	Recipients []string `json:"recipients"` // short names of 1 to 8 organisations
	Scope      string   `json:"scope"`
	Purpose    string   `json:"purpose"`
	Start      int64    `json:"start"`  // Unix seconds
	End        int64    `json:"end"`    // Unix seconds, exclusive
	Sealed     []byte   `json:"sealed"` // optional: a 32-byte commitment to terms that stay off the ledger

	// The contract sets the following fields.
	Pseudonym []byte `json:"pseudonym"` // the id of the key that signed
	Provider  string `json:"provider"`  // which submitted the call
	Withdrawn bool   `json:"withdrawn"`
}

// Arguments returns the encoded arguments of the command "grant", for a ledger.Call that the pseudonym signs. The id
// comes from login.NewID.
func (g *Grant) Arguments(id string) ([]byte, error) {
	return contract.EncodeValue(map[string]any{"id": id, "operator": g.Operator, "recipients": g.Recipients, "scope": g.Scope,
		"purpose": g.Purpose, "start": g.Start, "end": g.End, "sealed": g.Sealed})
}

// ParseGrant decodes the value of a grant. An empty value gives reason.ConsentNotCurrent.
func ParseGrant(value []byte) (*Grant, error) {
	if len(value) == 0 {
		return nil, reason.New(reason.ConsentNotCurrent, "there is no such grant")
	}
	g := new(Grant)
	if err := cbor.Unmarshal(value, g); err != nil {
		return nil, fmt.Errorf("decoding a grant: %w", err)
	}
	return g, nil
}

// Allows reports whether the grant allows this use at the given time.
func (g *Grant) Allows(recipient, scope, purpose string, now time.Time) bool {
	return !g.Withdrawn && g.Start <= now.Unix() && now.Unix() < g.End &&
		slices.Contains(g.Recipients, recipient) && scope == g.Scope && purpose == g.Purpose
}

// WithdrawGrants returns the call with which an operator withdraws all grants of one of its pseudonyms.
func WithdrawGrants(pseudonym []byte) registry.Call {
	return registry.Call{Contract: Contract, Command: "withdraw_grants", Work: contract.MaxCallWork,
		Arguments: map[string]any{"pseudonym": pseudonym}}
}
