package scenarios

import (
	"context"
	"crypto"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// Args are the arguments of a call or query, as contract.EncodeValue accepts them. A list is a []any or a []string.
type Args = map[string]any

// A Call is a call of a contract's command.
type Call struct {
	Contract, Command string
	Business          string // optional
	Arguments         Args
	Cosigners         []crypto.Signer // each adds a detached signature
}

// A Ledger is one organisation's access to the contracts.
type Ledger interface {
	// Submit submits calls in order under the organisation's service key, and returns a result for each. A refused
	// call is not an error, and does not stop the others. If a call cannot be encoded, nothing is submitted.
	Submit(ctx context.Context, calls ...Call) ([]client.CallResult, error)
	// Query runs a query, joins its pages, and stores the result in the value that result points to, like Decode. A
	// refusal is a *reason.Error.
	Query(ctx context.Context, contract, query string, arguments Args, result any) error
	// Get is like Query, for the verified value of a contract's key. The error wraps ledger.ErrNotFound if there is
	// none.
	Get(ctx context.Context, contract, key string, result any) error
	// SealedValues returns the same organisation's access to the contract for sealed values.
	SealedValues() sealedvalue.Ledger
}

// Do submits one call and returns its result. A refusal is a *reason.Error.
func Do(ctx context.Context, l Ledger, call Call) (any, error) {
	results, err := l.Submit(ctx, call)
	if err != nil {
		return nil, err
	}
	return results[0].Result, results[0].Err()
}

// Decode stores a contract's value in the value that result points to, by way of JSON. Bytes decode into Hex or a
// string.
func Decode(value, result any) error {
	text, err := contract.ValueToJSON(value)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// Hex is a byte string that is hexadecimal in JSON. Convert it to []byte to use it as an argument.
type Hex []byte

// MarshalText implements encoding.TextMarshaler.
func (h Hex) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, h), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (h *Hex) UnmarshalText(text []byte) (err error) {
	*h, err = hex.AppendDecode(nil, text)
	return err
}

// JoinPages calls query for each page of a result, and decodes the whole into result. It helps to implement a Ledger.
func JoinPages(result any, query func(contract.Page) (value any, next string, err error)) error {
	items := []any{}
	for page := (contract.Page{Limit: 1000}); ; {
		value, next, err := query(page)
		if err != nil {
			return err
		}
		list, ok := value.([]any)
		if !ok {
			return Decode(value, result)
		}
		items = append(items, list...)
		if next == "" {
			return Decode(items, result)
		}
		if next == page.After {
			return fmt.Errorf("the page after %q does not advance", next)
		}
		page.After = next
	}
}

// signatureLifetime is how long the detached signatures that a Remote makes are valid.
const signatureLifetime = time.Hour

// A Remote is a Ledger on real nodes. It is safe for concurrent use.
type Remote struct {
	Caller    client.Caller
	Cosigners []crypto.Signer  // sign every call, before the call's own cosigners
	Now       func() time.Time // default time.Now
}

// Submit implements Ledger.
func (r *Remote) Submit(ctx context.Context, calls ...Call) ([]client.CallResult, error) {
	signed, err := r.Sign(ctx, calls)
	if err != nil {
		return nil, err
	}
	return r.Caller.CallMany(ctx, signed)
}

// Sign encodes calls and adds their detached signatures.
func (r *Remote) Sign(ctx context.Context, calls []Call) ([]*ledger.Call, error) {
	channel, err := r.Caller.Client.Channel(ctx)
	if err != nil {
		return nil, err
	}
	_, submitter, err := r.Caller.Client.Registry().KeyOwner(ctx, r.Caller.Signer.KeyID())
	if err != nil {
		return nil, err
	}
	now := time.Now
	if r.Now != nil {
		now = r.Now
	}
	signed := make([]*ledger.Call, len(calls))
	for i, c := range calls {
		if signed[i], err = client.NewCall(c.Contract, c.Command, c.Business, c.Arguments); err != nil {
			return nil, err
		}
		for _, key := range slices.Concat(r.Cosigners, c.Cosigners) {
			if signed[i].Signed == nil {
				signed[i].Signed = client.NewTerms(submitter, now().Add(signatureLifetime))
			}
			if err := client.SignCall(signed[i], channel, key); err != nil {
				return nil, err
			}
		}
	}
	return signed, nil
}

// Query implements Ledger.
func (r *Remote) Query(ctx context.Context, name, query string, arguments Args, result any) error {
	return JoinPages(result, func(page contract.Page) (any, string, error) {
		return r.Caller.Client.Contracts().Query(ctx, name, query, arguments, page)
	})
}

// Get implements Ledger.
func (r *Remote) Get(ctx context.Context, name, key string, result any) error {
	v, err := r.Caller.Client.Contracts().Get(ctx, name, key)
	if err != nil {
		return err
	}
	return Decode(v.Value, result)
}
