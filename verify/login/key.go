// Package login defines what a person signs when they log in, and lets an app check it without trusting the operator.
//
// An app that requests the scope login_proof receives a [Proof] and passes it to [Check]. An app that wants to know
// whether a consent is still valid calls [CheckConsent]. Both work offline. docs/guides/operator/persons.md specifies
// the formats.
//
// All times are Unix seconds. Errors carry a reason code, which verify.CodeOf returns.
package login

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Kinds of keys.
const (
	Card    = "card"    // a P-256 key on an eSIM, which signs a message directly
	Passkey = "passkey" // a WebAuthn credential, which signs an assertion whose challenge is the message's hash
)

// A Key is a public key of a person.
type Key struct {
	Kind string `json:"kind"`
	SPKI []byte `json:"spki"`            // DER SubjectPublicKeyInfo: P-256, or for a passkey also Ed25519 or RSA
	RPID string `json:"rp_id,omitempty"` // the WebAuthn relying party id of a passkey
}

// CardKey returns the Key of a signer on a card.
func CardKey(signer crypto.Signer) (Key, error) {
	spki, err := x509.MarshalPKIXPublicKey(signer.Public())
	if err != nil {
		return Key{}, fmt.Errorf("encoding the card's key: %w", err)
	}
	k := Key{Kind: Card, SPKI: spki}
	return k, k.Check()
}

// ID returns the SHA-256 of the key's SubjectPublicKeyInfo in hexadecimal.
func (k Key) ID() string {
	sum := sha256.Sum256(k.SPKI)
	return hex.EncodeToString(sum[:])
}

// Check reports whether the key is well formed. The error has the code reason.BadPersonData.
func (k Key) Check() error {
	_, err := k.parse()
	return err
}

func (k Key) parse() (crypto.PublicKey, error) {
	passkey := k.Kind == Passkey
	if !passkey && k.Kind != Card || passkey != (k.RPID != "") || len(k.RPID) > 253 {
		return nil, reason.New(reason.BadPersonData, "a key is a card key, or a passkey with a relying party id")
	}
	public, err := x509.ParsePKIXPublicKey(k.SPKI)
	if err != nil {
		return nil, reason.New(reason.BadPersonData, "the public key does not parse: %v", err)
	}
	var supported bool
	switch p := public.(type) {
	case *ecdsa.PublicKey:
		supported = p.Curve == elliptic.P256()
	case ed25519.PublicKey:
		supported = passkey
	case *rsa.PublicKey:
		supported = passkey && p.N.BitLen() >= 2048 && p.N.BitLen() <= 4096
	}
	if !supported {
		return nil, reason.New(reason.BadPersonData,
			"a card key is P-256; a passkey may also be Ed25519, or RSA of 2048 to 4096 bits")
	}
	// The parser ignores trailing fields, which would give one key several ids.
	if der, err := x509.MarshalPKIXPublicKey(public); err != nil || !bytes.Equal(der, k.SPKI) {
		return nil, reason.New(reason.BadPersonData, "the public key is not in canonical DER")
	}
	return public, nil
}

// A Signature is a card's signature over a message, or a passkey's WebAuthn assertion.
type Signature struct {
	Value             []byte `json:"value"` // ASN.1 DER for ECDSA
	AuthenticatorData []byte `json:"authenticator_data,omitempty"`
	ClientDataJSON    []byte `json:"client_data_json,omitempty"`
}

// Challenge returns the SHA-256 of a message. A card signs it, and a passkey takes it as the WebAuthn challenge.
func Challenge(message []byte) []byte {
	sum := sha256.Sum256(message)
	return sum[:]
}

// Sign signs a message with a card key.
func Sign(signer crypto.Signer, message []byte) (Signature, error) {
	value, err := signer.Sign(rand.Reader, Challenge(message), crypto.SHA256)
	if err != nil {
		return Signature{}, fmt.Errorf("signing: %w", err)
	}
	return Signature{Value: value}, nil
}

