package api_test

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// history changes the status of certificate 0 several times, and has another certificate refused twice.
func (s *testNode) history(t *testing.T) (published, refused []byte, index uint64) {
	t.Helper()
	published = s.c.Device("ACME-0", "acme-cells.example", 0)
	refused = s.c.Device("ACME-500", "other-cells.example", 0)
	nonce := uint64(5000)
	send := func(body []byte, signers ...string) ledger.Result {
		nonce++
		res, err := s.node.Submit(t.Context(),
			s.c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, signers...))
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	index = send(ledgertest.Publish(published), "acme-cells/line").Verdicts[0].LogIndex // it is published already
	change := func(a ledger.Action, why uint64) {
		body := ledgertest.Change(ledger.StatusChange{
			Action: a, Scope: ledger.ScopeCertificate, Reason: why, LogIndex: &index,
			Target: ledger.Sum(s.c.SPKI("device/ACME-0")),
		})
		if v := send(body, "acme-cells/admin-1", "acme-cells/admin-2").Verdicts[0]; v.Code != reason.Accepted {
			t.Fatal(v.Code)
		}
	}
	change(ledger.Suspend, ledger.CertificateHold)
	change(ledger.Resume, ledger.RemoveFromCRL)
	for range 2 {
		if v := send(ledgertest.Publish(refused), "acme-cells/line").Verdicts[0]; v.Code != reason.NameNotOwned {
			t.Fatal(v.Code)
		}
	}
	change(ledger.Revoke, ledger.Superseded)
	return published, refused, index
}

// TestCertificateHistory checks that the history is complete, ordered and proved, and is the same by certificate and by
// log index.
func TestCertificateHistory(t *testing.T) {
	s := serve(t, 3)
	published, refused, index := s.history(t)
	c := s.client(t)
	e, err := c.CertificateHistory(t.Context(), published)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, g := range e.Grants {
		got = append(got, g.Kind)
	}
	for _, x := range e.Changes {
		got = append(got, x.Change.Action+" by "+x.Change.By)
	}
	want := []string{
		"organisation", "line-key", "namespace", "namespace", "suspend by owner", "resume by owner", "revoke by owner",
	}
	if !slices.Equal(got, want) || e.Publication.LogIndex != index || e.Status != "revoked" ||
		e.Expect.OCSP != "revoked, superseded" ||
		e.Expect.Verdict.Code != reason.RevokedCertificate || len(e.Refusals) != 0 {
		t.Errorf("%v %s %+v", got, e.Status, e.Expect)
	}
	var byIndex wire.CertificateHistory
	if err := json.Unmarshal(s.get(t, fmt.Sprintf("/v1/main/history/certificate/%d", index)), &byIndex); err != nil ||
		byIndex.Certificate != e.Certificate || len(byIndex.Changes) != 3 {
		t.Errorf("by entry: %+v %v", byIndex.Certificate, err)
	}
	if e, err = c.CertificateHistory(t.Context(), refused); err != nil {
		t.Fatal(err)
	}
	if len(e.Refusals) != 2 || e.Refusals[0].Code != reason.NameNotOwned ||
		e.Refusals[1].LogIndex <= e.Refusals[0].LogIndex || e.Published != nil ||
		e.Expect.Verdict.Code != reason.UnknownCertificate {
		t.Errorf("%+v", e.Expect)
	}
}

// TestExpectDependsOnTime checks that the expected verdict changes when the certificate expires or the state becomes
// stale.
func TestExpectDependsOnTime(t *testing.T) {
	from := ledgertest.Start
	cert := &profile.Certificate{NotBefore: from.Unix(), NotAfter: from.Add(time.Hour).Unix()}
	for _, c := range []struct {
		status    ledger.Status
		asOf, now time.Duration // since the certificate's notBefore
		want      reason.Code
	}{
		{ledger.Good, 0, 0, reason.Accepted},
		{ledger.Good, time.Minute, 0, reason.Accepted}, // a slow clock
		{ledger.Good, -time.Minute, -time.Minute, reason.BeforeValidity},
		{ledger.Good, 59 * time.Minute, 61 * time.Minute, reason.AfterValidity},
		{ledger.Good, 0, 11 * time.Minute, reason.Stale},
		{ledger.Suspended, 0, 0, reason.SuspendedCert},
		{ledger.Suspended, 0, 11 * time.Minute, reason.Stale},
		{ledger.Revoked, 0, 11 * time.Minute, reason.RevokedCertificate},
	} {
		info := &record.CertificateInfo{EntryStatus: record.EntryStatus{Status: c.status}}
		if got := wire.Expect(info, cert, from.Add(c.asOf), from.Add(c.now)); got.Verdict.Code != c.want {
			t.Errorf("%v as of %v, at %v: %v, want %v", c.status, c.asOf, c.now, got.Verdict.Reason, c.want)
		}
	}
}

