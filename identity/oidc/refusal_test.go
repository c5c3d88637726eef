package oidc

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

func TestReplayedApproval(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	shop.ask(aliceNumber, "openid")
	answer := testkit.Must(alice.Sign(alice.request(), phone.Choice{}))
	expect(t, alice.Send(t.Context(), answer), reason.Accepted)
	expect(t, alice.Send(t.Context(), answer), reason.LoginNotPending)

	second := shop.ask(aliceNumber, "openid")
	answer.RequestID = alice.request().ID
	expect(t, alice.Send(t.Context(), answer), reason.BadPersonSignature)
	has(t, shop.poll(second), "error", "authorization_pending")
}

func TestAlteredApproval(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	started := shop.ask(aliceNumber, "openid phone")
	for name, alter := range map[string]func(*login.Approval){
		"issuer":  func(a *login.Approval) { a.Issuer = "https://other.example" },
		"client":  func(a *login.Approval) { a.ClientID = "other" },
		"request": func(a *login.Approval) { a.RequestID = login.NewID() },
		"nonce":   func(a *login.Approval) { a.Nonce = "other" },
		"scopes":  func(a *login.Approval) { a.Scopes = []string{"openid"} },
		"expires": func(a *login.Approval) { a.Expires++ },
	} {
		t.Log(name)
		r := alice.request()
		alter(&r.Approval)
		expect(t, alice.Approve(t.Context(), r, phone.Choice{}), reason.BadPersonSignature)
	}
	answer := testkit.Must(alice.Sign(alice.request(), phone.Choice{Declined: []string{"phone_number"}}))
	answer.Consent.Claims = []string{"phone_number"}
	expect(t, alice.Send(t.Context(), answer), reason.BadPersonSignature)

	r := alice.request()
	r.Approval.Claims = append(r.Approval.Claims, "name") // The app did not ask for it.
	expect(t, alice.Approve(t.Context(), r, phone.Choice{}), reason.ApprovalMismatch)
	r = alice.request()
	answer.Consent, answer.Signature = nil, testkit.Must(login.Sign(alice.card, r.ApprovalMessage(nil)))
	expect(t, alice.Send(t.Context(), answer), reason.ApprovalMismatch)
	has(t, shop.poll(started), "error", "authorization_pending")
}

func TestAnotherPersonsCard(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	bob := o.enrol(bobNumber, "Bob")
	started := shop.ask(aliceNumber, "openid")
	if list := testkit.Must(bob.Pending(t.Context())); len(list) > 0 {
		t.Errorf("another person sees %+v", list)
	}
	r := alice.request()
	expect(t, bob.Approve(t.Context(), r, phone.Choice{}), reason.WrongPerson)
	expect(t, bob.Deny(t.Context(), r), reason.WrongPerson)
	expect(t, o.phoneWith("", newCard()).Approve(t.Context(), r, phone.Choice{}), reason.UnknownPerson)

	aliceKey := testkit.Must(login.CardKey(alice.card)).ID()
	answer := testkit.Must(bob.Sign(r, phone.Choice{}))
	answer.KeyID = aliceKey
	expect(t, bob.Send(t.Context(), answer), reason.BadPersonSignature)
	query := phone.Query{KeyID: aliceKey, Time: o.now().Unix()}
	query.Signature = testkit.Must(login.Sign(bob.card, query.Message(o.cfg.Issuer)))
	expect(t, errOf(o.approvals.pending(t.Context(), query)), reason.UnknownPerson)
	has(t, shop.poll(started), "error", "authorization_pending")
}

func TestWrongMatchingCode(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	for _, wrong := range []func(string) string{
		func(string) string { return "" },
		func(code string) string { return string(code[0]^1) + code[1:] },
	} {
		b := newTab().open(shop.authorizeURL("openid")).enter(aliceNumber)
		r := alice.request()
		expect(t, alice.Approve(t.Context(), r, phone.Choice{Code: wrong(r.Code)}), reason.WrongMatchingCode)
		expect(t, alice.Approve(t.Context(), r, phone.Choice{Code: r.Code}), reason.LoginNotPending)
		if got := b.result("error"); got != "access_denied" {
			t.Errorf("the app gets the error %q", got)
		}
	}
}

