package oidc

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry/registrytest"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const (
	aliceNumber = "+8613800000001"
	bobNumber   = "+8613900000002"
	verifier    = "a-code-verifier-of-at-least-forty-three-characters"
)

// TestMain hides the default transport's CloseIdleConnections. Closing any httptest.Server would call it, and that can
// break a request of a parallel test.
func TestMain(m *testing.M) {
	http.DefaultTransport = struct{ http.RoundTripper }{http.DefaultTransport}
	m.Run()
}

func errOf[T any](_ T, err error) error { return err }

// expect checks an error's reason code. reason.Accepted stands for nil.
func expect(t testing.TB, err error, want reason.Code) {
	t.Helper()
	if code, ok := reason.CodeOf(err); code != want || err != nil && !ok {
		t.Fatalf("got %v, want %v", err, want)
	}
}

// A world is a ledger in memory, a clock and a directory of operators.
type world struct {
	t        testing.TB
	ledger   *registrytest.Consortium
	internet *http.Client // if it is nil, apps need no proof
	ahead    atomic.Int64 // of the clock, in nanoseconds

	mu        sync.Mutex
	published map[string]Operator
}

func newWorld(t testing.TB) *world {
	return &world{t: t, ledger: registrytest.New(t), published: map[string]Operator{}}
}

func (w *world) now() time.Time       { return time.Now().Add(time.Duration(w.ahead.Load())) }
func (w *world) skip(d time.Duration) { w.ahead.Add(int64(d)) }

func (w *world) Operators() ([]Operator, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Values(w.published)), nil
}

func (w *world) LegalName(operator string) string {
	return map[string]string{"op-one": "Operator One", "op-two": "Operator Two"}[operator]
}

func (w *world) Sync(_ context.Context, self Operator) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.published[self.Name] = self
	return nil
}

// An operator is a provider with a listener.
type operator struct {
	*Provider
	*world
	server  *httptest.Server
	current atomic.Pointer[Provider] // the instance that answers
}

func (w *world) operator(name string) *operator {
	return w.operatorOn(name, storetest.SQLiteFile(w.t))
}

func (w *world) operatorOn(name, database string) *operator {
	ctx, o := w.t.Context(), &operator{world: w}
	db, ledger := testkit.Must(servicedb.Open(ctx, database)), w.ledger.Operator(name)
	if !servicedb.IsPostgres(database) { // No test here cuts the power.
		testkit.Must(db.ExecContext(ctx, `PRAGMA synchronous = OFF`))
	}
	o.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		o.current.Load().ServeHTTP(w, r)
	}))
	w.t.Cleanup(func() { o.server.Close(); db.Close() })
	vault := secretstest.Open(w.t, db)
	addFirstKeys(ctx, db, vault, w.now())
	o.Provider = testkit.Must(New(ctx, Config{
		Issuer: strings.Replace(o.server.URL, "127.0.0.1", "localhost", 1), DB: db, Secrets: vault, Ledger: ledger,
		Phones:    Phones{App: true},
		Persons:   testkit.Must(person.New(person.Config{DB: db, Ledger: ledger, Consortium: "test", Now: w.now})),
		Directory: w, Sites: w.internet, AcceptUncheckedApps: w.internet == nil, Outbound: outbound.Loopback(),
		Now: w.now,
	}))
	o.current.Store(o.Provider)
	expect(w.t, o.Maintain(ctx), reason.Accepted)
	return o
}

// sharedRSAKey signs the first ID tokens of every operator. Generating one for each would take much of the tests' time.
var sharedRSAKey = sync.OnceValue(func() *rsa.PrivateKey { return testkit.Must(rsa.GenerateKey(rand.Reader, 2048)) })

// addFirstKeys stores an operator's first generation of token keys. The key for messages between operators is its own.
func addFirstKeys(ctx context.Context, db *store.DB, vault *secrets.Store, now time.Time) {
	keys := testkit.Must(json.Marshal(jose.JSONWebKeySet{
		Keys: []jose.JSONWebKey{
			{Key: sharedRSAKey(), Algorithm: "RS256", Use: "sig", KeyID: KeyIDPrefix + rand.Text()},
			{
				Key:       testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)),
				Algorithm: "ES256",
				Use:       "sig",
				KeyID:     KeyIDPrefix + rand.Text(),
			},
		},
	}))
	testkit.Must(db.ExecContext(ctx, `INSERT INTO oidc_keys (generation, active_from, jwks) VALUES (1, $1, $2)`,
		now.UnixMilli(), testkit.Must(vault.Encrypt(ctx, db, "oidc_keys.jwks", int64(1), keys))))
}

