package node_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// awaitHeight polls a member until its executed height satisfies the condition.
func (c *cluster) awaitHeight(name, what string, condition func(height uint64) bool) {
	c.t.Helper()
	pause := time.NewTicker(5 * time.Millisecond)
	defer pause.Stop()
	for {
		h, err := c.Node(name).Health(c.ctx)
		if err != nil {
			c.t.Fatalf("%s: %s: %v", name, what, err)
		}
		if condition(h.Height) {
			return
		}
		<-pause.C
	}
}

// TestCatchUpKeepsPendingBlocks checks that a member with three executed blocks can catch up with a peer that has
// finalised only the first. The orderer does not redeliver the other two, so the member must keep them.
func TestCatchUpKeepsPendingBlocks(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	height, leader := c.WaitForSameHeight(c.ctx), c.leader()
	c.DropCosignatures(true)
	type answer struct {
		tx  nodetest.Submission
		res ledger.Result
		err error
	}
	answers := make(chan answer, 3)
	for range 3 {
		tx := c.tx(2)
		go func() {
			res, err := c.Submit(c.ctx, leader, tx.Raw)
			answers <- answer{tx, res, err}
		}()
		height++
		for _, name := range c.Names() {
			c.awaitHeight(name, "the next block", func(h uint64) bool { return h == height })
		}
	}
	behind := "ca-d"
	if leader == behind {
		behind = "ca-c"
	}
	if err := c.Node(behind).WantSealed(c.ctx); err != nil {
		t.Fatal(err)
	}
	err := c.Node(behind).CatchUpWithFirstPending(c.ctx, func(cp tlog.Checkpoint) []byte {
		now := uint64(c.Now().Unix())
		sigs := []tlog.Signature{tlog.SignCheckpoint(cp, cp.Origin, c.C.Key("ca-a/log"))}
		for _, m := range c.Names() {
			if m == behind {
				continue
			}
			sigs = append(sigs, tlog.Cosign(cp, c.C.Set.CosignerName(m), now, c.C.Key(m+"/cosigning")))
		}
		// An extra signature from an unknown key must not stop the node, now or at the next start.
		sigs = append(sigs, tlog.Cosign(cp, c.C.Set.CosignerName("nobody"), now, c.C.Key("nobody/cosigning")))
		return tlog.FormatNote(cp, sigs)
	})
	if err != nil {
		t.Fatal(err)
	}
	if log := c.Node(behind).WantedSeal(); log != nil {
		t.Errorf("the member still asks for log %d to be sealed", *log)
	}
	c.DropCosignatures(false)
	for range 3 {
		a := <-answers
		if a.err != nil {
			t.Fatal(a.err)
		}
		c.recordAck(leader, a.tx, a.res)
	}
	gone := "ca-a"
	if leader == gone {
		gone = "ca-b"
	}
	c.Stop(gone) // the member that caught up is now needed for a quorum
	c.publish(behind, 1)
	c.Start(gone)
	c.Check(c.ctx, c.oracle)
	c.checkNoEvidence()
}

// TestCatchUpAvoidsSlowPeer checks that a member fetches most entries from other peers if the first one is slow but
// never times out.
func TestCatchUpAvoidsSlowPeer(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	ctx := testContext(t)
	c := &cluster{Cluster: nodetest.NewCluster(t, 4, 4), t: t, ctx: ctx}
	c.oracle = &nodetest.Oracle{C: c.C}
	c.Start("ca-a", "ca-b", "ca-c")
	for range 8 {
		c.publish("ca-b", 200)
	}
	c.WaitForSameHeight(ctx)
	var slow, all atomic.Int64 // requests for entry bundles; each one ends a part
	c.Configure = func(_ string, cfg *node.Config) {
		cfg.WrapExchange = func(way http.RoundTripper) http.RoundTripper {
			return roundTrip(func(r *http.Request) (*http.Response, error) {
				if strings.HasPrefix(r.URL.Path, "/peer/1/tile/entries/") {
					if all.Add(1); r.URL.Host == "ca-a" {
						slow.Add(1)
						time.Sleep(nodetest.Stretch(300 * time.Millisecond))
					}
				}
				return way.RoundTrip(r)
			})
		}
	}
	c.Start("ca-d")
	if slow, all := slow.Load(), all.Load(); slow == 0 || slow > all/2 {
		t.Errorf("the slow peer served %d of %d parts", slow, all)
	}
	c.WaitForSameHeight(ctx)
}

// TestCatchUpPartEndsAtDeadline checks that a part that takes too long is kept, and ends with its first complete block.
func TestCatchUpPartEndsAtDeadline(t *testing.T) {
	c := ledgertest.Bootstrap(23, 1)
	behind, _ := startSingle(t, c)
	n, clock := startSingle(t, c)
	for i := range uint64(3) {
		var bodies [][]byte
		for k := range uint64(200) {
			bodies = append(bodies,
				ledgertest.Publish(c.Device(fmt.Sprintf("ACME-%d", i*200+k), "acme-cells.example", 0)))
		}
		_, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: i}, bodies, "acme-cells/line"))
		if err != nil {
			t.Fatal(err)
		}
	}
	all, err := behind.PartOf(t.Context(), n, time.Time{})
	some, late := behind.PartOf(t.Context(), n, time.Now())
	if err != nil || late != nil || all < 600 || some < 200 || some >= all {
		t.Errorf("got %d entries without a deadline, %v; got %d after the deadline, %v", all, err, some, late)
	}
}
