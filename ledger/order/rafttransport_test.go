package order

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// TestCloseWaitsForHeartbeats checks that no heartbeat is in the library once Close has returned. The engine closes its
// store next, and the library panics if a heartbeat brings a term that it cannot store.
func TestCloseWaitsForHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := vet{term: func() uint64 { return 1 }, applied: func() uint64 { return 0 },
			checkFinalKept: func(string, []*raft.Log) error { return nil }}
		tr := newTransport(t.Context(), RaftConfig{Self: "a", Log: slog.New(slog.DiscardHandler)}, nil, v, nil,
			hclog.NewNullLogger())
		handled, stored := 0, make(chan struct{})
		tr.SetHeartbeatHandler(func(rpc raft.RPC) {
			handled++
			<-stored
			rpc.Respond(&raft.AppendEntriesResponse{}, nil)
		})
		beat := func() error {
			answer := make(chan raft.RPCResponse, 1)
			from := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("b"), Addr: []byte("b")}
			tr.heartbeat("b", raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: from, Term: 2}, RespChan: answer})
			return (<-answer).Error
		}
		first, closed := make(chan error, 1), make(chan error, 1)
		go func() { first <- beat() }()
		synctest.Wait()
		go func() { closed <- tr.Close() }()
		synctest.Wait()
		if len(closed) > 0 {
			t.Error("Close returned while the library was handling a heartbeat")
		}
		close(stored)
		if err := errors.Join(<-first, <-closed); err != nil {
			t.Fatal(err)
		}
		if err := beat(); !errors.Is(err, ErrStopped) || handled != 1 {
			t.Errorf("a heartbeat after Close got %v, and the library handled %d heartbeats", err, handled)
		}
	})
}
