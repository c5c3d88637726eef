package oidc

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/apps/site"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const day = 24 * time.Hour

// An internet serves port 443 of the hosts below example.com.
type internet struct {
	responses sync.Map // from a URL to a site.File, the URL of a redirect, or a function to call before a 404
	requests  atomic.Int64
}

// newStrictWorld returns a world whose operators demand proofs.
func newStrictWorld(t *testing.T) (*world, *internet) {
	w, web := newWorld(t), new(internet)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		web.requests.Add(1)
		switch response, _ := web.responses.Load("https://" + r.Host + r.URL.Path); response := response.(type) {
		case site.File:
			_ = json.NewEncoder(w).Encode(response)
		case func():
			response()
			http.NotFound(w, r)
		case string:
			http.Redirect(w, r, response, http.StatusFound)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	w.internet = outbound.New(outbound.Config{TLS: server.Client().Transport.(*http.Transport).TLSClientConfig,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			if !strings.HasSuffix(address, ":443") {
				t.Errorf("an operator connects to %s", address)
			}
			return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
		}})
	return w, web
}

func (web *internet) publish(list ...site.Publication) {
	for _, p := range list {
		web.responses.Store(p.URL, p.File)
	}
}

func at(host string) Registration {
	return Registration{RedirectURIs: []string{"https://" + host + "/shop.example/cb"}} // A tab stops at this path.
}

// proved registers an app and publishes its files.
func (o *operator) proved(web *internet, r Registration) *app {
	a := o.register(r)
	web.publish(a.Publish...)
	o.expectProof(a, true, "")
	return a
}

func (o *operator) expectProof(a *app, proved bool, problem string) {
	o.t.Helper()
	got := testkit.Must(o.ShowApp(o.t.Context(), a.ID)).Proof
	if got.Proved != proved || !strings.Contains(got.Problem, problem) {
		o.t.Fatalf("got %+v, want %v and %q", got, proved, problem)
	}
}

// referTo returns the URL with which an operator sends a browser to another, whatever it knows about the app.
func (o *operator) referTo(home *operator, clientID string) string {
	sealed := testkit.Must(o.peers.seal(typeReferral, home.cfg.Ledger.Operator(), referral{
		RequestID: login.NewID(), ClientID: clientID, Scopes: []string{"openid"},
	}))
	return home.cfg.Issuer + referralPath + "?request=" + sealed
}

func TestOperatorCannotPoseAsAnApp(t *testing.T) {
	t.Parallel()
	w, web := newStrictWorld(t)
	ctx, one, two := t.Context(), w.operator("op-one"), w.operator("op-two")
	bank, quiz := one.proved(web, at("bank.example.com")), two.proved(web, at("quiz.example.com"))
	newTab().open(two.referTo(one, quiz.ID)).shows(t, http.StatusOK, "<strong>quiz.example.com</strong>")

	changed := *testkit.Must(apps.Lookup(two.cfg.Ledger, quiz.ID))
	changed.Origin = bank.Origin
	expect(t, apps.Register(ctx, two.cfg.Ledger, changed), reason.ContractRefused+2)

	for i, fake := range []apps.App{
		{Name: bank.Name, Origin: bank.Origin, Sector: bank.Sector},
		{Name: bank.Name, Origin: bank.Origin + ":8443", Sector: quiz.Sector},
		{Name: "The bank's users", Origin: quiz.Origin, Sector: bank.Sector},
		{Name: "\u202emoc.elpmaxe.knab", Origin: quiz.Origin, Sector: quiz.Sector},
	} {
		fake.ID, fake.Kind, fake.Operator = fmt.Sprint("op-two_fake-", i), apps.Server, "op-two"
		expect(t, apps.Register(ctx, two.cfg.Ledger, fake), reason.Accepted)
		for _, p := range site.Publications(&fake) {
			if strings.Contains(p.URL, "quiz") { // The other operator controls only this site.
				web.publish(p)
			}
		}
		newTab().open(two.referTo(one, fake.ID)).shows(t, http.StatusForbidden, "app-unproved")
	}
}

