// Package registry connects an operator's identity services to the ledger. It calls contracts with the operator's
// service key, and answers reads from a verified local copy that follows the log. A read therefore sends no request,
// and keeps working for a limited time while no node is reachable. The copy is outside the SQL database, so somebody
// who can write to that cannot change it.
package registry

import (
	"context"
	"encoding/json"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Ledger is the ledger as one operator uses it. Package registrytest has an implementation in memory.
//
// Call and Appoint return one result for each item: nil, or the *reason.Error with which the ledger refused it. If
// their own error is not nil, any of the items may or may not have taken effect.
type Ledger interface {
	// Operator returns the short name of the organisation that signs.
	Operator() string
	// Get returns the verified value of a contract's key as CBOR, or nil. It sends no request. It fails with
	// reason.RegistryStale if the local copy is too old.
	Get(contract, key string) ([]byte, error)
	// Refresh brings the local copy up to date.
	Refresh(ctx context.Context) error
	// Prove fetches the evidence for the value that Get returns.
	Prove(ctx context.Context, contract, key string) (*login.Evidence, error)
	// Overwritten fetches the verified earlier values of a key, newest first, after which it was written only during
	// a theft. A theft is the range of a bulk revocation of the operator, or of one of its service keys.
	Overwritten(ctx context.Context, contract, key string) ([]json.RawMessage, error)
	// Call runs commands in order, in as few transactions as possible. Get sees their writes when it returns.
	Call(ctx context.Context, calls ...Call) ([]error, error)
	// Appoint gives roles to bare keys or withdraws them.
	Appoint(ctx context.Context, appointments ...Appointment) ([]error, error)
}

// A Call is a call of a contract's command.
type Call struct {
	Contract, Command string
	Arguments         map[string]any // see contract.EncodeValue
	Work              uint64         // the work limit; the default is DefaultWork
}

// DefaultWork is enough for a command that checks its signer and rewrites one small value.
const DefaultWork = 5_000

// An Appointment gives a bare key a role in a contract, or withdraws it.
type Appointment struct {
	Contract, Role string
	Key            [32]byte // SHA-256 of the SubjectPublicKeyInfo
	Withdraw       bool
}

// One returns the only result of a Call or Appoint with one item.
func One(results []error, err error) error {
	if err != nil {
		return err
	}
	return results[0]
}

// Refused reports whether err is a contract's refusal with this code.
func Refused(err error, code uint8) bool {
	c, ok := reason.CodeOf(err)
	return ok && c == reason.ContractRefused+reason.Code(code)
}
