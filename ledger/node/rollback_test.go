package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/node"
)

// backUpAndAdvance backs up the directory of ca-d, and then lets ca-d sign more. The returned function restores the
// backup.
func (c *cluster) backUpAndAdvance() (restore func()) {
	c.t.Helper()
	c.publish("ca-a", 1)
	c.Stop("ca-d")
	restore = c.Save("ca-d")
	c.Start("ca-d")
	c.publish("ca-a", 1)
	c.publish("ca-b", 1)
	c.awaitCosignature("ca-a", "ca-d")
	return restore
}

// TestRolledBackWhilePartitioned starts a member from an old backup while it cannot reach its peers. It must sign
// nothing, and must stop once its peers report its newer cosignature. The cluster fails the test if any member signs a
// smaller tree than before.
func TestRolledBackWhilePartitioned(t *testing.T) {
	testtier.Soak(t)
	c := newCluster(t, 4, 0)
	restore := c.backUpAndAdvance()
	c.Stop("ca-d")
	restore()
	c.BlockExchange(true)
	c.Start("ca-d")
	if h, err := c.Node("ca-d").Health(c.ctx); err != nil || h.OK || h.Error == "" {
		t.Errorf("%+v, %v", h, err)
	}
	c.BlockExchange(false)
	soon, cancel := context.WithTimeout(c.ctx, 30*time.Second)
	defer cancel()
	if err := c.Node("ca-d").Failure(soon); !errors.Is(err, node.ErrRolledBack) {
		t.Errorf("got %v, want ErrRolledBack", err)
	}
	c.publish("ca-a", 1)
	c.Stop("ca-d")
	c.Wipe("ca-d")
	c.Start("ca-d")
	c.publish("ca-d", 1)
	c.Check(c.ctx, c.oracle)
}

// TestRolledBackAfterFullRestart stops all members, and starts one from an old backup. The others have forgotten its
// cosignatures, so it must sign nothing below their final size, and then continue with them.
func TestRolledBackAfterFullRestart(t *testing.T) {
	testtier.Soak(t)
	c := newCluster(t, 4, 0)
	restore := c.backUpAndAdvance()
	c.Stop("ca-d")
	c.publish("ca-a", 1) // peers store only the newest cosignatures, and these lack ca-d's
	final, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range c.Running() {
		c.Stop(name)
	}
	restore()
	log, guard := &logBuffer{}, c.Configure
	c.Configure = func(name string, cfg *node.Config) {
		if guard(name, cfg); name == "ca-d" {
			cfg.Log = slog.New(slog.NewTextHandler(log, nil))
		}
	}
	c.Start("ca-d")
	c.Start("ca-a", "ca-b", "ca-c")
	c.publish("ca-a", 1)
	c.publish("ca-d", 1)
	c.Check(c.ctx, c.oracle)
	if log.count(fmt.Sprintf(`msg="this member has started signing" least=%d`, final.Size)) != 1 {
		t.Errorf("ca-d did not start signing at size %d", final.Size)
	}
}

// logBuffer collects a node's log output.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) count(what string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), what)
}
