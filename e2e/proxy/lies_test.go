//go:build e2e

package proxy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// rewriteResult returns an alteration that changes a transaction's result.
func rewriteResult(change func(r *wire.Result)) func(*answer) {
	return func(a *answer) {
		var r wire.Result
		if json.Unmarshal(a.body, &r) != nil {
			return
		}
		change(&r)
		a.body, _ = json.Marshal(r)
	}
}

// locateAt returns an alteration that reports the requested certificate at the given log index.
func locateAt(index uint64) func(*answer) {
	return body(fmt.Appendf(nil, `{"log_indexes":[%d]}`, index))
}

// oneReceipt returns an alteration that answers a batch request with the given receipt.
func oneReceipt(raw []byte) func(*answer) {
	return func(a *answer) { a.body, _ = json.Marshal(wire.Receipts{Receipts: []string{string(raw)}}) }
}

// oneStatus returns an alteration that answers a batch request with the given status proof.
func oneStatus(proof []byte) func(*answer) {
	return func(a *answer) {
		a.body, _ = json.Marshal(wire.Statuses{Proofs: []string{string(proof)}, Of: []int{0}})
	}
}

// certificateName returns the name by which a client looks up the certificate in a file.
func certificateName(t *testing.T, cert string) ledger.CertificateName {
	t.Helper()
	der, err := ca.ReadCertificate(cert)
	if err != nil {
		t.Fatal(err)
	}
	c, err := profile.Read(der)
	if err != nil {
		t.Fatal(err)
	}
	return ledger.CertificateName{Key: ledger.Sum(c.SPKI), Certificate: ledger.Sum(der)}
}

// absence returns the honest node's response for a certificate that is not published.
func (w *world) absence(cert string) []byte {
	w.t.Helper()
	name := wire.Name(certificateName(w.t, cert))
	q, err := json.Marshal(wire.Certificates{Certificates: []wire.CertificateName{name}})
	if err != nil {
		w.t.Fatal(err)
	}
	resp, err := http.Post(w.node+"/v1/main/certificates", "application/json", bytes.NewReader(q))
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		w.t.Fatal(resp.Status, string(raw), err)
	}
	return raw
}

// pointTo returns an alteration that makes the records place a certificate at the given log index.
func pointTo(t *testing.T, cert string, index uint64) func(*answer) {
	name := certificateName(t, cert)
	return func(a *answer) {
		var page wire.Records
		if json.Unmarshal(a.body, &page) != nil || len(page.Records) == 0 {
			return
		}
		var p record.Publication
		raw := make([]byte, len(page.Records[0].Value)/2)
		fmt.Sscanf(page.Records[0].Value, "%x", &raw)
		if ledger.Decode(raw, &p) == nil {
			p.Key, p.DER = name.Key, name.Certificate
			raw = ledger.Encode(p)
		} else { // It is the key's record.
			k := record.Key{
				Certificates: []record.CertificateInfo{
					{LogIndex: index, EntryStatus: record.EntryStatus{Status: ledger.Good, Cause: index}},
				},
			}
			raw = k.Encode()
		}
		page.Records[0].Value = fmt.Sprintf("%x", raw)
		a.body, _ = json.Marshal(page)
	}
}

// rewriteStatus changes the extra data of a status proof and leaves its note and path as they are.
func rewriteStatus(change func(p *tlog.Proof, x *ledger.StatusExtra)) func(*answer) {
	return func(a *answer) {
		p, err := tlog.ParseProof(a.body)
		if err != nil {
			return
		}
		x, err := ledger.ParseStatusExtra(p.Extra)
		if err != nil {
			return
		}
		change(p, x)
		p.Extra = ledger.Encode(x)
		a.body = p.Format()
	}
}

func body(raw []byte) func(*answer) { return func(a *answer) { a.status, a.body = http.StatusOK, raw } }

