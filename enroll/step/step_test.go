package step

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/smallstep/certificates/authority/provisioner"
	"go.step.sm/crypto/jose"
	"go.step.sm/crypto/pemutil"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// A world is a handler and a client that has a certificate.
type world struct {
	issuer  *enrolltest.Issuer
	handler http.Handler
	key     crypto.Signer
	cert    *x509.Certificate
}

func newWorld(t testing.TB) *world {
	w := &world{issuer: enrolltest.New(t), key: enrolltest.NewKey(t)}
	device := w.issuer.AddDevice(enrolltest.Good)
	client := testkit.Must(w.issuer.Authenticate(t.Context(), device.Certificate))
	w.cert = testkit.Must(w.issuer.Issue(t.Context(),
		enroll.Request{ID: "first", Client: client, PublicKey: w.key.Public()})).Certificate
	w.handler = testkit.Must(NewHandler(Config{
		Issuer:      w.issuer,
		Directories: func(context.Context) ([]string, error) { return []string{"web"}, nil },
		Hosts:       []string{"ca.example"},
	}))
	return w
}

// do sends a request, such as "GET /health". header has pairs of a name and a value.
func (w *world) do(request string, peer *x509.Certificate, body string, header ...string) *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(request, " ")
	r, response := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	if peer != nil {
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{peer}}
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w.handler.ServeHTTP(response, r)
	return response
}

// token returns a token as the step CLI makes it, after a change to its claims.
func (w *world) token(key crypto.Signer, change func(*jose.Claims)) string {
	claims := jose.Claims{Audience: []string{"https://ca.example:9000/renew"},
		Expiry: jose.NewNumericDate(time.Now().Add(5 * time.Minute))}
	change(&claims)
	options := new(jose.SignerOptions).WithHeader(jose.HeaderKey(jose.X5cInsecureKey),
		[]string{base64.StdEncoding.EncodeToString(w.cert.Raw)})
	signer := testkit.Must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, options))
	return testkit.Must(jose.Signed(signer).Claims(claims).Serialize())
}

func rekeyBody(der []byte) string {
	return fmt.Sprintf(`{"csr": %q}`, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}

func (w *world) wantCertificate(t *testing.T, got *httptest.ResponseRecorder, key crypto.Signer) {
	t.Helper()
	var body struct{ CertChain []string }
	if json.Unmarshal(got.Body.Bytes(), &body) != nil || got.Code != http.StatusCreated || len(body.CertChain) != 2 {
		t.Fatalf("got %d %s, want a chain of two", got.Code, got.Body)
	}
	cert := testkit.Must(pemutil.ParseCertificate([]byte(body.CertChain[0])))
	want := testkit.Must(x509.MarshalPKIXPublicKey(key.Public()))
	if string(cert.RawSubjectPublicKeyInfo) != string(want) || cert.Equal(w.cert) ||
		body.CertChain[1] != encode(w.issuer.CA)[0] {
		t.Errorf("the chain is not a new certificate for the key, and its issuer: %s", body.CertChain)
	}
}

func wantRefusal(t *testing.T, got *httptest.ResponseRecorder, status int, code reason.Code) {
	t.Helper()
	if got.Code != status || !strings.Contains(got.Body.String(), fmt.Sprintf(`"message":"%s (`, code)) {
		t.Errorf("got %d %s, want %d %v", got.Code, got.Body, status, code)
	}
}

func TestRenewRekeyRevoke(t *testing.T) {
	w, next := newWorld(t), enrolltest.NewKey(t)
	csr := testkit.Must(x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), next))
	w.wantCertificate(t, w.do("POST /renew", w.cert, ""), w.key)
	w.wantCertificate(t, w.do("POST /1.0/renew", w.cert, ""), w.key)
	w.wantCertificate(t, w.do("POST /rekey", w.cert, rekeyBody(csr)), next)

	own := fmt.Sprintf(`{"serial": "%d", "reasonCode": 4}`, w.cert.SerialNumber)
	forged := *w.cert
	forged.Raw = w.issuer.CA.Raw
	csr[len(csr)-1] ^= 1
	wantRefusal(t, w.do("POST /rekey", w.cert, rekeyBody(csr)), 400, reason.BadProofOfPossession)
	wantRefusal(t, w.do("POST /rekey", w.cert, "{}"), 400, reason.RequestMalformed)
	wantRefusal(t, w.do("POST /renew", nil, ""), 401, reason.ClientUnauthenticated)
	wantRefusal(t, w.do("POST /sign", nil, "{}"), 501, reason.RequestUnsupported)
	wantRefusal(t, w.do("POST /revoke", nil, own), 401, reason.ClientUnauthenticated)
	wantRefusal(t, w.do("POST /revoke", &forged, own), 401, reason.ClientNotPublished)
	wantRefusal(t, w.do("POST /revoke", w.cert, `{"serial": "1"}`), 403, reason.NotOwnCertificate)
	wantRefusal(t, w.do("POST /revoke", w.cert, `{"ott": "x"}`), 501, reason.RequestUnsupported)
	if got := w.do("POST /revoke", w.cert, own, "Sec-Fetch-Site", "cross-site"); got.Code != http.StatusForbidden {
		t.Errorf("a web page's request got %d", got.Code)
	}

	if got := w.do("POST /revoke", w.cert, own); got.Code != http.StatusOK {
		t.Fatalf("revoking: %d %s", got.Code, got.Body)
	}
	wantRefusal(t, w.do("POST /renew", w.cert, ""), 401, reason.ClientRevoked)
}

