package node_test

import (
	"bytes"
	"net/http"
	"testing"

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
