package oidc

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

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
	Line         *camara.Line       `json:"line,omitempty"`      // for the CAMARA APIs
	Seed         string             `json:"seed,omitempty"`      // for another operator; see subjects.of
	SessionID    string             `json:"sid,omitempty"`       // for another operator
	Statement    *numbers.Statement `json:"statement,omitempty"` // for another operator, with a ported number
	// for another operator, with a number of the home operator's range
	NumberSalt   string          `json:"number_salt,omitempty"`
	FormerOwners []numbers.Owner `json:"former_owners,omitempty"` // for another operator, with a recycled number
	Home         string          `json:"-"`                       // the operator that endorses the person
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
	claims["key_changed_at"] = r.KeyChangedAt
	if r.ACR != ACRNetwork {
		claims["consent"] = r.Consent
	}
	return claims
}

// idToken returns the claims that the provider adds to an ID token.
func (r *release) idToken() map[string]any {
	claims := r.userinfo()
	claims["acr"] = r.ACR
	claims["auth_time"] = r.AuthTime
	if r.Proof != nil {
		claims[phone.ProofClaim] = r.Proof
	}
	return claims
}

// A releaser decides what an app or another operator may learn about an approved login.
type releaser struct {
	cfg       *Config
	sessions  *sessions
	hasher    *hasher
	peers     *peers
	clients   *clients
	audit     *releaseLog
	admission *admission
	verifier  *numberVerifier
	notices   *logoutQueue
	browsers  *browsers
}

// release returns what an app may know about an approved session now. It fails with reason.LoginEnded if the person,
// the key or the consent is no longer valid. It needs a node only if withProof is set and the person released a proof.
//
// Most causes end their logins at once. If one has not, such as a change on the ledger, release ends this login.
func (rl *releaser) release(ctx context.Context, s *session, withProof bool) (*release, error) {
	r, err := rl.releaseIfValid(ctx, s, withProof)
	if is(err, reason.LoginEnded) && s.stored() {
		if err := rl.notices.endNow(ctx, s); err != nil {
			return nil, err
		}
	}
	return r, err
}

func (rl *releaser) releaseIfValid(ctx context.Context, s *session, withProof bool) (r *release, err error) {
	if err := rl.browsers.check(ctx, s); err != nil {
		return nil, err
	}
	err = rl.admission.check(ctx, s)
	switch {
	case is(err, reason.NotAdmitted):
		return nil, reason.New(reason.LoginEnded, "%v", err)
	case err != nil:
	case s.Remote != nil:
		r, err = rl.releaseFromHome(ctx, s, withProof)
	default:
		r, err = rl.releaseLocally(ctx, s, withProof)
	}
	if is(err, reason.UnknownPerson, reason.RecordMismatch, reason.ConsentNotCurrent, reason.UnknownApp) {
		err = reason.New(reason.LoginEnded, "")
	}
	return r, err
}

func (rl *releaser) releaseLocally(ctx context.Context, s *session, withProof bool) (*release, error) {
	if _, err := rl.clients.provedApp(s.Ask.ClientID); err != nil {
		return nil, err
	}
	who, key, err := approver(ctx, rl.cfg.Persons, s)
	if err != nil {
		return nil, err
	}
	// A refusal withdraws consents, but an operator token has none, and another login may have been under way.
	declined, err := declinedAt(ctx, rl.cfg, s.DID, s.Ask.ClientID, s.Local.Claims)
	if err != nil {
		return nil, err
	}
	if len(declined) > 0 {
		return nil, reason.New(reason.LoginEnded, "")
	}
	receipt := new(login.Receipt)
	if s.Prompt.Method != methodToken {
		if receipt, err = rl.cfg.Persons.Consent(ctx, s.DID, s.Local.ConsentID); err != nil {
			return nil, err
		}
	}
	attributes := map[string]any{}
	maps.Copy(attributes, who.Claims)
	delete(attributes, "phone_number")
	if who.Phone != "" {
		attributes["phone_number"] = who.Phone
	}
	if slices.Contains(s.Local.Claims, person.GroupsClaim) { // acceptReferral keeps them from other operators' apps.
		if attributes[person.GroupsClaim], err = rl.cfg.Persons.Groups(ctx, s.DID); err != nil {
			return nil, err
		}
	}
	r := &release{
		DID:        s.DID,
		RequestID:  s.Ask.RequestID,
		ACR:        s.Local.ACR,
		AuthTime:   s.Local.Time,
		Consent:    receipt.Consent,
		Claims:     s.Local.Claims,
		Attributes: pick(attributes, s.Local.Claims),
		Line:       lineOf(who, key, s.Local.Claims),
		// The exact time would let two apps recognise the same person.
		KeyChangedAt: who.KeyChangedAt.Truncate(time.Hour).Unix(),
	}
	if err := rl.verifier.verifyOwnNumber(ctx, r); err != nil {
		return nil, err
	}
	if withProof && s.Local.Signed != nil {
		r.Proof, err = rl.cfg.Persons.Prove(ctx, &person.Authentication{Person: who, Key: key, Signed: *s.Local.Signed})
	}
	return r, err
}

