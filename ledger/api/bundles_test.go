package api_test

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// slowTiles is a log whose bundles block until the test releases them.
type slowTiles struct {
	record.Reader
	entered, leave chan struct{}
}

func (s slowTiles) Head(context.Context) (ledger.Head, error) {
	return ledger.Head{Origin: "quorate.example/main/0", Size: 1000}, nil
}

func (s slowTiles) Tile(_ context.Context, t tlog.Tile) ([]byte, error) {
	if t.Level == tlog.EntriesLevel {
		select {
		case s.entered <- struct{}{}:
		case <-s.leave:
		}
		<-s.leave
	}
	return []byte("tile"), nil
}

// TestBundleConcurrencyLimit checks that one address can fetch eight entry bundles at a time, without affecting hash
// tiles or other addresses. The client waits for a free slot.
func TestBundleConcurrencyLimit(t *testing.T) {
	testtier.Soak(t)
	log := slowTiles{entered: make(chan struct{}), leave: make(chan struct{})}
	s := httptest.NewServer(api.New(api.Config{Channel: "main", Reader: log, Logger: slog.New(slog.DiscardHandler)}))
	t.Cleanup(s.Close)
	release := sync.OnceFunc(func() { close(log.leave) })
	t.Cleanup(release)
	get := func(from byte, tile string) error {
		dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, from)}}
		resp, err := (&http.Client{
			Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true},
			Timeout:   30 * time.Second,
		}).Get(s.URL + "/log/main/0/tile/" + tile)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return problem.Read(resp)
		}
		return nil
	}
	answers := make(chan error, 10)
	ask := func(from byte) {
		go func() { answers <- get(from, "entries/000") }()
		<-log.entered
	}
	for range 8 {
		ask(1)
	}
	if code, _ := reason.CodeOf(get(1, "entries/001")); code != reason.RateLimited {
		t.Fatalf("the ninth request: %v", code)
	}
	if err := get(1, "0/000"); err != nil {
		t.Errorf("a tile of hashes: %v", err)
	}
	ask(2)
	c, err := client.New(client.Config{Nodes: []string{s.URL}})
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		_, err := c.Tile(t.Context(), tlog.Tile{Level: tlog.EntriesLevel, Index: 2, Width: 256})
		answers <- err
	}()
	select {
	case <-log.entered:
		t.Fatal("the client got a ninth slot")
	case err := <-answers:
		t.Fatalf("the client does not wait: %v", err)
	case <-time.After(time.Second): // long enough for two attempts
	}
	release()
	for range 10 {
		if err := <-answers; err != nil {
			t.Error(err)
		}
	}
}
