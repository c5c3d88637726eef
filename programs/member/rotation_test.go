package member

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

func generateFile(name, _ string, purpose uint64) error {
	key, err := keystore.Create(name+".key", bootstrap.MemberKeyKind(purpose))
	if err != nil {
		return err
	}
	return os.WriteFile(name+".pub", input.EncodePublic(spkiOf(key)), 0o644)
}

// TestOnlyTheLogRetiresKeys adds keys beside an opened directory, and retires them as the member sets would.
func TestOnlyTheLogRetiresKeys(t *testing.T) {
	dir := t.TempDir()
	add := func() *ledger.Member { return &ledger.Member{Keys: testkit.Must(AddNextKeys(dir, generateFile))} }
	first := add() // It takes the place of lost keys.
	running := testkit.Must(ReadKeys(dir))
	second, rejected, third := add(), add(), add()
	has := func(k *nodeKeys, m *ledger.Member) (n int) {
		for _, spki := range m.Keys {
			if k.find(spki) != nil {
				n++
			}
		}
		return n
	}
	if has(running, third) != len(nodePurposes) {
		t.Fatal("a running node does not find new keys")
	}
	retire := func(current *ledger.Member, past ...*ledger.Member) *nodeKeys {
		history := ledger.NewMemberHistory()
		for _, m := range past {
			history.Add(&ledger.MemberSet{Members: []ledger.Member{*m}})
		}
		for _, purpose := range nodePurposes {
			testkit.Must(running.dir.retire(purpose, current.Keys[purpose], history))
		}
		return testkit.Must(ReadKeys(dir))
	}

	restarted := retire(third, first, second)
	if has(restarted, first)+has(restarted, second) > 0 ||
		!bytes.Equal(spkiOf(restarted.Log), third.Keys[ledger.KeyLog]) {
		t.Error("the current keys have not replaced the old ones")
	}
	// A node that catches up passes through old member sets, whose keys a restore may have put back.
	if restarted = retire(rejected, first); has(restarted, third)+has(restarted, rejected) != 2*len(nodePurposes) {
		t.Error("a key is gone that no member set has replaced")
	}
}

func TestFailedRotationLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	if _, err := AddNextKeys(dir, func(string, string, uint64) error { return errors.New("no token") }); err == nil {
		t.Fatal("there is no error")
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) > 0 {
		t.Errorf("%v are left", left)
	}
}
