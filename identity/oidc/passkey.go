package oidc

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"math/big"
	"net"
	"strings"

	wire "github.com/go-webauthn/webauthn/protocol"
	"github.com/go-webauthn/webauthn/protocol/webauthncose"
	"github.com/go-webauthn/webauthn/webauthn"

	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A passkeyUser is a person as the WebAuthn library sees them.
type passkeyUser struct {
	*person.Person
	credentials []webauthn.Credential
}

func (u passkeyUser) WebAuthnID() []byte                         { return digest(u.DID) }
func (u passkeyUser) WebAuthnDisplayName() string                { return u.WebAuthnName() }
func (u passkeyUser) WebAuthnCredentials() []webauthn.Credential { return u.credentials }

// WebAuthnName returns the label under which a device lists the passkey. A person may have no phone number.
func (u passkeyUser) WebAuthnName() string {
	email, _ := u.Claims["email"].(string)
	name, _ := u.Claims["name"].(string)
	return cmp.Or(u.Phone, email, name, u.DID)
}

// A pendingKey is a registered passkey that waits for an endorsement.
type pendingKey struct {
	Passkey person.Passkey `json:"passkey"`
	Version uint64         `json:"version"` // of the person's record
	// Endorsement is kept only if the passkey belongs to the operator to which the person moves.
	Endorsement *login.Endorsement `json:"endorsement,omitempty"`
}

// A ceremony is the start of a WebAuthn ceremony. The script returns State with the credential.
type ceremony struct {
	Options any            `json:"options"`
	State   *login.Consent `json:"state,omitempty"`
}

// A ceremonyResult is what the script sends after a ceremony.
type ceremonyResult struct {
	Credential json.RawMessage `json:"credential"`
	State      *login.Consent  `json:"state"`
	Link       string          `json:"link"` // the token of a passkey link
}

// A relyingParty begins and verifies WebAuthn ceremonies. It is nil if the issuer cannot have passkeys.
type relyingParty struct {
	cfg *Config

	host    string // the relying party id
	library *webauthn.WebAuthn
}

// newRelyingParty returns nil if the host cannot be a WebAuthn relying party id. That holds for an IP address, and for
// a name of one label other than localhost.
func newRelyingParty(cfg *Config, host string) (*relyingParty, error) {
	if net.ParseIP(host) != nil || host != "localhost" && !strings.Contains(host, ".") {
		return nil, nil
	}
	library, err := webauthn.New(&webauthn.Config{RPID: host, RPDisplayName: cfg.name(),
		RPOrigins: []string{cfg.Issuer},
		Response:  responsePolicy(),
		AuthenticatorSelection: wire.AuthenticatorSelection{ResidentKey: wire.ResidentKeyRequirementRequired,
			RequireResidentKey: wire.ResidentKeyRequired(), UserVerification: wire.VerificationRequired}})
	if err != nil {
		return nil, err
	}
	return &relyingParty{cfg: cfg, host: host, library: library}, nil
}

// responsePolicy accepts CBOR maps whose keys are not sorted. WebAuthn Level 3 section 2.4 requires that order, but
// some authenticators and clients ignore it. Refusing them would lock people out of their passkeys.
func responsePolicy() wire.ResponsePolicy {
	return wire.ResponsePolicy{AllowNonCanonicalKeyOrder: true}
}

// assertionOptions returns the options with which any passkey signs a message.
func (rp *relyingParty) assertionOptions(message []byte) (*wire.CredentialAssertion, error) {
	assertion, _, err := rp.library.BeginDiscoverableLogin(webauthn.WithChallenge(login.Challenge(message)))
	return assertion, err
}

// verifyAssertion returns the person whose passkey signed a message, and the key and signature.
func (rp *relyingParty) verifyAssertion(
	ctx context.Context, encoded, message []byte,
) (who *person.Person, a phone.Answer, err error) {
	parsed, err := wire.ParseCredentialRequestResponseBytes(encoded, wire.WithResponsePolicy(responsePolicy()))
	if err != nil {
		return nil, a, reason.New(reason.BadRequest, "the WebAuthn assertion is malformed")
	}
	who, passkey, err := rp.cfg.Persons.ByCredential(ctx, parsed.RawID)
	if err != nil {
		return nil, a, err
	}
	// The library's record is outside the commitment, so the committed key must verify the signature as well.
	raw := parsed.Raw.AssertionResponse
	a = phone.Answer{
		KeyID: passkey.Key.ID(),
		Signature: login.Signature{
			Value:             raw.Signature,
			AuthenticatorData: raw.AuthenticatorData,
			ClientDataJSON:    raw.ClientDataJSON,
		},
	}
	if err := passkey.Key.Verify(message, a.Signature); err != nil {
		return nil, a, err
	}
	var stored webauthn.Credential
	if err := json.Unmarshal(passkey.Credential, &stored); err != nil {
		return nil, a, err
	}
	// The library refuses a passkey whose backup eligibility has changed, as it does when a platform begins to sync it.
	stored.Flags.BackupEligible = parsed.Response.AuthenticatorData.Flags.HasBackupEligible()
	// The credential's id has identified the person. A ported person's passkey was created before their DID was known.
	parsed.Response.UserHandle = nil
	user := passkeyUser{who, []webauthn.Credential{stored}}
	used, err := rp.library.ValidateLogin(user,
		rp.ceremonyData(user, base64.RawURLEncoding.EncodeToString(login.Challenge(message))), parsed)
	if err != nil {
		return nil, a, reason.New(reason.BadPersonSignature, "%v", err)
	}
	// The copies of a synced passkey count separately.
	if used.Authenticator.CloneWarning && !stored.Flags.BackupEligible {
		return nil, a, reason.New(reason.BadPersonSignature, "the passkey's signature counter has gone backwards")
	}
	if used.Authenticator.SignCount != stored.Authenticator.SignCount {
		updated, err := json.Marshal(used)
		if err != nil {
			return nil, a, err
		}
		if err := rp.cfg.Persons.UpdateCredential(ctx, used.ID, updated); err != nil {
			return nil, a, err
		}
	}
	return who, a, nil
}

