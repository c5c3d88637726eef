package oidc

import (
	"crypto"
	"crypto/rand"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

// flood asks a number from one new address after another, until the page refuses.
func (o *operator) flood(method, number string) {
	for n := byte(10); tabAt(n).open(o.cfg.Issuer+accountPath).submit("start", "method", method, "phone",
		number).status == http.StatusOK; n++ {
	}
	o.prompter.prompts.running.Wait()
}

func TestPassLetsTheOwnerAskTheirSIM(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	s, prompts := o.connect(false), make(chan *callout.SignRequest, 100)
	s.answers(func(w http.ResponseWriter, r *http.Request, body []byte) {
		prompts <- unmarshal[callout.SignRequest](body)
		says(callout.SignAnswer{Result: callout.Declined})(w, r, body)
	})
	if o.flood(methodPhone, aliceNumber); len(prompts) != maxStrangers {
		t.Fatalf("the phone got %d prompts", len(prompts))
	}
	pass := (<-prompts).Pass
	b := tabAt(3).open(shop.authorizeURL("openid profile"))
	for _, wrong := range []string{
		"", "AAAAAAAAAA", o.hasher.pass(bobNumber, o.now()), o.hasher.pass(aliceNumber, o.now().Add(-2*passPeriod)),
	} {
		b.submit("start", "method", "phone", "phone", aliceNumber, "consent", "yes", "pass", wrong).shows(t,
			http.StatusTooManyRequests, `id="pass"`)
	}
	s.signsWith(alice.card)
	b.submit("start", "method", "phone", "phone", aliceNumber, "pass", pass).shows(t, http.StatusOK,
		`name="pass" value="`+pass)
	b.stopAt = "/login/" // The SIM may answer before the browser loads the page with the code.
	b.submit("start", "method", "phone", "phone", aliceNumber, "consent", "yes", "pass",
		strings.ToLower(pass[:5]+" "+pass[5:]))
	b.stopAt = "shop.example/"
	o.prompter.prompts.running.Wait()
	has(t, shop.claims(shop.redeem(b.result("code"))), "acr", ACRCard)
}

func TestStrangersLinkLetsTheOwnerOnboard(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	s := o.connect(false)
	o.imported(bobNumber, oldSIM)
	o.flood(methodLink, bobNumber)
	links := s.delivered()
	if len(links) != maxLinks {
		t.Fatalf("the phone got %d links", len(links))
	}
	b := tabAt(3).open(shop.authorizeURL("openid"))
	login := b.url
	b.askForLink(bobNumber).shows(t, http.StatusTooManyRequests, "Open the newest link")
	b.open(links[0].Data.URL).shows(t, http.StatusForbidden, "ask for a new one")
	refusedWith(t, o.authenticator().useLink(b, links[0].Data.URL), reason.BadOnboardingLink)
	b.open(login).askForLink(bobNumber).shows(t, http.StatusOK, "Check your messages")
	if result := o.authenticator().useLink(b, s.only(callout.OnboardingLink).URL); result["next"] == nil {
		t.Error(result)
	}
	s.only(callout.KeyAdded)

	for range maxUnapproved {
		b.open(shop.authorizeURL("openid")).askForLink(bobNumber).shows(t, http.StatusOK, "Check your messages")
	}
	b.open(shop.authorizeURL("openid")).askForLink(bobNumber).shows(t, http.StatusTooManyRequests, "too many")
}

func TestFormerOwnerCannotBlockANumber(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	signIn := func(who *subscriber) *tab {
		b := tabAt(3).open(shop.authorizeURL("openid")).enter(aliceNumber)
		who.approve()
		b.result("code")
		return b
	}
	former := signIn(alice)
	o.report(person.Change{Person: aliceNumber, Event: person.Recycled})
	next := signIn(o.enrol(aliceNumber, "Nina"))
	o.flood(methodPhone, aliceNumber)
	for former.open(shop.authorizeURL("openid")+"&prompt=login").enter(aliceNumber).status == http.StatusOK {
	}
	next.open(shop.authorizeURL("openid")+"&prompt=login").enter(aliceNumber).shows(t, http.StatusOK, `id="code"`)
}

func TestFullTableAdmitsANewAddress(t *testing.T) {
	testtier.Soak(t)
	for name, database := range map[string]func(testing.TB) string{
		"SQLite": storetest.SQLiteFile, "PostgreSQL": storetest.Postgres} {
		t.Run(name, func(t *testing.T) {
			o := newWorld(t).operatorOn("op-one", database(t))
			testkit.Must(o.cfg.DB.ExecContext(t.Context(),
				`WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < $1)
				INSERT INTO oidc_sessions (id, version, sender, data, purge_at)
				SELECT 'id' || i, 1, 'address:' || i, '{}', CAST($2 AS BIGINT) + i FROM n`,
				maxAnonymous+5, o.now().Add(pageLifetime/2).UnixMilli()))
			b := tabAt(2).open(o.cfg.Issuer+accountPath).submit("start", "method", "qr")
			o.skip(time.Second)
			tabAt(3).open(o.cfg.Issuer+accountPath).submit("start", "method", "qr").shows(t, http.StatusOK, "qr.png")
			b.open(b.url).shows(t, http.StatusOK, "qr.png")
			n := testkit.Must(store.Collect(t.Context(), o.cfg.DB, store.Single[int],
				`SELECT count(*) FROM oidc_sessions`))[0]
			if n != maxAnonymous+1 {
				t.Errorf("the table has %d rows", n)
			}
			expect(t, o.sessions.forgetMissed(t.Context(), o.hasher.target(aliceNumber)), reason.Accepted)
		})
	}
}

func TestSIMPromptNeedsTheTypedCode(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	s := o.connect(false)
	for _, typed := range []string{"", "guess"} {
		s.answers(func(w http.ResponseWriter, r *http.Request, body []byte) {
			signature := testkit.Must(alice.card.Sign(rand.Reader, unmarshal[callout.SignRequest](body).Hash,
				crypto.SHA256))
			says(callout.SignAnswer{Result: callout.Signed, Signature: signature, Code: typed})(w, r, body)
		})
		b := newTab().open(shop.authorizeURL("openid"))
		b.stopAt = "/login/"
		b.enter(aliceNumber).stopAt = "shop.example/"
		started := shop.post("/bc-authorize", "login_hint", "tel:"+aliceNumber, "scope", "openid",
			"matching_code", "true")
		o.prompter.prompts.running.Wait()
		if b.result("code") != "" {
			t.Errorf("the code %q approves a browser's login", typed)
		}
		has(t, shop.poll(started), "error", "access_denied")
	}
}

func TestAppCannotRepeatPrompts(t *testing.T) {
	t.Parallel()
	o, alice, bank := setup(t)
	s := o.connect(true)
	useUp := func() {
		t.Helper()
		for range maxMissed {
			has(t, bank.ask(aliceNumber, "openid"), "error", nil)
			o.prompter.prompts.running.Wait()
			o.skip(time.Hour)
		}
		describes(t, bank.ask(aliceNumber, "openid"), "slow_down", reason.LoginFlood)
	}
	useUp()

	// The app can still ask if it shows a code, or if the phone has given it a token.
	started := bank.post("/bc-authorize", "login_hint", "tel:"+aliceNumber, "scope", "openid", "matching_code", "true")
	if code := alice.request().Code; len(code) != 4 || !strings.HasSuffix(started.text("auth_req_id"), code) {
		t.Errorf("the phone wants the code %q for %v", code, started)
	}
	alice.approve()
	has(t, bank.claims(bank.poll(started)), "acr", ACRCard)
	o.prompter.prompts.running.Wait()
	s.answers(says(callout.TokenAnswer{Result: callout.Valid, Phone: aliceNumber}))
	has(t, bank.post("/bc-authorize", "login_hint", tokenHint+"t", "scope", "openid profile"), "error", nil)
	o.prompter.prompts.running.Wait()
	s.answers(nil)

	// The person lifts the limit by signing in to their account page.
	o.skip(pageLifetime)
	newTab().open(o.cfg.Issuer + accountPath).enter(aliceNumber)
	alice.approve()
	useUp()
	o.skip(missedLifetime)
	has(t, bank.ask(aliceNumber, "openid"), "error", nil)
}
