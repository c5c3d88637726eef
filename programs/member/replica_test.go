package member_test

import (
	"bytes"
	"context"
	"crypto"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/online"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/replicatest"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func need[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A testReplica is a running replica whose clock the test can advance.
type testReplica struct {
	*member.Member
	ahead *atomic.Int64 // a time.Duration
	data  string        // its data directory
}

func startReplica(t *testing.T, n *devnettest.Net, nodes ...string) testReplica {
	c := replicatest.Create(t, n.Policy, n.Nodes...)
	c.Replica.Nodes, c.NoConsole, c.Log = nodes, true, "error"
	cfg, ahead := need(c.MemberConfig()), new(atomic.Int64)
	cfg.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	m := need(member.Start(t.Context(), cfg))
	t.Cleanup(func() {
		if err := m.Stop(); err != nil {
			t.Error(err)
		}
	})
	return testReplica{m, ahead, c.Data}
}

// via returns a copy of the consortium whose client uses other nodes.
func via(n *devnettest.Net, nodes ...string) *devnettest.Net {
	other := *n
	other.Client = need(client.New(client.Config{Nodes: nodes, Policy: n.Client.Trust().File()}))
	return &other
}

// intercept returns the URL of a server that calls handle with a handler that passes requests on to target.
func intercept(
	t *testing.T, target string, handle func(w http.ResponseWriter, r *http.Request, pass http.Handler),
) string {
	pass := testkit.Proxy(need(url.Parse(target)))
	pass.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handle(w, r, pass) }))
	t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
	return s.URL
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func bodyOf(resp *http.Response, err error) []byte {
	defer need(resp, err).Body.Close()
	return need(io.ReadAll(resp.Body))
}

func (r testReplica) health() (h wire.Health) {
	_ = json.Unmarshal(bodyOf(http.Get(r.URL+"/readyz")), &h)
	return h
}

// ocspRequest returns a request for a self-issued certificate.
func ocspRequest(der, nonce []byte) []byte {
	return need(ocsp.NewRequest(nonce, need(ocsp.NewCertID(crypto.SHA256, der, der)))).Raw
}

func ocspPath(der, nonce []byte) string {
	return "/ocsp/" + base64.StdEncoding.EncodeToString(ocspRequest(der, nonce))
}

// foreignTransactions returns well-formed transactions of another consortium.
func foreignTransactions(count int) (txs [][]byte) {
	c := ledgertest.Bootstrap(1, 1)
	body := ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))
	for i := range count {
		txs = append(txs, c.Tx(time.Now(), ledgertest.TxOptions{Nonce: uint64(i)}, [][]byte{body}, "acme-cells/line"))
	}
	return txs
}

// submit posts a transaction from a loopback address, and returns the reason code of the refusal.
func submit(ctx context.Context, from, node string, tx []byte) reason.Code {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	req := need(http.NewRequestWithContext(ctx, http.MethodPost, node+"/v1/main/transactions", bytes.NewReader(tx)))
	resp, err := (&http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return reason.Timeout
	}
	defer resp.Body.Close()
	return codeOf(problem.Read(resp))
}

func TestReplica(t *testing.T) {
	testtier.Slow(t)
	n := devnettest.Start(t, 1)
	for name, test := range map[string]func(*testing.T, *devnettest.Net){
		"absence":    testReplicaAbsence,
		"forgeries":  testReplicaForgeries,
		"old state":  testReplicaOldState,
		"circle":     testReplicaCircle,
		"shares":     testReplicaShares,
		"member key": testReplicaMemberKey,
	} {
		t.Run(name, func(t *testing.T) { test(t, n) })
	}
}

