package client

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// PeerAddresses returns the addresses, as host:port by member name, at which the current members listen for each other.
// They come from [Nodes.Announcements].
func (c *Client) PeerAddresses(ctx context.Context) (map[string]string, error) {
	set, _, err := c.Members().Current(ctx)
	if err != nil {
		return nil, err
	}
	list, err := c.Nodes().Announcements(ctx, set, nil)
	if err != nil {
		return nil, err
	}
	addresses := map[string]string{}
	for _, a := range list {
		addresses[a.Member] = a.Address
	}
	return addresses, nil
}

// Announcements returns the newest announcement of each member of set, sorted by member. Each is verified: the member
// signed it for this channel with its TLS key in set. A member without a valid one is missing from the result.
//
// A node can omit an announcement or replay an old one. So the client asks every node in use, and also considers known,
// which is an earlier result. After an error, the result has what is left of known. The error wraps
// [ledger.ErrNotFound] if all nodes are replicas.
func (ns Nodes) Announcements(
	ctx context.Context, set *ledger.MemberSet, known []ledger.Announcement,
) ([]ledger.Announcement, error) {
	channel, err := ns.c.Channel(ctx)
	if err != nil {
		return known, err
	}
	all := slices.Clone(known)
	answered := false
	for _, source := range ns.c.Sources() {
		var peers wire.Peers
		peers, err = source.fetchPeers(ctx)
		answered = answered || err == nil
		for _, a := range peers.Announcements {
			all = append(all, ledger.Announcement{Member: a.Member, Address: a.Address, URL: a.URL, Time: a.Time,
				Signature: a.Signature})
		}
	}
	if answered {
		err = nil
	}
	return newestAnnouncements(all, channel, set, ledger.MillisOf(ns.c.cfg.Now())), err
}

// newestAnnouncements returns each member's newest valid announcement, sorted by member. It skips the others, because
// an honest node keeps an announcement by a retired key until the member replaces it.
func newestAnnouncements(
	all []ledger.Announcement, channel ledger.Hash, set *ledger.MemberSet, now ledger.Millis,
) []ledger.Announcement {
	newest := map[string]ledger.Announcement{}
	for _, a := range all {
		row := set.ByName(a.Member)
		if row != nil && a.Time > newest[a.Member].Time && !a.Postdated(now) && a.Check() == nil &&
			a.VerifiedBy(channel, row.Keys[ledger.KeyTLS]) {
			newest[a.Member] = a
		}
	}
	return slices.SortedFunc(maps.Values(newest), func(a, b ledger.Announcement) int {
		return strings.Compare(a.Member, b.Member)
	})
}

// Changed reports whether a node shows other URLs than the announcements in known have. It sends one request and
// verifies nothing, so it only says when [Nodes.Announcements] is worth calling.
func (ns Nodes) Changed(ctx context.Context, known []ledger.Announcement) bool {
	peers, err := ns.c.fetchPeers(ctx)
	if err != nil {
		return false
	}
	reported := slices.DeleteFunc(peers.Announcements, func(a wire.Announcement) bool { return a.URL == "" })
	known = slices.DeleteFunc(slices.Clone(known), func(a ledger.Announcement) bool { return a.URL == "" })
	return !slices.EqualFunc(reported, known, func(a wire.Announcement, b ledger.Announcement) bool {
		return a.URL == b.URL
	})
}

// Reachability returns the members that a member's node cannot reach, and how many more may fail. The result is
// unverified. The error wraps [ledger.ErrNotFound] if all nodes are replicas.
func (c *Client) Reachability(ctx context.Context) (wire.Reachability, error) {
	peers, err := c.fetchPeers(ctx)
	return peers.Reachability, err
}

// fetchPeers fetches a node's report on its peers, and checks its size and the names in it. It does not change which
// node the client prefers.
func (c *Client) fetchPeers(ctx context.Context) (wire.Peers, error) {
	raw, err := c.fork().transport.get(ctx, c.transport.v1("/peers"))
	if err != nil {
		return wire.Peers{}, err
	}
	var peers wire.Peers
	if err := json.Unmarshal(raw, &peers); err != nil {
		return wire.Peers{}, untrusted("the list of peers: %v", err)
	}
	unreachable := peers.Reachability.Unreachable
	if len(peers.Announcements) > ledger.MaxMembers || len(unreachable) > ledger.MaxMembers ||
		slices.ContainsFunc(unreachable, func(name string) bool { return !ledger.ValidName(name) }) {
		return wire.Peers{}, untrusted("the list of peers is too long or has an invalid name")
	}
	return peers, nil
}

// longWait is how long a submission waits before the client asks who is unreachable, and the pause between such
// requests.
const longWait = 2 * time.Second

// reportWaiting calls Config.Waiting from time to time while members are unreachable, until stop returns.
func (c *Client) reportWaiting(ctx context.Context) (stop func()) {
	if c.cfg.Waiting == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(longWait):
			}
			if r, err := c.Reachability(ctx); err == nil && len(r.Unreachable) > 0 {
				c.cfg.Waiting(r)
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}
