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
	"net/http"

	wire "github.com/go-webauthn/webauthn/protocol"
	"github.com/go-webauthn/webauthn/protocol/webauthncose"
	"github.com/go-webauthn/webauthn/webauthn"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// newRelyingParty returns nil if the host is an IP address, for which WebAuthn does not work.
func newRelyingParty(host, origin, name string) (*webauthn.WebAuthn, error) {
	if net.ParseIP(host) != nil {
		return nil, nil
	}
	return webauthn.New(&webauthn.Config{RPID: host, RPDisplayName: name, RPOrigins: []string{origin},
		AuthenticatorSelection: wire.AuthenticatorSelection{ResidentKey: wire.ResidentKeyRequirementRequired,
			RequireResidentKey: wire.ResidentKeyRequired(), UserVerification: wire.VerificationRequired}})
}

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

// next tells the script where to go.
func (p *Provider) next(w http.ResponseWriter, s *session) error {
	path := signInPath(s.id)
	if s.Flow == flowCIBA {
		path = answeredPath
	}
	p.reply(w, map[string]string{"next": path}, nil)
	return nil
}

// passkeyRequest returns the request of a session that a passkey may answer.
func (p *Provider) passkeyRequest(s *session) (*phone.Request, error) {
	if s.Method != methodPasskey {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	return p.request(s)
}

// beginAssertion returns a challenge that is the hash of the message that a card would sign.
func (p *Provider) beginAssertion(w http.ResponseWriter, r *http.Request, s *session) error {
	request, err := p.passkeyRequest(s)
	if err != nil {
		return err
	}
	var choice struct {
		Declined []string `json:"declined"`
	}
	if err := readJSON(r, &choice); err != nil && r.ContentLength != 0 {
		return err
	}
	consent := request.Consent(choice.Declined)
	assertion, _, err := p.passkeys.BeginDiscoverableLogin(webauthn.WithChallenge(login.Challenge(request.ApprovalMessage(consent))))
	if err != nil {
		return err
	}
	if s.Flow == flowAddKey { // The browser must not offer the new passkey itself.
		who, err := p.cfg.Persons.Get(r.Context(), s.DID)
		if err != nil {
			return err
		}
		if assertion.Response.AllowedCredentials, err = p.descriptors(r.Context(), who); err != nil {
			return err
		}
	}
	p.reply(w, ceremony{assertion.Response, consent}, nil)
	return nil
}

func (p *Provider) finishAssertion(w http.ResponseWriter, r *http.Request, s *session) error {
	request, err := p.passkeyRequest(s)
	if err != nil {
		return err
	}
	var result ceremonyResult
	if err := readJSON(r, &result); err != nil {
		return err
	}
	who, answer, err := p.verifyAssertion(r.Context(), result.Credential, request.ApprovalMessage(result.State))
	if err != nil {
		return err
	}
	if s.target != "" && s.target != p.target(who.Phone) {
		return reason.New(reason.WrongPerson, "")
	}
	answer.Consent = result.State
	if err := p.approve(r.Context(), s, request, who, answer); err != nil && s.State != stateDenied {
		return err
	}
	return p.next(w, s)
}

// verifyAssertion returns the person whose passkey signed a message, and the key and signature.
func (p *Provider) verifyAssertion(ctx context.Context, encoded, message []byte) (who *person.Person, a phone.Answer, err error) {
	parsed, err := wire.ParseCredentialRequestResponseBytes(encoded)
	if err != nil {
		return nil, a, reason.New(reason.BadRequest, "the WebAuthn assertion is malformed")
	}
	who, passkey, err := p.cfg.Persons.ByCredential(ctx, parsed.RawID)
	if err != nil {
		return nil, a, err
	}
	// The library's record is outside the commitment, so the committed key must verify the signature as well.
	raw := parsed.Raw.AssertionResponse
	a = phone.Answer{KeyID: passkey.Key.ID(),
		Signature: login.Signature{Value: raw.Signature, AuthenticatorData: raw.AuthenticatorData, ClientDataJSON: raw.ClientDataJSON}}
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
	used, err := p.passkeys.ValidateLogin(user, p.ceremonyData(user, base64.RawURLEncoding.EncodeToString(login.Challenge(message))), parsed)
	if err != nil {
		return nil, a, reason.New(reason.BadPersonSignature, "%v", err)
	}
	if used.Authenticator.CloneWarning && !stored.Flags.BackupEligible { // The copies of a synced passkey count separately.
		return nil, a, reason.New(reason.BadPersonSignature, "the passkey's signature counter has gone backwards")
	}
	if used.Authenticator.SignCount != stored.Authenticator.SignCount {
		if encoded, err = json.Marshal(used); err == nil {
			err = p.cfg.Persons.UpdateCredential(ctx, used.ID, encoded)
		}
	}
	return who, a, err
}

func (p *Provider) ceremonyData(user passkeyUser, challenge string) webauthn.SessionData {
	return webauthn.SessionData{Challenge: challenge, RelyingPartyID: p.host, UserID: user.WebAuthnID(),
		UserVerification: wire.VerificationRequired, CredParams: passkeyAlgorithms()}
}

// passkeyAlgorithms returns the algorithms that login.Key supports.
func passkeyAlgorithms() (list []wire.CredentialParameter) {
	for _, alg := range []webauthncose.COSEAlgorithmIdentifier{webauthncose.AlgES256, webauthncose.AlgEdDSA, webauthncose.AlgRS256} {
		list = append(list, wire.CredentialParameter{Type: wire.PublicKeyCredentialType, Algorithm: alg})
	}
	return list
}

func (p *Provider) descriptors(ctx context.Context, who *person.Person) (list []wire.CredentialDescriptor, err error) {
	passkeys, err := p.cfg.Persons.Passkeys(ctx, who)
	for _, k := range passkeys {
		list = append(list, wire.CredentialDescriptor{Type: wire.PublicKeyCredentialType, CredentialID: k.CredentialID})
	}
	return list, err
}

// creationOptions returns the options for a person's next passkey, with a random challenge.
func (p *Provider) creationOptions(ctx context.Context, who *person.Person) (*wire.PublicKeyCredentialCreationOptions, error) {
	existing, err := p.descriptors(ctx, who)
	if err != nil {
		return nil, err
	}
	creation, _, err := p.passkeys.BeginRegistration(passkeyUser{Person: who},
		webauthn.WithExclusions(existing), webauthn.WithCredentialParameters(passkeyAlgorithms()))
	if err != nil {
		return nil, err
	}
	creation.Response.RelyingParty.Name = p.Name() // It may not have been known at the start.
	return &creation.Response, nil
}

func (p *Provider) beginRegistration(w http.ResponseWriter, r *http.Request, a *account) error {
	if p.passkeys == nil || len(a.person.Keys) == login.MaxKeys {
		return reason.New(reason.PersonKeyLimit, "")
	}
	options, err := p.creationOptions(r.Context(), a.person)
	if err != nil {
		return err
	}
	a.session.Challenge = options.Challenge.String()
	if err := p.sessions.save(r.Context(), a.session); err != nil {
		return err
	}
	p.reply(w, ceremony{Options: options}, nil)
	return nil
}

// finishRegistration checks a new passkey and asks the person to endorse it with a key that they have already.
func (p *Provider) finishRegistration(w http.ResponseWriter, r *http.Request, a *account) error {
	var result ceremonyResult
	if err := readJSON(r, &result); err != nil {
		return err
	}
	challenge := a.session.Challenge
	if challenge == "" {
		return reason.New(reason.LoginNotPending, "")
	}
	a.session.Challenge = ""
	if err := p.sessions.save(r.Context(), a.session); err != nil {
		return err
	}
	passkey, err := p.verifyRegistration(passkeyUser{Person: a.person}, challenge, result.Credential)
	if err != nil {
		return reason.New(reason.BadPersonData, "the passkey is not acceptable: %v", err)
	}
	s := p.sessions.draft(flowAddKey, ask{ClientID: accountClient})
	s.DID, s.NewKey = a.person.DID, &pendingKey{Passkey: *passkey, Version: a.person.Version}
	method := methodPhone
	if a.key.Kind == login.Passkey {
		method = methodPasskey
	}
	if err := p.bind(w, r, s); err != nil {
		return err
	}
	if err := p.askPerson(r.Context(), s, method, a.person.Phone, nil); err != nil {
		return err
	}
	return p.next(w, s)
}

func (p *Provider) verifyRegistration(user passkeyUser, challenge string, encoded []byte) (*person.Passkey, error) {
	parsed, err := wire.ParseCredentialCreationResponseBytes(encoded)
	if err != nil {
		return nil, err
	}
	credential, err := p.passkeys.CreateCredential(user, p.ceremonyData(user, challenge), parsed)
	if err != nil {
		return nil, err
	}
	passkey := &person.Passkey{Key: login.Key{Kind: login.Passkey, RPID: p.host}, CredentialID: credential.ID}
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

// addPasskey adds the passkey of a session that the person has endorsed.
func (p *Provider) addPasskey(ctx context.Context, s *session, who *person.Person, e login.Endorsement) error {
	if who.DID != s.DID {
		return reason.New(reason.WrongPerson, "")
	}
	if s.Ask.Operator != "" {
		s.NewKey.Endorsement = &e
		return nil
	}
	ctx = audittrail.WithActor(ctx, "person:"+s.DID)
	_, err := p.cfg.Persons.AddKey(ctx, s.DID, person.NewKey{Passkey: &s.NewKey.Passkey, Endorsement: &e})
	return err
}
