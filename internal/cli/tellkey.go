package cli

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

// OthersWait is how long the other nodes are waited for once one says that it took a revocation. It may lie, so they
// are told too; and one that hangs keeps nobody.
const OthersWait = 5 * time.Second

// KeyWord is what a node says when a key revokes itself.
type KeyWord struct {
	Node    string
	Channel string // when the node serves several
	ledger.Verdict
	Device string // that it goes on with another key, when that is proved
	Err    error
}

func (w KeyWord) Took() bool {
	return w.Err == nil && (w.Code == reason.Accepted || w.Code == reason.AlreadyRevoked) // the key as compromised: nothing less is refused so
}

func (w KeyWord) From() string {
	if w.Channel == "" {
		return w.Node
	}
	return w.Node + " (channel " + w.Channel + ")"
}

// KeyTeller tells one node, and says what that says: once for each channel that is told.
type KeyTeller func(ctx context.Context, say func(KeyWord))

// KeyTellers returns one KeyTeller for each node. Without a policy, the answers are not verified.
func (r *Remote) KeyTellers(of *client.Compromise, key ledger.Hash) (out []KeyTeller, err error) {
	if r.Policy != "" {
		c, err := r.Client()
		if err != nil {
			return nil, err
		}
		nodes, err := c.Apart()
		for i, c := range nodes {
			out = append(out, func(ctx context.Context, say func(KeyWord)) {
				w := KeyWord{Node: r.Nodes[i]}
				if w.Verdict, w.Err = c.RevokeKey(ctx, of); w.Took() {
					w.Device = GoesOn(ctx, c, key, w.Leaf)
				}
				say(w)
			})
		}
		return out, err
	}
	if len(r.Nodes) == 0 {
		return nil, Needs(map[string]string{"node": ""})
	}
	if r.Proof != "" {
		return nil, input.Usage(errors.New("--channel-proof goes with --policy"))
	}
	if _, err := client.New(client.Config{Nodes: r.Nodes}); err != nil {
		return nil, input.Usage(err)
	}
	for _, node := range r.Nodes {
		out = append(out, func(ctx context.Context, say func(KeyWord)) { r.tellChannels(ctx, node, of, say) })
	}
	return out, nil
}

// tellChannels tells a node on each channel that it serves, or on the one that was named: whoever finds a key does not
// know where it is published.
func (r *Remote) tellChannels(ctx context.Context, node string, of *client.Compromise, say func(KeyWord)) {
	names := []string{r.Channel}
	if r.Channel == "" {
		if served, err := servedAt(ctx, node); err == nil {
			names = served
		} // else the client's default: /healthz may be kept from users
	}
	var all sync.WaitGroup
	for _, name := range names {
		all.Go(func() {
			w := KeyWord{Node: node}
			if len(names) > 1 {
				w.Channel = name
			}
			var c *client.Client
			if c, w.Err = client.New(client.Config{Nodes: []string{node}, Channel: name, Wait: r.wait}); w.Err == nil {
				w.Verdict, w.Err = c.RevokeKey(ctx, of)
			}
			say(w)
		})
	}
	all.Wait()
}

// servedAt are the channels that a node tells it serves.
func servedAt(ctx context.Context, node string) ([]string, error) {
	h, err := ToldHealth(ctx, node, "")
	if err != nil {
		return nil, err
	}
	names := []string{ChannelOf(h.Origin)}
	for name := range h.Channels {
		names = append(names, name)
	}
	if slices.Contains(names, "") || len(names) > 1+ledger.MaxChannels {
		return nil, errors.New("it does not tell its channels")
	}
	return names, nil
}

// AtOnce tells all nodes at once and yields what they say, as it comes. othersWait after one took it, the others are
// given up.
func AtOnce(ctx context.Context, tell []KeyTeller) iter.Seq[KeyWord] {
	return func(yield func(KeyWord) bool) {
		ctx, giveUp := context.WithCancel(ctx)
		defer giveUp()
		said, gone := make(chan KeyWord), make(chan struct{})
		defer close(gone)
		var all sync.WaitGroup
		for _, t := range tell {
			all.Go(func() {
				t(ctx, func(w KeyWord) {
					select {
					case said <- w:
					case <-gone: // nobody listens any more
					}
				})
			})
		}
		go func() {
			all.Wait()
			close(said)
		}()
		var rest *time.Timer
		for w := range said {
			if rest == nil && w.Took() {
				rest = time.AfterFunc(OthersWait, giveUp)
				defer rest.Stop()
			}
			if !yield(w) {
				return
			}
		}
	}
}
