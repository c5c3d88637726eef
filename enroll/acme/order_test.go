package acme_test

import (
	"context"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mholt/acmez/v3"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

// TestDatabases runs the tests that cover every query: on SQLite, and on two instances that share a PostgreSQL
// database.
func TestDatabases(t *testing.T) {
	testtier.Slow(t)
	run := func(t *testing.T, dbs ...*store.DB) {
		t.Run("acmez", func(t *testing.T) {
			testLifecycle(t, newService(t, dbs...))
			var kinds int
			if err := dbs[0].QueryRow(`SELECT count(DISTINCT action) FROM audit_records`).Scan(&kinds); kinds != 2 {
				t.Errorf("the audit trail has %d kinds of records, want a key change and a deactivation: %v",
					kinds, err)
			}
		})
		t.Run("parallel", func(t *testing.T) { testParallel(t, newService(t, dbs...)) })
		t.Run("purge", func(t *testing.T) { testPurge(t, newService(t, dbs...)) })
		t.Run("accounts", func(t *testing.T) { testAccounts(t, newService(t, dbs...)) })
		t.Run("imported accounts", func(t *testing.T) { testImportedAccounts(t, newService(t, dbs...)) })
		t.Run("imported bindings", func(t *testing.T) { testImportedBindings(t, newService(t, dbs...)) })
		t.Run("strangers", func(t *testing.T) { testStrangersRows(t, newService(t, dbs...)) })
		t.Run("revoked credential", func(t *testing.T) { testRevokedCredential(t, newService(t, dbs...)) })
	}
	t.Run("SQLite", func(t *testing.T) { run(t, storetest.SQLite(t)) })
	t.Run("PostgreSQL", func(t *testing.T) {
		source := storetest.Postgres(t)
		first := testkit.Must(servicedb.Open(t.Context(), source))
		second := testkit.Must(servicedb.Open(t.Context(), source))
		defer first.Close()
		defer second.Close()
		run(t, first, second)
	})
}

// race sends eight requests at once. Exactly one must succeed, and race returns its reply.
func race(t *testing.T, refusal reason.Code, send func() *reply) *reply {
	t.Helper()
	replies := make([]*reply, 8)
	var wg sync.WaitGroup
	for i := range replies {
		wg.Go(func() { replies[i] = send() })
	}
	wg.Wait()
	replies = slices.DeleteFunc(replies, func(r *reply) bool { return r.Code == refusal })
	if len(replies) != 1 {
		t.Fatalf("%d requests were not refused with %s, want 1", len(replies), refusal)
	}
	return replies[0]
}

func testParallel(t *testing.T, s *service) {
	c := s.account(www)
	body := sign(c.key, c.kid, s.url("new-order"), s.nonce(), identifiers("dns", www))
	order := race(t, reason.RequestReplayed, func() *reply { return s.send(s.url("new-order"), body) }).want(t, "ready")

	c.download(race(t, reason.ACMEOrderNotReady, func() *reply { return c.finalize(order, www) }))
	if n := s.ca.Signed(); n != 1 {
		t.Errorf("the CA signed %d certificates, want 1", n)
	}
	if got := c.post(c.kid+"/orders", nil).Orders; !slices.Equal(got, []string{order.location}) {
		t.Errorf("the account has the orders %q, want only %q", got, order.location)
	}

	cred := s.credential()
	race(t, reason.CredentialSpent, func() *reply {
		c := s.stranger()
		return c.register(cred, c.key)
	}).want(t, "valid")
}

func testPurge(t *testing.T, s *service) {
	c := s.account(www)
	unused, valid := c.order(www), c.finalize(c.order(www), www)
	purge := func(after time.Duration) {
		s.advance(after)
		if err := s.Purge(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	body := sign(c.key, c.kid, c.kid, s.nonce(), nil)
	s.send(c.kid, body).want(t, "valid")
	for _, after := range []time.Duration{time.Minute, time.Hour} {
		purge(after)
		s.send(c.kid, body).wantProblem(t, 400, "badNonce", reason.RequestReplayed)
	}
	var nonces int
	if err := s.db.QueryRow(`SELECT count(*) FROM acme_nonces`).Scan(&nonces); err != nil || nonces != 0 {
		t.Errorf("%d old nonces are left: %v", nonces, err)
	}
	c.post(unused.location, nil).want(t, "ready")

	purge(3 * 24 * time.Hour)
	c.post(unused.location, nil).wantProblem(t, 404, "malformed", reason.ACMEResourceNotFound)
	c.post(valid.location, nil).want(t, "valid")
	purge(30 * 24 * time.Hour)
	c.post(valid.location, nil).wantProblem(t, 404, "malformed", reason.ACMEResourceNotFound)
}

func TestProcessing(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	s.ca.SetPending(true)
	failed := c.finalize(c.order(www), www).want(t, "processing")
	s.ca.Abandon()
	c.post(failed.location, nil).want(t, "invalid").Error.wantProblem(t, 500, "serverInternal", reason.RequestAbandoned)

	order := c.finalize(c.order(www), www).want(t, "processing")
	s.advance(time.Hour)
	r := c.post(order.location, nil).want(t, "processing")
	if r.Certificate != "" || r.http.Header().Get("Retry-After") == "" {
		t.Errorf("a processing order has the headers %v and the body %s", r.http.Header(), r.http.Body)
	}
	c.post(strings.Replace(order.location, "/order/", "/certificate/", 1), nil).wantProblem(t, 404, "malformed",
		reason.ACMEResourceNotFound)
	s.ca.SetPending(false)
	c.download(c.post(order.location, nil))
}

func TestCrashDuringFinalize(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	crash := func(journalled bool) *reply {
		s.ca.issue = func(ctx context.Context, req enroll.Request) (*enroll.Issued, error) {
			if journalled {
				s.ca.Issuer.Issue(ctx, req)
			}
			panic("crash")
		}
		order := c.order(www)
		func() {
			defer func() { recover() }()
			c.finalize(order, www)
		}()
		return order
	}
	c.download(c.post(crash(true).location, nil))

	order := crash(false)
	c.post(order.location, nil).want(t, "ready")
	s.ca.issue = nil
	c.download(c.finalize(order, www))
}

// The issuer reports a request as pending while it is still writing its journal, and that write can fail.
func TestPendingRequestIsLost(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	s.ca.issue = func(context.Context, enroll.Request) (*enroll.Issued, error) { return nil, enroll.ErrPending }
	order := c.finalize(c.order(www), www).want(t, "processing")
	c.post(order.location, nil).want(t, "processing")
	s.advance(2 * time.Minute)
	c.post(order.location, nil).want(t, "invalid").Error.wantProblem(t, 500, "serverInternal", reason.RequestAbandoned)
}

func TestLedgerUnavailable(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	order := c.order(www)
	s.ca.SetUnavailable(true)
	for _, r := range []*reply{c.order(www), c.finalize(order, www)} {
		r.wantProblem(t, 503, "serverInternal", reason.LedgerUnavailable)
		if h := r.http.Header(); h.Get("Retry-After") == "" || h.Get("Replay-Nonce") == "" {
			t.Errorf("the client cannot retry with the headers %v", h)
		}
	}
	s.ca.SetUnavailable(false)
	c.download(c.finalize(order, www))
}

// The issuer can journal a request and then fail. A retry must not get a second certificate, nor one for a key that it
// did not ask for. It gets the first certificate even if the first attempt has used up the credential.
func TestRetryAfterUncertainFailure(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	csr := object{"csr": encode(newCSR(enrolltest.NewKey(t), www))}
	orders := []*reply{c.order(www), c.order(www), c.order(www)}
	s.ca.issue = func(ctx context.Context, req enroll.Request) (*enroll.Issued, error) {
		s.ca.Issuer.Issue(ctx, req)
		s.ca.SetUnavailable(true)
		return nil, enroll.ErrUnavailable
	}
	for _, order := range orders {
		c.post(order.Finalize, csr).wantProblem(t, 503, "serverInternal", reason.LedgerUnavailable)
		s.ca.SetUnavailable(false)
	}
	s.ca.issue = nil
	c.download(c.post(orders[0].Finalize, csr))
	c.finalize(orders[1], www).wantProblem(t, 403, "orderNotReady", reason.ACMEOrderNotReady)
	s.ca.issue = func(context.Context, enroll.Request) (*enroll.Issued, error) {
		return nil, reason.New(reason.CredentialSpent, "")
	}
	c.download(c.post(orders[2].Finalize, csr))
	if n := s.ca.Signed(); n != len(orders) {
		t.Errorf("the CA signed %d certificates for %d orders", n, len(orders))
	}
}

// An order that changes while the issuer works still ends with its certificate.
func TestDeactivationDuringFinalize(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	order := c.order(www)
	s.ca.issue = func(ctx context.Context, req enroll.Request) (*enroll.Issued, error) {
		c.post(order.Authorizations[0], object{"status": "deactivated"}).want(t, "deactivated")
		return s.ca.Issuer.Issue(ctx, req)
	}
	c.download(c.finalize(order, www))
}

// A client may deactivate its authorisations after a finalize request has failed, although the issuer has the request.
func TestDeactivationAfterUncertainFailure(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	order, csr := c.order(www), object{"csr": encode(newCSR(enrolltest.NewKey(t), www))}
	s.ca.issue = func(ctx context.Context, req enroll.Request) (*enroll.Issued, error) {
		s.ca.Issuer.Issue(ctx, req)
		s.ca.SetUnavailable(true)
		return nil, enroll.ErrUnavailable
	}
	c.post(order.Finalize, csr).wantProblem(t, 503, "serverInternal", reason.LedgerUnavailable)
	s.ca.SetUnavailable(false)
	c.post(order.Authorizations[0], object{"status": "deactivated"}).want(t, "deactivated")
	c.post(strings.TrimSuffix(order.Finalize, "/finalize"), nil).want(t, "valid")
}

// With SQLite, the ACME server writes an order twice, and nothing else.
func TestWritesOfAnOrder(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	written := func() (rows int) {
		testkit.Check(t, s.db.DB.QueryRow(`SELECT total_changes()`).Scan(&rows))
		return rows
	}
	before := written()
	c.obtain(www)
	if n := written() - before; n != 2 {
		t.Errorf("an order has written %d rows, want 2", n)
	}
}

func TestRestartAllowsNoReplay(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	body := sign(c.key, c.kid, c.kid, s.nonce(), nil)
	s.send(c.kid, body).want(t, "valid")
	s.restart()
	refusal := s.send(c.kid, body)
	refusal.wantProblem(t, 400, "badNonce", reason.RequestReplayed)
	s.send(c.kid, sign(c.key, c.kid, c.kid, refusal.http.Header().Get("Replay-Nonce"), nil)).want(t, "valid")
}

func TestDevice(t *testing.T) {
	s := newService(t)
	c, device := s.deviceAccount()
	if name := c.post(c.kid, nil).DeviceName; name != device.DNSName {
		t.Errorf("the account has the device name %q, want %q", name, device.DNSName)
	}
	if detail := c.order(www).Detail; !strings.Contains(detail, device.DNSName) {
		t.Errorf("the refusal %q does not name the device", detail)
	}
	cert := c.download(c.post(c.order(device.DNSName).Finalize,
		object{"csr": encode(newCSR(device.Key, device.DNSName))}))
	if client := s.ca.Record(cert).Request.Client; client == nil || client.Device.KeyID != device.KeyID {
		t.Errorf("the request has the client %+v, want the device", client)
	}
	if r := c.revoke(cert, 4); r.http.Code != http.StatusOK || !s.ca.Record(cert).Revoked {
		t.Errorf("revoking: %d %s", r.http.Code, r.http.Body)
	}
}

func TestCredentialFixesNetworkFunction(t *testing.T) {
	s := newService(t)
	cred := testkit.Must(s.credentials.Add(t.Context(), enroll.CredentialSettings{
		Policy: enroll.Rules(enroll.Allow, strings.ToUpper(www)), Template: "nf", NFInstanceID: nfID,
		NFTypes: []string{"AMF"},
	}))
	c := s.accountOf(cred)
	s.advance(2 * enroll.DefaultCredentialLifetime) // The account outlives the secret.
	req := s.ca.Record(c.obtain(www)).Request
	if req.Template != "nf" || req.Names.NFInstanceID != nfID || req.Client.Credential != cred.ID ||
		req.Account != path.Base(c.kid) {
		t.Errorf("a plain order led to the request %+v", req)
	}
	newOrder := s.url("new-order")
	c.post(newOrder, identifiers("NfInstanceId", nfID)).want(t, "ready")
	c.post(newOrder, identifiers("NfInstanceId", "f"+nfID[1:])).wantProblem(t, 400, "rejectedIdentifier",
		reason.NameNotAllowed)
	s.account().post(newOrder, identifiers("NfInstanceId", nfID)).wantProblem(t, 400, "rejectedIdentifier",
		reason.NameNotAllowed)

	open := c.order(www)
	cred.Policy = enroll.Rules(enroll.Allow, other)
	testkit.Must(s.credentials.Update(t.Context(), cred.ID, cred.CredentialSettings))
	c.finalize(open, www).wantProblem(t, 400, "rejectedIdentifier", reason.NameNotAllowed)
}

// An account that has passed a challenge for all names of a certificate may revoke it (RFC 8555 section 7.6).
func TestRevocationAfterChallenge(t *testing.T) {
	s := newService(t)
	cert := s.account(www).obtain(www)
	c, account := s.acmez()
	c.ChallengeSolvers = map[string]acmez.Solver{"http-01": solver{service: s}}
	second := testkit.Must(c.ObtainCertificateForSANs(t.Context(), account, enrolltest.NewKey(t), []string{www}))
	if proven := s.ca.Record(s.verify(second[0].ChainPEM)).Request.Proven; !slices.Equal(proven, []string{www}) {
		t.Errorf("the request has the proven names %q", proven)
	}
	err := c.RevokeCertificate(t.Context(), account, cert, account.PrivateKey, 0)
	if err != nil || !s.ca.Record(cert).Revoked {
		t.Errorf("revoking: %v", err)
	}
}

// testAccounts lists and deactivates the accounts of a credential with two uses.
func testAccounts(t *testing.T, s *service) {
	ctx := t.Context()
	cred := testkit.Must(s.credentials.Add(ctx, enroll.CredentialSettings{
		Policy: enroll.Rules(enroll.Allow, www), Uses: 2,
	}))
	first, second := s.accountOf(cred), s.accountOf(cred)
	(&client{service: s, key: first.key}).register(cred, first.key).want(t, "valid") // Finding an account is not a use.
	if err := s.DeactivateAccount(ctx, path.Base(first.kid)); err != nil {
		t.Fatal(err)
	}
	first.order(www).wantProblem(t, 403, "unauthorized", reason.ACMEAccountDeactivated)
	second.obtain(www)
	page := testkit.Must(s.Accounts(ctx, acme.AccountFilter{Credential: cred.ID}, "", 1))
	page = append(page, testkit.Must(s.Accounts(ctx, acme.AccountFilter{Credential: cred.ID}, page[0].ID, 5))...)
	valid := testkit.Must(s.Accounts(ctx, acme.AccountFilter{Credential: cred.ID, Status: "valid"}, "", 5))
	if len(page) != 2 || len(valid) != 1 || valid[0].ID != path.Base(second.kid) {
		t.Errorf("the credential has the accounts %+v, of which %+v are valid", page, valid)
	}
	if code, _ := reason.CodeOf(s.DeactivateAccount(ctx, "unknown")); code != reason.ACMEAccountUnknown {
		t.Errorf("deactivating an unknown account: got %s", code)
	}
}

func TestRequestedValidity(t *testing.T) {
	s := newService(t)
	c, now := s.account(www), time.Now().Truncate(time.Second)
	order := func(notBefore, notAfter time.Time) *reply {
		payload := identifiers("dns", www)
		payload["notBefore"], payload["notAfter"] = notBefore, notAfter
		return c.post(c.url("new-order"), payload)
	}
	// The step CLI sends both dates, also when they are zero.
	for _, dates := range [][2]time.Time{{}, {now, now.Add(time.Hour)}} {
		cert := c.download(c.finalize(order(dates[0], dates[1]), www))
		if got := s.ca.Record(cert).Request.NotAfter; !got.Equal(dates[1]) {
			t.Errorf("the issuer was asked for %v, want %v", got, dates[1])
		}
	}
	order(now.Add(time.Hour), time.Time{}).wantProblem(t, 400, "malformed", reason.RequestUnsupported)
	order(time.Time{}, now.Add(-time.Hour)).wantProblem(t, 400, "malformed", reason.RequestMalformed)
}
