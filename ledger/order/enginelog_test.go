package order

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestEngineLog checks that each of the library's errors about an unreachable member is logged once a minute, without
// hiding errors about other members. Errors during shutdown are not logged.
func TestEngineLog(t *testing.T) {
	var out bytes.Buffer
	now := time.Unix(1_800_000_000, 0)
	ctx, cancel := context.WithCancel(t.Context())
	log := newEngineLog(ctx, slog.New(slog.NewTextHandler(&out, nil)), func() time.Time { return now })
	for range 2 * 3600 {
		log.Error("failed to heartbeat to", "peer", raft.ServerAddress("ca-d"), "backoff time", time.Second, "error",
			errors.New("connection refused"))
		log.Error("failed to appendEntries to", "peer", raft.Server{ID: "ca-d", Address: "ca-d"}, "error",
			errors.New("connection refused"))
		log.Warn("failed to contact", "server-id", "ca-d")
		now = now.Add(500 * time.Millisecond)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 2*60 {
		t.Fatalf("%d lines, want 120:\n%s", len(lines), out.String())
	}
	for _, want := range []string{
		"failed to appendEntries to", "peer=ca-d", `cause="connection refused"`, "unlogged=119",
	} {
		if !strings.Contains(lines[3], want) {
			t.Errorf("%s is missing from %s", want, lines[3])
		}
	}
	out.Reset()
	log.Error("failed to heartbeat to", "peer", raft.ServerAddress("ca-c"), "error", errors.New("connection refused"))
	if !strings.Contains(out.String(), "peer=ca-c") {
		t.Errorf("an error about another member was not logged: %q", out.String())
	}
	out.Reset()
	cancel()
	log.Error("failed to decode incoming command", "error", errors.New("use of closed network connection"))
	if out.Len() > 0 {
		t.Errorf("an error during shutdown was logged: %s", out.String())
	}
}

// TestRefusalLogIsThrottled checks that a member that keeps sending invalid messages cannot flood the log.
func TestRefusalLogIsThrottled(t *testing.T) {
	var out bytes.Buffer
	now := time.Unix(1_800_000_000, 0)
	tr := &transport{
		log:     slog.New(slog.NewTextHandler(&out, nil)),
		refused: logThrottle{now: func() time.Time { return now }},
	}
	for range 2 * 60 {
		for _, peer := range []string{"ca-b", "ca-c"} {
			tr.refuse(peer, raft.RPC{RespChan: make(chan raft.RPCResponse, 1)}, errMessage)
		}
		now = now.Add(time.Second)
	}
	n := strings.Count(out.String(), "a message is refused")
	if n != 4 || !strings.Contains(out.String(), "unlogged=59") {
		t.Errorf("got %d lines for two members in two minutes:\n%s", n, out.String())
	}
}
