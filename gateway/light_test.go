package gateway_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/devnet/replicatest"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

var acmeCells = gateway.Rule{Vendors: []string{"acme-cells"}}

// A liar passes requests on to a node, and can change the answers.
type liar struct {
	url  string
	edit atomic.Pointer[func(path string, answer []byte) []byte]
}

func (l *liar) lie(edit func(path string, answer []byte) []byte) { l.edit.Store(&edit) }

func honest(_ string, answer []byte) []byte { return answer }

func newLiar(t *testing.T, node string) *liar {
	l := new(liar)
	l.lie(honest)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		req := testkit.Must(http.NewRequestWithContext(r.Context(), r.Method, node+r.URL.RequestURI(),
			bytes.NewReader(body)))
		req.Header = r.Header
		resp, err := http.DefaultTransport.RoundTrip(req)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		defer resp.Body.Close()
		answer, _ := io.ReadAll(resp.Body)
		w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
		w.Header().Set(wire.HeaderAttestation, resp.Header.Get(wire.HeaderAttestation))
		w.WriteHeader(resp.StatusCode)
		w.Write((*l.edit.Load())(strings.TrimPrefix(r.URL.Path, "/v1/main"), answer))
	}))
	t.Cleanup(proxy.Close)
	l.url = proxy.URL
	return l
}

// replace returns a lie that gives one answer to all requests for a path, or to all if that is "/".
func replace(target string, with []byte) func(string, []byte) []byte {
	return func(path string, answer []byte) []byte {
		if path == target || target == "/" {
			return with
		}
		return answer
	}
}

// fetch returns the node's answer to a request, which is a POST if it has a body.
func (h *history) fetch(path string, body any) []byte {
	req := testkit.Must(http.NewRequest(http.MethodGet, h.Nodes[0]+"/v1/main"+path, nil))
	if body != nil {
		req = testkit.Must(http.NewRequest(http.MethodPost, req.URL.String(),
			bytes.NewReader(testkit.Must(json.Marshal(body)))))
		req.Header.Set("Content-Type", "application/json")
	}
	resp := testkit.Must(http.DefaultClient.Do(req))
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		h.t.Fatalf("%s: %s", path, resp.Status)
	}
	return testkit.Must(io.ReadAll(resp.Body))
}

func (h *history) fetchDevice(der []byte) []byte {
	return h.fetch("/devices", wire.DeviceIDs{IDs: []string{fmt.Sprintf("%x", h.device(der).ID)}})
}

func (r *running) wantEventually(t *testing.T, der []byte, want string) {
	t.Helper()
	testkit.Eventually(t, "the answer is "+want, func() bool { return strings.HasPrefix(r.ask(der), want) })
}

func (r *running) awaitFailure(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, "it cannot follow the log", func() bool {
		return strings.Contains(r.monitor("/metrics"), "quorate_log_following 0")
	})
}

