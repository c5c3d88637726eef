package audit_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client/audit"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
)

var (
	members = []string{"ca-a", "ca-b", "ca-c", "ca-d"}
	facts   = state.Direct{Rules: policies.NewEngine()}
)

const (
	dns   = "acme-cells.example"
	other = "other-cells.example"
)

// covered records the alarms that the tests expected and got.
var covered = map[reason.Code]bool{}

// TestMain checks, after a full run, that every alarm has a test.
func TestMain(m *testing.M) {
	code := m.Run()
	if code == 0 && testtier.Soaking() && flag.Lookup("test.run").Value.String() == "" &&
		flag.Lookup("test.fuzz").Value.String() == "" {
		for _, r := range reason.All() {
			if r.Code >= reason.SplitView && r.Code <= reason.CopyDamaged && !covered[r.Code] {
				fmt.Printf("no test raises %d %s\n", r.Code, r.Slug)
				code = 1
			}
		}
	}
	os.Exit(code)
}

// A world is a consortium of four members and their auditor. Each member can serve a different log.
type world struct {
	t     testing.TB
	c     *ledgertest.Consortium
	log   *ledgertest.Chronicle // the honest log
	nodes []*member
	fs    vfs.FS
	now   time.Time
	nonce uint64
	cfg   audit.Config
	said  bytes.Buffer
}

// A member is a member's node, with the logs behind its API and its responder.
type member struct {
	name     string
	served   *ledgertest.Chronicle // the log that it serves over HTTP
	ocspLog  *ledgertest.Chronicle // the log that its OCSP answers come from
	key      string                // the key that signs its OCSP answers
	by       *ledgertest.Authority // a CA that has authorised it as a responder
	proofLog *ledgertest.Chronicle // the log of the proofs in its OCSP answers, or nil for states
	down     bool
	change   func(path string, answer []byte) []byte // if not nil, edits each response
	server   *httptest.Server
}

func newWorld(t testing.TB) *world {
	w := &world{t: t, c: ledgertest.Bootstrap(11, 4), fs: vfs.NewMem(), now: ledgertest.Start.Add(time.Hour)}
	w.log = ledgertest.NewChronicle(w.c)
	for _, name := range members {
		m := &member{name: name, served: w.log, ocspLog: w.log, key: name + "/responder"}
		m.server = httptest.NewServer(w.serve(m))
		t.Cleanup(m.server.Close)
		w.nodes = append(w.nodes, m)
		w.cfg.Nodes = append(w.cfg.Nodes, m.server.URL)
	}
	w.cfg.FS, w.cfg.Dir, w.cfg.Policy = w.fs, "copy", w.c.Set.PolicyUntil(0, 0)
	w.cfg.Now = func() time.Time { return w.now }
	w.cfg.Random, w.cfg.Samples = &counting{}, 4
	w.cfg.Log = slog.New(slog.NewTextHandler(&w.said, nil))
	return w
}

// counting is a deterministic source of random bytes.
type counting struct{ n byte }

func (c *counting) Read(p []byte) (int, error) {
	for i := range p {
		c.n += 41
		p[i] = c.n
	}
	return len(p), nil
}

func (w *world) serve(m *member) http.Handler {
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if m.down {
			rw.WriteHeader(http.StatusBadGateway)
			return
		}
		var h http.Handler
		if strings.HasPrefix(r.URL.Path, "/ocsp") {
			h = w.responder(m)
		} else {
			h = api.New(api.Config{
				Channel: "main", Reader: m.served, Epochs: m.served, Logger: slog.New(slog.DiscardHandler),
			})
		}
		rec := httptest.NewRecorder()
		h.ServeHTTP(rec, r)
		body := rec.Body.Bytes()
		if m.change != nil {
			body = m.change(r.URL.Path, body)
		}
		for k, v := range rec.Header() {
			rw.Header()[k] = v
		}
		rw.WriteHeader(rec.Code)
		_, _ = rw.Write(body)
	})
}

// contradicting takes its answers from one source and its proofs from another.
type contradicting struct {
	ocsp.Source
	proved ocsp.Source
}

func (c contradicting) Proofs(ctx context.Context, index uint64) (ocsp.Proofs, error) {
	p, err := c.proved.Proofs(ctx, index)
	p.State = ocsp.Good // otherwise the responder would refuse to sign it
	return p, err
}