// TestCertificateHistoryIsBounded checks that a very long history is returned in pages, so that it neither hides
// entries nor stalls the node.
func TestCertificateHistoryIsBounded(t *testing.T) {
	s := serve(t, 1)
	der, foreign := s.c.Device("ACME-0", "acme-cells.example", 0), s.c.Device("ACME-500", "other-cells.example", 0)
	nonce, last := uint64(9000), uint64(0)
	send := func(signers []string, bodies ...[]byte) {
		nonce++
		res, err := s.node.Submit(t.Context(),
			s.c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, bodies, signers...))
		if err != nil {
			t.Fatal(err)
		}
		if v := res.Verdicts[len(res.Verdicts)-1]; v.Code.OK() {
			last = v.LogIndex
		} else {
			last = res.LogIndex
		}
	}
	for range 17 {
		send([]string{"acme-cells/line"}, ledgertest.Publish(foreign))
	}
	e, err := s.client(t).CertificateHistory(t.Context(), foreign)
	if err != nil {
		t.Fatal(err)
	}
	if n := len(e.Refusals); n != 16 || !e.MoreRefusals || e.Refusals[n-1].LogIndex != last {
		t.Errorf("%d refusals (more: %v)", n, e.MoreRefusals)
	}
	send([]string{"acme-cells/line"}, ledgertest.Publish(der))
	index := last
	target := ledger.Sum(s.c.SPKI("device/ACME-0"))
	var flips [][]byte
	for range 105 {
		flips = append(flips, ledgertest.Change(ledger.StatusChange{
			Action: ledger.Suspend, Scope: ledger.ScopeCertificate, Reason: ledger.CertificateHold, LogIndex: &index,
			Target: target,
		}),
			ledgertest.Change(ledger.StatusChange{
				Action: ledger.Resume, Scope: ledger.ScopeCertificate, Reason: ledger.RemoveFromCRL, LogIndex: &index,
				Target: target,
			}))
	}
	send([]string{"acme-cells/admin-1", "acme-cells/admin-2"}, flips...)
	line := ledger.Sum(s.c.SPKI("acme-cells/line"))
	send([]string{"acme-cells/admin-1", "acme-cells/admin-2"},
		ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
			Scope: ledger.ScopeLineKey, Target: line[:], From: index, Reason: ledger.PrivilegeWithdrawn,
		}))
	var page wire.CertificateHistory
	if err := json.Unmarshal(s.get(t, fmt.Sprint("/v1/main/history/certificate/", index)), &page); err != nil {
		t.Fatal(err)
	}
	if n := len(page.Changes); n != 100 || !page.MoreChanges || page.Changes[n-1].LogIndex != last {
		t.Errorf("%d changes on a page (more: %v)", n, page.MoreChanges)
	}
	if e, err = s.client(t).CertificateHistory(t.Context(), der); err != nil {
		t.Fatal(err)
	}
	if n := len(e.Changes); n != len(flips)+1 || e.MoreChanges || e.Changes[n-1].LogIndex != last {
		t.Errorf("%d changes (more: %v)", n, e.MoreChanges)
	}
	for name, alter := range map[string]func(*wire.CertificateHistory){
		"empty":           func(e *wire.CertificateHistory) { e.Changes = nil },
		"the first again": func(e *wire.CertificateHistory) { e.Changes = page.Changes },
		"altered":         func(e *wire.CertificateHistory) { e.Changes[0].Change.Reason = "keyCompromise" },
	} {
		if _, err := tamperingClient(t, s, func(e *wire.CertificateHistory) {
			if !e.MoreChanges {
				alter(e)
			}
		}).CertificateHistory(t.Context(), der); err == nil {
			t.Errorf("the client accepted a last page that is %s", name)
		}
	}
}

