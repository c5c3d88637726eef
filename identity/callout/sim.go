package callout

import (
	"context"
	"encoding/asn1"
	"errors"
	"math/big"
	"regexp"
	"time"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Results in the answers of the two call-outs.
const (
	Signed      = "signed"      // the SIM has signed
	Declined    = "declined"    // the person has refused
	Unreachable = "unreachable" // the phone is off, is busy or did not answer
	Valid       = "valid"       // the token is valid
	Invalid     = "invalid"     // the token is not valid for this app
)

// tokenTimeout is how long an app waits for the entitlement server.
const tokenTimeout = 5 * time.Second

var phonePattern = regexp.MustCompile(`^\+[1-9][0-9]{6,14}$`)

// A SignRequest asks the operator to have a SIM show a prompt and sign a hash, as in ETSI TS 102 204.
type SignRequest struct {
	Phone   string    `json:"phone"`   // E.164
	KeyIDs  []string  `json:"key_ids"` // the SIM may sign with any of these keys
	Hash    []byte    `json:"hash"`    // SHA-256; SIM.Sign sets it
	Expires time.Time `json:"expires"`
	Prompt
}

// A Prompt is what the person must see before they approve a request.
type Prompt struct {
	Kind string `json:"kind,omitempty"` // as in phone.Request
	login.Summary
	Code string `json:"code,omitempty"` // the matching code; the person must type it, and must not see it
	Pass string `json:"pass,omitempty"` // lets the person past the limit that strangers have used up
}

// A SignAnswer is the answer to a SignRequest.
type SignAnswer struct {
	Result    string `json:"result"`              // Signed, Declined or Unreachable
	Signature []byte `json:"signature,omitempty"` // ECDSA with P-256, in DER or as the 64 bytes of r and s
	Code      string `json:"code,omitempty"`      // what the person has typed
	// KeyID names the key that verified the signature. The platform has no say in it.
	KeyID string `json:"-"`
}

// A SIM is the operator's SIM platform.
type SIM struct{ endpoint }

// SIM returns the platform at a URL, or nil if the URL is empty.
func (c *Client) SIM(url string) (*SIM, error) {
	if url == "" {
		return nil, nil
	}
	e, err := c.endpoint("sim", url)
	if err != nil {
		return nil, err
	}
	return &SIM{e}, nil
}

// Sign has a message signed with one of these keys, and waits until ctx ends. If the result is Signed, Sign has
// verified the signature and converted it to DER. A missing, malformed or false answer gives reason.CalloutFailed.
func (s *SIM) Sign(ctx context.Context, r SignRequest, message []byte, keys []login.Key) (a SignAnswer, err error) {
	r.Hash = login.Challenge(message)
	for _, k := range keys {
		r.KeyIDs = append(r.KeyIDs, k.ID())
	}
	err = s.call(ctx, r, &a, func() error {
		if a.Result == Declined || a.Result == Unreachable {
			return nil
		}
		if r.Code != "" && a.Code == "" {
			return errors.New("the answer lacks the code that the person has typed")
		}
		if raw := a.Signature; len(raw) == 64 {
			// It cannot fail.
			a.Signature, _ = asn1.Marshal([]*big.Int{new(big.Int).SetBytes(raw[:32]), new(big.Int).SetBytes(raw[32:])})
		}
		for _, k := range keys {
			if a.Result == Signed && k.Verify(message, login.Signature{Value: a.Signature}) == nil {
				a.KeyID = k.ID()
				return nil
			}
		}
		return errors.New("the answer has no signature of this request by an enrolled key")
	})
	return a, err
}

// A TokenRequest asks the operator whose token an app has presented (GSMA TS.43).
type TokenRequest struct {
	Token     string `json:"token"`
	ClientID  string `json:"client_id"`
	AppOrigin string `json:"app_origin"`
}

// A TokenAnswer is the answer to a TokenRequest.
type TokenAnswer struct {
	Result string `json:"result"`          // Valid or Invalid
	Phone  string `json:"phone,omitempty"` // E.164
}

// Tokens is the operator's entitlement server.
type Tokens struct{ endpoint }

// Tokens returns the server at a URL, or nil if the URL is empty.
func (c *Client) Tokens(url string) (*Tokens, error) {
	if url == "" {
		return nil, nil
	}
	e, err := c.endpoint("token", url)
	if err != nil {
		return nil, err
	}
	return &Tokens{e}, nil
}

// Owner returns the phone number of a token. It fails with reason.BadOperatorToken or reason.CalloutFailed.
func (t *Tokens) Owner(ctx context.Context, r TokenRequest) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()
	var a TokenAnswer
	err := t.call(ctx, r, &a, func() error {
		if a.Result != Invalid && (a.Result != Valid || !phonePattern.MatchString(a.Phone)) {
			return errors.New("the answer has an unknown result, or no number in E.164 form")
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	if a.Result == Invalid {
		return "", reason.New(reason.BadOperatorToken, "")
	}
	return a.Phone, nil
}