func TestExemptionIsForOwnSubscribers(t *testing.T) {
	t.Parallel()
	w, web := newStrictWorld(t)
	one, two := w.operator("op-one"), w.operator("op-two")
	alice, r := one.enrol(aliceNumber, "Alice"), at("wiki.example.com")
	r.Exempt = true
	wiki := one.register(r)
	tokens := wiki.signIn(alice, aliceNumber, "openid")
	wiki.claims(tokens)
	w.skip(2 * time.Minute)
	newTab().open(one.referTo(two, wiki.ID)).shows(t, http.StatusForbidden, "app-unproved")

	testkit.Must(one.UpdateApp(t.Context(), Update{ID: wiki.ID, Exempt: new(false)}))
	has(t, wiki.userinfo(tokens), "sub", nil)

	t.Log("an exempt app gets neither the sector nor the origin of a site that lists its apps, even during an outage")
	bank := one.proved(web, at("bank.example.com"))
	for _, fake := range []Registration{
		{Origin: wiki.Origin, Sector: bank.Sector},
		{Origin: bank.Origin, Sector: wiki.Sector},
	} {
		web.publish(bank.Publish...)
		fake.Exempt, fake.RedirectURIs = true, []string{}
		a := one.register(fake)
		if !a.Proof.Refused {
			t.Errorf("the proof does not show the site's refusal: %+v", a.Proof)
		}
		has(t, a.ask(aliceNumber, "openid"), "auth_req_id", nil)
		web.responses.Clear()
		one.expectProof(a, false, "the status is 404")
	}
}

// TestWithdrawnApp begins logins by every method, and then lets the site withdraw the app.
func TestWithdrawnApp(t *testing.T) {
	t.Parallel()
	w, web := newStrictWorld(t)
	ctx, o := t.Context(), w.operator("op-one")
	alice, r := o.enrol(aliceNumber, "Alice"), at("shop.example.com")
	r.SIMSwap = true
	shop := o.proved(web, r)
	tokens := shop.signIn(alice, aliceNumber, "openid profile")
	shop.ask(aliceNumber, "openid")
	pushed := alice.request()
	qr := newTab().open(shop.authorizeURL("openid")).submit("start", "method", "qr")
	passkey := newTab().open(shop.authorizeURL("openid")).submit("start", "method", "passkey")

	web.responses.Store(shop.Publish[0].URL, site.File{Apps: []site.Entry{}})
	o.expectProof(shop, false, "does not list the client id")
	if list := testkit.Must(alice.Pending(ctx)); len(list) > 0 {
		t.Errorf("the phone shows %+v", list)
	}
	expect(t, alice.Approve(ctx, pushed, phone.Choice{}), reason.AppUnproved)
	expect(t, errOf(alice.Scan(ctx, strings.Replace(qr.url, "/login/", phone.ScanPath, 1))), reason.AppUnproved)
	passkey.open(passkey.url).shows(t, http.StatusForbidden, "app-unproved")
	b := newTab().open(shop.authorizeURL("openid"))
	if b.status == http.StatusOK || !strings.Contains(b.body, "app-unproved") {
		t.Errorf("a new login gets %d: %s", b.status, b.body)
	}
	has(t, shop.ask(aliceNumber, "openid"), "auth_req_id", nil)
	has(t, shop.post("/token", "grant_type", "client_credentials", "scope", "sim-swap"), "access_token", nil)
	has(t, shop.userinfo(tokens), "name", nil)
	has(t, shop.refresh(tokens), "access_token", nil)
	expect(t, errOf(o.network.Access(ctx, tokens.text("access_token"))), reason.AppUnproved)

	web.publish(shop.Publish...)
	w.skip(2 * time.Minute)
	has(t, shop.userinfo(shop.refresh(tokens)), "name", "Alice")
}

