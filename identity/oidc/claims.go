package oidc

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"database/sql"
	"encoding/base64"
	"errors"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Values of the claim acr.
const (
	ACRCard       = "urn:quorate:acr:sim"         // the key on the person's eSIM
	ACRPasskey    = "phr"                         // a passkey; "phishing-resistant" in OpenID Connect EAP ACR Values 1.0
	ACRCoolingOff = "urn:quorate:acr:cooling-off" // a recent key of either kind that no earlier key endorsed

	ACRRemotePasskey = "urn:quorate:acr:passkey" // a passkey that approved a CIBA request, which anyone could have caused
	ACRNetwork       = "urn:quorate:acr:network" // an operator token; the person signed nothing
)

var acrValues = []string{ACRCard, ACRPasskey, ACRRemotePasskey, ACRNetwork, ACRCoolingOff}

const scopeOffline = login.ScopeOffline

// purposePattern matches the scopes that state a purpose, as in the CAMARA security profile.
var purposePattern = regexp.MustCompile(`^dpv:[A-Za-z]{1,64}$`)

// A choice is something that a person can release or decline.
type choice struct {
	scope, claim string
	related      []string // claims that are released with it
}

var choices = []choice{
	{"phone", "phone_number", []string{"phone_number_verified"}},
	{"profile", "name", []string{"given_name", "family_name", "nickname", "preferred_username"}},
	{"profile", "birthdate", nil},
	{"profile", "gender", nil},
	{"email", "email", []string{"email_verified"}},
	{"address", "address", nil},
	{scopeGroups, person.GroupsClaim, nil},
	{phone.ProofClaim, phone.ProofClaim, nil},
}

// claimsOf returns the claims that scopes ask for.
func claimsOf(scopes []string) (claims []string) {
	for _, c := range slices.Concat(choices, camaraChoices) {
		if slices.Contains(scopes, c.scope) && !slices.Contains(claims, c.claim) {
			claims = append(claims, c.claim)
		}
	}
	return claims
}

// grantedScopes returns the scopes without those whose claims were all declined.
func grantedScopes(scopes, released []string) []string {
	return slices.DeleteFunc(slices.Clone(scopes), func(scope string) bool {
		claims := claimsOf([]string{scope})
		return len(claims) > 0 && len(intersect(claims, released)) == 0
	})
}

func purposeOf(scopes []string) string {
	if i := slices.IndexFunc(scopes, purposePattern.MatchString); i >= 0 {
		return scopes[i]
	}
	return ""
}

// severalPurposes reports whether scopes state more purposes than the one that a person is shown.
func severalPurposes(scopes []string) bool {
	return len(slices.DeleteFunc(slices.Clone(scopes), purposePattern.MatchString)) < len(scopes)-1
}

// intersect returns the elements of a that are in b.
func intersect(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return !slices.Contains(b, s) })
}

func subset(a, b []string) bool { return len(intersect(a, b)) == len(a) }

// grantLifetime returns how long an app can refresh its tokens.
func grantLifetime(scopes []string) time.Duration {
	if slices.Contains(scopes, scopeOffline) {
		return offlineLifetime
	}
	return onlineLifetime
}

// A release is the data that the home operator releases about a login at one moment.
type release struct {
	DID          string             `json:"did"`
	RequestID    string             `json:"request_id"`
	ACR          string             `json:"acr"`
	AuthTime     int64              `json:"auth_time"`
	KeyChangedAt int64              `json:"key_changed_at"`
	Consent      login.Consent      `json:"consent"`
	Claims       []string           `json:"claims,omitempty"` // the choices that the person released
	Attributes   map[string]any     `json:"attributes,omitempty"`
	Proof        *login.Proof       `json:"proof,omitempty"`
	Line         *camara.Line       `json:"line,omitempty"`          // for the CAMARA APIs
	Seed         string             `json:"seed,omitempty"`          // for another operator; see Provider.subject
	SessionID    string             `json:"sid,omitempty"`           // for another operator
	Statement    *numbers.Statement `json:"statement,omitempty"`     // for another operator, with a ported number
	NumberSalt   string             `json:"number_salt,omitempty"`   // for another operator, with a number of the home operator's range
	FormerOwners []numbers.Owner    `json:"former_owners,omitempty"` // for another operator, with a recycled number
	Home         string             `json:"-"`                       // the operator that endorses the person
}

