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

// newSealedAlone returns a running cluster of four in which only ca-b has sealed log 0. StuckAfter is long, so that the
// others do not seal the log on a busy machine.
func newSealedAlone(t *testing.T, seed uint64) *cluster {
	t.Helper()
	t.Parallel()
	c := &cluster{Cluster: nodetest.NewCluster(t, seed, 4), t: t, ctx: testContext(t)}
	c.oracle = &nodetest.Oracle{C: c.C, Trust: anyLog{c.C.Set}}
	c.Configure = func(_ string, cfg *node.Config) { cfg.StuckAfter = 10 * time.Second }
	c.Start(c.Names()...)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-b")
	c.storeSeal("ca-b")
	c.Start("ca-b")
	c.publish("ca-a", 1)
	if h, err := c.Node("ca-b").Health(c.ctx); err != nil || !h.Recovery.Sealed {
		t.Fatalf("ca-b has not sealed the log: %+v, %v", h, err)
	}
	return c
}

// storeSeal writes a seal of log 0 to the signer memory of a stopped member.
func (c *cluster) storeSeal(name string) {
	c.t.Helper()
	block := c.C.Key(name + "/block")
	s, err := cosign.Open(cosign.Config{
		FS: vfs.Default, Path: filepath.Join(c.Dir(name), layout.Signer),
		Keys: []crypto.Signer{c.C.Key(name + "/cosigning")}, Name: c.C.Set.CosignerName(name), Origin: c.C.Set.Origin,
		Channel: c.C.Channel, Block: []crypto.Signer{block},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	last, next := s.Last(), *s.Promises()
	at := ledger.Position{Log: last.Log, Height: last.Height, Header: last.Header}
	next.Sealed, next.Position = 1, &at
	seal := &ledger.Seal{
		Version: 1, Channel: c.C.Channel, Position: at,
		Key: ledger.Sum(ledger.Ed25519SPKI(block.Public().(ed25519.PublicKey))),
	}
	if _, err := s.Sign(commit.Sign{Seal: seal, Promises: &next}); err != nil {
		c.t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		c.t.Fatal(err)
	}
}

// TestSealedMemberBecomesNeeded removes a member so that the quorum needs one that has sealed the log alone. The others
// must seal the log too, and continue in the next.
func TestSealedMemberBecomesNeeded(t *testing.T) {
	testtier.Slow(t)
	c := newSealedAlone(t, 53)
	c.changeMembers("ca-a", ledgertest.Leaves("ca-d"))
	c.publish("ca-a", 1)
	c.publish("ca-b", 1)
	if h, err := c.Node("ca-b").Health(c.ctx); err != nil || h.Recovery.Sealed || h.Recovery.Log == 0 {
		t.Errorf("ca-b is not active in a later log: %+v, %v", h.Recovery, err)
	}
}

// TestSealedBeforeARemoval stops the member that will be removed. The others then need the member that has sealed the
// log, so they all move to the next log before the removal.
func TestSealedBeforeARemoval(t *testing.T) {
	testtier.Soak(t)
	c := newSealedAlone(t, 52)
	c.Stop("ca-d")
	c.publish("ca-a", 1)
	if h, err := c.Node("ca-b").Health(c.ctx); err != nil || h.Recovery.Sealed || h.Recovery.Log == 0 {
		t.Fatalf("ca-b is not active in a later log: %+v, %v", h.Recovery, err)
	}
	c.changeMembers("ca-a", ledgertest.Leaves("ca-d"))
	c.publish("ca-a", 1)
	c.publish("ca-b", 1)
}
