package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/reason"
)

func bulkRevokeLineKey(c *ledgertest.Consortium, key string, from uint64) []byte {
	id := ledger.Sum(c.SPKI(key))
	return ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: id[:], From: from, Reason: ledger.PrivilegeWithdrawn,
	})
}

// awaitPending waits until a certificate has a pending revocation at the node, or until it has none.
func (c *cluster) awaitPending(n *node.Member, index uint64, pending bool) {
	c.t.Helper()
	pause := time.NewTicker(20 * time.Millisecond)
	defer pause.Stop()
	for isPending(c.t, n, index) != pending {
		select {
		case <-pause.C:
		case <-c.ctx.Done():
			c.t.Fatalf("log index %d: timed out waiting for pending = %v", index, pending)
		}
	}
}

// TestPendingBulkRevocation submits a bulk revocation while only two of four members run. Both must show it as pending
// for every certificate that it covers, also after a restart. Earlier certificates, and those that the signers may not
// revoke, stay valid.
func TestPendingBulkRevocation(t *testing.T) {
	testtier.Slow(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	c := &cluster{Cluster: nodetest.NewCluster(t, 18, 4), t: t, ctx: ctx}
	c.Start(c.Names()...)
	nonce := uint64(0)
	tx := func(signers []string, bodies ...[]byte) []byte {
		nonce++
		return c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: nonce}, bodies, signers...)
	}
	publish := func(serial, dns, line string) uint64 {
		return c.submitOne("ca-a", tx([]string{line}, ledgertest.Publish(c.C.Device(serial, dns, 0))))
	}
	before := publish("ACME-1", "acme-cells.example", "acme-cells/line")
	others := publish("OTHER-1", "other-cells.example", "other-cells/line")
	first := publish("ACME-2", "acme-cells.example", "acme-cells/line")
	last := publish("ACME-3", "acme-cells.example", "acme-cells/line")
	c.WaitForSameHeight(ctx)
	c.Stop("ca-c")
	c.Stop("ca-d")
	bulkRevocation := tx([]string{"acme-cells/admin-1", "acme-cells/admin-2"},
		bulkRevokeLineKey(c.C, "acme-cells/line", first), bulkRevokeLineKey(c.C, "other-cells/line", 0))
	go func() { _, _ = c.Node("ca-a").Submit(ctx, bulkRevocation) }()
	only := func(name string) {
		t.Helper()
		n := c.Node(name)
		c.awaitPending(n, last, true)
		if !isPending(t, n, first) || isPending(t, n, before) || isPending(t, n, others) {
			t.Errorf("%s: pending for the first covered certificate: %v, an earlier one: %v, "+
				"another organisation's: %v", name, isPending(t, n, first), isPending(t, n, before),
				isPending(t, n, others))
		}
	}
	only("ca-a")
	only("ca-b")
	c.Stop("ca-b")
	c.Start("ca-b")
	only("ca-b")
	c.Start("ca-c", "ca-d")
	res, err := c.Submit(ctx, "ca-a", bulkRevocation)
	if err != nil || res.Verdicts[0].Code != reason.Accepted || res.Verdicts[1].Code != reason.NotAuthorised {
		t.Fatalf("%+v, %v", res, err)
	}
	c.WaitForSameHeight(ctx)
	for _, name := range c.Names() {
		c.awaitPending(c.Node(name), last, false)
		if st, err := c.Node(name).Status(ctx, last); err != nil || st.Status != ledger.Revoked {
			t.Errorf("%s: %s, %v", name, st.Status, err)
		}
	}
}

// TestPendingBulkRevocationByNewAdmins checks that a bulk revocation stays pending if its signer gains the right to it
// in a block that is not yet final. The final state refuses it, which must not be mistaken for an earlier revocation.
func TestPendingBulkRevocationByNewAdmins(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	c := &cluster{Cluster: nodetest.NewCluster(t, 21, 4), t: t, ctx: ctx}
	c.Start(c.Names()...)
	one, two := "acme-cells/admin-1", "acme-cells/admin-2"
	index := c.submitOne("ca-a", c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.C.Device("ACME-1", "acme-cells.example", 0))}, "acme-cells/line"))
	final, name := c.WaitForSameHeight(ctx), c.leader()
	leader := c.Node(name)
	c.DropCosignatures(true) // blocks are ordered, and none becomes final
	fewer := ledger.OrganisationChange{Organisation: c.C.Org("acme-cells"), AdminM: 1}
	for _, admin := range []string{one, two} {
		fewer.Admins = append(fewer.Admins, ledger.Admin{SPKI: c.C.SPKI(admin)})
	}
	go leader.Submit(ctx, c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 2}, [][]byte{
		ledger.EncodeBody(ledger.OpOrganisationChange, fewer),
	}, one, two))
	c.awaitHeight(name, "a block that is not final", func(height uint64) bool { return height > final })
	go leader.Submit(ctx, c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 3},
		[][]byte{bulkRevokeLineKey(c.C, "acme-cells/line", index)}, one))
	c.awaitPending(leader, index, true)
	// the node checks it again after a leader has led for a whole tick
	for _, ahead := range []time.Duration{0, 7 * time.Second} {
		c.SetClock(name, ahead)
		if err := leader.RetryPending(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if !isPending(t, leader, index) {
		t.Error("the revocation is no longer pending")
	}
	c.DropCosignatures(false)
	c.awaitPending(leader, index, false)
	if st, err := leader.Status(ctx, index); err != nil || st.Status != ledger.Revoked {
		t.Errorf("%s, %v", st.Status, err)
	}
}
