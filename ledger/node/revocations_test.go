package node_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// TestWithheldRevocation keeps all forwarded transactions from the leader. The members must depose that leader, so that
// an accepted revocation still becomes final.
func TestWithheldRevocation(t *testing.T) {
	testtier.Soak(t)
	c := newClusterWith(t, 4, func(c *nodetest.Cluster) { c.Withheld = time.Second })
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	published := c.oracle.Acked[len(c.oracle.Acked)-1]
	leader := c.pinLeader()
	c.BlockExchangeWith(leader, true)
	other := "ca-a"
	if leader == other {
		other = "ca-b"
	}
	index := published.Result.Verdicts[0].LogIndex
	spki := c.C.SPKI("device/ACME-1")
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(spki), LogIndex: &index,
		Reason: ledger.Superseded,
	}
	raw := c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 1 << 40}, [][]byte{ledgertest.Change(change)},
		"acme-cells/admin-1", "acme-cells/admin-2")
	n := c.Node(other)
	go n.Submit(c.ctx, raw) // the members must finish it without a waiting client
	for !n.Deposed() {
		select {
		case <-c.ctx.Done():
			t.Fatal("the member still follows the leader")
		case <-time.After(20 * time.Millisecond):
		}
	}
	c.unpinLeader()
	for {
		st, err := c.Node(other).Status(c.ctx, index)
		if err != nil {
			t.Fatal(err)
		}
		if pending := isPending(t, c.Node(other), index); st.Status == ledger.Revoked && !pending {
			break
		}
		select {
		case <-c.ctx.Done():
			t.Fatal("the revocation did not become final")
		case <-time.After(20 * time.Millisecond):
		}
	}
	c.BlockExchangeWith(leader, false)
	c.WaitForSameHeight(c.ctx)
	c.checkNoEvidence()
}

// TestPendingRevocationWithoutQuorum checks that a revocation without a quorum is always reported as accepted, and
// becomes final once the quorum returns.
func TestPendingRevocationWithoutQuorum(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	index := c.oracle.Acked[len(c.oracle.Acked)-1].Result.Verdicts[0].LogIndex
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.C.SPKI("device/ACME-1")),
		LogIndex: &index, Reason: ledger.Superseded,
	}
	raw := c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 1 << 40}, [][]byte{ledgertest.Change(change)},
		"acme-cells/admin-1", "acme-cells/admin-2")
	c.Stop("ca-c")
	c.Stop("ca-d")
	// at first, a leader may not know that it has lost its quorum
	for pending := 0; pending < 3 && c.ctx.Err() == nil; {
		if isPending(t, c.Node("ca-a"), index) {
			pending++
		}
		soon, cancel := context.WithTimeout(c.ctx, time.Second)
		_, err := c.Node("ca-a").Submit(soon, raw)
		if pending > 0 && (!errors.Is(err, ledger.ErrRevocationPending) || errors.Is(err, ledger.ErrBusy)) {
			t.Errorf("without a quorum: %v", err)
		}
		cancel()
	}
	if !isPending(t, c.Node("ca-a"), index) {
		t.Error("the revocation is not pending")
	}
	c.Start("ca-c", "ca-d")
	if _, err := c.Submit(c.ctx, "ca-a", raw); err != nil {
		t.Fatal(err)
	}
	if st, err := c.Node("ca-a").Status(c.ctx, index); err != nil || st.Status != ledger.Revoked {
		t.Errorf("%v, %v", st.Status, err)
	}
}

// TestPendingRevocationEnds checks that a revocation or bulk revocation is no longer pending when its result is
// returned. One that becomes pending after it is final must end by itself.
func TestPendingRevocationEnds(t *testing.T) {
	c := ledgertest.Bootstrap(14, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	clock := &ledgertest.Clock{}
	cfg := nodetest.Config(c, mem, clock)
	cfg.Tick = 10 * time.Millisecond
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	published, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	index, before := published.Verdicts[0].LogIndex, n.PendingVersion()
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.SPKI("device/ACME-1")),
		LogIndex: &index, Reason: ledger.Superseded,
	}
	res, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 2},
		[][]byte{ledgertest.Change(change)}, "acme-cells/admin-1", "acme-cells/admin-2"))
	if err != nil {
		t.Fatal(err)
	}
	if since, pending, _ := n.RevocationPending(t.Context(), index); pending || n.PendingVersion() < before+2 {
		t.Errorf("pending since %v, version %d after %d", since, n.PendingVersion(), before)
	}
	n.AddDecidedPending(res.ID, index)
	clock.Advance(time.Minute)
	timeout := time.After(30 * time.Second)
	pause := time.NewTicker(5 * time.Millisecond)
	defer pause.Stop()
	for isPending(t, n, index) {
		select {
		case <-pause.C:
		case <-timeout:
			t.Fatal("a final revocation is still pending")
		}
	}
	// A bulk revocation is pending in the same way.
	before = n.PendingVersion()
	second, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 3},
		[][]byte{ledgertest.Publish(c.Device("ACME-2", "acme-cells.example", 0))}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	line := ledger.Sum(c.SPKI("acme-cells/line"))
	bulkRevoke := ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: line[:], From: index + 1, Reason: ledger.PrivilegeWithdrawn,
	})
	_, err = n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 4}, [][]byte{bulkRevoke},
		"acme-cells/admin-1", "acme-cells/admin-2"))
	if err != nil {
		t.Fatal(err)
	}
	st, err := n.Status(t.Context(), second.Verdicts[0].LogIndex)
	pending := isPending(t, n, second.Verdicts[0].LogIndex)
	if err != nil || pending || n.PendingVersion() < before+2 || st.Status != ledger.Revoked {
		t.Errorf("after the bulk revocation: %s, pending: %v, version %d after %d (%v)",
			st.Status, pending, n.PendingVersion(), before, err)
	}
}
