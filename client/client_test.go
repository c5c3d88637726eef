package client_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// fixedNode is a node that gives the same answer to every request, and counts the requests.
type fixedNode struct {
	*httptest.Server
	code  reason.Code // 0 returns the body
	asked int
}

func newFixedNode(t *testing.T, code reason.Code) *fixedNode {
	a := &fixedNode{code: code}
	a.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		a.asked++
		if a.code != 0 {
			problem.Write(w, reason.New(a.code, ""))
			return
		}
		_, _ = w.Write([]byte("entry"))
	}))
	t.Cleanup(a.Close)
	return a
}

// TestServerThatIsNotANode checks that the error names the server's address and is not taken for the ledger's answer,
// and that the client tries the next node.
func TestServerThatIsNotANode(t *testing.T) {
	web := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	cl, err := client.New(client.Config{Nodes: []string{web.URL}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = cl.Entry(t.Context(), 7)
	_, coded := reason.CodeOf(err)
	if !errors.Is(err, client.ErrNoNode) || coded || !strings.Contains(err.Error(), web.URL) {
		t.Errorf("%v", err)
	}
	if cl, err = client.New(client.Config{Nodes: []string{web.URL, newFixedNode(t, 0).URL}}); err != nil {
		t.Fatal(err)
	}
	if data, err := cl.Entry(t.Context(), 7); err != nil || string(data) != "entry" {
		t.Errorf("%q, %v", data, err)
	}
}

// TestPolicyNamesALaterLog reads a tile with a trust policy from before a restore, which has opened a lower log.
func TestPolicyNamesALaterLog(t *testing.T) {
	c := ledgertest.Bootstrap(1, 1)
	log := ledgertest.NewChronicle(c)
	log.Cosign(ledgertest.Start, "ca-a")
	node := httptest.NewServer(api.New(api.Config{Channel: c.Set.Channel, Reader: log, Epochs: log,
		Logger: slog.New(slog.DiscardHandler)}))
	defer node.Close()
	cl := testkit.Must(client.New(client.Config{Nodes: []string{node.URL}, Policy: c.Set.PolicyOfKind(false, 20, 0)}))
	tile, _ := tlog.TileAt(tlog.EntriesLevel, 0, testkit.Must(cl.Head(t.Context())).Size)
	testkit.Must(cl.Tile(t.Context(), tile))
}

// TestBusyBesideSilent checks that the client waits for a busy node even if the other nodes do not answer.
func TestBusyBesideSilent(t *testing.T) {
	gone := newFixedNode(t, 0)
	gone.Close()
	for _, code := range []reason.Code{reason.Busy, reason.Timeout} {
		busy := newFixedNode(t, code)
		for _, nodes := range [][]string{{busy.URL, gone.URL}, {gone.URL, busy.URL}} {
			cl, err := client.New(client.Config{Nodes: nodes})
			if err != nil {
				t.Fatal(err)
			}
			_, err = cl.Submit(t.Context(), nil)
			if said, _ := reason.CodeOf(err); said != code || errors.Is(err, client.ErrNoNode) {
				t.Errorf("%v", err)
			}
		}
	}
}

// TestSlowNode checks that a hanging node does not delay another's answer or refusal, and that the client waits if all
// nodes are slow.
func TestSlowNode(t *testing.T) {
	testtier.Soak(t)
	waits := func(until <-chan time.Time) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			select {
			case <-until:
				_, _ = w.Write([]byte("entry"))
			case <-req.Context().Done():
			}
		}))
		t.Cleanup(s.Close)
		return s
	}
	ask := func(patience time.Duration, nodes ...string) (string, error) {
		// this HTTP client has no timeout
		cl, err := client.New(client.Config{Nodes: nodes, Patience: patience, HTTP: &http.Client{}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // fail instead of hanging
		defer cancel()
		data, err := cl.Entry(ctx, 7)
		if ctx.Err() != nil {
			t.Error("the client waited for the hanging node")
		}
		return string(data), err
	}
	hangs := waits(nil)
	const enough = time.Second // long enough for a responsive node on a busy machine
	if data, err := ask(enough, hangs.URL, newFixedNode(t, 0).URL); err != nil || data != "entry" {
		t.Errorf("one hangs: %q, %v", data, err)
	}
	if data, err := ask(enough, hangs.URL, newFixedNode(t, reason.Malformed).URL); err == nil {
		t.Errorf("one hangs, one refuses: %q", data)
	}
	data, err := ask(20*time.Millisecond, waits(time.After(100*time.Millisecond)).URL, waits(nil).URL)
	if err != nil || data != "entry" {
		t.Errorf("both are slow: %q, %v", data, err)
	}
}

// TestNodeSelection checks which nodes the client asks, in which order, and whose answer it returns.
func TestNodeSelection(t *testing.T) {
	for _, c := range []struct {
		name  string
		codes []reason.Code
		ok    bool
		err   error
		asked []int // requests that each node got, after two calls
	}{
		{"the first", []reason.Code{0, 0}, true, nil, []int{2, 0}},
		{"busy: the next, and that one first from then on", []reason.Code{reason.Busy, 0}, true, nil, []int{1, 2}},
		{"behind: the next", []reason.Code{reason.NotFound, 0}, true, nil, []int{1, 2}},
		{"not found anywhere", []reason.Code{reason.NotFound, reason.NotFound}, false, ledger.ErrNotFound, []int{2, 2}},
		{"not found, and one that does not answer", []reason.Code{reason.Busy, reason.NotFound}, false,
			ledger.ErrNotFound, []int{2, 2}},
		{"the same in the other order", []reason.Code{reason.NotFound, reason.Busy}, false,
			ledger.ErrNotFound, []int{2, 2}},
		{"busy everywhere", []reason.Code{reason.Busy, reason.Busy}, false, ledger.ErrBusy, []int{2, 2}},
		{"busy, and one that serves no such channel", []reason.Code{reason.Busy, reason.UnknownChannel}, false,
			ledger.ErrBusy, []int{2, 2}},
		{"the same in the other order", []reason.Code{reason.UnknownChannel, reason.Busy}, false,
			ledger.ErrBusy, []int{2, 2}},
		{"one that stops, and one that serves no such channel", []reason.Code{reason.Stopping, reason.UnknownChannel},
			false, ledger.ErrStopping, []int{2, 2}},
		{"busy, and one that starts", []reason.Code{reason.Busy, reason.Starting}, false, ledger.ErrBusy, []int{2, 2}},
		{"the same in the other order", []reason.Code{reason.Starting, reason.Busy}, false,
			ledger.ErrBusy, []int{2, 2}},
		{"no result in time: the next", []reason.Code{reason.Timeout, 0}, true, nil, []int{1, 2}},
		{"a refusal is an answer", []reason.Code{reason.Malformed, 0}, false, nil, []int{2, 0}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var nodes []*fixedNode
			var urls []string
			for _, code := range c.codes {
				a := newFixedNode(t, code)
				nodes, urls = append(nodes, a), append(urls, a.URL)
			}
			cl, err := client.New(client.Config{Nodes: urls})
			if err != nil {
				t.Fatal(err)
			}
			for range 2 {
				data, err := cl.Entry(t.Context(), 7)
				if (err == nil) != c.ok || c.ok && string(data) != "entry" || c.err != nil && !errors.Is(err, c.err) {
					t.Errorf("%q, %v", data, err)
				}
			}
			for i, n := range nodes {
				if n.asked != c.asked[i] {
					t.Errorf("node %d was asked %d times, want %d", i, n.asked, c.asked[i])
				}
			}
		})
	}
}

