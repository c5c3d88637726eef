package gateway_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/reason"
)

// running is a gateway with a log in a file, and a clock that can be put forward.
type running struct {
	*gateway.Gateway
	dir   string
	ahead atomic.Int64
	stop  func()
}

func start(t *testing.T, cfg *gateway.Config) *running {
	t.Helper()
	r := &running{dir: cfg.Dir}
	log := testkit.Must(os.Create(filepath.Join(cfg.Dir, "log")))
	r.Gateway = testkit.Must(gateway.Start(cfg, daemon.Options{
		Log: slog.New(slog.NewTextHandler(io.MultiWriter(log, t.Output()), nil)),
		Now: func() time.Time { return time.Now().Add(time.Duration(r.ahead.Load())) },
	}))
	r.stop = sync.OnceFunc(func() {
		if err := r.Stop(); err != nil {
			t.Error(err)
		}
		log.Close()
	})
	t.Cleanup(r.stop)
	return r
}

// file returns the content of a file in the gateway's directory, or "".
func (r *running) file(name string) string {
	data, _ := os.ReadFile(filepath.Join(r.dir, name))
	return string(data)
}

// ask returns forward auth's status and headers in one line.
func (r *running) ask(der []byte) string { return r.askFrom("", der) }

// askFrom is like ask, with a value for X-Forwarded-For.
func (r *running) askFrom(addresses string, der []byte) string {
	req := testkit.Must(http.NewRequest(http.MethodGet, "http://"+r.ForwardAuthAddr.String(), nil))
	req.Header.Set(gateway.HeaderCertificate, base64.StdEncoding.EncodeToString(der))
	req.Header.Set("X-Forwarded-For", addresses)
	resp := testkit.Must(http.DefaultClient.Do(req))
	resp.Body.Close()
	fields := []string{resp.Status[:3]}
	for _, name := range []string{gateway.HeaderReason, gateway.HeaderDID, gateway.HeaderVendor, gateway.HeaderSerial} {
		fields = append(fields, resp.Header.Values(name)...)
	}
	return strings.Join(fields, " ")
}

func (r *running) monitor(path string) string {
	resp := testkit.Must(http.Get("http://" + r.MonitorAddr.String() + path))
	defer resp.Body.Close()
	return resp.Status[:3] + " " + string(testkit.Must(io.ReadAll(resp.Body)))
}

func revoke(t *testing.T, n *operatorstest.Net, d devnettest.Device) {
	n.Operate(t, ledger.OpStatus, ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeCertificate,
		Target: ledger.Sum(testkit.Must(ca.SPKI(d.Key.Public()))), LogIndex: &d.LogIndex}, n.Admins(t, "acme-cells")...)
}

func wantIn(t *testing.T, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Fatalf("%q is not in:\n%s", want, text)
	}
}

