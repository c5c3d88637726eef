package oidc

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// TestAssertionKeys signs as Authlib does: without a kid, and for one hour.
func TestAssertionKeys(t *testing.T) {
	t.Parallel()
	o, _, shop := setup(t)
	shop.Secret = ""
	newKey := func(curve elliptic.Curve, use string) jose.JSONWebKey {
		return jose.JSONWebKey{Key: testkit.Must(ecdsa.GenerateKey(curve, rand.Reader)), Use: use}
	}
	rotate := func(want reason.Code, keys ...jose.JSONWebKey) {
		t.Helper()
		set := new(jose.JSONWebKeySet)
		for _, key := range keys {
			set.Keys = append(set.Keys, key.Public())
		}
		expect(t, errOf(o.RotateApp(t.Context(), Rotation{ID: shop.ID, JWKS: set, Overlap: 3600})), want)
	}
	authenticate := func(key jose.JSONWebKey, clockAhead time.Duration) object {
		now := time.Now().Add(clockAhead)
		signer := testkit.Must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil))
		assertion := testkit.Must(jwt.Signed(signer).Claims(jwt.Claims{
			Issuer: shop.ID, Subject: shop.ID, Audience: jwt.Audience{shop.Issuer}, ID: rand.Text(),
			IssuedAt: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(time.Hour)),
		}).Serialize())
		return shop.post(introspectionPath, "token", "unknown", "client_assertion", assertion,
			"client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer")
	}
	p256 := elliptic.P256()
	old, current, encryption := newKey(p256, ""), newKey(p256, "sig"), newKey(p256, "enc")
	rotate(reason.Accepted, old)
	rotate(reason.Accepted, encryption, current)
	has(t, authenticate(old, 0), "active", false)
	has(t, authenticate(current, 20*time.Second), "active", false)
	has(t, authenticate(current, time.Hour), "error", "invalid_client")
	has(t, authenticate(encryption, 0), "error", "invalid_client")
	has(t, authenticate(newKey(p256, ""), 0), "error", "invalid_client")

	rotate(reason.BadApp, encryption)
	rotate(reason.BadApp, current, newKey(elliptic.P384(), ""))
	rotate(reason.BadApp, jose.JSONWebKey{Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))})
	rotate(reason.BadApp, jose.JSONWebKey{Key: sharedRSAKey(), Algorithm: "RS512"})
}
