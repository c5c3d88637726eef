package api_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// replayingNode starts a node that always repeats its first answer.
func (s *testNode) replayingNode(t *testing.T) string {
	var mu sync.Mutex
	said := map[string][]byte{}
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		question, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		key := r.Method + r.URL.String() + string(question)
		if said[key] == nil {
			if r.Method == http.MethodPost {
				said[key] = s.post(t, r.URL.String(), question)
			} else {
				said[key] = s.get(t, r.URL.String())
			}
		}
		_, _ = w.Write(said[key])
	}))
	t.Cleanup(old.Close)
	return old.URL
}

// TestStaleNodeIsSkipped checks that the client asks another node for newer proofs when a partitioned or replaying node
// gives valid but old ones.
func TestStaleNodeIsSkipped(t *testing.T) {
	s := serve(t, 1)
	index, old, der := s.published()[0], s.replayingNode(t), s.c.Device("ACME-0", "acme-cells.example", 0)
	for _, x := range []struct {
		name   string
		nodes  []string
		maxAge time.Duration
		before bool // whether the stale node is asked first
		want   ledger.Status
	}{
		{"before", []string{old}, time.Minute, true, ledger.Good},
		{"alone", []string{old}, time.Minute, false, ledger.Good},
		{"with a current node", []string{old, s.server.URL}, time.Minute, false, ledger.Suspended},
		{"with the default age", []string{old, s.server.URL}, 0, false, ledger.Suspended},
	} {
		c := func() *client.Client { // a new client for each request, so that it starts with the first node
			c, err := client.New(client.Config{
				Nodes: x.nodes, Policy: s.c.Set.PolicyUntil(0, ledgertest.Start.Add(24*time.Hour).Unix()),
				Now: s.clock.Now, MaxAge: x.maxAge, Patience: time.Hour,
			})
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		one, err := c().VerifiedStatus(t.Context(), index)
		if err != nil || one.Status != x.want {
			t.Errorf("%s: %+v, %v; want %s", x.name, one, err, x.want)
		}
		many, err := c().VerifiedStatuses(t.Context(), []uint64{index}, 0)
		if err != nil || many[index].Status != x.want {
			t.Errorf("%s, among many: %+v, %v; want %s", x.name, many[index], err, x.want)
		}
		f, err := c().Follow(t.Context(), 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		got, err := f.Next(t.Context(), 0)
		if err != nil || !got.AsOf.Equal(one.AsOf) || f.Known().Size != got.Size {
			t.Errorf("%s, followed: %+v, %v; the status is as of %v", x.name, got, err, one.AsOf)
		}
		story, err := c().CertificateHistory(t.Context(), der)
		if err != nil || !story.AsOf.Equal(one.AsOf) {
			t.Errorf("%s, explained: %+v, %v; the status is as of %v", x.name, story, err, one.AsOf)
		}
		history, err := c().HistoryOf(t.Context(), ledger.Sum(s.c.SPKI("device/ACME-0")), 0)
		if err != nil || !history.AsOf.Equal(one.AsOf) {
			t.Errorf("%s, its history: %+v, %v; the status is as of %v", x.name, history, err, one.AsOf)
		}
		if _, epoch, err := c().Members().Current(t.Context()); err != nil || !epoch.AsOf.Equal(one.AsOf) {
			t.Errorf("%s, the members: %+v, %v; the status is as of %v", x.name, epoch, err, one.AsOf)
		}
		if x.before {
			s.clock.Advance(10 * time.Minute)
			s.suspend(t, "ACME-0", index)
		}
	}
}
