package acme_test

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mholt/acmez/v3"
	zacme "github.com/mholt/acmez/v3/acme"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// A solver answers the challenges of acmez.
type solver struct{ *service }

func (s solver) Present(_ context.Context, ch zacme.Challenge) error {
	switch ch.Type {
	case "http-01":
		mux := http.NewServeMux()
		mux.HandleFunc(ch.HTTP01ResourcePath(), func(w http.ResponseWriter, r *http.Request) {
			if strings.Trim(r.Host, "[]") == ch.Identifier.Value {
				w.Write([]byte(ch.KeyAuthorization))
			}
		})
		s.serveHTTP01(mux)
	case "dns-01":
		s.txt.Store(ch.DNS01TXTRecordName(), ch.DNS01KeyAuthorization())
	case "tls-alpn-01":
		server := httptest.NewUnstartedServer(nil)
		server.TLS = &tls.Config{
			Certificates: []tls.Certificate{*testkit.Must(acmez.TLSALPN01ChallengeCert(ch))},
			NextProtos:   []string{"acme-tls/1"},
		}
		server.StartTLS()
		s.t.Cleanup(server.Close)
		s.ports.Store("443", server.Listener.Addr().String())
	}
	return nil
}

func (solver) CleanUp(context.Context, zacme.Challenge) error { return nil }

// acmez returns a client and its new account, whose credential is bound to the names.
func (s *service) acmez(names ...string) (*acmez.Client, zacme.Account) {
	roots := x509.NewCertPool()
	roots.AddCert(s.ca.Root)
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	c := &acmez.Client{
		Client: &zacme.Client{Directory: s.url("directory"), HTTPClient: web, PollInterval: time.Millisecond},
	}
	cred := s.credential(names...)
	account := zacme.Account{PrivateKey: enrolltest.NewKey(s.t), TermsOfServiceAgreed: true}
	err := account.SetExternalAccountBinding(s.t.Context(), c.Client, zacme.EAB{KeyID: cred.ID, MACKey: cred.Secret})
	if err != nil {
		s.t.Fatal(err)
	}
	return c, testkit.Must(c.NewAccount(s.t.Context(), account))
}

func TestChallenges(t *testing.T) {
	s := newService(t)
	c, account := s.acmez()
	for kind, name := range map[string]string{"http-01": www, "dns-01": "*." + www, "tls-alpn-01": other} {
		c.ChallengeSolvers = map[string]acmez.Solver{kind: solver{service: s}}
		certs, err := c.ObtainCertificateForSANs(t.Context(), account, enrolltest.NewKey(t), []string{name})
		if err != nil {
			t.Fatalf("%s: %v", kind, err)
		}
		if got := s.verify(certs[0].ChainPEM).DNSNames; !slices.Equal(got, []string{name}) {
			t.Errorf("%s: the certificate has the names %q, want %q", kind, got, name)
		}
	}
}

func TestChallengeRedirects(t *testing.T) {
	s := newService(t)
	for target, want := range map[string]string{
		"http://169.254.169.254/":   "--challenge-network",
		"https://[::ffff:10.0.0.1]": "--challenge-network",
		"http://" + other + ":22/":  "could not fetch",
		"/again":                    "could not fetch",
	} {
		s.serveHTTP01(http.RedirectHandler(target, http.StatusFound))
		c := s.account()
		failed := c.answer(c.order(www), "http-01", object{}).want(t, "invalid")
		if !strings.Contains(failed.Error.Detail, want) {
			t.Errorf("a redirect to %s: got %q, want %q", target, failed.Error.Detail, want)
		}
	}
}

func TestNetworkFunction(t *testing.T) {
	s, ctx := newService(t), t.Context()
	c, account := s.acmez(www)
	order := testkit.Must(c.NewOrder(ctx, account, zacme.Order{
		Identifiers: []zacme.Identifier{{Type: "NfInstanceId", Value: nfID}, {Type: "dns", Value: www}},
	}))
	challenge := testkit.Must(c.GetAuthorization(ctx, account, order.Authorizations[0])).Challenges[0]
	if challenge.Type != "tkauth-01" || challenge.TkAuthType != "atc" {
		t.Fatalf("got the challenge %+v", challenge)
	}
	challenge.Payload = s.token(account.PrivateKey, nfID)
	testkit.Must(c.InitiateChallenge(ctx, account, challenge))
	order = testkit.Must(c.FinalizeOrder(ctx, account, order,
		testkit.Must(acmez.NewCSR(enrolltest.NewKey(t), []string{www})).Raw))
	names := s.ca.Record(s.verify(testkit.Must(c.GetCertificateChain(ctx, account, order.Certificate))[0].ChainPEM)).
		Request.Names
	if names.NFInstanceID != nfID || !slices.Equal(names.NFTypes, []string{"AMF", "SMF"}) ||
		!slices.Equal(names.DNS, []string{www}) {
		t.Errorf("the request has the names %+v", names)
	}
}