func TestForwardAuthAndHook(t *testing.T) {
	n := &operatorstest.Net{Net: devnettest.Start(t, 1)}
	old, a, b := n.Publish(t, "ACME-OLD"), n.Publish(t, "ACME-A"), n.Publish(t, "ACME-B")
	revoke(t, n, old)
	cfg := &gateway.Config{
		Settings:    daemon.Settings{Dir: t.TempDir(), Monitor: "127.0.0.1:0"},
		Nodes:       n.Nodes,
		Policy:      n.Policy,
		State:       "state",
		MaxAge:      "1h",
		Rules:       gateway.Rules{{Vendors: []string{"acme-cells"}}},
		ForwardAuth: &gateway.ForwardAuthConfig{Listen: "127.0.0.1:0", Format: "caddy"},
		Hook:        []string{"false"},
	}
	g := start(t, cfg)
	testkit.Eventually(t, "it is healthy", func() bool { return strings.HasPrefix(g.monitor("/readyz"), "200") })
	wantIn(t, g.ask(a.DER), "200 did:quorate:quorate.example:device:acme-cells:ACME-A acme-cells ACME-A")
	testkit.Eventually(t, "it has its own trust policy", func() bool { return g.file("state/renewed-policy") != "" })
	wantIn(t, g.monitor("/metrics"),
		`quorate_expiry_timestamp_seconds{kind="trust_policy",name="main",renewal="automatic"}`)
	wantIn(t, g.ask(old.DER), "403 peer-revoked")
	wantIn(t, g.ask(nil), "403 peer-no-certificate")
	forged := bytes.Clone(a.DER)
	forged[len(forged)-1]++
	wantIn(t, g.ask(forged), "403 peer-not-published")

	revoke(t, n, a)
	testkit.Eventually(t, "the device is refused", func() bool { return g.ask(a.DER) == "403 peer-revoked" })
	wantIn(t, g.file("log"), "device:acme-cells:ACME-A")
	wantIn(t, g.monitor("/metrics"), `quorate_gateway_refused_total{part="forward_auth",reason="peer-revoked"} 2`)
	testkit.Eventually(t, "the hook fails", func() bool {
		return strings.Contains(g.monitor("/readyz"), "running false")
	})

	// Without a node, the gateway works from its view. The repaired hook gets the notice that it missed.
	g.stop()
	dead := httptest.NewServer(http.NotFoundHandler())
	defer dead.Close()
	cfg.Nodes, cfg.Hook = []string{dead.URL}, []string{"sh", "-c", "cat >> notices"}
	g = start(t, cfg)
	wantIn(t, g.ask(a.DER), "403 peer-revoked")
	wantIn(t, g.ask(b.DER), "200")
	testkit.Eventually(t, "the hook has run", func() bool { return g.file("notices") != "" })
	wantIn(t, g.file("notices"), `"serial":"ACME-A","reason":"peer-revoked"}`)
	if notices := g.file("notices"); strings.Count(notices, "\n") != 1 {
		t.Errorf("the hook received more than one notice:\n%s", notices)
	}
	testkit.Eventually(t, "it reports that it cannot follow the log", func() bool {
		return strings.Contains(g.monitor("/metrics"), "quorate_log_following 0") &&
			strings.Contains(g.file("log"), "cannot follow the log")
	})
	wantIn(t, g.monitor("/readyz/view"), "200 ")

	// With a view that is five minutes old, it is not ready, but it is alive and decides until max_age.
	g.ahead.Store(int64(5 * time.Minute))
	testkit.Eventually(t, "it is not ready", func() bool {
		return strings.HasPrefix(g.monitor("/readyz/view"), "503 ")
	})
	wantIn(t, g.monitor("/healthz"), "200 ")
	wantIn(t, g.monitor("/readyz/decisions"), "200 ")
	wantIn(t, g.ask(b.DER), "200")
	g.ahead.Store(int64(2 * time.Hour))
	wantIn(t, g.ask(b.DER), "503 stale")
	testkit.Eventually(t, "a balancer drops it", func() bool {
		return strings.HasPrefix(g.monitor("/readyz/decisions"), "503 ")
	})
}