// Verify checks the key's signature over a message. A wrong signature gives reason.BadPersonSignature.
func (k Key) Verify(message []byte, s Signature) error {
	public, err := k.parse()
	if err != nil {
		return err
	}
	if k.Kind == Passkey {
		if err := s.checkAssertion(k.RPID, Challenge(message)); err != nil {
			return err
		}
		message = append(bytes.Clone(s.AuthenticatorData), Challenge(s.ClientDataJSON)...)
	}
	var ok bool
	switch p := public.(type) {
	case *ecdsa.PublicKey:
		ok = ecdsa.VerifyASN1(p, Challenge(message), s.Value)
	case ed25519.PublicKey:
		ok = ed25519.Verify(p, message, s.Value)
	case *rsa.PublicKey:
		ok = rsa.VerifyPKCS1v15(p, crypto.SHA256, Challenge(message), s.Value) == nil
	}
	if !ok {
		return reason.New(reason.BadPersonSignature, "")
	}
	return nil
}

// checkAssertion applies the checks of WebAuthn Level 2, section 7.2, that need no state.
func (s Signature) checkAssertion(rpID string, challenge []byte) error {
	const flagsAt, userPresent, minLength = 32, 0x01, 37
	var client struct {
		Type, Challenge, Origin string
		CrossOrigin             bool
	}
	var problem string
	switch data := s.AuthenticatorData; {
	case json.Unmarshal(s.ClientDataJSON, &client) != nil || client.Type != "webauthn.get" || len(data) < minLength:
		problem = "is malformed"
	case client.Challenge != base64.RawURLEncoding.EncodeToString(challenge):
		problem = "answers another challenge"
	case client.CrossOrigin || !originWithin(client.Origin, rpID) ||
		!bytes.Equal(data[:flagsAt], Challenge([]byte(rpID))):
		problem = "was made for another site"
	case data[flagsAt]&userPresent == 0:
		problem = "was made without the person's presence"
	default:
		return nil
	}
	return reason.New(reason.BadPersonSignature, "the WebAuthn assertion %s", problem)
}

func originWithin(origin, rpID string) bool {
	u, err := url.Parse(origin)
	if err != nil {
		return false
	}
	within := func(domain string) bool { return u.Hostname() == domain || strings.HasSuffix(u.Hostname(), "."+domain) }
	return within(rpID) && (u.Scheme == "https" || u.Scheme == "http" && within("localhost"))
}

// message returns a domain separation prefix, followed by the fields as a deterministic CBOR array.
func message(prefix string, fields ...any) []byte {
	for i, field := range fields { // A missing list must encode like an empty one.
		switch f := field.(type) {
		case []string:
			fields[i] = append([]string{}, f...)
		case []byte:
			fields[i] = append([]byte{}, f...)
		}
	}
	return append([]byte(prefix), ledger.Encode(fields)...)
}

// PossessionMessage returns what a key signs to show that it is present when it is registered for a phone number.
func PossessionMessage(phone string, spki []byte) []byte {
	return message("quorate/person/possession/1\n", phone, spki)
}

// EndorsementMessage returns what a person's existing key signs to add a new key. The version is that of the person's
// record before the change, so that an endorsement works only once.
func EndorsementMessage(did string, version uint64, added Key) []byte {
	return message("quorate/person/endorsement/1\n", did, version, added.Kind, added.SPKI, added.RPID)
}

// An Endorsement is the signature of an existing key over [EndorsementMessage].
type Endorsement struct {
	By        Key       `json:"by"`
	Version   uint64    `json:"version"`
	Signature Signature `json:"signature"`
}

// Endorse signs an endorsement with a card key. The arguments are those of [EndorsementMessage].
func Endorse(signer crypto.Signer, did string, version uint64, added Key) (*Endorsement, error) {
	by, err := CardKey(signer)
	if err != nil {
		return nil, err
	}
	signature, err := Sign(signer, EndorsementMessage(did, version, added))
	if err != nil {
		return nil, err
	}
	return &Endorsement{By: by, Version: version, Signature: signature}, nil
}
