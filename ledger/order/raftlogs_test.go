package order

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"
)

// fullDisk is a log store that has no space left.
type fullDisk struct{ raft.LogStore }

func (fullDisk) StoreLogs([]*raft.Log) error { return errFull }

var errFull = errors.New("no space left on device")

// TestRaftStoreFails checks that a failed write stops the engine, and is reported to its owner.
func TestRaftStoreFails(t *testing.T) {
	var reported error
	r := NewRaft(RaftConfig{
		Self: "ca-a", Members: []string{"ca-a"}, Log: slog.New(slog.DiscardHandler),
		Failed: func(err error) { reported = err },
	})
	err := checkedLogs{fullDisk{}, r.cfg.Log, r.life, r.fsm}.StoreLog(&raft.Log{Type: raft.LogNoop})
	if s := r.Status(); !errors.Is(err, errFull) || !errors.Is(reported, errFull) || s.Healthy || s.Error == "" {
		t.Errorf("StoreLogs: %v; reported: %v; status %+v", err, reported, s)
	}
	if err := r.Submit(t.Context(), Item{}); !errors.Is(err, ErrStopped) {
		t.Errorf("Submit: %v", err)
	}
}
