package node_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/reason"
)

// logBuffer collects a node's log output.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) count(what string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), what)
}

const droppedMessage = "dropping a pending revocation that can no longer succeed"

// TestExpiredPendingRevocationIsLogged checks that a revocation that is never ordered is dropped when it expires,
// whether the node is running or starts later. The node logs that once, and logs nothing for a final revocation.
func TestExpiredPendingRevocationIsLogged(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		c := ledgertest.Bootstrap(19, 1)
		mem := vfs.NewMem()
		mustInit(t, c, mem)
		clock, leader, log := &ledgertest.Clock{}, &withholdingLeader{dropped: make(chan struct{}, 1)}, &logBuffer{}
		cfg := nodetest.Config(c, mem, clock)
		cfg.WithOrders(leader.orders)
		cfg.Log = slog.New(slog.NewTextHandler(log, nil))
		n, err := node.Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		published, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 1},
			[][]byte{
				ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0)),
				ledgertest.Publish(c.Device("ACME-2", "acme-cells.example", 0)),
			}, "acme-cells/line"))
		if err != nil {
			t.Fatal(err)
		}
		revoke := func(nonce uint64, serial string, index uint64) error {
			change := ledger.StatusChange{
				Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.SPKI("device/" + serial)),
				LogIndex: &index, Reason: ledger.Superseded,
			}
			_, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: nonce},
				[][]byte{ledgertest.Change(change)}, "acme-cells/admin-1", "acme-cells/admin-2"))
			return err
		}
		if err := revoke(2, "ACME-1", published.Verdicts[0].LogIndex); err != nil {
			t.Fatal(err)
		}
		leader.on.Store(true)
		index, ended := published.Verdicts[1].LogIndex, make(chan error, 1)
		go func() { ended <- revoke(3, "ACME-2", index) }()
		<-leader.dropped
		if !isPending(t, n, index) {
			t.Fatal("the revocation is not pending")
		}
		if stopped {
			err = n.Close()
			clock.Advance(2 * time.Hour)
			if err == nil {
				n, err = node.Open(t.Context(), cfg)
			}
		} else {
			clock.Advance(2 * time.Hour)
			err = errors.Join(n.RetryPending(t.Context()), n.RetryPending(t.Context()))
		}
		if err != nil {
			t.Fatal(err)
		}
		if pending := isPending(t, n, index); pending || log.count(droppedMessage) != 1 {
			t.Errorf("stopped %v: pending: %v; logged %d times", stopped, pending, log.count(droppedMessage))
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if err := <-ended; err == nil {
			t.Error("the submission of an expired revocation succeeded")
		} else if code, _ := reason.CodeOf(err); !stopped && code != reason.Expired &&
			!errors.Is(err, ledger.ErrStopping) {
			t.Errorf("the submission returned %v", err)
		}
	}
}

// TestOrderedRevocationDoesNotExpire checks that a revocation stays pending beyond its expiry if it is already in a
// block, because that block can still become final.
func TestOrderedRevocationDoesNotExpire(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	c := &cluster{Cluster: nodetest.NewCluster(t, 20, 4), t: t, ctx: ctx}
	c.Start(c.Names()...)
	index := c.submitOne("ca-a", c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.C.Device("OTHER-1", "other-cells.example", 0))}, "other-cells/line"))
	final, name := c.WaitForSameHeight(ctx), c.leader()
	leader := c.Node(name)
	c.DropCosignatures(true) // blocks are ordered, and none becomes final
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.C.SPKI("device/OTHER-1")),
		LogIndex: &index, Reason: ledger.Superseded,
	}
	go leader.Submit(ctx, c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 2}, [][]byte{ledgertest.Change(change)},
		"other-cells/admin-1"))
	c.awaitHeight(name, "a block that is not final", func(height uint64) bool { return height > final })
	c.SetClock(name, 2*time.Hour)
	if err := leader.RetryPending(ctx); err != nil {
		t.Fatal(err)
	}
	if !isPending(t, leader, index) {
		t.Error("the revocation is no longer pending")
	}
	c.DropCosignatures(false)
	for isPending(t, leader, index) {
		if ctx.Err() != nil {
			t.Fatal("a final revocation is still pending")
		}
		time.Sleep(10 * time.Millisecond)
	}
}
