package frozentest

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies"
)

// digests has the SHA-256 of each file in testdata. Lines are only ever added, because a ledger may have executed
// blocks like those of any file.
var digests = map[string]string{
	"01-first.zst":               "ac8612a6c6d1b18ac69c89e5ac32fa53f3e6683f8eca6ea63ccc952119dc0f5f",
	"02-facts-and-names.zst":     "0dc6abf0c920a23ca27a9916bd99ad0810330f3b3c0d1b1573c394e6eb3bbad6",
	"03-foreign-appointment.zst": "c09e2b214705631c0140ebaf8726d3049dfbbb40179cecc18fb07b9323b075be",
}

// TestFrozenBlocks executes every frozen block, and requires the recorded root and results. If it fails after a change,
// the change is either a bug or a new rule, which must apply only from a new protocol version. Never replace the files.
func TestFrozenBlocks(t *testing.T) {
	seen := coverage{}
	for name, blocks := range readFiles(t) {
		t.Run(name, func(t *testing.T) { execute(t, blocks, seen) })
	}
	if !t.Failed() {
		seen.check(t)
	}
	checkLargeLimits(t)
}

// checkLargeLimits pins the limits that only many megabytes of blocks could reach.
func checkLargeLimits(t *testing.T) {
	for _, limit := range []struct {
		name      string
		got, want uint64
	}{
		{"ledger.DailyWork", ledger.DailyWork, 100_000_000_000},
		{"ledger.AppointmentWork", ledger.AppointmentWork, 10_000},
		{"ledger.MaxCARecords", ledger.MaxCARecords, 4096},
		{"state.MemberAllowance", state.MemberAllowance, 64 << 20},
		{"state.ProposerAllowance", state.ProposerAllowance, 1 << 30},
		{"the default allowance", new(ledger.Organisation).Allowance(), 16 << 20},
	} {
		if limit.got != limit.want {
			t.Errorf("%s is %d, but earlier builds have %d", limit.name, limit.got, limit.want)
		}
	}
}

// readFiles returns the blocks of each file, after checking that no file has been changed or removed.
func readFiles(t *testing.T) map[string][]Block {
	found, err := os.ReadDir("testdata")
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]Block{}
	for _, f := range found {
		content, err := os.ReadFile(filepath.Join("testdata", f.Name()))
		if err != nil {
			t.Fatal(err)
		}
		sum := sha256.Sum256(content)
		switch want, listed := digests[f.Name()]; {
		case !listed:
			t.Fatalf("%s is new; add it to digests with the value %x", f.Name(), sum)
		case want != hex.EncodeToString(sum[:]):
			t.Fatalf("%s has changed; restore it, and put new blocks into a new file", f.Name())
		}
		if files[f.Name()], err = Read(content); err != nil {
			t.Fatalf("%s: %v", f.Name(), err)
		}
	}
	for name := range digests {
		if files[name] == nil {
			t.Fatalf("%s is missing; restore it", name)
		}
	}
	return files
}

// noRecords is an empty store. No block becomes final in this test, so each state has all its records in memory.
type noRecords struct{}

func (noRecords) Get([]byte) ([]byte, error) { return nil, nil }

// execute executes the blocks of one file. It skips the descendants of a block that fails, which would all fail too.
func execute(t *testing.T, blocks []Block, seen coverage) {
	facts := state.Direct(policies.NewEngines())
	after := map[int]*state.State{0: state.Empty(noRecords{})}
	for i, b := range blocks {
		parent := after[b.Parent]
		if parent == nil && t.Failed() {
			continue
		}
		got, x, err := b.Execute(parent, facts)
		if err != nil || !reflect.DeepEqual(got, b.Outcome) {
			t.Errorf("block %d (%s) has another outcome (error: %v)\n got: %+v\nwant: %+v", i+1, b.Name, err, got, b.Outcome)
			continue
		}
		seen.add(t, &b, x)
		if x == nil {
			continue
		}
		after[i+1] = x.State
		// A member that catches up applies the entries without validating them, and must arrive at the same state.
		folded, err := state.Fold(parent, x.Entries)
		if err != nil || !maps.EqualFunc(folded.Writes(), x.State.Writes(), bytes.Equal) {
			t.Errorf("the entries of block %d (%s) lead to another state (error: %v)", i+1, b.Name, err)
		}
	}
}

func TestWriteKeepsAnExistingFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "blocks.zst")
	first := []Block{{Name: "first", Size: 3, Raw: []byte("a\nb")}}
	if err := Write(path, first); err != nil {
		t.Fatal(err)
	}
	if err := Write(path, nil); !errors.Is(err, fs.ErrExist) {
		t.Errorf("writing the file again: %v", err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Read(content); err != nil || !reflect.DeepEqual(got, first) {
		t.Errorf("the file has %+v (error: %v)", got, err)
	}
}
