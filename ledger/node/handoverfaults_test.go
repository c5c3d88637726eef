package node_test

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/verify"
)

// TestFaultDuringHandover fails each write of one member in turn while the member set changes, before or after the
// write takes effect. The member stops, and the others continue. After a restart it must catch up, and is then needed
// for a quorum.
func TestFaultDuringHandover(t *testing.T) {
	kinds := []struct{ kind, file string }{
		{"sync", layout.Signer}, // votes and cosignatures for the proposal, the vote, the handover and later blocks
		{"write", layout.Log(0) + "/"},
		{"sync", layout.Log(0) + "/"},
		{"rename", layout.Log(0) + "/" + layout.Checkpoint},
	}
	most := 2
	if testtier.Long() {
		most = 6
	}
	if !testtier.Long() {
		kinds = kinds[:1]
	}
	if !testtier.Soaking() {
		most = 1
	}
	for _, at := range kinds {
		for nth := range most {
			for _, after := range []bool{false, true} {
				when := map[bool]string{false: "before", true: "after"}[after]
				t.Run(strings.ReplaceAll(at.kind+" "+at.file, "/", "-")+" "+string(rune('1'+nth))+" "+when,
					func(t *testing.T) {
						runHandoverFault(t, at.kind, at.file, int64(nth), after)
					})
			}
		}
	}
}

func runHandoverFault(t *testing.T, kind, file string, nth int64, after bool) {
	t.Parallel()
	c := newGovernedCluster(t, 13, "ca-e")
	ctx := c.ctx
	first, err := verify.NewTrust(c.C.Set.PolicyUntil(0, ledgertest.Start.Add(24*time.Hour).Unix()), ledgertest.Start)
	if err != nil {
		t.Fatal(err)
	}
	var armed atomic.Bool
	var left atomic.Int64
	const victim = "ca-c"
	c.Configure = func(name string, cfg *node.Config) {
		if name != victim {
			return
		}
		fault := func(op ledgertest.Op) error {
			if !armed.Load() || op.Kind != kind || !strings.HasPrefix(op.Path, filepath.Join(cfg.Dir, file)) ||
				left.Add(-1) >= 0 || !armed.CompareAndSwap(true, false) {
				return nil
			}
			return errInjected
		}
		hook := &ledgertest.HookFS{FS: cfg.FS, Before: fault}
		if after {
			hook.Before, hook.After = nil, fault
		}
		cfg.FS = hook
	}
	c.Start("ca-a", "ca-b", "ca-c", "ca-d")
	c.publish("ca-a", 1)
	c.WaitForSameHeight(ctx)
	left.Store(nth)
	armed.Store(true)
	if nth%2 == 0 {
		c.changeMembers("ca-b", c.C.Rotates("ca-d", 2, ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock))
	} else {
		c.changeMembers("ca-b", c.C.Joins("ca-e"))
		c.Start("ca-e") // one of five members may be down
	}
	c.publish("ca-b", 1)
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	for armed.Load() && c.height(victim) < c.height("ca-b") {
		<-pause.C
	}
	if !armed.CompareAndSwap(true, false) {
		if err := c.Node(victim).Failure(ctx); err == nil {
			t.Fatal("the member kept running after a failed write")
		}
		c.Stop(victim)
		c.Start(victim)
	}
	c.WaitForSameHeight(ctx)
	c.Stop("ca-a") // the victim is now needed for every quorum
	c.publish(victim, 1)
	c.Start("ca-a")
	followed, err := first.FollowValidated(c.links(victim))
	if err != nil {
		t.Fatal(err)
	}
	c.oracle.Trust = followed
	c.Check(ctx, c.oracle)
}

// height returns a member's final height.
func (c *cluster) height(name string) uint64 {
	c.t.Helper()
	h, err := c.Node(name).Head(c.ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	return h.Height
}
