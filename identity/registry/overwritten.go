package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// Overwritten implements Ledger.
func (c *Connection) Overwritten(ctx context.Context, contract, key string) ([]json.RawMessage, error) {
	current, _, err := c.get(contract, key)
	if err != nil {
		return nil, err
	}
	thefts, err := c.thefts(ctx)
	if err != nil {
		return nil, fmt.Errorf("reading the bulk revocations: %w", err)
	}
	var values []json.RawMessage
	first := true
	for e, err := range c.cfg.Client.Contracts().KeyHistory(ctx, contract, key) {
		if err != nil {
			return nil, fmt.Errorf("reading the history of %s: %w", key, err)
		}
		if first && e.LogIndex != current {
			return nil, reason.New(reason.RegistryStale, "the node has another value of %s; try again", key)
		}
		if !first {
			values = append(values, e.Write.Value)
		}
		first = false
		if !slices.ContainsFunc(thefts, func(r record.BulkRevocation) bool { return r.Covers(e.LogIndex) }) {
			break
		}
	}
	return values, nil
}

// thefts returns the verified bulk revocations of the operator and of its service keys.
func (c *Connection) thefts(ctx context.Context) ([]record.BulkRevocation, error) {
	registered := c.cfg.Client.Registry()
	own, err := registered.Organisation(ctx, c.cfg.Operator)
	if err != nil {
		return nil, err
	}
	organisations, err := registered.Organisations(ctx)
	if err != nil {
		return nil, err
	}
	keys, err := registered.LineKeys(ctx)
	if err != nil {
		return nil, err
	}
	var list []record.BulkRevocation
	for _, o := range organisations {
		if o.ID == own.ID {
			list = append(list, o.BulkRevocations...)
		}
	}
	for _, k := range keys {
		if k.Owner == own.ID && k.Line.Rights&ledger.RightCall != 0 {
			list = append(list, k.BulkRevocations...)
		}
	}
	return list, nil
}