func (rp *relyingParty) ceremonyData(user passkeyUser, challenge string) webauthn.SessionData {
	return webauthn.SessionData{Challenge: challenge, RelyingPartyID: rp.host, UserID: user.WebAuthnID(),
		UserVerification: wire.VerificationRequired, CredParams: passkeyAlgorithms()}
}

// passkeyAlgorithms returns the algorithms that login.Key supports.
func passkeyAlgorithms() (list []wire.CredentialParameter) {
	for _, alg := range []webauthncose.COSEAlgorithmIdentifier{
		webauthncose.AlgES256, webauthncose.AlgEdDSA, webauthncose.AlgRS256,
	} {
		list = append(list, wire.CredentialParameter{Type: wire.PublicKeyCredentialType, Algorithm: alg})
	}
	return list
}

func (rp *relyingParty) descriptors(
	ctx context.Context, who *person.Person,
) (list []wire.CredentialDescriptor, err error) {
	passkeys, err := rp.cfg.Persons.Passkeys(ctx, who)
	if err != nil {
		return nil, err
	}
	for _, k := range passkeys {
		list = append(list, wire.CredentialDescriptor{Type: wire.PublicKeyCredentialType, CredentialID: k.CredentialID})
	}
	return list, nil
}

// creationOptions returns the options for a person's next passkey, with a random challenge.
func (rp *relyingParty) creationOptions(
	ctx context.Context, who *person.Person,
) (*wire.PublicKeyCredentialCreationOptions, error) {
	existing, err := rp.descriptors(ctx, who)
	if err != nil {
		return nil, err
	}
	creation, _, err := rp.library.BeginRegistration(passkeyUser{Person: who},
		webauthn.WithExclusions(existing), webauthn.WithCredentialParameters(passkeyAlgorithms()))
	if err != nil {
		return nil, err
	}
	creation.Response.RelyingParty.Name = rp.cfg.name() // It may not have been known at the start.
	return &creation.Response, nil
}

func (rp *relyingParty) verifyRegistration(
	user passkeyUser, challenge string, encoded []byte,
) (*person.Passkey, error) {
	parsed, err := wire.ParseCredentialCreationResponseBytes(encoded, wire.WithResponsePolicy(responsePolicy()))
	if err != nil {
		return nil, err
	}
	credential, err := rp.library.CreateCredential(user, rp.ceremonyData(user, challenge), parsed)
	if err != nil {
		return nil, err
	}
	passkey := &person.Passkey{Key: login.Key{Kind: login.Passkey, RPID: rp.host}, CredentialID: credential.ID}
	if passkey.Key.SPKI, err = spkiOf(credential.PublicKey); err != nil {
		return nil, err
	}
	if passkey.Credential, err = json.Marshal(credential); err != nil {
		return nil, err
	}
	return passkey, passkey.Key.Check()
}

// spkiOf converts a COSE key to a DER SubjectPublicKeyInfo.
func spkiOf(cose []byte) ([]byte, error) {
	parsed, err := webauthncose.ParsePublicKey(cose)
	if err != nil {
		return nil, err
	}
	var public any
	switch k := parsed.(type) {
	case webauthncose.EC2PublicKeyData:
		public, err = k.ToECDSA()
	case webauthncose.OKPPublicKeyData:
		public = ed25519.PublicKey(k.XCoord)
	case webauthncose.RSAPublicKeyData:
		key := &rsa.PublicKey{N: new(big.Int).SetBytes(k.Modulus)}
		key.E, err = webauthncose.ParseRSAPublicKeyDataExponent(&k)
		public = key
	default:
		err = errors.New("the key type is not supported")
	}
	if err != nil {
		return nil, err
	}
	return x509.MarshalPKIXPublicKey(public)
}

// linkCeremony begins the creation of a passkey by the holder of a link.
func (rp *relyingParty) linkCeremony(ctx context.Context, who *person.Person, token string) (*ceremony, error) {
	options, err := rp.creationOptions(ctx, who)
	if err != nil {
		return nil, err
	}
	options.Challenge = linkChallenge(token)
	return &ceremony{Options: options}, nil
}
