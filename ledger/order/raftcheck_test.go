package order

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/layout"
)

// TestDamagedStore truncates the store at each page, and overwrites each page. Opening it must either report damage, or
// give a store that still has every entry.
func TestDamagedStore(t *testing.T) {
	const entries = 100
	dir := t.TempDir()
	file, store := filepath.Join(dir, StoreFile), testkit.Must(openBolt(dir))
	var logs []*raft.Log
	for i := range uint64(entries) {
		logs = append(logs, &raft.Log{Index: i + 1, Term: 1, Data: make([]byte, 300)})
	}
	testkit.Check(t, errors.Join(store.StoreLogs(logs), store.SetUint64([]byte("term"), 1), store.Close()))
	whole, page, reported := testkit.Must(os.ReadFile(file)), os.Getpagesize(), map[string]int{}
	for at := page; at < len(whole); at += page {
		overwritten := bytes.Clone(whole)
		copy(overwritten[at:], bytes.Repeat([]byte{0xa5}, page))
		for how, content := range map[string][]byte{"truncated": whole[:at], "overwritten": overwritten} {
			testkit.Check(t, os.WriteFile(file, content, 0o600))
			store, err := openBolt(dir)
			if errors.Is(err, layout.ErrDamaged) {
				reported[how]++
				continue
			}
			testkit.Check(t, err)
			for _, l := range logs {
				if err := store.GetLog(l.Index, new(raft.Log)); err != nil {
					t.Fatalf("%s at byte %d: entry %d: %v", how, at, l.Index, err)
				}
			}
			testkit.Check(t, store.Close())
		}
	}
	if len(reported) != 2 {
		t.Errorf("damage was reported only for %v", reported)
	}
}
