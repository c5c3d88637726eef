package installation_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/member"
)

// start runs a folder until the test ends, and waits until it is ready.
func start(
	t *testing.T, dir string, edits ...func(*installation.Config),
) (*installation.Config, *installation.Installation) {
	t.Helper()
	cfg := testkit.Must(installation.ReadConfig(filepath.Join(dir, installation.ConfigName)))
	for _, edit := range edits {
		edit(cfg)
	}
	testkit.Check(t, cfg.CheckFiles())
	running := testkit.Must(installation.Start(t.Context(), cfg, t.Output()))
	t.Cleanup(func() { testkit.Check(t, running.Stop()) })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	testkit.Check(t, running.WaitReady(ctx))
	return cfg, running
}

// expectPage checks that a URL answers with status 200 and all the texts.
func expectPage(t *testing.T, url string, texts ...string) {
	t.Helper()
	resp := testkit.Must(http.Get(url))
	defer resp.Body.Close()
	body := string(testkit.Must(io.ReadAll(resp.Body)))
	for _, text := range texts {
		if resp.StatusCode != http.StatusOK || !strings.Contains(body, text) {
			t.Errorf("%s: got %s, want %q in:\n%.2000s", url, resp.Status, text, body)
		}
	}
}

// TestStart runs a folder that has been moved and has lost offline/, twice.
func TestStart(t *testing.T) {
	created := testkit.Must(installation.Create(t.Context(), corp(t)))
	dir := filepath.Join(t.TempDir(), "moved")
	testkit.Check(t, os.Rename(created.Dir, dir))
	offline := filepath.Join(dir, installation.OfflineDir)
	const want = "admin.json admin.key admin.pub governance.key governance.pub root.crl root.key"
	if got := namesIn(offline); got != want {
		t.Errorf("offline/ has %s", got)
	}
	testkit.Check(t, os.RemoveAll(offline))
	before := outsideState(dir)
	for range 2 {
		cfg, running := start(t, dir)
		expectPage(t, "http://"+cfg.Monitor+"/readyz", `"node":"ok"`, `"database":"ok"`, `"login":"ok"`)
		expectPage(t, "http://"+cfg.Monitor+"/metrics", "quorate_final_height", "quorate_service_ca_signatures_total")
		expectPage(t, cfg.NodeURL+"/", "corp.example")
		rebound := testkit.Must(http.NewRequest(http.MethodGet, cfg.NodeURL+"/", nil))
		rebound.Host = "evil.example:8440"
		resp := testkit.Must(http.DefaultClient.Do(rebound))
		if resp.Body.Close(); resp.StatusCode != http.StatusNotFound {
			t.Errorf("a request for another host got %s", resp.Status)
		}
		testkit.Check(t, running.Stop())
	}
	if after := outsideState(dir); !slices.Equal(before, after) {
		t.Errorf("the daemon wrote outside state/: %q became %q", before, after)
	}
}

// TestFirstCredentialIsLimited checks the credential whose secret quorate init prints. It grants one name, which is not
// the service's own, to two clients within 30 days.
func TestFirstCredentialIsLimited(t *testing.T) {
	cfg := corp(t)
	cfg.Host = "www.corp.example" // With any other host, the credential grants this name.
	credential := testkit.Must(installation.Create(t.Context(), cfg)).Credential
	want := enroll.CredentialSettings{
		Label:   credential.Label,
		Policy:  enroll.Rules(enroll.Allow, "app.corp.example"),
		Uses:    2,
		Expires: credential.Expires,
	}
	if !reflect.DeepEqual(credential.CredentialSettings, want) {
		t.Errorf("got the settings %+v, want %+v", credential.CredentialSettings, want)
	}
	if lifetime := credential.Expires.Sub(credential.Created); lifetime.Round(time.Hour) != 30*24*time.Hour {
		t.Errorf("the secret is valid for %v, want 30 days", lifetime)
	}
}