// restart replaces the instance that answers by one that shares only the database.
func (o *operator) restart() { o.current.Store(testkit.Must(New(o.t.Context(), o.cfg))) }

// A subscriber is an enrolled person with their phone.
type subscriber struct {
	*phone.Client
	t    testing.TB
	did  string
	card crypto.Signer
}

func newCard() crypto.Signer {
	return testkit.Must(esim.NewSoftKey())
}

func (o *operator) phoneWith(did string, card crypto.Signer) *subscriber {
	return &subscriber{testkit.Must(phone.New(phone.Config{Issuer: o.cfg.Issuer, Card: card, Now: o.now})),
		o.t, did, card}
}

func (o *operator) enrol(number, name string) *subscriber {
	card := newCard()
	enrolled := testkit.Must(o.cfg.Persons.Enrol(o.t.Context(), person.Enrolment{
		Phone:        number,
		Possession:   testkit.Must(person.ProvePossession(card, number)),
		SIMChangedAt: o.now(),
		Claims: map[string]any{
			"name":       name,
			"given_name": name,
			"birthdate":  "1990-01-02",
			"id_number":  "secret",
		},
	}))[0]
	expect(o.t, enrolled.Err, reason.Accepted)
	return o.phoneWith(enrolled.DID, card)
}

// request returns the newest pending request.
func (s *subscriber) request() *phone.Request {
	s.t.Helper()
	list, err := s.Pending(s.t.Context())
	if err != nil || len(list) == 0 {
		s.t.Fatalf("no request is pending: %v", err)
	}
	return &list[0]
}

func (s *subscriber) approve(declined ...string) {
	s.t.Helper()
	r := s.request()
	expect(s.t, s.Approve(s.t.Context(), r, phone.Choice{Code: r.Code, Declined: declined}), reason.Accepted)
}

// withdraw withdraws all consents of a subscriber.
func (o *operator) withdraw(s *subscriber) {
	for _, r := range testkit.Must(o.cfg.Persons.Consents(o.t.Context(), s.did, "")) {
		expect(o.t, o.cfg.Persons.WithdrawConsent(o.t.Context(), s.did, r.Consent.ID), reason.Accepted)
	}
}

// An object is a JSON response or the claims of a token.
type object map[string]any

func (o object) text(name string) string { s, _ := o[name].(string); return s }

// An app is a relying party.
type app struct {
	*Client
	t testing.TB
}

func (o *operator) register(r Registration) *app {
	r.Name, r.CIBA = cmp.Or(r.Name, "Demo shop"), true
	if r.RedirectURIs == nil {
		r.RedirectURIs = []string{"https://shop.example/cb"}
	}
	return &app{testkit.Must(o.RegisterApp(o.t.Context(), r)), o.t}
}

func decode(resp *http.Response, err error) (o object) {
	defer testkit.Must(resp, err).Body.Close()
	_ = json.NewDecoder(resp.Body).Decode(&o) // A revocation has no body.
	return o
}

// form takes names and values in turn.
func form(pairs ...string) url.Values {
	v := url.Values{}
	for pair := range slices.Chunk(pairs, 2) {
		v.Add(pair[0], pair[1])
	}
	return v
}

func (a *app) post(path string, pairs ...string) object {
	req := testkit.Must(http.NewRequest(http.MethodPost, a.Issuer+path, strings.NewReader(form(pairs...).Encode())))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if a.Secret != "" {
		req.SetBasicAuth(a.ID, a.Secret)
	}
	return decode(http.DefaultClient.Do(req))
}

func (a *app) ask(number, scope string) object {
	return a.post("/bc-authorize", "login_hint", "tel:"+number, "scope", scope)
}

func (a *app) poll(started object) object {
	return a.post("/token", "grant_type", "urn:openid:params:grant-type:ciba", "auth_req_id",
		started.text("auth_req_id"))
}

func (a *app) redeem(code string) object {
	return a.post("/token", "grant_type", "authorization_code", "code", code, "redirect_uri", a.RedirectURIs[0],
		"code_verifier", verifier)
}

