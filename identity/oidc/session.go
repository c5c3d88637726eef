package oidc

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A flow says which party started a session.
type flow string

const (
	flowCode     flow = "code"     // an app, by redirect
	flowCIBA     flow = "ciba"     // an app, over the back channel
	flowOperator flow = "operator" // another operator, for one of its apps
	flowClient   flow = "client"   // an app, for itself and without a person
	flowBrowser  flow = "browser"  // not a login, but the signed-in browser that remains of one; see browsers.go
	flowAccount  flow = "account"  // the account page
	flowAddKey   flow = "add-key"  // the account page, to endorse a passkey; with ask.Operator, that operator's
	flowPortIn   flow = "port-in"  // not a login, but the new passkey of a person who is moving here
)

// A state is a step of a session. A session only moves forward.
type state string

const (
	stateNew      state = "new"      // the browser has yet to choose a method
	stateWaiting  state = "waiting"  // for the person's answer
	stateDenied   state = "denied"   // by the person, or after a wrong matching code
	stateApproved state = "approved" // the browser has yet to collect the result
	stateIssued   state = "issued"   // the secret that collects the result has been sent
	stateRedeemed state = "redeemed" // the app has its tokens
	stateEnded    state = "ended"    // only the id remains
)

// Methods by which a person answers.
const (
	methodPhone   = "phone"
	methodQR      = "qr"
	methodPasskey = "passkey"
	methodLink    = "link"  // an onboarding link, which leads to a passkey and a new session
	methodToken   = "token" // an operator token, which needs no answer
)

// A session is one login, as a row of oidc_sessions has it. Every field is stored; see sessiontable.go. A session holds
// secrets only as hashes, and neither attributes nor phone numbers.
type session struct {
	id      string
	version int64     // counts the changes of the row, and is 0 until the session is stored
	purgeAt time.Time // when the row is deleted

	Flow     flow      `json:"flow"`
	State    state     `json:"state"`
	Deadline time.Time `json:"deadline"` // of the current state
	Ask      ask       `json:"ask"`

	// These fields are set when the provider asks the person.
	Prompt  prompt    `json:"-"`                 // see sessionData
	AskedAt time.Time `json:"asked_at,omitzero"` // browsers.issue sets it again

	// These fields are set by the person's answer.
	DID     string      `json:"did,omitempty"`
	Subject string      `json:"subject,omitempty"` // the pairwise identifier
	Scopes  []string    `json:"scopes,omitempty"`  // as granted
	Local   *approval   `json:"local,omitempty"`   // set for the operator's own subscriber
	Remote  *visit      `json:"remote,omitempty"`  // set for another operator's subscriber
	Refusal reason.Code `json:"refusal,omitempty"` // why the session was denied, unless the person denied it

	// These fields say who may use the result.
	Browser       string       `json:"browser,omitempty"`        // the id of the session of the login's browser
	Secret        []byte       `json:"secret,omitempty"`         // hash of the code, auth_req_id, ticket or cookie
	Refresh       refreshToken `json:"-"`                        // see sessionData
	NumberChecked bool         `json:"number_checked,omitempty"` // the app has used its one call of Number Verification

	// These fields serve the registration of a passkey.
	Challenge string      `json:"challenge,omitempty"`
	NewKey    *pendingKey `json:"new_key,omitempty"`
}

// A prompt says how a person is asked to approve a login, and what they are shown.
type prompt struct {
	Method  string   `json:"method,omitempty"`
	Offered []string `json:"offered,omitempty"` // the claims that remain after the consent screen
	Code    string   `json:"code,omitempty"`    // the matching code
	// ByPasskey is set if a passkey may approve a CIBA request.
	ByPasskey bool `json:"by_passkey,omitempty"`
	// Personal is set if the consent screen waits until the person is known; see consent.go.
	Personal bool `json:"personal,omitempty"`
	// Declined has the claims that start turned off on the person's own consent screen, and on the approval page.
	Declined []string `json:"declined,omitempty"`

	// The prompt counts against the limits of these two until it is approved. Each has a column of its own.
	sender sender
	target string // see hasher.target
}

