package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

// elsewhere asks again, of the next node, while what the one before said does not verify, or is a refusal: no node's
// word is proof of either. Of several nodes, one that lies costs time, and nothing else. When none does better, the
// first answer stands. The same bytes may be submitted to every node.
func elsewhere[T any](c *Client, ask func() (T, error)) (T, error) {
	at := c.last.Load() // others may move on meanwhile
	first, err := ask()
	if err == nil {
		return first, nil
	}
	asked := 1
	for last := err; ; {
		if _, over := errors.AsType[waited](last); over || asked == len(c.cfg.Nodes) || errors.Is(last, ErrNoNode) || errors.Is(last, ledger.ErrBusy) ||
			errors.Is(last, context.Canceled) || errors.Is(last, context.DeadlineExceeded) {
			break // all were asked, or nobody waits any more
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

// NextNode makes the client ask the next node first. It is for a caller that gets true answers, but too slowly.
func (c *Client) NextNode() { c.last.Store((c.last.Load() + 1) % int64(len(c.cfg.Nodes))) }

// newer is elsewhere, and asks the next node as well while what is proved is old: an old state was true once, and a
// node that was cut off, or shows no other, may prove it for ever. When all are old, the newest of them stands.
func newer[T any](c *Client, asOf func(T) time.Time, ask func() (T, error)) (T, error) {
	var old []T
	v, err := elsewhere(c, func() (T, error) {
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

// Channel returns the channel id, proved: it is the hash of the transaction in leaf 0 of the cosigned log. Without
// the proof, a node could have a transaction signed for another channel.
func (c *Client) Channel(ctx context.Context) (ledger.Hash, error) {
	return elsewhere(c, func() (ledger.Hash, error) { return c.channel(ctx) })
}

// Find looks a certificate up and proves that it was published. ledger.ErrNotFound is told, not proved.
func (c *Client) Find(ctx context.Context, der []byte) (*Found, error) {
	return elsewhere(c, func() (*Found, error) { return c.find(ctx, der) })
}

// Receipts fetches and verifies many receipts at once: of certificate ders[i] at leaves[i].
func (c *Client) Receipts(ctx context.Context, leaves []uint64, ders [][]byte) ([]*Found, error) {
	return elsewhere(c, func() ([]*Found, error) { return c.receipts(ctx, leaves, ders) })
}
