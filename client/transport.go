package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// maxAnswer limits the size of a response body. It is ample for 1,024 receipts.
const maxAnswer = 32 << 20

// A transport sends requests to a channel's nodes, and chooses which node to ask. It verifies no response.
type transport struct {
	cfg     Config
	members *memberState // its trust policy decides which kind of proofs to ask for
	nodes   *failover.Nodes
	urls    *atomic.Pointer[[]string] // the configured nodes and then the announced ones; forks share it
	doubts  atomic.Int64              // calls that are looking for a better answer than one that failed verification

	// configured has the nodes that the user gave to New. In a derived client, cfg.Nodes may have announced ones.
	configured []string
}

// A request is an HTTP request that any node can answer.
type request struct {
	method, path, contentType string
	body                      []byte
	// takes is how long a healthy node may need, if that is more than a moment.
	takes time.Duration
	// check, if it is set, rejects a response, so that the next node is asked.
	check func([]byte) error
	// attestable is set if a member signs its response on request; see [Client.Attest].
	attestable bool
}

func (t *transport) get(ctx context.Context, path string) ([]byte, error) {
	data, err := t.do(ctx, http.MethodGet, path, "", nil)
	return data, translate(err)
}

func (t *transport) do(ctx context.Context, method, path, contentType string, body []byte) ([]byte, error) {
	return t.ask(ctx, request{method: method, path: path, contentType: contentType, body: body})
}

// post sends a CBOR body that the node answers only when its result is final.
func (t *transport) post(ctx context.Context, path string, body []byte) ([]byte, error) {
	return t.ask(ctx, request{
		method:      http.MethodPost,
		path:        path,
		contentType: "application/cbor",
		body:        body,
		takes:       failover.Long,
	})
}

// ask sends a request to the nodes by the rule of package failover, until one succeeds or rejects it conclusively. It
// tries the next node after a network error, a 5xx or 429 status, or "not found", because a node may be a block behind.
// The next request starts with the node that answered, so that the client reads its own writes. If no
// configured node is running, ask goes on to the announced ones, as far as reachOf allows.
func (t *transport) ask(ctx context.Context, r request) ([]byte, error) {
	var failure, notAllowed error
	count := t.nodes.Count()
	for a := range failover.Ask(ctx, t.nodes,
		t.prepare(ctx, r.takes), func(ctx context.Context, node int) ([]byte, error) {
			return t.send(ctx, t.url(node), r)
		}) {
		if a.Err == nil && r.check != nil {
			a.Err = r.check(a.Value)
		}
		if a.Err == nil {
			// A configured node that had no rival may be stale, so it must not take the other requests back.
			if !errors.Is(notAllowed, errNotConfigured) {
				t.nodes.Prefer(a.Node)
			}
			return a.Value, nil
		}
		if errors.Is(a.Err, ErrNotAllowed) || errors.Is(a.Err, errNotConfigured) {
			notAllowed = a.Err
		}
		failure = moreInformative(failure, a.Err)
		if a.Alone && conclusive(failure) {
			break
		}
	}
	if !notRunning(failure) || ctx.Err() != nil {
		return nil, orNoNode(failure)
	}
	t.useAnnounced()
	if count == len(t.cfg.Nodes) && t.nodes.Count() > count {
		return t.ask(ctx, r)
	}
	return nil, orNoNode(withNotAllowed(failure, notAllowed))
}

// withNotAllowed adds notAllowed to a failure, unless it is nil, because it says how to get another node.
func withNotAllowed(failure, notAllowed error) error {
	if notAllowed == nil || notAllowed == failure {
		return failure
	}
	return fmt.Errorf("%w; %w", failure, notAllowed)
}

// notRunning reports whether the error of a request shows that no node of the channel is running at its URL.
func notRunning(err error) bool {
	code, coded := reason.CodeOf(err)
	return !coded || code == reason.Starting || code == reason.Stopping || code == reason.UnknownChannel
}

// prepare returns the extra time that each node gets for a request that takes a while. Silence says little during such
// a request, so prepare first finds a live node with a cheap one, unless a node has just answered.
func (t *transport) prepare(ctx context.Context, takes time.Duration) time.Duration {
	if t.doubts.Load() > 0 {
		return max(takes, failover.Long)
	}
	if takes > 0 && t.nodes.Count() > 1 && !t.nodes.Alive() {
		for a := range failover.Ask(ctx, t.nodes, 0, func(ctx context.Context, node int) ([]byte, error) {
			return t.send(ctx, t.url(node), request{method: http.MethodGet, path: t.v1("/checkpoint")})
		}) {
			if _, coded := reason.CodeOf(a.Err); a.Err == nil || coded {
				t.nodes.Prefer(a.Node)
				break
			}
		}
	}
	return takes
}