func TestLightRefusesForgedRecords(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	h := newHistory(t)
	good, goodOp := h.enrol("ACME-GOOD", false)
	sold, _ := h.enrol("ACME-SOLD", false)
	rekeyed, rekeyedOp := h.enrol("ACME-REKEYED", true)
	cut, cutOp := h.enrol("ACME-CUT", true)
	beforeRekey := h.fetchDevice(rekeyed.DER)
	h.rekey(rekeyed) // The quorum's bulk revocation covers only the new key.
	beforeSale := h.fetchDevice(sold.DER)
	h.transfer(sold.DER, "op-one", "op-two")
	h.bulkRevoke(cut.LogIndex, h.Governors(t)...)
	receipt := h.fetch("/receipts", wire.LogIndexes{LogIndexes: []uint64{good.LogIndex}})
	for name, c := range map[string]struct {
		lie         func(string, []byte) []byte
		der         []byte
		alone, want string // the answers without and with an honest node
	}{
		"another certificate's receipt": {replace("/receipts", receipt), sold.DER, "503 peer-lookup-failed",
			"403 peer-not-allowed"},
		"another device": {replace("/devices", h.fetchDevice(good.DER)), cutOp, "503 peer-lookup-failed",
			"403 peer-revoked"},
		"an ended activation": {replace("/devices", beforeSale), sold.DER, "403 peer-deactivated", "403"},
		"a hidden identity": {replace("/devices", beforeRekey), rekeyedOp, "503 peer-lookup-failed",
			"403 peer-revoked"},
		"no device": {replace("/devices", []byte(`{"devices":[{"certificates":[]}]}`)), goodOp,
			"503 peer-lookup-failed", "200"},
		"no certificate, unsigned": {replace("/certificates", []byte(`{"log_indexes":[null]}`)), goodOp,
			"403 peer-not-published", "200"},
		"no activation": {func(path string, answer []byte) []byte {
			return bytes.ReplaceAll(answer, []byte(`"activation":`), []byte(`"hidden":`))
		}, good.DER, "403 peer-not-allowed", "200"},
		"another name": {func(path string, answer []byte) []byte {
			return bytes.ReplaceAll(answer, fmt.Appendf(nil, "%x", "op-two"), fmt.Appendf(nil, "%x", "op-one"))
		}, sold.DER, "", "403 peer-not-allowed"},
		"no bulk revocation by the quorum": {replace("/records/m",
			testkit.Must(json.Marshal(wire.Records{Records: []wire.Record{
				{Key: "", Value: fmt.Sprintf("%x", ledger.Encode(record.Channel{MemberSet: []byte{}}))}}}))), cutOp,
			"503 stale", "403 peer-revoked"},
	} {
		t.Run(name, func(t *testing.T) {
			l, rule := newLiar(t, h.Nodes[0]), gateway.Rule{Holders: []string{"op-one"}}
			l.lie(c.lie)
			alone, both := start(t, h.config(rule, l.url)), start(t, h.config(rule, l.url, h.Nodes[0]))
			if c.alone == "503 stale" {
				alone.awaitFailure(t)
			} else {
				testkit.Check(t, alone.WaitReady(t.Context()))
			}
			if got := alone.ask(c.der); strings.HasPrefix(got, "200") {
				t.Fatalf("the gateway believed the lie: %s", got)
			}
			alone.wantEventually(t, c.der, c.alone)
			both.wantEventually(t, c.der, c.want)
		})
	}
}

// startPair runs two consortia from copies of one directory, as if the members had continued from a backup.
func startPair(t *testing.T) (pair [2]*history) {
	dirs := [2]string{filepath.Join(t.TempDir(), "q"), filepath.Join(t.TempDir(), "q")}
	testkit.Check(t, bootstrap.Create(dirs[0], testkit.Must(bootstrap.ReadGenesisFile("", 1)), time.Now()))
	testkit.Check(t, os.CopyFS(dirs[1], os.DirFS(dirs[0])))
	testkit.Check(t, filepath.WalkDir(dirs[1], func(name string, e fs.DirEntry, _ error) error {
		if e.IsDir() {
			return nil
		}
		return os.Chmod(name, 0o600)
	}))
	for i, dir := range dirs {
		members := testkit.Must(testkit.Must(devnet.Open(dir, bootstrap.QuietLog())).Start(context.Background(),
			"127.0.0.1:0"))
		t.Cleanup(func() { testkit.Check(t, member.StopAll(members)) })
		n := &devnettest.Net{
			Dir: dir, Policy: filepath.Join(dir, bootstrap.PolicyName), Nodes: []string{members[0].URL},
		}
		n.Client = testkit.Must(client.New(client.Config{
			Nodes:  n.Nodes,
			Policy: testkit.Must(input.ReadPolicy(n.Policy)),
		}))
		pair[i] = &history{Net: &operatorstest.Net{Net: n}, t: t}
	}
	return pair
}

