package node_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
)

// nodeTiles reads a node's tiles, and optionally alters them.
type nodeTiles struct {
	ctx context.Context
	n   *node.Member
	lie func(tlog.Tile, []byte) []byte
}

func (c nodeTiles) ReadTile(tile tlog.Tile) ([]byte, error) {
	data, err := c.n.Tile(c.ctx, tile)
	if err == nil && c.lie != nil {
		data = c.lie(tile, append([]byte{}, data...))
	}
	return data, err
}

// donor runs the workload on a new node, and leaves the node open.
func donor(t *testing.T, c *ledgertest.Consortium) (*node.Member, ledger.Head) {
	t.Helper()
	fs := vfs.NewMem()
	mustInit(t, c, fs)
	n, err := node.Open(t.Context(), nodetest.Config(c, fs, &ledgertest.Clock{}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := nodetest.Run(t.Context(), n, workload(c), func(nodetest.Acked, ledger.Head) {}); err != nil {
		t.Fatal(err)
	}
	head, err := n.Head(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return n, head
}

// initForRestore creates the directory of a member that has lost its data, without the files that only Raft reads.
func initForRestore(t *testing.T, cfg node.Config) {
	t.Helper()
	if err := node.Init(cfg); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(cfg.FS.RemoveAll("node/orderer"), durablefs.SyncDir(cfg.FS, "node")); err != nil {
		t.Fatal(err)
	}
}

// restoreConfig returns the configuration of a member that has lost its data. It restores one block at a time.
func restoreConfig(c *ledgertest.Consortium, fs vfs.FS) node.Config {
	cfg := nodetest.Config(c, fs, &ledgertest.Clock{})
	cfg.Rejoin, cfg.Part = true, 1
	return cfg
}

// checkRestored checks that the directory passes fsck and contains the donor's log.
func checkRestored(t *testing.T, fs vfs.FS, head ledger.Head) {
	t.Helper()
	if err := checkDirectory(fs); err != nil {
		t.Error(err)
	}
	_, sum, err := fsck.Check(fsck.Config{FS: fs, Dir: "node", Engines: policies.NewEngines(),
		Member: "ca-a"})
	if err != nil || sum.Size != head.Size || sum.Root != head.Root {
		t.Errorf("restored size %d of %d, root %x, %v", sum.Size, head.Size, sum.Root, err)
	}
}

// TestRestoreCrashEverywhere simulates crashes while a log is restored. The directory must pass fsck, and the restore
// must be able to continue.
func TestRestoreCrashEverywhere(t *testing.T) {
	testtier.Slow(t)
	every := ledgertest.Every(29)
	rng := rand.New(rand.NewPCG(ledgertest.Seed(t), 0))
	c := ledgertest.Bootstrap(9, 1)
	n, head := donor(t, c)
	from := nodeTiles{ctx: t.Context(), n: n}
	mem := vfs.NewCrashableMem()
	initForRestore(t, restoreConfig(c, mem))
	hook := &ledgertest.HookFS{FS: mem}
	midway, parts := 0, 0
	var between atomic.Bool // forces a crash after the second part; the first is the genesis block
	watched := nodeTiles{ctx: t.Context(), n: n, lie: func(tile tlog.Tile, data []byte) []byte {
		if tile.Level == tlog.EntriesLevel {
			if parts++; parts == 3 {
				between.Store(true)
			}
		}
		return data
	}}
	hook.Before = func(op ledgertest.Op) error {
		if !between.Swap(false) && op.N%every != 0 {
			return nil
		}
		ways := []int{0, 100, rng.IntN(100)}
		if strings.Contains(op.Path, "/index") {
			ways = ways[:2] // as in TestCrashEverywhere
		}
		for _, kept := range ways {
			clone := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng})
			if err := checkDirectory(clone); err != nil {
				t.Errorf("fsck after a crash before step %d (%s %s), %d%% kept: %v", op.N, op.Kind, op.Path, kept, err)
			}
			if _, sum, err := fsck.Check(fsck.Config{FS: clone, Dir: "node", Engines: policies.NewEngines(),
				Member: "ca-a"}); err == nil && sum.Height > 0 && sum.Size < head.Size {
				midway++
			}
			if err := node.Restore(t.Context(), restoreConfig(c, clone), head.Note, from); err != nil {
				t.Errorf("after a crash before step %d (%s %s), %d%% kept: %v", op.N, op.Kind, op.Path, kept, err)
				continue
			}
			checkRestored(t, clone, head)
		}
		return nil
	}
	if err := node.Restore(t.Context(), restoreConfig(c, hook), head.Note, watched); err != nil {
		t.Fatal(err)
	}
	checkRestored(t, mem, head)
	if midway == 0 {
		t.Error("no crash occurred between two parts")
	}
}

// TestRestoreCompactsIndex checks that a restored index has all its tables in one level.
func TestRestoreCompactsIndex(t *testing.T) {
	c := ledgertest.Bootstrap(9, 1)
	n, head := donor(t, c)
	mem := vfs.NewMem()
	initForRestore(t, restoreConfig(c, mem))
	if err := node.Restore(t.Context(), restoreConfig(c, mem), head.Note,
		nodeTiles{ctx: t.Context(), n: n}); err != nil {
		t.Fatal(err)
	}
	db, err := pebble.Open("node/index", &pebble.Options{
		FS: mem, FormatMajorVersion: pebble.FormatNewest, ReadOnly: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	levels := 0
	for _, l := range db.Metrics().Levels {
		if l.TablesCount > 0 {
			levels++
		}
	}
	if young := db.Metrics().Levels[0].TablesCount; levels != 1 || young != 0 {
		t.Errorf("the tables are in %d levels, with %d in level 0", levels, young)
	}
}

// TestRestoreRejectsAlteredTiles checks that a restore keeps nothing that the source has altered.
func TestRestoreRejectsAlteredTiles(t *testing.T) {
	c := ledgertest.Bootstrap(9, 1)
	n, head := donor(t, c)
	for name, lie := range map[string]func(tlog.Tile, []byte) []byte{
		"altered entry": func(tile tlog.Tile, data []byte) []byte {
			if tile.Level == tlog.EntriesLevel && tile.Index == 0 {
				data[len(data)-100] ^= 1 // inside a certificate: it applies cleanly, but gives a different root
			}
			return data
		},
		"altered hash": func(tile tlog.Tile, data []byte) []byte {
			if tile.Level == 0 && tile.Index == head.Size/tlog.TileWidth {
				data[len(data)-1] ^= 1
			}
			return data
		},
		"truncated bundle": func(tile tlog.Tile, data []byte) []byte {
			if tile.Level == tlog.EntriesLevel {
				return data[:len(data)-1]
			}
			return data
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			cfg := restoreConfig(c, fs)
			initForRestore(t, cfg)
			if err := node.Restore(t.Context(), cfg, head.Note, nodeTiles{t.Context(), n, lie}); err == nil {
				t.Fatal("the altered log was restored")
			}
			if err := checkDirectory(fs); err != nil {
				t.Error(err)
			}
			if err := node.Restore(t.Context(), cfg, head.Note, nodeTiles{ctx: t.Context(), n: n}); err != nil {
				t.Fatal(err)
			}
			checkRestored(t, fs, head)
		})
	}
	fs := vfs.NewMem()
	cfg := restoreConfig(c, fs)
	initForRestore(t, cfg)
	other := ledgertest.Bootstrap(10, 1)
	m, foreign := donor(t, other)
	if err := node.Restore(t.Context(), cfg, foreign.Note, nodeTiles{ctx: t.Context(), n: m}); err == nil {
		t.Error("another consortium's log was restored")
	}
}
