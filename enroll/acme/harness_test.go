package acme_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const (
	www   = "www.op-one.example"
	other = "other.op-one.example"
	nfID  = "0b7c5d0e-61a4-4c0f-9d52-3f1f4a8e7c21"
)

// A service is one or more instances of the server behind a load balancer that uses them in turn.
type service struct {
	*acme.Server // the first instance
	t            testing.TB
	db           *store.DB
	ca           *hookedIssuer
	credentials  *enroll.Credentials
	web          *httptest.Server
	balancer     http.Handler
	ahead        atomic.Int64 // how far the service's clock is ahead, as a time.Duration
	ports        sync.Map     // from "80" or "443" to the address that answers challenges
	txt          sync.Map     // from a DNS name to its TXT record
	hang         func()       // if set, runs before each connection of a challenge

	restart    func()       // replaces the instances with new ones
	restarting atomic.Bool  // makes the service restart after each request that it has accepted
	badNonces  atomic.Int64 // the requests that it has refused meanwhile
}

// hookedIssuer lets a test replace Issue.
type hookedIssuer struct {
	*enrolltest.Issuer
	issue func(context.Context, enroll.Request) (*enroll.Issued, error)
}

func (h *hookedIssuer) Issue(ctx context.Context, req enroll.Request) (*enroll.Issued, error) {
	if h.issue != nil {
		return h.issue(ctx, req)
	}
	return h.Issuer.Issue(ctx, req)
}

// newService starts one instance for each database, or one on SQLite.
func newService(t testing.TB, dbs ...*store.DB) *service { return newRetryingService(t, nil, dbs...) }

// newRetryingService is like newService, for a service that repeats a failed challenge after each of the pauses.
func newRetryingService(t testing.TB, pauses []time.Duration, dbs ...*store.DB) *service {
	if len(dbs) == 0 {
		dbs = append(dbs, storetest.SQLite(t))
	}
	s := &service{t: t, db: dbs[0], ca: &hookedIssuer{Issuer: enrolltest.New(t)}}
	instances := make([]atomic.Pointer[acme.Server], len(dbs))
	var turn atomic.Int64
	s.balancer = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		instances[int(turn.Add(1))%len(instances)].Load().ServeHTTP(w, r)
		switch {
		case !s.restarting.Load() || r.Method != http.MethodPost:
		case w.Header().Get("Content-Type") == "application/problem+json":
			s.badNonces.Add(1)
		default:
			s.restart()
		}
	})
	s.web = httptest.NewUnstartedServer(s.balancer)
	now := func() time.Time { return time.Now().Add(time.Duration(s.ahead.Load())) }
	var configs []acme.Config
	for _, db := range dbs {
		s.credentials = enroll.NewCredentials(enroll.CredentialsConfig{
			DB: db, Secrets: secretstest.Open(t, db), CheckNames: s.ca.CheckNames, Now: now,
		})
		configs = append(configs, acme.Config{
			Issuer: s.ca, Credentials: s.credentials, DB: db, Secrets: secretstest.Open(t, db),
			BaseURL: "https://" + s.web.Listener.Addr().String(),
			Network: acme.Network{Dial: s.dial, LookupTXT: s.lookupTXT, Pauses: pauses},
			Logger:  slog.Default(),
			Now:     now,
			Trail: testkit.Must(audittrail.New(t.Context(), audittrail.Config{
				DB: db, Secrets: secretstest.Open(t, db),
			})),
		})
	}
	s.restart = func() {
		for i, cfg := range configs {
			instances[i].Store(testkit.Must(acme.New(context.Background(), cfg)))
		}
	}
	s.restart()
	s.Server = instances[0].Load()
	s.web.TLS = &tls.Config{Certificates: []tls.Certificate{s.ca.TLSCertificate()}}
	s.web.StartTLS()
	t.Cleanup(s.web.Close)
	return s
}

// dial connects to the server for a port. That server also has every IP address which the policy lists.
func (s *service) dial(ctx context.Context, policy outbound.Policy, network, address string) (net.Conn, error) {
	if s.hang != nil {
		s.hang()
	}
	host, port, _ := net.SplitHostPort(address)
	addr, err := netip.ParseAddr(host)
	if err == nil && !slices.ContainsFunc(policy.Allow, func(p netip.Prefix) bool { return p.Contains(addr) }) {
		return policy.Dial(ctx, network, address)
	}
	target, ok := s.ports.Load(port)
	if !ok {
		return nil, net.UnknownNetworkError(address)
	}
	return new(net.Dialer).DialContext(ctx, network, target.(string))
}

