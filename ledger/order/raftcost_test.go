package order

import (
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// TestDoomedMessagesAreNotValidated checks that the transport does not validate the blocks of a message from an old
// term or an excluded leader.
func TestDoomedMessagesAreNotValidated(t *testing.T) {
	read := 0
	tr := transportOf(t, func(uint64, []byte) error { read++; return nil })
	defer tr.Close()
	send := func(term uint64) (passed bool, blocks int) {
		read = 0
		passed = tr.admit("b", raft.RPC{
			RespChan: make(chan raft.RPCResponse, 1),
			Command: &raft.AppendEntriesRequest{
				RPCHeader: raft.RPCHeader{ID: []byte("b"), Addr: []byte("b")},
				Term:      term,
				Entries:   []*raft.Log{{Index: 1, Term: term, Type: raft.LogCommand}},
			},
		})
		return passed, read
	}
	if passed, blocks := send(5); !passed || blocks != 1 {
		t.Errorf("current term: passed %v, %d blocks read", passed, blocks)
	}
	if _, blocks := send(4); blocks != 0 {
		t.Errorf("old term: %d blocks read", blocks)
	}
	tr.exclude([]string{"b"}, time.Time{})
	if passed, blocks := send(5); passed || blocks != 0 {
		t.Errorf("excluded leader: passed %v, %d blocks read", passed, blocks)
	}
}

// transportOf returns the transport of member a in term 5, which b leads.
func transportOf(t *testing.T, block func(uint64, []byte) error) *transport {
	v := vet{
		known:          func() [][]string { return sets("abc") },
		term:           func() uint64 { return 5 },
		leader:         func() string { return "b" },
		applied:        func() uint64 { return 0 },
		tail:           minTail,
		checkFinalKept: func(string, []*raft.Log) error { return nil },
		block:          block,
	}
	return newTransport(t.Context(), RaftConfig{Self: "a", Log: slog.New(slog.DiscardHandler)},
		func(uint64, uint64) bool { return false }, v,
		func(string, *raft.InstallSnapshotRequest, []byte) error { return nil }, hclog.NewNullLogger())
}

// TestExcludedMemberStillVotes checks that an excluded member's vote counts, because the quorum may need it, but that a
// higher term from it is ignored.
func TestExcludedMemberStillVotes(t *testing.T) {
	tr := transportOf(t, nil)
	defer tr.Close()
	tr.exclude([]string{"b"}, time.Time{})
	for answered, want := range map[uint64]error{5: nil, 6: errExcluded} {
		if err := tr.checkResponse("b", nil, 5, &answered); err != want {
			t.Errorf("request in term 5, response in term %d: %v", answered, err)
		}
	}
}