func TestRenewWithToken(t *testing.T) {
	w := newWorld(t)
	renew := func(token string) *httptest.ResponseRecorder {
		return w.do("POST /renew", nil, "", "Authorization", "Bearer "+token)
	}
	good := w.token(w.key, func(*jose.Claims) {})
	w.wantCertificate(t, renew(good), w.key)
	wantRefusal(t, renew(good), 403, reason.RequestReplayed)

	in := func(d time.Duration) *jose.NumericDate { return jose.NewNumericDate(time.Now().Add(d)) }
	for name, token := range map[string]string{
		"another key":  w.token(enrolltest.NewKey(t), func(*jose.Claims) {}),
		"another host": w.token(w.key, func(c *jose.Claims) { c.Audience = []string{"https://other.example/renew"} }),
		"another path": w.token(w.key, func(c *jose.Claims) { c.Audience = []string{"https://ca.example/sign"} }),
		"expired":      w.token(w.key, func(c *jose.Claims) { c.Expiry = in(-time.Hour) }),
		"long-lived":   w.token(w.key, func(c *jose.Claims) { c.Expiry = in(48 * time.Hour) }),
		"no expiry":    w.token(w.key, func(c *jose.Claims) { c.Expiry = nil }),
		"not a JWT":    "x",
	} {
		t.Run(name, func(t *testing.T) { wantRefusal(t, renew(token), 401, reason.ClientUnauthenticated) })
	}
}

func TestRootsAndProvisioners(t *testing.T) {
	w := newWorld(t)
	root := encode(w.issuer.Root)[0]
	var one struct{ CA string }
	body := w.do(fmt.Sprintf("GET /root/%X", sha256.Sum256(w.issuer.Root.Raw)), nil, "").Body
	if json.Unmarshal(body.Bytes(), &one) != nil || one.CA != root {
		t.Errorf("/root returned %s", body)
	}
	wantRefusal(t, w.do(fmt.Sprintf("GET /root/%x", sha256.Sum256(w.issuer.CA.Raw)), nil, ""), 404,
		reason.CertificateNotIssued)
	if got := w.do("GET /roots.pem", nil, "").Body.String(); got != root {
		t.Errorf("/roots.pem returned %s", got)
	}
	var list struct{ Provisioners provisioner.List }
	body = w.do("GET /provisioners", nil, "").Body
	if json.Unmarshal(body.Bytes(), &list) != nil || len(list.Provisioners) != 1 ||
		list.Provisioners[0].GetID() != "acme/web" {
		t.Errorf("/provisioners returned %s", body)
	}
}

func FuzzRequests(f *testing.F) {
	w := newWorld(f)
	f.Add(w.token(w.key, func(*jose.Claims) {}))
	f.Add(rekeyBody(testkit.Must(x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), w.key))))
	f.Add(`{"serial": "0x01", "reasonCode": 1}`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, got := range []*httptest.ResponseRecorder{
			w.do("POST /renew", nil, "", "Authorization", "Bearer "+text),
			w.do("POST /rekey", w.cert, text),
			w.do("POST /revoke", w.cert, text),
		} {
			if got.Code == http.StatusInternalServerError {
				t.Errorf("got %s", got.Body)
			}
		}
	})
}
