package api_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// stalledLedger is a stalled ledger, which decides nothing.
type stalledLedger struct {
	ledger.Submitter
	asked chan struct{}
}

func (s stalledLedger) Submit(ctx context.Context, _ []byte) (ledger.Result, error) {
	s.asked <- struct{}{}
	<-ctx.Done()
	return ledger.Result{}, ctx.Err()
}

// TestSmallTransactionsHaveOwnSlots checks that batches that wait for a stalled ledger do not delay
// anybody's revocation. A client that has sent nothing yet also gets a slot for a batch.
func TestSmallTransactionsHaveOwnSlots(t *testing.T) { synctest.Test(t, smallSlots) }

func smallSlots(t *testing.T) {
	c := ledgertest.Bootstrap(3, 1)
	published := c.Tx(ledgertest.Start, ledgertest.TxOptions{},
		slices.Repeat([][]byte{ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))}, 100),
		"acme-cells/line")
	index := uint64(7)
	revocation := c.Tx(ledgertest.Start, ledgertest.TxOptions{}, [][]byte{
		ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeCertificate,
			Target: ledger.Sum(c.SPKI("device/ACME-1")), LogIndex: &index, Reason: ledger.Superseded}),
	}, "acme-cells/admin-1", "acme-cells/admin-2")
	node := stalledLedger{asked: make(chan struct{})}
	h := api.New(api.Config{Channel: "main", Submit: node, Logger: slog.New(slog.DiscardHandler)})
	ctx, end := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer end()
	// send returns the HTTP status, or 0 if the request reached the ledger and is waiting.
	send := func(from int, raw []byte) int {
		w, answered := httptest.NewRecorder(), make(chan int, 1)
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/main/transactions", bytes.NewReader(raw))
		r.RemoteAddr = fmt.Sprintf("192.0.2.%d:1234", from)
		waiting.Go(func() {
			h.ServeHTTP(w, r)
			answered <- w.Code
		})
		select {
		case <-node.asked:
			return 0
		case code := <-answered:
			return code
		}
	}
	for i := range 256 {
		if code := send(i%4, published); code != 0 {
			t.Fatalf("publication %d: HTTP %d", i, code)
		}
	}
	if code := send(0, published); code != http.StatusTooManyRequests {
		t.Errorf("a publication beyond the client's share: HTTP %d", code)
	}
	for from := range 5 {
		at := time.Now()
		if code := send(from, revocation); code != 0 || time.Since(at) > 0 {
			t.Errorf("a revocation, from client %d: HTTP %d, after %v", from, code, time.Since(at))
		}
	}
	if code := send(4, published); code != 0 {
		t.Errorf("a publication, from another client: HTTP %d", code)
	}
}