// alterByClass returns a hook that alters each answer according to its request's class.
func alterByClass(alter map[string]func(*answer)) hook {
	return func(c string, body []byte, a *answer) []byte {
		if f := alter[c]; f != nil && a != nil {
			f(a)
		}
		return body
	}
}

// expect runs a command through the proxy with a hook, checks its exit code and returns its output.
func (w *world) expect(name string, h hook, want []int, commandCase string, args ...string) string {
	w.t.Helper()
	var code int
	var out string
	w.traffic.withHook(h, func() { code, out = w.run(w.proxy, commandCase, args...) })
	if !slices.Contains(want, code) {
		w.t.Errorf("%s: exit %d, want one of %v\n%s", name, code, want, out)
	}
	return out
}

var (
	refused       = []int{cli.ExitNo}
	indeterminate = []int{cli.ExitUnknown}
)

func TestProxyLiesToSubmit(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	accepted := func(index uint64) func(*answer) {
		return rewriteResult(func(r *wire.Result) {
			for i := range r.Verdicts {
				r.Verdicts[i] = wire.Verdict{LogIndex: &index}
			}
		})
	}

	other := w.published()
	foreign := w.deviceOf("OTHER")
	w.expect("refused, reported as accepted at another certificate's index",
		alterByClass(map[string]func(*answer){"transactions": accepted(w.logIndex(other))}), refused,
		"cert submit", w.line(foreign)...)
	if _, err := os.Stat(foreign + ".tlog-proof"); err == nil {
		t.Error("a receipt was written for a certificate that was refused")
	}
	w.expect("accepted, reported as refused", alterByClass(map[string]func(*answer){
		"transactions": rewriteResult(func(r *wire.Result) {
			r.Verdicts[0] = wire.Verdict{Code: reason.NameNotOwned}
		}),
	}), refused, "cert submit", w.line(w.device())...)
	w.expect("accepted, reported at the next index", alterByClass(map[string]func(*answer){
		"transactions": rewriteResult(func(r *wire.Result) {
			*r.Verdicts[0].LogIndex++
		}),
	}), refused, "cert submit", w.line(w.device())...)
	w.expect("accepted, reported as already published",
		alterByClass(map[string]func(*answer){"transactions": rewriteResult(func(r *wire.Result) {
			r.Verdicts[0].Code = reason.AlreadyPublished
		})}), refused, "cert submit", w.line(w.device())...)
	w.expect("extra verdict", alterByClass(map[string]func(*answer){"transactions": rewriteResult(func(r *wire.Result) {
		r.Verdicts = append(r.Verdicts, r.Verdicts[0])
	})}), refused, "cert submit", w.line(w.device())...)
	w.expect("transaction at the wrong index", alterByClass(map[string]func(*answer){
		"transactions": rewriteResult(func(r *wire.Result) {
			r.LogIndex--
		}),
	}), refused, "cert submit", w.line(w.device())...)
	w.expect("index of another transaction", alterByClass(map[string]func(*answer){
		"transactions": rewriteResult(func(r *wire.Result) {
			r.LogIndex, *r.Verdicts[0].LogIndex = w.logIndex(other)-1, w.logIndex(other)
		}),
		"receipts": body(w.get("/v1/main/receipts/%d", w.logIndex(other)-1)),
	}), refused, "cert submit", w.line(w.device())...)
	w.expect("result of another transaction", alterByClass(map[string]func(*answer){
		"transactions": rewriteResult(func(r *wire.Result) {
			r.ID = strings.Repeat("00", 32)
		}),
	}), refused, "cert submit", w.line(w.device())...)

	w.expect("two receipts swapped", alterByClass(map[string]func(*answer){"many receipts": func(a *answer) {
		var r wire.Receipts
		if json.Unmarshal(a.body, &r) == nil && len(r.Receipts) == 2 {
			r.Receipts[0], r.Receipts[1] = r.Receipts[1], r.Receipts[0]
		}
		a.body, _ = json.Marshal(r)
	}}), refused, "cert submit", w.line(w.device(), w.device())...)
	w.expect("another certificate's receipt", alterByClass(map[string]func(*answer){"many receipts": func(a *answer) {
		a.body, _ = json.Marshal(wire.Receipts{
			Receipts: []string{string(w.get("/v1/main/receipts/%d", w.logIndex(other)))},
		})
	}}), refused, "cert submit", w.line(w.device())...)

	// For a revoked certificate, the command must report neither a new publication nor a good status.
	revokedCert := w.published()
	goodThen := w.get("/v1/main/status/%d", w.logIndex(revokedCert))
	w.must("cert revoke", w.admins(revokedCert)...)
	w.expect("revoked, reported as accepted at its old index",
		alterByClass(map[string]func(*answer){"transactions": accepted(w.logIndex(revokedCert))}), refused,
		"cert submit", w.line(revokedCert)...)
	w.expect("revoked, answered with the transaction that published it",
		alterByClass(map[string]func(*answer){"transactions": rewriteResult(func(r *wire.Result) {
			index := w.logIndex(revokedCert)
			r.LogIndex, r.Verdicts[0] = index-1, wire.Verdict{LogIndex: &index}
		})}), refused, "cert submit", w.line(revokedCert)...)
	w.expect("revoked, with an old proof that it is good",
		alterByClass(map[string]func(*answer){"many statuses": oneStatus(goodThen)}), indeterminate,
		"cert submit", w.line(revokedCert)...)
	w.expect("published, reported at another certificate's index", alterByClass(map[string]func(*answer){
		"certificates": locateAt(w.logIndex(revokedCert)),
		"records":      pointTo(w.t, other, w.logIndex(revokedCert)),
	}), refused,
		"cert submit", w.line(other)...)

	// The node presents a wrong genesis entry for the channel.
	stranger := newWorld(t, 1)
	w.expect("genesis entry of another consortium", alterByClass(map[string]func(*answer){
		"channel": body(stranger.get("/v1/main/receipts/0")),
	}), refused,
		"cert submit", w.line(w.device())...)
	w.expect("another entry as the genesis entry", alterByClass(map[string]func(*answer){
		"channel": body(w.get("/v1/main/receipts/%d", w.logIndex(other)-1)),
	}), refused,
		"cert submit", w.line(w.device())...)
	if w.traffic.seen["transactions"] != 0 {
		t.Error("the command signed a transaction for an unverified channel")
	}

	// White space in JSON has no meaning, so the command must succeed.
	w.expect("JSON with extra white space", alterByClass(map[string]func(*answer){
		"transactions":  func(a *answer) { a.body = bytes.ReplaceAll(a.body, []byte(`,"`), []byte(",\n \"")) },
		"many receipts": func(a *answer) { a.body = append([]byte(" "), a.body...) },
	}), []int{cli.ExitYes}, "cert submit", w.line(w.device())...)
	// Only the numeric code counts and its name is for display, so the command must succeed.
	w.expect("wrong name for the reason code", alterByClass(map[string]func(*answer){
		"transactions": rewriteResult(func(r *wire.Result) {
			r.Verdicts[0].Reason, r.Height = "splendid", 7
		}),
	}), []int{cli.ExitYes}, "cert submit", w.line(w.device())...)
}