// releaseFromHome asks the home operator about a login, and checks the answer against the ledger.
func (rl *releaser) releaseFromHome(ctx context.Context, s *session, withProof bool) (*release, error) {
	home := s.Remote.Operator
	q := inquiry{Ticket: s.Remote.Ticket, WithProof: withProof, Challenge: login.NewID()}
	q.First = s.State != stateRedeemed
	var response releaseResponse
	err := rl.peers.askHome(ctx, home, question{releasePath, typeInquiry, typeRelease}, q, &response, reason.LoginEnded,
		reason.AppUnproved)
	if err != nil {
		return nil, err
	}
	r := response.Release
	if response.Challenge != q.Challenge || r == nil || r.RequestID != s.id || !login.ValidID(r.SessionID) ||
		r.Consent.ClientID != s.Ask.ClientID || s.DID != "" && r.DID != s.DID {
		return nil, reason.New(reason.UntrustedOperator, "%s has answered for another login", home)
	}
	if err := rl.checkHome(ctx, r.DID, home); err != nil {
		return nil, err
	}
	if err := rl.admission.screenVisitor(r, s.Ask.Scopes, home); err != nil {
		return nil, err
	}
	return r, rl.verifier.verifyVisitorNumber(ctx, r, home)
}

// checkHome checks that the ledger names an operator as the home of an active person.
func (rl *releaser) checkHome(ctx context.Context, did, operator string) error {
	entry, err := rl.cfg.Persons.Entry(did)
	// The person may have enrolled or moved a moment ago.
	elsewhere := is(err, reason.UnknownPerson) || err == nil && entry.Operator != operator
	if elsewhere && rl.cfg.Ledger.Refresh(ctx) == nil {
		entry, err = rl.cfg.Persons.Entry(did)
	}
	switch {
	case err != nil:
		return err
	case entry.Operator != operator:
		return reason.New(reason.UntrustedOperator, "%s is not the person's home operator", operator)
	case entry.Status != login.Active:
		return reason.New(reason.LoginEnded, "")
	}
	return nil
}

// releaseToOperator answers another operator's inquiry.
func (rl *releaser) releaseToOperator(ctx context.Context, in envelope) (out envelope, err error) {
	var q inquiry
	from, err := rl.peers.open(typeInquiry, in.JWT, &q)
	if err != nil {
		return out, err
	}
	s, err := rl.sessions.bySecret(ctx, flowOperator, q.Ticket)
	if is(err, reason.LoginNotPending) {
		return out, reason.New(reason.LoginEnded, "")
	}
	if err != nil {
		return out, err
	}
	if s.Ask.Operator != from.Name || rl.sessions.expired(s) {
		return out, reason.New(reason.LoginEnded, "")
	}
	released, err := rl.release(ctx, s, q.WithProof)
	if err != nil {
		return out, err
	}
	partOfLogin := q.First && rl.cfg.Now().Sub(s.AskedAt) < 2*answerLifetime
	if !partOfLogin {
		err = rl.audit.recordClaims(ctx, "operator:"+from.Name, "federation app="+s.Ask.ClientID, released)
		if err != nil {
			return out, err
		}
	}
	released.Seed = s.Subject
	released.SessionID = rl.hasher.sessionID(s.Browser, "operator "+from.Name)
	out.JWT, err = rl.peers.seal(typeRelease, from.Name, releaseResponse{q.Challenge, released})
	return out, err
}

// approver returns the person and the key that approved a session, or reason.LoginEnded if either is no longer valid.
func approver(ctx context.Context, persons *person.Service, s *session) (*person.Person, *person.Key, error) {
	who, err := persons.Get(ctx, s.DID)
	if err != nil {
		return nil, nil, err
	}
	key := who.Key(s.Local.KeyID)
	if s.Prompt.Method == methodToken { // The token stands for the SIM, until the number gets another.
		key = &person.Key{Key: login.Key{Kind: login.Card}, AddedAt: who.SIMChangedAt}
	}
	// A removed key may have been added again.
	if who.Status != login.Active || key == nil || key.AddedAt.Unix() > s.Local.Time {
		return nil, nil, reason.New(reason.LoginEnded, "")
	}
	return who, key, nil
}
