package node_test

import (
	"context"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
)

// TestFaultWhileALogOpens fails each durable step of one member's move to the next log, before or after the step takes
// effect. The member stops, and the others continue. After a restart it must join the next log with no conflicting
// signature, and its directory must pass fsck.
func TestFaultWhileALogOpens(t *testing.T) {
	testtier.Soak(t)
	steps := []struct{ kind, file string }{
		{"sync", layout.Signer}, // the first of a vote, a seal, a vote for the opening and a cosignature
		{"rename", layout.Opened},
		{"rename", layout.Evidence + "/"},
		{"rename", layout.Log(1) + "/" + layout.Checkpoint},
	}
	if !testtier.Long() {
		steps = steps[:2]
	}
	for _, step := range steps {
		for _, after := range []bool{false, true} {
			when := map[bool]string{false: "before", true: "after"}[after]
			t.Run(step.kind+" "+strings.ReplaceAll(step.file, "/", "-")+" "+when, func(t *testing.T) {
				var armed atomic.Pointer[string]
				c := newByzantineCluster(t, func(name string, cfg *node.Config) {
					fault := func(op ledgertest.Op) error {
						at := armed.Load()
						if at == nil || *at != name || op.Kind != step.kind ||
							!strings.HasPrefix(op.Path, filepath.Join(cfg.Dir, step.file)) {
							return nil
						}
						armed.Store(nil)
						return errInjected
					}
					hook := &ledgertest.HookFS{FS: cfg.FS, Before: fault}
					if after {
						hook.Before, hook.After = nil, fault
					}
					cfg.FS = hook
				})
				leader, victim := c.failDuringOpening(&armed)
				c.awaitLog(1, c.except(victim)...)
				c.publish(c.except(leader, victim)[1], 1)
				c.Stop(victim)
				c.Start(victim)
				c.awaitLog(1, victim)
				c.publish(victim, 1)
				c.Stop(leader) // the victim is now needed for every quorum
				c.publish(victim, 1)
				c.Start(leader)
				c.Check(c.ctx, c.oracle)
			})
		}
	}
}

// failDuringOpening makes the leader equivocate so that the next log opens, and arms the fault for one honest member.
func (c *byzantineCluster) failDuringOpening(armed *atomic.Pointer[string]) (leader, victim string) {
	c.publish("ca-a", 2)
	c.WaitForSameHeight(c.ctx)
	leader = c.pinLeader()
	honest := c.except(leader)
	victim = honest[1]
	armed.Store(&victim)
	c.liars[leader].lie(honest[1:]...)
	c.publish(honest[0], 2)
	soon, cancel := context.WithTimeout(c.ctx, 45*time.Second) // the others are already in the next log
	defer cancel()
	if err := c.Node(victim).Failure(soon); err == nil {
		c.t.Fatal("the fault was never triggered")
	}
	return leader, victim
}

// TestFirstCheckpointOfALog checks that a member's first checkpoint in a new log is durable once it has been served.
// The member must serve it again after a crash, without help from its peers.
func TestFirstCheckpointOfALog(t *testing.T) {
	testtier.Soak(t)
	var armed atomic.Pointer[string]
	c := newByzantineCluster(t, func(name string, cfg *node.Config) {
		cfg.FS = &ledgertest.HookFS{FS: cfg.FS, Before: func(op ledgertest.Op) error {
			// The node writes this file only after it has served the checkpoint.
			at := armed.Load()
			if at == nil || *at != name || op.Kind != "rename" ||
				op.Path != filepath.Join(cfg.Dir, layout.Log(1), layout.Checkpoint) {
				return nil
			}
			armed.Store(nil)
			return errInjected
		}}
	})
	_, victim := c.failDuringOpening(&armed)
	shown, err := c.Node(victim).Head(c.ctx)
	if err != nil || shown.Origin != c.C.Set.Origin(1) {
		t.Fatalf("the member served a checkpoint of %q: %v", shown.Origin, err)
	}
	c.Stop(victim)
	for _, name := range c.Running() {
		c.Stop(name)
	}
	c.Start(victim)
	again, err := c.Node(victim).Head(c.ctx)
	if err != nil || again.Origin != shown.Origin || again.Size < shown.Size {
		t.Errorf("the member served size %d of %s, and after a restart size %d of %s: %v",
			shown.Size, shown.Origin, again.Size, again.Origin, err)
	}
	c.Start(c.except(victim)...)
	c.publish(victim, 1)
	c.Check(c.ctx, c.oracle)
}
