package fsck_test

import (
	"crypto"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/policies"
)

// TestCrashLeavesNoDifference checks that fsck reports only notes after a crash at any step.
func TestCrashLeavesNoDifference(t *testing.T) {
	testtier.Slow(t)
	every := ledgertest.Every(17)
	seed := ledgertest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	c := ledgertest.Bootstrap(7, 1)
	mem := vfs.NewCrashableMem()
	if err := node.Init(nodetest.Config(c, mem, &ledgertest.Clock{})); err != nil {
		t.Fatal(err)
	}
	// The hook only copies the disk. If it also checked the copies, the leader might take its disk for hung.
	type crash struct {
		before ledgertest.Op
		kept   int // percent of the unsynced data
		disk   *vfs.MemFS
	}
	var crashes []crash
	hook := &ledgertest.HookFS{FS: mem}
	hook.Before = func(op ledgertest.Op) error {
		if op.N%every != 0 {
			return nil
		}
		for _, kept := range []int{0, 100, rng.IntN(100)} {
			disk := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng})
			crashes = append(crashes, crash{before: op, kept: kept, disk: disk})
		}
		return nil
	}
	clock := &ledgertest.Clock{}
	for _, part := range [][]nodetest.Submission{workload(c)[:4], workload(c)[4:]} {
		run(t, c, hook, clock, part)
		clock.Advance(time.Second)
	}

	d := newDir(c, mem)
	notes := map[string]int{}
	for _, crash := range crashes {
		d.fs = crash.disk
		findings, _ := d.check(t)
		if fsck.Differs(findings) && !opens(d.fs) {
			// Pebble itself does not survive if only one of two names in the same directory sync is lost.
			notes["index lost by Pebble"]++
			continue
		}
		for _, f := range findings {
			if !f.Note {
				op := crash.before
				t.Errorf("seed %d: crash before step %d (%s %s), %d%% kept: %v",
					seed, op.N, op.Kind, op.Path, crash.kept, f)
			}
			what, _, _ := strings.Cut(f.What, " ")
			notes[strings.TrimRight(f.Path, "0123456789")+" "+what]++
		}
	}
	t.Logf("%d steps; notes: %v", hook.Steps(), notes)
}

// opens reports whether Pebble can open the index for writing.
func opens(fs vfs.FS) bool {
	db, err := pebble.Open("node/index", &pebble.Options{
		FS: fs, FormatMajorVersion: pebble.FormatNewest, Logger: silent{},
	})
	return err == nil && db.Close() == nil
}

// copy returns a copy of the directory.
func (d dir) copy(t testing.TB) dir {
	t.Helper()
	out := newDir(d.c, vfs.NewMem())
	for name, data := range contents(t, d.fs, "node") {
		put(t, out.fs, name, data)
	}
	return out
}

// TestMixedFiles checks that fsck detects files that are each valid but do not belong together.
func TestMixedFiles(t *testing.T) {
	d := newDir(ledgertest.Bootstrap(7, 1), vfs.NewMem())
	if err := node.Init(nodetest.Config(d.c, d.fs, &ledgertest.Clock{})); err != nil {
		t.Fatal(err)
	}
	clock := &ledgertest.Clock{}
	work := workload(d.c)
	run(t, d.c, d.fs, clock, work[:3])
	old := d.copy(t)
	clock.Advance(time.Second)
	run(t, d.c, d.fs, clock, work[3:])
	before, after := contents(t, old.fs, "node"), contents(t, d.fs, "node")
	mix := func(from map[string][]byte, prefix string) dir {
		out := newDir(d.c, vfs.NewMem())
		for name, data := range after {
			if !strings.HasPrefix(name, "node/"+prefix) {
				put(t, out.fs, name, data)
			}
		}
		for name, data := range from {
			if strings.HasPrefix(name, "node/"+prefix) {
				put(t, out.fs, name, data)
			}
		}
		return out
	}
	for prefix, want := range map[string]string{
		"index/":      "index",
		"log/0/edge":  "log/0/edge",
		"log/0/tile/": "log/0/tile/0/000",
	} {
		from := before
		if prefix == "log/0/tile/" {
			from = nil
		}
		findings, _ := mix(from, prefix).check(t)
		if !slices.ContainsFunc(findings, func(f fsck.Finding) bool {
			return !f.Note && strings.HasPrefix(f.Path, want)
		}) {
			t.Errorf("%s of an earlier day: %v", prefix, findings)
		}
	}
	// An older checkpoint is only a note, because the next start rewrites it. An older signer memory cannot be detected
	// from the files.
	findings, _ := mix(before, "log/0/checkpoint").check(t)
	if len(findings) != 1 || findings[0].Path != "log/0/checkpoint" || !findings[0].Note {
		t.Errorf("checkpoint of an earlier day: %v", findings)
	}
	// Replace each file in turn with that of another consortium.
	other := newDir(ledgertest.Bootstrap(9, 1), vfs.NewMem())
	if err := node.Init(nodetest.Config(other.c, other.fs, &ledgertest.Clock{})); err != nil {
		t.Fatal(err)
	}
	run(t, other.c, other.fs, &ledgertest.Clock{}, workload(other.c))
	foreign := contents(t, other.fs, "node")
	for _, name := range []string{"genesis.block", "signer", "log/0/checkpoint", "log/0/edge", "index/"} {
		findings, _ := mix(foreign, name).check(t)
		if !slices.ContainsFunc(findings, func(f fsck.Finding) bool {
			return !f.Note && strings.HasPrefix(f.Path, name[:5]) || !f.Note && name == "genesis.block"
		}) {
			t.Errorf("another consortium's %s: %v", name, findings)
		}
	}
}