func TestProxyLiesAboutStatus(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	a, b := w.published(), w.published()
	goodReceipt, goodStatus := w.get("/v1/main/receipts/%d", w.logIndex(a)), w.get("/v1/main/status/%d", w.logIndex(a))
	w.must("cert suspend", w.line(a)...)
	suspendedStatus := w.get("/v1/main/status/%d", w.logIndex(a))
	w.must("cert resume", w.admins(a)...)
	resumedStatus := w.get("/v1/main/status/%d", w.logIndex(a))
	w.must("cert revoke", w.admins(b)...)
	revokedB := w.get("/v1/main/status/%d", w.logIndex(b))

	w.expect("another certificate's revocation", alterByClass(map[string]func(*answer){"status": body(revokedB)}),
		refused, "cert status", a)
	w.expect("its own old suspension", alterByClass(map[string]func(*answer){"status": body(suspendedStatus)}),
		indeterminate, "cert status", a)
	w.expect("resumed, with the cause omitted", alterByClass(map[string]func(*answer){
		"status": rewriteStatus(func(_ *tlog.Proof, x *ledger.StatusExtra) {
			x.Cause = nil // The chunk still proves the status good, so the command succeeds.
		}),
	}), []int{cli.ExitYes}, "cert status", a)

	w.must("cert revoke", w.admins(a)...)
	w.expect("proof from before the suspension, with a new receipt",
		alterByClass(map[string]func(*answer){"status": body(goodStatus)}), indeterminate, "cert status", a)
	w.expect("proof from before the revocation, with a new receipt",
		alterByClass(map[string]func(*answer){"status": body(resumedStatus)}), indeterminate, "cert status", a)
	w.expect("an old proof under the newest checkpoint",
		alterByClass(map[string]func(*answer){"status": func(x *answer) {
			now, err := tlog.ParseProof(x.body)
			if err != nil {
				return
			}
			old, err := tlog.ParseProof(goodStatus)
			if err != nil {
				return
			}
			old.Note = now.Note
			x.body = old.Format()
		}}), refused, "cert status", a)
	w.expect("the old epoch, proved under the newest checkpoint",
		alterByClass(map[string]func(*answer){"status": rewriteStatus(func(p *tlog.Proof, x *ledger.StatusExtra) {
			old, err := tlog.ParseProof(goodStatus)
			if err != nil {
				return
			}
			receipt, err := tlog.ParseProof(w.get("/v1/main/receipts/%d", old.Index))
			if err != nil {
				return
			}
			was, err := ledger.ParseStatusExtra(old.Extra)
			if err != nil {
				return
			}
			*x = *was
			p.Index, p.Path, p.Note = receipt.Index, receipt.Path, receipt.Note
		})}), refused, "cert status", a)
	w.expect("status bits set to good", alterByClass(map[string]func(*answer){
		"status": rewriteStatus(func(_ *tlog.Proof, x *ledger.StatusExtra) {
			c := ledger.Chunk(x.Chunk)
			c.Set(w.logIndex(a), ledger.Good)
			x.Chunk, x.Cause = c[:], nil
		}),
	}), refused, "cert status", a)
	w.expect("wrong chunk number", alterByClass(map[string]func(*answer){
		"status": rewriteStatus(func(_ *tlog.Proof, x *ledger.StatusExtra) {
			x.Number++
		}),
	}), refused, "cert status", a)
	w.expect("revoked, with the cause omitted", alterByClass(map[string]func(*answer){
		"status": rewriteStatus(func(_ *tlog.Proof, x *ledger.StatusExtra) {
			x.Cause = nil
		}),
	}), refused, "cert status", a)
	c := w.published()
	w.expect("index of a good certificate",
		alterByClass(map[string]func(*answer){"certificates": locateAt(w.logIndex(c))}), refused, "cert status", a)
	w.expect("the receipt of a good certificate", alterByClass(map[string]func(*answer){
		"certificates":  locateAt(w.logIndex(c)),
		"many receipts": oneReceipt(w.get("/v1/main/receipts/%d", w.logIndex(c))),
	}), refused, "cert status", a)
	w.expect("unknown, without a signed statement",
		alterByClass(map[string]func(*answer){"certificates": body([]byte(`{"log_indexes":[null]}`))}), indeterminate,
		"cert status", a)
	w.expect("unknown, with the statement for another certificate",
		alterByClass(map[string]func(*answer){"certificates": body(w.absence(w.device()))}), indeterminate,
		"cert status", a)
	w.expect("more indexes than requested",
		alterByClass(map[string]func(*answer){"certificates": body([]byte(`{"log_indexes":[1,2]}`))}), refused,
		"cert status", a)

	// A chunk covers 1,024 entries, so a good neighbour has the same proof and the command must succeed.
	d := w.published()
	w.expect("a good neighbour's proof",
		alterByClass(map[string]func(*answer){"status": body(w.get("/v1/main/status/%d", w.logIndex(c)))}),
		[]int{cli.ExitYes}, "cert status", d)

	// A client cannot distinguish a complete, older answer from the newest one. It can only verify and print its age,
	// and limit it with --max-age. The members attest to a new time every 30 seconds.
	replay := alterByClass(map[string]func(*answer){
		"status":        body(goodStatus),
		"many receipts": oneReceipt(goodReceipt),
	})
	out := w.expect("complete answer from before the revocation", replay, []int{cli.ExitYes}, "cert status", a)
	if !regexp.MustCompile(`status     good as of 20`).MatchString(out) {
		t.Errorf("the output does not show the time of the status:\n%s", out)
	}
	w.expect("complete answer older than --max-age", replay, indeterminate, "cert status", "--max-age", "0s", a)
}

