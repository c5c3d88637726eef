package api_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// TestSlowSubmittersAreEvicted has four addresses take all slots for large submissions with bodies that never
// arrive. Other clients can still publish within seconds, and an evicted client is told to retry.
func TestSlowSubmittersAreEvicted(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	s := serve(t, 1)
	web := httptest.NewServer(api.New(api.Config{
		Channel: "main", Reader: s.node, Submit: s.node, Epochs: s.node, Logger: slog.New(slog.DiscardHandler),
	}))
	defer web.Close()
	at := web.Listener.Addr().String()
	refused := make(chan string, 4*65)
	for slow := byte(2); slow < 6; slow++ {
		for range 65 {
			c, err := from(slow)(t.Context(), "tcp", at)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			c.SetDeadline(time.Now().Add(5 * time.Minute)) // Without an eviction, the test must fail and not hang.
			if _, err := fmt.Fprintf(c,
				"POST /v1/main/transactions HTTP/1.1\r\nHost: %s\r\nContent-Length: 400000\r\n\r\n", at); err != nil {
				t.Fatal(err)
			}
			go func() {
				line, _ := bufio.NewReader(c).ReadString('\n')
				refused <- line
			}()
		}
		// one request exceeds its share, and all the others have a slot
		if got := <-refused; !strings.Contains(got, "429") {
			t.Fatalf("answered %q", got)
		}
	}
	tx := s.c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 7000},
		[][]byte{ledgertest.Publish(s.c.Device("ACME-7000", "acme-cells.example", 0))}, "acme-cells/line")
	c := http.Client{Transport: &http.Transport{DialContext: from(1), DisableKeepAlives: true}}
	// Small transactions have slots of their own. One of unknown length competes with the slow senders.
	resp, err := c.Post(web.URL+"/v1/main/transactions", "application/cbor", io.MultiReader(bytes.NewReader(tx)))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("answered %s", resp.Status)
	}
	if got := <-refused; !strings.Contains(got, "503") {
		t.Errorf("the evicted client got %q", got)
	}
}

// noReceipts is a ledger that never returns a receipt.
type noReceipts struct{ record.Reader }

func (noReceipts) Receipt(ctx context.Context, _ uint64) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestEvictedReadGetsBusy checks that an evicted read request gets the reason busy, so that the client tries another
// node.
func TestEvictedReadGetsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := api.New(api.Config{Channel: "main", Reader: noReceipts{}, Logger: slog.New(slog.DiscardHandler)})
		var asked []<-chan *http.Response
		for i := range 17 {
			asked = append(asked, askAs(t, h, i/4, http.MethodPost, "/v1/main/receipts", `{"log_indexes":[1]}`))
		}
		time.Sleep(time.Minute)
		asked = slices.DeleteFunc(asked[:16], func(a <-chan *http.Response) bool { return len(a) == 0 })
		if len(asked) != 1 {
			t.Fatalf("%d requests were evicted for one", len(asked))
		}
		if code, _ := reason.CodeOf(problem.Read(<-asked[0])); code != reason.Busy {
			t.Errorf("answered %v", code)
		}
	})
}

// stalledReader is a ledger that never returns a receipt or a record.
type stalledReader struct{ noReceipts }

func (stalledReader) Records(ctx context.Context, _ record.Kind, _, _ []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		<-ctx.Done()
		yield(record.Record{}, ctx.Err())
	}
}

// TestQueriesHaveTheirOwnSlots has four clients fill the slots for contract queries. None gets more than a quarter, and
// the node still admits other requests.
func TestQueriesHaveTheirOwnSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := api.New(api.Config{Channel: "main", Reader: stalledReader{}, Logger: slog.New(slog.DiscardHandler)})
		const query = "/v1/main/contracts/notes/queries/read"
		for client := range 4 {
			for i := range 16 {
				if answer := askAs(t, h, client, http.MethodGet, query, ""); len(answer) > 0 {
					t.Fatalf("query %d of client %d: %v", i, client, problem.Read(<-answer))
				}
			}
			excess := askAs(t, h, client, http.MethodGet, query, "")
			if len(excess) == 0 {
				t.Fatalf("client %d got more than its share", client)
			}
			if code, _ := reason.CodeOf(problem.Read(<-excess)); code != reason.RateLimited {
				t.Errorf("the excess query of client %d got %v", client, code)
			}
		}
		// A request that has a slot waits for the ledger, so any answer is a refusal.
		if answer := askAs(t, h, 0, http.MethodPost, "/v1/main/receipts", `{"log_indexes":[1]}`); len(answer) > 0 {
			t.Errorf("queries took the slot of a request for receipts: %v", problem.Read(<-answer))
		}
	})
}

// askAs sends a request from the numbered client, on the test's fake clock. It returns once the request is answered or
// blocked.
func askAs(t *testing.T, h http.Handler, client int, method, path, body string) <-chan *http.Response {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
	r.RemoteAddr = fmt.Sprintf("127.0.0.%d:1", client)
	answer := make(chan *http.Response, 1)
	go func() {
		h.ServeHTTP(w, r)
		resp := w.Result()
		resp.Request = r
		answer <- resp
	}()
	synctest.Wait()
	return answer
}

// from returns a dialer that uses the given loopback address.
func from(host byte) func(context.Context, string, string) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}}).DialContext
}