// TestCertificateHistoryRejectsTampering edits histories, and checks that the client rejects everything that is not
// proved.
func TestCertificateHistoryRejectsTampering(t *testing.T) {
	s := serve(t, 3)
	published, refused, _ := s.history(t)
	for _, c := range []struct {
		name  string
		der   []byte
		alter func(*wire.CertificateHistory)
		ok    bool
	}{
		{"nothing", published, func(*wire.CertificateHistory) {}, true},
		// the client recomputes it
		{"the expectation", published, func(e *wire.CertificateHistory) { e.Expect.OCSP = "good" }, true},
		{"another certificate", published, func(e *wire.CertificateHistory) { e.Certificate = e.Key }, false},
		{"another key", published, func(e *wire.CertificateHistory) { e.Key = e.Certificate }, false},
		{"another owner", published, func(e *wire.CertificateHistory) {
			e.Publication.Publication.Owner = "00"
		}, false},
		{"another evidence", published, func(e *wire.CertificateHistory) {
			e.Publication.Publication.Evidence = "chain"
		}, false},
		{"another name of the owner", published, func(e *wire.CertificateHistory) { renameOwner(&e.Grants[0]) }, false},
		{"a grant left out", published, func(e *wire.CertificateHistory) { e.Grants = e.Grants[1:] }, false},
		{"another entry as a grant", published, func(e *wire.CertificateHistory) { e.Grants[0] = e.Changes[0] }, false},
		{"the last change left out", published, func(e *wire.CertificateHistory) { e.Changes = e.Changes[:2] }, false},
		{"all changes left out", published, func(e *wire.CertificateHistory) { e.Changes = nil }, false},
		{"changes out of order", published, func(e *wire.CertificateHistory) { slices.Reverse(e.Changes) }, false},
		{"a change twice", published, func(e *wire.CertificateHistory) { e.Changes[1] = e.Changes[0] }, false},
		{"another reason", published, func(e *wire.CertificateHistory) {
			e.Changes[2].Change.Reason = "keyCompromise"
		}, false},
		{"the receipt of another entry", published, func(e *wire.CertificateHistory) {
			e.Changes[1].Receipt = e.Changes[0].Receipt
		}, false},
		{"another status", published, func(e *wire.CertificateHistory) { e.Status = "good" }, false},
		{"no status proof", published, func(e *wire.CertificateHistory) { e.StatusProof = "" }, false},
		{"not published, yet changed", published, func(e *wire.CertificateHistory) { e.Publication = nil }, false},
		{"refused", refused, func(*wire.CertificateHistory) {}, true},
		// the client recomputes it
		{"the sentence", refused, func(e *wire.CertificateHistory) { e.Refusals[0].Sentence = "Pay us." }, true},
		{"refused for another reason", refused, func(e *wire.CertificateHistory) {
			e.Refusals[0].Code = reason.KeyBlocklisted
		}, false},
		{"refused as another profile", refused, func(e *wire.CertificateHistory) { e.Refusals[0].Profile = 2 }, false},
		{"another operation", refused, func(e *wire.CertificateHistory) { e.Refusals[0].Position = 1 }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			cl := tamperingClient(t, s, c.alter)
			got, err := cl.CertificateHistory(t.Context(), c.der)
			if (err == nil) != c.ok {
				t.Fatalf("%v", err)
			}
			if c.ok && (got.Expect.OCSP == "good" || len(got.Refusals) > 0 && got.Refusals[0].Sentence == "Pay us.") {
				t.Error("the client kept the node's value")
			}
		})
	}
}

// tamperingClient returns a client of a node whose JSON responses of type T are edited. All other responses pass
// unchanged.
func tamperingClient[T any](t *testing.T, s *testNode, alter func(*T)) *client.Client {
	t.Helper()
	between := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		req, err := http.NewRequest(r.Method, s.server.URL+r.URL.RequestURI(), r.Body)
		if err != nil {
			t.Error(err)
			return
		}
		req.Header = r.Header.Clone()
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Error(err)
			return
		}
		defer resp.Body.Close()
		var e T
		if err := json.NewDecoder(resp.Body).Decode(&e); err != nil {
			t.Error(err)
		}
		alter(&e)
		w.WriteHeader(resp.StatusCode)
		_ = json.NewEncoder(w).Encode(e)
	}))
	t.Cleanup(between.Close)
	c, err := client.New(client.Config{Nodes: []string{between.URL}, Policy: s.c.Policy()})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// refusedRekeys submits many outdated rekeys of ACME-1 in one transaction. It returns their certificate and the