func TestProxyLiesAboutChanges(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	accepted := rewriteResult(func(r *wire.Result) {
		index := r.LogIndex + 1
		r.Verdicts[0] = wire.Verdict{LogIndex: &index}
	})

	cert := w.published()
	goodThen := w.get("/v1/main/status/%d", w.logIndex(cert))
	w.expect("refused, reported as accepted", alterByClass(map[string]func(*answer){"transactions": accepted}), refused,
		"cert revoke", "--signer", w.key("admin-1.key"), cert)
	w.expect("refused, reported as accepted, with an old proof that it is good", alterByClass(map[string]func(*answer){
		"transactions":  accepted,
		"many statuses": oneStatus(goodThen),
	}), refused,
		"cert resume", w.admins(cert)...)
	w.expect("accepted, reported as refused", alterByClass(map[string]func(*answer){
		"transactions": rewriteResult(func(r *wire.Result) {
			r.Verdicts[0] = wire.Verdict{Code: reason.NotAuthorised}
		}),
	}), refused, "cert suspend", w.line(cert)...)
	suspendedThen := w.get("/v1/main/status/%d", w.logIndex(cert))
	w.expect("refused because already suspended, reported as accepted",
		alterByClass(map[string]func(*answer){"transactions": accepted}), refused,
		"cert suspend", w.line(cert)...)

	// The ledger accepts the change, but the node returns a proof from before it.
	w.expect("resumed, with an old proof that it is good",
		alterByClass(map[string]func(*answer){"many statuses": oneStatus(goodThen)}), indeterminate, "cert resume",
		w.admins(cert)...)
	w.expect("suspended again, with the proof of the first suspension",
		alterByClass(map[string]func(*answer){"many statuses": oneStatus(suspendedThen)}), indeterminate,
		"cert suspend", w.line(cert)...)
	w.expect("revoked, with an old proof that it is good",
		alterByClass(map[string]func(*answer){"many statuses": oneStatus(goodThen)}), indeterminate, "cert revoke",
		w.admins(cert)...)

	// The change never reaches the ledger, and the proxy replays the result of an earlier change.
	for _, action := range []string{"cert revoke", "cert suspend", "cert resume"} {
		first := w.suspended()
		if action == "cert suspend" {
			w.must("cert resume", w.admins(first)...)
		}
		var result []byte
		w.traffic.withHook(func(c string, body []byte, a *answer) []byte {
			if c == "transactions" && a != nil {
				result = a.body
			}
			return body
		}, func() {
			if code, out := w.run(w.proxy, action, w.admins(first)...); code != cli.ExitYes {
				t.Fatalf("%s: exit %d\n%s", action, code, out)
			}
		})
		second := w.suspended()
		if action == "cert suspend" {
			w.must("cert resume", w.admins(second)...)
		}
		before := w.get("/v1/main/")
		swallow := func(c string, body []byte, a *answer) []byte {
			if c != "transactions" {
				return body
			}
			if a == nil {
				if p, err := ledger.ParseSubmission(body, ledger.ForLedger); err == nil {
					result = regexp.MustCompile(`"id":"[0-9a-f]+"`).ReplaceAll(result,
						fmt.Appendf(nil, `"id":"%x"`, p.ID))
				}
				return []byte("nothing")
			}
			a.status, a.header, a.body = http.StatusOK, http.Header{"Content-Type": {"application/json"}}, result
			return body
		}
		w.expect(action+" dropped by the proxy", swallow, refused, action, w.admins(second)...)
		if !bytes.Equal(w.get("/v1/main/"), before) {
			t.Errorf("%s reached the ledger, but the proxy should have dropped it", action)
		}
	}

	// The node points the command at the wrong certificate.
	x, y := w.published(), w.published()
	w.expect("pointed at another certificate",
		alterByClass(map[string]func(*answer){"records": pointTo(w.t, x, w.logIndex(y))}), refused, "cert revoke",
		w.admins(x)...)
	w.expect("pointed at another certificate, with its receipt", alterByClass(map[string]func(*answer){
		"records":  pointTo(w.t, x, w.logIndex(y)),
		"receipts": body(w.get("/v1/main/receipts/%d", w.logIndex(y))),
	}), refused, "cert revoke", w.admins(x)...)
	w.must("cert status", x)
	w.must("cert status", y)
	none := body([]byte(`{"records":[],"more":false}`))
	w.expect("reported as unknown, without a signed statement", alterByClass(map[string]func(*answer){
		"records":      none,
		"certificates": body([]byte(`{"log_indexes":[null]}`)),
	}), indeterminate,
		"cert revoke", w.admins(x)...)
	w.must("cert status", x)
	w.expect("missing from the records, but found by lookup", alterByClass(map[string]func(*answer){"records": none}),
		[]int{cli.ExitYes}, "cert revoke", w.admins(x)...)
}

