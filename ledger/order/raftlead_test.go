package order_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
)

// TestRaftTransfersLeadershipOnClose checks that a leader transfers its leadership when it stops. The election timeout
// is an hour, so only a transfer can produce a new leader.
func TestRaftTransfersLeadershipOnClose(t *testing.T) {
	testtier.Soak(t)
	c := newRaftCluster(t, 0)
	c.start("ca-a") // the only member with a short timeout
	c.heartbeat = time.Hour
	c.start("ca-b", "ca-c")
	c.order("ca-a")
	if err := poll(c.ctx, func() bool { c.engine("ca-a").HandOver(); return c.leader() != "ca-a" }); err != nil {
		t.Fatal(err)
	}
	c.stop("ca-a")
	c.start("ca-a")
	c.order("ca-a")
	c.stop(c.leader())
	soon, cancel := context.WithTimeout(c.ctx, 40*time.Second)
	defer cancel()
	err := poll(soon, func() bool { return slices.Contains(c.running(), c.engine(c.other()).Status().Leader) })
	if err != nil {
		t.Fatal("no member leads")
	}
	c.order(c.other())
	c.checkSameSequence()
}

// TestRaftAnnouncesCommitWhenIdle checks that followers learn of a commit even if no block follows, or if the next
// block waits for them. The library alone would tell them only after an hour here.
func TestRaftAnnouncesCommitWhenIdle(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.commitTimeout = time.Hour
	soon, cancel := context.WithTimeout(c.ctx, 40*time.Second)
	defer cancel()
	var txs []order.Item
	var ids []ledger.Hash
	for nonce := range uint64(3) {
		raw, id := ordertest.Tx(c.apps["ca-a"].C, nonce)
		txs, ids = append(txs, raw), append(ids, id)
	}
	everywhere := func(block int) error {
		for _, n := range c.names {
			if err := c.apps[n].Wait(soon, ordertest.Seen(ids[block])); err != nil {
				return fmt.Errorf("%s did not receive block %d: %w", n, block+1, err)
			}
		}
		return nil
	}
	var made atomic.Int64
	for n, a := range c.apps {
		a.Before = func(_ context.Context, call string) error {
			if call != "assemble" {
				return nil
			}
			block := int(made.Add(1)) - 1
			if block+1 < len(txs) { // the next transaction waits in the pool while this block is assembled
				if err := c.engine(n).Submit(soon, txs[block+1]); err != nil {
					return err
				}
			}
			if block == 0 {
				return nil
			}
			return everywhere(block - 1)
		}
	}
	c.start(c.names...)
	if err := c.engine(c.leader()).Submit(soon, txs[0]); err != nil {
		t.Fatal(err)
	}
	if err := everywhere(len(txs) - 1); err != nil {
		t.Fatal(err)
	}
}

// TestRaftLeadsWhatItFetched gives a member the newest block from a peer before Raft delivers it. When the member
// leads, it must build on that block.
func TestRaftLeadsWhatItFetched(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.start(c.names...)
	c.order("ca-a")
	reach := func(apart bool) {
		c.net.mu.Lock()
		defer c.net.mu.Unlock()
		c.net.apart = map[[2]string]bool{
			{"ca-a", "ca-c"}: apart,
			{"ca-b", "ca-c"}: apart,
			{"ca-c", "ca-a"}: apart,
			{"ca-c", "ca-b"}: apart,
		}
	}
	reach(true)
	c.stop("ca-c") // closes its existing connections
	c.start("ca-c")
	c.order("ca-a", "ca-a", "ca-b")
	app := c.apps["ca-c"]
	app.Peer = c.apps["ca-a"].App
	if _, err := app.Fetch(c.ctx, app.Peer.Last().Height); err != nil {
		t.Fatal(err)
	}
	reach(false)
	// From here on only ca-c stands for election, so nobody else can order a block in its place. It needs the whole log
	// to win.
	c.stop("ca-b")
	err := poll(c.ctx, func() bool {
		return order.LastIndex(c.engine("ca-c")) >= order.LastIndex(c.engine("ca-a"))
	})
	if err != nil {
		t.Fatal("the log of ca-c does not catch up")
	}
	c.stop("ca-a")
	c.heartbeat = time.Hour
	c.start("ca-a", "ca-b")
	c.order("ca-c")
	c.checkSameSequence()
}

// TestRaftSendWaitsForAbsentMember checks that a message to a stopped member waits until the member returns or the
// sender loses the leadership. The library therefore sees no failures, and does not back off.
func TestRaftSendWaitsForAbsentMember(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.start(c.names...)
	c.order("ca-a")
	leader := c.leader()
	away, other := c.other(leader), ""
	for _, n := range c.names {
		if n != leader && n != away {
			other = n
		}
	}
	c.stop(away)
	sent := make(chan error, 1)
	send := func(to string) {
		go func() {
			err := order.Send(c.engine(leader), to)
			for errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) { // a stale connection
				err = order.Send(c.engine(leader), to)
			}
			sent <- err
		}()
	}
	send(away)
	c.order(leader) // the other two members are a majority
	select {
	case err := <-sent:
		t.Fatalf("the message to a stopped member returned %v", err)
	default:
	}
	c.start(away)
	if err := <-sent; err != nil {
		t.Errorf("after the member returned: %v", err)
	}
	c.order(leader)
	c.stop(away)
	c.stop(other)
	send(away)
	if err := <-sent; err == nil {
		t.Error("the message succeeded although the member is stopped")
	}
}
