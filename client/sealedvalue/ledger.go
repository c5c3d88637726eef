package sealedvalue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

// A Ledger is one organisation's access to the contract. Remote implements it on real nodes.
type Ledger interface {
	// Channel returns the id of the channel.
	Channel(ctx context.Context) (ledger.Hash, error)
	// Organisation returns the short name of the organisation that submits the calls.
	Organisation(ctx context.Context) (string, error)
	// Get returns the verified value of one of the contract's keys. Its error wraps ledger.ErrNotFound if there is
	// none.
	Get(ctx context.Context, key string) (any, error)
	// Call calls a command once for each set of arguments, in order, and returns the first refusal.
	Call(ctx context.Context, command string, arguments ...map[string]any) error
}

// Remote returns a Ledger on real nodes. The caller needs a Signer only to rotate keys and to seal values.
func Remote(caller *client.Caller) Ledger { return remote{caller} }

type remote struct{ caller *client.Caller }

func (r remote) Channel(ctx context.Context) (ledger.Hash, error) {
	return r.caller.Client.Channel(ctx)
}

func (r remote) Organisation(ctx context.Context) (string, error) {
	_, name, err := r.caller.Client.Registry().KeyOwner(ctx, r.caller.Signer.KeyID())
	return name, err
}

func (r remote) Get(ctx context.Context, key string) (any, error) {
	v, err := r.caller.Client.Contracts().Get(ctx, Contract, key)
	if err != nil {
		return nil, err
	}
	return v.Value, nil
}

func (r remote) Call(ctx context.Context, command string, arguments ...map[string]any) (err error) {
	calls := make([]*ledger.Call, len(arguments))
	for i := range calls {
		if calls[i], err = client.NewCall(Contract, command, "", arguments[i]); err != nil {
			return err
		}
	}
	results, err := r.caller.CallMany(ctx, calls)
	// After an error, results has the calls before it. A refusal among them is the first failure.
	for _, result := range results {
		if result.Err() != nil {
			return result.Err()
		}
	}
	return err
}

// get stores the value of one of the contract's keys in result, by way of JSON.
func get(ctx context.Context, l Ledger, key string, result any) error {
	value, err := l.Get(ctx, key)
	if err != nil {
		return err
	}
	text, err := contract.ValueToJSON(value)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// publicKey returns a key that an organisation has published.
func publicKey(ctx context.Context, l Ledger, r Recipient) ([]byte, error) {
	value, err := l.Get(ctx, fmt.Sprintf("key/%s/%x", r.Organisation, r.Key[:]))
	if err != nil {
		return nil, fmt.Errorf("reading the encryption key of %s: %w", r.Organisation, err)
	}
	record, _ := value.(map[string]any)
	public, _ := record["public"].([]byte)
	return public, nil
}

// newEnvelope returns an envelope without a ciphertext.
func newEnvelope(ctx context.Context, l Ledger, h Header) (_ *envelope, err error) {
	e := &envelope{Header: h, publicKeys: make([][]byte, len(h.Recipients))}
	for i, r := range h.Recipients {
		if e.publicKeys[i], err = publicKey(ctx, l, r); err != nil {
			return nil, err
		}
	}
	e.channel, err = l.Channel(ctx)
	return e, err
}

// fetch reads a delivered value.
func fetch(ctx context.Context, l Ledger, ref Ref) (*envelope, error) {
	var h Header
	err := get(ctx, l, "value/"+ref.String(), &h)
	if err != nil && !errors.Is(err, ledger.ErrNotFound) {
		return nil, fmt.Errorf("reading the sealed value %s: %w", ref, err)
	}
	if err != nil || h.Delivered == 0 {
		return nil, reason.New(reason.NotFound, "the sealed value %s has not been delivered", ref)
	}
	e, err := newEnvelope(ctx, l, h)
	if err != nil {
		return nil, err
	}
	for i := range h.Parts {
		value, err := l.Get(ctx, fmt.Sprintf("part/%s/%d", ref, i))
		if err != nil {
			return nil, fmt.Errorf("reading the sealed value %s: %w", ref, err)
		}
		part, _ := value.([]byte)
		e.ciphertext = append(e.ciphertext, part...)
	}
	return e, nil
}

// store submits an envelope in parts.
func (e *envelope) store(ctx context.Context, l Ledger) error {
	const partSize = 10 << 10 // leaves room for the header in contract.MaxArguments
	var recipients []any
	for _, r := range e.Recipients {
		recipients = append(recipients, map[string]any{"organisation": r.Organisation, "key": r.Key[:]})
	}
	calls := make([]map[string]any, (len(e.ciphertext)+partSize-1)/partSize)
	for i := range calls {
		calls[i] = map[string]any{"commitment": e.Commitment[:], "context": e.Context, "recipients": recipients,
			"parts": len(calls), "index": i, "data": e.ciphertext[i*partSize : min((i+1)*partSize, len(e.ciphertext))]}
	}
	return l.Call(ctx, "store", calls...)
}
