// Package apps is the standard contract in which operators register the apps that people sign in to, and its client.
package apps

import (
	"context"
	_ "embed"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
)

// Contract is the name under which the contract is deployed.
const Contract = "apps"

// Source is the contract's Starlark source.
//
//go:embed apps.star
var Source string

// work is the work limit of a call. It is enough for the longest id, name and origin.
const work = 20_000

// An App is the public registration of an OAuth client.
type App struct {
	ID       string `json:"id"`       // the client id: 1 to 64 letters, digits, - and _
	Name     string `json:"name"`     // one line of at most 100 bytes
	Origin   string `json:"origin"`   // https://host[:port], or http:// on localhost or 127.0.0.1
	Operator string `json:"operator"` // the operator that registered it; Register ignores this field
}

// Register registers an app for the calling operator, or changes its name and origin.
func Register(ctx context.Context, l registry.Ledger, app App) error {
	return registry.One(l.Call(ctx, registry.Call{Contract: Contract, Command: "register", Work: work,
		Arguments: map[string]any{"id": app.ID, "name": app.Name, "origin": app.Origin}}))
}

// Remove removes one of the calling operator's apps.
func Remove(ctx context.Context, l registry.Ledger, id string) error {
	return registry.One(l.Call(ctx, registry.Call{Contract: Contract, Command: "remove", Work: work, Arguments: map[string]any{"id": id}}))
}

// Lookup returns any operator's app from the verified local copy, or reason.UnknownApp.
func Lookup(l registry.Ledger, id string) (*App, error) {
	value, err := l.Get(Contract, "app/"+id)
	if err != nil {
		return nil, err
	}
	var entry struct {
		App
		Removed bool `json:"removed"`
	}
	if value != nil {
		if err := cbor.Unmarshal(value, &entry); err != nil {
			return nil, fmt.Errorf("decoding app %s: %w", id, err)
		}
	}
	if value == nil || entry.Removed {
		return nil, reason.New(reason.UnknownApp, "%.64q", id)
	}
	return &entry.App, nil
}
