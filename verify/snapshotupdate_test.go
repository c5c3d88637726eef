package verify_test

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// updateBody returns the uncompressed body of an update to the newest tree, with the chunks of the given numbers.
func (w *world) updateBody(t testing.TB, from uint64, numbers ...uint64) []byte {
	t.Helper()
	var tree tlog.TileTree
	tiles := fullTiles{&tree, map[tlog.Tile][]byte{}}
	for _, entry := range w.entries {
		for _, d := range tree.Append(tlog.LeafHash(entry)) {
			tiles.full[d.Tile] = d.Data
		}
	}
	path, err := tlog.ConsistencyProof(tiles, from, w.size())
	testkit.Check(t, err)
	body := []byte{byte(len(path))}
	for _, h := range path {
		body = append(body, h[:]...)
	}
	chunks := w.chunks[w.size()-1]
	for _, n := range numbers {
		body = append(binary.BigEndian.AppendUint64(body, n), chunks[n%uint64(len(chunks))][:]...)
	}
	return body
}

type fullTiles struct {
	edge *tlog.TileTree
	full map[tlog.Tile][]byte
}

func (f fullTiles) ReadTile(t tlog.Tile) ([]byte, error) {
	if data, ok := f.full[t]; ok {
		return data, nil
	}
	return f.edge.ReadTile(t)
}

func TestSnapshotUpdate(t *testing.T) {
	w := history(t)
	p, from := w.c.Policy(), w.sizes[1]
	old, err := verify.ReadSnapshot(p, bytes.NewReader(w.snapshot(from)))
	testkit.Check(t, err)
	want, err := verify.ReadSnapshot(p, bytes.NewReader(w.snapshot(w.size())))
	testkit.Check(t, err)
	before, head, good := old.Encode(), ledger.SnapshotHead(w.epochOf(w.size()).do()), w.updateBody(t, from, 0, 1)
	flipped := func(at int) []byte { b := bytes.Clone(good); b[at] ^= 1; return b }
	for name, c := range map[string]struct {
		body []byte
		want reason.Code
	}{
		"a forged status":           {flipped(len(good) - 1), reason.WrongStatusRoot},
		"a changed chunk withheld":  {w.updateBody(t, from, 1), reason.WrongStatusRoot},
		"a new chunk withheld":      {w.updateBody(t, from, 0), reason.BadSnapshotFile},
		"chunks out of order":       {w.updateBody(t, from, 1, 0), reason.BadSnapshotFile},
		"a chunk twice":             {w.updateBody(t, from, 0, 1, 1), reason.BadSnapshotFile},
		"a chunk beyond the epoch":  {w.updateBody(t, from, 0, 1, 2), reason.BadSnapshotFile},
		"half a chunk":              {good[:len(good)-100], reason.BadSnapshotFile},
		"a wrong consistency proof": {flipped(5), reason.BadSnapshotFile},
		"half a consistency proof":  {good[:33], reason.BadSnapshotFile},
		"an empty body":             {nil, reason.BadSnapshotFile},
	} {
		if _, err := old.Update(p, bytes.NewReader(slices.Concat(head, zipped(c.body)))); code(err) != c.want {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	got, err := old.Update(p, bytes.NewReader(slices.Concat(head, zipped(good))))
	testkit.Check(t, err)
	if got.Counts != want.Counts || !bytes.Equal(got.Encode(), want.Encode()) {
		t.Errorf("the updated snapshot counts %v, and the downloaded one %v", got.Counts, want.Counts)
	}
	if !bytes.Equal(old.Encode(), before) {
		t.Error("an update changed the old snapshot")
	}
	back := slices.Concat(ledger.SnapshotHead(w.epochOf(from).do()), zipped([]byte{0}))
	if _, err := got.Update(p, bytes.NewReader(back)); code(err) != reason.Stale {
		t.Errorf("an update to a smaller tree: %v", err)
	}
}

// FuzzSnapshotUpdate checks that an accepted update has the statuses that the members signed.
func FuzzSnapshotUpdate(f *testing.F) {
	w := smallWorld(f, 1)
	p := w.c.Policy()
	old, err := verify.ReadSnapshot(p, bytes.NewReader(w.snapshot(w.sizes[0])))
	testkit.Check(f, err)
	head, want := ledger.SnapshotHead(w.epochOf(w.size()).do()), zipped(w.statuses(w.size()))
	f.Add(w.updateBody(f, w.sizes[0], 0))
	f.Fuzz(func(t *testing.T, body []byte) {
		s, err := old.Update(p, bytes.NewReader(slices.Concat(head, zipped(body))))
		if err == nil && !bytes.HasSuffix(s.Encode(), want) {
			t.Fatal("the verifier accepted statuses that nobody signed")
		}
	})
}
