package frozentest

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies"
)

// digests has the SHA-256 of each file in testdata. Lines are only ever added, because a ledger may have executed
// blocks like those of any file.
var digests = map[string]string{
	"01-first.zst":                  "a0e1cd29a8caf3f5eb8af3cebe6312780ce5ad8d910ea4b85d72a2310cd7988d",
	"02-facts-and-names.zst":        "a43824969ad08aa9aa3eadb76df3db28ea110c3cc1942f0ca5c66c395f01371f",
	"03-foreign-appointment.zst":    "c09e2b214705631c0140ebaf8726d3049dfbbb40179cecc18fb07b9323b075be",
	"04-imports-and-thresholds.zst": "5534b10b4eec0bf8083f76cb0b5a7fba19d507362cd2e7dde3d359ee028d4b94",
	"05-stopped-keys.zst":           "bbfe452273d5989bc2b5b94a249763cb6eba5ccc6ded28b36148339ecf91abd7",
	"06-stolen-keys.zst":            "fca76209ceb903598b5477d573f7111ea02f331151221fd8fb967554011d75bc",
	"07-later-revocations.zst":      "bf060bf332a15de223e9faaa22ec3e69df63b3dabe975cbf66ab19453b09b1ae",
	"08-ended-certificates.zst":     "c588dc7b394802097eb9882ba3cb3f965415d04d5fa43d28be18b3029dceab22",
	"09-second-thief.zst":           "44ce7e4f0979835cfe51a162ad83efe28fd3df5942dddcaa13e0013709fffb0b",
	"10-names-and-admins.zst":       "5185c311280212c303ed3d9fee3b73247125e3f0bf9dccb93f01457e5d368d62",
	"11-repairs.zst":                "570750a43890c9998bfd796e45d902017f04b491c0c79ac9a1d8451fa86177d4",
	"12-quorum-clock-reset.zst":     "8c99636f7e9dffa4fcf30ff379563fefdb65c9f664824027f8be3648b6189a7d",
	"13-delays-after-a-reset.zst":   "7b15dededc58fd2ba14d2db22bb8f999e7e28dfffd98892b8d171d29c8849733",
	"14-mutants.zst":                "e8d5f81a9760ca3beb31acf25e1d9637064ccd34837e929bc2c6c3a86e879846",
	"15-holders-suspension.zst":     "46741f0e7d7e140f9a5f239c7c67009bc52ea08a7740f7c38b8552ff2ef6742b",
	"16-stolen-governance-key.zst":  "370fd25e878f1c256006e9971f65c13fb9f179676c2fd4dc2a1e14ff69f97f8e",
}

// charges has, for each file, the SHA-256 of what its blocks add to the counts of quotas, work and allowances. The root
// does not cover those counts, so a wrong charge would otherwise show only in the block that reaches a limit.
var charges = map[string]string{
	"01-first.zst":                  "f8ff62e12cf143a475c77fb4e56e53ad2a812e68922ecfe2efd4400cd37cc427",
	"02-facts-and-names.zst":        "ffc3c6c2c5c5927f9277e210d8d180ffbe59cdeb923281104771e5c1075378b0",
	"03-foreign-appointment.zst":    "a249e3a6a06bf8e8e9936d12dc659fe776720234bbb9c478f315b5ebd932644d",
	"04-imports-and-thresholds.zst": "3d53b11afd90bd1097a8c4772838c22cdf88303757609ae96ba3841a7510dfbb",
	"05-stopped-keys.zst":           "9e9c9c853dd38a9baf0b77278e28d65d021ad301d7a957f84895e2854596ea6f",
	"06-stolen-keys.zst":            "b82cf2c3347d0322ce667e1053fa7d870694992f012b4e869df75446c788545e",
	"07-later-revocations.zst":      "71cea6080641ec3e7f65c2ce47fde9673b51ceed93689ff08a7e8cb767f4f2d6",
	"08-ended-certificates.zst":     "126ef068a77a335fd92801d606e3a960eac3d9a17c9ec05e412d899160523da0",
	"09-second-thief.zst":           "3ddb02bb26e52d7040c8aa3f78c985574296a539940c1e1d345f949dd138440b",
	"10-names-and-admins.zst":       "70cc03a8e35d8a5946b5ab187029e5427d28e9b1ff928dc6c673cb5fd8231371",
	"11-repairs.zst":                "cd57922cf32ab67c83aece77e1058ebaf64cb6110bc483cc4dcae7a797075dfb",
	"12-quorum-clock-reset.zst":     "448e2d0372dbdb34a48ad2dc3dcca22e5edf1511bfe41268ea6036e4a073ab68",
	"13-delays-after-a-reset.zst":   "6e566dba2ea047b9fda3ac771c6d54ad59d6c3737b3abf749382f72e0e99fd37",
	"14-mutants.zst":                "0b901e903a5dd4c4aaacc6a4f7f1c9b9255533c5421b71d561ba04c1d5317623",
	"15-holders-suspension.zst":     "45f9d35c4c856c94b4071f895ee1305a9e58b9d7923bdb5d5247d3eb977ff27a",
	"16-stolen-governance-key.zst":  "b7ae7a651b995ed3df809d6e11e84e9bf7ce86e10546ac801aaef171e1a8433e",
}

// TestFrozenBlocks executes every frozen block, and requires the recorded root and results. If it fails after a change,
// the change is either a bug or a new rule, which must apply only from a new protocol version. Never replace the files.
func TestFrozenBlocks(t *testing.T) {
	seen := coverage{}
	for name, blocks := range readFiles(t) {
		t.Run(name, func(t *testing.T) {
			if got := execute(t, blocks, seen); got != charges[name] && !t.Failed() {
				t.Errorf("the charges have the digest %s, but earlier builds have %q", got, charges[name])
			}
		})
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
// It returns the digest of the blocks' charges.
func execute(t *testing.T, blocks []Block, seen coverage) string {
	facts, charged := state.Direct(policies.NewEngines()), sha256.New()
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
		writeCounts(t, charged, x.State.Writes())
		writeProposerCounts(charged, x.State.Channel().Wasted)
		// A member that catches up applies the entries without validating them, and must arrive at the same state.
		folded, err := state.Fold(parent, x.Entries)
		if err != nil || !maps.EqualFunc(folded.Writes(), x.State.Writes(), bytes.Equal) {
			t.Errorf("the entries of block %d (%s) lead to another state (error: %v)", i+1, b.Name, err)
		}
	}
	return hex.EncodeToString(charged.Sum(nil))
}

// writeCounts writes the counts in the usage records of one block. Their encoding is not a rule.
func writeCounts(t *testing.T, w io.Writer, writes map[string][]byte) {
	for _, key := range slices.Sorted(maps.Keys(writes)) {
		if record.Kind(key[0]) != record.KindUsage {
			continue
		}
		var u record.Usage
		if err := ledger.Decode(writes[key], &u); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(w, key, u.Published, u.Suspended, u.Total, u.Work, u.Bytes.Used)
	}
}

// writeProposerCounts writes what each proposer has been charged for transactions without a log entry.
func writeProposerCounts(w io.Writer, wasted map[ledger.Hash]record.ByteCount) {
	compare := func(a, b ledger.Hash) int { return bytes.Compare(a[:], b[:]) }
	for _, proposer := range slices.SortedFunc(maps.Keys(wasted), compare) {
		fmt.Fprintf(w, "%x %d\n", proposer[:], wasted[proposer].Used)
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
