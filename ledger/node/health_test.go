package node_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// TestHealthOfSilentMember checks that health reports the time of a stopped member's last cosignature. A node that
// started later reports no time.
func TestHealthOfSilentMember(t *testing.T) {
	testtier.Soak(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.awaitCosignature("ca-a", "ca-d")
	c.Stop("ca-d")
	last := c.health("ca-a").Cosigned["ca-d"]
	if last.IsZero() || last.After(c.Now()) {
		t.Fatalf("ca-d cosigned at %s", last)
	}
	for range 3 {
		c.publish("ca-a", 1)
	}
	if h := c.health("ca-a"); !h.Cosigned["ca-d"].Equal(last) || len(h.Cosigned) != 4 {
		t.Errorf("want a cosignature at %s, got %v", last, h.Cosigned)
	}
	c.Stop("ca-a")
	c.Start("ca-a")
	c.publish("ca-a", 1)
	h := c.health("ca-a")
	if !h.Cosigned["ca-d"].IsZero() || len(h.Cosigned) != 4 {
		t.Errorf("after a restart: got %v", h.Cosigned)
	}
}

// TestHealthWithExtremeCosignatureTime checks that health can still be encoded as JSON after a member cosigns with an
// absurd time.
func TestHealthWithExtremeCosignatureTime(t *testing.T) {
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	head, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	cp := tlog.Checkpoint{Origin: head.Origin, Size: head.Size, Root: head.Root}
	if err := c.Node("ca-a").DeliverCosignature(c.ctx, cp,
		tlog.Cosign(cp, c.C.Set.CosignerName("ca-d"), 1<<62, c.C.Key("ca-d/cosigning"))); err != nil {
		t.Fatal(err)
	}
	h := c.health("ca-a")
	if _, err := json.Marshal(h); err != nil || h.Cosigned["ca-d"].Year() != 9999 {
		t.Errorf("%v, %v", h.Cosigned["ca-d"], err)
	}
}

// TestHealthOfBlockedNode checks that a node with a blocked loop reports that, and keeps its earlier values so that no
// metric drops to zero.
func TestHealthOfBlockedNode(t *testing.T) {
	testtier.Soak(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	before, release := c.health("ca-a"), make(chan struct{})
	c.Node("ca-a").Hang(release)
	h := c.health("ca-a")
	close(release)
	if h.OK || !strings.Contains(h.Error, "has not responded") || h.Height != before.Height ||
		h.ProtocolVersion != before.ProtocolVersion || h.MemberSet != before.MemberSet {
		t.Errorf("got %+v; before the loop blocked: %+v", h, before)
	}
}

func (c *cluster) health(name string) wire.Health {
	c.t.Helper()
	h, err := c.Node(name).Health(c.ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	return h
}