// testRevokedCredential revokes one credential after it has created an account, and one before.
func testRevokedCredential(t *testing.T, s *service) {
	ctx := t.Context()
	c, bystander := s.acmez(www)
	register := func(cred *enroll.Credential) (zacme.Account, error) {
		account := zacme.Account{PrivateKey: enrolltest.NewKey(t)}
		err := account.SetExternalAccountBinding(ctx, c.Client, zacme.EAB{KeyID: cred.ID, MACKey: cred.Secret})
		if err != nil {
			t.Fatal(err)
		}
		return c.NewAccount(ctx, account)
	}
	used, unused := s.credential(www), s.credential(www)
	account := testkit.Must(c.AccountKeyRollover(ctx, testkit.Must(register(used)), enrolltest.NewKey(t)))
	for _, kid := range []string{used.ID, unused.ID, unused.ID} {
		if _, err := s.credentials.Revoke(ctx, kid, false); err != nil {
			t.Fatal(err)
		}
	}
	order := zacme.Order{Identifiers: []zacme.Identifier{{Type: "dns", Value: www}}}
	testkit.Must(c.NewOrder(ctx, bystander, order))
	if _, err := c.NewOrder(ctx, account, order); err == nil {
		t.Error("the account of a revoked credential created an order")
	}
	if _, err := register(unused); err == nil {
		t.Error("a revoked credential created an account")
	}
}

// testLifecycle takes acmez through a key change, a renewal, both kinds of revocation and the end of its account.
func testLifecycle(t *testing.T, s *service) {
	ctx := t.Context()
	c, account := s.acmez()
	c.ChallengeSolvers = map[string]acmez.Solver{"http-01": solver{service: s}}
	wantProblem := func(err error, kind string) {
		t.Helper()
		if p, _ := errors.AsType[zacme.Problem](err); p.Type != zacme.ProblemTypeNamespace+kind {
			t.Fatalf("got %v, want %s", err, kind)
		}
	}
	obtain := func(replaces *x509.Certificate) (*x509.Certificate, crypto.Signer) {
		key := enrolltest.NewKey(t)
		params := testkit.Must(acmez.OrderParametersFromCSR(account, testkit.Must(acmez.NewCSR(key, []string{www}))))
		params.Replaces = replaces
		return s.verify(testkit.Must(c.ObtainCertificate(ctx, params))[0].ChainPEM), key
	}
	first, firstKey := obtain(nil)

	account.Contact = []string{"mailto:ops@op-one.example"}
	testkit.Must(c.UpdateAccount(ctx, account))
	old := account
	account = testkit.Must(c.AccountKeyRollover(ctx, account, enrolltest.NewKey(t)))
	found := testkit.Must(c.GetAccount(ctx, zacme.Account{PrivateKey: account.PrivateKey}))
	if found.Location != old.Location || !slices.Equal(found.Contact, old.Contact) {
		t.Errorf("the new key has the account %+v, want %+v", found, old)
	}
	_, err := c.UpdateAccount(ctx, old)
	wantProblem(err, "unauthorized")

	window := testkit.Must(c.GetRenewalInfo(ctx, first)).SuggestedWindow
	if window.Start.Before(first.NotBefore.Add(12*time.Hour)) || !window.End.Before(first.NotAfter) {
		t.Errorf("the renewal window is %v", window)
	}
	second, _ := obtain(first)

	if err := errors.Join(c.RevokeCertificate(ctx, zacme.Account{}, first, firstKey, 1),
		c.RevokeCertificate(ctx, account, second, account.PrivateKey, 0)); err != nil {
		t.Fatal(err)
	}
	wantProblem(c.RevokeCertificate(ctx, account, first, account.PrivateKey, 0), "alreadyRevoked")
	if window := testkit.Must(c.GetRenewalInfo(ctx, second)).SuggestedWindow; window.End.After(second.NotBefore) {
		t.Errorf("a revoked certificate has the renewal window %v", window)
	}

	account.Status = "deactivated"
	testkit.Must(c.UpdateAccount(ctx, account))
	_, err = c.GetAccount(ctx, account)
	wantProblem(err, "unauthorized")
}