// testReplicaAbsence checks that a replica's report of absence does not count. One member is a quorum here, so it would
// be enough if it did.
func testReplicaAbsence(t *testing.T, n *devnettest.Net) {
	r := startReplica(t, n, n.Nodes...)
	absent, fresh := need(harness.SelfIssued("ACME-ABSENT")), func(*verify.Epoch) error { return nil }
	got := need(via(n, r.URL).Client.Lookup(t.Context(), [][]byte{absent}, fresh))[0]
	if got.Unknown() || !strings.Contains(fmt.Sprint(got.Doubt), "replica") {
		t.Errorf("the lookup at a replica gave %+v", got)
	}
	if got := need(via(n, r.URL, n.Nodes[0]).Client.Lookup(t.Context(), [][]byte{absent}, fresh))[0]; !got.Unknown() {
		t.Errorf("the lookup at a replica and a member gave %+v", got)
	}
	if _, err := via(n, r.URL).Client.Newest(t.Context()); codeOf(err) != reason.NoEvidence {
		t.Errorf("the newest state from a replica: %v", err)
	}
	_, err := xocsp.ParseResponse(bodyOf(http.Get(r.URL+ocspPath(absent, nil))), nil)
	if !errors.Is(err, xocsp.ResponseError{Status: xocsp.Unauthorized}) {
		t.Errorf("OCSP for an absent certificate: %v", err)
	}
	check := func(der []byte, nodes ...string) error {
		_, _, err := need(online.New(online.Config{
			Nodes: nodes, Policy: n.Client.Trust().File(), MaxAge: time.Hour, Now: time.Now,
		})).Check(t.Context(), der)
		return err
	}
	if err := check(absent, r.URL); err == nil || codeOf(err) == reason.UnknownCertificate {
		t.Errorf("package online with an absent certificate: %v", err)
	}
	if err := check(via(n, r.URL).Publish(t, "ACME-ABSENCE").DER, r.URL); err != nil {
		t.Errorf("package online with a good certificate: %v", err)
	}
}

func testReplicaForgeries(t *testing.T, n *devnettest.Net) {
	var forged atomic.Pointer[regexp.Regexp] // its group is the letter to replace in the change feed
	var lies atomic.Int64
	forger := intercept(t, n.Nodes[0], func(w http.ResponseWriter, r *http.Request, pass http.Handler) {
		pattern := forged.Load()
		switch {
		case pattern != nil && r.Method == http.MethodPost:
			_ = json.NewEncoder(w).Encode(wire.Result{ID: strings.Repeat("0", 64)})
		case strings.HasSuffix(r.URL.Path, "/events"):
			page := httptest.NewRecorder()
			pass.ServeHTTP(page, r)
			if pattern = forged.Load(); pattern != nil {
				if at := pattern.FindSubmatchIndex(page.Body.Bytes()); at != nil {
					page.Body.Bytes()[at[2]] ^= 'a' ^ 'A'
					lies.Add(1)
				}
			}
			_, _ = page.Body.WriteTo(w)
		default:
			pass.ServeHTTP(w, r)
		}
	})
	misled, other := startReplica(t, n, forger), startReplica(t, n, forger, n.Nodes[0])
	before := need(misled.Node.Head(t.Context()))
	for i, pattern := range []string{`"entry":"[^"]{40}[0-9+/]*([a-zA-Z])`, `([a-zA-Z])[0-9+/]*[^"]{9}\\n","path"`} {
		forged.Store(regexp.MustCompile(pattern))
		device := via(n, other.URL).Publish(t, fmt.Sprint("ACME-FORGED-", i))
		seen := lies.Load()
		await(t, "the replica has refused a forgery", func() bool {
			return lies.Load() > seen+1 && !misled.health().Replica.Following
		})
		h := need(misled.Node.Head(t.Context()))
		if h.Size != before.Size || need(other.Node.Head(t.Context())).Size <= device.LogIndex {
			t.Fatalf("with %s forged, the replica went from %d to %d entries, or the other lacks the device",
				pattern, before.Size, h.Size)
		}
	}
	forged.Store(nil)
	if err := misled.Node.(*node.Replica).Reached(t.Context(), before.Size+1); err != nil {
		t.Error(err)
	}
}