func TestLightRefusesAReceiptOfALostEntry(t *testing.T) {
	t.Parallel()
	pair := startPair(t)
	lost, h := pair[0], pair[1]
	gone, heir := lost.Publish(t, "ACME-GONE"), h.Publish(t, "ACME-HEIR")
	if gone.LogIndex != heir.LogIndex {
		t.Fatalf("the certificates have the log indexes %d and %d", gone.LogIndex, heir.LogIndex)
	}
	h.Publish(t, "ACME-LATER")
	replayed := map[string][]byte{
		"/certificates": fmt.Appendf(nil, `{"log_indexes":[%d]}`, gone.LogIndex),
		"/devices":      lost.fetchDevice(gone.DER),
		"/receipts":     lost.fetch("/receipts", wire.LogIndexes{LogIndexes: []uint64{gone.LogIndex}}),
	}
	l := newLiar(t, h.Nodes[0])
	l.lie(func(path string, answer []byte) []byte {
		if lie := replayed[path]; lie != nil {
			return lie
		}
		return answer
	})
	alone, both := start(t, h.config(acmeCells, l.url)), start(t, h.config(acmeCells, l.url, h.Nodes[0]))
	h.await(alone)
	wantIn(t, alone.ask(gone.DER), "503 peer-lookup-failed")
	both.wantEventually(t, heir.DER, "200")
}

func TestLightLeavesASlowNode(t *testing.T) {
	t.Parallel()
	testtier.Soak(t)
	h := newHistory(t)
	d := h.Publish(t, "ACME-A")
	// This node pads its updates with empty DEFLATE blocks, and never ends them.
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/main/snapshot/") {
			return // An empty answer shows that it is alive.
		}
		w.Write(append(ledger.SnapshotHead(h.fetch("/epoch", nil)), 0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0))
		for tick := time.Tick(100 * time.Millisecond); r.Context().Err() == nil; <-tick {
			w.Write([]byte{0, 0, 0, 0xff, 0xff})
			w.(http.Flusher).Flush()
		}
	}))
	t.Cleanup(slow.Close)
	g := start(t, h.config(acmeCells, slow.URL, h.Nodes[0]))
	g.wantEventually(t, d.DER, "200")
	testkit.Eventually(t, "an update times out", func() bool {
		return strings.Contains(g.file("log"), "deadline exceeded")
	})
	revoke(t, h.Net, d)
	g.wantEventually(t, d.DER, "403 peer-revoked")
}

func TestLightKeepsItsSnapshot(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	h := newHistory(t)
	a, b := h.Publish(t, "ACME-A"), h.Publish(t, "ACME-B")
	l, old := newLiar(t, h.Nodes[0]), h.fetch("/snapshot", nil)
	cfg := h.config(acmeCells, l.url)
	g := start(t, cfg)
	g.wantEventually(t, a.DER, "200")

	// The gateway refuses a forged update, and continues with what it has.
	forge := func(path string, answer []byte) []byte {
		if strings.HasPrefix(path, "/snapshot") && len(answer) > 10 {
			answer[len(answer)-10]++
		}
		return answer
	}
	l.lie(forge)
	revoke(t, h.Net, b)
	g.awaitFailure(t)
	wantIn(t, g.ask(a.DER), "200")
	both := start(t, h.config(acmeCells, l.url, h.Nodes[0]))
	both.wantEventually(t, b.DER, "403 peer-revoked")
	both.stop()
	l.lie(honest)
	h.await(g)

	// After a restart, the gateway is not ready until a node has confirmed the snapshot.
	g.stop()
	l.lie(replace("/", nil))
	g = start(t, cfg)
	g.awaitFailure(t)
	wantIn(t, g.ask(a.DER), "503 stale")
	l.lie(honest)
	testkit.Check(t, g.WaitReady(t.Context()))
	g.ahead.Store(int64(2 * time.Hour))
	wantIn(t, g.ask(a.DER), "503 stale")

	// After a crash the saved snapshot may be missing or old. A node still cannot bring the revoked device back.
	g.stop()
	testkit.Check(t, os.Remove(filepath.Join(cfg.Dir, "state", "light", "snapshot")))
	l.lie(replace("/snapshot", old))
	g = start(t, cfg)
	g.awaitFailure(t)
	wantIn(t, g.ask(b.DER), "503 stale")
	l.lie(honest)
	g.wantEventually(t, b.DER, "403 peer-revoked")
}