// TestSubmitSkipsSilentNode checks that a submission, which may take long, is not sent to a node that answers nothing.
func TestSubmitSkipsSilentNode(t *testing.T) {
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			t.Error("the silent node received the submission")
		}
		<-r.Context().Done()
	}))
	t.Cleanup(silent.Close)
	c, err := client.New(client.Config{Nodes: []string{silent.URL, newFixedNode(t, reason.Malformed).URL}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Submit(t.Context(), nil); codeOf(err) != reason.Malformed {
		t.Errorf("got %v, want the second node's answer", err)
	}
}

// TestDryRunWaitsForBusyNode checks that a dry run is retried. A node allows one client only a few at a time.
func TestDryRunWaitsForBusyNode(t *testing.T) {
	var asked atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked.Add(1) == 1 {
			problem.Write(w, reason.New(reason.RateLimited, ""))
			return
		}
		_, _ = w.Write([]byte(`{"verdicts": [{"code": 1}]}`))
	}))
	t.Cleanup(node.Close)
	c := testkit.Must(client.New(client.Config{Nodes: []string{node.URL}, Wait: time.Minute}))
	verdicts, err := client.Try(c, t.Context(), nil, 1)
	if err != nil || verdicts[0].Code != reason.AlreadyPublished {
		t.Errorf("%v, %v", verdicts, err)
	}
}

func TestNewLeavesTheCallersNodes(t *testing.T) {
	nodes := []string{"http://127.0.0.1:1/"}
	client.New(client.Config{Nodes: nodes})
	if nodes[0] != "http://127.0.0.1:1/" {
		t.Errorf("New has changed its caller's slice to %q", nodes)
	}
}
