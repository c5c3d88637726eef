package node_test

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// TestBundlesPerPeerAreLimited checks that a node queues at most two bundles from one peer and rejects the rest at
// once, so that the peer cannot delay others.
func TestBundlesPerPeerAreLimited(t *testing.T) {
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-d")
	head, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	cp := tlog.Checkpoint{Origin: head.Origin, Size: head.Size, Root: head.Root}
	note := tlog.FormatNote(cp, []tlog.Signature{
		tlog.Cosign(cp, c.C.Set.CosignerName("ca-d"), uint64(c.Now().Unix()), c.C.Key("ca-d/cosigning")),
	})
	bundle := node.MakeBundle([][]byte{note}, nil, nil, nil, nil)
	greedy, answers, release := c.As("ca-d"), make(chan int), make(chan struct{})
	c.Node("ca-a").Hang(release)
	for range 5 {
		go func() {
			resp, err := greedy.Post("http://ca-a/peer/1/cosignatures", "application/octet-stream",
				bytes.NewReader(bundle))
			if err != nil {
				t.Error(err)
				answers <- 0
				return
			}
			_ = resp.Body.Close()
			answers <- resp.StatusCode
		}()
	}
	for range 3 {
		if got := <-answers; got != http.StatusServiceUnavailable {
			t.Errorf("an excess bundle got status %d", got)
		}
	}
	close(release)
	for range 2 {
		if got := <-answers; got != http.StatusOK {
			t.Errorf("a queued bundle got status %d", got)
		}
	}
}

// TestMixedRevocationFromPeerIsRejected checks that a peer cannot make a revocation pending if the transaction also has
// many publications. Such a transaction is not urgent, so the members would blame the leader for its delay.
func TestMixedRevocationFromPeerIsRejected(t *testing.T) {
	c := newCluster(t, 4, 0)
	der := c.C.Device("ACME-victim", "acme-cells.example", 0)
	published, err := c.Submit(c.ctx, "ca-a",
		c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 1}, [][]byte{ledgertest.Publish(der)}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	c.WaitForSameHeight(c.ctx)
	index := published.Verdicts[0].LogIndex
	bodies := [][]byte{
		ledgertest.Change(ledger.StatusChange{
			Action: ledger.Revoke, Scope: ledger.ScopeCertificate, LogIndex: &index,
			Target: ledger.Sum(c.C.SPKI("device/ACME-victim")), Reason: ledger.Superseded,
		}),
	}
	for i := range 16 {
		bodies = append(bodies, ledgertest.Publish(c.C.Device(fmt.Sprintf("ACME-more-%d", i), "acme-cells.example", 0)))
	}
	c.Stop("ca-d")
	resp, err := c.As("ca-d").Post("http://ca-a/peer/1/revocation", "application/octet-stream",
		bytes.NewReader(c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 2}, bodies, "acme-cells/admin-1",
			"acme-cells/admin-2")))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if pending := isPending(t, c.Node("ca-a"), index); pending || resp.StatusCode == http.StatusOK {
		t.Errorf("got status %s, pending: %v", resp.Status, pending)
	}
}
