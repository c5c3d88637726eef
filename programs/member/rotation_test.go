package member

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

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
	add := func() *ledger.Member {
		return &ledger.Member{Keys: testkit.Must(AddNextKeys(t.Context(), dir, 0, generateFile))}
	}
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
	fails := func(string, string, uint64) error { return errors.New("no token") }
	if _, err := AddNextKeys(t.Context(), dir, 0, fails); err == nil {
		t.Fatal("there is no error")
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) > 0 {
		t.Errorf("%v are left", left)
	}
}

func TestNodeMustOpenNewKeys(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(AddNextKeys(t.Context(), dir, 0, generateFile))
	running := testkit.Must(ReadKeys(dir))
	add := func(wait time.Duration, generate func(string, string, uint64) error) (err error) {
		done := make(chan error)
		go func() {
			_, err := AddNextKeys(t.Context(), dir, wait, generate)
			done <- err
		}()
		for tick := time.Tick(10 * time.Millisecond); ; {
			select {
			case err := <-done:
				return err
			case <-tick:
				_ = running.dir.confirmNext()
			}
		}
	}
	testkit.Check(t, add(time.Minute, generateFile))

	err := add(300*time.Millisecond, func(name, old string, purpose uint64) error {
		if purpose != ledger.KeyBlock {
			return generateFile(name, old, purpose)
		}
		return errors.Join(generateFile(name+"-elsewhere", old, purpose),
			os.Rename(name+"-elsewhere.pub", name+".pub"), os.WriteFile(name+".key", []byte("unreadable"), 0o600))
	})
	if err == nil || !strings.Contains(err.Error(), "has not opened the new keys") {
		t.Errorf("got %v for a key that the node cannot open", err)
	}
	testkit.Must(ReadKeys(dir)) // That key is gone, or the node would not start again.
}
