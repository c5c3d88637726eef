package integration

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/signin"
	"github.com/quorate-pki/quorate/reason"
)

const (
	floodSize  = 300 // attempts for each endpoint; the flood continues up to twice this while the honest client works
	callback   = "https://shop.example/cb"
	victim     = "+8613800000001"
	formType   = "application/x-www-form-urlencoded"
	jsonType   = "application/json"
	loginLimit = 200 // the default of login.max_unapproved
)

// A flooder sends requests from the address 127.0.0.2. It has a key that nobody has published.
type flooder struct {
	web  http.Client
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
}

func newFlooder(t *testing.T, roots *x509.CertPool) *flooder {
	f := &flooder{key: testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}
	template.Subject.CommonName = "op-two"
	f.cert = testkit.Must(x509.ParseCertificate(testkit.Must(x509.CreateCertificate(rand.Reader, template, template,
		f.key.Public(), f.key))))
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	f.web.Transport = &http.Transport{
		DialContext:         dialer.DialContext,
		MaxIdleConnsPerHost: 16,
		TLSClientConfig: &tls.Config{
			RootCAs: roots, Certificates: []tls.Certificate{{Certificate: [][]byte{f.cert.Raw}, PrivateKey: f.key}}},
	}
	t.Cleanup(f.web.CloseIdleConnections)
	return f
}

// An attempt is one round of a flood. It returns a description of the last response.
type attempt func() string

func describe(resp *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.Status + " " + string(body)
}

func (f *flooder) get(address string) attempt {
	return func() string { return describe(f.web.Get(address)) }
}

func (f *flooder) post(address, contentType, body string) attempt {
	return func() string { return describe(f.web.Post(address, contentType, strings.NewReader(body))) }
}

// browse opens a sign-in page in a new browser, and submits one of its forms unless the action is empty.
func (f *flooder) browse(address, action, form string) attempt {
	return func() string {
		browser := http.Client{Transport: f.web.Transport, Jar: testkit.Must(cookiejar.New(nil))}
		resp, err := browser.Get(address)
		if page := describe(resp, err); err != nil || action == "" {
			return page
		}
		return describe(browser.Post(resp.Request.URL.String()+"/"+action, formType, strings.NewReader(form)))
	}
}

// acme sends a correctly signed request with a fresh nonce.
func (f *flooder) acme(base, resource string, payload any) attempt {
	return func() string {
		resp, err := f.web.Head(base + "/acme/new-nonce")
		if failure := describe(resp, err); err != nil {
			return failure
		}
		address := base + "/acme/" + resource
		options := (&jose.SignerOptions{EmbedJWK: true}).WithHeader("url", address).WithHeader("nonce",
			resp.Header.Get("Replay-Nonce"))
		signer := testkit.Must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: f.key}, options))
		return f.post(address, "application/jose+json",
			testkit.Must(signer.Sign(testkit.Must(json.Marshal(payload)))).FullSerialize())()
	}
}

// A wiretap keeps the body of the last request that passed it.
type wiretap struct{ body []byte }

func (w *wiretap) RoundTrip(r *http.Request) (*http.Response, error) {
	w.body = testkit.Must(io.ReadAll(testkit.Must(r.GetBody())))
	return http.DefaultTransport.RoundTrip(r)
}

// costs are what anonymous clients must not be able to raise.
type costs struct{ rows, bytes, signatures int }

func costsOf(t *testing.T, op operatorstest.Operator) (c costs) {
	// SQLite has one connection for writes, so its total_changes counts every row that the service has written.
	testkit.Check(t,
		op.Env.DB.DB.QueryRow(`SELECT total_changes(), page_count * page_size FROM pragma_page_count, pragma_page_size`).
			Scan(&c.rows, &c.bytes))
	for _, family := range testkit.Must(op.Env.Metrics.(prometheus.Gatherer).Gather()) {
		if family.GetName() == "quorate_service_ca_signatures_total" {
			c.signatures = int(family.Metric[0].Counter.GetValue())
		}
	}
	return c
}

// flood repeats an attempt while honest runs, and returns the last result.
func flood(try attempt, honest func()) string {
	for range 8 { // The flood has used up a phone number's requests before the person arrives.
		try()
	}
	var sent atomic.Int64
	var done atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	for range 16 {
		wg.Go(func() {
			for n := sent.Add(1); n <= floodSize || n <= 2*floodSize && !done.Load(); n = sent.Add(1) {
				try()
			}
		})
	}
	honest()
	done.Store(true)
	wg.Wait()
	return try()
}

