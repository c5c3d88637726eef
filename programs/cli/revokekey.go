package cli

import (
	"context"
	"iter"
	"sync"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// KeyRevocationResult is one node's answer to a key that revokes itself.
type KeyRevocationResult struct {
	Node string
	client.Reported
	Device string // a note if the device is proved to have moved to another key
	Err    error
}

// Took reports whether the key is now revoked as compromised, according to the node. If the report is Unfinished, some
// of the key's certificates are not.
func (w KeyRevocationResult) Took() bool {
	// AlreadyRevoked implies compromise here.
	return w.Err == nil && (w.Code == reason.Accepted || w.Code == reason.AlreadyRevoked)
}

// describeRekeyed is like [DescribeNewKey], but takes a key id, and looks at the key's unproven records too.
func describeRekeyed(ctx context.Context, c *client.Client, key ledger.Hash, at uint64) string {
	ctx = client.WithAnnounced(ctx) // The records only say where to look.
	get := record.GetterOf(ctx, c)
	records, listErr := record.UnprovenIDs(get, key)
	proven, readErr := record.ReadKey(get, key)
	// The key's own record is skipped only if the node reports that the key has nothing but unproven ones.
	if proven != nil || readErr != nil || listErr != nil || len(records) == 0 {
		records = append([]ledger.Hash{key}, records...)
	}
	for _, id := range records {
		if more := DescribeNewKey(ctx, c, id, at); more != "" {
			return more
		}
	}
	return ""
}

// A KeyRevoker sends a key's revocation to one node, and returns its answer.
type KeyRevoker func(ctx context.Context) KeyRevocationResult

// KeyRevokers returns one KeyRevoker for each node. Without a policy, the answers are not verified.
func (r *Remote) KeyRevokers(of *client.Compromise, key ledger.Hash) (out []KeyRevoker, err error) {
	if r.Policy != "" {
		c, err := r.Client()
		if err != nil {
			return nil, err
		}
		for _, c := range c.Each() {
			out = append(out, func(ctx context.Context) KeyRevocationResult {
				w := KeyRevocationResult{Node: client.RedactURL(c.Nodes().URLs()[0])}
				w.Reported, w.Err = c.RevokeKey(ctx, of)
				if w.Took() {
					w.Device = describeRekeyed(ctx, c, key, w.LogIndex)
				}
				return w
			})
		}
		return out, nil
	}
	if len(r.Nodes) == 0 {
		return nil, Needs(map[string]string{"node": ""})
	}
	if _, err := client.New(client.Config{Nodes: r.Nodes}); err != nil {
		return nil, input.Usage(err)
	}
	for _, node := range r.Nodes {
		out = append(out, func(ctx context.Context) KeyRevocationResult { return r.revokeUnverified(ctx, node, of) })
	}
	return out, nil
}

// revokeUnverified sends the revocation to the channel that the node runs. The finder of a leaked key may not know
// that channel's name.
func (r *Remote) revokeUnverified(ctx context.Context, node string, of *client.Compromise) KeyRevocationResult {
	var name string // The client's default serves if a proxy hides /readyz.
	if h, err := FetchHealth(ctx, outbound.Named(), node, ""); err == nil {
		name = ChannelOf(h.Origin)
	}
	w := KeyRevocationResult{Node: client.RedactURL(node)}
	c, err := client.New(client.Config{Nodes: []string{node}, Channel: name, Wait: r.wait})
	if err != nil {
		w.Err = err
		return w
	}
	w.Reported, w.Err = c.RevokeKey(ctx, of)
	return w
}

// RevokeOnAllNodes runs all revokers concurrently and yields the answers as they arrive. It cancels the remaining ones
// only when the caller stops. The caller must not stop at an unverified answer, because a node that drops the report
// could otherwise cut off a slow one.
func RevokeOnAllNodes(ctx context.Context, revokers []KeyRevoker) iter.Seq[KeyRevocationResult] {
	return func(yield func(KeyRevocationResult) bool) {
		ctx, giveUp := context.WithCancel(ctx)
		defer giveUp()
		results := make(chan KeyRevocationResult)
		gone := make(chan struct{})
		defer close(gone)
		var all sync.WaitGroup
		for _, t := range revokers {
			all.Go(func() {
				select {
				case results <- t(ctx):
				case <-gone: // The caller has stopped iterating.
				}
			})
		}
		go func() {
			all.Wait()
			close(results)
		}()
		for w := range results {
			if !yield(w) {
				return
			}
		}
	}
}
