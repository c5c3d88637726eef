package integration

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

func TestService(t *testing.T) {
	n := operatorstest.Start(t, 1)
	op := n.OpOne
	device := n.Deliver(t, "ACME-1", op)
	identity, err := x509.ParseCertificate(device.DER)
	testkit.Check(t, err)
	cert, err := (&cmp.Client{URL: op.Env.HTTPURL + cmp.Path, Roots: op.Roots}).Enroll(t.Context(), identity,
		device.Key, device.Key)
	testkit.Check(t, err)

	t.Run("routes", func(t *testing.T) {
		for _, test := range []struct {
			method, url string
			status      int
			body        string
		}{
			{"GET", op.Env.HTTPURL + "/readyz", 200, `"ready":true`},
			{"GET", op.Env.URL + "/readyz/acme",
				200, `{"ca_signer":"ok","database":"ok","issuers":"ok","ledger":"ok","quorum":"ok","restore":"ok",` +
					`"service_key":"ok","service_signer":"ok"}`},
			{"GET", op.Env.URL + "/metrics", 404, ""},
			{"GET", op.Env.HTTPURL + "/metrics", 404, ""},
			{"GET", op.Env.HTTPURL + "/ca/root.pem", 200, "BEGIN CERTIFICATE"},
			{"POST", op.Env.URL + "/admin/enrolment/credentials/add", 404, ""},
			{"POST", op.Env.HTTPURL + "/admin/enrolment/credentials/add", 404, ""},
			{"GET", op.Env.HTTPURL + "/ocsp/a//../../metrics", 200, string(ocsp.MalformedRequestErrorResponse)},
		} {
			status, body := fetch(t, op.HTTP, test.method, test.url)
			if status != test.status || !strings.Contains(body, test.body) {
				t.Errorf("%s %s: %d %.200q", test.method, test.url, status, body)
			}
		}
		err := op.Admin.Call(t.Context(), "POST", "/admin/enrolment/credentials/add", map[string]int{"unknown": 1}, nil)
		if code, _ := reason.CodeOf(err); code != reason.BadRequest {
			t.Errorf("an unknown field got %v", err)
		}
	})

	t.Run("files", func(t *testing.T) {
		good, err := installation.ReadService(filepath.Join(op.Env.Dir, installation.ConfigName))
		testkit.Check(t, err)
		testkit.Check(t, good.CheckFiles(time.Now))
		for i, spoil := range []func(*operator.Config){
			func(c *operator.Config) { c.CA.Key = c.Ledger.ServiceKey },
			func(c *operator.Config) { c.Ledger.ServiceKey = "missing" },
			func(c *operator.Config) { c.Ledger.Nodes = []string{"node"} },
			func(c *operator.Config) { c.Admin.Key = "missing" },
			func(c *operator.Config) { c.SecretKey = "missing" },
			func(c *operator.Config) { c.TLS = &daemon.TLSFiles{Certificate: "missing", Key: "missing"} },
		} {
			bad := *good
			if spoil(&bad); bad.CheckFiles(time.Now) == nil {
				t.Errorf("fault %d was not found", i)
			}
		}
	})

	t.Run("expiring credentials", func(t *testing.T) {
		for range 22 {
			_, err := op.Env.Credentials.Add(t.Context(), enroll.CredentialSettings{
				Policy:  enroll.Rules(enroll.Allow, "www.op-one.example"),
				Expires: time.Now().Add(time.Hour),
			})
			testkit.Check(t, err)
		}
		w := httptest.NewRecorder()
		promhttp.HandlerFor(op.Metrics, promhttp.HandlerOpts{}).ServeHTTP(w,
			httptest.NewRequest("GET", "/metrics", nil))
		if n := strings.Count(w.Body.String(), `{kind="enrolment_credential"`); n != 20 {
			t.Errorf("the metric shows %d credentials, want the first 20", n)
		}
	})

	t.Run("metrics", func(t *testing.T) {
		w := httptest.NewRecorder()
		promhttp.HandlerFor(op.Metrics, promhttp.HandlerOpts{}).ServeHTTP(w,
			httptest.NewRequest("GET", "/metrics", nil))
		want := `quorate_service_issue_duration_seconds_count{result="issued"} 1`
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s is missing in:\n%s", want, w.Body)
		}
	})

	t.Run("OCSP by GET", func(t *testing.T) {
		issuer := op.Env.Issuer.Chain()[0]
		request, err := ocsp.CreateRequest(cert, issuer, nil)
		testkit.Check(t, err)
		encoded := base64.StdEncoding.EncodeToString(request)
		for _, path := range []string{encoded, url.QueryEscape(encoded)} {
			_, body := fetch(t, op.HTTP, "GET", op.Env.HTTPURL+"/ocsp/"+path)
			answer, err := ocsp.ParseResponseForCert([]byte(body), cert, issuer)
			if err != nil || answer.Status != ocsp.Good {
				t.Errorf("%s: %v, %v", path, answer, err)
			}
		}
	})

	t.Run("bad configurations", func(t *testing.T) {
		good, err := os.ReadFile(op.Env.Path(installation.ConfigName))
		testkit.Check(t, err)
		for _, test := range []struct{ old, new, want string }{
			{`"database"`, `"databse"`, "databse"},
			{`"state/service.db"`, `""`, "database is missing"},
			{`"https://`, `"http://`, "must be https://HOST"},
			{`"database"`, `"disabled": ["ldap"], "database"`, `no component "ldap"`},
			{`"crl_shards"`, `"crl_lifetime": "-1h", "crl_shards"`, "not a positive duration"},
		} {
			file := filepath.Join(t.TempDir(), installation.ConfigName)
			testkit.Check(t, os.WriteFile(file, []byte(strings.Replace(string(good), test.old, test.new, 1)), 0o600))
			if _, err := installation.ReadService(file); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%s: got %v, want %q", test.new, err, test.want)
			}
		}
	})

	t.Run("without the ledger", func(t *testing.T) {
		testkit.Check(t, op.Stop())
		cfg := *op.Config
		cfg.Ledger.Nodes, cfg.Disabled = []string{"http://127.0.0.1:1"}, []string{"est"}
		var ahead atomic.Int64
		now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		s, err := operator.Start(t.Context(), &cfg, daemon.Options{Now: now})
		testkit.Check(t, err)
		defer func() { testkit.Check(t, s.Stop()) }()
		client := &http.Client{
			Transport: &http.Transport{
				DisableKeepAlives: true,
				TLSClientConfig:   &tls.Config{RootCAs: op.Roots, Time: now},
			},
		}
		for _, test := range []struct {
			url    string
			status int
		}{
			{cert.CRLDistributionPoints[0], 200},
			{cfg.HTTPS.URL + "/healthz", 200},
			{cfg.HTTPS.URL + "/readyz", 503},
			{cfg.HTTP.URL + "/readyz/crl", 200},
			{cfg.HTTP.URL + "/readyz/acme", 503},
			{cfg.HTTPS.URL + "/.well-known/est/cacerts", 404},
		} {
			if status, body := fetch(t, client, "GET", test.url); status != test.status {
				t.Errorf("%s: %d %s", test.url, status, body)
			}
		}
		ahead.Store(int64(72 * time.Hour)) // The first TLS certificate has expired by then.
		fetch(t, client, "GET", cfg.HTTPS.URL+"/acme/directory")
	})

	t.Run("a trust policy that expires tomorrow", func(t *testing.T) {
		cfg := *op.Config
		policy, err := input.ReadPolicy(n.Policy)
		testkit.Check(t, err)
		policy.Expires, cfg.Ledger.Policy = time.Now().Add(24*time.Hour).Unix(), "short"
		testkit.Check(t, os.WriteFile(cfg.Path("short"), policy.Format(), 0o644))
		testkit.Check(t, trustpolicy.RemoveCopy(cfg.Path(trustpolicy.CopyName)))
		var ahead atomic.Int64
		s, err := operator.Start(t.Context(), &cfg, daemon.Options{
			Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) },
		})
		testkit.Check(t, err)
		defer func() { testkit.Check(t, s.Stop()) }()
		for deadline := time.Now().Add(time.Minute); s.Env.Ledger.Trust().File().Expires == policy.Expires; time.Sleep(
			10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("the service did not renew its policy")
			}
		}
		ahead.Store(int64(48 * time.Hour))
		_, _, err = s.Env.Ledger.Checkpoint(t.Context())
		testkit.Check(t, err)
		if status, body := fetch(t, op.HTTP, "GET", cfg.HTTP.URL+"/readyz/policy"); status != 200 {
			t.Errorf("/readyz/policy: %d %s", status, body)
		}
	})

	t.Run("a flood, and a certificate from another CA", func(t *testing.T) {
		cfg := *op.Config
		cfg.Limits.ClientRate, cfg.TLS = 1, &daemon.TLSFiles{Certificate: "public.pem", Key: "public.key"}
		writePublicCertificate(t, cfg.Path("public.pem"), cfg.Path("public.key"))
		s, err := operator.Start(t.Context(), &cfg, daemon.Options{})
		testkit.Check(t, err)
		defer func() { testkit.Check(t, s.Stop()) }()
		for name, public := range map[string]bool{"login.example": true, "pki.example": false, "": false} {
			conn, err := tls.Dial("tcp", cfg.HTTPS.Listen, &tls.Config{ServerName: name, InsecureSkipVerify: true})
			testkit.Check(t, err)
			if got := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; (got == "public") != public {
				t.Errorf("for the name %q, the service presents %q", name, got)
			}
			conn.Close()
		}
		op.HTTP.CloseIdleConnections()
		status, body := 0, ""
		for i := 0; i < 1000 && status != http.StatusTooManyRequests; i++ {
			status, body = fetch(t, op.HTTP, "GET", cfg.HTTPS.URL+"/acme/directory")
		}
		if !strings.Contains(body, "urn:ietf:params:acme:error:rateLimited") {
			t.Errorf("the flood got %d %s", status, body)
		}
	})
}

func fetch(t *testing.T, client *http.Client, method, url string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	testkit.Check(t, err)
	resp, err := client.Do(req)
	testkit.Check(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	testkit.Check(t, err)
	return resp.StatusCode, string(body)
}

// writePublicCertificate writes a self-signed certificate for login.example, and its key.
func writePublicCertificate(t *testing.T, certificateFile, keyFile string) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "public"}, DNSNames: []string{"login.example"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0)}
	der := testkit.Must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	for file, block := range map[string]*pem.Block{
		certificateFile: {Type: "CERTIFICATE", Bytes: der},
		keyFile:         {Type: "PRIVATE KEY", Bytes: testkit.Must(x509.MarshalPKCS8PrivateKey(key))},
	} {
		testkit.Check(t, os.WriteFile(file, pem.EncodeToMemory(block), 0o600))
	}
}