func testReplicaOldState(t *testing.T, n *devnettest.Net) {
	device := n.Publish(t, "ACME-OLD")
	first := startReplica(t, n, n.Nodes...)
	r := startReplica(t, n, first.URL)
	dryRun := ledgertest.Bootstrap(1, 1).Tx(time.Now(), ledgertest.TxOptions{Purpose: ledger.ForDryRun},
		[][]byte{ledgertest.Publish(device.DER)}, "acme-cells/line")
	_, err := r.Node.(*node.Replica).DryRun(t.Context(), dryRun)
	if codeOf(err) != reason.WrongChannel || !r.health().OK {
		t.Fatalf("a current replica: %v, %+v", err, r.health())
	}

	r.ahead.Store(int64(5 * time.Minute))
	await(t, "the replica is unhealthy", func() bool {
		return strings.Contains(r.health().Error, "newest checkpoint is from")
	})
	answer := need(xocsp.ParseResponse(bodyOf(http.Get(r.URL+ocspPath(device.DER, nil))), nil))
	cosigned := need(n.Client.Head(t.Context())).Time
	if answer.ThisUpdate.After(cosigned) || answer.NextUpdate.Sub(answer.ThisUpdate) != 15*time.Minute {
		t.Errorf("the OCSP answer is for %v to %v, but the log was cosigned at %v",
			answer.ThisUpdate, answer.NextUpdate, cosigned)
	}
	if _, err := r.Node.(*node.Replica).DryRun(t.Context(), dryRun); codeOf(err) != reason.Busy {
		t.Errorf("a dry run on an old state: %v", err)
	}
	lag := 0.0
	for _, family := range need(r.Daemon.Metrics.Gather()) {
		if family.GetName() == "quorate_replica_lag_seconds" {
			lag = family.Metric[0].Gauge.GetValue()
		}
	}
	if lag < 300 {
		t.Errorf("the lag is %v seconds, want at least 300", lag)
	}

	r.ahead.Store(int64(time.Hour))
	if _, err := xocsp.ParseResponse(bodyOf(http.Get(r.URL+ocspPath(device.DER, nil))), nil); !errors.Is(err,
		xocsp.ResponseError{Status: xocsp.TryLater}) {
		t.Errorf("OCSP after an hour: %v", err)
	}
}

// testReplicaCircle has two replicas read from the member, but forward only to each other.
func testReplicaCircle(t *testing.T, n *devnettest.Net) {
	var urls [2]atomic.Value
	var forwarded atomic.Int64
	for i := range urls {
		urls[i].Store(startReplica(t, n,
			intercept(t, n.Nodes[0], func(w http.ResponseWriter, r *http.Request, pass http.Handler) {
				if r.Method == http.MethodPost {
					forwarded.Add(1)
					pass = testkit.Proxy(need(url.Parse(urls[1-i].Load().(string))))
				}
				pass.ServeHTTP(w, r)
			})).URL)
	}
	code := submit(t.Context(), "127.0.0.1", urls[0].Load().(string), foreignTransactions(1)[0])
	if code != reason.Busy || forwarded.Load() != 2 {
		t.Errorf("got %v after %d forwards, want busy after 2", code, forwarded.Load())
	}
}

func testReplicaShares(t *testing.T, n *devnettest.Net) {
	const share, excess = 32, 4 // Small submissions have twice as many slots as large ones.
	arrived := make(chan struct{}, 100)
	r := startReplica(t, n, intercept(t, n.Nodes[0], func(w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if r.Method != http.MethodPost {
			pass.ServeHTTP(w, r)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body) // The server notices a disconnection only after the body.
		arrived <- struct{}{}
		<-r.Context().Done()
	}))
	txs, codes := foreignTransactions(share+excess+1), make(chan reason.Code, 100)
	for _, tx := range txs[1:] {
		go func() { codes <- submit(t.Context(), "127.0.0.1", r.URL, tx) }()
	}
	for range excess {
		if code := <-codes; code != reason.RateLimited {
			t.Fatalf("a submission beyond the client's share got %v", code)
		}
	}
	go submit(t.Context(), "127.0.0.2", r.URL, txs[0])
	await(t, "another client's submission arrives too", func() bool { return len(arrived) == share+1 })

	behind := replicatest.Create(t, n.Policy, r.URL)
	if behind.Replica.Forwards != share/2 {
		t.Errorf("a replica behind this one forwards %d submissions, want %d", behind.Replica.Forwards, share/2)
	}
}

func testReplicaMemberKey(t *testing.T, n *devnettest.Net) {
	config := replicatest.Create(t, n.Policy, n.Nodes...)
	name := bootstrap.MemberKeys[ledger.KeyResponder]
	err := os.WriteFile(filepath.Join(config.Keys, name),
		need(os.ReadFile(bootstrap.MemberPath(n.Dir, "ca-a", bootstrap.NodeKeysDir+"/"+name))), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	testkit.Check(t, config.Check()) // It reads the key again.
	if _, err := member.Start(t.Context(), need(config.MemberConfig())); !strings.Contains(
		fmt.Sprint(err), "belongs to a member") {
		t.Errorf("a replica with a member's responder key: %v", err)
	}
}

func codeOf(err error) reason.Code {
	code, _ := reason.CodeOf(err)
	return code
}
