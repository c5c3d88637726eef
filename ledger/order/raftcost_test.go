package order

import (
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// TestInVain: what the library will refuse, by its term or because nobody follows the peer, costs no look at its
// blocks.
func TestInVain(t *testing.T) {
	read := 0
	tr := transportOf(t, func(uint64, []byte) error { read++; return nil })
	defer tr.Close()
	send := func(term uint64) (passed bool, blocks int) {
		read = 0
		passed = tr.admit("b", raft.RPC{RespChan: make(chan raft.RPCResponse, 1), Command: &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ID: []byte("b"), Addr: []byte("b")}, Term: term,
			Entries: []*raft.Log{{Index: 1, Term: term, Type: raft.LogCommand}}}})
		return passed, read
	}
	if passed, blocks := send(5); !passed || blocks != 1 {
		t.Errorf("of this term: passed %v, %d blocks read", passed, blocks)
	}
	if _, blocks := send(4); blocks != 0 {
		t.Errorf("of an old term: %d blocks read", blocks)
	}
	tr.depose("b", time.Minute)
	if passed, blocks := send(5); passed || blocks != 0 {
		t.Errorf("of one that nobody follows: passed %v, %d blocks read", passed, blocks)
	}
}

// transportOf is the transport of a, in term 5, which b leads.
func transportOf(t *testing.T, block func(uint64, []byte) error) *transport {
	v := vet{known: func() [][]string { return sets("abc") }, term: func() uint64 { return 5 }, leader: func() string { return "b" }, applied: func() uint64 { return 0 }, tail: minTail,
		checkFinalKept: func(string, []*raft.Log) error { return nil }, block: block}
	return newTransport(t.Context(), RaftConfig{Self: "a", Log: slog.New(slog.DiscardHandler)}, func(uint64, uint64) bool { return false }, v,
		func(string, *raft.InstallSnapshotRequest, []byte) error { return nil }, hclog.NewNullLogger())
}

// TestVotesOfWhoIsIgnored: the vote of who is not followed counts, as there may be no quorum without it; a later term
// of his does not.
func TestVotesOfWhoIsIgnored(t *testing.T) {
	tr := transportOf(t, nil)
	defer tr.Close()
	tr.depose("b", time.Minute)
	for answered, want := range map[uint64]error{5: nil, 6: errDeposed} {
		if err := tr.checkResponse("b", nil, 5, &answered); err != want {
			t.Errorf("asked in term 5, answered in %d: %v", answered, err)
		}
	}
}