// TestOpenedNode checks that the service works with a node that demands TLS and a PROXY header, and that allows one
// client one request a second.
func TestOpenedNode(t *testing.T) {
	created := testkit.Must(installation.Create(t.Context(), corp(t)))
	key := testkit.Must(ca.GenerateKey(profile.P256, rand.Reader))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der := testkit.Must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	testkit.Check(t, ca.WriteKey(filepath.Join(created.Dir, "node.key"), key))
	testkit.Check(t, ca.WriteCertificate(filepath.Join(created.Dir, "node.pem"), der))
	node := created.File.Node
	node.Listen = fmt.Sprint(":", created.Port)
	node.TLS = &daemon.TLSFiles{Certificate: "node.pem", Key: "node.key"}
	node.TrustedProxies = map[string]string{"127.0.0.1": daemon.ProxyProtocol}
	node.Limits = daemon.Limits{ClientRate: 1, ClientConnections: 1}
	testkit.Check(t, created.File.Write(filepath.Join(created.Dir, installation.ConfigName)))

	cfg, _ := start(t, created.Dir)
	if want := fmt.Sprint("https://localhost:", created.Port); cfg.NodeURL != want {
		t.Errorf("the node's URL is %s, want %s", cfg.NodeURL, want)
	}
	issuer := testkit.Must(input.ReadChain(cfg.Path(cfg.Service.CA.Chain)))[0]
	request := testkit.Must(ocsp.CreateRequest(&x509.Certificate{SerialNumber: big.NewInt(7)}, issuer, nil))
	for i := range 50 {
		resp := testkit.Must(http.Post(cfg.Service.HTTP.URL+"/ocsp", "application/ocsp-request",
			bytes.NewReader(request)))
		answer, err := ocsp.ParseResponse(testkit.Must(io.ReadAll(resp.Body)), issuer)
		if resp.Body.Close(); err != nil || answer.Status != ocsp.Unknown {
			t.Fatalf("OCSP request %d: got %v and %v, want the status unknown", i, answer, err)
		}
	}
}

func TestVendorHasOnlyANode(t *testing.T) {
	vendor := corp(t)
	vendor.Vendor = true
	testkit.Must(installation.Create(t.Context(), vendor))
	cfg, running := start(t, vendor.Dir)
	if running.Service != nil || namesIn(vendor.Dir) != "offline quorate.json state" {
		t.Errorf("got a service, or the files %s", namesIn(vendor.Dir))
	}
	expectPage(t, "http://"+cfg.Monitor+"/readyz", `"member": "corp"`)
	_, err := installation.ReadService(filepath.Join(vendor.Dir, installation.ConfigName))
	if err == nil || !strings.Contains(err.Error(), "has only a node") {
		t.Errorf("ReadService: got %v", err)
	}
}

// TestServiceOutlivesItsNode starts a service whose node cannot start, for a different cause each time.
func TestServiceOutlivesItsNode(t *testing.T) {
	created := testkit.Must(installation.Create(t.Context(), corp(t)))
	config := filepath.Join(created.Dir, installation.ConfigName)
	cfg, running := start(t, created.Dir)
	issuer := testkit.Must(input.ReadChain(cfg.Path(installation.ChainFile)))[0]
	crl := cfg.Service.HTTP.URL + ca.CRLPath(issuer) + "/all.crl"
	testkit.Check(t, running.Stop())

	hide := func(path string) func() error {
		testkit.Check(t, os.Rename(cfg.Path(path), cfg.Path("hidden")))
		return func() error {
			return errors.Join(os.RemoveAll(cfg.Path(path)), os.Rename(cfg.Path("hidden"), cfg.Path(path)))
		}
	}
	for _, test := range []struct {
		spoil func(string) (repair func() error)
		what  string
	}{
		{hide, installation.NodeKeysDir},
		{hide, installation.NodeDataDir},
	} {
		repair := test.spoil(test.what)
		spoilt := testkit.Must(installation.ReadToRun(config))
		running := testkit.Must(installation.Start(t.Context(), spoilt, t.Output()))
		if _, err := running.Node(t.Context()); err == nil {
			t.Errorf("%s: the node has started", test.what)
		}
		for _, url := range []string{crl, cfg.Service.HTTP.URL + "/readyz/node"} {
			testkit.Eventually(t, test.what+": "+url, func() bool {
				resp := testkit.Must(http.Get(url))
				defer resp.Body.Close()
				body := testkit.Must(io.ReadAll(resp.Body))
				_, err := x509.ParseRevocationList(body)
				return err == nil || bytes.Contains(body, []byte("the node has stopped"))
			})
		}
		testkit.Check(t, errors.Join(running.Stop(), repair()))
	}
	start(t, created.Dir)
}