func TestExpiredRequest(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	approved := newTab().open(shop.authorizeURL("openid")).enter(aliceNumber)
	alice.approve()
	code := approved.result("code")
	started := shop.ask(aliceNumber, "openid")
	r := alice.request()
	b := newTab().open(shop.authorizeURL("openid")).enter(aliceNumber)

	o.skip(answerLifetime)
	expect(t, alice.Approve(t.Context(), r, phone.Choice{}), reason.LoginExpired)
	has(t, shop.poll(started), "error", "expired_token")
	has(t, shop.redeem(code), "error", "invalid_grant")
	b.open(b.url).shows(t, http.StatusOK, "has expired")

	b.submit("restart").enter(aliceNumber)
	alice.approve()
	shop.claims(shop.redeem(b.result("code")))
}

func TestReusedCode(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	issue := func() string {
		b := newTab().open(shop.authorizeURL("openid")).enter(aliceNumber)
		alice.approve()
		code := b.result("code")
		if again := b.result("code"); again != "" {
			t.Error("a reload gives another code")
		}
		return code
	}
	code := issue()
	has(t, shop.redeem(code[:idLength]+"X"), "error", "invalid_grant")
	tokens := shop.redeem(code)
	shop.claims(tokens)
	has(t, shop.redeem(code), "error", "invalid_grant")
	has(t, shop.userinfo(tokens), "error", "invalid_token") // RFC 6749, section 4.1.2

	has(t, o.register(Registration{}).redeem(issue()), "error", "invalid_grant")
	has(t, shop.post("/token", "grant_type", "authorization_code", "code", issue(), "redirect_uri",
		shop.RedirectURIs[0],
		"code_verifier", verifier+"x"), "error", "invalid_grant")

	var wg sync.WaitGroup
	var redeemed atomic.Int32
	code = issue()
	for range 8 {
		wg.Go(func() {
			if shop.redeem(code)["id_token"] != nil {
				redeemed.Add(1)
			}
		})
	}
	if wg.Wait(); redeemed.Load() != 1 {
		t.Errorf("concurrent requests redeemed one code %d times", redeemed.Load())
	}
}

func TestUnregisteredRedirect(t *testing.T) {
	t.Parallel()
	_, _, shop := setup(t)
	for _, uri := range []string{
		"https://shop.example/cb/other", "https://shop.example/cb?x=1", "https://evil.shop.example/cb", "",
	} {
		shop.RedirectURIs = []string{uri}
		for _, scope := range []string{"openid", "unknown"} { // Not even an error may go there.
			newTab().open(shop.authorizeURL(scope)).shows(t, http.StatusBadRequest, "invalid_request")
		}
	}
}

func TestSuspendedPerson(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	tokens := shop.signIn(alice, aliceNumber, "openid")
	approved := shop.ask(aliceNumber, "openid")
	alice.approve()
	shop.ask(aliceNumber, "openid")
	r := alice.request()

	expect(t, o.cfg.Persons.Suspend(t.Context(), alice.did), reason.Accepted)
	for _, err := range []error{alice.Approve(t.Context(), r, phone.Choice{}), errOf(alice.Pending(t.Context()))} {
		expect(t, err, reason.PersonSuspended)
		if !strings.Contains(err.Error(), "ask Operator One") {
			t.Errorf("the phone is not told whom to ask: %v", err)
		}
	}
	has(t, shop.ask(aliceNumber, "openid"), "error", "unknown_user_id")
	has(t, shop.poll(approved), "error", "invalid_grant")
	has(t, shop.userinfo(tokens), "error", "invalid_token")
	has(t, shop.refresh(tokens), "error", "invalid_grant")
}

func TestKeySwappedInTheDatabase(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	b := newTab().open(shop.authorizeURL("openid")).enter(aliceNumber)
	r := alice.request()

	intruder := o.phoneWith(alice.did, newCard())
	old, swapped := testkit.Must(login.CardKey(alice.card)), testkit.Must(login.CardKey(intruder.card))
	testkit.Must(o.cfg.DB.Exec(`UPDATE person_keys SET id = $1`, swapped.ID()))
	expect(t, intruder.Approve(t.Context(), r, phone.Choice{Code: r.Code}), reason.UnknownPerson)
	testkit.Must(o.cfg.DB.Exec(`UPDATE person_records SET body = replace(body, $1, $2)`,
		base64.StdEncoding.EncodeToString(old.SPKI), base64.StdEncoding.EncodeToString(swapped.SPKI)))
	expect(t, intruder.Approve(t.Context(), r, phone.Choice{Code: r.Code}), reason.RecordMismatch)
	if b.result("code") != "" {
		t.Error("the intruder is signed in")
	}
}

