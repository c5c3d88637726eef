package oidc

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/getkin/kin-openapi/openapi3"
	"github.com/prometheus/client_golang/prometheus"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// A description is an OpenAPI file. Its checks also refuse the fields that it does not describe.
type description struct{ *openapi3.T }

func describedIn(t testing.TB, file string) description {
	doc := testkit.Must(openapi3.NewLoader().LoadFromFile(file))
	expect(t, doc.Validate(t.Context()), reason.Accepted)
	var tighten func(*openapi3.SchemaRef)
	tighten = func(s *openapi3.SchemaRef) {
		for _, property := range s.Value.Properties {
			s.Value.AdditionalProperties.Has = new(false)
			tighten(property)
		}
	}
	for _, s := range doc.Components.Schemas {
		tighten(s)
	}
	return description{doc}
}

func conforms(t testing.TB, content openapi3.Content, body []byte) {
	var value any
	err := json.Unmarshal(body, &value)
	if err == nil {
		err = content.Get("application/json").Schema.Value.VisitJSON(value)
	}
	if err != nil {
		t.Errorf("%s does not match its description: %v", body, err)
	}
}

// systems plays an operator's webhook and call-outs. It checks each request against the OpenAPI description, and
// verifies it with the reference library of Standard Webhooks.
type systems struct {
	*operator
	metrics *prometheus.Registry

	mu     sync.Mutex
	events []callout.Event
	answer func(w http.ResponseWriter, r *http.Request, body []byte) // for the call-outs
}

// connect replaces the operator's provider by one that has a webhook and both call-outs.
func (o *operator) connect(app bool) *systems {
	t, cfg := o.t, o.cfg
	s := &systems{operator: o, metrics: prometheus.NewRegistry()}
	client := testkit.Must(callout.New(t.Context(), callout.Config{
		DB: cfg.DB, Secrets: cfg.Secrets, Metrics: s.metrics, Now: o.now,
	}))
	verifier := testkit.Must(standardwebhooks.NewWebhook(testkit.Must(client.Rotate(t.Context(), 0))))
	api := describedIn(t, "../callout/openapi.yaml")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := testkit.Must(io.ReadAll(r.Body))
		if err := verifier.VerifyIgnoringTimestamp(body, r.Header); err != nil {
			t.Errorf("%s: %v", r.URL.Path, err)
		}
		conforms(t, api.Paths.Find(r.URL.Path).Post.RequestBody.Value.Content, body)
		s.mu.Lock()
		answer := s.answer
		if r.URL.Path == "/webhook" {
			s.events, answer = append(s.events, *unmarshal[callout.Event](body)),
				func(http.ResponseWriter, *http.Request, []byte) {}
		}
		s.mu.Unlock()
		if answer == nil {
			answer = says(callout.SignAnswer{Result: callout.Unreachable})
		}
		answer(w, r, body)
	}))
	cfg.Phones = Phones{
		App:      app,
		SIM:      testkit.Must(client.SIM(server.URL + "/sign")),
		Tokens:   testkit.Must(client.Tokens(server.URL + "/token")),
		Webhook:  testkit.Must(client.Webhook(server.URL + "/webhook")),
		Links:    true,
		Dialling: Dialling{CountryCode: "86"},
	}
	cfg.Persons = testkit.Must(person.New(person.Config{
		DB: cfg.DB, Ledger: cfg.Ledger, Consortium: "test", Webhook: cfg.Phones.Webhook, Now: o.now,
	}))
	o.Provider = testkit.Must(New(t.Context(), cfg))
	o.current.Store(o.Provider)
	t.Cleanup(func() { o.prompter.stop(); server.Close() })
	return s
}

func unmarshal[T any](data []byte) *T {
	v := new(T)
	return testkit.Must(v, json.Unmarshal(data, v))
}

func says(v any) func(http.ResponseWriter, *http.Request, []byte) {
	return func(w http.ResponseWriter, _ *http.Request, _ []byte) { _ = json.NewEncoder(w).Encode(v) }
}

func (s *systems) answers(f func(http.ResponseWriter, *http.Request, []byte)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answer = f
}

// signsWith makes the SIM platform sign every request with a card.
func (s *systems) signsWith(card crypto.Signer) {
	s.answers(func(w http.ResponseWriter, r *http.Request, body []byte) {
		request := unmarshal[callout.SignRequest](body)
		signature := testkit.Must(card.Sign(rand.Reader, request.Hash, crypto.SHA256))
		says(callout.SignAnswer{Result: callout.Signed, Signature: signature, Code: request.Code})(w, r, body)
	})
}

// delivered empties the queue, and returns the events that the webhook has received since the last call.
func (s *systems) delivered() (events []callout.Event) {
	for _, lane := range []callout.Lane{callout.Anonymous, callout.Apps, callout.Notices} {
		expect(s.t, s.cfg.Phones.Webhook.Deliver(s.t.Context(), lane, s.cfg.Persons.ConfirmNotice), reason.Accepted)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	events, s.events = s.events, nil
	return events
}

// only returns the content of the one event that was delivered.
func (s *systems) only(kind string) callout.Data {
	s.t.Helper()
	events := s.delivered()
	if len(events) != 1 || events[0].Type != kind {
		s.t.Fatalf("got %+v, want one event of the type %s", events, kind)
	}
	return events[0].Data
}

// An authenticator holds one passkey, and plays the pages' script for a tab. Like some real ones, it does not sort the
// keys of its CBOR maps.
type authenticator struct {
	origin string
	id     []byte
	key    *ecdsa.PrivateKey
	user   any

	flags, count byte // further flags, and the signature counter
}

func (o *operator) authenticator() *authenticator {
	return &authenticator{
		origin: o.cfg.Issuer,
		id:     []byte(rand.Text()),
		key:    testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)),
	}
}

// ceremony creates the passkey if the options ask for that, and otherwise signs. It returns the last response.
func (a *authenticator) ceremony(b *tab, url string, in object) object {
	post := func(url string) object {
		return decode(b.Post(url, "application/json", bytes.NewReader(testkit.Must(json.Marshal(in)))))
	}
	begun, text := post(url+"/options"), base64.RawURLEncoding.EncodeToString
	options, ok := begun["options"].(map[string]any)
	if !ok {
		return begun
	}
	data, kind := append(digest("localhost"), 0x05|a.flags, 0, 0, 0, a.count), "webauthn.get"
	if options["user"] != nil {
		kind = "webauthn.create"
	}
	client := testkit.Must(json.Marshal(object{"type": kind, "challenge": options["challenge"], "origin": a.origin}))
	response := object{"clientDataJSON": text(client)}
	if user, ok := options["user"].(map[string]any); ok {
		point := testkit.Must(a.key.PublicKey.Bytes())
		data[32], a.user = 0x45, user["id"]
		data = append(append(append(data, make([]byte, 17)...), byte(len(a.id))), a.id...)
		data = append(data, testkit.Must(cbor.Marshal(map[int]any{
			1:  2,
			3:  -7,
			-1: 1,
			-2: point[1:33],
			-3: point[33:],
		}))...)
		response["attestationObject"] = text(testkit.Must(cbor.Marshal(object{
			"fmt": "none", "attStmt": object{}, "authData": data,
		})))
	} else {
		response["authenticatorData"], response["userHandle"] = text(data), a.user
		response["signature"] = text(testkit.Must(ecdsa.SignASN1(rand.Reader, a.key,
			digest(string(data)+string(digest(string(client)))))))
	}
	in["state"], in["credential"] = begun["state"], object{
		"id": text(a.id), "rawId": text(a.id), "type": "public-key", "response": response,
	}
	return post(url)
}