func (s *service) lookupTXT(_ context.Context, name string) ([]string, error) {
	record, ok := s.txt.Load(strings.TrimSuffix(name, "."))
	if !ok {
		return nil, &net.DNSError{Name: name, IsNotFound: true}
	}
	return []string{record.(string)}, nil
}

// serveHTTP01 makes a handler answer the http-01 challenges of every name.
func (s *service) serveHTTP01(h http.Handler) {
	server := httptest.NewServer(h)
	s.t.Cleanup(server.Close)
	s.ports.Store("80", server.Listener.Addr().String())
}

func (s *service) advance(d time.Duration) { s.ahead.Add(int64(d)) }

func (s *service) url(path string) string { return s.web.URL + "/acme/" + path }

// credential returns a credential that allows some names, and grants the other names of these tests after a challenge.
func (s *service) credential(names ...string) *enroll.Credential {
	policy := append(enroll.Rules(enroll.Allow, names...), enroll.Rules(enroll.Challenge, www, other, "*."+www)...)
	return testkit.Must(s.credentials.Add(s.t.Context(), enroll.CredentialSettings{Policy: policy, Wildcards: true}))
}

func (s *service) token(key crypto.Signer, instance string) object {
	req := acme.TokenRequest{
		NFInstanceID: instance,
		NFTypes:      []string{"SMF", "AMF"},
		Fingerprint:  testkit.Must(acme.Fingerprint(key.Public())),
	}
	return object{"tkauth": testkit.Must(s.NewToken(s.t.Context(), req)).Token}
}

type object = map[string]any

func encode(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// A reply has the fields of all ACME objects.
type reply struct {
	http           *httptest.ResponseRecorder
	location       string
	Type, Detail   string
	Code           reason.Code
	Status         any // a number in a problem document
	Authorizations []string
	Orders         []string
	Challenges     []struct{ Type, URL, Token string }
	Finalize       string
	Certificate    string
	DeviceName     string
	Error          *reply
}

func (r *reply) want(t testing.TB, status string) *reply {
	t.Helper()
	if r.Status != status {
		t.Fatalf("got %d %s, want the status %s", r.http.Code, r.http.Body, status)
	}
	return r
}

func (r *reply) wantProblem(t testing.TB, status int, kind string, code reason.Code) {
	t.Helper()
	if r == nil {
		t.Fatalf("got no problem, want %s", kind)
	}
	if r.Status != float64(status) || r.Type != "urn:ietf:params:acme:error:"+kind || r.Code != code {
		t.Fatalf("got %v %s %s (%s), want %d %s %s", r.Status, r.Type, r.Code, r.Detail, status, kind, code)
	}
	if r.http != nil && (r.http.Code != status || r.http.Header().Get("Content-Type") != "application/problem+json") {
		t.Fatalf("the problem came with the status %d and the headers %v", r.http.Code, r.http.Header())
	}
}

func (s *service) do(method, url, contentType string, body []byte) *reply {
	req := httptest.NewRequest(method, url, bytes.NewReader(body))
	req.Header.Set("Content-Type", contentType)
	r := &reply{http: httptest.NewRecorder()}
	s.balancer.ServeHTTP(r.http, req)
	json.Unmarshal(r.http.Body.Bytes(), r) // A certificate chain is not JSON.
	r.location = r.http.Header().Get("Location")
	return r
}

func (s *service) send(url string, body []byte) *reply {
	return s.do(http.MethodPost, url, "application/jose+json", body)
}

func (s *service) nonce() string {
	return s.do(http.MethodHead, s.url("new-nonce"), "", nil).http.Header().Get("Replay-Nonce")
}

// sign returns a JWS. It embeds the key if kid is empty. A payload that is not a []byte is sent as JSON.
func sign(key any, kid, url, nonce string, payload any) json.RawMessage {
	options := (&jose.SignerOptions{EmbedJWK: kid == ""}).WithHeader("url", url)
	if kid != "" {
		options.WithHeader("kid", kid)
	}
	if nonce != "" {
		options.WithHeader("nonce", nonce)
	}
	algorithm := jose.ES256
	if _, ok := key.([]byte); ok {
		algorithm = jose.HS256
	}
	data, ok := payload.([]byte)
	if !ok && payload != nil {
		data = testkit.Must(json.Marshal(payload))
	}
	jws := testkit.Must(testkit.Must(jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key},
		options)).Sign(data))
	parts := strings.Split(testkit.Must(jws.CompactSerialize()), ".")
	return testkit.Must(json.Marshal(object{"protected": parts[0], "payload": parts[1], "signature": parts[2]}))
}