// transaction's log index.
func (l *lifecycleNode) refusedRekeys(many int) (next []byte, tx uint64) {
	l.t.Helper()
	next = l.c.DeviceKey("ACME-1", "acme-cells.example", "device/ACME-1b", 0)
	var bodies [][]byte
	for i := range many {
		r := &ledger.Rekey{
			Profile: 1, Certificate: next, Target: ledger.Sum(l.c.SPKI("device/ACME-1")),
			Previous: l.last + 1 + uint64(i), Evidence: &ledger.Hash{1},
		}
		r.Alg, r.Proof = l.c.Prove(r, "ACME-1b", l.orgs["acme-cells"])
		bodies = append(bodies, ledger.EncodeBody(ledger.OpRekey, r))
	}
	l.nonce++
	res, err := l.node.Submit(l.t.Context(),
		l.c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 1<<32 + l.nonce}, bodies, strings.Fields(owners)...))
	if err != nil || res.Verdicts[0].Code != reason.LifecycleChanged {
		l.t.Fatal(res, err)
	}
	return next, res.LogIndex
}

// TestCertificateHistoryRefusedRekeys checks that a refused rekey is found by both its new and its old certificate, and
// is proved by the transaction's digest.
func TestCertificateHistoryRefusedRekeys(t *testing.T) {
	l := newLifecycleNode(t)
	next, tx := l.refusedRekeys(1)
	for _, der := range [][]byte{next, l.c.Device("ACME-1", "acme-cells.example", 0)} {
		e, err := l.client(t).CertificateHistory(t.Context(), der)
		if err != nil || len(e.Refusals) != 1 || e.Refusals[0].LogIndex != tx ||
			e.Refusals[0].Code != reason.LifecycleChanged {
			t.Fatalf("%+v %v", e, err)
		}
		if sum := ledger.Sum(next); e.Refusals[0].Rekey.New != hex.EncodeToString(sum[:]) {
			t.Errorf("%+v", e.Refusals[0].Rekey)
		}
	}
	e, err := l.client(t).CertificateHistory(t.Context(), l.c.Device("ACME-2", "acme-cells.example", 0))
	if err != nil || len(e.Refusals) != 0 {
		t.Errorf("another device's: %+v %v", e, err)
	}
	for _, c := range []struct {
		name  string
		alter func(*wire.Refused)
		ok    bool
	}{
		{"nothing", func(*wire.Refused) {}, true},
		// the client recomputes it
		{"another new certificate", func(r *wire.Refused) { r.Rekey.New = r.Rekey.Old }, true},
		{"another body", func(r *wire.Refused) { r.Rekey.Body[len(r.Rekey.Body)-1] ^= 1 }, false},
		{"a malformed body", func(r *wire.Refused) { r.Rekey.Body = []byte("x") }, false},
		{"another profile", func(r *wire.Refused) { r.Profile = 2 }, false},
		{"another issuer", func(r *wire.Refused) { r.Issuer = strings.Repeat("1", 64) }, false},
		{"as a publication", func(r *wire.Refused) { r.Rekey = nil }, false},
	} {
		cl := tamperingClient(t, l.testNode, func(e *wire.CertificateHistory) { c.alter(&e.Refusals[0]) })
		e, err := cl.CertificateHistory(t.Context(), next)
		if (err == nil) != c.ok || c.ok && e.Refusals[0].Rekey.New == e.Refusals[0].Rekey.Old {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// TestRefusedRekeysAreBounded checks that refused rekeys cannot fill the disk, and that the newest are kept.
func TestRefusedRekeysAreBounded(t *testing.T) {
	l := newLifecycleNode(t)
	var last uint64
	for range 4 {
		_, last = l.refusedRekeys(300)
	}
	n, newest := 0, uint64(0)
	for rec, err := range l.node.Records(t.Context(), record.KindRekey, nil, nil) {
		if err != nil {
			t.Fatal(err)
		}
		n++
		if newest, _, err = record.ParseRekeyKey(rec.Key); err != nil {
			t.Fatal(err)
		}
	}
	if n != 1024 || newest != last {
		t.Errorf("%d are kept, the newest in entry %d; the last was refused in entry %d", n, newest, last)
	}
}
