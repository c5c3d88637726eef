package online_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/online"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func newClient(t *testing.T, s *site, nodes ...string) *online.Client {
	t.Helper()
	c, err := online.New(online.Config{Nodes: nodes, Policy: s.Policy(), MaxAge: time.Hour, Now: s.clock.Now})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func slug(err error) string {
	if err == nil {
		return "good"
	}
	if code, ok := reason.CodeOf(err); ok {
		return code.String()
	}
	return err.Error()
}

// fakeSource wraps a member's source and changes its answers.
type fakeSource struct {
	ocsp.Source
	status func(ocsp.CertStatus) ocsp.CertStatus
	proofs func(ocsp.Proofs) ocsp.Proofs
}

func (s fakeSource) Status(ctx context.Context, id ocsp.CertID) (ocsp.CertStatus, error) {
	st, err := s.Source.Status(ctx, id)
	if s.status != nil {
		st = s.status(st)
	}
	return st, err
}

func (s fakeSource) Proofs(ctx context.Context, index uint64) (ocsp.Proofs, error) {
	p, err := s.Source.Proofs(ctx, index)
	if s.proofs != nil {
		p = s.proofs(p)
	}
	return p, err
}

func reporting(state ocsp.State) func(ocsp.CertStatus) ocsp.CertStatus {
	return func(s ocsp.CertStatus) ocsp.CertStatus {
		s.State, s.Known, s.At = state, true, ledgertest.Start
		return s
	}
}

