package login

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// DefaultMaxAge is the age up to which a status proof is accepted by default.
const DefaultMaxAge = 5 * time.Minute

// Expected describes the login that the app started.
type Expected struct {
	Issuer, ClientID string
	// Origin is the app's registered origin, such as https://shop.example. It is required, because an operator could
	// otherwise show the person another app.
	Origin string
	// Nonce is the fresh random value that the app sent with its request. It is required, because nothing else stops
	// the operator from replaying an approval.
	Nonce string
	// BindingMessage is the binding_message of the app's CIBA request, or empty if it sent none.
	BindingMessage string
	// Pin is the result of the account's last login, or nil at its first.
	Pin *Pin
	// MaxAge limits the age of the ledger's status proof. The default is DefaultMaxAge.
	MaxAge time.Duration
}

// A Login is the result of a successful Check.
type Login struct {
	Pin        Pin    // store it with the account, and pass it to the next Check
	Operator   string // the person's home operator
	KeyChanged bool   // the key is new to the app, and a pinned key endorsed it
	CoolingOff bool   // the operator added the key recently without an endorsement
}

// Check verifies a login proof against the consortium's trust policy, such as a *verify.Trust. It checks that the key
// signed this login, and that the ledger currently commits an active person to that key.
//
// With a pin, another DID gives reason.NotThePinnedPerson, and a new key that no pinned key endorsed gives
// reason.KeyChangeUnsigned. In both cases the rest of the proof is valid. An app that has confirmed the person in some
// other way calls Check again without the pin.
func Check(policy tlog.NoteVerifier, p *Proof, want Expected, now time.Time) (*Login, error) {
	if want.Issuer == "" || want.ClientID == "" || want.Origin == "" || want.Nonce == "" {
		return nil, errors.New("checking a login proof requires the issuer, the client id, the origin and the nonce")
	}
	if a := p.Approval; a.Issuer != want.Issuer || a.ClientID != want.ClientID || a.Nonce != want.Nonce {
		return nil, reason.New(reason.ApprovalMismatch, "the issuer, client id or nonce differs")
	}
	if p.Approval.AppOrigin != want.Origin {
		return nil, reason.New(reason.ApprovalMismatch, "the person approved a login to %.200q", p.Approval.AppOrigin)
	}
	if got := p.Approval.BindingMessage; got != want.BindingMessage {
		return nil, reason.New(reason.ApprovalMismatch, "the person approved the binding message %.200q", got)
	}
	if err := p.Verify(now); err != nil {
		return nil, err
	}
	entry, err := p.entry(policy, now, want.MaxAge)
	if err != nil {
		return nil, err
	}
	if err := entry.CheckActive(); err != nil {
		return nil, err
	}
	if err := p.Opening.Verify(p.DID, p.Key, entry.Commitment); err != nil {
		return nil, err
	}
	old := cmp.Or(want.Pin, &Pin{DID: p.DID, Keys: []string{p.Key.ID()}})
	pin, err := old.advance(p, entry.Version)
	if err != nil {
		return nil, err
	}
	return &Login{Pin: pin, Operator: entry.Operator, KeyChanged: !slices.Contains(old.Keys, p.Key.ID()),
		CoolingOff: now.Unix() < p.Opening.CoolingOffUntil}, nil
}

func (p *Proof) entry(policy tlog.NoteVerifier, now time.Time, maxAge time.Duration) (*PersonEntry, error) {
	id, err := PersonID(p.DID)
	if err != nil {
		return nil, err
	}
	value, err := p.Evidence.value(policy, PersonsContract, PersonPrefix+id, now, maxAge)
	if err != nil {
		return nil, err
	}
	return ParsePersonEntry(value)
}

// CheckConsent verifies that a consent was on the ledger and not withdrawn at most maxAge ago, and that it has not
// expired. A maxAge of zero means DefaultMaxAge. A consent that has ended gives reason.ConsentNotCurrent.
func CheckConsent(policy tlog.NoteVerifier, c *Consent, e *Evidence, now time.Time, maxAge time.Duration) error {
	value, err := e.value(policy, ConsentContract, ConsentPrefix+c.ID, now, maxAge)
	if code, _ := reason.CodeOf(err); code == reason.ValueReplaced {
		return reason.New(reason.ConsentNotCurrent, "the consent was withdrawn")
	}
	if err != nil {
		return err
	}
	return c.CheckEntry(value, now)
}

func (e *Evidence) value(
	policy tlog.NoteVerifier, contract, key string, now time.Time, maxAge time.Duration,
) ([]byte, error) {
	w, _, err := verify.Value(policy, []byte(e.Receipt), []byte(e.Status), contract, key, now,
		cmp.Or(maxAge, DefaultMaxAge))
	if err != nil {
		return nil, err
	}
	return w.Value, nil
}
