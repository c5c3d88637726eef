package api_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// TestSnapshot checks that verifiers accept the snapshot and the newest epoch that the node serves.
func TestSnapshot(t *testing.T) {
	s := serve(t, 1100)
	snap, err := verify.ReadSnapshot(s.c.Policy(), bytes.NewReader(s.get(t, "/v1/main/snapshot")))
	if err != nil || snap.Counts[1] != 1100 {
		t.Fatalf("%+v %v", snap, err)
	}
	e, err := verify.LastEpoch(s.c.Policy(), s.get(t, "/v1/main/epoch"))
	if err != nil || e.Size != snap.Size || e.MemberSet != ledger.Sum(ledger.Encode(s.c.Set)) {
		t.Errorf("%+v %v", e, err)
	}
}

// TestSnapshotSkipsHangingNode checks that a hanging node does not delay another's snapshot, and that the client waits
// if all nodes hang.
func TestSnapshotSkipsHangingNode(t *testing.T) {
	s := serve(t, 1)
	slow, answers := hanging(t, s.server.URL)
	pull := func(patience time.Duration, nodes ...string) {
		t.Helper()
		cl, err := client.New(client.Config{Nodes: nodes, Policy: s.c.Policy(), Patience: patience})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // fail instead of hanging
		defer cancel()
		if _, err := cl.Snapshot(ctx, nil, nil); err != nil {
			t.Error(err)
		}
	}
	pull(time.Second, slow, s.server.URL) // long enough for a responsive node on a busy machine
	time.AfterFunc(100*time.Millisecond, answers)
	pull(20*time.Millisecond, slow, slow+"/")
}

// TestSnapshotRetriesWhenRateLimited covers two sites behind one address that download at the same time.
func TestSnapshotRetriesWhenRateLimited(t *testing.T) {
	t.Parallel()
	s := serve(t, 1)
	var asked atomic.Bool
	busy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !asked.Swap(true) {
			problem.Write(w, reason.New(reason.RateLimited, ""))
			return
		}
		s.server.Config.Handler.ServeHTTP(w, r)
	}))
	defer busy.Close()
	cl, err := client.New(client.Config{Nodes: []string{busy.URL}, Policy: s.c.Policy()})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Snapshot(t.Context(), nil, nil); err != nil {
		t.Error(err)
	}
}

// epochs is a node that returns the test's snapshots.
type epochs struct {
	api.Epochs
	snapshot func() []byte
}

func (e epochs) Snapshot(context.Context) ([]byte, error) { return e.snapshot(), nil }

// withEpochs returns the API of a node that has only snapshots.
func withEpochs(snapshot func() []byte) http.Handler {
	log := slog.New(slog.DiscardHandler)
	return api.New(api.Config{Channel: "main", Epochs: epochs{snapshot: snapshot}, Logger: log})
}

// TestSnapshotConcurrencyLimit checks that a client downloads one snapshot at a time, and that a node serves four
// in all. Other clients queue for as long as a snapshot of ten million entries may take.
func TestSnapshotConcurrencyLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leave := make(chan struct{})
		defer close(leave)
		h := withEpochs(func() []byte {
			<-leave
			return []byte("x")
		})
		var served []<-chan *http.Response
		for client := range 4 {
			served = append(served, askAs(t, h, client, http.MethodGet, "/v1/main/snapshot", ""))
		}
		for client, want := range map[int]reason.Code{0: reason.RateLimited, 4: reason.Busy} {
			resp := <-askAs(t, h, client, http.MethodGet, "/v1/main/snapshot", "")
			e := problem.Read(resp)
			if code, _ := reason.CodeOf(e); code != want || resp.Header.Get("Retry-After") == "" {
				t.Errorf("the fifth request, from client %d: %s, %v; want %v", client, resp.Status, e, want)
			}
		}
		served = append(served, askAs(t, h, 4, http.MethodGet, "/v1/main/snapshot", ""))
		time.Sleep(58 * time.Second)
		if len(served[4]) > 0 {
			t.Fatalf("a queued request got %s", (<-served[4]).Status)
		}
		for range served {
			leave <- struct{}{}
		}
		for client, answer := range served {
			if resp := <-answer; resp.StatusCode != http.StatusOK {
				t.Errorf("client %d: %s", client, resp.Status)
			}
		}
	})
}

// deadlines records the write deadlines that a handler sets.
type deadlines struct {
	*httptest.ResponseRecorder
	set []time.Time
}

func (d *deadlines) SetWriteDeadline(t time.Time) error { d.set = append(d.set, t); return nil }

// TestSnapshotDeadline checks that the write deadline is proportional to the size of the response.
func TestSnapshotDeadline(t *testing.T) {
	for length, want := range map[int64]time.Duration{
		1:        20 * time.Second,
		64 << 10: 21 * time.Second,
		4 << 20:  84 * time.Second,
	} {
		h := api.New(api.Config{Channel: "main", Logger: slog.New(slog.DiscardHandler),
			Epochs: epochs{snapshot: func() []byte { return make([]byte, length) }}})
		w := &deadlines{ResponseRecorder: httptest.NewRecorder()}
		before := time.Now()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/main/snapshot", nil))
		after := time.Now()
		if len(w.set) != 1 || w.set[0].Before(before.Add(want)) || w.set[0].After(after.Add(want)) {
			t.Errorf("%d bytes: %v, want %s after now", length, w.set, want)
		}
	}
}