func TestFloodOfRequests(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	for range 2 * maxUnapproved { // Approved requests do not count.
		shop.claims(shop.signIn(alice, aliceNumber, "openid"))
	}
	for range maxUnapproved { // Abandoned ones do.
		newTab().open(shop.authorizeURL("openid")).enter(aliceNumber).submit("restart")
	}
	var wg sync.WaitGroup
	for range 3 * maxUnapproved {
		wg.Go(func() { shop.ask(aliceNumber, "openid") })
	}
	wg.Wait()
	if n := len(testkit.Must(alice.Pending(t.Context()))); n != maxMissed {
		t.Errorf("the phone has %d requests", n)
	}
	describes(t, shop.ask(aliceNumber, "openid"), "slow_down", reason.LoginFlood)
	b := newTab().open(shop.authorizeURL("openid"))
	b.enter(aliceNumber).shows(t, http.StatusTooManyRequests, "too many requests")
	b.submit("start", "method", "qr").shows(t, http.StatusOK, "qr.png")

	o.skip(missedLifetime)
	shop.claims(shop.signIn(alice, aliceNumber, "openid"))
}

func TestBrowserDoesNotLearnWhoSubscribes(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	const suspended, stranger = "+8613800000003", "+8613800000004"
	expect(t, o.cfg.Persons.Suspend(t.Context(), o.enrol(suspended, "Sam").did), reason.Accepted)
	transcript := func(number string) (all string) {
		for range maxUnapproved + 1 {
			b := newTab().open(shop.authorizeURL("openid"))
			id := path.Base(b.url)
			for _, step := range []func(){func() { b.enter(number) }, func() { b.open(b.url + "/status") }} {
				step()
				all += http.StatusText(b.status) +
					matchingCode.ReplaceAllString(strings.NewReplacer(id, "", number[1:], "").Replace(b.body), "")
			}
		}
		return all
	}
	want := transcript(aliceNumber)
	if transcript(suspended) != want || transcript(stranger) != want || !strings.Contains(want, "Too Many Requests") {
		t.Error("the responses depend on the number")
	}
}

func TestAnotherBrowser(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	b := newTab().open(shop.authorizeURL("openid")).enter(aliceNumber)
	other := newTab().open(shop.authorizeURL("openid"))
	other.open(b.url).shows(t, http.StatusForbidden, "another browser")
	alice.approve()
	other.open(b.url).shows(t, http.StatusForbidden, reason.WrongBrowser.String())
	other.open(strings.Replace(b.url, "/login/", "/authorize/", 1)).shows(t, http.StatusNotFound, "")

	forged := testkit.Must(http.NewRequest(http.MethodPost, b.url+"/cancel", nil))
	forged.Header.Set("Sec-Fetch-Site", "cross-site")
	b.show(b.Do(forged)).shows(t, http.StatusForbidden, "")
	shop.claims(shop.redeem(b.result("code")))
}

// FuzzAnswer checks that nothing but the card's signature approves a login.
func FuzzAnswer(f *testing.F) {
	o, alice, shop := setup(f)
	shop.ask(aliceNumber, "openid phone")
	r := alice.request()
	answer := testkit.Must(o.phoneWith("", newCard()).Sign(r, phone.Choice{}))
	answer.KeyID = testkit.Must(login.CardKey(alice.card)).ID()
	f.Add(testkit.Must(json.Marshal(answer)))
	f.Add([]byte(`{"request_id":"` + r.ID + `","deny":true,"consent":null}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, path := range []string{phone.AnswersPath, phone.RequestsPath, releasePath} {
			w := httptest.NewRecorder()
			o.ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body)))
			if w.Code/100 != 4 {
				t.Errorf("%s answers %d: %s", path, w.Code, w.Body)
			}
		}
	})
}

func TestEndorsementDisguisedAsALogin(t *testing.T) {
	t.Parallel()
	one := newWorld(t).operator("op-one")
	alice := one.enrol(aliceNumber, "Alice")
	one.register(Registration{}).ask(aliceNumber, "openid")
	r := alice.request()
	r.NewKey = &phone.NewKey{DID: alice.did, Version: 1, Key: testkit.Must(login.CardKey(newCard()))}
	expect(t, errOf(alice.Sign(r, phone.Choice{})), reason.ApprovalMismatch)
}