func TestProofOverTime(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, database := range map[string]func(*testing.T) string{
		"SQLite":     func(t *testing.T) string { return storetest.SQLiteFile(t) },
		"PostgreSQL": func(t *testing.T) string { return storetest.Postgres(t) },
	} {
		t.Run(name, func(t *testing.T) {
			w, web := newStrictWorld(t)
			ctx, one, two := t.Context(), w.operator("op-one"), w.operatorOn("op-two", database(t))
			shop := one.proved(web, at("shop.example.com:8443"))
			address := shop.Publish[0].URL
			after := func(d time.Duration, want reason.Code) {
				t.Helper()
				w.skip(d)
				expect(t, one.sites.Maintain(ctx), reason.Accepted)
				expect(t, two.sites.Maintain(ctx), reason.Accepted)
				expect(t, errOf(two.clients.provedApp(shop.ID)), want)
			}
			after(0, reason.Accepted)
			before := web.requests.Load()
			after(23*time.Hour, reason.Accepted)
			after(time.Hour+time.Minute, reason.Accepted)
			if n := web.requests.Load() - before; n != 2 {
				t.Errorf("two operators sent %d requests in a day", n)
			}

			web.responses.Store("https://cdn.example.com/file", shop.Publish[0].File)
			web.responses.Store(address, "https://cdn.example.com/file")
			after(13*day, reason.Accepted)
			one.expectProof(shop, true, "the status is 302")
			if e := one.Expiries(ctx)[0]; e.Kind != "app_proof" || e.Name != shop.ID || e.At.After(w.now().Add(day)) {
				t.Errorf("the expiry is %+v", e)
			}
			if list := two.sites.Expiries(ctx); len(list) > 0 {
				t.Errorf("another operator's app can raise an alert: %+v", list)
			}
			after(day, reason.AppUnproved)

			web.publish(shop.Publish...)
			after(2*time.Minute, reason.Accepted)
			web.responses.Store(address, site.File{Apps: []site.Entry{}})
			w.skip(2 * day) // Maintain has fallen behind.
			expect(t, errOf(two.clients.provedApp(shop.ID)), reason.AppUnproved)
			web.responses.Delete(address)
			after(2*time.Hour, reason.AppUnproved)

			expect(t, one.RemoveApp(ctx, shop.ID), reason.Accepted)
			after(day, reason.UnknownApp)
			left := testkit.Must(store.Collect(ctx, two.cfg.DB, store.Single[string], `SELECT id FROM app_proofs`))
			if left != nil {
				t.Errorf("results remain for %v", left)
			}
		})
	}
}

func TestSectorAndName(t *testing.T) {
	t.Parallel()
	w, web := newStrictWorld(t)
	ctx, o := t.Context(), w.operator("op-one")
	alice, shop := o.enrol(aliceNumber, "Alice"), o.proved(web, at("shop.example.com"))
	sub := shop.claims(shop.signIn(alice, aliceNumber, "openid"))["sub"]

	u := Update{ID: shop.ID, Name: "Mall"}
	expect(t, errOf(o.UpdateApp(ctx, u)), reason.AppUnproved)
	file := shop.Publish[0]
	file.File.Apps = append(file.File.Apps, site.Entry{
		Operator: "op-one", ID: shop.ID, Name: "Mall", Kind: apps.Server,
	})
	web.publish(file)
	testkit.Must(o.UpdateApp(ctx, u))
	shop.ask(aliceNumber, "openid")
	if got := alice.request().Approval.AppName; got != "Mall" {
		t.Errorf("the phone shows %q", got)
	}
	alice.approve()

	r := at("outlet.example.com")
	r.Sector = shop.Sector
	outlet := o.register(r)
	web.publish(site.Publication{URL: file.URL, File: site.File{Apps: outlet.Publish[0].File.Apps}})
	o.expectProof(outlet, false, `does not list outlet.example.com under "hosts"`)
	web.publish(outlet.Publish[0])
	o.expectProof(outlet, false, "https://outlet.example.com/.well-known/quorate-app cannot be read: the status is 404")
	web.publish(outlet.Publish[1])
	o.expectProof(outlet, true, "")
	has(t, outlet.claims(outlet.signIn(alice, aliceNumber, "openid")), "sub", sub)
}

func TestOperatorCannotCauseUnlimitedRequests(t *testing.T) {
	t.Parallel()
	w, web := newStrictWorld(t)
	one := w.operator("op-one")
	for i := range 200 {
		fake := &apps.App{
			ID: fmt.Sprint(i / 2), Operator: "op-two", Origin: "https://victim.example.com",
			Sector: "victim.example.com",
		}
		expect(t, one.sites.Require(fake), reason.AppUnproved)
	}
	// The clock is real, so a very slow run may see a second minute.
	if n := web.requests.Load(); n < 60 || n >= 100 {
		t.Errorf("100 apps caused %d requests", n)
	}
	honest := &apps.App{
		ID: "shop", Operator: "op-three", Origin: "https://shop.example.com", Sector: "shop.example.com",
	}
	web.publish(site.Publications(honest)...)
	expect(t, one.sites.Require(honest), reason.Accepted)
}
