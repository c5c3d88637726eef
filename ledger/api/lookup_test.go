package api_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func nameOf(t *testing.T, der []byte) ledger.CertificateName {
	t.Helper()
	c, err := profile.Parse(der)
	if err != nil {
		t.Fatal(err)
	}
	return ledger.CertificateName{Key: ledger.Sum(c.SPKI), Certificate: ledger.Sum(der)}
}

// TestLookup looks up many certificates in one call. Each is found with a proof, or absent by the member's signed
// statement.
func TestLookup(t *testing.T) {
	s := serve(t, 1500)
	var ders [][]byte
	for _, a := range s.oracle.Acked {
		ders = append(ders, a.DERs...)
	}
	indexes := s.published()
	never := s.c.Device("ACME-never", "acme-cells.example", 0)
	again := s.c.Device("ACME-1", "acme-cells.example", 1) // another certificate of a published key
	ders = append(ders, never, again, []byte("no certificate"))
	places, err := s.client(t).Lookup(t.Context(), ders, func(*verify.Epoch) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	for i, l := range indexes {
		if p := places[i]; p.Err != nil || p.Found == nil || p.Found.LogIndex != l {
			t.Fatalf("certificate %d: %+v, want entry %d", i, p, l)
		}
	}
	for _, p := range places[1500:1502] {
		if p.Found != nil || len(p.Absent) != 1 || p.Absent[0] != "ca-a" || p.Doubt != nil {
			t.Errorf("not published: %+v", p)
		}
	}
	if p := places[1502]; p.Err == nil || p.Found != nil || p.Absent != nil {
		t.Errorf("no certificate: %+v", p)
	}
}

// TestLookupFromDishonestNodes checks that only a member's statement for the newest epoch and the exact certificate
// counts.
func TestLookupFromDishonestNodes(t *testing.T) {
	s := serve(t, 3)
	never := s.c.Device("ACME-never", "acme-cells.example", 0)
	ask := mustJSON(t, wire.Certificates{Certificates: []wire.CertificateName{wire.Name(nameOf(t, never))}})
	real := s.post(t, "/v1/main/certificates", ask)
	other := s.c.Device("ACME-other", "acme-cells.example", 0)
	another := s.post(t, "/v1/main/certificates",
		mustJSON(t, wire.Certificates{Certificates: []wire.CertificateName{wire.Name(nameOf(t, other))}}))
	s.suspend(t, "ACME-0", s.published()[0])
	newer := s.post(t, "/v1/main/certificates", ask)
	var fresh wire.CertificateIndexes
	if err := json.Unmarshal(newer, &fresh); err != nil {
		t.Fatal(err)
	}
	old := errors.New("too old for the caller")
	for _, c := range []struct {
		name   string
		answer []byte
		fresh  error
		absent int
		code   reason.Code
	}{
		{"the truth", newer, nil, 1, 0},
		{"what was true before", real, nil, 1, 0},
		{"the same, too old", real, reason.New(reason.Stale, "%v", old), 0, reason.Stale},
		{"a statement about another certificate", another, nil, 0, reason.AnswerNotTrusted},
		{"an old statement under a newer epoch",
			edit(t, real, func(p *wire.CertificateIndexes) { p.Epoch = fresh.Epoch }), nil, 0, reason.BadAbsence},
		{"no statement", edit(t, real, func(p *wire.CertificateIndexes) { p.Absence = nil }), nil, 0,
			reason.BadAbsence},
		{"no epoch", edit(t, real, func(p *wire.CertificateIndexes) { p.Epoch = "" }), nil, 0, reason.BadProofFile},
		{"one bit changed", edit(t, real, func(p *wire.CertificateIndexes) { p.Absence[50] ^= 1 }), nil, 0,
			reason.BadAbsence},
	} {
		t.Run(c.name, func(t *testing.T) {
			liar := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/main/certificates" {
					_, _ = w.Write(c.answer)
					return
				}
				forward(w, r, s.server.URL)
			}))
			defer liar.Close()
			cl, err := client.New(client.Config{Nodes: []string{liar.URL}, Policy: s.c.Policy()})
			if err != nil {
				t.Fatal(err)
			}
			places, err := cl.Lookup(t.Context(), [][]byte{never}, func(*verify.Epoch) error { return c.fresh })
			if err != nil || places[0].Found != nil || len(places[0].Absent) != c.absent ||
				codeOf(places[0].Doubt) != c.code {
				t.Errorf("%+v %v, want %d and %s", places, err, c.absent, c.code)
			}
		})
	}
}