// TestSignerMemory checks that the fields that the memory's signature does not cover are compared with the log.
func TestSignerMemory(t *testing.T) {
	d := build(t)
	f, err := layout.ParseFinal(d.records(t)[layout.FinalKey])
	if err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(st *commit.Statement){
		"":       func(st *commit.Statement) {},
		"log":    func(st *commit.Statement) { st.Log++ },
		"height": func(st *commit.Statement) { st.Height-- },
		"header": func(st *commit.Statement) { st.Header[0]++ },
		"root":   func(st *commit.Statement) { st.Root[0]++ },
		"size":   func(st *commit.Statement) { st.Size-- },
	} {
		if err := d.fs.Remove("node/signer"); err != nil {
			t.Fatal(err)
		}
		s, err := cosign.Open(cosign.Config{
			FS:        d.fs,
			Path:      "node/signer",
			Keys:      []crypto.Signer{d.c.Key("ca-a/cosigning")},
			Name:      "test.example/ca-a",
			Origin:    func(log uint64) string { return fmt.Sprintf("test.example/main/%d", log) },
			Channel:   d.c.Channel,
			Inception: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		st := commit.Statement{Height: f.Height, Size: f.Size, Root: f.Root, Header: f.Header, Time: 1}
		change(&st)
		if _, err := s.Sign(commit.Sign{Statement: st, Key: s.VKeys()[0]}); err != nil {
			t.Fatal(err)
		}
		findings, _ := d.check(t)
		if name == "" {
			if len(findings) > 0 {
				t.Error(findings)
			}
		} else if !reports(findings, "signer") ||
			slices.ContainsFunc(findings, func(f fsck.Finding) bool { return f.Path != "signer" }) {
			t.Errorf("another %s: %v", name, findings)
		}
	}
	findings, _, err := fsck.Check(fsck.Config{FS: d.fs, Dir: "node", Engines: policies.NewEngines(),
		Member: "ca-z"})
	if err != nil || !reports(findings, "signer") {
		t.Errorf("%v %v", findings, err)
	}
}

// TestSignerOfAnOpenedLog checks that a member may have cosigned in a newly opened log before a quorum has.
func TestSignerOfAnOpenedLog(t *testing.T) {
	for _, c := range []struct {
		log, newest, begun uint64
		sound              bool
	}{{0, 0, 0, true}, {1, 0, 1, true}, {1, 1, 0, true}, {1, 0, 0, false}, {3, 1, 2, false}} {
		if got := fsck.CompareMemory(c.log, c.newest, c.begun); (len(got) == 0) != c.sound {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// TestTemporaryFilesAreNotes checks that a temporary file that a crash left behind is a note, not a fault.
func TestTemporaryFilesAreNotes(t *testing.T) {
	d := build(t)
	for _, name := range []string{layout.Signer, layout.Rejoin, layout.Diverged, layout.Opened} {
		put(t, d.fs, "node/"+name+layout.Temporary, []byte("half"))
	}
	got, _ := d.check(t)
	if len(got) != 4 || slices.ContainsFunc(got, func(f fsck.Finding) bool { return !f.Note }) {
		t.Error(got)
	}
}
