package acme_test

import (
	"crypto"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/mholt/acmez/v3"
	zacme "github.com/mholt/acmez/v3/acme"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// open adds an open credential that grants names after a challenge.
func (s *service) open(directory string, names ...string) *enroll.Credential {
	return testkit.Must(s.credentials.Add(s.t.Context(), enroll.CredentialSettings{
		Open: true, Directory: directory, Policy: enroll.Rules(enroll.Challenge, names...),
	}))
}

func (s *service) update(cred *enroll.Credential) {
	testkit.Must(s.credentials.Update(s.t.Context(), cred.ID, cred.CredentialSettings))
}

// visitor returns a client of a directory that has no account yet.
func (s *service) visitor(directory string) *client {
	return &client{service: s, key: enrolltest.NewKey(s.t), directory: directory}
}

// join creates the client's account without a binding.
func (c *client) join() *client {
	c.kid = c.post(c.url("new-account"), object{}).want(c.t, "valid").location
	return c
}

// prove orders a name, and passes its dns-01 challenge.
func (c *client) prove(name string) *reply {
	order := c.order(name).want(c.t, "pending")
	challenge := zacme.Challenge{KeyAuthorization: c.keyAuthorization(order)}
	c.txt.Store("_acme-challenge."+name, challenge.DNS01KeyAuthorization())
	c.answer(order, "dns-01", object{}).want(c.t, "valid")
	return order
}

func (c *client) keyAuthorization(order *reply) string {
	return c.post(order.Authorizations[0], nil).Challenges[0].Token + "." +
		encode(testkit.Must((&jose.JSONWebKey{Key: c.key.Public()}).Thumbprint(crypto.SHA256)))
}

func TestDirectoriesTellTheTruth(t *testing.T) {
	s := newService(t)
	s.open("", www)
	s.open("my acme@corp", www)
	testkit.Must(s.credentials.Add(t.Context(),
		enroll.CredentialSettings{Directory: "bound", Policy: enroll.Rules(enroll.Allow, other)}))
	for path, required := range map[string]bool{
		"/acme/directory": true, "/acme/bound/directory": true, "/acme/device-identity/directory": false,
		"/acme/open/directory": false, "/2.0/acme/open/directory": false, "/acme/my%20acme@corp/directory": false,
	} {
		var directory struct {
			NewAccount string
			Meta       struct{ ExternalAccountRequired bool }
		}
		testkit.Check(t, json.Unmarshal(s.do("GET", s.web.URL+path, "", nil).http.Body.Bytes(), &directory))
		c := &client{service: s, key: s.ca.AddDevice(enrolltest.Good).Key}
		r := c.post(directory.NewAccount, object{})
		if directory.Meta.ExternalAccountRequired != required || (r.http.Code == http.StatusCreated) == required {
			t.Errorf("%s is %+v, and answers a request without a binding with %s", path, directory, r.http.Body)
		}
	}
	s.do("GET", s.url("other/directory"), "", nil).wantProblem(t, 404, "malformed", reason.ACMEResourceNotFound)
}

func TestAccountStaysInItsDirectory(t *testing.T) {
	s := newService(t)
	s.open("a", www)
	s.open("b", other)
	bound := testkit.Must(s.credentials.Add(t.Context(),
		enroll.CredentialSettings{Directory: "bound", Policy: enroll.Rules(enroll.Allow, "x."+www)}))
	device, _ := s.deviceAccount()
	accounts := []*client{s.visitor("a").join(), s.visitor("b").join(), s.account(), device}
	for _, directory := range []string{"", "a"} {
		c := s.visitor(directory)
		if r := c.register(bound, c.key); directory == "" {
			r.wantProblem(t, 403, "unauthorized", reason.ACMECredentialRefused)
		} else { // An open directory ignores the binding, so the account gets nothing from it.
			c.kid = r.want(t, "valid").location
			c.order("x."+www).wantProblem(t, 400, "rejectedIdentifier", reason.NameNotAllowed)
		}
	}
	c := s.visitor("bound")
	c.register(s.credential(), c.key).wantProblem(t, 403, "unauthorized", reason.ACMECredentialRefused)
	accounts = append(accounts, s.accountOf(bound))
	for _, c := range accounts {
		for _, elsewhere := range accounts {
			if c == elsewhere {
				continue
			}
			moved := &client{service: s, key: c.key, kid: c.kid, directory: elsewhere.directory}
			moved.order(www).wantProblem(t, 403, "unauthorized", reason.ClientUnauthenticated)
			moved.kid = ""
			moved.post(moved.url("new-account"), object{}).wantProblem(t, 403, "unauthorized",
				reason.ClientUnauthenticated)
		}
	}
}

func TestOpenCredentialCanBeDisabled(t *testing.T) {
	s := newService(t)
	cred := s.open("acme", www)
	c := s.visitor("acme").join()
	cert, ready, pending := c.download(c.finalize(c.prove(www), www)), c.prove(www), c.order(www)

	cred.Disabled = true
	s.update(cred)
	for _, r := range []*reply{
		s.visitor("acme").post(c.url("new-account"), object{}), c.order(www), c.finalize(ready, www),
		c.answer(pending, "dns-01", object{}),
	} {
		r.wantProblem(t, 403, "unauthorized", reason.CredentialRefused)
	}
	if r := c.revoke(cert, 0); r.http.Code != http.StatusOK {
		t.Errorf("revoking: %s", r.http.Body)
	}
	cred.Disabled = false
	s.update(cred)
	s.advance(10 * enroll.DefaultCredentialLifetime)
	s.visitor("acme").join()
	c.download(c.finalize(c.prove(www), www))
}

func TestChallengeTypes(t *testing.T) {
	const address = "10.20.0.5"
	s := newService(t)
	cred := s.open("acme", "*."+enrolltest.Namespace, "10.20.0.0/16")
	c := s.visitor("acme").join()
	offered := func(kind, value string) (types []string) {
		if order := c.post(c.url("new-order"), identifiers(kind, value)); order.Code != reason.NameNotAllowed {
			for _, challenge := range c.post(order.Authorizations[0], nil).Challenges {
				types = append(types, challenge.Type)
			}
		}
		return types
	}
	early := c.order(www)
	for _, tt := range []struct {
		allowed []string
		want    string
	}{
		{nil, "[http-01 dns-01 tls-alpn-01] [http-01 tls-alpn-01]"},
		{[]string{"dns-01", "http-01"}, "[http-01 dns-01] [http-01]"},
		{[]string{"dns-01"}, "[dns-01] []"},
	} {
		cred.Challenges = tt.allowed
		s.update(cred)
		if got := fmt.Sprint(offered("dns", www), offered("ip", address)); got != tt.want {
			t.Errorf("%q: a name and an address get %s, want %s", tt.allowed, got, tt.want)
		}
	}
	c.answer(early, "http-01", object{}).wantProblem(t, 404, "malformed", reason.ACMEResourceNotFound)
}

func TestAddressChallenges(t *testing.T) {
	s := newService(t)
	s.open("acme", www, "10.20.0.0/16", "fd00::/64")
	c, _ := s.acmez()
	c.Client = &zacme.Client{Directory: s.url("acme/directory"), HTTPClient: c.HTTPClient, PollInterval: c.PollInterval}
	account := testkit.Must(c.NewAccount(t.Context(), zacme.Account{PrivateKey: enrolltest.NewKey(t)}))
	for _, kind := range []string{"http-01", "tls-alpn-01"} {
		c.ChallengeSolvers = map[string]acmez.Solver{kind: solver{service: s}}
		for _, address := range []string{"10.20.0.5", "fd00::5"} {
			certs, err := c.ObtainCertificateForSANs(t.Context(), account, enrolltest.NewKey(t), []string{address})
			if err != nil {
				t.Fatalf("%s for %s: %v", kind, address, err)
			}
			if got := s.ca.Record(s.verify(certs[0].ChainPEM)).Request.Proven; !slices.Equal(got, []string{address}) {
				t.Errorf("%s has proven %q, want %s", kind, got, address)
			}
		}
	}
	stranger := s.visitor("acme").join()
	stranger.post(stranger.url("new-order"), identifiers("ip", "10.21.0.5")).
		wantProblem(t, 400, "rejectedIdentifier", reason.NameNotAllowed)
}

// The step CLI asks for the validation while its own server is still starting.
func TestChallengeIsRepeated(t *testing.T) {
	for listensAt, want := range map[int]string{3: "valid", 4: "invalid"} {
		s := newRetryingService(t, []time.Duration{0, 0})
		s.open("acme", www)
		c := s.visitor("acme").join()
		order, attempts := c.order(www), 0
		response := c.keyAuthorization(order)
		responder := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte(response)) })
		s.hang = func() {
			if attempts++; attempts == listensAt {
				s.serveHTTP01(responder)
			}
		}
		c.answer(order, "http-01", object{}).want(t, want)
	}
}