func TestLightAdmitsACertificateThatIsNewerThanItsSnapshot(t *testing.T) {
	t.Parallel()
	h := newHistory(t)
	g := start(t, h.config(acmeCells, h.Nodes...))
	h.await(g)         // No entry has a status yet.
	for i := range 5 { // The gateway pauses after each update, so most of these are ahead of it.
		wantIn(t, g.ask(h.Publish(t, fmt.Sprint("ACME-", i)).DER), "200")
	}
}

func TestLightBoundsLookups(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	h := newHistory(t)
	known, newcomer := h.Publish(t, "ACME-KNOWN"), h.Publish(t, "ACME-NEW")
	l := newLiar(t, h.Nodes[0])
	g := start(t, h.config(acmeCells, l.url))
	g.wantEventually(t, known.DER, "200")

	// The node holds its answers back, so that one client's lookups pile up until it reaches its limit.
	var requests atomic.Int64
	release := make(chan struct{})
	open := sync.OnceFunc(func() { close(release) })
	defer open()
	l.lie(func(path string, answer []byte) []byte {
		if path == "/certificates" {
			requests.Add(1)
			<-release
		}
		return answer
	})
	const strangers = 1100
	var asking sync.WaitGroup
	var limited atomic.Bool
	var ders [][]byte
	for i := range strangers {
		ders = append(ders, selfIssue(fmt.Sprint("ACME-X", i), known.Key))
	}
	for _, der := range ders {
		asking.Go(func() {
			if got := g.askFrom("192.0.2.1", der); got == "503 peer-lookup-limit" {
				limited.Store(true)
			} else if strings.HasPrefix(got, "200") {
				t.Error("a stranger was admitted")
			}
		})
	}
	testkit.Eventually(t, "the client is at its limit", limited.Load)
	wantIn(t, g.askFrom("192.0.2.1", known.DER), "200")
	wantIn(t, g.askFrom("192.0.2.1", []byte("no certificate")), "403 peer-not-published")
	asking.Go(func() {
		got := g.askFrom("192.0.2.1, 192.0.2.2", newcomer.DER)
		if strings.Contains(got, "limit") && !strings.Contains(g.file("log"), "in use") {
			t.Errorf("another client's lookup gets %s", got)
		}
	})
	open()
	asking.Wait()
	g.wantEventually(t, newcomer.DER, "200")
	if n := requests.Load(); n > strangers/4 {
		t.Errorf("%d strangers caused %d requests", strangers, n)
	}
}

func TestLightTLSProxy(t *testing.T) {
	t.Parallel()
	h := newHistory(t)
	good, replayed, revoked := h.Publish(t, "ACME-GOOD"), h.Publish(t, "ACME-REPLAYED"), h.Publish(t, "ACME-REVOKED")
	cfg := h.config(acmeCells, h.Nodes...)
	cfg.TLS = installCertificate(t, cfg.Dir, good)
	cfg.TLSProxies = []gateway.TLSProxyConfig{
		{Listen: "127.0.0.1:0", Backend: startBackend(t).Addr().String(), ProxyProtocol: true},
	}
	g := start(t, cfg)
	h.await(g)
	connect := func(d devnettest.Device) *session {
		return g.connect(t, &tls.Config{Certificates: []tls.Certificate{pairOf(d)}})
	}
	g.wantEnded(connect(devnettest.Device{DER: replayed.DER, Key: good.Key}), "peer-handshake-failed")
	wantIn(t, g.monitor("/metrics"), "quorate_gateway_lookups_total 0\n")
	bystander, open := g.open(t, good), g.open(t, revoked)
	h.bulkRevoke(revoked.LogIndex, h.vendor...)
	g.wantEnded(open, "peer-revoked")
	g.wantEnded(connect(revoked), "peer-revoked")
	bystander.wantOpen()
	wantIn(t, g.monitor("/metrics"), "quorate_gateway_lookups_total 2\n")
}