func writePEM(t *testing.T, certs ...*x509.Certificate) string {
	var data []byte
	for _, c := range certs {
		data = append(data, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	name := filepath.Join(t.TempDir(), "chain.pem")
	if err := os.WriteFile(name, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestFiles(t *testing.T) {
	testtier.Slow(t)
	n := operatorstest.Start(t, 1)
	device, issuer := n.Deliver(t, "ACME-A", n.OpOne), n.OpOne.Env.Issuer
	identity := testkit.Must(x509.ParseCertificate(device.DER))
	cert := testkit.Must(issuer.Issue(t.Context(), enroll.Request{
		ID:        "test",
		Evidence:  []byte("test"),
		PublicKey: testkit.Must(ca.GenerateKey(profile.P256, rand.Reader)).Public(),
		Client:    testkit.Must(issuer.Authenticate(t.Context(), identity)),
	})).Certificate

	// The gateway fetches CRLs through a server that can replay the first ones, or serve another CA's.
	var mode atomic.Value
	var first sync.Map
	mode.Store("current")
	crls := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		source := n.OpOne
		if mode.Load() == "foreign" {
			source = n.OpTwo
		}
		resp := testkit.Must(http.Get(source.Config.HTTP.URL + ca.CRLPath(source.Env.Issuer.Chain()[0]) + "/" +
			path.Base(r.URL.Path)))
		defer resp.Body.Close()
		body := testkit.Must(io.ReadAll(resp.Body))
		if old, _ := first.LoadOrStore(r.URL.Path, body); mode.Load() == "replay" {
			body = old.([]byte)
		}
		w.WriteHeader(resp.StatusCode)
		w.Write(body)
	}))
	t.Cleanup(crls.Close)
	own := gateway.CAConfig{Chain: writePEM(t, issuer.Chain()...), CRLURL: crls.URL}
	files := &gateway.FilesConfig{CAs: []gateway.CAConfig{own}, Bundle: "out/ca.pem", CRLs: "out/crl.pem",
		Reload: []string{"cp", "out/crl.pem", "loaded.pem"}, ReloadInterval: "1h"}
	cfg := &gateway.Config{Settings: daemon.Settings{Dir: t.TempDir(), Monitor: "127.0.0.1:0"},
		Nodes: n.Nodes, Policy: n.Policy, State: "state", Operator: "op-one", Files: files}
	g := start(t, cfg)
	healthy := func() bool { return strings.HasPrefix(g.monitor("/readyz"), "200") }
	listed := func() bool {
		for block, rest := pem.Decode([]byte(g.file("loaded.pem"))); block != nil; block, rest = pem.Decode(rest) {
			for _, e := range testkit.Must(x509.ParseRevocationList(block.Bytes)).RevokedCertificateEntries {
				if e.SerialNumber.Cmp(cert.SerialNumber) == 0 {
					return true
				}
			}
		}
		return false
	}
	testkit.Eventually(t, "it is healthy", healthy)
	if g.file("out/ca.pem") != string(testkit.Must(os.ReadFile(own.Chain))) || strings.Contains(g.file("log"), "WARN") {
		t.Error("the bundle is not the operator's chain, or there is a warning")
	}
	revoke(t, n, device)
	testkit.Eventually(t, "the gateway has written new CRLs", func() bool {
		return g.file("out/crl.pem") != g.file("loaded.pem")
	})
	if listed() {
		t.Error("the gateway reloaded twice within reload_interval")
	}
	g.ahead.Store(int64(time.Hour))
	testkit.Eventually(t, "the loaded CRLs list the certificate", listed)

	restart := func() { g.stop(); g = start(t, cfg) }
	mode.Store("replay")
	restart()
	if testkit.Eventually(t, "it is healthy", healthy); !listed() {
		t.Error("an older CRL replaced a newer one")
	}
	mode.Store("foreign")
	restart()
	testkit.Eventually(t, "another CA's CRL is refused", func() bool {
		return strings.Contains(g.monitor("/readyz"), "fetching the CRL")
	})

	g.stop()
	files.CRLs, files.CAs = "", []gateway.CAConfig{own, {Chain: writePEM(t, n.OpTwo.Env.Issuer.Chain()...)}}
	restart()
	testkit.Eventually(t, "it is healthy", healthy)
	wantIn(t, g.file("log"), `trusted for every name, including yours" organisation=op-two`)

	g.stop()
	files.CAs[1].Chain = writePEM(t, issuer.Chain()[1])
	restart()
	testkit.Eventually(t, "an unregistered CA is refused", func() bool {
		return strings.Contains(g.monitor("/readyz"), "trust-store-unregistered")
	})

	g.stop()
	files.CAs[1].Chain = writePEM(t, identity)
	_, err := gateway.Start(cfg, daemon.Options{})
	if code, _ := reason.CodeOf(err); code != reason.TrustStoreNotCA {
		t.Errorf("with a self-issued certificate as a CA: %v", err)
	}
}
