package daemon

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// start runs a daemon with a monitor and one listener, and returns that listener's address.
func start(t *testing.T, s Settings, handler http.HandlerFunc) (*Daemon, string) {
	t.Helper()
	s.Monitor = "127.0.0.1:0"
	d := testkit.Must(New(s, Options{Log: slog.New(slog.NewTextHandler(t.Output(), nil))}))
	t.Cleanup(func() { d.Stop() })
	address := testkit.Must(d.Listen(Listener{
		Name: "public", Address: "127.0.0.1:0", Probes: true, TLS: d.TLSConfig(),
	}, handler))
	d.Start()
	return d, address.String()
}

// echoClient answers with the client's IP address.
func echoClient(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, addressOf(r.RemoteAddr)) }

func dialerFrom(ip string) *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
}

// get sends a request from a loopback address, on a connection of its own. The header is a list of names and values. It
// returns the status, any Retry-After and the body, or else the error.
func get(from, url string, header ...string) string {
	r := testkit.Must(http.NewRequest("GET", url, nil))
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	transport := &http.Transport{DialContext: dialerFrom(from).DialContext, DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return "error: " + err.Error()
	}
	defer resp.Body.Close()
	status := fmt.Sprint(resp.StatusCode)
	if after := resp.Header.Get("Retry-After"); after != "" {
		status += " after " + after
	}
	return status + " " + string(testkit.Must(io.ReadAll(resp.Body)))
}

func scrape(d *Daemon) string { return get("127.0.0.1", "http://"+d.MonitorAddr.String()+"/metrics") }

func wantIn(t *testing.T, got string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in:\n%s", want, got)
		}
	}
}

type testConfig struct {
	Settings
	Name string `json:"name"`
}

func (c *testConfig) Check() error {
	if c.Name == "" {
		return errors.New("name is missing")
	}
	return nil
}

func TestReadConfig(t *testing.T) {
	path := filepath.Join(t.TempDir(), "daemon.json")
	for text, want := range map[string]string{
		`{}`:                                       "name is missing",
		`{"nome": "x"}`:                            `unknown field "nome"`,
		`{"log": "warn", "LOG": "info"}`:           "appears twice",
		`{"log": "loud"}`:                          `log: unknown level "loud"`,
		`{"log_format": "xml"}`:                    `log_format: unknown format "xml"`,
		`{"monitor": "localhost"}`:                 "monitor: address localhost: missing port",
		`{"tls": {"key": "k"}}`:                    "tls: certificate and key are required",
		`{"trusted_proxies": {"lb": "forwarded"}}`: `"lb" is neither an IP address`,
		`{"trusted_proxies": {"::1": "yes"}}`:      `unknown method "yes"`,
		`{"limits": {"client_rate": -2}}`:          "limits: -2 is not a limit",
		`{"limits": {"exempt": ["10/8"]}}`:         `limits: exempt: "10/8"`,
		`{"trusted_proxies": {"10.0.0.1/8": "forwarded", "10.0.0.2/8": "proxy-protocol"}}`: "10.0.0.0/8 appears twice",
	} {
		os.WriteFile(path, []byte(text), 0o600)
		wantIn(t, fmt.Sprint(ReadConfig(path, new(testConfig))), path, want)
	}

	os.WriteFile(path, []byte(`{"name": "x", "log": "warn", "log_format": "json"}`), 0o600)
	var c testConfig
	if err := ReadConfig(path, &c); err != nil || c.Path("daemon.json") != path {
		t.Fatalf("got the error %v and the directory %q", err, c.Dir)
	}
	var out bytes.Buffer
	c.Logger(&out).Info("hidden")
	c.Logger(&out).Warn("shown")
	var line struct{ Msg string }
	if err := json.Unmarshal(out.Bytes(), &line); err != nil || line.Msg != "shown" {
		t.Errorf("the log is %q", &out)
	}
}