// TestConcurrentStatusChange checks the exit code when another client changes the status between a command's change and
// its request for the proof.
func TestConcurrentStatusChange(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	meanwhile := func(commandCase string, args ...string) hook {
		return func(c string, body []byte, a *answer) []byte {
			if c == "many statuses" && a == nil {
				w.must(commandCase, args...)
			}
			return body
		}
	}
	cert := w.published()
	w.expect("suspended, and resumed by the owner at once", meanwhile("cert resume", w.admins(cert)...), refused,
		"cert suspend", w.line(cert)...)
	w.expect("suspended, and suspended by the owner too", meanwhile("cert suspend", w.admins(cert)...),
		[]int{cli.ExitYes}, "cert suspend", w.line(cert)...)
	w.expect("resumed, and revoked", meanwhile("cert revoke", w.admins(cert)...), refused, "cert resume",
		w.admins(cert)...)
}

// TestDryRunCannotBeSubmitted checks that the ledger refuses a dry-run transaction that an eavesdropper replays.
func TestDryRunCannotBeSubmitted(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	cert := w.device()
	var seen []byte
	w.expect("dry run", func(c string, body []byte, a *answer) []byte {
		if c == "dry-run" {
			seen = body
		}
		return body
	}, []int{cli.ExitYes}, "cert submit", append([]string{"--dry-run"}, w.line(cert)...)...)
	if len(seen) == 0 {
		t.Fatal("the proxy saw no dry run")
	}
	resp, err := http.Post(w.node+"/v1/main/transactions", "application/cbor", bytes.NewReader(seen))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("replayed dry run: got %s, want 403", resp.Status)
	}
	if code, _ := w.run(w.node, "cert status", cert); code != cli.ExitUnknown {
		t.Errorf("status after a dry run: exit %d, want unknown", code)
	}
	// The result of a dry run is one node's unverified prediction, so the command succeeds if the node lies. The real
	// submission would expose the lie.
	w.expect("refused dry run, reported as accepted", alterByClass(map[string]func(*answer){
		"dry-run": rewriteResult(func(r *wire.Result) { r.Verdicts[0].Code = reason.Accepted }),
	}),
		[]int{cli.ExitYes}, "cert submit", append([]string{"--dry-run"}, w.line(w.deviceOf("OTHER"))...)...)
}