// pick returns the attributes that belong to the released choices.
func pick(attributes map[string]any, released []string) map[string]any {
	picked := map[string]any{}
	for _, c := range choices {
		if c.claim == phone.ProofClaim || !slices.Contains(released, c.claim) {
			continue
		}
		for _, name := range append([]string{c.claim}, c.related...) {
			if value, ok := attributes[name]; ok {
				picked[name] = value
			}
		}
	}
	if picked["email"] == nil {
		delete(picked, "email_verified")
	}
	if text, ok := picked["address"].(string); ok { // OpenID Connect Core, section 5.1.1, requires an object.
		picked["address"] = map[string]any{"formatted": text}
	}
	return picked
}

// userinfo returns the claims of a userinfo response, apart from sub.
func (r *release) userinfo() map[string]any {
	claims := pick(r.Attributes, r.Claims)
	claims["home_operator"] = r.Home
	if claims["key_changed_at"] = r.KeyChangedAt; r.ACR != ACRNetwork {
		claims["consent"] = r.Consent
	}
	return claims
}

// idToken returns the claims that the provider adds to an ID token.
func (r *release) idToken() map[string]any {
	claims := r.userinfo()
	claims["acr"], claims["auth_time"] = r.ACR, r.AuthTime
	if r.Proof != nil {
		claims[phone.ProofClaim] = r.Proof
	}
	return claims
}

// release returns what an app may know about an approved session now. It fails with reason.LoginEnded if the person,
// the key or the consent is no longer valid. It needs a node only if withProof is set and the person released a proof.
func (p *Provider) release(ctx context.Context, s *session, withProof bool) (r *release, err error) {
	if err := p.checkBrowser(ctx, s); err != nil {
		return nil, err
	}
	switch err = p.checkAdmitted(ctx, s); {
	case is(err, reason.NotAdmitted):
		return nil, reason.New(reason.LoginEnded, "%v", err)
	case err != nil:
	case s.Remote != nil:
		r, err = p.releaseFromHome(ctx, s, withProof)
	default:
		r, err = p.releaseLocally(ctx, s, withProof)
	}
	if is(err, reason.UnknownPerson, reason.RecordMismatch, reason.ConsentNotCurrent, reason.UnknownApp) {
		err = reason.New(reason.LoginEnded, "")
	}
	return r, err
}

// approver returns the person and the key that approved a session, or reason.LoginEnded if either is no longer valid.
func (p *Provider) approver(ctx context.Context, s *session) (*person.Person, *person.Key, error) {
	who, err := p.cfg.Persons.Get(ctx, s.DID)
	if err != nil {
		return nil, nil, err
	}
	key := who.Key(s.Local.KeyID)
	if s.Method == methodToken { // The token stands for the SIM, until the number gets another.
		key = &person.Key{Key: login.Key{Kind: login.Card}, AddedAt: who.SIMChangedAt}
	}
	if who.Status != login.Active || key == nil || key.AddedAt.Unix() > s.Local.Time { // A removed key may have been added again.
		return nil, nil, reason.New(reason.LoginEnded, "")
	}
	return who, key, nil
}

