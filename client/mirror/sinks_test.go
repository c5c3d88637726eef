package mirror_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

const notes = `
def note(text):
    """Stores a text."""
    state.put("note", text)

command(note, text = str)
`

// A history is a ledger on which three operator certificates exist, and on which then much happens.
type history struct {
	*devnettest.Net
	t                   *testing.T
	ca                  *operatorCA
	good, revoked, bulk *x509.Certificate
	before, after       uint64 // the size of the log
	oldPage             []byte // the empty page at before
}

func newHistory(t *testing.T) (h *history, proceed func()) {
	h = &history{Net: devnettest.Start(t, 1), t: t}
	h.ca = registerCA(t, h.Net)
	device := h.PublishFor(t, "ACME-A", "op-one")
	h.good = testkit.Must(x509.ParseCertificate(h.ca.issue(t, nil)))
	h.revoked = testkit.Must(x509.ParseCertificate(h.ca.issue(t, device.DER)))
	h.bulk = testkit.Must(x509.ParseCertificate(h.ca.issue(t, nil)))
	h.Deploy(t, "notes", notes, nil)
	h.before = testkit.Must(h.Client.Head(t.Context())).Size
	h.oldPage = testkit.Must(json.Marshal(h.page(h.before)))
	return h, func() {
		publishMany(t, h.Net, 300) // Pages end after every 256 entries, and so inside a block.
		h.Operate(t, ledger.OpStatus, change(device, ledger.Revoke, ledger.ScopeCertificate),
			h.Admins(t, "acme-cells")...)
		testkit.Must(h.Call(t, "op-two", "notes", "note", map[string]any{"text": "changed"}))
		key := ledger.Sum(h.issuer().RawSubjectPublicKeyInfo)
		h.Operate(t, ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: ledger.ScopeCA, Target: key[:],
			From: testkit.Must(h.Client.Find(t.Context(), h.bulk.Raw)).LogIndex}, h.Admins(t, "op-one")...)
		h.after = testkit.Must(h.Client.Head(t.Context())).Size
	}
}

func (h *history) issuer() *x509.Certificate { return h.ca.certificate }

// page returns the honest node's page at a log index.
func (h *history) page(from any) (page wire.Events) {
	resp := testkit.Must(http.Get(fmt.Sprintf("%s/v1/main/events?from=%v&wait=0", h.Nodes[0], from)))
	defer resp.Body.Close()
	testkit.Must(0, json.NewDecoder(resp.Body).Decode(&page))
	return page
}

// ReadTile implements tlog.TileReader.
func (h *history) ReadTile(tile tlog.Tile) ([]byte, error) {
	return h.Client.Tile(context.Background(), tile)
}

// A subject is a sink, with a function that reports whether it shows the end of the history.
type subject struct {
	follow.Sink
	current func() bool
}

func (h *history) openMirror(cfg mirror.Config) *mirror.Mirror {
	cfg.Client, cfg.Dir, cfg.MaxAge = h.Client, h.t.TempDir(), time.Hour
	m := testkit.Must(mirror.Open(cfg))
	h.t.Cleanup(func() { m.Close() })
	return m
}

// subjects has one row for each kind of sink.
var subjects = map[string]func(*history) subject{
	"function": func(h *history) subject {
		var next uint64
		return subject{follow.Func(tlog.Checkpoint{}, func(b *follow.Batch) error {
			for _, e := range b.Events {
				if e.LogIndex != next {
					h.t.Errorf("got entry %d, want %d", e.LogIndex, next)
				}
				next++
			}
			return nil
		}), func() bool { return next == h.after }}
	},
	"mirror": func(h *history) subject {
		m := h.openMirror(mirror.Config{})
		status := func(c *x509.Certificate) ledger.Status {
			return testkit.Must(m.Lookup(ledger.Sum(c.Raw), time.Now())).Status
		}
		return subject{m.Sink(), func() bool {
			return status(h.good) == ledger.Good && status(h.revoked) == ledger.Revoked &&
				status(h.bulk) == ledger.Revoked
		}}
	},
	"service": func(h *history) subject {
		contracts := []string{"notes"}
		other := mirror.Hook{Name: "other", Apply: func(tx *mirror.Tx, _ *mirror.Entry) error {
			return tx.Delete(record.ContractKey("notes", []byte("note"))) // This must not reach the registry's record.
		}}
		m := h.openMirror(mirror.Config{
			CAs:   []*x509.Certificate{h.issuer()},
			Hooks: []mirror.Hook{registry.Hook(contracts), other},
		})
		tracker, values := mirror.NewTracker(m), registry.New(registry.Config{Mirror: m, Contracts: contracts})
		return subject{m.Sink(), func() bool {
			listed := slices.EqualFunc(testkit.Must(tracker.State()).Entries, []*x509.Certificate{h.revoked, h.bulk},
				func(e crl.Entry, c *x509.Certificate) bool { return e.Serial.Cmp(c.SerialNumber) == 0 })
			return listed && bytes.Contains(testkit.Must(values.Get("notes", "note")), []byte("changed"))
		}}
	},
}

