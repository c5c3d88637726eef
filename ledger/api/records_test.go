package api_test

import (
	"context"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/record"
)

// largeRecords has a few large records. The one with the key 0 can be requested alone.
type largeRecords struct{ record.Reader }

func (largeRecords) Records(_ context.Context, _ record.Kind, prefix, _ []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		for i := range byte(100) {
			if !yield(record.Record{Key: []byte{i}, Value: make([]byte, 16<<10)}, nil) || len(prefix) > 0 {
				return
			}
		}
	}
}

// unreadResponse is a response that nobody reads until leave is closed.
type unreadResponse struct {
	*httptest.ResponseRecorder
	entered, leave chan struct{}
}

func (u unreadResponse) Write(p []byte) (int, error) {
	u.entered <- struct{}{}
	<-u.leave
	return u.ResponseRecorder.Write(p)
}

// TestRecordPageConcurrencyLimit checks that one client can have four pages of records in flight. A page takes four
// times its size in memory until it is read, and a client could request one on each connection. Single records are not
// limited.
func TestRecordPageConcurrencyLimit(t *testing.T) {
	h := api.New(api.Config{Channel: "main", Reader: largeRecords{}, Logger: slog.New(slog.DiscardHandler)})
	const all, one = "/v1/main/records/a", "/v1/main/records/a?prefix=00"
	entered, leave, done := make(chan struct{}), make(chan struct{}), make(chan int)
	for range 4 {
		go func() {
			w := unreadResponse{httptest.NewRecorder(), entered, leave}
			h.ServeHTTP(w, httptest.NewRequest("GET", all, nil))
			done <- w.Code
		}()
		<-entered
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", all, nil))
	if w.Code != http.StatusTooManyRequests {
		t.Errorf("a fifth page: %d", w.Code)
	}
	w = httptest.NewRecorder()
	if h.ServeHTTP(w, httptest.NewRequest("GET", one, nil)); w.Code != http.StatusOK {
		t.Errorf("one record: %d", w.Code)
	}
	close(leave)
	for range 4 {
		if code := <-done; code != http.StatusOK {
			t.Errorf("one of the four: %d", code)
		}
	}
}