func TestLightConfiguration(t *testing.T) {
	for want, change := range map[string]func(*gateway.Config){
		"strongswan": func(c *gateway.Config) {
			c.StrongSwan = &gateway.StrongSwanConfig{Socket: "s", Connections: []string{"c"}}
		},
		"hook": func(c *gateway.Config) { c.Hook = []string{"true"} },
		"files": func(c *gateway.Config) {
			c.Files = &gateway.FilesConfig{Bundle: "b", CAs: []gateway.CAConfig{{Chain: "c"}}}
		},
		"the format": func(c *gateway.Config) { c.ForwardAuth.Format = "envoy" },
	} {
		cfg := (&history{Net: &operatorstest.Net{Net: &devnettest.Net{Policy: "policy"}}, t: t}).config(acmeCells,
			"http://node.example")
		cfg.Operator = "op-one"
		change(cfg)
		wantIn(t, fmt.Sprint(cfg.Check()), "a light gateway")
		wantIn(t, fmt.Sprint(cfg.Check()), want)
		cfg.Light = false
		testkit.Check(t, cfg.Check())
	}
}

func TestSwitchToPostQuantum(t *testing.T) {
	t.Parallel()
	h := newHistory(t)
	d := h.Publish(t, "ACME-A")
	classical := h.Client.Trust().File().Format()
	testkit.Check(t, h.Client.UsePostQuantum(t.Context()))
	for _, light := range []bool{false, true} {
		l := newLiar(t, h.Nodes[0])
		cfg := h.config(acmeCells, l.url)
		cfg.Light, cfg.Policy = light, filepath.Join(cfg.Dir, "policy")
		testkit.Check(t, durable.WriteFile(cfg.Policy, classical, 0o600))
		g := start(t, cfg)
		g.wantEventually(t, d.DER, "200")
		g.stop()
		testkit.Check(t, durable.WriteFile(cfg.Policy, h.Client.Trust().File().Format(), 0o600))
		l.lie(replace("/", nil))
		g = start(t, cfg)
		wantIn(t, g.ask(d.DER), "503 stale")
		wantIn(t, g.monitor("/metrics"), "quorate_gateway_view_entries 0\n")
		l.lie(honest)
		g.wantEventually(t, d.DER, "200")

		// The records that it has verified under the new policy survive a restart.
		g.stop()
		l.lie(replace("/", nil))
		if strings.Contains(start(t, cfg).monitor("/metrics"), "quorate_gateway_view_entries 0\n") {
			t.Errorf("the gateway (light: %v) has lost its view", light)
		}
	}
}

func TestLightFollowsAReplica(t *testing.T) {
	t.Parallel()
	h := newHistory(t)
	d, op := h.enrol("ACME-A", false)
	config := replicatest.Create(t, h.Policy, h.Nodes...)
	replica := testkit.Must(member.Start(t.Context(), testkit.Must(config.MemberConfig())))
	t.Cleanup(func() { testkit.Check(t, replica.Stop()) })
	g := start(t, h.config(gateway.Rule{Holders: []string{"op-one"}}, replica.URL))
	g.wantEventually(t, op, "200")
	g.wantEventually(t, selfIssue("ACME-B", d.Key), "403 peer-not-published")
	h.bulkRevoke(d.LogIndex, h.vendor...)
	g.wantEventually(t, op, "403 peer-revoked")
}

func TestChangeOfModeForgetsTheOlderState(t *testing.T) {
	t.Parallel()
	h := newHistory(t)
	d, l := h.Publish(t, "ACME-A"), newLiar(t, h.Nodes[0])
	light := h.config(acmeCells, l.url)
	full := new(*light)
	full.Light = false
	g := start(t, full)
	g.wantEventually(t, d.DER, "200")
	g.stop()
	revoke(t, h.Net, d)
	g = start(t, light)
	g.wantEventually(t, d.DER, "403 peer-revoked")
	g.stop()
	l.lie(replace("/", nil))
	wantIn(t, start(t, full).ask(d.DER), "503 stale")
}