// TestNodeWaitsForItsPort starts a service while a port of its node is busy, and then frees the port.
func TestNodeWaitsForItsPort(t *testing.T) {
	created := testkit.Must(installation.Create(t.Context(), corp(t)))
	cfg := testkit.Must(installation.ReadToRun(filepath.Join(created.Dir, installation.ConfigName)))
	for _, address := range []string{cfg.Node.Listen, cfg.Node.ListenPeers} {
		taken := testkit.Must(net.Listen("tcp", address))
		running := testkit.Must(installation.Start(t.Context(), cfg, t.Output()))
		testkit.Eventually(t, "the probe names the cause", func() bool {
			resp := testkit.Must(http.Get(cfg.Service.HTTP.URL + "/readyz/node"))
			defer resp.Body.Close()
			return bytes.Contains(testkit.Must(io.ReadAll(resp.Body)), []byte("waits for its port"))
		})
		testkit.Check(t, taken.Close())
		_, err := running.Node(t.Context())
		testkit.Check(t, err)
		testkit.Check(t, running.WaitReady(t.Context()))
		testkit.Check(t, running.Stop())
	}
}

// TestServiceInheritsTheNodesURLs starts a service for the first time, beside a node that cannot start. So only the
// node's data has the other member's URL.
func TestServiceInheritsTheNodesURLs(t *testing.T) {
	var asked atomic.Bool
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Store(true)
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer other.Close()
	created := testkit.Must(installation.Create(t.Context(), corp(t)))
	cfg := testkit.Must(installation.ReadToRun(filepath.Join(created.Dir, installation.ConfigName)))
	cfg.Service.Outbound = outbound.Loopback()
	stored := ledger.EncodeAnnouncements([]ledger.Announcement{
		{Member: "partner", Address: "partner.example:8441", URL: other.URL, Time: 1, Signature: make([]byte, 64)},
	})
	testkit.Check(t, os.WriteFile(filepath.Join(cfg.Node.Data, layout.Addresses), stored, 0o600))
	defer testkit.Must(net.Listen("tcp", cfg.Node.Listen)).Close()

	running := testkit.Must(installation.Start(t.Context(), cfg, t.Output()))
	defer func() { testkit.Check(t, running.Stop()) }()
	testkit.Eventually(t, "a request to the announced node", asked.Load)
}

// TestFailedStart checks that a start that fails at one port releases the others, and the node's data.
func TestFailedStart(t *testing.T) {
	created := testkit.Must(installation.Create(t.Context(), corp(t)))
	f := created.File
	for _, address := range []string{f.Monitor, f.HTTP.Listen} {
		l := testkit.Must(net.Listen("tcp", address))
		cfg := testkit.Must(installation.ReadConfig(filepath.Join(created.Dir, installation.ConfigName)))
		_, err := installation.Start(t.Context(), cfg, t.Output())
		if l.Close(); err == nil || !strings.Contains(err.Error(), address) {
			t.Fatalf("with %s taken: got %v", address, err)
		}
	}
	start(t, created.Dir)
}

// TestNodeSettings checks which settings of a file apply to its node.
func TestNodeSettings(t *testing.T) {
	vendor := corp(t)
	vendor.Vendor = true
	testkit.Must(installation.Create(t.Context(), vendor))
	path := filepath.Join(vendor.Dir, installation.ConfigName)
	original := string(testkit.Must(os.ReadFile(path)))
	const service, limit = `"organisation": {"name": "corp"},`, `"limits": {"client_rate": 7},`
	for _, test := range []struct{ top, node, want string }{
		{"", "", "warn 0"},
		{`"log": "debug",` + limit, "", "debug 7"},
		{limit, `"limits": {"client_rate": 9},`, "warn 9"},
		{service + `"log": "debug",` + limit, "", "debug 0"},
		{"", `"monitor": "127.0.0.1:1",`, "move them to the top"},
		{`"colour": 1,`, "", `unknown field "colour"`},
		{service, `"colour": 1,`, `node: json: unknown field "colour"`},
	} {
		text := strings.Replace("{"+test.top+original[1:], `"node": {`, `"node": {`+test.node, 1)
		testkit.Check(t, os.WriteFile(path, []byte(text), 0o600))
		node, err := member.ReadConfig(path)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(node.Log, " ", node.Limits.ClientRate)
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%v: got %s", test, got)
		}
	}
}
