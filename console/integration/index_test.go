package integration

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

// A source is a ledger that always looks changed, and counts the entry bundles that are read.
type source struct {
	record.Reader
	bundles atomic.Int64
}

func (s *source) Changed() <-chan struct{} {
	changed := make(chan struct{})
	time.AfterFunc(20*time.Millisecond, func() { close(changed) })
	return changed
}

func (s *source) Tile(ctx context.Context, t tlog.Tile) ([]byte, error) {
	if t.Level == tlog.EntriesLevel {
		s.bundles.Add(1)
	}
	return s.Reader.Tile(ctx, t)
}

// A running is an index that follows a consortium in small steps, so that a bulk revocation takes several transactions.
type running struct {
	*index.Index
	source *source
	stop   func()
}

func start(t *testing.T, n *devnettest.Net, path string) *running {
	ctx, cancel := context.WithCancel(t.Context())
	r := &running{source: &source{Reader: n.Client}}
	r.Index = index.New(index.Config{
		Path: path, Source: r.source, Step: 7, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	var wg sync.WaitGroup
	wg.Go(func() { r.Run(ctx) })
	r.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(r.stop)
	return r
}

// list returns the serials and statuses of the matching devices.
func (r *running) list(f index.Filter, now time.Time) string {
	page, err := r.Devices(context.Background(), f, now, 0, 10)
	var out []string
	for _, d := range slices.Backward(page.Devices) {
		out = append(out, d.Serial+" "+string(d.Status))
	}
	return fmt.Sprint(out, page.Total, err)
}

func eventually(t *testing.T, want string, get func() string) {
	t.Helper()
	retry := time.NewTicker(10 * time.Millisecond)
	defer retry.Stop()
	for deadline := time.Now().Add(time.Minute); get() != want; <-retry.C {
		if time.Now().After(deadline) {
			t.Fatalf("got %s, want %s", get(), want)
		}
	}
}

func (r *running) await(t *testing.T, want string) {
	t.Helper()
	eventually(t, want+" <nil>", func() string { return r.list(index.Filter{}, time.Now()) })
}

func TestRebuilding(t *testing.T) {
	t.Parallel()
	n, path := devnettest.Start(t, 1), filepath.Join(t.TempDir(), "console", "index.db")
	n.Publish(t, "ACME-1")
	x := start(t, n, path)
	x.await(t, "[ACME-1 good] 1")
	head, err := n.Client.Head(t.Context())
	testkit.Check(t, err)
	eventually(t, "true", func() string { return fmt.Sprint(x.Size() >= head.Size) })
	fromScratch := x.source.bundles.Load()
	x.stop()

	x = start(t, n, path)
	x.await(t, "[ACME-1 good] 1")
	if read := x.source.bundles.Load(); read >= fromScratch {
		t.Errorf("a restart read %d bundles, as many as the first start", read)
	}

	t.Log("the directory is deleted while the index runs")
	testkit.Check(t, os.Rename(filepath.Dir(path), filepath.Join(t.TempDir(), "deleted")))
	eventually(t, "-rw-------", func() string {
		if info, err := os.Stat(path); err == nil {
			return info.Mode().String()
		}
		return "no file"
	})
	x.await(t, "[ACME-1 good] 1")
	x.stop()

	t.Log("the file is damaged")
	testkit.Check(t, os.WriteFile(path, slices.Repeat([]byte("garbage "), 1024), 0o600))
	x = start(t, n, path)
	x.await(t, "[ACME-1 good] 1")
	x.stop()

	t.Log("the file belongs to a shorter log, and then to a longer one")
	other := devnettest.Start(t, 1)
	other.Publish(t, "ACME-2")
	other.Publish(t, "ACME-3")
	x = start(t, other, path)
	x.await(t, "[ACME-2 good ACME-3 good] 2")
	x.stop()
	start(t, n, path).await(t, "[ACME-1 good] 1")
}

func TestBulkRevocationAcrossTransactions(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	var devices []devnettest.Device
	for i := range 7 {
		devices = append(devices, n.Publish(t, fmt.Sprint("ACME-", i)))
	}
	line := n.Signer(t, "acme-cells", "line.key").KeyID()
	bulkRevocation := ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: line[:], From: devices[1].LogIndex,
	})
	_, err := n.Client.Operate(t.Context(), [][]byte{bulkRevocation}, ledger.EachAlone, time.Now(),
		n.AdminKeys(t, "acme-cells")...)
	testkit.Check(t, err)
	x := start(t, n, filepath.Join(t.TempDir(), "index.db"))
	x.await(t,
		"[ACME-0 good ACME-1 revoked ACME-2 revoked ACME-3 revoked ACME-4 revoked ACME-5 revoked ACME-6 revoked] 7")

	for _, width := range []time.Duration{time.Minute, time.Hour, 7 * 24 * time.Hour} {
		buckets, err := x.Activity(t.Context(), width, 30, time.Now())
		testkit.Check(t, err)
		var sum index.Counts
		for _, b := range buckets {
			sum.Published, sum.Revoked = sum.Published+b.Published, sum.Revoked+b.Revoked
		}
		if sum != (index.Counts{Published: 7, Revoked: 6}) || buckets[0].Counts != (index.Counts{}) {
			t.Errorf("buckets of %s: %+v", width, buckets)
		}
	}

	page, err := x.Devices(t.Context(), index.Filter{Status: index.Good}, time.Now(), 0, 1)
	testkit.Check(t, err)
	last := page.Devices[0].Expires
	for _, c := range []struct {
		status index.Status
		now    time.Time
		want   string
	}{
		{index.Good, last, "[ACME-0 good] 1"},
		{index.Expired, last, "[] 0"},
		{index.Good, last.Add(time.Second), "[] 0"},
		{index.Expired, last.Add(time.Second), "[ACME-0 expired] 1"},
	} {
		if got := x.list(index.Filter{Status: c.status}, c.now); got != c.want+" <nil>" {
			t.Errorf("%s devices at %s: got %s, want %s", c.status, c.now, got, c.want)
		}
	}
}

func TestQueryBeforeTheIndexIsOpen(t *testing.T) {
	x := index.New(index.Config{Path: filepath.Join(t.TempDir(), "index")})
	_, err := x.Devices(t.Context(), index.Filter{}, time.Now(), 0, 10)
	if code, _ := reason.CodeOf(err); code != reason.IndexUnavailable {
		t.Errorf("got %v, want index-unavailable", err)
	}
}
