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
	at := c.last.Load() // concurrent calls may change c.last
	first, err := ask()
	if err == nil {
		return first, nil
	}
	asked := 1
	for last := err; ; {
		if _, over := errors.AsType[retriesExhausted](last); over || asked == len(c.cfg.Nodes) || errors.Is(last, ErrNoNode) || errors.Is(last, ledger.ErrBusy) ||
			errors.Is(last, context.Canceled) || errors.Is(last, context.DeadlineExceeded) {
			break // every node was tried, or the wait has ended
		}
		c.last.Store((at + int64(asked)) % int64(len(c.cfg.Nodes)))
		var v T
		if v, last = ask(); last == nil {
			return v, nil
		}
		asked++
	}
	return first, err
}

// NextNode makes the client start with the next node. Use it if the current node answers correctly but too slowly.
func (c *Client) NextNode() { c.last.Store((c.last.Load() + 1) % int64(len(c.cfg.Nodes))) }

// fork returns a client that starts at the same node, and chooses its nodes separately from then on.
func (c *Client) fork() *Client {
	out := &Client{cfg: c.cfg, memberState: c.memberState, maxListing: c.maxListing, minSize: c.minSize}
	out.last.Store(c.last.Load())
	return out
}

// withFreshest is like withFailover, but also moves on if a result is older than Config.MaxAge. A partitioned or
// dishonest node can serve a valid old proof forever. If all results are too old, it returns the newest.
func withFreshest[T any](c *Client, asOf func(T) time.Time, ask func() (T, error)) (T, error) {
	var old []T
	v, err := withFailover(c, func() (T, error) {
		v, err := ask()
		if err != nil || c.cfg.MaxAge == 0 {
			return v, err
		}
		if age := c.cfg.Now().Sub(asOf(v)); age > c.cfg.MaxAge {
			old, err = append(old, v), reason.New(reason.Stale, "as of %s ago", age.Round(time.Second))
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
	return withFailover(c, func() (ledger.Hash, error) { return c.channel(ctx) })
}

// Find looks up a DER certificate and verifies its receipt. It does not check the certificate's status; use
// [Client.Standing] for that. It returns [ledger.ErrNotFound], unverified, if the certificate is not published.
// [Client.Lookup] has several members confirm that.
func (c *Client) Find(ctx context.Context, der []byte) (*Found, error) {
	return withFailover(c, func() (*Found, error) { return c.find(ctx, der) })
}

// Receipts fetches and verifies up to 1,024 receipts in one request. The DER certificate ders[i] must be at the log
// index leaves[i]. The results are in the same order.
func (c *Client) Receipts(ctx context.Context, leaves []uint64, ders [][]byte) ([]*Found, error) {
	return withFailover(c, func() ([]*Found, error) { return c.receipts(ctx, leaves, ders) })
}
