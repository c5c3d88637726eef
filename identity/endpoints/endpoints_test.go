package endpoints_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

func TestUpdateAndGet(t *testing.T) {
	net := devnettest.Start(t, 1)
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Check(t, err)
	key, err := endpoints.NewKey(jose.JSONWebKey{Key: private, KeyID: "token-1", Algorithm: "ES256", Use: "sig"})
	testkit.Check(t, err)
	offCurve := endpoints.Key{"kid": "bad", "kty": "EC", "crv": "P-256", "x": key["x"], "y": key["x"]}
	login := endpoints.Service{ID: "login", Type: "OpenIDProvider", URL: "http://localhost:8080/oidc"}
	caller := &client.Caller{Client: net.Client, Signer: net.Signer(t, "op-one", "service.key")}
	testkit.Check(t, endpoints.Update(t.Context(), caller, endpoints.Record{
		Services: []endpoints.Service{login},
		Keys:     []endpoints.Key{key, offCurve},
	}))

	r, err := endpoints.Get(t.Context(), net.Client, "op-one")
	testkit.Check(t, err)
	keys := r.KeySet().Keys
	if r.Service("login") != login.URL || len(keys) != 1 || !private.PublicKey.Equal(keys[0].Key) {
		t.Errorf("got %+v", r)
	}
	if _, err := endpoints.Get(t.Context(), net.Client, "op-two"); !errors.Is(err, ledger.ErrNotFound) {
		t.Errorf("an organisation without a record: %v", err)
	}
}