func (a *app) refresh(tokens object) object {
	return a.post("/token", "grant_type", "refresh_token", "refresh_token", tokens.text("refresh_token"))
}

func (a *app) userinfo(tokens object) object {
	req := testkit.Must(http.NewRequest(http.MethodGet, a.Issuer+"/userinfo", nil))
	req.Header.Set("Authorization", "Bearer "+tokens.text("access_token"))
	return decode(http.DefaultClient.Do(req))
}

// signIn runs a whole login by CIBA and returns the tokens.
func (a *app) signIn(s *subscriber, number, scope string, declined ...string) object {
	a.t.Helper()
	started := a.ask(number, scope)
	s.approve(declined...)
	return a.poll(started)
}

func (a *app) keys() (set jose.JSONWebKeySet) {
	resp := testkit.Must(http.Get(a.Issuer + "/jwks"))
	defer resp.Body.Close()
	expect(a.t, json.NewDecoder(resp.Body).Decode(&set), reason.Accepted)
	return set
}

// claims verifies the ID token in a response.
func (a *app) claims(tokens object) (claims object) {
	a.t.Helper()
	token, err := jwt.ParseSigned(tokens.text("id_token"),
		[]jose.SignatureAlgorithm{jose.SignatureAlgorithm(a.IDTokenAlg)})
	if err == nil {
		err = token.Claims(a.keys(), &claims)
	}
	if err != nil || claims["iss"] != a.Issuer || claims["aud"] != a.ID {
		a.t.Fatalf("no valid ID token in %v: %v", tokens, err)
	}
	return claims
}

// has checks names and values, which it takes in turn. A nil value means that the name is absent.
func has(t testing.TB, o object, pairs ...any) {
	t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if got := o[pair[0].(string)]; got != pair[1] {
			t.Fatalf("%s is %v, want %v, in %v", pair[0], got, pair[1], o)
		}
	}
}

func (a *app) authorizeURL(scope string) string {
	return a.Issuer + "/authorize?" + form("client_id", a.ID, "redirect_uri", a.RedirectURIs[0], "response_type",
		"code", "scope", scope,
		"state", "s", "nonce", "n", "code_challenge", base64.RawURLEncoding.EncodeToString(digest(verifier)),
		"code_challenge_method", "S256").Encode()
}

// A tab is a browser without scripts. It does not follow a redirect whose URL contains stopAt.
type tab struct {
	http.Client
	stopAt string

	url    string // of the page, without a query
	status int
	body   string
	next   *url.URL // the redirect that was not followed
}

func newTab() *tab {
	b := &tab{stopAt: "shop.example/"}
	b.Jar = testkit.Must(cookiejar.New(nil))
	b.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if strings.Contains(r.URL.String(), b.stopAt) {
			return http.ErrUseLastResponse
		}
		return nil
	}
	return b
}

func (b *tab) show(resp *http.Response, err error) *tab {
	defer testkit.Must(resp, err).Body.Close()
	b.status, b.body = resp.StatusCode, string(testkit.Must(io.ReadAll(resp.Body)))
	b.next, _ = resp.Location()
	if resp.Request.Method == http.MethodGet {
		b.url, _, _ = strings.Cut(resp.Request.URL.String(), "?")
	}
	return b
}

func (b *tab) open(address string) *tab { return b.show(b.Get(address)) }

func (b *tab) submit(action string, pairs ...string) *tab {
	return b.show(b.PostForm(b.url+"/"+action, form(pairs...)))
}

// enter types a number and agrees to these claims.
func (b *tab) enter(number string, claims ...string) *tab {
	pairs := []string{"method", "phone", "phone", number, "consent", "yes"}
	for _, c := range claims {
		pairs = append(pairs, "claim", c)
	}
	return b.submit("start", pairs...)
}

// result reloads the page and returns a parameter of the redirect to the app, or "".
func (b *tab) result(name string) string {
	if b.open(b.url).next == nil {
		return ""
	}
	return b.next.Query().Get(name)
}

var matchingCode = regexp.MustCompile(`id="code">(\d{4})<`)

func (b *tab) shows(t testing.TB, status int, text string) {
	t.Helper()
	if b.status != status || b.next != nil || !strings.Contains(b.body, text) {
		t.Fatalf("got status %d and redirect %v, want %d and %q in:\n%s", b.status, b.next, status, text, b.body)
	}
}
