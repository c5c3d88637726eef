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

// OthersWait is how long to wait for the other nodes after one has accepted a key's revocation. The revocation goes to
// all nodes because that one could be dishonest, but a node that hangs must not block the command.
const OthersWait = 5 * time.Second

// KeyWord is one node's answer to a key that revokes itself.
type KeyWord struct {
	Node    string
	Channel string // set if the node serves several channels
	ledger.Verdict
	Device string // a note if the device is proved to have moved to another key
	Err    error
}

// Took reports whether the key is now revoked as compromised, according to the node.
func (w KeyWord) Took() bool {
	// AlreadyRevoked implies compromise here.
	return w.Err == nil && (w.Code == reason.Accepted || w.Code == reason.AlreadyRevoked)
}

// From returns the node's URL, with the channel if the node serves several.
func (w KeyWord) From() string {
	if w.Channel == "" {
		return w.Node
	}
	return w.Node + " (channel " + w.Channel + ")"
}

// A KeyTeller sends a key's revocation to one node, and calls say with the answer for each channel.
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
		return nil, input.Usage(errors.New("--channel-proof requires --policy"))
	}
	if _, err := client.New(client.Config{Nodes: r.Nodes}); err != nil {
		return nil, input.Usage(err)
	}
	for _, node := range r.Nodes {
		out = append(out, func(ctx context.Context, say func(KeyWord)) { r.revokeOnChannels(ctx, node, of, say) })
	}
	return out, nil
}

// revokeOnChannels sends the revocation to the channel that the flags name, or else to every channel that the node serves.
// The finder of a leaked key may not know on which channel it is published.
func (r *Remote) revokeOnChannels(ctx context.Context, node string, of *client.Compromise, say func(KeyWord)) {
	names := []string{r.Channel}
	if r.Channel == "" {
		if served, err := servedAt(ctx, node); err == nil {
			names = served
		} // Otherwise use the client's default channel. A proxy may hide /healthz.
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

// servedAt returns the channels that a node reports that it serves.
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
		return nil, errors.New("the node does not report its channels")
	}
	return names, nil
}

// AtOnce runs all tellers concurrently and yields the answers as they arrive. It cancels the remaining ones
// [OthersWait] after the first acceptance.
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
					case <-gone: // The caller has stopped iterating.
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
