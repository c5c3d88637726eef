package fsck_test

import (
	"crypto/ed25519"
	"encoding/binary"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

type emptyStore struct{}

func (emptyStore) Get([]byte) ([]byte, error) { return nil, nil }

// A log is a genesis block and one more block with four transactions: two publications of which the second is a
// duplicate, a transaction without an entry, a failed atomic transaction, and another publication.
type log struct {
	c       *ledgertest.Consortium
	on      record.Channel
	genesis [][]byte
	entries [][]byte // after the 14 entries of genesis: 14 tx, 15 op, 16 tx without operations, 17 tx, 18 op, 19 epoch
	whole   [][]byte // a second block, all of whose bodies are on the log
}

func makeLog(t *testing.T) log {
	t.Helper()
	c := ledgertest.Bootstrap(11, 1)
	b, err := ledger.ParseBlock(c.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	x, err := state.Execute(state.Empty(emptyStore{}), b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	l := log{c: c, on: x.State.Channel(), genesis: x.Entries}
	pub := func(serial string) []byte { return ledgertest.Publish(c.Device(serial, "acme-cells.example", 0)) }
	tx := func(n uint64, mode ledger.Mode, bodies ...[]byte) []byte {
		return c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: n, Mode: mode}, bodies, "acme-cells/line")
	}
	late := c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 9, Expires: ledgertest.Start}, [][]byte{pub("ACME-9")},
		"acme-cells/line")
	b, _, err = c.Block(l.on, ledgertest.Start.Add(time.Second), 1,
		tx(1, ledger.EachAlone, pub("ACME-1"), pub("OTHER-2")), late,
		tx(2, ledger.AllOrNothing, pub("ACME-3"), pub("OTHER-3")),
		tx(3, ledger.EachAlone, pub("ACME-4")))
	if err != nil {
		t.Fatal(err)
	}
	y, err := state.Execute(x.State, b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	l.entries = y.Entries
	b, _, err = c.Block(y.State.Channel(), ledgertest.Start.Add(2*time.Second), 1,
		tx(4, ledger.EachAlone, pub("ACME-5")))
	if err != nil {
		t.Fatal(err)
	}
	z, err := state.Execute(y.State, b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	l.whole = z.Entries
	return l
}

// mutate edits one entry of the block.
func (l log) mutate(t *testing.T, i int, change func(e *ledger.Entry)) [][]byte {
	t.Helper()
	e, err := ledger.ParseEntry(l.entries[i])
	if err != nil {
		t.Fatal(err)
	}
	change(e)
	out := slices.Clone(l.entries)
	switch {
	case e.Tx != nil:
		out[i] = e.Tx.Encode()
	case e.Op != nil:
		out[i] = e.Op.Encode()
	default:
		out[i] = e.Epoch.Encode()
	}
	return out
}

// resign changes the header and signs it again.
func resign(e *ledger.Entry, key ed25519.PrivateKey, change func(h *ledger.Header)) {
	h, _ := e.Epoch.Header.Decode()
	change(h)
	e.Epoch.Header = ledger.SignHeader(h, key)
}

// TestBlockConsistency checks that a block's header and epoch must match its contents. All these entries have correct
// hashes, so only a dishonest member could have cosigned them.
func TestBlockConsistency(t *testing.T) {
	l := makeLog(t)
	if len(l.genesis) != 14 || len(l.entries) != 6 {
		t.Fatalf("%d and %d entries", len(l.genesis), len(l.entries))
	}
	if got := fsck.FoldBlocks(l.genesis, l.genesis, l.entries, l.whole); len(got) > 0 {
		t.Errorf("%v", got)
	}
	block := l.c.Key("ca-a/block")
	same := func(*ledger.Header) {}
	for _, x := range []struct {
		name   string
		entry  int
		change func(e *ledger.Entry)
		want   string
	}{
		{"another key signs the header", 5, func(e *ledger.Entry) { resign(e, l.c.Key("ca-a/log"), same) },
			"header-unsigned"},
		{"another proposer", 5, func(e *ledger.Entry) { resign(e, block, func(h *ledger.Header) { h.Proposer[0]++ }) },
			"header-unsigned"},
		{"another payload", 5, func(e *ledger.Entry) { resign(e, block, func(h *ledger.Header) { h.Payload[0]++ }) },
			"the payload hash"},
		{"another unlogged transaction", 5, func(e *ledger.Entry) { e.Epoch.Unlogged[0].EntryHash[0]++ },
			"the payload hash"},
		{"an unlogged transaction elsewhere", 5, func(e *ledger.Entry) { e.Epoch.Unlogged[0].Position = 7 },
			"out of place"},
		{"an unlogged transaction twice", 5,
			func(e *ledger.Entry) { e.Epoch.Unlogged = append(e.Epoch.Unlogged, e.Epoch.Unlogged[0]) }, "out of place"},
		{"an unlogged transaction that is not in the block", 5, func(e *ledger.Entry) {
			e.Epoch.Unlogged = append(e.Epoch.Unlogged, ledger.Unlogged{Position: 9})
		}, "out of place"},
		{"another previous header", 5, func(e *ledger.Entry) {
			resign(e, block, func(h *ledger.Header) { h.Previous[0]++ })
		}, "cannot be applied"},
		{"another height", 5, func(e *ledger.Entry) { resign(e, block, func(h *ledger.Header) { h.Height++ }) },
			"cannot be applied"},
		{"an earlier time", 5, func(e *ledger.Entry) { resign(e, block, func(h *ledger.Header) { h.Time = 1 }) },
			"is not after the log's time"},
		{"view 0", 5, func(e *ledger.Entry) { resign(e, block, func(h *ledger.Header) { h.View = 0 }) },
			"cannot be applied"},
		{"another status root", 5, func(e *ledger.Entry) { e.Epoch.StatusRoot[0]++ }, "cannot be applied"},
		{"another body", 1, func(e *ledger.Entry) {
			e.Op.Body = ledgertest.Publish(l.c.Device("ACME-77", "acme-cells.example", 0))
		}, "not the operation that was signed"},
		{"another position", 1, func(e *ledger.Entry) { e.Op.Position = 1 }, "is out of place"},
		{"another transaction", 1, func(e *ledger.Entry) { e.Op.Tx = 16 }, "is out of place"},
		{"another time", 1, func(e *ledger.Entry) { e.Op.Effects.Time++ }, "its time differs"},
		{"other rules", 1, func(e *ledger.Entry) { e.Op.Effects.ProtocolVersion++ }, "wrong protocol version"},
		{"a refusal that was accepted", 0, func(e *ledger.Entry) { e.Tx.Codes[1] = reason.Accepted },
			"operations of entry 14 are missing"},
		{"an acceptance that was refused", 0, func(e *ledger.Entry) { e.Tx.Codes[0] = reason.QuotaDay },
			"is out of place"},
		{"an extra verdict", 0, func(e *ledger.Entry) { e.Tx.Codes = append(e.Tx.Codes, reason.QuotaDay) },
			"3 results for 2 operations"},
		{"neither all nor nothing", 2, func(e *ledger.Entry) { e.Tx.Codes[0] = reason.AlreadyPublished },
			"all-or-nothing"},
		{"an epoch that claims another first entry", 5, func(e *ledger.Entry) { e.Epoch.First++ }, "cannot be applied"},
	} {
		got := fsck.FoldBlocks(l.genesis, l.genesis, l.mutate(t, x.entry, x.change))
		if len(got) == 0 || !strings.Contains(got[0].What, x.want) {
			t.Errorf("%s: %v", x.name, got)
		}
	}
	got := fsck.FoldBlocks(ledgerGenesis(t, 12), l.genesis)
	if len(got) != 1 || !strings.Contains(got[0].What, "does not match genesis.block") {
		t.Errorf("another genesis: %v", got)
	}
	if got := fsck.FoldBlocks(nil, l.genesis, l.entries[:3]); len(got) != 1 ||
		!strings.Contains(got[0].What, "inside the block") {
		t.Errorf("half a block: %v", got)
	}
	if got := fsck.FoldBlocks(nil, l.genesis, [][]byte{{0x80}}); len(got) != 1 ||
		!strings.Contains(got[0].What, "is malformed") {
		t.Errorf("no entry: %v", got)
	}
}

func ledgerGenesis(t *testing.T, seed uint64) [][]byte {
	b, err := ledger.ParseBlock(ledgertest.Bootstrap(seed, 1).Genesis)
	if err != nil {
		t.Fatal(err)
	}
	x, err := state.Execute(state.Empty(emptyStore{}), b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	return x.Entries
}

// TestRevalidation checks that fsck verifies signatures and revalidates operations.
func TestRevalidation(t *testing.T) {
	l := makeLog(t)
	// forge corrupts a transaction's signature, and recomputes all hashes so that the block is otherwise consistent.
	forge := func(entries [][]byte, i int) [][]byte {
		e, err := ledger.ParseEntry(entries[i])
		if err != nil {
			t.Fatal(err)
		}
		env := e.Tx.Envelope
		env[len(env)-1] ^= 1
		out := slices.Clone(entries)
		out[i] = e.Tx.Encode()
		last, err := ledger.ParseEntry(out[len(out)-1])
		if err != nil {
			t.Fatal(err)
		}
		var hashes []tlog.Hash
		for _, raw := range out {
			if e, _ := ledger.ParseEntry(raw); e.Tx != nil {
				hashes = append(hashes, tlog.LeafHash(e.Tx.Envelope))
				if len(hashes) == 1 && len(last.Epoch.Unlogged) == 1 {
					hashes = append(hashes, last.Epoch.Unlogged[0].EntryHash)
				}
			}
		}
		resign(last, l.c.Key("ca-a/block"), func(h *ledger.Header) { h.Payload = tlog.Root(hashes) })
		out[len(out)-1] = last.Epoch.Encode()
		return out
	}
	bad := forge(l.entries, 3)
	got := fsck.FoldBlocks(nil, l.genesis, bad)
	if len(got) != 1 || !strings.Contains(got[0].What, "the log accepts it, but the rules refuse it: bad-signature") {
		t.Errorf("%v", got)
	}
	if got := fsck.FoldBlocks(nil, l.genesis, l.entries, forge(l.whole, 0)); len(got) != 1 ||
		!strings.Contains(got[0].What, "fails validation") {
		t.Errorf("%v", got)
	}
	// These effects differ from those that validation gives.
	e, err := ledger.ParseEntry(l.whole[1])
	if err != nil {
		t.Fatal(err)
	}
	two := uint64(2)
	e.Op.Effects.Protection = &two
	whole := slices.Clone(l.whole)
	whole[1] = e.Op.Encode()
	if got := fsck.FoldBlocks(nil, l.genesis, l.entries, whole); len(got) != 1 ||
		!strings.Contains(got[0].What, "fails validation") {
		t.Errorf("%v", got)
	}
}

// TestTileDamage uses more than 65,536 entries, so that there is a full tile of level 1.
func TestTileDamage(t *testing.T) {
	testtier.Slow(t)
	const size = 65536 + 256 + 3
	fs := vfs.NewMem()
	var tree tlog.TileTree
	var bundle []byte
	number := uint64(0)
	for i := range uint64(size) {
		entry := binary.BigEndian.AppendUint64(nil, i)
		bundle, _ = tlog.AppendBundleEntry(bundle, entry)
		for _, d := range tree.Append(tlog.LeafHash(entry)) {
			put(t, fs, path.Join("d/log/0", d.Tile.Path()), d.Data)
		}
		if i%256 == 255 {
			file := testkit.Must(tilestore.Compress(testkit.Must(tlog.SplitBundle(bundle))))
			put(t, fs, path.Join("d/log/0", tilestore.FileName(tlog.Tile{Level: -1, Index: number})), file)
			number, bundle = number+1, nil
		}
	}
	put(t, fs, "d/log/0/edge", append(binary.BigEndian.AppendUint64(nil, number), bundle...))
	root := tree.Root()
	if got := fsck.ReadTree(fs, "d", size, root); len(got) > 0 {
		t.Fatal(got)
	}
	files := contents(t, fs, "d")
	for _, x := range []struct{ flip, want string }{
		{"tile/1/000", "tile/1/000"}, {"tile/0/000", "tile/0/000"}, {"tile/0/256", "tile/0/256"},
		{"tile/entries/000.gz", "tile/entries/000.gz"}, {"tile/entries/256.gz", "tile/entries/256.gz"},
		{"edge", "edge"},
	} {
		name := "d/log/0/" + x.flip
		data, ok := files[name]
		if !ok {
			t.Fatalf("no %s", name)
		}
		for _, bit := range []int{40, 8*len(data) - 1} {
			bad := slices.Clone(data)
			bad[bit/8] ^= 1 << (bit % 8)
			put(t, fs, name, bad)
			if got := fsck.ReadTree(fs, "d", size, root); len(got) != 1 || got[0].Path != "log/0/"+x.want {
				t.Errorf("bit %d of %s: %v", bit, x.flip, got)
			}
		}
		if err := fs.Remove(name); err != nil {
			t.Fatal(err)
		}
		got := fsck.ReadTree(fs, "d", size, root)
		if len(got) != 1 || got[0].Path != "log/0/"+x.want || got[0].What != "is missing" {
			t.Errorf("%s is missing: %v", x.flip, got)
		}
		put(t, fs, name, data)
	}
	// A bundle and its tile are both wrong, at different entries. The bundle's file is well formed.
	entries := testkit.Must(tlog.SplitBundle(testkit.Must(tilestore.Decompress(files["d/log/0/tile/entries/000.gz"]))))
	entries[140][3] ^= 4
	put(t, fs, "d/log/0/tile/entries/000.gz", testkit.Must(tilestore.Compress(entries)))
	bad := slices.Clone(files["d/log/0/tile/0/000"])
	bad[1000] ^= 4
	put(t, fs, "d/log/0/tile/0/000", bad)
	got := fsck.ReadTree(fs, "d", size, root)
	if !reports(got, "log/0/tile/entries/000.gz") || !reports(got, "log/0/tile/0/000") {
		t.Errorf("%v", got)
	}
}