func (w *world) responder(m *member) http.Handler {
	own, err := ocsp.SelfSignedResponder(w.c.Key(m.key), m.name, ledgertest.Start, ledgertest.Start.Add(24*time.Hour),
		bytes.NewReader(make([]byte, 64)))
	if err != nil {
		w.t.Fatal(err)
	}
	var issuers []ocsp.Issuer
	if m.by != nil {
		issuers = []ocsp.Issuer{{Certificate: m.by.DER, Responder: m.by.Delegate(w.c.Key(m.key).Public())}}
	}
	var source ocsp.Source = ocsp.NewLedgerSource(m.ocspLog)
	if m.proofLog != nil {
		source = contradicting{source, ocsp.NewLedgerSource(m.proofLog)}
	}
	r, err := ocsp.New(ocsp.Config{
		Issuers: issuers, Source: source, Key: w.c.Key(m.key), Certificate: own, Prefix: "/ocsp", Now: w.cfg.Now,
		Staleness: 24 * time.Hour,
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// tx signs operations.
func (w *world) tx(bodies [][]byte, signers ...string) []byte {
	w.nonce++
	return w.c.Tx(w.now, ledgertest.TxOptions{Nonce: w.nonce}, bodies, signers...)
}

// publish publishes a device in a new block, and cosigns it.
func (w *world) publish(log *ledgertest.Chronicle, serial string) (index uint64) {
	w.t.Helper()
	return w.block(log, facts, w.tx([][]byte{ledgertest.Publish(w.c.Device(serial, dns, 0))}, "acme-cells/line"))
}

// block appends a block and returns the log index of its first operation.
func (w *world) block(log *ledgertest.Chronicle, by state.Facts, txs ...[]byte) uint64 {
	w.t.Helper()
	w.now = w.now.Add(10 * time.Second)
	res := log.Block(w.now, by, txs...)
	log.Cosign(w.now, members...)
	if len(res) == 0 {
		w.t.Fatal("no transaction had an effect")
	}
	if !res[0].Verdicts[0].Code.OK() {
		w.t.Fatalf("refused: %s", res[0].Verdicts[0].Code)
	}
	return res[0].Verdicts[0].LogIndex
}

// revoke revokes the certificate at a log index.
func (w *world) revoke(log *ledgertest.Chronicle, serial string, index uint64) uint64 {
	w.t.Helper()
	return w.setStatus(log, serial, index, ledger.Revoke, ledger.Superseded)
}

// setStatus changes the status of the certificate at a log index.
func (w *world) setStatus(
	log *ledgertest.Chronicle, serial string, index uint64, action ledger.Action, why uint64,
) uint64 {
	w.t.Helper()
	return w.block(log, facts,
		w.tx([][]byte{ledgertest.Change(ledger.StatusChange{Action: action, Scope: ledger.ScopeCertificate,
			Target: ledger.Sum(w.c.SPKI("device/" + serial)), LogIndex: &index, Reason: why})}, "acme-cells/admin-1",
			"acme-cells/admin-2"))
}

// advance advances the clock, and has the members renew their cosignatures.
func (w *world) advance(d time.Duration, logs ...*ledgertest.Chronicle) {
	w.now = w.now.Add(d)
	for _, l := range append(logs, w.log) {
		l.Cosign(w.now, members...)
	}
}

// round starts an auditor, runs one round, stops it, and returns the active alarms.
func (w *world) round() []audit.Alarm {
	w.t.Helper()
	a, err := audit.Open(w.cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	if err := a.Round(context.Background()); err != nil {
		w.t.Fatal(err)
	}
	out := a.OpenAlarms()
	if err := a.Close(); err != nil {
		w.t.Fatal(err)
	}
	return out
}

// want runs a round, and checks that exactly the alarms with these codes are active.
func (w *world) want(codes ...reason.Code) []audit.Alarm {
	w.t.Helper()
	got := w.round()
	var have []reason.Code
	for _, a := range got {
		have, covered[a.Code] = append(have, a.Code), true
	}
	slices.Sort(have)
	slices.Sort(codes)
	if !slices.Equal(have, codes) {
		for _, a := range got {
			w.t.Logf("%+v", a)
		}
		w.t.Fatalf("alarms %v, want %v", have, codes)
	}
	return got
}

// evidence reads a file of the copy.
func (w *world) evidence(name string) []byte {
	w.t.Helper()
	raw, err := durablefs.Read(w.fs, w.cfg.Dir+"/"+name, 1<<20)
	if err != nil {
		w.t.Fatal(err)
	}
	return raw
}

func (w *world) report() *audit.Report {
	w.t.Helper()
	r, err := audit.ReadReport(w.fs, w.cfg.Dir, time.Time{}, time.Time{}, w.now)
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// change has all members vote for an edited member set, which applies from the next block on.
func (w *world) change(log *ledgertest.Chronicle, edit func(*ledger.MemberSet)) *ledger.MemberSet {
	w.t.Helper()
	document := w.c.After(w.c.Set, edit)
	w.nonce += 2
	w.block(log, facts, w.c.ChangeMembers(w.c.Set, document, w.now, w.nonce, uint64(len(log.Entries)))...)
	next, err := ledger.ParseMemberSet(document)
	if err != nil {
		w.t.Fatal(err)
	}
	if got, err := log.State.Members(); err != nil || got.Number != next.Number {
		w.t.Fatalf("the members did not change (%v)", err)
	}
	return next
}

// decide has three members approve an operation, in one block.
func (w *world) decide(log *ledgertest.Chronicle, operation []byte) {
	w.t.Helper()
	p := ledger.Propose{Title: "decided", Expires: ledger.MillisOf(w.now.Add(time.Hour)), Bodies: [][]byte{operation}}
	w.nonce++
	p.Nonce[0] = byte(w.nonce)
	body := ledger.EncodeBody(ledger.OpPropose, p)
	vote := ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: uint64(len(log.Entries)) + 1, Choice: ledger.Approve, Digest: ledger.Sum(body),
	})
	w.block(log, facts, w.tx([][]byte{body}, "ca-a/governance"),
		w.tx([][]byte{vote}, "ca-a/governance", "ca-b/governance", "ca-c/governance"))
}
