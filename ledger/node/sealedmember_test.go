package node_test

import (
	"crypto"
	"crypto/ed25519"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// newSealedAlone is a cluster of four of whom ca-b has sealed log 0, and the others, who stopped wanting that, have
// not. It goes on without it. StuckAfter is longer than a busy machine needs for a block, or the others seal it, too.
func newSealedAlone(t *testing.T, seed uint64) *cluster {
	t.Helper()
	testtier.SkipShort(t)
	t.Parallel()
	c := &cluster{Cluster: nodetest.NewCluster(t, seed, 4), t: t, ctx: patience(t)}
	c.oracle = &nodetest.Oracle{C: c.C, Trust: anyLog{c.C.Set}}
	c.Configure = func(_ string, cfg *node.Config) { cfg.StuckAfter = 10 * time.Second }
	c.Start(c.Names()...)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-b")
	c.seals("ca-b")
	c.Start("ca-b")
	c.publish("ca-a", 1)
	if h, err := c.Node("ca-b").Health(c.ctx); err != nil || !h.Recovery.Sealed {
		t.Fatalf("it has not sealed: %+v, %v", h, err)
	}
	return c
}

// seals has a member that is stopped seal log 0.
func (c *cluster) seals(name string) {
	c.t.Helper()
	block := c.C.Key(name + "/block")
	s, err := cosign.Open(cosign.Config{FS: vfs.Default, Path: filepath.Join(c.Dir(name), layout.Signer), Keys: []crypto.Signer{c.C.Key(name + "/cosigning")},
		Name: c.C.Set.CosignerName(name), Origin: c.C.Set.Origin, Channel: c.C.Channel, Block: []crypto.Signer{block}})
	if err != nil {
		c.t.Fatal(err)
	}
	last, next := s.Last(), *s.Promises()
	at := ledger.Position{Log: last.Log, Height: last.Height, Header: last.Header}
	next.Sealed, next.Position = 1, &at
	seal := &ledger.Seal{Version: 1, Channel: c.C.Channel, Position: at, Key: ledger.Sum(ledger.Ed25519SPKI(block.Public().(ed25519.PublicKey)))}
	if _, err := s.Sign(commit.Sign{Seal: seal, Promises: &next}); err != nil {
		c.t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		c.t.Fatal(err)
	}
}

// TestSealedAndNeeded: one member has sealed the log, and the removal of another leaves a set that needs everybody. The
// others seal the log, too, and all go on in the next.
func TestSealedAndNeeded(t *testing.T) {
	c := newSealedAlone(t, 53)
	c.change("ca-a", ledgertest.Leaves("ca-d"))
	c.publish("ca-a", 1)
	c.publish("ca-b", 1)
	if h, err := c.Node("ca-b").Health(c.ctx); err != nil || h.Recovery.Sealed || h.Recovery.Log == 0 || !h.Recovery.Votes {
		t.Errorf("it is where it was: %+v, %v", h.Recovery, err)
	}
}

// TestSealedBeforeARemoval stops the member that is to leave first. The others then need the member that has sealed, so
// they seal the log too and go on with it in the next. Now the removal is safe.
func TestSealedBeforeARemoval(t *testing.T) {
	testtier.Soak(t)
	c := newSealedAlone(t, 52)
	c.Stop("ca-d")
	c.publish("ca-a", 1)
	if h, err := c.Node("ca-b").Health(c.ctx); err != nil || h.Recovery.Sealed || h.Recovery.Log == 0 {
		t.Fatalf("it is where it was: %+v, %v", h.Recovery, err)
	}
	c.change("ca-a", ledgertest.Leaves("ca-d"))
	c.publish("ca-a", 1)
	c.publish("ca-b", 1)
}
