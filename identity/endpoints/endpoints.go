// Package endpoints holds the standard contract in which an organisation publishes its service URLs and the public keys
// that verify its tokens. The organisation's DID document lists them; see docs/reference/did-method.md.
package endpoints

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// Name is the name under which the contract is deployed. Its keys are the short names of organisations.
const Name = "endpoints"

// A Record is what one organisation has published: at most 16 services and 8 keys, each sorted by id. Services and keys
// share one space of ids, which have 1 to 64 letters, digits, "-", "_" or ".".
type Record struct {
	Services []Service `json:"services,omitempty"`
	Keys     []Key     `json:"keys,omitempty"`
}

// A Service is an http or https URL at which an organisation offers something.
type Service struct {
	ID   string `json:"id"`
	Type string `json:"type"`
	URL  string `json:"url"`
}

// A Key has the members of a public JWK (RFC 7517), which include "kid". The contract checks only their form.
type Key map[string]string

// NewKey converts a JWK that has a key id. It leaves out the private part and any certificates.
func NewKey(jwk jose.JSONWebKey) (Key, error) {
	public := jose.JSONWebKey{Key: jwk.Public().Key, KeyID: jwk.KeyID, Algorithm: jwk.Algorithm, Use: jwk.Use}
	var key Key
	if err := convert(public, &key); err != nil {
		return nil, fmt.Errorf("encoding key %q: %w", jwk.KeyID, err)
	}
	return key, nil
}

// KeySet returns the record's keys, without any that is not a valid public key.
func (r *Record) KeySet() (set jose.JSONWebKeySet) {
	for _, key := range r.Keys {
		var jwk jose.JSONWebKey
		if convert(key, &jwk) == nil && jwk.IsPublic() && jwk.Valid() {
			set.Keys = append(set.Keys, jwk)
		}
	}
	return set
}

// Service returns the URL of the service with this id, or "".
func (r *Record) Service(id string) string {
	for _, s := range r.Services {
		if s.ID == id {
			return s.URL
		}
	}
	return ""
}

// Update adds or replaces the services and keys in r for the caller's organisation, and removes those with the given
// ids. The organisation's other services and keys stay. An update that changes nothing writes nothing.
func Update(ctx context.Context, caller *client.Caller, r Record, remove ...string) error {
	var arguments map[string]any
	if err := convert(r, &arguments); err != nil {
		return err
	}
	arguments["remove"] = remove
	call, err := client.NewCall(Name, "update", "", arguments)
	if err != nil {
		return fmt.Errorf("updating endpoints: %w", err)
	}
	if _, err := caller.Call(ctx, call); err != nil {
		return fmt.Errorf("updating endpoints: %w", err)
	}
	return nil
}

// Get returns an organisation's record, verified as current by [client.Contracts.Get]. The error wraps
// ledger.ErrNotFound if there is none. Unlike DID resolution, Get also returns the record of a suspended or ended
// organisation.
func Get(ctx context.Context, c *client.Client, organisation string) (*Record, error) {
	v, err := c.Contracts().Get(ctx, Name, organisation)
	if err != nil {
		return nil, fmt.Errorf("reading the endpoints of %s: %w", organisation, err)
	}
	return recordOf(v.Value)
}

// Decode decodes a value that the contract has stored.
func Decode(stored []byte) (*Record, error) {
	v, err := contract.DecodeValue(stored)
	if err != nil {
		return nil, fmt.Errorf("decoding endpoints: %w", err)
	}
	return recordOf(v)
}

func recordOf(value any) (*Record, error) {
	r := new(Record)
	if err := convert(value, r); err != nil {
		return nil, fmt.Errorf("decoding endpoints: %w", err)
	}
	return r, nil
}

// convert copies a value into one of another type with the same JSON form.
func convert(from, to any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, to)
}