// TestFlood floods each public endpoint from one address, while a device enrols and a person signs in from another.
func TestFlood(t *testing.T) {
	testtier.Slow(t)
	n := operatorstest.StartOn(t, devnettest.Start(t, 1), func(c *operator.Config) { c.CA.Limits.Device = 100 })
	op, ctx := n.OpOne, t.Context()
	https, plain, issuer, f := op.Env.URL, op.Env.HTTPURL, op.Issuer(), newFlooder(t, op.Roots)

	var app oidc.Client
	testkit.Check(t, op.Admin.Call(ctx, "POST", signin.AppsPath, oidc.Registration{
		Name: "Shop", RedirectURIs: []string{callback}, CIBA: true,
	}, &app))
	authorize := issuer + "/authorize?" + url.Values{
		"client_id": {app.ID}, "redirect_uri": {callback}, "response_type": {"code"}, "scope": {"openid"},
		"state": {strings.Repeat("<", 4096)}, "nonce": {strings.Repeat("<", 512)},
	}.Encode()
	person := testkit.Must(subscriber.Enrol(ctx, op.Admin, issuer, victim, nil))
	device, tap := n.Deliver(t, "ACME-1", op), new(wiretap)
	enrol := func(via *http.Client) (*x509.Certificate, error) {
		client := &cmp.Client{URL: plain + cmp.Path, Roots: op.Roots, HTTP: via}
		return client.Enroll(ctx, testkit.Must(x509.ParseCertificate(device.DER)), device.Key, device.Key)
	}
	issued := testkit.Must(enrol(&http.Client{Transport: tap}))
	stranger := func() string {
		_, err := (&cmp.Client{URL: plain + cmp.Path, Roots: op.Roots, HTTP: &f.web}).Enroll(ctx, f.cert, f.key, f.key)
		return fmt.Sprint(err)
	}
	asApp := "client_id=" + app.ID + "&client_secret=wrong&"
	phoneQuery := fmt.Sprintf(`{"key_id": "x", "time": %d}`, time.Now().Unix())

	for _, test := range []struct {
		name string
		try  attempt
		want string // in the last response, to show that the flood reaches the endpoint
		rows int    // that the flood may write
	}{
		{"authorize", f.browse(authorize, "", ""), "200 OK", 0},
		{"account page", f.browse(issuer+"/account", "", ""), "200 OK", 0},
		{"cancel", f.browse(authorize, "cancel", ""), "200 OK", 0},
		{"sign-in by number", f.browse(authorize, "start", "method=phone&phone="+url.QueryEscape(victim)),
			"This number", 5},
		{"sign-in by QR code", f.browse(authorize, "start", "method=qr"), "your network", loginLimit},
		{"sign-in by passkey", f.browse(authorize, "start", "method=passkey"), "your network", 0},
		{"passkey link", f.post(issuer+"/new-passkey/options", jsonType, `{"link": "x"}`), "urn:quorate:reason", 0},
		{"token", f.post(issuer+"/token", formType, asApp+"grant_type=authorization_code&code=x"), "invalid_client", 0},
		{"CIBA", f.post(issuer+"/bc-authorize", formType, asApp+"scope=openid&login_hint=tel:"+url.QueryEscape(victim)),
			"invalid_client", 0},
		{"revoke", f.post(issuer+"/revoke", formType, asApp+"token=x"), "invalid_client", 0},
		{"userinfo", f.get(issuer + "/userinfo"), "invalid_token", 0},
		{"CAMARA", f.post(issuer+"/sim-swap/v2/check", jsonType, `{}`), "401", 0},
		{"phone", f.post(issuer+"/phone/requests", jsonType, phoneQuery), "urn:quorate:reason", 0},
		{"federation", f.post(issuer+"/federation/release", jsonType, `{"jwt": "x"}`),
			reason.UntrustedOperator.String(), 0},
		{"disclosure", f.post(issuer+"/disclosure", jsonType, `{"id": "`+strings.Repeat("0", 32)+`"}`),
			"urn:quorate:reason", 0},
		{"ACME account", f.acme(https, enroll.DeviceDirectory+"/new-account", struct{}{}), "client-not-published", 0},
		{"ACME revocation", f.acme(https, "revoke-cert", map[string]string{
			"certificate": base64.RawURLEncoding.EncodeToString(issued.Raw),
		}),
			"not signed by the certificate", 0},
		{"CMP garbage", f.post(plain+cmp.Path, "application/pkixcmp", "x"), "400", 0},
		{"CMP stranger", stranger, reason.ClientNotPublished.String(), 0},
		{"CMP replay", f.post(plain+cmp.Path, "application/pkixcmp", string(bytes.Clone(tap.body))),
			"has answered this message", 0},
		{"EST", f.post(https+"/.well-known/est/simpleenroll", "application/pkcs10", "x"),
			reason.ClientNotPublished.String(), 0},
		{"OCSP", f.post(plain+"/ocsp", "application/ocsp-request", "x"), "200 OK", 0},
		{"CRL", f.get(issued.CRLDistributionPoints[0]), "200 OK", 0},
		{"status list", f.get(plain + credential.StatusPath), "no credentials", 0},
		{"match", f.get(https + "/match/list"), reason.NotMatching.String(), 0},
		{"TLS handshake", func() string { f.web.CloseIdleConnections(); return f.get(https + "/ca/root.pem")() },
			"CERTIFICATE", 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			before := costsOf(t, op)
			last := flood(test.try, func() {
				if _, err := enrol(nil); err != nil {
					t.Errorf("the device cannot enrol: %v", err)
				}
				page, err := person.SignIn(ctx, subscriber.NewBrowser(nil, callback), subscriber.Visit{URL: authorize})
				if err != nil || page.URL.Query().Get("code") == "" {
					t.Errorf("the person cannot sign in: %v", err)
				}
			})
			if !strings.Contains(last, test.want) {
				t.Errorf("the flood got %.300q, want %q", last, test.want)
			}
			// The margins cover the honest client and the service's background work.
			after := costsOf(t, op)
			got := costs{after.rows - before.rows, after.bytes - before.bytes, after.signatures - before.signatures}
			t.Logf("%+v", got)
			if got.rows > test.rows+60 || got.bytes > test.rows*5000+128<<10 || got.signatures < 1 ||
				got.signatures > 12 {
				t.Errorf("the flood and the honest client cost %+v", got)
			}
		})
	}
}