// TestProxyTooBusyToProve checks that "status" reaches no verdict if a node locates the certificates but then is busy
// or drops the connection when asked for the proofs.
func TestProxyTooBusyToProve(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	a, b := w.published(), w.published()
	refuse := func(status int, code reason.Code) func(*answer) {
		return func(a *answer) {
			a.status, a.header, a.body = status, http.Header{"Content-Type": {"application/problem+json"}},
				fmt.Appendf(nil, `{"code":%d}`, code)
		}
	}
	for _, x := range []struct {
		name, word string
		alter      func(*answer)
	}{
		{"429", "rate-limited", refuse(http.StatusTooManyRequests, reason.RateLimited)},
		{"503", "busy", refuse(http.StatusServiceUnavailable, reason.Busy)},
		{"502 from a proxy", "unanswered", func(a *answer) {
			a.status, a.body = http.StatusBadGateway, []byte("<html>")
		}},
		{"dropped", "unanswered", func(a *answer) { a.dropped = true }},
	} {
		for _, kind := range []string{"many receipts", "many statuses"} {
			out := w.expect(x.name, alterByClass(map[string]func(*answer){kind: x.alter}), indeterminate,
				"cert status", a, b)
			if !strings.Contains(out, "2 certificates: 2 "+x.word) {
				t.Errorf("%s for %s: the summary does not name the cause\n%s", x.name, kind, out)
			}
		}
		w.expect(x.name+", single certificate", alterByClass(map[string]func(*answer){"many receipts": x.alter}),
			[]int{cli.ExitNoNode}, "cert status", a)
	}
}

