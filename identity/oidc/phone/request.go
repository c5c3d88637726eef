// Package phone is the phone's side of a login. It fetches the requests that wait for a person, and answers them with
// the key on their eSIM. It also defines the messages that the provider in package oidc exchanges with a phone.
package phone

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/verify/login"
)

// Paths below the issuer's URL.
const (
	RequestsPath = "/phone/requests" // POST a Query, receive a list of Request
	AnswersPath  = "/phone/answers"  // POST an Answer
	IdentityPath = "/phone/identity" // POST a Query, receive an Identity
	ScanPath     = "/scan/"          // followed by a request's id, this is the content of a QR code
)

// Kinds of requests.
const (
	SignIn  = "sign-in" // sign in to an app
	Account = "account" // open the account page
	AddKey  = "add-key" // endorse a new passkey
)

// AccountClient is the client id in requests of the kinds Account and AddKey. No app can have it.
const AccountClient = "urn:quorate:account"

// ProofClaim is the name of the scope and claim that give an app the person's own signature. It reveals their DID and
// key, so apps that receive it can link the person. A phone must say so.
const ProofClaim = "login_proof"

// ConsentLifetime is how long a consent lasts, in seconds.
const ConsentLifetime = 365 * 24 * 60 * 60

// A Request asks a person for a signature. Times are Unix seconds.
type Request struct {
	ID      string `json:"id"`
	Kind    string `json:"kind"`
	Purpose string `json:"purpose,omitempty"` // a scope such as dpv:FraudPreventionAndDetection
	// Code is the matching code that the browser shows, if any. A phone makes the person type it and does not show it.
	Code      string `json:"code,omitempty"`
	CreatedAt int64  `json:"created_at"`
	// Approval is what the person signs. A phone shows [Request.Summary] first. The Claims are those on offer, and the
	// person may decline any of them.
	Approval login.Approval `json:"approval"`
	NewKey   *NewKey        `json:"new_key,omitempty"` // set if Kind is AddKey
	// Declined has those of the offered claims that the person has declined before. A phone shows them turned off.
	Declined []string `json:"declined,omitempty"`
}

// A NewKey is a key that waits for an endorsement.
type NewKey struct {
	DID     string    `json:"did"`
	Version uint64    `json:"version"` // of the person's record
	Key     login.Key `json:"key"`
}

// Consent returns a fresh consent to the offered claims other than the declined ones, or nil unless r.Kind is SignIn.
// The operator records it only if no earlier consent covers the login.
func (r *Request) Consent(declined []string) *login.Consent {
	if r.Kind != SignIn {
		return nil
	}
	claims := slices.DeleteFunc(slices.Clone(r.Approval.Claims), func(c string) bool {
		return slices.Contains(declined, c)
	})
	return &login.Consent{ID: login.NewID(), Salt: login.NewSalt(), ClientID: r.Approval.ClientID, Purpose: r.Purpose,
		Scopes: r.Approval.Scopes, Claims: claims, IssuedAt: r.CreatedAt, Expires: r.CreatedAt + ConsentLifetime}
}

// Approved returns the request's approval with the claims and the commitment of a consent, which may be nil.
func (r *Request) Approved(c *login.Consent) login.Approval {
	a := r.Approval
	if c != nil {
		a.Claims = c.Claims
		a.Consent = c.Commitment()
	}
	return a
}

// Summary returns what the person must see before they sign. It describes the consent with all offered claims.
func (r *Request) Summary() login.Summary {
	c := r.Consent(nil)
	return login.Summarise(r.Approved(c), c)
}

// ApprovalMessage returns the bytes that a key signs to approve the request with a consent from [Request.Consent].
func (r *Request) ApprovalMessage(c *login.Consent) []byte {
	if r.NewKey != nil {
		return login.EndorsementMessage(r.NewKey.DID, r.NewKey.Version, r.NewKey.Key)
	}
	a := r.Approved(c)
	return a.Message()
}

// DenialMessage returns the bytes that a key signs to refuse the request.
func (r *Request) DenialMessage() []byte {
	return append([]byte("quorate/phone/denial/1\n"), ledger.Encode([]any{r.Approval.Issuer, r.ID})...)
}

// A Query asks for the requests that wait for the owner of a key.
type Query struct {
	KeyID string `json:"key_id"`
	// Unix seconds; it must be within a minute of the operator's clock
	Time      int64           `json:"time"`
	Scanned   string          `json:"scanned,omitempty"` // selects the request with this id, from a QR code
	Signature login.Signature `json:"signature"`
}

// Message returns the bytes that the key signs.
func (q *Query) Message(issuer string) []byte {
	return append([]byte("quorate/phone/query/1\n"), ledger.Encode([]any{issuer, q.KeyID, q.Time, q.Scanned})...)
}

// IdentityMessage returns the bytes that the key signs to ask for its owner's Identity instead.
func (q *Query) IdentityMessage(issuer string) []byte {
	return append([]byte("quorate/phone/identity/1\n"), ledger.Encode([]any{issuer, q.KeyID, q.Time})...)
}

// An Identity is what a phone needs to write a porting request.
type Identity struct {
	DID      string `json:"did"`
	Version  uint64 `json:"version"` // of the person's record
	Phone    string `json:"phone"`
	Operator string `json:"operator"` // the short name of the home operator
}

// An Answer approves or refuses a request.
type Answer struct {
	RequestID string          `json:"request_id"`
	Deny      bool            `json:"deny,omitempty"`
	Code      string          `json:"code,omitempty"` // the matching code
	Consent   *login.Consent  `json:"consent,omitempty"`
	KeyID     string          `json:"key_id"`
	Signature login.Signature `json:"signature"`
	// TurnedOn has the claims of Request.Declined that the person has turned on. The operator cancels a login whose
	// consent has any other declined claim.
	TurnedOn []string `json:"turned_on,omitempty"`
}
