package credential

import (
	"bytes"
	"crypto/ecdsa"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

const issuerURL = "https://op-one.example"

// post sends a request to the second instance, and returns the answer.
func (w *world) post(path, token, body string) (answer object) {
	mux, response := http.NewServeMux(), httptest.NewRecorder()
	w.two.Mount(mux)
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Authorization", "Bearer "+token)
	mux.ServeHTTP(response, r)
	expect(w.t, path, json.Unmarshal(response.Body.Bytes(), &answer), reason.Accepted)
	return answer
}

// offer returns the form with which a wallet accepts a new offer of the first instance.
func (w *world) offer(did, loginKey string) string {
	var offer struct{ Grants map[string]map[string]string }
	link := testkit.Must(url.Parse(testkit.Must(w.one.Offer(w.t.Context(), did, loginKey)).URL))
	expect(w.t, "the offer", json.Unmarshal([]byte(link.Query().Get("credential_offer")), &offer), reason.Accepted)
	return "grant_type=" + grantOffer + "&pre-authorized_code=" + offer.Grants[grantOffer]["pre-authorized_code"]
}

func (w *world) token(form string) object { return w.post("/wallet/token", "", form) }

func (w *world) renew(tokens object) object {
	return w.token("grant_type=refresh_token&refresh_token=" + tokens["refresh_token"].(string))
}

func proof(signer *ecdsa.PrivateKey, header any, typ jose.ContentType, audience string, nonce any) string {
	options := new(jose.SignerOptions).WithType(typ)
	if header != nil {
		options.WithHeader("jwk", jose.JSONWebKey{Key: header})
	}
	s := testkit.Must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: signer}, options))
	return testkit.Must(testkit.Must(s.Sign(testkit.Must(json.Marshal(object{"aud": audience, "nonce": nonce})))).
		CompactSerialize())
}

func request(proofs ...string) string {
	return string(testkit.Must(json.Marshal(object{
		"credential_configuration_id": configurationID,
		"proofs":                      object{"jwt": proofs},
	})))
}

// fetch asks for n credentials.
func (w *world) fetch(tokens object, n int) object {
	nonce := w.post("/wallet/nonce", "", "")["c_nonce"]
	var proofs []string
	for range n {
		key := newKey()
		proofs = append(proofs, proof(key, key.Public(), proofJWT, issuerURL, nonce))
	}
	return w.post("/wallet/credential", tokens["access_token"].(string), request(proofs...))
}

func (w *world) answers(what string, answer object, wantError any) {
	w.t.Helper()
	if answer["error"] != wantError {
		w.t.Fatalf("%s: got %v, want the error %v", what, answer, wantError)
	}
}

func TestWallets(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) { testWallets(t, storetest.SQLite(t)) })
	t.Run("PostgreSQL", func(t *testing.T) {
		db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
		defer db.Close()
		testWallets(t, db)
	})
}

func testWallets(t *testing.T, db *store.DB) {
	w, ctx := newWorld(t, db, 0), t.Context()
	replaced, offer := w.offer(w.alice, ""), w.offer(w.alice, "")
	w.answers("a replaced offer", w.token(replaced), "invalid_grant")
	tokens := w.token(offer)
	w.answers("a used offer", w.token(offer), "invalid_grant")
	for range walletDaily / walletBatch {
		w.answers("a batch", w.fetch(tokens, walletBatch), nil)
	}
	w.answers("beyond the daily limit", w.fetch(tokens, 1), "credential_request_denied")

	offer = w.offer(w.alice, "")
	w.ahead = 2 * oneDay
	w.answers("an old offer", w.token(offer), "invalid_grant")
	w.answers("an old access token", w.fetch(tokens, 1), "invalid_token")
	renewed := w.renew(tokens)
	w.answers("after a renewal", w.fetch(renewed, 1), nil)
	tokens = w.token(w.offer(w.alice, ""))
	thief := w.renew(w.renew(tokens))
	w.answers("a used refresh token", w.renew(tokens), "invalid_grant")
	w.answers("the thief's access token", w.fetch(thief, 1), "invalid_token")
	w.answers("the thief's refresh token", w.renew(thief), "invalid_grant")
	renewed = w.renew(renewed)
	w.answers("another wallet", renewed, nil)
	expect(t, "cleaning up", w.one.maintain(ctx, w.now()), reason.Accepted)

	for range maxWallets {
		w.ahead += time.Second
		tokens = w.token(w.offer(w.alice, ""))
	}
	w.answers("a displaced wallet", w.renew(renewed), "invalid_grant")
	wallets, credentials, err := w.one.Holdings(ctx, w.alice)
	if wallets != maxWallets || credentials != walletDaily+1 {
		t.Errorf("Alice has %d wallets and %d credentials: %v", wallets, credentials, err)
	}
	testkit.Must(w.one.Revoke(ctx, w.alice))
	w.answers("after a revocation", w.renew(tokens), "invalid_grant")

	tokens = w.token(w.offer(w.alice, ""))
	expect(t, "suspending", w.persons.Suspend(ctx, w.alice), reason.Accepted)
	expect(t, "resuming", w.persons.Resume(ctx, w.alice), reason.Accepted)
	w.answers("after a suspension", w.renew(tokens), "invalid_grant")

	card := testkit.Must(person.ProvePossession(newKey(), "+8613800000002"))
	testkit.Must(w.persons.AddKey(ctx, w.bob, person.NewKey{Card: &card}))
	tokens = w.token(w.offer(w.bob, card.Key().ID()))
	w.answers("with a login key", w.fetch(tokens, 1), nil)
	testkit.Must(w.persons.RemoveKey(ctx, w.bob, card.Key().ID()))
	w.answers("after the key's removal", w.fetch(w.renew(tokens), 1), "invalid_token")
}

