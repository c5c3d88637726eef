package fsck_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// TestFlippedIndexBit checks that a flipped bit in a table is always detected, and that the table is named. A bit in
// another of Pebble's files must be blamed on the index, unless a node still reads the same state.
func TestFlippedIndexBit(t *testing.T) {
	testtier.Slow(t)
	d := build(t)
	readState := func() map[string][]byte {
		all := d.records(t)
		delete(all, layout.FinalKey) // It may lose a renewal of its cosignatures, as it can in a crash.
		return all
	}
	want := readState()
	for name, data := range contents(t, d.fs, "node/index") {
		rel := strings.TrimPrefix(name, "node/")
		if len(data) == 0 {
			continue
		}
		d.flips(t, name, data, 6, func(bit int, findings []fsck.Finding, _ fsck.Summary) {
			switch {
			case path.Ext(rel) == ".sst":
				if !reports(findings, rel) {
					t.Errorf("bit %d of %s: the table is not named: %v", bit, rel, findings)
				}
			case reports(findings, "index"):
			case fsck.Differs(findings) || !maps.EqualFunc(readState(), want, bytes.Equal):
				t.Errorf("bit %d of %s: the index is not named: %v", bit, rel, findings)
			}
		})
	}
}

// manifest returns the name of the manifest that Pebble reads.
func (d dir) manifest(t *testing.T) string {
	t.Helper()
	desc, err := pebble.Peek("node/index", d.fs)
	if err != nil {
		t.Fatal(err)
	}
	return path.Base(desc.ManifestFilename)
}

func TestMissingIndexFile(t *testing.T) {
	d := build(t)
	for name, data := range contents(t, d.fs, "node/index") {
		base := path.Base(name)
		if base == "LOCK" || strings.HasPrefix(base, "OPTIONS") ||
			(strings.HasPrefix(base, "MANIFEST") && base != d.manifest(t)) {
			continue
		}
		if err := d.fs.Remove(name); err != nil {
			t.Fatal(err)
		}
		findings, _ := d.check(t)
		if !slices.ContainsFunc(findings, func(f fsck.Finding) bool {
			return !f.Note && strings.HasPrefix(f.Path, "index")
		}) {
			t.Errorf("%s is missing: %v", name, findings)
		}
		put(t, d.fs, name, data)
	}
}

