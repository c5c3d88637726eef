package order_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger/order"
)

// TestRaftRejoin checks that a member that has lost its log does not vote until it has recovered it.
func TestRaftRejoin(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.start(c.names...)
	c.order("ca-a")
	for _, n := range c.names {
		c.stop(n)
	}
	mark := filepath.Join(c.dirs["ca-c"], "rejoin")
	err := errors.Join(os.RemoveAll(c.dirs["ca-c"]), os.Mkdir(c.dirs["ca-c"], 0o700), os.WriteFile(mark, nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	c.start("ca-a", "ca-c")
	// Two of three are a majority, and would normally elect a leader within a few heartbeats.
	ctx, cancel := context.WithTimeout(c.ctx, 15*heartbeat)
	defer cancel()
	if poll(ctx, func() bool { return c.engine("ca-a").Status().Leader != "" }) == nil {
		t.Error("a member without its log helped to elect a leader")
	}
	if s := c.engine("ca-c").Status(); s.Healthy || !strings.Contains(s.Error, "recovering its Raft log") {
		t.Errorf("the status does not report the lost log: %+v", s)
	}
	c.start("ca-b")
	c.order("ca-b")
	if err := poll(c.ctx, func() bool { _, err := os.Stat(mark); return os.IsNotExist(err) }); err != nil {
		t.Fatal("the member did not recover its log")
	}
	if err := poll(c.ctx, func() bool { return c.engine("ca-c").Status().Healthy }); err != nil {
		t.Fatal("the member did not become healthy")
	}
	// The recovered member's vote is now needed.
	c.stop("ca-b")
	c.order("ca-a")
	c.checkSameSequence()
}

// TestRaftRejoinIdle checks that a member recovers its log and votes again if the whole log is in a snapshot and no new
// entry arrives.
func TestRaftRejoinIdle(t *testing.T) {
	c := newRaftCluster(t, 4)
	c.start(c.names...)
	leader := c.leader()
	behind := c.other(leader)
	c.order(leader)
	c.stop(behind)
	// whole reports whether the leader's snapshot covers its entire log.
	whole := func() bool {
		store, err := raft.NewFileSnapshotStore(c.dirs[leader], 2, nil)
		if err != nil {
			t.Fatal(err)
		}
		kept, err := store.List()
		return err == nil && len(kept) > 0 && kept[0].Index > 20 && kept[0].Index == order.LastIndex(c.engine(leader))
	}
	for !whole() {
		for range 12 {
			c.order(leader)
		}
		ctx, cancel := context.WithTimeout(c.ctx, 15*heartbeat)
		_ = poll(ctx, whole)
		cancel()
		if c.ctx.Err() != nil {
			t.Fatal("no snapshot covers the whole log")
		}
	}
	mark := filepath.Join(c.dirs[behind], "rejoin")
	err := errors.Join(os.RemoveAll(c.dirs[behind]), os.Mkdir(c.dirs[behind], 0o700), os.WriteFile(mark, nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	c.apps[behind].Peer = c.apps[leader].App
	c.start(behind)
	if err := poll(c.ctx, func() bool { _, err := os.Stat(mark); return os.IsNotExist(err) }); err != nil {
		t.Fatal("the member did not recover its log")
	}
	c.stop(c.other(behind)) // the recovered member's vote is now needed
	c.order(behind)
	c.checkSameSequence()
}
