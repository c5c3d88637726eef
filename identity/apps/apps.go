// Package apps is the standard contract in which operators register the apps that people sign in to, and its client.
package apps

import (
	"context"
	"fmt"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Contract is the name under which the contract is deployed.
const Contract = "apps"

// work is the work limit of a call. It is enough for the longest id, name and origin.
const work = 40_000

// idDigits is the number of random hexadecimal digits in a client id. With the longest name, an id has 63 bytes.
const idDigits = 30

// NewID returns a new client id for an operator's app. Only that operator can register it.
func NewID(operator string) string { return operator + "_" + login.NewID()[:idDigits] }

// ValidID reports whether id has the form that NewID returns.
func ValidID(id string) bool {
	operator, digits, _ := strings.Cut(id, "_")
	return ledger.ValidName(operator) && len(digits) == idDigits && strings.Trim(digits, "0123456789abcdef") == ""
}

// Kinds of apps. Browser and native apps are public clients (RFC 6749, section 2.1): they have no credentials.
const (
	Server  = "server"  // runs on a server, and has a secret or keys
	Browser = "browser" // runs in a web page
	Native  = "native"  // runs on a phone or a desktop (RFC 8252)
)

// An App is the public registration of an OAuth client. Only its name and its number of rotations can change.
type App struct {
	ID     string `json:"id"`     // the client id: the operator's name and _, in at most 64 letters, digits, - and _
	Name   string `json:"name"`   // one line of at most 100 bytes
	Origin string `json:"origin"` // https://host[:port], or http:// on localhost or 127.0.0.1
	Kind   string `json:"kind"`   // Server, Browser or Native
	// the host from which subject identifiers derive (OpenID Connect Core, section 8.1)
	Sector   string `json:"sector"`
	Operator string `json:"operator"` // the operator that registered it; Register ignores this field
	// Rotations counts the replacements of the app's credentials, so that its operator notices outdated ones in a
	// restored database. Register ignores this field.
	Rotations int64 `json:"rotations"`
}

// Register registers an app for the calling operator, or changes its name.
func Register(ctx context.Context, l registry.Ledger, app App) error {
	return registry.One(l.Call(ctx, registry.Call{
		Contract: Contract,
		Command:  "register",
		Work:     work,
		Arguments: map[string]any{
			"id":     app.ID,
			"name":   app.Name,
			"origin": app.Origin,
			"kind":   app.Kind,
			"sector": app.Sector,
		},
	}))
}

// Rotate raises App.Rotations for one of the calling operator's apps.
func Rotate(ctx context.Context, l registry.Ledger, id string, rotations int64) error {
	return registry.One(l.Call(ctx, registry.Call{Contract: Contract, Command: "rotate", Work: work,
		Arguments: map[string]any{"id": id, "rotations": rotations}}))
}

// Remove removes one of the calling operator's apps.
func Remove(ctx context.Context, l registry.Ledger, id string) error {
	return registry.One(l.Call(ctx, registry.Call{
		Contract:  Contract,
		Command:   "remove",
		Work:      work,
		Arguments: map[string]any{"id": id},
	}))
}

// Lookup returns any operator's app from the verified local copy, or reason.UnknownApp.
func Lookup(l registry.Ledger, id string) (*App, error) {
	app, removed, err := Find(l, id)
	if err != nil {
		return nil, err
	}
	if removed {
		return nil, reason.New(reason.UnknownApp, "%s was removed", id)
	}
	return app, nil
}

// Find is like Lookup, but also returns an app that was removed.
func Find(l registry.Ledger, id string) (app *App, removed bool, err error) {
	value, err := l.Get(Contract, "app/"+id)
	if err != nil {
		return nil, false, err
	}
	if value == nil {
		return nil, false, reason.New(reason.UnknownApp, "%.64q", id)
	}
	var entry struct {
		App
		Removed bool `json:"removed"`
	}
	if err := cbor.Unmarshal(value, &entry); err != nil {
		return nil, false, fmt.Errorf("decoding app %s: %w", id, err)
	}
	return &entry.App, entry.Removed, nil
}
