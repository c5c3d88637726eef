package oidc

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// escapeAll encodes every byte, which is the most that a client's form encoding can do.
func escapeAll(text string) string {
	var escaped strings.Builder
	for _, b := range []byte(text) {
		fmt.Fprintf(&escaped, "%%%02X", b)
	}
	return escaped.String()
}

func TestEncodedCredentials(t *testing.T) {
	t.Parallel()
	_, alice, shop := setup(t)
	sending := func(id, secret string) *app { return &app{&Client{Issuer: shop.Issuer, ID: id, Secret: secret}, t} }
	encoded := sending(escapeAll(shop.ID), escapeAll(shop.Secret))
	tokens := encoded.signIn(alice, aliceNumber, "openid")
	has(t, encoded.post(introspectionPath, "token", tokens.text("access_token")), "active", true)
	for _, wrong := range []*app{
		sending(encoded.ID, encoded.Secret+"x"),
		sending(encoded.ID, encoded.Secret+"%"),
		sending(encoded.ID+"%", encoded.Secret),
		sending(escapeAll(encoded.ID), encoded.Secret),
	} {
		has(t, wrong.refresh(tokens), "error", "invalid_client")
	}
	encoded.post("/revoke", "token", tokens.text("refresh_token"))
	shop.expectDead(tokens)
}

func FuzzDecodeBasicAuth(f *testing.F) {
	f.Add("op-one_0f", "a:b+%")
	f.Fuzz(func(t *testing.T, id, secret string) {
		r := &http.Request{Header: http.Header{}}
		r.SetBasicAuth(id, secret)
		decodeBasicAuth(r)

		r.SetBasicAuth(escapeAll(id), escapeAll(secret))
		decodeBasicAuth(r)
		gotID, gotSecret, _ := r.BasicAuth()
		if !strings.Contains(id, ":") && (gotID != id || gotSecret != secret) {
			t.Errorf("got %q and %q", gotID, gotSecret)
		}
	})
}