// A client sends single requests, including ones that no real client would send.
type client struct {
	*service
	key crypto.Signer
	kid string
	// directory is the name of the client's directory, or empty.
	directory string
}

func (c *client) url(resource string) string { return c.service.url(path.Join(c.directory, resource)) }

func (s *service) stranger() *client { return &client{service: s, key: enrolltest.NewKey(s.t)} }

// account returns a client whose credential is bound to the names.
func (s *service) account(names ...string) *client { return s.accountOf(s.credential(names...)) }

func (s *service) accountOf(cred *enroll.Credential) *client {
	c := s.stranger()
	c.directory = cred.Directory
	c.kid = c.register(cred, c.key).want(s.t, "valid").location
	return c
}

func (s *service) deviceAccount() (*client, *enrolltest.Device) {
	device := s.ca.AddDevice(enrolltest.Good)
	c := &client{service: s, key: device.Key, directory: enroll.DeviceDirectory}
	c.kid = c.post(c.url("new-account"), object{}).want(s.t, "valid").location
	return c, device
}

func (c *client) post(url string, payload any) *reply {
	return c.send(url, sign(c.key, c.kid, url, c.nonce(), payload))
}

func (c *client) register(cred *enroll.Credential, bound crypto.Signer) *reply {
	secret := testkit.Must(base64.RawURLEncoding.DecodeString(cred.Secret))
	binding := sign(secret, cred.ID, c.url("new-account"), "", jose.JSONWebKey{Key: bound.Public()})
	return c.post(c.url("new-account"), object{"externalAccountBinding": binding})
}

func (c *client) changeKey(key crypto.Signer, account string) *reply {
	change := object{"account": account, "oldKey": jose.JSONWebKey{Key: c.key.Public()}}
	return c.post(c.url("key-change"), sign(key, "", c.url("key-change"), "", change))
}

func identifiers(kind, value string) object {
	return object{"identifiers": []object{{"type": kind, "value": value}}}
}

func (c *client) order(name string) *reply {
	return c.post(c.url("new-order"), identifiers("dns", name))
}

// answer responds to the challenge of the given type in an order's first authorisation.
func (c *client) answer(order *reply, kind string, payload object) *reply {
	for _, challenge := range c.post(order.Authorizations[0], nil).Challenges {
		if challenge.Type == kind {
			return c.post(challenge.URL, payload)
		}
	}
	c.t.Fatalf("the order has no %s challenge", kind)
	return nil
}

func newCSR(key crypto.Signer, names ...string) []byte {
	return testkit.Must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: names}, key))
}

func (c *client) finalize(order *reply, names ...string) *reply {
	return c.post(order.Finalize, object{"csr": encode(newCSR(enrolltest.NewKey(c.t), names...))})
}

func (c *client) download(order *reply) *x509.Certificate {
	return c.verify(c.post(order.want(c.t, "valid").Certificate, nil).http.Body.Bytes())
}

// obtain gets a certificate for a name that needs no challenge.
func (c *client) obtain(name string) *x509.Certificate {
	return c.download(c.finalize(c.order(name).want(c.t, "ready"), name))
}

func (c *client) revoke(cert *x509.Certificate, crlReason int) *reply {
	return c.post(c.url("revoke-cert"), object{"certificate": encode(cert.Raw), "reason": crlReason})
}

// verify checks that a PEM chain leads to the root, and returns its first certificate.
func (s *service) verify(chain []byte) *x509.Certificate {
	s.t.Helper()
	block, rest := pem.Decode(chain)
	if block == nil {
		s.t.Fatalf("not a certificate chain: %s", chain)
	}
	cert := testkit.Must(x509.ParseCertificate(block.Bytes))
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	options.Roots.AddCert(s.ca.Root)
	options.Intermediates.AppendCertsFromPEM(rest)
	if _, err := cert.Verify(options); err != nil {
		s.t.Fatal(err)
	}
	return cert
}
