package node_test

import (
	"crypto"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
)

// foreignTree returns a checkpoint with a false root that is the given number of entries larger than ca-a's final tree.
func (c *cluster) foreignTree(entries uint64) tlog.Checkpoint {
	c.t.Helper()
	head, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	return tlog.Checkpoint{Origin: head.Origin, Size: head.Size + entries, Root: ledger.Sum([]byte("elsewhere"))}
}

func (c *cluster) cosignature(name string, cp tlog.Checkpoint) tlog.Signature {
	return tlog.Cosign(cp, c.C.Set.CosignerName(name), uint64(c.Now().Unix()), c.C.Key(name+"/cosigning"))
}

// checkStaysDiverged checks that ca-d serves its final state and signs nothing while the others continue, even after
// restarts.
func (c *cluster) checkStaysDiverged(why string) {
	c.t.Helper()
	var kept ledger.Head
	for i, when := range []string{"before a restart", "after a restart", "after a second restart"} {
		if i > 0 {
			c.Stop("ca-d")
			c.Start("ca-d")
		}
		signed := len(c.Signed("ca-d"))
		c.publish("ca-a", 1)
		c.publish("ca-b", 1)
		h := c.health("ca-d")
		if !strings.Contains(h.Diverged, why) || h.OK {
			c.t.Fatalf("%s: diverged %q, error %q", when, h.Diverged, h.Error)
		}
		head, err := c.Node("ca-d").Head(c.ctx)
		if err != nil || i > 0 && (head.Size != kept.Size || head.Height != kept.Height) {
			c.t.Errorf("%s: the head has size %d, %v", when, head.Size, err)
		}
		kept = head
		if raw, err := c.Node("ca-d").Entry(c.ctx, head.Size-1); err != nil || len(raw) == 0 {
			c.t.Errorf("%s: the member does not serve its last entry: %v", when, err)
		}
		if _, err := c.Submit(c.ctx, "ca-d", c.tx(1).Raw); !isDiverged(err) {
			c.t.Errorf("%s: got %v, want a diverged error", when, err)
		}
		if n := len(c.Signed("ca-d")); n != signed {
			c.t.Errorf("%s: the member signed %d more trees", when, n-signed)
		}
	}
}

func isDiverged(err error) bool {
	code, _ := reason.CodeOf(err)
	return code == reason.Diverged
}

// TestDivergedFromQuorum checks that a member stops signing when a quorum cosigns a different root. The state survives
// a restart, and ends when the directory is wiped.
func TestDivergedFromQuorum(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	cp := c.foreignTree(0)
	for _, name := range []string{"ca-a", "ca-b", "ca-c"} {
		if err := c.Node("ca-d").DeliverCosignature(c.ctx, cp, c.cosignature(name, cp)); err != nil {
			t.Fatal(err)
		}
	}
	c.checkStaysDiverged("a quorum cosigned a different log")
	c.Stop("ca-d")
	findings, _, err := fsck.Check(fsck.Config{FS: vfs.Default, Dir: c.Dir("ca-d"), Engines: policies.NewEngines(),
		Member: "ca-d"})
	noted := slices.ContainsFunc(findings, func(f fsck.Finding) bool {
		return f.Path == layout.Diverged && strings.Contains(f.What, "a quorum cosigned a different log")
	})
	if err != nil || !noted || slices.ContainsFunc(findings, func(f fsck.Finding) bool { return !f.Note }) {
		t.Errorf("fsck reported %v, %v", findings, err)
	}
	c.Wipe("ca-d")
	c.Start("ca-d")
	c.publish("ca-d", 1)
	c.Check(c.ctx, c.oracle)
}

// TestDivergedFromSignerMemory checks that a member stops signing if its signer memory has a root that is not in the
// log, as after a faulty build. Wiping the directory does not help: its peers report the false cosignature, and it
// refuses to start.
func TestDivergedFromSignerMemory(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	cp := c.foreignTree(1)
	c.Stop("ca-d")
	c.storeCosignature("ca-d", cp)
	c.publish("ca-a", 1)
	c.Start("ca-d")
	c.checkStaysDiverged("this member's signed root")
	c.Stop("ca-d")
	for _, name := range c.Running() {
		bigger := c.foreignTree(1)
		if err := c.Node(name).DeliverCosignature(c.ctx, bigger, c.cosignature("ca-d", bigger)); err != nil {
			t.Fatal(err)
		}
	}
	c.publish("ca-a", 1)
	c.Wipe("ca-d")
	for range 2 {
		if err := c.Refused(c.ctx, "ca-d"); !isDiverged(err) {
			t.Errorf("got %v, want a diverged error at startup", err)
		}
	}
	if raw, err := os.ReadFile(filepath.Join(c.Dir("ca-d"), layout.Diverged)); err != nil || len(raw) == 0 {
		t.Errorf("the marker file contains %q, %v", raw, err)
	}
}

// TestRejoinKeepsNewerSignerMemory crashes a recovering member after its first signature is durable, but before it
// removes the marker file or sends the signature. Its peers then report an older cosignature, and the member must keep
// its own.
func TestRejoinKeepsNewerSignerMemory(t *testing.T) {
	t.Parallel()
	c := startGovernedCluster(t, 35)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-d")
	c.storeCosignature("ca-d", c.foreignTree(1))
	if err := os.WriteFile(filepath.Join(c.Dir("ca-d"), layout.Rejoin), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Start("ca-d")
	for range 3 {
		if err := c.Node("ca-d").RunTick(c.ctx); err != nil {
			t.Fatal(err) // it tried to sign a smaller tree
		}
	}
}

// storeCosignature writes a cosignature to the signer memory of a stopped member.
func (c *cluster) storeCosignature(name string, cp tlog.Checkpoint) {
	c.t.Helper()
	key := c.C.Key(name + "/cosigning")
	s, err := cosign.Open(cosign.Config{
		FS:      vfs.Default,
		Path:    filepath.Join(c.Dir(name), layout.Signer),
		Keys:    []crypto.Signer{key},
		Name:    c.C.Set.CosignerName(name),
		Origin:  c.C.Set.Origin,
		Channel: c.C.Channel,
		Block:   []crypto.Signer{c.C.Key(ledgertest.KeyName(name, ledger.KeyBlock, 1))},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	last := s.Last()
	st := commit.Statement{
		Log: last.Log, Height: last.Height + 1, Size: cp.Size, Root: cp.Root,
		Time: max(last.Time, uint64(c.Now().Unix())),
	}
	if _, err = s.Sign(commit.Sign{Statement: st, Key: s.VKeys()[0]}); err != nil {
		c.t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		c.t.Fatal(err)
	}
}
