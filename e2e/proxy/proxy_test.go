//go:build e2e

// Package proxy runs the commands through a proxy that alters what an honest node answers.
package proxy

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"crypto"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// These tests put a proxy between the commands and an honest node, and alter the traffic. A command may succeed only if
// it has verified its result. Where a test expects success despite an alteration, a comment explains why.

// A world is a running consortium with a proxy in front of its first node.
type world struct {
	t              *testing.T
	dir            string
	members        int
	withHonestNode bool   // Commands get the honest node as well as the proxy.
	node           string // the URL of the honest node
	proxy          string // the URL at which traffic listens
	traffic        *interceptor
	serial         int
	lastProposal   string            // the log index of the latest proposal
	rule           string            // the file of the active rule
	vendors        []string          // organisations that no case has used yet
	ca             *x509.Certificate // the CA of acme-cells, once it is registered
	caKey          crypto.Signer
}

// An interceptor is the proxy's handler. It forwards requests to the honest node, and lets a hook alter the exchanges.
type interceptor struct {
	mu   sync.Mutex
	node string         // the URL of the honest node
	hook hook           // If it is nil, the proxy alters nothing.
	seen map[string]int // the number of requests of each class
}

// An answer is the node's response, which a hook may alter.
type answer struct {
	path    string // the path of the request
	status  int
	header  http.Header
	body    []byte
	dropped bool // The proxy closes the connection without responding.
}

// A hook alters an exchange, and is called twice for each. Before the request is forwarded, a is nil and the hook
// returns the request body to send. Afterwards the hook may modify a.
type hook func(class string, request []byte, a *answer) []byte

// class returns the kind of resource that a request asks for.
func class(r *http.Request) string {
	words := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	switch {
	case words[0] == "log":
		return "tiles"
	case words[0] != "v1":
		return words[0]
	case len(words) == 2:
		return "head"
	}
	name := words[2]
	if name == "receipts" && r.Method == http.MethodPost {
		return "many receipts"
	}
	if name == "status" && r.Method == http.MethodPost {
		return "many statuses"
	}
	if name == "history" && words[3] == "certificate" {
		return "certificate history"
	}
	if name == "receipts" && words[3] == "0" {
		return "channel"
	}
	return name
}

func newWorld(t *testing.T, members int) *world {
	w := &world{t: t, dir: filepath.Join(t.TempDir(), "q"), members: members, serial: 100}
	ctx, cancel := context.WithCancel(context.Background())
	out, in := io.Pipe()
	done := make(chan error, 1)
	up := tree.New()
	genesis := filepath.Join(t.TempDir(), "genesis.json")
	if err := os.WriteFile(genesis, harness.FixedGenesis(members), 0o644); err != nil {
		t.Fatal(err)
	}
	up.SetArgs([]string{"up", "--no-services", "--dir", w.dir, "--genesis", genesis, "--listen", "127.0.0.1:0"})
	up.SetOut(in)
	go func() {
		err := up.ExecuteContext(ctx)
		in.CloseWithError(err)
		done <- err
	}()
	stdout := bufio.NewReader(out)
	line, err := stdout.ReadString('\n')
	if err != nil {
		t.Fatalf("quorate up: %v", err)
	}
	go func() { _, _ = io.Copy(io.Discard, stdout) }() // Discard the other members' lines.
	w.node = strings.Fields(line)[1]
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("quorate up ended with %v", err)
		}
	})
	w.traffic = &interceptor{node: w.node, seen: map[string]int{}}
	p := httptest.NewServer(http.HandlerFunc(w.traffic.forward))
	t.Cleanup(p.Close)
	w.proxy = p.URL
	// Once a submission has succeeded there is a leader, so later commands do not need to wait for an election.
	if code, out := run(append([]string{"cert", "submit", "--node", w.node, "--policy", filepath.Join(w.dir,
		bootstrap.PolicyName)}, w.line(w.device())...)...); code != cli.ExitYes {
		t.Fatalf("quorate cert submit: exit %d\n%s", code, out)
	}
	return w
}

func (i *interceptor) forward(rw http.ResponseWriter, r *http.Request) {
	kind := class(r)
	body, _ := io.ReadAll(r.Body)
	i.mu.Lock()
	h, node := i.hook, i.node
	i.seen[kind]++
	i.mu.Unlock()
	if h != nil {
		body = h(kind, body, nil)
	}
	req, err := http.NewRequestWithContext(r.Context(), r.Method, node+r.URL.RequestURI(), bytes.NewReader(body))
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	req.Header = r.Header
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	defer resp.Body.Close()
	a := &answer{
		path:   r.URL.Path,
		status: resp.StatusCode,
		header: http.Header{"Content-Type": resp.Header["Content-Type"]},
	}
	a.body, _ = io.ReadAll(resp.Body)
	if h != nil {
		h(kind, body, a)
	}
	if a.dropped {
		panic(http.ErrAbortHandler)
	}
	for k, v := range a.header {
		rw.Header()[k] = v
	}
	rw.WriteHeader(a.status)
	_, _ = rw.Write(a.body)
}

