package fsck_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies"
)

// workload returns a sample of everything that a log can contain: more than a bundle of publications, a batch with
// refusals, a suspension by the line key, a resumption, a revocation, and a change signed by a device's own key.
func workload(c *ledgertest.Consortium) []nodetest.Submission {
	var out []nodetest.Submission
	add := func(bodies [][]byte, signers ...string) {
		out = append(out, nodetest.Submission{
			Raw: c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: uint64(len(out) + 1)}, bodies, signers...),
		})
	}
	publish := func(from, to int) {
		var bodies [][]byte
		for i := from; i < to; i++ {
			bodies = append(bodies, ledgertest.Publish(c.Device(fmt.Sprintf("ACME-%d", i), "acme-cells.example", 0)))
		}
		add(bodies, "acme-cells/line")
	}
	index := uint64(15)
	change := func(a ledger.Action, reason uint64, spki []byte, signers ...string) {
		add([][]byte{ledgertest.Change(ledger.StatusChange{Action: a, Scope: ledger.ScopeCertificate,
			Target: ledger.Sum(c.SPKI("device/ACME-0")), LogIndex: &index, Reason: reason, SPKI: spki})}, signers...)
	}
	publish(0, 1)
	publish(1, 240) // completes the first bundle
	publish(0, 3)   // already published
	change(ledger.Suspend, ledger.CertificateHold, nil, "acme-cells/line")
	change(ledger.Resume, ledger.RemoveFromCRL, nil, "acme-cells/admin-1", "acme-cells/admin-2")
	change(ledger.Revoke, ledger.KeyCompromise, c.SPKI("device/ACME-0"), "device/ACME-0")
	// refused, but recorded on the log
	change(ledger.Resume, ledger.RemoveFromCRL, nil, "acme-cells/admin-1", "acme-cells/admin-3")
	publish(240, 242)
	return out
}

// A dir is a closed node directory in memory. It is built once, in two runs, so that the index has both a table and a
// log.
type dir struct {
	c     *ledgertest.Consortium
	fs    *vfs.MemFS
	facts examineOnce
}