func TestProofs(t *testing.T) {
	t.Parallel()
	w, key := newWorld(t, storetest.SQLite(t), 0), newKey()
	old := w.post("/wallet/nonce", "", "")["c_nonce"]
	w.ahead = 2 * offerLifetime
	nonce, token := w.post("/wallet/nonce", "", "")["c_nonce"], w.token(w.offer(w.alice, ""))["access_token"].(string)
	good := proof(key, key.Public(), proofJWT, issuerURL, nonce)
	for _, c := range []struct {
		name, body string
		want       any
	}{
		{"a proof", request(good), nil},
		{"the form of draft 15",
			`{"credential_configuration_id":"subscriber","proof":{"proof_type":"jwt","jwt":"` + good + `"}}`, nil},
		{"no proof", request(), "invalid_proof"},
		{"one key twice", request(good, good), "invalid_proof"},
		{"another's key", request(proof(newKey(), key.Public(), proofJWT, issuerURL, nonce)), "invalid_proof"},
		{"no key", request(proof(key, nil, proofJWT, issuerURL, nonce)), "invalid_proof"},
		{"another type", request(proof(key, key.Public(), keyBindingJWT, issuerURL, nonce)), "invalid_proof"},
		{"another issuer", request(proof(key, key.Public(), proofJWT, "https://op-two.example", nonce)),
			"invalid_proof"},
		{"an old nonce", request(proof(key, key.Public(), proofJWT, issuerURL, old)), "invalid_nonce"},
		{"no nonce", request(proof(key, key.Public(), proofJWT, issuerURL, nil)), "invalid_nonce"},
		{"another credential", `{"credential_configuration_id":"passport"}`, "unknown_credential_configuration"},
	} {
		w.answers(c.name, w.post("/wallet/credential", token, c.body), c.want)
	}
}

func FuzzCredentialRequest(f *testing.F) {
	key := newKey()
	f.Add([]byte(request(proof(key, key.Public(), proofJWT, issuerURL, "a"))))
	f.Fuzz(func(t *testing.T, body []byte) {
		keys, err := provenKeys(bytes.NewReader(body), issuerURL, [2]string{"a", "b"})
		if err == nil && !keys[0].IsPublic() {
			t.Errorf("accepted the key %v", keys[0])
		}
	})
}

// TestKeyRotation issues a credential every few days. Its key must have been on the ledger for days before, and must
// stay there and in the issuer's metadata until the credential expires.
func TestKeyRotation(t *testing.T) {
	t.Parallel()
	for validity, maxKeys := range map[int]int{7: 2, 366: 15} {
		w, ctx := newWorld(t, storetest.SQLite(t), 1024), t.Context()
		w.one.cfg.ValidityDays = validity
		expires := map[string]int64{} // of each key's last credential
		var earlier anchor
		for ; w.ahead < 420*oneDay; w.ahead += 6 * oneDay {
			expect(t, "rotating", w.two.maintain(ctx, w.now()), reason.Accepted)
			expect(t, "publishing", w.two.publish(ctx), reason.Accepted)
			c := w.issue(w.one, w.alice, 1)[0]
			kid := c.signed.Signatures[0].Protected.KeyID
			if expires[kid] = c.Expires; w.ahead > 0 && earlier.key("op-one", kid) == nil {
				t.Fatalf("after %v, a key signs without notice", w.ahead)
			}
			earlier = testkit.Must(w.one.readAnchor())
			metadata := string(testkit.Must(json.Marshal(w.post("/.well-known/jwt-vc-issuer", "", ""))))
			for kid, until := range expires {
				if w.now().Unix() < until && (earlier.key("op-one", kid) == nil || !strings.Contains(metadata, kid)) {
					t.Fatalf("after %v, the key of a valid credential is gone", w.ahead)
				}
			}
			if n := len(earlier.Keys) / pointSize; n > maxKeys || strings.Contains(metadata, `"d"`) {
				t.Fatalf("after %v, the issuer publishes %d keys: %s", w.ahead, n, metadata)
			}
		}
		if len(expires) < 13 || !w.two.Expiries(ctx)[0].At.After(w.now()) {
			t.Errorf("%d keys have signed, and the last one is due at %v", len(expires), w.two.Expiries(ctx))
		}
		expect(t, "replacing", w.one.ReplaceKey(ctx), reason.Accepted)
		for kid := range expires {
			if testkit.Must(w.one.readAnchor()).key("op-one", kid) != nil {
				t.Error("a replaced key is still on the ledger")
			}
		}
	}
}

func TestReplaceKeyThatOnlyTheLedgerHas(t *testing.T) {
	t.Parallel()
	w := newWorld(t, storetest.SQLite(t), 1024)
	kid := w.issue(w.one, w.alice, 1)[0].signed.Signatures[0].Protected.KeyID
	testkit.Must(w.one.cfg.DB.ExecContext(t.Context(), `DELETE FROM credential_keys`)) // Now it is a thief's key.
	testkit.Check(t, w.one.ReplaceKey(t.Context()))
	if testkit.Must(w.one.readAnchor()).key("op-one", kid) != nil {
		t.Error("the key is still on the ledger")
	}
}