// TestCheck queries a real member and responders that lie in various ways, both alone and together with the member.
func TestCheck(t *testing.T) {
	s := newSite()
	defer s.stop()
	der, derIndex := s.publish("ACME-1")
	other, otherIndex := s.publish("ACME-2")
	revoked, index := s.publish("ACME-3")
	s.change("ACME-3", index, ledger.Revoke, ledger.KeyCompromise)
	suspended, index := s.publish("ACME-4")
	s.change("ACME-4", index, ledger.Suspend, ledger.CertificateHold)
	never := s.Device("ACME-5", "acme-cells.example", 0)
	source := ocsp.NewLedgerSource(s.node)
	old, err := source.Proofs(t.Context(), otherIndex) // from before its revocation
	if err != nil {
		t.Fatal(err)
	}
	dishonest := func(key string, x fakeSource) string {
		x.Source = source
		return s.with(s.responder(key, x))
	}
	answers := func(status int, body string) string {
		return s.with(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = w.Write([]byte(body))
		}))
	}
	const member = "ca-a/responder"
	for _, c := range []struct {
		name string
		node string
		der  []byte
		want string // the result from that node alone
		both string // the result with an honest second node, if it differs
	}{
		{name: "good", node: s.url, der: der, want: "good"},
		{name: "revoked", node: s.url, der: revoked, want: "revoked"},
		{name: "suspended", node: s.url, der: suspended, want: "suspended"},
		{name: "never published", node: s.url, der: never, want: "unknown-certificate"},
		{name: "not a certificate", node: s.url, der: []byte("none"), want: "bad-certificate-file"},
		{
			name: "a suspension that the proofs do not show",
			node: dishonest(member, fakeSource{status: reporting(ocsp.Suspended)}),
			der:  der,
			want: "good",
		},
		{name: "a non-member with proofs", node: dishonest("device/ACME-1", fakeSource{}), der: der, want: "good"},
		{
			name: "a revoked certificate reported as good",
			node: dishonest(member, fakeSource{status: reporting(ocsp.Good), proofs: func(p ocsp.Proofs) ocsp.Proofs {
				p.State = ocsp.Good
				return p
			}}),
			der:  revoked,
			want: "revoked",
		},
		{
			name: "another certificate's proofs",
			node: dishonest(member, fakeSource{proofs: func(p ocsp.Proofs) ocsp.Proofs { return old }}),
			der:  der,
			want: "not-included",
			both: "good",
		},
		{
			name: "no proofs",
			node: dishonest(member, fakeSource{
				proofs: func(p ocsp.Proofs) ocsp.Proofs { return ocsp.Proofs{State: ocsp.Good} },
			}),
			der:  der,
			want: "no-evidence",
			both: "good",
		},
		{name: "malformed proofs", node: dishonest(member, fakeSource{proofs: func(p ocsp.Proofs) ocsp.Proofs {
			p.Status = []byte("good")
			return p
		}}), der: der, want: "bad-proof-file", both: "good"},
		{
			name: "a published certificate reported as unknown",
			node: dishonest(member, fakeSource{
				status: func(ocsp.CertStatus) ocsp.CertStatus { return ocsp.CertStatus{} },
			}),
			der:  der,
			want: "status-not-checked",
			both: "good",
		},
		{
			name: "unknown without a member's signature", node: s.impostor("device/ACME-1"), der: never,
			want: "no-evidence", both: "unknown-certificate",
		},
		{name: "HTTP 500", node: answers(500, ""), der: der, want: "ocsp-not-answered", both: "good"},
		{
			name: "tryLater", node: answers(200, "\x30\x03\x0a\x01\x03"), der: der, want: "ocsp-not-answered",
			both: "good",
		},
		{name: "an HTML page", node: answers(200, "<html>"), der: der, want: "bad-ocsp-answer", both: "good"},
		{
			name: "endless", node: answers(200, strings.Repeat("\x30", 1<<20)), der: der, want: "bad-ocsp-answer",
			both: "good",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			if _, _, err := newClient(t, s, c.node).Check(t.Context(), c.der); slug(err) != c.want {
				t.Errorf("alone: %v, want %s", err, c.want)
			}
			if c.both == "" {
				c.both = c.want
			}
			if _, _, err := newClient(t, s, c.node, s.url).Check(t.Context(), c.der); slug(err) != c.both {
				t.Errorf("with an honest node: %v, want %s", err, c.both)
			}
		})
	}
	t.Run("replayed", func(t *testing.T) {
		staple, err := newClient(t, s, s.url).Staple(t.Context(), other)
		if err != nil {
			t.Fatal(err)
		}
		s.change("ACME-2", otherIndex, ledger.Revoke, ledger.KeyCompromise)
		node := answers(200, string(staple))
		if _, _, err := newClient(t, s, node).Check(t.Context(), other); slug(err) != "bad-ocsp-answer" {
			t.Errorf("an old answer: %v", err)
		}
		if _, _, err := newClient(t, s, node, s.url).Check(t.Context(), other); slug(err) != "revoked" {
			t.Errorf("with an honest node: %v", err)
		}
		if _, err := newClient(t, s, s.url).Staple(t.Context(), other); slug(err) != "revoked" {
			t.Errorf("a staple for a revoked certificate: %v", err)
		}
	})
	t.Run("stale", func(t *testing.T) {
		before, err := source.Proofs(t.Context(), derIndex)
		if err != nil {
			t.Fatal(err)
		}
		s.clock.Advance(2 * time.Hour)
		if _, _, err := newClient(t, s, s.url).Check(t.Context(), der); slug(err) != "stale" {
			t.Errorf("after two hours: %v", err)
		}
		if _, _, err := newClient(t, s, s.url).Check(t.Context(), revoked); slug(err) != "revoked" {
			t.Errorf("an old revocation: %v", err)
		}
		s.publish("ACME-6") // refreshes the state
		node := dishonest(member, fakeSource{proofs: func(ocsp.Proofs) ocsp.Proofs { return before }})
		if _, _, err := newClient(t, s, node).Check(t.Context(), der); slug(err) != "stale" {
			t.Errorf("old proofs: %v", err)
		}
		if _, _, err := newClient(t, s, node, s.url).Check(t.Context(), der); slug(err) != "good" {
			t.Errorf("old proofs, with an honest node: %v", err)
		}
	})
	t.Run("cancelled", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, _, err := newClient(t, s, s.url).Check(ctx, der); !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
	})
}