// TestLookupNeedsEnoughMembers checks that two of four members must sign an absence, each with its own key, and that
// one proof outweighs them.
func TestLookupNeedsEnoughMembers(t *testing.T) {
	c := nodetest.NewCluster(t, 7, 4)
	c.Start(c.Names()...)
	never, der := c.C.Device("ACME-never", "acme-cells.example", 0), c.C.Device("ACME-1", "acme-cells.example", 0)
	if _, err := c.Submit(t.Context(), "ca-a", c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(der)}, "acme-cells/line")); err != nil {
		t.Fatal(err)
	}
	c.WaitForSameHeight(t.Context())
	asked := map[string]int{}
	serve := func(label, as, key string, reader record.Reader) string {
		n := c.Node("ca-a")
		if reader == nil {
			reader = n
		}
		h := api.New(api.Config{
			Channel: "main",
			Reader:  reader,
			Epochs:  n,
			Logger:  slog.New(slog.DiscardHandler),
			AbsenceSigner: api.AbsenceSigner{
				Member: c.C.Set.Members[slices.Index(c.Names(), as)].Number,
				Key:    c.C.Signer(key),
			},
		})
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			asked[label]++
			h.ServeHTTP(w, r)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	a := serve("a", "ca-a", "ca-a/responder", nil)
	b := serve("b", "ca-b", "ca-b/responder", nil)
	d := serve("d", "ca-d", "ca-d/responder", nil)
	posing := serve("posing", "ca-b", "ca-a/responder", nil)
	liar := serve("liar", "ca-c", "ca-c/responder", denyingNode{c.Node("ca-a")})
	for _, x := range []struct {
		name   string
		nodes  []string
		der    []byte
		absent string
		found  bool
	}{
		{"one is not enough", []string{a}, never, "[ca-a]", false},
		{"one member twice counts once", []string{a, a + "/"}, never, "[ca-a]", false},
		{"two are enough", []string{a, b}, never, "[ca-a ca-b]", false},
		{"a statement under another's name does not count", []string{a, posing}, never, "[ca-a]", false},
		{"an impostor does not stop the lookup", []string{posing, a, d}, never, "[ca-a ca-d]", false},
		{"a lie alone is not enough", []string{liar}, der, "[ca-c]", false},
		{"a lie against a proof", []string{liar, b}, der, "[ca-c]", true},
	} {
		// With the default patience, a busy machine would decide which nodes are asked, and whose answers count.
		cl, err := client.New(client.Config{Nodes: x.nodes, Policy: c.C.Policy(), Patience: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		places, err := cl.Lookup(t.Context(), [][]byte{x.der}, func(*verify.Epoch) error { return nil })
		if err != nil || fmt.Sprint(places[0].Absent) != x.absent || (places[0].Found != nil) != x.found {
			t.Errorf("%s: %+v %v", x.name, places, err)
		}
	}
	clear(asked)
	cl, err := client.New(client.Config{Nodes: []string{a, b, d}, Policy: c.C.Policy(), Patience: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Lookup(t.Context(), [][]byte{never}, func(*verify.Epoch) error { return nil }); err != nil ||
		asked["d"] != 0 {
		t.Errorf("a third node was asked although two had answered: %v %v", asked, err)
	}
}

// TestLookupSkipsHangingNode checks that a hanging node does not delay another's answer, and that the client waits for
// it if the others are not enough.
func TestLookupSkipsHangingNode(t *testing.T) {
	s := serve(t, 1)
	ders := [][]byte{s.oracle.Acked[0].DERs[0], s.c.Device("ACME-never", "acme-cells.example", 0)}
	slow, answers := hanging(t, s.server.URL)
	lookup := func(patience time.Duration, nodes ...string) {
		t.Helper()
		// this HTTP client has no timeout
		cl, err := client.New(client.Config{
			Nodes: nodes, Policy: s.c.Policy(), Patience: patience, HTTP: &http.Client{},
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // fail instead of hanging
		defer cancel()
		places, err := cl.Lookup(ctx, ders, func(*verify.Epoch) error { return nil })
		if err != nil || places[0].Found == nil || len(places[1].Absent) != 1 {
			t.Errorf("%+v %v", places, err)
		}
	}
	lookup(time.Second, slow, s.server.URL) // long enough for a responsive node on a busy machine
	time.AfterFunc(100*time.Millisecond, answers)
	lookup(20*time.Millisecond, slow, slow+"/")
}

// forward proxies a request to the node at an HTTP URL.
func forward(w http.ResponseWriter, r *http.Request, node string) {
	testkit.Proxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(node, "http://")}).ServeHTTP(w,
		r)
}

// hanging starts a node that hangs until answers is called, and then proxies to another node.
func hanging(t *testing.T, as string) (url string, answers func()) {
	hangs := make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // otherwise the server does not notice that the client has gone
		r.Body = io.NopCloser(bytes.NewReader(body))
		select {
		case <-hangs:
			forward(w, r, as)
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(s.Close)
	return s.URL, func() { close(hangs) }
}

// denyingNode is a node that reports every certificate as absent.
type denyingNode struct{ record.Reader }

func (denyingNode) Records(context.Context, record.Kind, []byte, []byte) iter.Seq2[record.Record, error] {
	return func(func(record.Record, error) bool) {}
}

func TestLookupRefusals(t *testing.T) {
	s := serve(t, 1)
	h := strings.Repeat("00", 32)
	one := `{"key":"` + h + `","certificate":"` + h + `"}`
	var many []wire.CertificateName
	for i := range ledger.MaxOperations + 1 {
		many = append(many, wire.Name(ledger.CertificateName{Key: ledger.Hash{byte(i >> 8), byte(i)}}))
	}
	for _, c := range []struct {
		name, body string
		code       reason.Code
		status     int
	}{
		{"none", `{"certificates":[]}`, reason.BadRequest, 400},
		{"1,025", string(mustJSON(t, wire.Certificates{Certificates: many})), reason.BadRequest, 400},
		{"a duplicate", `{"certificates":[` + one + `,` + one + `]}`, reason.BadRequest, 400},
		{"half a hash", `{"certificates":[{"key":"00","certificate":"` + h + `"}]}`, reason.BadRequest, 400},
		{"no certificate hash", `{"certificates":[{"key":"` + h + `"}]}`, reason.BadRequest, 400},
		{"an unknown JSON field", `{"certificates":[` + one + `],"limit":1}`, reason.BadRequest, 400},
		{"not JSON", `hello`, reason.BadRequest, 400},
		{"too large", strings.Repeat(" ", 1<<20), reason.TooLarge, 413},
	} {
		resp, err := http.Post(s.server.URL+"/v1/main/certificates", "application/json", strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		if code, _ := reason.CodeOf(problem.Read(resp)); code != c.code || resp.StatusCode != c.status {
			t.Errorf("%s: %s %v, want %s", c.name, resp.Status, code, c.code)
		}
		resp.Body.Close()
	}
	// A request of the maximum size gets a signed answer.
	var got wire.CertificateIndexes
	err := json.Unmarshal(s.post(t, "/v1/main/certificates", mustJSON(t, wire.Certificates{Certificates: many[1:]})),
		&got)
	if err != nil {
		t.Fatal(err)
	}
	if _, x, err := ledger.ParseAbsence(got.Absence); err != nil || len(x.Absent) != ledger.MaxOperations ||
		len(got.LogIndexes) != ledger.MaxOperations {
		t.Errorf("%v", err)
	}
}
