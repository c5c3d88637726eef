package est

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/smallstep/pkcs7"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func newCSR(key crypto.Signer) []byte {
	template := &x509.CertificateRequest{
		Subject:  pkix.Name{CommonName: "anything"},
		DNSNames: []string{"www.op-one.example"},
	}
	return testkit.Must(x509.CreateCertificateRequest(rand.Reader, template, key))
}

func encode(der []byte) string { return base64.StdEncoding.EncodeToString(der) }

// post sends a simpleenroll to a new handler, as if each request reached another instance.
func post(cfg Config, peer *x509.Certificate, body string, userAndPassword ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest("POST", Path+"/simpleenroll", strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/pkcs10")
	if len(userAndPassword) == 2 {
		r.SetBasicAuth(userAndPassword[0], userAndPassword[1])
	}
	if peer != nil {
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{peer}}
	}
	testkit.Must(NewHandler(cfg)).ServeHTTP(w, r)
	return w
}

func decodeCertificates(t *testing.T, body string) []*x509.Certificate {
	t.Helper()
	der, err := base64.StdEncoding.DecodeString(body)
	if err != nil || len(der) == 0 {
		t.Fatalf("the response has no certificates: %q", body)
	}
	return testkit.Must(pkcs7.Parse(der)).Certificates
}

func wantRefusal(t *testing.T, w *httptest.ResponseRecorder, status int, code reason.Code) {
	t.Helper()
	if w.Code != status || !strings.HasPrefix(w.Body.String(), fmt.Sprintf("%s (%d): ", code, code)) {
		t.Errorf("got %d %q, want %d %v", w.Code, w.Body, status, code)
	}
}

func TestRefusals(t *testing.T) {
	issuer := enrolltest.New(t)
	device := func(status enrolltest.Status) *x509.Certificate { return issuer.AddDevice(status).Certificate }
	good, csr, forged := device(enrolltest.Good), encode(newCSR(enrolltest.NewKey(t))), newCSR(enrolltest.NewKey(t))
	forged[len(forged)-1] ^= 1
	for _, tt := range []struct {
		name   string
		peer   *x509.Certificate
		body   string
		status int
		code   reason.Code
	}{
		{"no client certificate", nil, csr, 401, reason.ClientUnauthenticated},
		{"unpublished", device(enrolltest.Unpublished), csr, 403, reason.ClientNotPublished},
		{"revoked", device(enrolltest.Revoked), csr, 403, reason.ClientRevoked},
		{"suspended", device(enrolltest.Suspended), csr, 403, reason.ClientSuspended},
		{"held by another", device(enrolltest.HeldByAnother), csr, 403, reason.DeviceNotHeld},
		{"forged CSR", good, encode(forged), 400, reason.BadProofOfPossession},
		{"weak key", good, encode(newCSR(testkit.Must(ecdsa.GenerateKey(elliptic.P224(), rand.Reader)))), 400,
			reason.KeyNotAccepted},
		{"empty", good, "", 400, reason.RequestMalformed},
		{"not base64", good, "?", 400, reason.RequestMalformed},
		{"not a CSR", good, encode(good.Raw), 400, reason.RequestMalformed},
		{"oversized", good, csr + strings.Repeat("\n", maxRequestSize), 413, reason.RequestTooLarge},
	} {
		t.Run(tt.name, func(t *testing.T) {
			wantRefusal(t, post(Config{Issuer: issuer}, tt.peer, tt.body), tt.status, tt.code)
			if n := issuer.Signed(); n != 0 {
				t.Errorf("%d certificates were signed", n)
			}
		})
	}
}

