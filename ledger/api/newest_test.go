package api_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// An outdatedMember is a member that presents an earlier final state as the newest.
type outdatedMember struct {
	*node.Member
	size   uint64 // the size of the earlier tree
	epoch  []byte
	status ledger.StatusAnswer
}

func (p *outdatedMember) Epoch(context.Context) ([]byte, error) { return p.epoch, nil }
func (p *outdatedMember) Status(context.Context, uint64) (ledger.StatusAnswer, error) {
	return p.status, nil
}
func (p *outdatedMember) Settled(context.Context) error         { return nil }
func (p *outdatedMember) Reached(context.Context, uint64) error { return nil }

// A laggingMember is an honest member that catches up only when a request waits for it.
type laggingMember struct {
	outdatedMember
	cosigned bool // whether it has already cosigned the newest state
	there    atomic.Bool
}

func (l *laggingMember) Settled(context.Context) error {
	if l.cosigned {
		l.there.Store(true)
	}
	return nil
}

func (l *laggingMember) Reached(_ context.Context, size uint64) error {
	if size > l.size {
		l.there.Store(true)
	}
	return nil
}

func (l *laggingMember) Epoch(ctx context.Context) ([]byte, error) {
	if l.there.Load() {
		return l.Member.Epoch(ctx)
	}
	return l.outdatedMember.Epoch(ctx)
}

func (l *laggingMember) Status(ctx context.Context, index uint64) (ledger.StatusAnswer, error) {
	if l.there.Load() {
		return l.Member.Status(ctx, index)
	}
	return l.outdatedMember.Status(ctx, index)
}

// A revokedSite is four members that have revoked a certificate.
type revokedSite struct {
	*nodetest.Cluster
	t        *testing.T
	logIndex uint64
	before   outdatedMember // ca-d before the revocation
	silent   atomic.Bool    // makes all members but ca-d ignore status requests
}

func newRevokedSite(t *testing.T) *revokedSite {
	c := nodetest.NewCluster(t, 8, 4)
	c.Start(c.Names()...)
	submit := func(nonce uint64, body []byte, by ...string) ledger.Result {
		t.Helper()
		res, err := c.Submit(t.Context(), "ca-d",
			c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, by...))
		if err != nil || res.Verdicts[0].Code != reason.Accepted {
			t.Fatal(res, err)
		}
		return res
	}
	der := c.C.Device("ACME-1", "acme-cells.example", 0)
	s := &revokedSite{
		Cluster:  c,
		t:        t,
		logIndex: submit(1, ledgertest.Publish(der), "acme-cells/line").Verdicts[0].LogIndex,
	}
	s.before.Member = c.Node("ca-d")
	head, err := s.before.Member.Head(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s.before.size = head.Size
	if s.before.epoch, err = s.before.Member.Epoch(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s.before.status, err = s.before.Member.Status(t.Context(), s.logIndex); err != nil {
		t.Fatal(err)
	}
	submit(2, ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.C.SPKI("device/ACME-1")),
		LogIndex: &s.logIndex, Reason: ledger.Superseded,
	}), "acme-cells/admin-1", "acme-cells/admin-2")
	c.WaitForSameHeight(t.Context())
	return s
}

// serve starts a member's node that signs with the named key, and returns its URL.
func (s *revokedSite) serve(as, key string, n interface {
	record.Reader
	api.Epochs
	api.Settler
}) string {
	h := api.New(api.Config{
		Channel: "main",
		Reader:  n,
		Epochs:  n,
		Settler: n,
		Logger:  slog.New(slog.DiscardHandler),
		AbsenceSigner: api.AbsenceSigner{
			Member: s.C.Set.Members[slices.Index(s.Names(), as)].Number,
			Key:    s.C.Signer(key + "/responder"),
		},
	})
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.silent.Load() && as != "ca-d" &&
			(strings.Contains(r.URL.Path, "/status") || strings.HasSuffix(r.URL.Path, "/certificates")) {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		h.ServeHTTP(w, r)
	}))
	s.t.Cleanup(web.Close)
	return web.URL
}

func (s *revokedSite) client(nodes ...string) *client.Client {
	s.t.Helper()
	cl, err := client.New(client.Config{Nodes: nodes, Policy: s.C.Policy(), Patience: time.Hour})
	if err != nil {
		s.t.Fatal(err)
	}
	return cl
}

