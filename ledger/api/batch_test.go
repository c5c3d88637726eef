package api_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// published returns the log indexes of the certificates that serve published.
func (s *testNode) published() (indexes []uint64) {
	for _, a := range s.oracle.Acked {
		for i, v := range a.Result.Verdicts {
			if i < len(a.DERs) {
				indexes = append(indexes, v.LogIndex)
			}
		}
	}
	return indexes
}

// suspend suspends the certificate at a log index.
func (s *testNode) suspend(t *testing.T, serial string, index uint64) {
	t.Helper()
	body := ledgertest.Change(ledger.StatusChange{Action: ledger.Suspend, Scope: ledger.ScopeCertificate,
		Target: ledger.Sum(s.c.SPKI("device/" + serial)), LogIndex: &index, Reason: ledger.CertificateHold})
	res, err := s.client(t).Submit(t.Context(),
		s.c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 1 << 40}, [][]byte{body}, "acme-cells/line"))
	if err != nil || !res.Verdicts[0].Code.OK() {
		t.Fatalf("%v %v", res, err)
	}
}

func (s *testNode) post(t *testing.T, path string, body []byte) []byte {
	t.Helper()
	resp, err := http.Post(s.server.URL+path, "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s %s %v", path, resp.Status, got, err)
	}
	return got
}

// TestBatchStatuses requests thousands of proved statuses at once. Neighbouring entries share a proof, and an entry
// that needs a cause gets its own.
func TestBatchStatuses(t *testing.T) {
	s := serve(t, 2500)
	indexes := s.published()
	s.suspend(t, "ACME-7", indexes[7])
	q, err := json.Marshal(wire.LogIndexes{LogIndexes: indexes})
	if err != nil {
		t.Fatal(err)
	}
	var got wire.Statuses
	if err := json.Unmarshal(s.post(t, "/v1/main/status", q), &got); err != nil {
		t.Fatal(err)
	}
	chunks := map[uint64]bool{}
	for _, l := range indexes {
		chunks[l/ledger.ChunkEntries] = true
	}
	if len(got.Of) != 2500 || len(got.Proofs) != len(chunks)+1 {
		t.Errorf("%d answers by %d proofs, want 2500 by %d", len(got.Of), len(got.Proofs), len(chunks)+1)
	}
	all, err := s.client(t).VerifiedStatuses(t.Context(), indexes, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, l := range indexes {
		want := ledger.Good
		if i == 7 {
			want = ledger.Suspended
		}
		if st := all[l]; st == nil || st.LogIndex != l || st.Status != want || (st.Cause != nil) != (i == 7) {
			t.Fatalf("entry %d: %+v, want %s", l, st, want)
		}
	}
}

// TestBatchStatusesFromDishonestNodes checks that the client skips a node whose batch does not verify, and fails if
// there is no other.
func TestBatchStatusesFromDishonestNodes(t *testing.T) {
	s := serve(t, 20)
	indexes := s.published()
	old := s.post(t, "/v1/main/status", mustJSON(t, wire.LogIndexes{LogIndexes: indexes}))
	s.suspend(t, "ACME-7", indexes[7])
	new := s.post(t, "/v1/main/status", mustJSON(t, wire.LogIndexes{LogIndexes: indexes}))
	for _, c := range []struct {
		name   string
		answer []byte
		code   reason.Code
	}{
		{"a neighbour's good proof for a suspended entry", edit(t, new, func(a *wire.Statuses) { a.Of[7] = a.Of[8] }),
			reason.BadCause},
		{"another entry's suspension", edit(t, new, func(a *wire.Statuses) { a.Of[8] = a.Of[7] }), reason.BadCause},
		{"one too few", edit(t, new, func(a *wire.Statuses) { a.Of = a.Of[1:] }), reason.AnswerNotTrusted},
		{"a proof index out of range", edit(t, new, func(a *wire.Statuses) { a.Of[3] = len(a.Proofs) }),
			reason.AnswerNotTrusted},
		{"a negative proof index", edit(t, new, func(a *wire.Statuses) { a.Of[3] = -1 }), reason.AnswerNotTrusted},
		{"a changed index",
			edit(t, new, func(a *wire.Statuses) { a.Proofs[0] = strings.Replace(a.Proofs[0], "index ", "index 1", 1) }),
			reason.NotIncluded},
		{"not JSON", []byte("<html>"), reason.AnswerNotTrusted},
	} {
		t.Run(c.name, func(t *testing.T) {
			liar := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = w.Write(c.answer)
			}))
			defer liar.Close()
			single, err := client.New(client.Config{Nodes: []string{liar.URL}, Policy: s.c.Policy()})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := single.VerifiedStatuses(t.Context(), indexes, 0); codeOf(err) != c.code {
				t.Errorf("%v, want %s", err, c.code)
			}
			both, err := client.New(client.Config{
				Nodes: []string{liar.URL, s.server.URL}, Policy: s.c.Policy(), Patience: time.Hour,
			})
			if err != nil {
				t.Fatal(err)
			}
			all, err := both.VerifiedStatuses(t.Context(), indexes, 0)
			if err != nil || all[indexes[7]].Status != ledger.Suspended || all[indexes[8]].Status != ledger.Good {
				t.Errorf("with an honest second node: %v", err)
			}
		})
	}
	// An old answer shows its age, and is refused if the client knows a newer tree.
	liar := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(old) }))
	defer liar.Close()
	c, err := client.New(client.Config{Nodes: []string{liar.URL}, Policy: s.c.Policy()})
	if err != nil {
		t.Fatal(err)
	}
	all, err := c.VerifiedStatuses(t.Context(), indexes, 0)
	if err != nil || all[indexes[7]].Status != ledger.Good {
		t.Errorf("an old answer: %v", err)
	}
	if _, err := c.VerifiedStatuses(t.Context(), indexes, all[indexes[7]].Size); codeOf(err) != reason.Stale {
		t.Errorf("an old answer where a newer tree is known: %v", err)
	}
}

