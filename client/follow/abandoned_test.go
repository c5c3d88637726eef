package follow_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// TestAbandoned shows a follower one log and then another.
func TestAbandoned(t *testing.T) {
	c, now := ledgertest.Bootstrap(1, 4), ledgertest.Start.Add(time.Minute)
	// history returns a log with the given number, and one block for each device.
	history := func(number uint64, devices ...int) *ledgertest.Chronicle {
		log := ledgertest.NewChronicle(c)
		for i, n := range devices {
			body := ledgertest.Publish(c.Device(fmt.Sprintf("ACME-%06d", n), "acme-cells.example", 0))
			log.Block(now.Add(time.Duration(i)*time.Millisecond), state.Direct{},
				c.Tx(now, ledgertest.TxOptions{}, [][]byte{body}, "acme-cells/line"))
		}
		log.Reopen(number)
		log.Cosign(now, "ca-a", "ca-b", "ca-c")
		return log
	}
	for _, test := range []struct {
		name             string
		next             *ledgertest.Chronicle
		fails, abandoned bool
	}{
		{"a later log that continues", history(5, 1, 2, 3), false, false},
		{"a node that lags", history(1, 1), true, false},
		{"a later log that is shorter", history(5, 1), true, true},
		{"a later log with other entries", history(5, 1, 3, 4), true, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			var shown atomic.Pointer[ledgertest.Chronicle]
			shown.Store(history(1, 1, 2))
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				api.New(api.Config{
					Channel: "main", Reader: shown.Load(), Epochs: shown.Load(), Logger: slog.New(slog.DiscardHandler),
				}).ServeHTTP(w, r)
			}))
			defer node.Close()
			nodes, err := client.New(client.Config{
				Nodes: []string{node.URL}, Policy: c.Policy(), Now: func() time.Time { return now },
			})
			if err != nil {
				t.Fatal(err)
			}
			cfg := follow.Config{
				Client: nodes,
				Sink:   follow.Func(tlog.Checkpoint{}, func(*follow.Batch) error { return nil }),
				Reset:  "delete /state",
			}
			running := follow.New(cfg)
			if err := running.Sync(t.Context()); err != nil {
				t.Fatal(err)
			}
			shown.Store(test.next)
			for _, f := range []*follow.Follower{running, follow.New(cfg)} {
				err := f.Sync(t.Context())
				if (err != nil) != test.fails || errors.Is(err, follow.ErrAbandoned) != test.abandoned ||
					test.abandoned && !strings.Contains(err.Error(), cfg.Reset) {
					t.Errorf("the follower returned %v", err)
				}
			}
		})
	}
}

// TestAbandonedEntriesAreIgnored checks that a follower ignores abandoned entries from a dishonest survivor, which
// cannot get them cosigned again.
func TestAbandonedEntriesAreIgnored(t *testing.T) {
	c, then := ledgertest.Bootstrap(1, 4), ledgertest.Start.Add(time.Minute)
	now := then.Add(time.Hour)
	abandoned, continued := ledgertest.NewChronicle(c), ledgertest.NewChronicle(c)
	body := ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))
	abandoned.Block(then, state.Direct{}, c.Tx(then, ledgertest.TxOptions{}, [][]byte{body}, "acme-cells/line"))
	abandoned.Cosign(then, "ca-a", "ca-b", "ca-c")
	continued.Reopen(5)
	continued.Cosign(now, "ca-a", "ca-b", "ca-c")
	var urls []string
	for _, log := range []*ledgertest.Chronicle{abandoned, continued} {
		node := httptest.NewServer(api.New(api.Config{
			Channel: "main", Reader: log, Epochs: log, Logger: slog.New(slog.DiscardHandler),
		}))
		defer node.Close()
		urls = append(urls, node.URL)
	}
	nodes, err := client.New(client.Config{
		Nodes: urls, Policy: c.Policy(), MaxAge: time.Minute, Now: func() time.Time { return now },
	})
	if err != nil {
		t.Fatal(err)
	}
	err = follow.Read(t.Context(), nodes, 0, func(b *follow.Batch) error {
		if b.End.Log() != 5 {
			t.Errorf("the follower stored entries of log %d", b.End.Log())
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