// A fault is a misbehaviour of the first of two nodes, or of the sink's storage.
type fault struct {
	node  func(h *history, w http.ResponseWriter, r *http.Request) // answers the requests for pages
	write func(apply func() error) error                           // replaces every second call of Apply
}

var errDisk = errors.New("the disk failed")

var faults = map[string]fault{
	"none": {},
	"slow node": {node: func(h *history, w http.ResponseWriter, r *http.Request) {
		page := h.page(r.FormValue("from"))
		if len(page.Events) > 1 {
			page.Events, page.Next, page.Path = page.Events[:1], page.From+1, nil
			for _, hash := range testkit.Must(tlog.ConsistencyProof(h, page.Next, h.after)) {
				page.Path = append(page.Path, base64.StdEncoding.EncodeToString(hash[:]))
			}
		}
		json.NewEncoder(w).Encode(page)
	}},
	"silent node": {node: func(_ *history, _ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }},
	"stale node":  {node: func(h *history, w http.ResponseWriter, _ *http.Request) { w.Write(h.oldPage) }},
	"node with another log": {node: func(h *history, w http.ResponseWriter, r *http.Request) {
		page := h.page(r.FormValue("from"))
		slices.Reverse(page.Events)
		json.NewEncoder(w).Encode(page)
	}},
	"write that fails":             {write: func(func() error) error { return errDisk }},
	"write that fails but is kept": {write: func(apply func() error) error { return errors.Join(apply(), errDisk) }},
}

// A checkedSink injects the faults of storage, and checks that batches end with a block.
type checkedSink struct {
	subject
	t      *testing.T
	fault  fault
	writes int
	forked bool
}

func (s *checkedSink) Position(ctx context.Context) (tlog.Checkpoint, error) {
	at, err := s.subject.Position(ctx)
	if s.forked {
		at.Root[0]++
	}
	return at, err
}

func (s *checkedSink) Apply(ctx context.Context, b *follow.Batch) error {
	if n := len(b.Events); n > 0 && (b.Events[n-1].Epoch == nil || b.Events[n-1].LogIndex+1 != b.End.Size) {
		s.t.Errorf("the batch that ends at %d does not end with a block", b.End.Size)
	}
	if s.writes++; s.fault.write != nil && s.writes%2 == 1 {
		return s.fault.write(func() error { return s.subject.Apply(ctx, b) })
	}
	return s.subject.Apply(ctx, b)
}

// clientWith returns a client whose first node has a fault, and the number of pages requested from that node.
func (h *history) clientWith(t *testing.T, f fault) (*client.Client, *atomic.Int64) {
	pages, proxy := new(atomic.Int64), testkit.Proxy(testkit.Must(url.Parse(h.Nodes[0])))
	first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.node == nil || !strings.HasSuffix(r.URL.Path, "/events") {
			proxy.ServeHTTP(w, r)
			return
		}
		pages.Add(1)
		f.node(h, w, r)
	}))
	t.Cleanup(first.Close)
	return testkit.Must(client.New(client.Config{
		Nodes:  []string{first.URL, h.Nodes[0]},
		Policy: testkit.Must(input.ReadPolicy(h.Policy)),
	})), pages
}

// TestSinks runs every fault against every kind of sink. Each sink has read the first part of the history, and must
// reach its end, which has a revocation, a contract's write and a bulk revocation.
func TestSinks(t *testing.T) {
	testtier.Slow(t)
	h, proceed := newHistory(t)
	sinks := map[string]*checkedSink{}
	for kind, open := range subjects {
		for name, f := range faults {
			s := open(h)
			testkit.Check(t, follow.New(follow.Config{Client: h.Client, Sink: s}).Sync(t.Context()))
			sinks[kind+"/"+name] = &checkedSink{subject: s, fault: f}
		}
	}
	proceed()
	for name, s := range sinks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, pages := h.clientWith(t, s.fault)
			s.t = t
			refusesFork(t, h.Client, s)
			f := follow.New(follow.Config{Client: c, Sink: s, Turn: 500 * time.Millisecond})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for err := errDisk; err != nil; {
				if err = f.Await(ctx, h.after); err != nil && !errors.Is(err, errDisk) {
					t.Fatal(err)
				}
			}
			if !s.current() {
				t.Error("the sink does not show the end of the history")
			}
			if strings.HasSuffix(name, "slow node") && pages.Load() > 10 {
				t.Errorf("the follower read %d pages from the slow node", pages.Load())
			}
		})
	}
}

// refusesFork checks that a sink whose position belongs to another log receives nothing, and that the follower says so.
func refusesFork(t *testing.T, c *client.Client, s *checkedSink) {
	s.forked = true
	defer func() { s.forked = false }()
	var log bytes.Buffer
	f := follow.New(follow.Config{Client: c, Sink: s, Log: slog.New(slog.NewTextHandler(&log, nil))})
	err := f.RunUntil(t.Context(), func(error) bool { return true })
	if err == nil || f.State().Err != err || s.writes > 0 || s.current() ||
		!strings.Contains(log.String(), "differ from those followed before") {
		t.Errorf("a forked log: error %v, state %+v, %d writes, log %q", err, f.State(), s.writes, &log)
	}
}
