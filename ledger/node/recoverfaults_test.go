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

// TestFaultWhileALogOpens fails each durable step of a member's way into the next log once, before or after it was
// done. That member stops; the others go on without it; started again it is in the next log with them, has promised
// nothing twice, and its directory is sound.
func TestFaultWhileALogOpens(t *testing.T) {
	testtier.Soak(t)
	steps := []struct{ kind, file string }{
		{"sync", layout.Signer}, // a vote, a seal, a vote for the opening, a cosignature in the next log: whichever comes first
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
				c := newEquivocal(t, func(name string, cfg *node.Config) {
					fault := func(op ledgertest.Op) error {
						at := armed.Load()
						if at == nil || *at != name || op.Kind != step.kind || !strings.HasPrefix(op.Path, filepath.Join(cfg.Dir, step.file)) {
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
				leader, victim := c.failOnTheWay(&armed)
				c.inLog(1, c.but(victim)...)
				c.publish(c.but(leader, victim)[1], 1)
				c.Stop(victim)
				c.Start(victim)
				c.inLog(1, victim)
				c.publish(victim, 1)
				c.Stop(leader) // now it is needed for every quorum
				c.publish(victim, 1)
				c.Start(leader)
				c.Check(c.ctx, c.oracle)
			})
		}
	}
}

// failOnTheWay has the leader lie, so that the next log opens, and one honest member fail on the way where armed says.
func (c *accountable) failOnTheWay(armed *atomic.Pointer[string]) (leader, victim string) {
	c.publish("ca-a", 2)
	c.WaitForSameHeight(c.ctx)
	leader = c.reigns()
	honest := c.but(leader)
	victim = honest[1]
	armed.Store(&victim)
	c.liars[leader].lie(honest[1:]...)
	c.publish(honest[0], 2)
	soon, cancel := context.WithTimeout(c.ctx, 45*time.Second) // the others are in the next log already
	defer cancel()
	if err := c.Node(victim).Failure(soon); err == nil {
		c.t.Fatal("the step was never done")
	}
	return leader, victim
}

// TestFirstCheckpointOfALog: a member that stops right after it showed its first checkpoint of the next log, before any
// block of that, shows it again when it starts, though nobody else is there.
func TestFirstCheckpointOfALog(t *testing.T) {
	testtier.Soak(t)
	var armed atomic.Pointer[string]
	c := newEquivocal(t, func(name string, cfg *node.Config) {
		cfg.FS = &ledgertest.HookFS{FS: cfg.FS, Before: func(op ledgertest.Op) error {
			// What nobody waits for: it comes after the checkpoint was shown.
			if at := armed.Load(); at == nil || *at != name || op.Kind != "rename" || op.Path != filepath.Join(cfg.Dir, layout.Log(1), layout.Checkpoint) {
				return nil
			}
			armed.Store(nil)
			return errInjected
		}}
	})
	_, victim := c.failOnTheWay(&armed)
	shown, err := c.Node(victim).Head(c.ctx)
	if err != nil || shown.Origin != c.C.Set.Origin(1) {
		t.Fatalf("it showed %q: %v", shown.Origin, err)
	}
	c.Stop(victim)
	for _, name := range c.Running() {
		c.Stop(name)
	}
	c.Start(victim)
	again, err := c.Node(victim).Head(c.ctx)
	if err != nil || again.Origin != shown.Origin || again.Size < shown.Size {
		t.Errorf("it showed size %d of %s, and then size %d of %s: %v", shown.Size, shown.Origin, again.Size, again.Origin, err)
	}
	c.Start(c.but(victim)...)
	c.publish(victim, 1)
	c.Check(c.ctx, c.oracle)
}