func codeOf(err error) reason.Code { c, _ := reason.CodeOf(err); return c }

func mustJSON(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func edit[T any](t *testing.T, raw []byte, change func(*T)) []byte {
	t.Helper()
	var v T
	if err := json.Unmarshal(raw, &v); err != nil {
		t.Fatal(err)
	}
	change(&v)
	return mustJSON(t, v)
}

// TestClientShrinksBatches checks that the client requests fewer proofs at a time until the node accepts the size.
func TestClientShrinksBatches(t *testing.T) {
	s := serve(t, 50)
	indexes := s.published()
	target, err := url.Parse(s.server.URL)
	if err != nil {
		t.Fatal(err)
	}
	pass, refused := testkit.Proxy(target), map[string]int{}
	small := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if q := (wire.LogIndexes{}); json.Unmarshal(body, &q) == nil && len(q.LogIndexes) > 7 {
			refused[r.URL.Path]++
			problem.Write(w, reason.New(reason.TooLarge, ""))
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		pass.ServeHTTP(w, r)
	}))
	defer small.Close()
	c, err := client.New(client.Config{Nodes: []string{small.URL}, Policy: s.c.Policy()})
	if err != nil {
		t.Fatal(err)
	}
	all, err := c.VerifiedStatuses(t.Context(), indexes, 0)
	if err != nil || len(all) != 50 || refused["/v1/main/status"] == 0 {
		t.Errorf("%d statuses, %v, %v", len(all), refused, err)
	}
	var ders [][]byte
	for _, a := range s.oracle.Acked {
		ders = append(ders, a.DERs...)
	}
	places, err := c.Lookup(t.Context(), ders, func(*verify.Epoch) error { return nil })
	if err != nil || refused["/v1/main/receipts"] == 0 {
		t.Fatalf("%v, %v", refused, err)
	}
	for i, p := range places {
		if p.Found == nil || p.Found.LogIndex != indexes[i] {
			t.Errorf("certificate %d: %+v", i, p)
		}
	}
}