func TestProbesAndMetrics(t *testing.T) {
	d, address := start(t, Settings{}, http.NotFound)
	var pings atomic.Int32
	d.Check("database", func(context.Context) error { pings.Add(1); return errors.New("it is down") })
	d.Check("crl", func(context.Context) error { return nil })
	d.Needs("acme", "database")
	same := Settings{Monitor: d.MonitorAddr.String()}

	wantIn(t, get("127.0.0.1", "http://"+address+"/readyz/crl"), `200 {"ready":true,"checks":{"crl":"ok"}}`)
	if pings.Load() != 0 {
		t.Error("the probe of one check ran another")
	}
	for _, at := range []string{address, d.MonitorAddr.String()} {
		for path, want := range map[string]string{
			"/healthz":     "200 ok",
			"/readyz":      `503 {"ready":false,"checks":{"crl":"ok","database":"it is down"}}`,
			"/readyz/acme": `503 {"ready":false,"checks":{"database":"it is down"}}`,
			"/readyz/est":  "404 ",
		} {
			wantIn(t, get("127.0.0.1", "http://"+at+path), want)
		}
	}
	wantIn(t, fmt.Sprint(same.Probe(t.Context())), "not ready: ", "it is down")
	wantIn(t, get("127.0.0.1", "http://"+address+"/metrics"), "404 ")
	wantIn(t, scrape(d), `quorate_ready{check="crl"} 1`, `quorate_ready{check="database"} 0`, "process_open_fds",
		"go_goroutines",
		`quorate_http_requests_total{code="404",listener="public"} 1`,
		`quorate_http_request_duration_seconds_count{listener="public"} 1`)
}

// TestStop checks that a request in progress finishes before the work ends, and the work before the resources close.
func TestStop(t *testing.T) {
	events, finish := make(chan string, 4), make(chan struct{})
	d, address := start(t, Settings{}, func(w http.ResponseWriter, _ *http.Request) {
		events <- "began"
		<-finish
		events <- "request"
	})
	d.Go(func(ctx context.Context) { <-ctx.Done(); events <- "work" })
	d.OnClose(func() error { events <- "close"; return io.ErrClosedPipe })
	answer, stopped := make(chan string), make(chan error)
	go func() { answer <- get("127.0.0.1", "http://"+address) }()
	<-events
	d.Fail(io.ErrShortWrite)
	go func() { stopped <- d.Wait(t.Context()) }()

	testkit.Eventually(t, "the listener is closed", func() bool {
		return strings.HasPrefix(get("127.0.0.1", "http://"+address+"/healthz"), "error")
	})
	wantIn(t, get("127.0.0.1", "http://"+d.MonitorAddr.String()+"/readyz"), "503 ", "stopping")
	close(finish)
	wantIn(t, <-answer, "200 ")
	if err := <-stopped; !errors.Is(err, io.ErrShortWrite) || !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("Wait returned %v", err)
	}
	wantIn(t, fmt.Sprintln(<-events, <-events, <-events), "request work close")
	wantIn(t, scrape(d), "error")
}

// newPair returns a self-signed certificate and its key in PEM.
func newPair(serial int64) (certificate, key []byte) {
	k := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotAfter: time.Unix(serial, 0)}
	return pem.EncodeToMemory(&pem.Block{
			Type:  "CERTIFICATE",
			Bytes: testkit.Must(x509.CreateCertificate(rand.Reader, template, template, k.Public(), k)),
		}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: testkit.Must(x509.MarshalPKCS8PrivateKey(k))})
}

// withTLS adds a new certificate, with the serial number 1, to the settings.
func withTLS(t *testing.T, s Settings) Settings {
	s.Dir, s.TLS = t.TempDir(), &TLSFiles{"tls.pem", "tls.key"}
	certificate, key := newPair(1)
	os.WriteFile(s.Path("tls.pem"), certificate, 0o600)
	os.WriteFile(s.Path("tls.key"), key, 0o600)
	return s
}

func TestCheckFiles(t *testing.T) {
	s := withTLS(t, Settings{})
	if err := s.CheckFiles(); err != nil {
		t.Fatal(err)
	}
	_, key := newPair(2)
	os.WriteFile(s.Path("tls.key"), key, 0o600)
	wantIn(t, fmt.Sprint(s.CheckFiles()), "is not the key of")
}

func TestCertificateReloads(t *testing.T) {
	s := withTLS(t, Settings{})
	d, address := start(t, s, echoClient)
	presented := func() int64 {
		c := testkit.Must(tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true}))
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
	}
	certificate, key := newPair(2)
	os.WriteFile(s.Path("tls.pem"), certificate, 0o600)
	_, err := New(s, Options{})
	wantIn(t, fmt.Sprint(err), "tls.key is not the key of")
	if presented() != 1 {
		t.Error("the daemon presents a certificate whose key it does not have")
	}
	os.WriteFile(s.Path("tls.key"), key, 0o600)
	testkit.Eventually(t, "the new certificate is in use", func() bool { return presented() == 2 })
	wantIn(t, scrape(d), `quorate_expiry_timestamp_seconds{kind="tls_certificate",name="",renewal="manual"} 2`+"\n")
}
