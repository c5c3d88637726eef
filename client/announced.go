package client

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/ledger"
)

// This file decides what a client takes from a node that a member has announced. The user has not chosen that node, so
// it must not be able to grant access, or to decide what somebody signs, with an answer that has no proof.

// A reach says which answers to a request may come from an announced node.
type reach int

const (
	noAnswer    reach = iota // The request goes only to configured nodes.
	onlySuccess              // A result has a proof, but "not found" has none and could grant access.
	anyAnswer                // A result is verified or grants nothing, so the node can only hide something.
)

// announcedRoutes lists the requests that may go to an announced node, as patterns for path.Match. Every other request
// stays with the configured nodes, unless its caller uses [WithAnnounced].
var announcedRoutes = map[string]reach{
	"/v1/*/certificates":          anyAnswer,
	"/v1/*/checkpoint":            anyAnswer,
	"/v1/*/contracts/*/history":   onlySuccess,
	"/v1/*/contracts/*/value":     onlySuccess,
	"/v1/*/delegations":           anyAnswer,
	"/v1/*/devices":               anyAnswer,
	"/v1/*/epoch":                 anyAnswer,
	"/v1/*/events":                anyAnswer,
	"/v1/*/handovers/*":           anyAnswer,
	"/v1/*/history/*":             anyAnswer,
	"/v1/*/history/certificate/*": anyAnswer,
	"/v1/*/keys":                  anyAnswer,
	"/v1/*/peers":                 anyAnswer,
	"/v1/*/proposals":             anyAnswer,
	"/v1/*/proposals/*":           anyAnswer,
	"/v1/*/receipts":              anyAnswer,
	"/v1/*/receipts/*":            anyAnswer,
	"/v1/*/status":                anyAnswer,
	"/v1/*/status/*":              anyAnswer,
	"/v1/*/transactions":          anyAnswer,
}

// errNotConfigured takes the place of an answer that the client does not accept from an announced node.
var errNotConfigured = errors.New("this answer has no proof, so only a configured node may give it; add a running node that you trust to --node, the context or the configuration")

type announcedKey struct{}

// WithAnnounced returns a context in which every request may fail over to the nodes that the members have announced.
// Without it, state records, contract queries and dry runs come only from Config.Nodes.
//
// Use it for one call, and only if a false answer can neither grant access nor change what somebody signs. That is so
// if the caller verifies the answer, only displays it, or predicts a check that the ledger makes anyway.
func WithAnnounced(ctx context.Context) context.Context {
	return context.WithValue(ctx, announcedKey{}, true)
}

// reachOf returns which answers to r may come from an announced node.
func reachOf(ctx context.Context, r request) reach {
	if ctx.Value(announcedKey{}) != nil {
		return anyAnswer
	}
	route, _, _ := strings.Cut(r.path, "?")
	for pattern, allowed := range announcedRoutes {
		if matches, _ := path.Match(pattern, route); matches { // The patterns are valid.
			return allowed
		}
	}
	return noAnswer
}

// isConfigured reports whether the user has chosen the node with a base URL.
func (t *transport) isConfigured(node string) bool { return slices.Contains(t.configured, node) }

// send sends a request to one node, unless the client would not accept that node's answer.
func (t *transport) send(ctx context.Context, node string, r request) ([]byte, error) {
	configured := t.isConfigured(node)
	announcedInUse := t.nodes.Count() > len(t.cfg.Nodes)
	if configured && !announcedInUse {
		return t.exchange(ctx, node, r)
	}
	allowed := reachOf(ctx, r)
	if configured {
		if allowed != anyAnswer { // The node has failed before, and no other node's answer will end the wait.
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, 2*failover.Long)
			defer cancel()
		}
		return t.exchange(ctx, node, r)
	}
	if allowed == noAnswer {
		return nil, errNotConfigured
	}
	data, err := t.exchange(ctx, node, r)
	if allowed == onlySuccess && rejected(err) && !errors.Is(translate(err), ledger.ErrBusy) {
		return nil, errNotConfigured
	}
	return data, err
}