func (p *Provider) releaseLocally(ctx context.Context, s *session, withProof bool) (*release, error) {
	if _, err := p.provedApp(s.Ask.ClientID); err != nil {
		return nil, err
	}
	who, key, err := p.approver(ctx, s)
	if err != nil {
		return nil, err
	}
	receipt := new(login.Receipt)
	if s.Method != methodToken {
		if receipt, err = p.cfg.Persons.Consent(ctx, s.DID, s.Local.ConsentID); err != nil {
			return nil, err
		}
	}
	attributes := map[string]any{}
	maps.Copy(attributes, who.Claims)
	if delete(attributes, "phone_number"); who.Phone != "" {
		attributes["phone_number"] = who.Phone
	}
	if slices.Contains(s.Local.Claims, person.GroupsClaim) { // acceptReferral keeps them from other operators' apps.
		if attributes[person.GroupsClaim], err = p.cfg.Persons.Groups(ctx, s.DID); err != nil {
			return nil, err
		}
	}
	r := &release{DID: s.DID, RequestID: s.Ask.RequestID, ACR: s.Local.ACR, AuthTime: s.Local.Time, Consent: receipt.Consent,
		Claims: s.Local.Claims, Attributes: pick(attributes, s.Local.Claims), Line: lineOf(who, key, s.Local.Claims),
		// The exact time would let two apps recognise the same person.
		KeyChangedAt: who.KeyChangedAt.Truncate(time.Hour).Unix()}
	if err := p.verifyOwnNumber(ctx, r); err != nil {
		return nil, err
	}
	if withProof && s.Local.Signed != nil {
		r.Proof, err = p.cfg.Persons.Prove(ctx, &person.Authentication{Person: who, Key: key, Signed: *s.Local.Signed})
	}
	return r, err
}

// subject returns the pairwise identifier of a person in an app's sector (OpenID Connect Core, section 8.1). Each person
// has a secret of their own, so that nobody can compute their identifiers after erasure.
//
// A person's first login derives that secret from a seed, which their home operator keeps until it erases them. They
// therefore get the same secret again after the restore of an older backup. If the app belongs to another operator, the
// result is the seed for that operator.
func (p *Provider) subject(ctx context.Context, did string, local bool, seed, clientID string) (string, error) {
	sector := accountClient
	if clientID != accountClient {
		app, err := apps.Lookup(p.cfg.Ledger, clientID)
		if err != nil {
			return "", err
		}
		if sector = app.Sector; app.Operator != p.cfg.Ledger.Operator() {
			sector = "operator " + app.Operator
		}
	}
	var secret []byte
	read := func() error {
		return p.reader.QueryRowContext(ctx, `SELECT secret FROM oidc_subjects WHERE did = $1`, did).Scan(&secret)
	}
	err := read()
	if errors.Is(err, sql.ErrNoRows) {
		secret = digest(keyedHash(p.targetKey, "subject "+did+" "+cmp.Or(seed, rand.Text())))
		if secret, err = p.cfg.Secrets.Encrypt(ctx, p.reader, "oidc_subjects.secret", did, secret); err != nil {
			return "", err
		}
		_, err = p.writer.Exec(ctx, `INSERT INTO oidc_subjects (did, person, secret) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
			did, sql.NullString{String: did, Valid: local}, secret)
		if err == nil {
			err = read()
		}
	}
	if err == nil {
		secret, err = p.cfg.Secrets.Decrypt("oidc_subjects.secret", did, secret)
	}
	return keyedHash(secret, sector), err
}

func keyedHash(key []byte, text string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// serveConsentProof returns the evidence that an app passes to login.CheckConsent. The ledger shows it to anyone.
func (p *Provider) serveConsentProof(w http.ResponseWriter, r *http.Request) {
	id := r.PathValue("id")
	if !login.ValidID(id) {
		p.reply(w, nil, reason.New(reason.ConsentNotCurrent, "the id is malformed"))
		return
	}
	evidence, err := consent.Prove(r.Context(), p.cfg.Ledger, id)
	if is(err, reason.NotFound) && p.cfg.Ledger.Refresh(r.Context()) == nil { // Another operator may have just written it.
		evidence, err = consent.Prove(r.Context(), p.cfg.Ledger, id)
	}
	p.reply(w, evidence, err)
}
