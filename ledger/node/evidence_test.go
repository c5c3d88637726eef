package node_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// newGovernedCluster returns a stopped cluster of four members and some organisations that may join it.
func newGovernedCluster(t *testing.T, seed uint64, spare ...string) *cluster {
	t.Helper()
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, seed, 4, spare...), t: t, ctx: testContext(t)}
	c.oracle = &nodetest.Oracle{C: c.C}
	return c
}

func startGovernedCluster(t *testing.T, seed uint64) *cluster {
	t.Helper()
	c := newGovernedCluster(t, seed)
	c.Start(c.Names()...)
	return c
}

// TestConflictingCosignatureBecomesContradiction checks that a node stores a proof against a member that has cosigned
// both the log and a different tree of the same size.
func TestConflictingCosignatureBecomesContradiction(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startGovernedCluster(t, 32)
	c.publish("ca-a", 2)
	c.WaitForSameHeight(c.ctx)
	h, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	other := tlog.Checkpoint{Origin: h.Origin, Size: h.Size, Root: ledger.Hash{1}}
	sig := tlog.Cosign(other, c.C.Set.CosignerName("ca-d"), uint64(c.Now().Unix()), c.C.Key("ca-d/cosigning"))
	if err := c.Node("ca-a").DeliverCosignature(c.ctx, other, sig); err != nil {
		t.Fatal(err)
	}
	var files []string
	for len(files) == 0 {
		c.publish("ca-b", 1)
		testkit.Check(t, c.Node("ca-a").RunTick(c.ctx))
		files = testkit.Must(filepath.Glob(filepath.Join(c.Dir("ca-a"), layout.Evidence, "two-checkpoints-4-*")))
		files = slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, layout.Temporary) })
	}
	proof := testkit.Must(ledger.ParseContradiction(testkit.Must(os.ReadFile(files[0]))))
	fact, refusal := proof.Check(h.Channel, []*ledger.MemberSet{c.C.Set})
	if refusal != nil || fact.Member != 4 || fact.Size != h.Size {
		t.Errorf("the evidence proves %+v, %v", fact, refusal)
	}
}

// TestEvidenceIsBounded checks that a member that misbehaves at every height can neither fill a node's disk nor
// displace the evidence against others.
func TestEvidenceIsBounded(t *testing.T) {
	c := ledgertest.Bootstrap(20, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	cfg := nodetest.Config(c, mem, &ledgertest.Clock{})
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for i := range 300 {
		if kept, err := n.KeepEvidence("ca-x", fmt.Sprint(i)); err != nil || kept != (i < 256) {
			t.Fatal(i, kept, err)
		}
	}
	for _, other := range []string{"ca-y", "ca", "ca-x-b"} {
		for i := range 3 { // repeated evidence is not written again
			if kept, err := n.KeepEvidence(other, "1"); err != nil || kept != (i == 0) {
				t.Fatal(other, i, kept, err)
			}
		}
	}
	// The node logs once per member that it has evidence, even if it has no room to store it.
	for _, member := range []string{"ca-x", "ca-y"} {
		if !n.LogsEvidence(member, false) || n.LogsEvidence(member, false) || !n.LogsEvidence(member, true) {
			t.Errorf("evidence against %s is not logged exactly once", member)
		}
	}
	kept, err := mem.List(filepath.Join(cfg.Dir, layout.Evidence))
	if err != nil || len(kept) != 259 || !slices.Contains(kept, "ca-y-1") {
		t.Errorf("%d files, %v", len(kept), err)
	}
}
