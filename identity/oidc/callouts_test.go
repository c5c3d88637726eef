package oidc

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"encoding/asn1"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

func describes(t *testing.T, response object, kind string, code reason.Code) {
	t.Helper()
	if response["error"] != kind || !strings.HasPrefix(response.text("error_description"), code.String()) {
		t.Errorf("got %v, want %s and %v", response, kind, code)
	}
}

func TestSIMCallout(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	s := o.connect(false)
	asked := make(chan *callout.SignRequest, 1)
	s.answers(func(w http.ResponseWriter, r *http.Request, body []byte) {
		request := unmarshal[callout.SignRequest](body)
		var pair []*big.Int
		testkit.Must(asn1.Unmarshal(testkit.Must(alice.card.Sign(rand.Reader, request.Hash, crypto.SHA256)), &pair))
		raw := append(pair[0].FillBytes(make([]byte, 32)), pair[1].FillBytes(make([]byte, 32))...)
		says(callout.SignAnswer{Result: callout.Signed, Signature: raw, Code: request.Code})(w, r, body)
		asked <- request
	})
	b := newTab().open(shop.authorizeURL("openid profile"))
	b.stopAt = "/login/" // The SIM may answer before the browser loads the page with the code.
	b.enter("138 0000 0001", "name")
	b.stopAt = "shop.example/"
	o.prompter.prompts.running.Wait()
	r := <-asked
	if r.Phone != aliceNumber || r.AppOrigin != "https://shop.example" || len(r.Code) != 4 || len(r.Claims) != 1 {
		t.Errorf("the platform got %+v", r)
	}
	has(t, shop.claims(shop.redeem(b.result("code"))), "acr", ACRCard, "name", "Alice", "birthdate", nil)

	s.signsWith(alice.card)
	started := shop.post("/bc-authorize", "login_hint", "tel:"+aliceNumber, "scope", "openid")
	o.prompter.prompts.running.Wait()
	has(t, shop.claims(shop.poll(started)), "acr", ACRCard)
}

func TestSIMPlatformMisbehaves(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	s, bob := o.connect(false), o.enrol(bobNumber, "Bob")
	another := testkit.Must(alice.card.Sign(rand.Reader, digest("another request"), crypto.SHA256))
	for name, c := range map[string]struct {
		prepare func()
		want    reason.Code
	}{
		"declined":        {func() { s.answers(says(object{"result": "declined"})) }, reason.LoginDenied},
		"unreachable":     {func() { s.answers(nil) }, reason.CalloutFailed},
		"another's card":  {func() { s.signsWith(bob.card) }, reason.CalloutFailed},
		"an unknown card": {func() { s.signsWith(newCard()) }, reason.CalloutFailed},
		"another request": {func() { s.answers(says(object{"result": "signed", "signature": another})) },
			reason.CalloutFailed},
		"no signature": {func() { s.answers(says(object{"result": "signed", "KeyID": "x"})) }, reason.CalloutFailed},
		"too large": {func() { s.answers(says(object{"result": "declined", "x": strings.Repeat("x", 1<<20)})) },
			reason.CalloutFailed},
		"a failure": {func() {
			s.answers(func(w http.ResponseWriter, _ *http.Request, _ []byte) { w.WriteHeader(500) })
		}, reason.CalloutFailed},
	} {
		t.Run(name, func(t *testing.T) {
			o.skip(pageLifetime)
			c.prepare()
			started := shop.ask(aliceNumber, "openid")
			o.prompter.prompts.running.Wait()
			describes(t, shop.poll(started), "access_denied", c.want)
			if c.want == reason.CalloutFailed { // A browser must not learn that the number is enrolled.
				b := newTab().open(shop.authorizeURL("openid")).enter(aliceNumber)
				o.prompter.prompts.running.Wait()
				b.open(b.url).shows(t, http.StatusOK, `id="code"`)
			}
		})
	}
}