// exchange is the part of send that uses the network.
func (t *transport) exchange(ctx context.Context, node string, r request) ([]byte, error) {
	attested := challenge(ctx, &r)
	req, err := http.NewRequestWithContext(ctx, r.method, node+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	if r.contentType != "" {
		req.Header.Set("Content-Type", r.contentType)
	}
	t.askForProofs(req)
	resp, err := t.cfg.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if attested != nil {
		if err := attested.record(r, resp); err != nil {
			return nil, fmt.Errorf("reading the answer: %w", err)
		}
	}
	if resp.StatusCode != http.StatusOK {
		return nil, rejection{problem.Read(resp)}
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	if err != nil {
		return nil, fmt.Errorf("reading the answer: %w", err)
	} else if len(data) > maxAnswer {
		return nil, errors.New("the answer is too large")
	}
	return data, nil
}

// A rejection is an error that a node sent, as opposed to one that the client found in a response.
type rejection struct{ error }

func (r rejection) Unwrap() error { return r.error }

func rejected(err error) bool {
	_, ok := errors.AsType[rejection](err)
	return ok
}

// conclusive reports whether an error is a conclusive rejection, which any other node would give too.
func conclusive(err error) bool {
	code, ok := reason.CodeOf(err)
	// It may be behind, or have a wrong clock.
	atOneNode := code == reason.NotAReader || code == reason.ReaderCredential
	if !ok || !rejected(err) || atOneNode || code == reason.NotFound || code == reason.UnknownChannel ||
		code == reason.Timeout {
		return false
	}
	status := problem.Status(code)
	return status < 500 && status != http.StatusTooManyRequests
}

// moreInformative returns the error with the higher errorRank, or the later one if they are equal. earlier may be nil.
func moreInformative(earlier, later error) error {
	if earlier != nil && errorRank(earlier) > errorRank(later) {
		return earlier
	}
	return later
}

// errorRank ranks errors. From highest to lowest they are: a conclusive rejection, not found, busy, any other reason
// code, no response, and an unknown channel or a node that the client may not use.
func errorRank(err error) int {
	switch code, ok := reason.CodeOf(err); {
	case errors.Is(err, ErrNotAllowed), errors.Is(err, errNotConfigured):
		return 0
	case !ok:
		return 1
	case conclusive(err):
		return 5
	case code == reason.UnknownChannel:
		return 0
	case code == reason.NotFound:
		return 4
	case code == reason.Busy, code == reason.RateLimited, code == reason.Timeout:
		return 3
	}
	return 2
}

// orNoNode wraps an error in ErrNoNode unless it has a reason code.
func orNoNode(err error) error {
	if _, ok := reason.CodeOf(err); ok {
		return err
	}
	return fmt.Errorf("%w: %w", ErrNoNode, err)
}

// translate wraps a node's error with the matching sentinel error, if there is one.
func translate(err error) error {
	switch code, _ := reason.CodeOf(err); code {
	case reason.NotFound:
		return fmt.Errorf("%w: %w", ledger.ErrNotFound, err)
	case reason.Busy, reason.RateLimited:
		return fmt.Errorf("%w: %w", ledger.ErrBusy, err)
	case reason.Stopping:
		return fmt.Errorf("%w: %w", ledger.ErrStopping, err)
	case reason.Starting: // the node cannot answer yet
		return fmt.Errorf("%w: %w", ErrNoNode, err)
	}
	return err
}

func (t *transport) v1(format string, args ...any) string {
	return "/v1/" + url.PathEscape(t.cfg.Channel) + fmt.Sprintf(format, args...)
}

// askForProofs makes a request ask for the kind of proofs that the trust policy accepts.
func (t *transport) askForProofs(r *http.Request) {
	if trust := t.members.known.Load(); trust != nil && trust.File().PostQuantum() {
		r.Header.Set(wire.HeaderProofs, wire.ProofsPostQuantum)
	}
}

func (t *transport) nextNode() { t.nodes.Prefer(t.nodes.First() + 1) }