// A stranger who controls one host must not be able to explore the others.
func TestOpenChallengeIsNoProbe(t *testing.T) {
	s := newService(t)
	cred := s.open("acme", www)
	cred.Networks = []netip.Prefix{netip.MustParsePrefix("10.20.0.0/16")}
	s.update(cred)
	c := s.visitor("acme").join()
	follow := func(target string) (result *reply, reached bool) {
		order := c.order(www)
		response, requests := c.keyAuthorization(order), make(chan bool, 1)
		s.serveHTTP01(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Host == www {
				http.Redirect(w, r, strings.Replace(target, "/PATH", r.URL.Path, 1), http.StatusFound)
				return
			}
			if requests <- true; r.Host == "10.20.0.1" {
				w.Write([]byte(response))
			}
		}))
		return c.answer(order, "http-01", object{}), len(requests) > 0
	}
	if r, _ := follow("http://10.20.0.1/PATH"); r.Status != "valid" {
		t.Errorf("a redirect to a central responder: %s", r.http.Body)
	}
	wrong, _ := follow("http://10.20.0.2/PATH")
	if closed, _ := follow("https://10.20.0.2/PATH"); wrong.Error.Detail != closed.Error.Detail {
		t.Errorf("an open port gives %q, and a closed one %q", wrong.Error.Detail, closed.Error.Detail)
	}
	for _, target := range []string{
		"http://10.20.0.1/admin/reboot", "http://10.20.0.1/PATH?reboot=1", "http://admin:guess@10.20.0.1/PATH",
		"http://10.20.0.1:8080/PATH", "http://10.21.0.1/PATH",
	} {
		if r, reached := follow(target); reached || r.Status != "invalid" {
			t.Errorf("a redirect to %s was followed: %s", target, r.http.Body)
		}
	}
}