// reportUnknown returns the members that report an unpublished certificate as unknown.
func (s *revokedSite) reportUnknown(cl *client.Client) []string {
	s.t.Helper()
	places, err := cl.Lookup(s.t.Context(), [][]byte{s.C.Device("ACME-never", "acme-cells.example", 0)},
		func(*verify.Epoch) error { return nil })
	if err != nil {
		s.t.Fatal(err)
	}
	return slices.Sorted(slices.Values(places[0].Absent))
}

// TestNewestNeedsQuorum checks that Newest needs fresh statements from three of four members, each with its own key. If
// one of them serves an old state, a revoked certificate is never reported as good, even when no other node answers.
func TestNewestNeedsQuorum(t *testing.T) {
	s := newRevokedSite(t)
	a := s.serve("ca-a", "ca-a", s.Node("ca-a"))
	b := s.serve("ca-b", "ca-b", s.Node("ca-b"))
	d := s.serve("ca-d", "ca-d", &s.before)
	posing := s.serve("ca-c", "ca-a", s.Node("ca-a"))
	for _, x := range []struct {
		name  string
		nodes []string
	}{
		{"one outdated member", []string{d}},
		{"two", []string{d, a}},
		{"one member twice", []string{a, b, a + "/"}},
		{"one under another's name", []string{a, b, posing}},
	} {
		if _, err := s.client(x.nodes...).Newest(t.Context()); codeOf(err) != reason.NoEvidence {
			t.Errorf("%s: %v", x.name, err)
		}
	}

	cl := s.client(d, a, b)
	now, err := cl.Newest(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if st, err := now.VerifiedStatus(t.Context(), s.logIndex); err != nil || st.Status != ledger.Revoked {
		t.Errorf("%+v %v", st, err)
	}
	if say := s.reportUnknown(now); !slices.Equal(say, []string{"ca-a", "ca-b"}) { // the statement of ca-d is outdated
		t.Errorf("reported as unknown by %v", say)
	}
	s.silent.Store(true)
	if st, err := now.VerifiedStatus(t.Context(), s.logIndex); codeOf(err) != reason.Stale {
		t.Errorf("from the outdated member: %+v %v", st, err)
	}
	if say := s.reportUnknown(now); len(say) > 0 {
		t.Errorf("reported as unknown by %v, on an outdated state", say)
	}
	if st, err := cl.VerifiedStatus(t.Context(), s.logIndex); err != nil || st.Status != ledger.Good {
		t.Errorf("without Newest: %+v %v", st, err) // otherwise the previous check proves nothing
	}
}

// TestNewestWaitsForCosignedState covers a newest state that is not yet final at any of the queried members, although
// one of them has cosigned it.
func TestNewestWaitsForCosignedState(t *testing.T) {
	s := newRevokedSite(t)
	a, b, d := s.before, s.before, &laggingMember{outdatedMember: s.before, cosigned: true}
	a.Member, b.Member = s.Node("ca-a"), s.Node("ca-b")
	now, err := s.client(s.serve("ca-a", "ca-a", &a), s.serve("ca-b", "ca-b", &b),
		s.serve("ca-d", "ca-d", d)).Newest(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if st, err := now.VerifiedStatus(t.Context(), s.logIndex); err != nil || st.Status != ledger.Revoked {
		t.Errorf("%+v %v", st, err)
	}
}

// TestNewestWaitsForLaggingMember checks that the client waits for a lagging member when the current ones stop
// answering.
func TestNewestWaitsForLaggingMember(t *testing.T) {
	s := newRevokedSite(t)
	behind := &laggingMember{outdatedMember: s.before}
	now, err := s.client(s.serve("ca-d", "ca-d", behind), s.serve("ca-a", "ca-a", s.Node("ca-a")),
		s.serve("ca-b", "ca-b", s.Node("ca-b"))).Newest(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s.silent.Store(true)
	if st, err := now.VerifiedStatus(t.Context(), s.logIndex); err != nil || st.Status != ledger.Revoked {
		t.Errorf("%+v %v", st, err)
	}
	behind.there.Store(false)
	if say := s.reportUnknown(now); !slices.Equal(say, []string{"ca-d"}) {
		t.Errorf("reported as unknown by %v", say)
	}
}
