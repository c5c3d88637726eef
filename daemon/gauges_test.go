package daemon

import (
	"context"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// gather returns a daemon's metrics without using the network.
func gather(d *Daemon) string {
	w := httptest.NewRecorder()
	promhttp.HandlerFor(d.Metrics, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Body.String()
}

func TestGaugesMergeTheirLists(t *testing.T) {
	d, dir := testkit.Must(New(Settings{}, Options{})), t.TempDir()
	defer d.Stop()
	for _, n := range []uint64{2, 1, 3} {
		d.Expires(func(context.Context) []Expiry {
			return []Expiry{{Kind: "ca", Name: "bad\xff", At: time.Unix(int64(n), 0)}, {Kind: "forever"}}
		})
		d.Quotas(func(context.Context) []Quota {
			return []Quota{
				{Kind: "daily", Used: n, Limit: 4},
				{Kind: "lowered", Used: 9, Limit: 4},
				{Kind: "forbidden"},
			}
		})
		d.WatchDisk(dir)
	}
	d.WatchDisk(dir + "/missing")
	got := gather(d)
	wantIn(t, got, `quorate_expiry_timestamp_seconds{kind="ca",name="bad?",renewal="manual"} 1`+"\n",
		`quorate_quota_used_ratio{kind="daily",name=""} 0.75`,
		`quorate_quota_used_ratio{kind="lowered",name=""} 1`+"\n",
		`quorate_disk_bytes{path="`+dir+`",space="available"} `)
	for _, absent := range []string{"forever", "forbidden", "/missing"} {
		if strings.Contains(got, absent) {
			t.Errorf("%q is in the metrics:\n%s", absent, got)
		}
	}
}

func TestSlowListKeepsItsLastResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testkit.Must(New(Settings{}, Options{}))
		defer d.Stop()
		var calls, quickCalls atomic.Int64
		hang := make(chan struct{})
		defer close(hang)
		d.Expires(func(context.Context) []Expiry {
			if calls.Add(1) > 1 {
				<-hang // It even ignores its context.
			}
			return []Expiry{{Kind: "slow", At: time.Unix(7, 0)}}
		})
		d.Expires(func(context.Context) []Expiry {
			return []Expiry{{Kind: "quick", At: time.Unix(quickCalls.Add(1), 0)}}
		})
		gather(d)
		gather(d)
		wantIn(t, gather(d), `{kind="slow",name="",renewal="manual"} 7`, `{kind="quick",name="",renewal="manual"} 3`)
		if n := calls.Load(); n != 2 {
			t.Errorf("the list that hangs was called %d times, want 2", n)
		}
	})
}