func run(t testing.TB, c *ledgertest.Consortium, fs vfs.FS, clock *ledgertest.Clock, work []nodetest.Submission) {
	t.Helper()
	cfg := nodetest.Config(c, fs, clock)
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := nodetest.Run(t.Context(), n, work, func(nodetest.Acked, ledger.Head) {}); err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

func build(t testing.TB) dir {
	t.Helper()
	d := newDir(ledgertest.Bootstrap(7, 1), vfs.NewMem())
	if err := node.Init(nodetest.Config(d.c, d.fs, &ledgertest.Clock{})); err != nil {
		t.Fatal(err)
	}
	clock := &ledgertest.Clock{}
	work := workload(d.c)
	run(t, d.c, d.fs, clock, work[:4])
	clock.Advance(time.Second)
	run(t, d.c, d.fs, clock, work[4:])
	return d
}

// examineOnce verifies each certificate once, because the tests check the same log thousands of times.
type examineOnce struct {
	state.Direct
	examined map[ledger.Hash]*state.Examined
}

func (f examineOnce) Operation(digest ledger.Hash, body []byte) *state.Examined {
	if f.examined[digest] == nil {
		f.examined[digest] = state.Examine(body)
	}
	return f.examined[digest]
}

func newDir(c *ledgertest.Consortium, fs *vfs.MemFS) dir {
	return dir{c: c, fs: fs, facts: examineOnce{examined: map[ledger.Hash]*state.Examined{}}}
}

func (d dir) check(t testing.TB) ([]fsck.Finding, fsck.Summary) {
	t.Helper()
	findings, sum, err := fsck.CheckWith(fsck.Config{FS: d.fs, Dir: "node", Member: "ca-a"}, d.facts)
	if err != nil {
		t.Fatal(err)
	}
	return findings, sum
}

// contents returns every file.
func contents(t testing.TB, fs vfs.FS, dir string) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range names {
		name := path.Join(dir, n)
		info, err := fs.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		if info.IsDir() {
			for k, v := range contents(t, fs, name) {
				out[k] = v
			}
			continue
		}
		f, err := fs.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		if out[name], err = io.ReadAll(f); err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	return out
}

func put(t testing.TB, fs vfs.FS, name string, data []byte) {
	t.Helper()
	if err := fs.MkdirAll(path.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(slices.Clone(data)); err != nil {
		t.Fatal(err)
	}
	f.Sync()
	f.Close()
}

func reports(findings []fsck.Finding, name string) bool {
	return slices.ContainsFunc(findings, func(f fsck.Finding) bool { return !f.Note && f.Path == name })
}

func TestCleanDirectory(t *testing.T) {
	d := build(t)
	before := contents(t, d.fs, "node")
	findings, sum := d.check(t)
	if len(findings) > 0 {
		t.Error(findings)
	}
	if sum.Height != 8 || sum.Certificates != 242 || sum.Size < 256 || sum.Records == 0 {
		t.Errorf("%+v", sum)
	}
	after := contents(t, d.fs, "node")
	if len(before) != len(after) {
		t.Errorf("%d files before, %d after", len(before), len(after))
	}
	for name, data := range before {
		if got, ok := after[name]; !ok || string(got) != string(data) {
			t.Errorf("%s was changed", name)
		}
	}
	// The node still starts from the directory.
	run(t, d.c, d.fs, &ledgertest.Clock{}, nil)
}

func TestDirectoryAfterBootstrap(t *testing.T) {
	d := newDir(ledgertest.Bootstrap(8, 1), vfs.NewMem())
	if err := node.Init(nodetest.Config(d.c, d.fs, &ledgertest.Clock{})); err != nil {
		t.Fatal(err)
	}
	if findings, sum := d.check(t); len(findings) > 0 || sum.Records == 0 {
		t.Errorf("%v %+v", findings, sum)
	}
	put(t, d.fs, "node/log/0/edge", contents(t, d.fs, "node")["node/log/0/edge"][:100])
	if findings, _ := d.check(t); !reports(findings, "log/0/edge") {
		t.Errorf("%v", findings)
	}
}

func TestDirectoryInUse(t *testing.T) {
	d := build(t)
	n, err := node.Open(t.Context(), nodetest.Config(d.c, d.fs, &ledgertest.Clock{}))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := fsck.Check(fsck.Config{FS: d.fs, Dir: "node", Engines: policies.NewEngines(),
		Member: "ca-a"}); !errors.Is(err, fsck.ErrInUse) {
		t.Errorf("%v", err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if findings, _ := d.check(t); fsck.Differs(findings) {
		t.Error(findings)
	}
}

// flips flips bits of a file in turn and runs a check for each. The soak tier tries every bit of a small file.
// Otherwise it tries a sample that includes the first and the last.
func (d dir) flips(
	t *testing.T, name string, data []byte, sample int, verify func(bit int, findings []fsck.Finding, sum fsck.Summary),
) {
	t.Helper()
	bits := []int{0, 7, 8*len(data) - 1, 8*len(data) - 8}
	if testtier.Long() {
		sample *= 8
	}
	rng := rand.New(rand.NewPCG(ledgertest.Seed(t), 0))
	for range sample {
		bits = append(bits, rng.IntN(8*len(data)))
	}
	if testtier.Long() && len(data) <= 512 {
		bits = bits[:0]
		for i := range 8 * len(data) {
			bits = append(bits, i)
		}
	}
	for _, bit := range bits {
		bad := slices.Clone(data)
		bad[bit/8] ^= 1 << (bit % 8)
		put(t, d.fs, name, bad)
		findings, sum := d.check(t)
		verify(bit, findings, sum)
	}
	put(t, d.fs, name, data)
}

// TestFlippedBit checks that one flipped bit in any file outside the index is detected, and that the file is named.
func TestFlippedBit(t *testing.T) {
	testtier.Slow(t)
	d := build(t)
	kinds := map[string]bool{}
	for name, data := range contents(t, d.fs, "node") {
		rel := strings.TrimPrefix(name, "node/")
		if strings.HasPrefix(rel, "index/") || rel == "orderer/raft.db" || rel == "LOCK" || rel == "executing" {
			continue
		}
		if len(data) == 0 {
			t.Logf("%s is empty", rel)
			continue
		}
		if rel == "signer" {
			continue // Package cosign tests its damage. The file has unused space, and survives a torn write.
		}
		kinds[strings.Split(rel, "/")[0]+"/"+path.Base(rel)] = true
		d.flips(t, name, data, 6, func(bit int, findings []fsck.Finding, _ fsck.Summary) {
			if !reports(findings, rel) {
				t.Errorf("bit %d of %s: %v", bit, rel, findings)
			}
			// No other file may be blamed. Records are not compared with a part of the log that could not be verified.
			for _, f := range findings {
				if !f.Note && f.Path != rel {
					t.Errorf("bit %d of %s also names %v", bit, rel, f)
				}
			}
		})
	}
	for _, k := range []string{"genesis.block/genesis.block", "log/checkpoint", "log/edge", "log/000", "log/000.gz"} {
		if !kinds[k] {
			t.Errorf("no %s was tried: %v", k, kinds)
		}
	}
	if findings, _ := d.check(t); len(findings) > 0 {
		t.Error(findings)
	}
}

// TestMissingOrUnexpectedFile checks that a missing, truncated or unexpected file is named.
func TestMissingOrUnexpectedFile(t *testing.T) {
	d := build(t)
	for name, data := range contents(t, d.fs, "node") {
		rel := strings.TrimPrefix(name, "node/")
		if strings.HasPrefix(rel, "index/") || strings.HasPrefix(rel, "orderer/") || rel == "LOCK" ||
			rel == "executing" {
			continue
		}
		if err := d.fs.Remove(name); err != nil {
			t.Fatal(err)
		}
		if findings, _ := d.check(t); !reports(findings, rel) {
			t.Errorf("%s is missing: %v", rel, findings)
		}
		put(t, d.fs, name, data[:len(data)/2])
		if findings, _ := d.check(t); !reports(findings, rel) {
			t.Errorf("%s is truncated: %v", rel, findings)
		}
		put(t, d.fs, name, data)
	}
	for name, note := range map[string]bool{
		"x":                             false,
		"log/0/tile/0/001":              true,
		"log/0/tile/entries/002.gz":     true,
		"log/0/tile/entries/003.gz.tmp": true,
		"log/0/tile/entries/002":        false,
		"log/0/tile/0/001.gz":           false,
		"log/0/tile/0/001.p/3":          false,
		"log/0/tile/1/000":              true,
		"log/1/edge":                    false,
		"signer.tmp":                    true,
		"log/0/edge.tmp":                true,
		"x.tmp":                         false,
		"orderer/x":                     false,
		"orderer/1-1.blocks":            false,
		"log/0/tile/0/000.tmp":          true,
	} {
		put(t, d.fs, "node/"+name, []byte("x"))
		findings, _ := d.check(t)
		if len(findings) != 1 || findings[0].Path != name || findings[0].Note != note {
			t.Errorf("%s is unexpected: %v", name, findings)
		}
		if err := d.fs.Remove("node/" + name); err != nil {
			t.Fatal(err)
		}
	}
	put(t, d.fs, "node/LOCK", []byte("x"))
	if findings, _ := d.check(t); !reports(findings, "LOCK") {
		t.Error(findings)
	}
}

// TestJoiningMemberNeedsNoSignerMemory covers a node that is admitted by a block that its index lacks. It has signed
// nothing, and after a crash it may have no checkpoint file. A member must have both files.
func TestJoiningMemberNeedsNoSignerMemory(t *testing.T) {
	d := build(t)
	for _, name := range []string{"node/signer", "node/log/0/checkpoint"} {
		if err := d.fs.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	for member, missing := range map[string]bool{"ca-a": true, "ca-z": false} {
		findings, _, err := fsck.Check(fsck.Config{FS: d.fs, Dir: "node", Engines: policies.NewEngines(),
			Member: member})
		if err != nil || reports(findings, "signer") != missing || fsck.Differs(findings) != missing {
			t.Errorf("%s: %v, %v", member, findings, err)
		}
	}
}