func TestOpenCredentialRespectsOthers(t *testing.T) {
	s := newService(t)
	s.open("acme", www, "*."+enrolltest.Namespace, "10.20.0.0/16")
	s.open("second", "both."+enrolltest.Namespace)
	testkit.Must(s.credentials.Add(t.Context(),
		enroll.CredentialSettings{Policy: enroll.Rules(enroll.Allow, www, other, "10.20.0.5")}))
	c := s.visitor("acme").join()
	for _, id := range [][2]string{{"dns", www}, {"dns", other}, {"ip", "10.20.0.5"}, {"NfInstanceId", nfID},
		{"dns", enrolltest.DeviceDomain}} {
		c.post(c.url("new-order"), identifiers(id[0], id[1])).
			wantProblem(t, 400, "rejectedIdentifier", reason.NameNotAllowed)
	}
	c.order("both."+enrolltest.Namespace).want(t, "pending") // An open credential reserves nothing.
}

func TestOpenAccountCannotRevokeWhatCredentialGranted(t *testing.T) {
	s := newService(t)
	s.open("acme", www)
	cert := s.accountOf(testkit.Must(s.credentials.Add(t.Context(),
		enroll.CredentialSettings{Policy: enroll.Rules(enroll.Allow, "*."+enrolltest.Namespace)}))).obtain(www)
	c := s.visitor("acme").join()
	c.prove(www)
	c.revoke(cert, 0).wantProblem(t, 403, "unauthorized", reason.NotOwnCertificate)
}
