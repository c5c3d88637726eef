package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// withFailover calls ask again with the next node while it fails, because one node's rejection or invalid proof is not
// conclusive. A dishonest node therefore costs only time. If every node fails, it returns the first result.
// Submitting the same bytes to several nodes is safe.
func withFailover[T any](c *Client, ask func() (T, error)) (T, error) {
	at := c.transport.nodes.First() // concurrent calls may change it
	first, err := ask()
	if err == nil {
		return first, nil
	}
	asked := 1
	doubting := false
	for last := err; ; {
		_, over := errors.AsType[retriesExhausted](last)
		if over || asked >= c.transport.nodes.Count() || errors.Is(last, ErrNoNode) ||
			errors.Is(last, ledger.ErrBusy) || errors.Is(last, context.Canceled) ||
			errors.Is(last, context.DeadlineExceeded) {
			break // every node was tried, or the wait has ended
		}
		// A node that sends false answers quickly must not win every race against slower, honest ones.
		if !doubting && !rejected(last) && !errors.Is(last, ledger.ErrNotFound) {
			doubting = true
			c.transport.doubts.Add(1)
			defer c.transport.doubts.Add(-1)
		}
		c.transport.nodes.Prefer(at + asked)
		var v T
		v, last = ask()
		if last == nil {
			return v, nil
		}
		asked++
	}
	return first, err
}

// fork returns a client that starts at the same node, and chooses its nodes separately from then on.
func (c *Client) fork() *Client {
	return &Client{cfg: c.cfg, memberState: c.memberState, maxListing: c.maxListing, minSize: c.minSize,
		transport: &transport{cfg: c.cfg, members: c.memberState, nodes: c.transport.nodes.Fork(),
			urls: c.transport.urls, configured: c.transport.configured}}
}

// Sources returns a client that starts at each of the nodes. The first is c. Ask them in turn for something that a node
// could leave out unnoticed, such as a list's item. Fewer would not do, because any number of URLs may belong to one
// dishonest member, or to replicas.
func (c *Client) Sources() []*Client {
	sources := []*Client{c}
	for len(sources) < c.transport.nodes.Count() {
		next := sources[len(sources)-1].fork()
		next.transport.nextNode()
		sources = append(sources, next)
	}
	return sources
}

// Each returns a client for each node in use, which asks no other node, so that a slow node cannot delay requests to
// the others. The clients share this client's trust policy and known member sets.
func (c *Client) Each() (clients []*Client) {
	for _, node := range c.Nodes().URLs() {
		clients = append(clients, c.with(node))
	}
	return clients
}

// withFreshest is like withFailover, but also moves on if a result is old; see Config.MaxAge. A partitioned or
// dishonest node can serve a valid old proof forever. If all results are too old, it returns the newest.
func withFreshest[T any](c *Client, asOf func(T) time.Time, ask func() (T, error)) (T, error) {
	var old []T
	v, err := withFailover(c, func() (T, error) {
		v, err := ask()
		if err != nil {
			return v, err
		}
		now := c.cfg.Now()
		if age := now.Sub(asOf(v)); c.transport.nodes.Behind(asOf(v), now) || c.cfg.MaxAge > 0 && age > c.cfg.MaxAge {
			old = append(old, v)
			err = reason.New(reason.Stale, "as of %s ago", age.Round(time.Second))
		}
		return v, err
	})
	if err != nil && len(old) > 0 {
		return slices.MaxFunc(old, func(a, b T) int { return asOf(a).Compare(asOf(b)) }), nil
	}
	return v, err
}

// Channel returns the verified channel id, which is the id of the transaction at log index 0. Without verification, a
// node could make the client sign a transaction for another channel.
func (c *Client) Channel(ctx context.Context) (ledger.Hash, error) {
	return withFailover(c, func() (ledger.Hash, error) { return fetchChannelID(ctx, c) })
}

// Find looks up a DER certificate and verifies its receipt. It does not check the certificate's status; use
// [Client.VerifiedStatus] for that. It returns [ledger.ErrNotFound], unverified, if the certificate is not published.
// [Client.Lookup] has several members confirm that.
func (c *Client) Find(ctx context.Context, der []byte) (*Found, error) {
	return withFailover(c, func() (*Found, error) { return findCertificate(ctx, c, der) })
}

// Receipts fetches and verifies up to 1,024 receipts. The DER certificate ders[i] must be at the log
// index indexes[i]. The results are in the same order.
func (c *Client) Receipts(ctx context.Context, indexes []uint64, ders [][]byte) ([]*Found, error) {
	return withFailover(c, func() ([]*Found, error) { return manyReceipts(ctx, c, indexes, ders) })
}