func TestNewRejectsIncompleteConfig(t *testing.T) {
	s := newSite()
	defer s.stop()
	for name, change := range map[string]func(*online.Config){
		"no node":   func(c *online.Config) { c.Nodes = nil },
		"no policy": func(c *online.Config) { c.Policy = nil },
		"no clock":  func(c *online.Config) { c.Now = nil },
		"no age":    func(c *online.Config) { c.MaxAge = 0 },
		"not a URL": func(c *online.Config) { c.Nodes = []string{"node-a"} },
	} {
		cfg := online.Config{Nodes: []string{s.url}, Policy: s.Policy(), MaxAge: time.Hour, Now: s.clock.Now}
		change(&cfg)
		if _, err := online.New(cfg); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// TestCheckIssuedCertificate checks that a CA-issued certificate is looked up by its CA's key, which must be
// configured.
func TestCheckIssuedCertificate(t *testing.T) {
	s := newSite()
	defer s.stop()
	a, ctx := s.Authority("acme-ca"), context.Background()
	org := ledgertest.Registered(s.node.Records(ctx, record.KindOrg, nil, nil),
		func(o *record.Org) string { return o.Name })["acme-cells"]
	names := ledgertest.Registered(s.node.Records(ctx, record.KindNamespace, nil, nil),
		func(n *record.GrantedNamespace) string { return n.Value })
	s.submit("acme-cells/admin-1 acme-cells/admin-2",
		s.Register(a, "acme-ca", org, names["ACME-"], names["acme-cells.example"]))
	der := s.Issue(a, 100, "ACME-1", "acme-cells.example", "device/ACME-1")
	index := s.submit("device/ACME-1", a.PublishBy(der))
	url := s.with(s.responder("ca-a/responder", ocsp.NewLedgerSource(s.node), ocsp.Issuer{
		Certificate: a.DER,
		Responder:   a.Delegate(s.Key("ca-a/responder").Public()),
	}))
	for _, c := range []struct {
		issuers [][]byte
		want    string
	}{
		{[][]byte{s.Authority("other-ca").DER, a.DER}, "good"},
		{nil, "no-evidence"},
		{[][]byte{s.Authority("other-ca").DER}, "no-evidence"},
	} {
		cfg := online.Config{
			Nodes: []string{url}, Policy: s.Policy(), MaxAge: time.Hour, Now: s.clock.Now, Issuers: c.issuers,
		}
		client, err := online.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		pub, _, err := client.Check(ctx, der)
		if got := slug(err); got != c.want || err == nil && pub.LogIndex != index {
			t.Errorf("%d issuers: %s (%v)", len(c.issuers), got, err)
		}
	}
	// Standard clients get no answer if the node has no current responder certificate from the CA. Proofs do not need
	// one.
	client, err := online.New(online.Config{
		Nodes: []string{
			s.with(s.responder("ca-a/responder", ocsp.NewLedgerSource(s.node), ocsp.Issuer{Certificate: a.DER})),
		},
		Policy:  s.Policy(),
		MaxAge:  time.Hour,
		Now:     s.clock.Now,
		Issuers: [][]byte{a.DER},
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, status, err := client.Check(ctx, der); err != nil || status.Status != ledger.Good {
		t.Errorf("without a responder certificate: %+v, %v", status, err)
	}
}

// TestSilentNodeTimesOut checks that a client without a deadline does not wait indefinitely for a silent node.
func TestSilentNodeTimesOut(t *testing.T) {
	s := newSite()
	defer s.stop()
	der, _ := s.publish("ACME-1")
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}))
	defer silent.Close()
	c, err := online.New(online.Config{
		Nodes: []string{silent.URL, s.url}, Policy: s.Policy(), MaxAge: time.Hour, Now: s.clock.Now,
		Patience: 50 * time.Millisecond, HTTP: &http.Client{},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background()) // has no deadline, and ends with the test
	defer cancel()
	checked := make(chan error, 1)
	go func() {
		_, _, err := c.Check(ctx, der)
		checked <- err
	}()
	select {
	case err := <-checked:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(20 * time.Second):
		t.Error("the client still waits for the silent node")
	}
}

// TestSlowNodeMayStillAnswer checks that an answer that comes after the first node's share of the time is used if the
// second node stays silent.
func TestSlowNodeMayStillAnswer(t *testing.T) {
	testtier.Soak(t)
	s := newSite()
	defer s.stop()
	der, _ := s.publish("ACME-1")
	honest, err := url.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	pass, asked := testkit.Proxy(honest), make(chan struct{})
	far := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/ocsp" {
			<-asked
		}
		pass.ServeHTTP(w, r)
	}))
	defer far.Close()
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(asked)
		_, _ = io.Copy(io.Discard, r.Body) // otherwise the server does not notice that the client has gone
		<-r.Context().Done()
	}))
	defer silent.Close()
	c, err := online.New(online.Config{
		Nodes: []string{far.URL, silent.URL}, Policy: s.Policy(), MaxAge: time.Hour, Now: s.clock.Now,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
	defer cancel()
	if _, status, err := c.Check(ctx, der); err != nil || status.Status != ledger.Good {
		t.Errorf("%+v, %v", status, err)
	}
}

// TestClientFollowsMemberChanges replaces a member's cosigning key after the policy was written. The client follows the
// change, and so does TLS that uses it, but a policy alone does not. If a node hides the change, the client asks the
// next one.
func TestClientFollowsMemberChanges(t *testing.T) {
	s := newSite()
	defer s.stop()
	policy := s.Set.PolicyUntil(0, ledgertest.Start.Add(24*time.Hour).Unix())
	s.publish("ACME-1")
	s.rotate()
	der, _ := s.publish("ACME-2")
	honest, err := url.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	pass := testkit.Proxy(honest)
	// hides the earlier member sets
	hides := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/records/") {
			_, _ = io.WriteString(w, `{"records":[]}`)
			return
		}
		pass.ServeHTTP(w, r)
	}))
	defer hides.Close()
	members, err := online.New(online.Config{
		Nodes: []string{hides.URL, s.url}, Policy: policy, MaxAge: time.Hour, Now: s.clock.Now, Patience: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, status, err := members.Check(t.Context(), der); err != nil || status.Status != ledger.Good {
		t.Errorf("%+v, %v", status, err)
	}
	answer, err := client.New(client.Config{
		Nodes: []string{hides.URL, s.url}, Policy: policy, Now: s.clock.Now, Patience: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	places, err := answer.Lookup(t.Context(), [][]byte{der, s.Device("ACME-3", "acme-cells.example", 0)},
		func(*verify.Epoch) error { return nil })
	if err != nil || places[0].Found == nil || len(places[1].Absent) != 1 {
		t.Errorf("%+v, %v", places, err)
	}
	own := s.certificate("ACME-1")
	if own.OCSPStaple, err = members.Staple(t.Context(), own.Certificate[0]); err != nil {
		t.Fatal(err)
	}
	bare := s.certificate("ACME-1")
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // otherwise the server does not notice that the client has gone
		<-r.Context().Done()
	}))
	defer silent.Close()
	fresh := func(first string) *online.Client { // a client that has not seen any change
		c, err := online.New(online.Config{
			Nodes: []string{first, s.url}, Policy: policy, MaxAge: time.Hour, Now: s.clock.Now,
		})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	for name, x := range map[string]struct {
		server tls.Certificate
		peers  verify.Peers
		want   string
	}{
		"a staple, by the members":  {own, verify.Peers{Trust: members.Trust}, "good"},
		"the first node hides them": {own, verify.Peers{Trust: fresh(hides.URL).Trust}, "good"},
		"the first node is silent": {own, verify.Peers{
			Trust: fresh(silent.URL).Trust, Timeout: 3 * time.Second,
		}, "good"},
		"a silent node is asked first": {bare, verify.Peers{
			Trust: members.Trust, Source: fresh(silent.URL), Timeout: 3 * time.Second,
		}, "good"},
		"an answer, by the members":   {bare, verify.Peers{Trust: members.Trust, Source: members}, "good"},
		"a staple, by the old policy": {own, verify.Peers{}, "quorum-not-reached"},
	} {
		x.peers.Policy, x.peers.MaxAge, x.peers.Now = policy, time.Hour, s.clock.Now
		client, err := x.peers.Client(&tls.Config{ServerName: "acme-1.acme-cells.example"})
		if err != nil {
			t.Fatal(err)
		}
		near, far := net.Pipe()
		// both sides may write at once after a refusal, and a pipe has no buffer
		_ = near.SetDeadline(time.Now().Add(20 * time.Second))
		go func() { _ = tls.Server(far, &tls.Config{Certificates: []tls.Certificate{x.server}}).Handshake() }()
		if got := slug(tls.Client(near, client).Handshake()); got != x.want {
			t.Errorf("%s: %s, want %s", name, got, x.want)
		}
		_, _ = near.Close(), far.Close()
	}
}