func TestSlowSIMPlatform(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	s, release := o.connect(false), make(chan struct{})
	s.signsWith(alice.card)
	sign, arrived := s.answer, make(chan struct{}, 1)
	s.answers(func(w http.ResponseWriter, r *http.Request, body []byte) {
		arrived <- struct{}{}
		select {
		case <-release:
			sign(w, r, body)
		case <-r.Context().Done():
		}
	})
	started := shop.ask(aliceNumber, "openid")
	<-arrived
	has(t, shop.poll(started), "error", "authorization_pending")
	o.skip(answerLifetime)
	release <- struct{}{}
	o.prompter.prompts.running.Wait()
	has(t, shop.poll(started), "error", "expired_token")

	// The service stops waiting when the request expires.
	late := o.sessions.draft(flowCIBA, ask{})
	late.Deadline = o.now().Add(50 * time.Millisecond)
	question := callout.SignRequest{Phone: aliceNumber, Prompt: callout.Prompt{Kind: phone.SignIn}}
	question.AppOrigin = "https://shop.example"
	key := testkit.Must(o.cfg.Persons.Get(t.Context(), alice.did)).Keys[0].Key
	expect(t, errOf(o.prompter.callSIM(t.Context(), late, question, nil, []login.Key{key})), reason.CalloutFailed)
}

func TestOperatorToken(t *testing.T) {
	t.Parallel()
	o, alice, bank := setup(t)
	ask := func(token, scope string, more ...string) object {
		return bank.post("/bc-authorize", append(more, "login_hint", tokenHint+token, "scope", scope)...)
	}
	has(t, ask("t", "openid"), "error", "invalid_request")
	s := o.connect(true)
	s.answers(says(callout.TokenAnswer{Result: callout.Valid, Phone: aliceNumber}))

	tokens := bank.poll(ask("first", "openid "+camara.ScopeVerify))
	has(t, bank.claims(tokens), "acr", ACRNetwork, "consent", nil)
	req := testkit.Must(http.NewRequest(http.MethodPost, o.cfg.Issuer+camara.NumberVerificationPath+"verify",
		strings.NewReader(`{"phoneNumber":"`+aliceNumber+`"}`)))
	req.Header = http.Header{
		"Authorization": {"Bearer " + tokens.text("access_token")},
		"Content-Type":  {"application/json"},
	}
	has(t, decode(http.DefaultClient.Do(req)), "devicePhoneNumberVerified", true)
	describes(t, ask("first", "openid"), "unknown_user_id", reason.BadOperatorToken)
	silent := bank.poll(ask("second", "openid"))
	has(t, silent, "refresh_token", nil)
	has(t, bank.userinfo(silent), "sub", bank.claims(tokens)["sub"])
	if events := s.delivered(); len(events) != 0 {
		t.Errorf("silent logins sent %+v", events)
	}

	// For anything else, the token only says whom to ask.
	for _, more := range [][]string{
		{"openid profile"},
		{"openid offline_access"},
		{"openid login_proof", "nonce", "n"},
		{"openid", "acr_values", ACRCard},
	} {
		started := ask(rand.Text(), more[0], more[1:]...)
		has(t, bank.poll(started), "error", "authorization_pending")
		if e := s.only(callout.LoginRequest); e.Phone != aliceNumber || e.URL != "" {
			t.Errorf("the event is %+v", e)
		}
		alice.approve(phone.ProofClaim) // The ledger in memory has no proofs.
		has(t, bank.claims(bank.poll(started)), "acr", ACRCard, "sub", bank.claims(tokens)["sub"])
	}
	o.prompter.prompts.running.Wait()

	for _, c := range []struct {
		answer any
		kind   string
		code   reason.Code
	}{
		{object{"result": "invalid", "phone": aliceNumber}, "unknown_user_id", reason.BadOperatorToken},
		{object{"result": "valid", "phone": bobNumber}, "unknown_user_id", reason.UnknownPerson},
		{object{"result": "valid", "phone": aliceNumber[1:]}, errorUnavailable, reason.CalloutFailed},
		{object{"phone": aliceNumber}, errorUnavailable, reason.CalloutFailed},
		{"yes", errorUnavailable, reason.CalloutFailed},
	} {
		s.answers(says(c.answer))
		describes(t, ask(rand.Text(), "openid"), c.kind, c.code)
	}
	s.answers(func(_ http.ResponseWriter, r *http.Request, _ []byte) { <-r.Context().Done() })
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	expect(t, errOf(o.prompter.tokenOwner(ctx, "slow", bank.ID, "https://shop.example")), reason.CalloutFailed)
	s.answers(says(callout.TokenAnswer{Result: callout.Valid, Phone: aliceNumber}))
	has(t, ask("slow", "openid"), "error", nil)

	expect(t, o.cfg.Persons.Suspend(t.Context(), alice.did), reason.Accepted)
	has(t, ask("third", "openid"), "error", "unknown_user_id")
	has(t, bank.userinfo(silent), "error", "invalid_token")
}

