package order

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/quorate-pki/quorate/ledger"
)

func entries(from uint64, sizes ...int) (out []*raft.Log) {
	for i, n := range sizes {
		data := make([]byte, n)
		for k := range data {
			data[k] = byte(k>>8) ^ byte(k) ^ byte(n)
		}
		out = append(out, &raft.Log{Index: from + uint64(i), Term: from, Type: raft.LogCommand, Data: data})
	}
	return out
}

// checkEntries checks that a store has exactly the given entries.
func checkEntries(t *testing.T, s raft.LogStore, want ...*raft.Log) {
	t.Helper()
	first, err1 := s.FirstIndex()
	last, err2 := s.LastIndex()
	if err := errors.Join(err1, err2); err != nil || first != want[0].Index || last != want[len(want)-1].Index {
		t.Fatalf("the store has entries %d to %d, %v; want %d to %d",
			first, last, err, want[0].Index, want[len(want)-1].Index)
	}
	for _, w := range want {
		var got raft.Log
		err := s.GetLog(w.Index, &got)
		if err != nil || got.Index != w.Index || got.Term != w.Term || got.Type != w.Type ||
			!bytes.Equal(got.Data, w.Data) {
			t.Errorf("entry %d: got %d bytes of term %d at index %d, %v; want %d bytes",
				w.Index, len(got.Data), got.Term, got.Index, err, len(w.Data))
		}
	}
	for _, not := range []uint64{first - 1, last + 1} {
		if err := s.GetLog(not, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d: %v", not, err)
		}
	}
}

func openTestStore(t *testing.T) *raftboltdb.BoltStore {
	t.Helper()
	bolt, err := openBolt(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { bolt.Close() })
	return bolt
}

// TestPieces checks that entries of any length survive a round trip, and can be deleted from both ends of the log.
func TestPieces(t *testing.T) {
	s := pieces{openTestStore(t)}
	all := entries(7, 0, 1, pieceSize-1, pieceSize, pieceSize+1, 3*pieceSize, 1+ledger.MaxBlock)
	if err := s.StoreLogs(all); err != nil {
		t.Fatal(err)
	}
	checkEntries(t, s, all...)
	// a leader may request any index
	for _, beyond := range []uint64{maxIndex + 9, 1<<47 + 9, inPieces | 9, inPieces | 9<<pieceBits, 1<<64 - 1} {
		if err := s.GetLog(beyond, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d: %v", beyond, err)
		}
		if s.StoreLogs(entries(beyond, 1)) == nil {
			t.Errorf("entry %d was stored", beyond)
		}
	}
	if err := errors.Join(s.DeleteRange(7, 8), s.DeleteRange(13, 13)); err != nil {
		t.Fatal(err)
	}
	checkEntries(t, s, all[2:6]...)
	other := entries(13, 5)
	if err := s.StoreLogs(other); err != nil {
		t.Fatal(err)
	}
	checkEntries(t, s, append(all[2:6:6], other...)...)
	for what, alter := range map[string]func() error{
		"without its last piece": func() error { return s.BoltStore.DeleteRange(pieceIndex(12, 2), pieceIndex(12, 2)) },
		"with a piece of another entry": func() error {
			return s.BoltStore.StoreLog(&raft.Log{Index: pieceIndex(12, 2), Term: 8, Data: make([]byte, pieceSize)})
		},
	} {
		if err := alter(); err != nil {
			t.Fatal(err)
		}
		if err := s.GetLog(12, &raft.Log{}); !errors.Is(err, errPiece) {
			t.Errorf("an entry %s: %v", what, err)
		}
	}
}
