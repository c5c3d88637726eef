package disclosure

// This file has the steps that an operator's service takes.

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"filippo.io/age"

	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// work covers a command that reads the largest number of roles that a key can have.
const work = 100_000

// Lookup returns a request from the verified local copy, or reason.UnknownDisclosure. Its approvals are only those that
// have been confirmed.
func Lookup(ctx context.Context, l registry.Ledger, id string) (*Request, error) {
	if !login.ValidID(id) {
		return nil, reason.New(reason.UnknownDisclosure, "")
	}
	value, err := l.Get(Contract, requestPrefix+id)
	if err != nil {
		return nil, err
	}
	if value == nil && l.Refresh(ctx) == nil { // It may have been filed a moment ago.
		value, err = l.Get(Contract, requestPrefix+id)
		if err != nil {
			return nil, err
		}
	}
	if value == nil {
		return nil, reason.New(reason.UnknownDisclosure, "")
	}
	return decodeRequest(value)
}

// Confirm succeeds only if the calling operator's admins have approved a request, and records that on the ledger. It
// fails with reason.DisclosureNotApproved or reason.DisclosureExpired.
func Confirm(ctx context.Context, l registry.Ledger, r *Request, now time.Time) error {
	if now.Unix() >= r.Expires {
		return reason.New(reason.DisclosureExpired, "")
	}
	if slices.Contains(r.Approvals, l.Operator()) {
		return nil
	}
	return call(ctx, l, "confirm", map[string]any{"id": r.ID})
}

// Refer records the home operator and a commitment to the person, as the app's operator.
func Refer(ctx context.Context, l registry.Ledger, r *Request, home string, f Referral) error {
	if r.Home == home && r.Names(f) {
		return nil
	}
	return call(ctx, l, "refer", map[string]any{"id": r.ID, "home": home, "person": f.commitment()})
}

// Disclose encrypts a result to the regulator, as the home operator. It returns the answer only after the ledger has
// accepted its hash, which requires both approvals.
func Disclose(ctx context.Context, l registry.Ledger, r *Request, result Result) (Answer, error) {
	//lint:ignore SA1019 A request names an X25519 key. docs/concepts/post-quantum.md states the risk.
	recipient, err := age.ParseX25519Recipient(r.Recipient)
	if err != nil {
		return Answer{}, reason.New(reason.DisclosureMismatch, "the request's recipient is not an age public key")
	}
	var encrypted bytes.Buffer
	w, err := age.Encrypt(&encrypted, recipient)
	if err != nil {
		return Answer{}, fmt.Errorf("encrypting the result: %w", err)
	}
	if err := json.NewEncoder(w).Encode(result); err != nil {
		return Answer{}, fmt.Errorf("encrypting the result: %w", err)
	}
	if err := w.Close(); err != nil {
		return Answer{}, fmt.Errorf("encrypting the result: %w", err)
	}
	if err := call(ctx, l, "disclose", map[string]any{"id": r.ID, "digest": digest(encrypted.Bytes())}); err != nil {
		return Answer{}, err
	}
	return Answer{encrypted.Bytes()}, nil
}

// call runs a command and translates the contract's refusals.
func call(ctx context.Context, l registry.Ledger, command string, arguments map[string]any) error {
	err := registry.One(l.Call(ctx, registry.Call{
		Contract:  Contract,
		Command:   command,
		Arguments: arguments,
		Work:      work,
	}))
	switch {
	case registry.Refused(err, refusedNotApproved):
		return reason.New(reason.DisclosureNotApproved,
			"the admins of %s must run: quorate audit disclosure approve %s",
			l.Operator(), arguments["id"])
	case registry.Refused(err, refusedExpired):
		return reason.New(reason.DisclosureExpired, "a request also ends with the key that filed it")
	case registry.Refused(err, refusedOtherPerson):
		return reason.New(reason.DisclosureMismatch, "")
	}
	return err
}