func TestKeyNotices(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	s, ctx := o.connect(false), t.Context()
	add := func() (*person.Person, error) {
		return o.cfg.Persons.AddKey(ctx, alice.did, person.NewKey{
			Card: new(testkit.Must(person.ProvePossession(newCard(), aliceNumber))),
		})
	}
	who := testkit.Must(add())
	added := s.only(callout.KeyAdded)
	testkit.Must(o.cfg.Persons.RemoveKey(ctx, alice.did, added.KeyID))
	removed := s.only(callout.KeyRemoved)
	if removed.KeyID != who.Keys[1].ID() || removed.DID != alice.did || removed.Phone != aliceNumber {
		t.Errorf("the notice is %+v", removed)
	}

	// An instance is killed after it has queued two notices. Only one of the changes reached the ledger.
	for _, id := range []string{who.Keys[0].ID(), added.KeyID} {
		_, queue, err := o.cfg.Phones.Webhook.Prepare(ctx, callout.Notices, alice.did, callout.Event{
			Type: callout.KeyAdded,
			Data: callout.Data{Phone: aliceNumber, DID: alice.did, KeyID: id, Expires: o.now().Add(time.Hour)},
		})
		expect(t, store.Transact(ctx, o.cfg.DB, func(tx *store.Tx) error { queue(tx); return err }), reason.Accepted)
	}
	if events := s.delivered(); len(events) != 0 {
		t.Errorf("undecided changes were announced: %+v", events)
	}
	o.skip(10 * time.Minute)
	if s.only(callout.KeyAdded).KeyID != who.Keys[0].ID() {
		t.Error("the change that failed was announced")
	}

	testkit.Must(add())
	expect(t, o.cfg.Persons.Erase(ctx, alice.did), reason.Accepted)
	if events := s.delivered(); len(events) != 0 {
		t.Errorf("erasure left %+v", events)
	}
}

func TestPhoneAPIMatchesItsDescription(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	api, seen := describedIn(t, "phone/openapi.yaml"), map[string]bool{}
	spy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := testkit.Must(io.ReadAll(r.Body))
		response := httptest.NewRecorder()
		operation := api.Paths.Find(r.URL.Path).Post
		r.Body, seen[r.URL.Path] = io.NopCloser(bytes.NewReader(body)), true
		o.ServeHTTP(response, r)
		conforms(t, operation.RequestBody.Value.Content, body)
		conforms(t, operation.Responses.Status(http.StatusOK).Value.Content, response.Body.Bytes())
		_, _ = response.Body.WriteTo(w)
	}))
	defer spy.Close()
	alice.Client = testkit.Must(phone.New(phone.Config{Issuer: o.cfg.Issuer, Card: alice.card,
		HTTP: &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(testkit.Must(url.Parse(spy.URL)))}}}))
	shop.post("/bc-authorize", "login_hint", "tel:"+aliceNumber, "scope", "openid phone dpv:Marketing", "nonce", "n",
		"binding_message", "Hello")
	alice.approve()
	b := newTab().open(o.cfg.Issuer + accountPath).enter(aliceNumber)
	alice.approve()
	o.authenticator().ceremony(b.open(b.url), o.cfg.Issuer+accountPath+"/passkey", object{})
	if r := alice.request(); r.NewKey == nil || alice.Deny(t.Context(), r) != nil {
		t.Errorf("the request is %+v", r)
	}
	testkit.Must(alice.Identity(t.Context()))
	if len(seen) != api.Paths.Len() {
		t.Errorf("only %v were used", seen)
	}
}