// TestProxyBrieflyRateLimits checks that a command retries a batch request that its only node rate-limits twice. That
// happens when several commands run at once from one address.
func TestProxyBrieflyRateLimits(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := newWorld(t, 1)
	for _, x := range [][2]string{
		{"cert submit", "many receipts"},
		{"cert status", "certificates"},
		{"cert status", "many receipts"},
		{"cert status", "many statuses"},
	} {
		commandCase, kind := x[0], x[1]
		args := []string{w.published(), w.published()}
		if commandCase == "cert submit" {
			args = w.line(w.device())
		}
		attempts := 0
		w.expect(commandCase, alterByClass(map[string]func(*answer){kind: func(a *answer) {
			if attempts++; attempts < 3 {
				a.status, a.header, a.body = http.StatusTooManyRequests,
					http.Header{"Content-Type": {"application/problem+json"}}, fmt.Appendf(nil, `{"code":%d}`,
						reason.RateLimited)
			}
		}}), []int{cli.ExitYes}, commandCase, append([]string{"--wait", "20s"}, args...)...)
		if attempts < 3 {
			t.Errorf("%s requested %s %d times, want at least 3", commandCase, kind, attempts)
		}
	}
}

// TestFailoverFromLaggingNode checks that "history" uses the second node if the first does not know the certificate
// yet.
func TestFailoverFromLaggingNode(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := newWorld(t, 4)
	cert, before := w.device(), map[string][]byte{}
	w.expect("before it is published", func(c string, body []byte, a *answer) []byte {
		if a != nil {
			before[c] = a.body
		}
		return body
	}, indeterminate, "cert history", cert)
	w.must("cert submit", w.line(cert)...)
	w.withHonestNode = true
	out := w.expect("after it is published", func(c string, raw []byte, a *answer) []byte {
		if a != nil && before[c] != nil {
			body(before[c])(a)
		}
		return raw
	}, []int{cli.ExitYes}, "cert history", "--node", w.node, cert)
	if !strings.Contains(out, "\npublished    log index ") {
		t.Errorf("the output does not show the publication:\n%s", out)
	}
}