// withHook runs f while the proxy uses the hook h.
func (i *interceptor) withHook(h hook, f func()) {
	i.mu.Lock()
	i.hook, i.seen = h, map[string]int{}
	i.mu.Unlock()
	f()
	i.mu.Lock()
	i.hook = nil
	i.mu.Unlock()
}

// hooked reports whether the proxy uses a hook.
func (i *interceptor) hooked() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.hook != nil
}

// run runs a command in this process.
func run(args ...string) (int, string) { return cli.Execute(context.Background(), tree.New(), args...) }

// must runs a command against the honest node, and fails the test unless it succeeds.
func (w *world) must(commandCase string, args ...string) string {
	w.t.Helper()
	code, out := w.run(w.node, commandCase, args...)
	if code != cli.ExitYes {
		w.t.Fatalf("quorate %s %v: exit %d\n%s", commandCase, args, code, out)
	}
	return out
}

func (w *world) run(node, commandCase string, args ...string) (int, string) {
	wait := harness.Patience
	if w.traffic.hooked() && !w.withHonestNode {
		wait = time.Millisecond // Do not retry a node that will keep lying.
	}
	line := append(strings.Fields(commandCase), "--node", node)
	if commandCase != "policy fetch" { // That command creates the policy.
		line = append(line, "--policy", filepath.Join(w.dir, bootstrap.PolicyName))
	}
	if commandCase != "policy fetch" && commandCase != "audit follow" {
		line = append(line, "--wait", wait.String())
	}
	return run(append(line, args...)...)
}

func (w *world) key(name string) string { return filepath.Join(w.dir, "orgs", "acme-cells", name) }

func (w *world) admins(cert string) []string {
	return []string{"--signer", w.key("admin-1.key"), "--signer", w.key("admin-2.key"), cert}
}

// transferArgs returns the arguments of a transfer to op-one that both parties sign.
func (w *world) transferArgs(cert string) []string {
	operator := filepath.Join(w.dir, "orgs", "op-one")
	return append([]string{
		"--to", "op-one", "--signer", filepath.Join(operator, "admin-1.key"), "--signer",
		filepath.Join(operator, "admin-2.key"),
	}, w.admins(cert)...)
}

func (w *world) line(certs ...string) []string {
	return append([]string{"--signer", w.key("line.key")}, certs...)
}

// device returns the file of a new, unpublished certificate.
func (w *world) device() string { return w.deviceOf("ACME") }

func (w *world) deviceOf(prefix string) string {
	w.t.Helper()
	w.serial++
	der, err := harness.SelfIssued(fmt.Sprintf("%s-%d", prefix, w.serial))
	if err != nil {
		w.t.Fatal(err)
	}
	path := filepath.Join(w.dir, fmt.Sprintf("cert-%d.pem", w.serial))
	if err := ca.WriteCertificate(path, der); err != nil {
		w.t.Fatal(err)
	}
	return path
}

func (w *world) published() string {
	w.t.Helper()
	cert := w.device()
	w.must("cert submit", w.line(cert)...)
	return cert
}

func (w *world) suspended() string {
	w.t.Helper()
	cert := w.published()
	w.must("cert suspend", w.line(cert)...)
	return cert
}

// newProposal submits a proposal and returns its log index. It withdraws the previous one, because a member's open
// proposals are limited.
func (w *world) newProposal() string {
	w.t.Helper()
	if w.lastProposal != "" {
		w.run(w.node, "gov withdraw", w.voteArgs(w.lastProposal)...) // This fails if the proposal is decided.
	}
	w.serial++
	file := w.write("proposal.json",
		fmt.Sprintf(`{"operations": [{"namespace": {"owner": "op-one", "type": "dns", "value": `+
			`"n%d.op-one.example"}}]}`, w.serial))
	out := w.must("gov propose", "--signer", w.governance("ca-a"), "--title", "a name", file)
	w.lastProposal = strings.Fields(out)[3]
	return w.lastProposal
}

func (w *world) voteArgs(logIndex string) []string {
	return []string{"--signer", w.governance("ca-a"), logIndex}
}

// logIndex reads the log index of a published certificate from its receipt.
func (w *world) logIndex(cert string) uint64 {
	w.t.Helper()
	raw, err := os.ReadFile(cert + ".tlog-proof")
	if err != nil {
		w.t.Fatal(err)
	}
	p, err := tlog.ParseProof(raw)
	if err != nil {
		w.t.Fatal(err)
	}
	return p.Index
}