func TestPassword(t *testing.T) {
	issuer := enrolltest.New(t)
	csr := encode(newCSR(enrolltest.NewKey(t)))
	send := func(peer *x509.Certificate, password string) *httptest.ResponseRecorder {
		return post(Config{Issuer: issuer}, peer, csr, enrolltest.CredentialID, password)
	}
	w := send(nil, "wrong")
	if wantRefusal(t, w, 401, reason.CredentialRefused); w.Header().Get("WWW-Authenticate") == "" {
		t.Error("the refusal does not ask for a password")
	}
	issuer.Refuse(reason.New(reason.IssuanceLimitReached, ""))
	w = send(nil, enrolltest.CredentialSecret)
	if wantRefusal(t, w, 429, reason.IssuanceLimitReached); w.Header().Get("Retry-After") != "3600" {
		t.Errorf("Retry-After = %q, want 3600", w.Header().Get("Retry-After"))
	}
	issuer.Refuse(reason.New(reason.KeyRevokedAsCompromised, ""))
	wantRefusal(t, send(nil, enrolltest.CredentialSecret), 400, reason.KeyRevokedAsCompromised)
	issuer.Refuse(nil)

	// An unknown certificate does not spoil a good password, and a stale password does not spoil a good certificate.
	first := decodeCertificates(t,
		send(issuer.AddDevice(enrolltest.Unpublished).Certificate, enrolltest.CredentialSecret).Body.String())[0]
	second := decodeCertificates(t, send(first, "stale").Body.String())[0]
	if first.Equal(second) || first.DNSNames[0] != "www.op-one.example" || second.DNSNames[0] != first.DNSNames[0] {
		t.Errorf("got certificates for %v and %v, want two for the requested name", first.DNSNames, second.DNSNames)
	}
}

type brokenIssuer struct{ Issuer }

func (brokenIssuer) Issue(context.Context, enroll.Request) (*enroll.Issued, error) {
	return nil, errors.New("password=secret")
}

func TestServiceFailures(t *testing.T) {
	issuer := enrolltest.New(t)
	d := issuer.AddDevice(enrolltest.Good)
	w := post(Config{Issuer: brokenIssuer{issuer}}, d.Certificate, encode(newCSR(d.Key)))
	wantRefusal(t, w, 500, reason.ServiceFailed)
	if strings.Contains(w.Body.String(), "secret") {
		t.Error("the response has the text of the internal error")
	}
	issuer.SetUnavailable(true)
	w = post(Config{Issuer: issuer}, d.Certificate, encode(newCSR(d.Key)))
	wantRefusal(t, w, 503, reason.LedgerUnavailable)
	if w.Header().Get("Retry-After") != "5" {
		t.Errorf("Retry-After = %q, want 5", w.Header().Get("Retry-After"))
	}
}

func TestRepeatedRequest(t *testing.T) {
	issuer, now := enrolltest.New(t), time.Now()
	cfg := Config{Issuer: issuer, Now: func() time.Time { return now }}
	d := issuer.AddDevice(enrolltest.Good)
	expect := func(step string, status, signed int) string {
		t.Helper()
		w := post(cfg, d.Certificate, encode(newCSR(d.Key))) // every CSR has another signature
		if w.Code != status || issuer.Signed() != signed ||
			status == http.StatusAccepted && w.Header().Get("Retry-After") == "" {
			t.Fatalf("%s: status %d, %d signed, header %v; want %d, %d",
				step, w.Code, issuer.Signed(), w.Header(), status, signed)
		}
		return w.Body.String()
	}
	issuer.SetPending(true)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() { post(cfg, d.Certificate, encode(newCSR(d.Key))) })
	}
	wg.Wait()
	expect("pending", 202, 1)
	issuer.Abandon()
	expect("after the request was abandoned", 202, 2)
	issuer.SetPending(false)
	first := expect("published", 200, 2)
	if expect("repeated", 200, 2) != first {
		t.Error("the repetition got another certificate")
	}
	if err := issuer.Revoke(t.Context(), nil, decodeCertificates(t, first)[0].SerialNumber, 0); err != nil {
		t.Fatal(err)
	}
	expect("after revocation", 200, 3)
	now = now.Add(enroll.RepeatWindow + time.Second)
	expect("renewal with the same key", 200, 4)
	expect("repeated renewal", 200, 4)

	if post(cfg, issuer.AddDevice(enrolltest.Good).Certificate, encode(newCSR(d.Key))); issuer.Signed() != 5 {
		t.Error("another device's request counted as a repetition")
	}
	issuer.SetStatus(d, enrolltest.Suspended)
	expect("repeated while suspended", 403, 5)
}

func FuzzEnroll(f *testing.F) {
	issuer := enrolltest.New(f)
	d := issuer.AddDevice(enrolltest.Good)
	f.Add(newCSR(d.Key))
	f.Add([]byte("-----BEGIN CERTIFICATE REQUEST-----\nMAA=\n-----END CERTIFICATE REQUEST-----\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, body := range []string{string(data), encode(data)} {
			if w := post(Config{Issuer: issuer}, d.Certificate, body); w.Code != 200 && w.Code != 400 && w.Code != 413 {
				t.Fatalf("got %d %q", w.Code, w.Body)
			}
		}
	})
}
