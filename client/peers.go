package client

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// PeerAddresses returns the addresses, as host:port by member name, at which the current members listen for each other.
// Each is verified: the member signed it for this channel with its current TLS key. A node can still omit an address
// or serve an old one, so the client asks every node and keeps the newest. A member without a valid announcement is
// missing from the result. The error wraps [ledger.ErrNotFound] if all nodes are replicas.
func (c *Client) PeerAddresses(ctx context.Context) (map[string]string, error) {
	channel, err := c.Channel(ctx)
	if err != nil {
		return nil, err
	}
	set, _, err := c.Members().Current(ctx)
	if err != nil {
		return nil, err
	}
	var all []wire.Announcement
	answered := false
	for _, source := range c.Sources() {
		var peers wire.Peers
		if peers, err = source.fetchPeers(ctx); err == nil {
			all, answered = append(all, peers.Announcements...), true
		}
	}
	if !answered {
		return nil, err
	}
	return newestAddresses(all, channel, set, ledger.MillisOf(c.cfg.Now())), nil
}

// newestAddresses returns the address in each member's newest valid announcement. It skips the others, because an
// honest node keeps an announcement by a retired key until the member replaces it.
func newestAddresses(
	all []wire.Announcement, channel ledger.Hash, set *ledger.MemberSet, now ledger.Millis,
) map[string]string {
	addresses, dates := map[string]string{}, map[string]ledger.Millis{}
	for _, reported := range all {
		a := ledger.Announcement{Member: reported.Member, Address: reported.Address, Time: reported.Time,
			Signature: reported.Signature}
		row := set.ByName(a.Member)
		if row != nil && a.Time > dates[a.Member] && !a.Postdated(now) && a.Check() == nil &&
			a.VerifiedBy(channel, row.Keys[ledger.KeyTLS]) {
			addresses[a.Member], dates[a.Member] = a.Address, a.Time
		}
	}
	return addresses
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