// edit changes the index through Pebble, runs a check, and restores the files.
func (d dir) edit(t *testing.T, change func(b *pebble.Batch)) []fsck.Finding {
	t.Helper()
	before := contents(t, d.fs, "node/index")
	db, err := pebble.Open("node/index", &pebble.Options{
		FS: d.fs, FormatMajorVersion: pebble.FormatNewest, Logger: silent{},
	})
	if err != nil {
		t.Fatal(err)
	}
	b := db.NewBatch()
	change(b)
	if err := b.Commit(pebble.Sync); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	findings, _ := d.check(t)
	for name := range contents(t, d.fs, "node/index") {
		if _, ok := before[name]; !ok {
			if err := d.fs.Remove(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, data := range before {
		put(t, d.fs, name, data)
	}
	return findings
}

type silent struct{}

func (silent) Infof(string, ...any)      {}
func (silent) Errorf(string, ...any)     {}
func (silent) Fatalf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }

func mentions(findings []fsck.Finding, text string) bool {
	return slices.ContainsFunc(findings, func(f fsck.Finding) bool {
		return !f.Note && f.Path == "index" && strings.Contains(f.What, text)
	})
}

// records reads the index.
func (d dir) records(t *testing.T) map[string][]byte {
	t.Helper()
	mem := vfs.NewMem()
	for name, data := range contents(t, d.fs, "node/index") {
		put(t, mem, name, data)
	}
	db, err := pebble.Open("node/index", &pebble.Options{
		FS: mem, FormatMajorVersion: pebble.FormatNewest, Logger: silent{},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	it, err := db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	out := map[string][]byte{}
	for ok := it.First(); ok; ok = it.Next() {
		out[string(it.Key())] = bytes.Clone(it.Value())
	}
	return out
}

var kindNames = map[record.Kind]string{
	'k': "key",
	'd': "device",
	'i': "CertID",
	't': "transaction",
	'o': "organisation",
	'n': "namespace",
	'r': "registered key",
	'u': "usage",
	'c': "status chunk",
	'h': "block",
	'm': "channel",
}

// TestRecords checks that a changed bit, a deletion and an addition are reported for every kind of record.
func TestRecords(t *testing.T) {
	testtier.Slow(t)
	d := build(t)
	seen := map[byte]bool{}
	all := d.records(t)
	for key, value := range all {
		kind := key[0]
		if key[0] == layout.FinalKey[0] || seen[kind] {
			continue
		}
		seen[kind] = true
		name := fmt.Sprintf("%s record %x", kindNames[record.Kind(kind)], key[1:])
		for _, bit := range []int{0, 8*len(value) - 1, 4 * len(value)} {
			bad := bytes.Clone(value)
			bad[bit/8] ^= 1 << (bit % 8)
			got := d.edit(t, func(b *pebble.Batch) { b.Set([]byte(key), bad, nil) })
			if len(got) != 1 || !mentions(got, name+": differs") {
				t.Errorf("bit %d of %s: %v", bit, name, got)
			}
		}
		got := d.edit(t, func(b *pebble.Batch) { b.Delete([]byte(key), nil) })
		if len(got) != 1 || !mentions(got, name+": is missing") {
			t.Errorf("%s deleted: %v", name, got)
		}
		extra := append([]byte(key), 'x')
		name = fmt.Sprintf("%s record %x", kindNames[record.Kind(kind)], extra[1:])
		if got := d.edit(t, func(b *pebble.Batch) { b.Set(extra, value, nil) }); len(got) != 1 ||
			!mentions(got, name+": does not follow from the log") {
			t.Errorf("%s added: %v", name, got)
		}
	}
	for kind, name := range kindNames {
		if !seen[byte(kind)] {
			t.Errorf("no %s record was tried", name)
		}
	}
	for _, key := range []string{"zz", "\x00", ""} {
		got := d.edit(t, func(b *pebble.Batch) { b.Set([]byte(key), []byte("x"), nil) })
		if len(got) != 1 || !mentions(got, "does not follow from the log") {
			t.Errorf("key %q: %v", key, got)
		}
	}
	// The records of refused rekeys do not follow from the log, but the log must show that they were refused.
	note := state.Key(record.KindRekey, record.RekeyKey(1, 0))
	if got := d.edit(t, func(b *pebble.Batch) { b.Set(note, []byte("x"), nil) }); len(got) != 1 ||
		!mentions(got, "refused rekey record 00000000000000010000: does not follow from the log") {
		t.Errorf("a rekey that was never refused: %v", got)
	}
	got := d.edit(t, func(b *pebble.Batch) { b.DeleteRange([]byte("i"), []byte("j"), nil) })
	if len(got) != 51 || !strings.Contains(got[50].What, "more records") {
		t.Errorf("all CertIDs deleted: %d problems", len(got))
	}
}

// TestFinalRecord checks that a change of any bit of the final record is detected.
func TestFinalRecord(t *testing.T) {
	testtier.Slow(t)
	d := build(t)
	value := d.records(t)[layout.FinalKey]
	sound, err := layout.ParseFinal(value)
	if err != nil {
		t.Fatal(err)
	}
	step := 7
	if !testtier.Long() {
		step = 307
	}
	for bit := 0; bit < 8*len(value); bit += step {
		bad := bytes.Clone(value)
		bad[bit/8] ^= 1 << (bit % 8)
		if f, err := layout.ParseFinal(bad); err == nil && f.Index != sound.Index {
			continue // The position in Raft's log does not follow from the ledger's log.
		}
		got := d.edit(t, func(b *pebble.Batch) { b.Set([]byte(layout.FinalKey), bad, nil) })
		if !mentions(got, "final record") {
			t.Fatalf("bit %d: %v", bit, got)
		}
	}
	got := d.edit(t, func(b *pebble.Batch) { b.Delete([]byte(layout.FinalKey), nil) })
	if len(got) != 1 || !mentions(got, "final record: is missing") {
		t.Errorf("deleted: %v", got)
	}
	set := func(field string, change func(f *layout.Final)) {
		t.Helper()
		f, err := layout.ParseFinal(value)
		if err != nil {
			t.Fatal(err)
		}
		change(f)
		got := d.edit(t, func(b *pebble.Batch) { b.Set([]byte(layout.FinalKey), ledger.Encode(f), nil) })
		if !mentions(got, "final record: "+field) {
			t.Errorf("%s: %v", field, got)
		}
	}
	set("size", func(f *layout.Final) { f.Size++ })
	set("root", func(f *layout.Final) { f.Root[3]++ })
	set("height", func(f *layout.Final) { f.Height++; f.Index++ })
	set("view", func(f *layout.Final) { f.View++ })
	set("header", func(f *layout.Final) { f.Header[9]++ })
	set("its checkpoint does not verify", func(f *layout.Final) {
		f.Checkpoint = bytes.Replace(f.Checkpoint, []byte("test.example"), []byte("tesT.example"), 1)
	})
	set("its checkpoint does not verify: a signature by", func(f *layout.Final) {
		f.Checkpoint = append(f.Checkpoint, f.Checkpoint[bytes.LastIndex(f.Checkpoint, []byte("\n—"))+1:]...)
		f.Checkpoint = bytes.Replace(f.Checkpoint, []byte("— test.example/ca-a"), []byte("— test.example/ca-b"), 1)
	})
	set("it has no checkpoint", func(f *layout.Final) { f.Checkpoint = []byte{} })
	// The node stopped while it was catching up, and the checkpoint is signed by members that the index does not know
	// yet.
	f, err := layout.ParseFinal(value)
	if err != nil {
		t.Fatal(err)
	}
	cp := tlog.Checkpoint{Origin: "test.example/main/0", Size: f.Size + 40, Root: ledger.Hash{1}}
	f.Checkpoint = tlog.FormatNote(cp, []tlog.Signature{
		tlog.Cosign(cp, "test.example/ca-a", uint64(ledgertest.Start.Unix()), d.c.Key("ca-a/cosigning")),
		tlog.Cosign(cp, "test.example/ca-x", uint64(ledgertest.Start.Unix()), d.c.Key("ca-x/cosigning")),
	})
	if got := d.edit(t,
		func(b *pebble.Batch) { b.Set([]byte(layout.FinalKey), ledger.Encode(f), nil) }); slices.ContainsFunc(got,
		func(f fsck.Finding) bool { return !f.Note }) {
		t.Errorf("while it caught up: %v", got)
	}
}

// TestGuard checks that a panic or a call to Fatalf inside Pebble becomes an error, and does not end the process.
func TestGuard(t *testing.T) {
	for name, f := range map[string]func() error{
		"panic": func() error { panic("x") },
		"fatal": func() error { fsck.Fatal(); return nil },
		"error": func() error { return errors.New("x") },
	} {
		if fsck.Guard(f) == nil {
			t.Errorf("%s: no error", name)
		}
	}
	if err := fsck.Guard(func() error { return nil }); err != nil {
		t.Error(err)
	}
}