// get returns the honest node's response to a GET request.
func (w *world) get(format string, args ...any) []byte {
	w.t.Helper()
	resp, err := http.Get(w.node + fmt.Sprintf(format, args...))
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		w.t.Fatalf("%s: %s %v", fmt.Sprintf(format, args...), resp.Status, err)
	}
	return data
}

// TestProxyUnaltered checks that every command succeeds through a proxy that alters nothing, and that it sends exactly
// the classes of requests that the other tests alter.
func TestProxyUnaltered(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4)
	for _, v := range commandCases() {
		subject := v.prepare(w)
		w.traffic.withHook(nil, func() {
			code, out := w.run(w.proxy, v.command, v.args(w, subject)...)
			if code != cli.ExitYes || !v.outputIsTrue(w, subject, out) {
				t.Errorf("%s: exit %d, want 0 and output that the honest node confirms\n%s", v.name, code, out)
			}
		})
		for _, c := range v.classes {
			if w.traffic.seen[c] == 0 {
				t.Errorf("%s sent no request of class %s: %v", v.name, c, w.traffic.seen)
			}
		}
		if (v.command == "cert status" || v.command == "audit log") && !slices.Contains(v.classes, "records") {
			// The owner's name is looked up only for display, and the result does not depend on it.
			delete(w.traffic.seen, "records")
			delete(w.traffic.seen, "receipts")
			if v.command == "audit log" { // It also shows the names of namespaces.
				delete(w.traffic.seen, "many receipts")
			}
		}
		// Long-running commands save the members' URLs for later. The tests of daemon/trustpolicy alter those answers.
		delete(w.traffic.seen, "peers")
		if v.name == "cert revoke" {
			// For a file, the state of its device only adds a remark. Tests in programs/cli/batch alter those answers.
			delete(w.traffic.seen, "keys")
		}
		if len(w.traffic.seen) != len(v.classes) {
			t.Errorf("%s sent requests of a class that its case does not list: %v", v.name, w.traffic.seen)
		}
	}
}

// A brokenAnswer replaces a response with an error, with garbage or with nothing.
type brokenAnswer struct {
	name  string
	alter func(*answer)
}

func brokenAnswers() []brokenAnswer {
	problem := func(c reason.Code, status int) func(*answer) {
		return func(a *answer) {
			a.status, a.header = status, http.Header{"Content-Type": {"application/problem+json"}}
			a.body = fmt.Appendf(nil, `{"code":%d,"detail":"\u001b[2Jcleared"}`, c)
		}
	}
	return []brokenAnswer{
		{"dropped", func(a *answer) { a.dropped = true }},
		{"empty", func(a *answer) { a.body = nil }},
		{"truncated", func(a *answer) { a.body = a.body[:len(a.body)/2] }},
		{"shorter than announced", func(a *answer) { a.header.Set("Content-Length", fmt.Sprint(len(a.body)+1)) }},
		{"HTML", func(a *answer) { a.body = []byte("<html><body>Please sign in to the Wi-Fi</body></html>") }},
		{"JSON of another kind", func(a *answer) { a.body = []byte(`{}`) }},
		{"null", func(a *answer) { a.body = []byte(`null`) }},
		{"500", func(a *answer) { a.status, a.body = 500, []byte("oops") }},
		{"not found", problem(reason.NotFound, 404)},
		{"busy", problem(reason.Busy, 503)},
		{"timeout", problem(reason.Timeout, 202)},
		{"an error that says accepted", problem(reason.Accepted, 422)},
		{"an error that says already published", problem(reason.AlreadyPublished, 422)},
		{"an error that says status not checked", problem(reason.StatusNotChecked, 422)},
		{"redirected to nowhere", func(a *answer) { a.status = 302; a.header.Set("Location", "http://127.0.0.1:1/") }},
		{"huge", func(a *answer) { a.body = bytes.Repeat([]byte(" "), 33<<20) }},
	}
}

// TestProxyBreaksAnswers checks that a command fails if any class of response that it needs is missing or malformed.
func TestProxyBreaksAnswers(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := newWorld(t, 4)
	sentHuge := map[string]bool{} // All commands share a class's size limit, so one test is enough.
	for i, v := range commandCases() {
		subject := v.prepare(w)
		for j, kind := range v.classes {
			for k, b := range brokenAnswers() {
				if b.name == "huge" && sentHuge[kind] || v.skips(i+j+k) {
					continue
				}
				sentHuge[kind] = sentHuge[kind] || b.name == "huge"
				if !v.readOnly() && kind != "channel" {
					subject = v.prepare(w) // The previous run may have changed the subject.
				}
				w.traffic.withHook(func(c string, body []byte, a *answer) []byte {
					if c == kind && a != nil {
						b.alter(a)
					}
					return body
				}, func() {
					code, out := w.run(w.proxy, v.command, v.args(w, subject)...)
					// Records only help to find a certificate. Without them a command asks in another way, and
					// verifies that answer. "cert revoke" reads the history only for a remark.
					optional := kind == "records" || kind == "history" && v.command == "cert revoke"
					if code == cli.ExitYes && (!optional || !v.outputIsTrue(w, subject, out)) {
						t.Errorf("%s, %s %s: exit 0\n%s", v.name, kind, b.name, out)
					}
					if strings.Contains(out, "\x1b") {
						t.Errorf("%s, %s %s: the node's control characters reach the terminal", v.name, kind, b.name)
					}
				})
			}
		}
	}
}

