package acme

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/reason"
)

// maxRequestSize bounds a request body in bytes. A CSR with 100 names of the maximum length fits.
const maxRequestSize = 64 << 10

// signerKind says how a request may identify its signer (RFC 8555 section 6.2).
type signerKind int

const (
	byAccount signerKind = 1 << iota // with "kid"
	byKey                            // with "jwk"
)

// A request is a POST whose signature, URL and nonce have been checked. Anyone can sign with a key of their own, so
// the nonce of a request without an account is not recorded yet. Its handler calls useNonce once it accepts the key.
type request struct {
	http    *http.Request
	at      directory
	url     string
	kid     string // the account's URL as the client has it
	payload []byte // empty for POST-as-GET
	nonce   nonce
	key     crypto.PublicKey
	account *account // nil if the request carries its key
}

// parse decodes the payload, which must be a JSON object.
func (r *request) parse(v any) error {
	if err := json.Unmarshal(r.payload, v); err != nil {
		return malformed("the payload is not the expected JSON object: %v", err)
	}
	return nil
}

// A message is a JWS that has not been verified yet.
type message struct {
	jws    *jose.JSONWebSignature
	header jose.Header
	url    string
}

func accountAlgorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{
		jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
		jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	}
}

// parseMessage parses a JWS in the only form that ACME allows: flattened JSON without an unprotected header.
func parseMessage(data []byte, algorithms []jose.SignatureAlgorithm) (*message, error) {
	var parts map[string]string
	err := json.Unmarshal(data, &parts)
	if _, ok := parts["payload"]; err != nil || !ok || len(parts) != 3 {
		return nil, malformed(`a JWS must be a JSON object with exactly "protected", "payload" and "signature"`)
	}
	jws, err := jose.ParseSignedCompact(parts["protected"]+"."+parts["payload"]+"."+parts["signature"], algorithms)
	if _, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		p := newProblem(http.StatusBadRequest, "badSignatureAlgorithm", reason.RequestUnsupported,
			"the JWS algorithm must be one of %v", algorithms)
		p.Algorithms = algorithms
		return nil, p
	}
	if err != nil {
		return nil, malformed("the JWS is not valid: %v", err)
	}
	m := &message{jws: jws, header: jws.Signatures[0].Protected}
	if m.header.ExtraHeaders["b64"] != nil || m.header.ExtraHeaders["crit"] != nil {
		return nil, malformed("a JWS must not use extensions")
	}
	if (m.header.KeyID == "") == (m.header.JSONWebKey == nil) {
		return nil, malformed(`a JWS header must have either "kid" or "jwk"`)
	}
	m.url, _ = m.header.ExtraHeaders["url"].(string)
	return m, nil
}

// embeddedKey returns the key in the "jwk" header, if it is fit to be an account key.
func (m *message) embeddedKey() (crypto.PublicKey, error) {
	if m.header.JSONWebKey == nil {
		return nil, malformed(`this JWS must carry its key in "jwk"`)
	}
	key := m.header.JSONWebKey.Key
	if !acceptableKey(key) {
		return nil, newProblem(http.StatusBadRequest, "badPublicKey", reason.KeyNotAccepted, "the key must be %s",
			acceptableKeys)
	}
	return key, nil
}

const acceptableKeys = "an ECDSA key, an Ed25519 key or an RSA key of 2048 to 8192 bits"

// acceptableKey reports whether a key is strong enough, and small enough to verify a signature quickly.
func acceptableKey(key crypto.PublicKey) bool {
	switch key := key.(type) {
	case *ecdsa.PublicKey, ed25519.PublicKey:
		return true
	case *rsa.PublicKey:
		return key.N.BitLen() >= 2048 && key.N.BitLen() <= 8192
	}
	return false
}

// verify checks that a key signed the message for a URL, and returns the payload.
func (m *message) verify(key any, url string) ([]byte, error) {
	payload, err := m.jws.Verify(key)
	if err != nil {
		return nil, refuse(reason.ClientUnauthenticated, "the JWS signature is not valid")
	}
	if m.url != url {
		return nil, refuse(reason.ClientUnauthenticated, "the JWS is signed for the URL %q, not for %q", m.url, url)
	}
	return payload, nil
}

// authenticate reads a POST request and checks it as RFC 8555 sections 6.2 to 6.5 demand.
func (s *Server) authenticate(w http.ResponseWriter, r *http.Request, signers signerKind) (*request, error) {
	body, err := readBody(w, r)
	if err != nil {
		return nil, err
	}
	m, err := parseMessage(body, accountAlgorithms())
	if err != nil {
		return nil, err
	}
	at := s.directoryOf(r)
	req := &request{http: r, at: at, url: at.base + r.URL.RequestURI(), kid: m.header.KeyID}
	if req.key, req.account, err = s.signer(r.Context(), m, signers); err != nil {
		return nil, err
	}
	if req.payload, err = m.verify(req.key, req.url); err != nil {
		return nil, err
	}
	if req.account != nil {
		if req.account.status != statusValid {
			return nil, deactivated()
		}
		if err := at.checkDirectory(req.account); err != nil {
			return nil, err
		}
	}
	if req.nonce, err = s.checkNonce(m.header.Nonce); err != nil {
		return req, err
	}
	if req.account == nil {
		return req, nil
	}
	return req, s.useNonceOf(r.Context(), req, req.account)
}

func readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	if media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); media != "application/jose+json" {
		return nil, newProblem(http.StatusUnsupportedMediaType, "malformed", reason.RequestMalformed,
			"the content type must be application/jose+json")
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestSize))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, refuse(reason.RequestTooLarge, "the request is larger than %d bytes", maxRequestSize)
	}
	if err != nil {
		return nil, malformed("the request body is incomplete")
	}
	return body, nil
}

// signer returns the key that must have signed a message, and its account if the message names one.
func (s *Server) signer(ctx context.Context, m *message, signers signerKind) (crypto.PublicKey, *account, error) {
	if signers == byKey || signers&byKey != 0 && m.header.KeyID == "" {
		key, err := m.embeddedKey()
		return key, nil, err
	}
	if m.header.KeyID == "" {
		return nil, nil, malformed(`this request must name its account in "kid"`)
	}
	// The client may have stored the URL under another of the service's names, so only the id counts.
	if _, id, ok := strings.Cut(m.header.KeyID, "/account/"); ok {
		a, err := s.db.account(ctx, id)
		if err != nil {
			return nil, nil, err
		}
		if a != nil {
			return a.key, a, nil
		}
	}
	return nil, nil, refuse(reason.ACMEAccountUnknown, "there is no account %q", m.header.KeyID)
}

// thumbprint returns the SHA-256 thumbprint of a key (RFC 7638) in base64url. It is empty for a key that has no JWK
// form.
func thumbprint(key crypto.PublicKey) string {
	sum, _ := (&jose.JSONWebKey{Key: key}).Thumbprint(crypto.SHA256)
	return encode(sum)
}

func sameKey(a, b crypto.PublicKey) bool {
	key, ok := a.(interface{ Equal(crypto.PublicKey) bool })
	return ok && key.Equal(b)
}

func encode(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

func decode(s string) ([]byte, error) { return base64.RawURLEncoding.DecodeString(s) }