// settle ends an approved prompt. It no longer counts against any limit, and the approval has its claims.
func (q *prompt) settle() {
	q.sender = ""
	q.target = ""
	q.Offered = nil
	q.Declined = nil
}

// A refreshToken is what the provider keeps of a login's refresh token. The zero value matches no token.
type refreshToken struct {
	Hash      []byte    `json:"refresh,omitempty"`   // of the current token
	Family    []byte    `json:"family,omitempty"`    // hash of its start; see familyOf
	RotatedAt time.Time `json:"rotated_at,omitzero"` // when Hash last changed
}

func newRefreshToken(token string) refreshToken {
	return refreshToken{Hash: digest(token), Family: digest(familyOf(token))}
}

func (t *refreshToken) isCurrent(token string) bool { return matches(t.Hash, token) }

// inFamily reports whether a token belongs to this login, even if a newer one has replaced it.
func (t *refreshToken) inFamily(token string) bool { return matches(t.Family, familyOf(token)) }

// rotate replaces the current token by the next one of its family.
func (t *refreshToken) rotate(next string, now time.Time) {
	t.Hash = digest(next)
	t.RotatedAt = now
}

// An ask holds the parameters of an app's authorization request.
type ask struct {
	ClientID  string   `json:"client_id"`
	Scopes    []string `json:"scopes,omitempty"`
	Nonce     string   `json:"nonce,omitempty"`
	Message   string   `json:"message,omitempty"` // binding_message
	Resources []string `json:"resources,omitempty"`
	Epoch     int64    `json:"epoch,omitempty"` // the app's clientRecord.Epoch when it asked
	demand

	RedirectURI   string `json:"redirect_uri,omitempty"`
	ResponseMode  string `json:"response_mode,omitempty"`
	State         string `json:"-"` // only the browser's cookie has it
	CodeChallenge string `json:"code_challenge,omitempty"`

	// These fields are set if the app belongs to another operator.
	Operator  string `json:"operator,omitempty"`
	Issuer    string `json:"issuer,omitempty"`
	RequestID string `json:"request_id,omitempty"`
}

// An approval records how one of the operator's subscribers approved a login.
type approval struct {
	KeyID     string                `json:"key_id"`
	ACR       string                `json:"acr"`
	Time      int64                 `json:"time"` // Unix seconds
	ConsentID string                `json:"consent_id,omitempty"`
	Claims    []string              `json:"claims,omitempty"`
	Signed    *login.SignedApproval `json:"signed,omitempty"` // kept only for login_proof
}

const (
	idLength     = 32 // of a session's id, from login.NewID
	secretLength = 26 // of the rest of a token, from rand.Text
)

// newToken returns a secret that names its session, and the hash to store. Tokens are alphanumeric, because clients
// disagree about how to escape anything else.
func (s *session) newToken() (token string, hash []byte) {
	token = s.id + rand.Text()
	return token, digest(token)
}

func digest(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

func matches(hash []byte, secret string) bool {
	return subtle.ConstantTimeCompare(hash, digest(secret)) == 1
}

// advance moves the session to a state that lasts until the deadline.
func (s *session) advance(to state, deadline time.Time) {
	s.State = to
	s.Deadline = deadline
	if s.purgeAt.Before(deadline) {
		s.purgeAt = deadline
	}
}

// denial returns the reason why a session was denied.
func (s *session) denial() error { return reason.New(cmp.Or(s.Refusal, reason.LoginDenied), "") }

// stored reports whether the session has a row. Until then it exists only in a request or in a browser's cookie.
func (s *session) stored() bool { return s.version > 0 }

// loginEvent returns the audit event for a person's answer to the session.
func (s *session) loginEvent(did, result, detail string) audittrail.Event {
	if s.Local != nil && result == audittrail.OK {
		detail += claimsDetail(s.Local.Claims)
	}
	return audittrail.Event{
		Actor:  "person:" + did,
		Action: "person.login",
		Target: "app:" + s.Ask.ClientID,
		Result: result,
		Detail: "flow=" + string(s.Flow) + " " + detail,
	}
}