// TestProxyFlipsBits checks that no flipped bit in a response makes a command report something false. A flipped bit in
// a proof must make the command fail. Some responses, such as a transaction's result or a key's record, only point to a
// proof. The command may succeed if the bit is in a field that it ignores, but the honest node must then confirm its
// output.
func TestProxyFlipsBits(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := newWorld(t, 2)
	// These classes have unverified parts:
	partlyUnverified := []string{
		"transactions", "records", "certificates", "many statuses", "certificate history", "history", "proposals",
		"ocsp", "entries", "events", "delegations",
	}
	// the mapping of statuses to proofs; the parts of a history or proposal that have no proof; the
	// unsigned parts of an OCSP response; the genesis entry apart from the member set; the feed's descriptions of its
	// entries; and the expiry of a responder certificate.
	for _, v := range commandCases() {
		for _, kind := range v.classes {
			positions, n := 6, 0
			if v.command == "cert status" {
				positions = 60
			}
			if v.readOnly() {
				positions *= 20
			} else {
				positions *= 8 // Each run needs transactions to prepare it.
			}
			if v.sampled {
				positions = max(1, positions/8)
			}
			subject := v.prepare(w)
			for i := range positions {
				if !v.readOnly() && kind != "channel" {
					subject = v.prepare(w)
				}
				harmless := false
				w.traffic.withHook(func(c string, body []byte, a *answer) []byte {
					if c == kind && a != nil && len(a.body) > 0 {
						honest := bytes.Clone(a.body)
						at := (i*len(a.body) + len(a.body)/2) / positions
						bit := byte(1) << (i % 7)
						if kind == "many receipts" && at < len(`{"receipts"`) {
							bit = 1 // Go's JSON decoder ignores the case of field names.
						}
						a.body[at] ^= bit
						harmless = kind == "snapshot" && bytes.Equal(decompressed(honest), decompressed(a.body))
						n++
					}
					return body
				}, func() {
					code, out := w.run(w.proxy, v.command, v.args(w, subject)...)
					if code != cli.ExitYes {
						return
					}
					if !slices.Contains(partlyUnverified, kind) && !harmless {
						t.Errorf("%s, position %d of %d in %s: exit 0\n%s", v.name, i, positions, kind, out)
					}
					if !v.outputIsTrue(w, subject, out) {
						t.Errorf("%s, position %d of %d in %s: exit 0 with false output\n%s",
							v.name, i, positions, kind, out)
					}
				})
			}
			if n == 0 && !v.sampled {
				t.Errorf("%s: no response of class %s was altered", v.name, kind)
			}
		}
	}
}

// decompressed returns a snapshot's receipt and its decompressed body, or nil if it is malformed. Some bits of the gzip
// format, such as those of the time in its header, do not affect the result (RFC 1952, section 2.3.1).
func decompressed(snapshot []byte) []byte {
	in := bufio.NewReader(bytes.NewReader(snapshot))
	receipt, err := verify.SnapshotReceipt(in)
	if err != nil {
		return nil
	}
	zipped, err := gzip.NewReader(in)
	if err != nil {
		return nil
	}
	body, err := io.ReadAll(zipped)
	if err != nil {
		return nil
	}
	return append(receipt, body...)
}

// TestProxyFlipsRequests checks that a command fails if one bit of its transaction is flipped on the way to the node.
func TestProxyFlipsRequests(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := newWorld(t, 2)
	for _, v := range commandCases() {
		if !slices.Contains(v.classes, "transactions") {
			continue
		}
		for i := range 12 {
			if v.skips(i) {
				continue
			}
			subject := v.prepare(w)
			w.traffic.withHook(func(c string, body []byte, a *answer) []byte {
				if c == "transactions" && a == nil {
					body[(i*len(body)+len(body)/2)/12] ^= 1 << (i % 8)
				}
				return body
			}, func() {
				if code, out := w.run(w.proxy, v.command, v.args(w, subject)...); code != cli.ExitNo {
					t.Errorf("%s, position %d of 12 in the request: exit %d\n%s", v.name, i, code, out)
				}
			})
		}
	}
}
