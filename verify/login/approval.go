package login

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// An Approval is what a person signs for one login.
type Approval struct {
	Issuer    string   `json:"issuer"` // the OpenID Connect issuer that the app uses
	ClientID  string   `json:"client_id"`
	AppOrigin string   `json:"app_origin"`      // as the person saw it, such as https://shop.example
	AppName   string   `json:"app_name"`        // as the person saw it
	RequestID string   `json:"request_id"`      // the issuer accepts it once
	Nonce     string   `json:"nonce,omitempty"` // chosen by the app
	Scopes    []string `json:"scopes"`
	Claims    []string `json:"claims,omitempty"` // the names of the claims that the person releases
	Expires   int64    `json:"expires"`
	Consent   []byte   `json:"consent,omitempty"` // the commitment of a consent that is given with this login
	// BindingMessage is the text that the app sent with a CIBA request, such as "Pay 5 EUR".
	BindingMessage string `json:"binding_message,omitempty"`
}

// Message returns the bytes that the person's key signs. The order of scopes and claims does not affect them.
func (a *Approval) Message() []byte {
	return message("quorate/person/approval/1\n", a.Issuer, a.ClientID, a.AppOrigin, a.AppName, a.RequestID, a.Nonce,
		sorted(a.Scopes), sorted(a.Claims), a.Expires, a.Consent, a.BindingMessage)
}

func sorted(names []string) []string { return slices.Sorted(slices.Values(names)) }

// A SignedApproval is an approval with the person's key and signature.
type SignedApproval struct {
	Approval  Approval  `json:"approval"`
	Key       Key       `json:"key"`
	Signature Signature `json:"signature"`
}

// Verify checks the signature and the expiry. It does not check whose key it is.
func (s *SignedApproval) Verify(now time.Time) error {
	if err := s.Key.Verify(s.Approval.Message(), s.Signature); err != nil {
		return err
	}
	if now.Unix() >= s.Approval.Expires {
		return reason.New(reason.ApprovalExpired, "")
	}
	return nil
}

// A Consent says what a person allows an app to receive. It identifies neither the person nor their key, so the app may
// hold it.
type Consent struct {
	ID       string   `json:"id"`   // from NewID; the key of its entry on the ledger
	Salt     []byte   `json:"salt"` // hides the other fields in the commitment
	ClientID string   `json:"client_id"`
	Purpose  string   `json:"purpose,omitempty"`
	Scopes   []string `json:"scopes"`
	Claims   []string `json:"claims,omitempty"`
	IssuedAt int64    `json:"issued_at"`
	Expires  int64    `json:"expires"`
}

// NewID returns a random id for a person or a consent: 32 hexadecimal digits.
func NewID() string { return hex.EncodeToString(random(16)) }

// NewSalt returns a random salt for a commitment.
func NewSalt() []byte { return random(32) }

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// ValidID reports whether id has the form that NewID returns.
func ValidID(id string) bool {
	b, err := hex.DecodeString(id)
	return err == nil && len(b) == 16 && hex.EncodeToString(b) == id
}

// Commitment returns the 32 bytes that stand for the consent on the ledger and in [Approval.Consent].
func (c *Consent) Commitment() []byte {
	return Challenge(message("quorate/person/consent/1\n", c.ID, c.Salt, c.ClientID, c.Purpose, sorted(c.Scopes),
		sorted(c.Claims), c.IssuedAt, c.Expires))
}

// A Receipt is a consent with the signed approval that gave it. It contains the person's key, so an app may see it only
// under the scope login_proof.
type Receipt struct {
	Consent Consent `json:"consent"`
	SignedApproval
}

// Verify checks that the receipt's key signed the consent. It does not check whether the consent is current.
func (r *Receipt) Verify() error {
	if !bytes.Equal(r.Approval.Consent, r.Consent.Commitment()) || r.Approval.ClientID != r.Consent.ClientID {
		return reason.New(reason.ApprovalMismatch, "the approval does not cover this consent")
	}
	return r.Key.Verify(r.Approval.Message(), r.Signature)
}
