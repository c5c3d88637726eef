package credential

import (
	"cmp"
	"crypto/ecdsa"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/json"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// DefaultMaxAge is the default of Verifier.MaxAge.
const DefaultMaxAge = 24 * time.Hour

// answerWindow is how long a challenge can be answered, and how far the holder's clock may differ from the verifier's.
const answerWindow = 5 * time.Minute

// Nonces remembers the challenges that a verifier has given out. [NonceDir] implements it.
type Nonces interface {
	// Use succeeds at most once for each nonce. Otherwise it returns reason.NonceNotPending.
	Use(nonce string, now time.Time) error
}

// A Verifier checks presentations without a network.
type Verifier struct {
	Trust *verify.Trust
	// Issuers has a proof from [Fetch] for each accepted operator, by its short name.
	Issuers map[string]*IssuerProof
	// MaxAge limits the age of those proofs, and thus how long a revoked credential passes. The default is
	// DefaultMaxAge.
	MaxAge   time.Duration
	Audience string // the verifier's name, which the holder signs
	Nonces   Nonces
	// Require names the claims that must be disclosed. A value is a string as it is, or any other value as JSON.
	Require map[string]string
}

// A Result describes a valid presentation.
type Result struct {
	Issuer     string         `json:"issuer"` // the operator's short name
	Claims     map[string]any `json:"claims"`
	Expires    time.Time      `json:"expires"`
	StatusAsOf time.Time      `json:"status_as_of"` // when a quorum confirmed the status list
}

// Verify checks a presentation and uses up its nonce. A refusal is a *reason.Error, and leaves the nonce unused.
func (v *Verifier) Verify(presentation string, now time.Time) (*Result, error) {
	if v.Trust == nil || v.Audience == "" || v.Nonces == nil {
		return nil, errors.New("a verifier needs a trust policy, an audience and a store of nonces")
	}
	s, err := parseSDJWT(presentation)
	if err != nil {
		return nil, err
	}
	issuer, err := v.issuer(s.signed.Signatures[0].Protected.KeyID, now)
	if err != nil {
		return nil, err
	}
	claims, nonce, err := s.verify(issuer.key, v.Audience, now)
	if err != nil {
		return nil, err
	}
	if err := issuer.list.check(s.Status.List.Index); err != nil {
		return nil, err
	}
	v.verifyNumber(issuer.name, claims, now)
	if _, required := v.Require["phone_number"]; required && claims["phone_number_verified"] == false {
		return nil, reason.New(reason.NumberNotHeld, "the number is in no range of %s", issuer.name)
	}
	for name, want := range v.Require {
		if value, shown := claims[name]; !shown || FormatClaim(value) != want {
			return nil, reason.New(reason.ClaimNotShown, "%s must be %s", name, want)
		}
	}
	if err := v.Nonces.Use(nonce, now); err != nil {
		return nil, err
	}
	return &Result{
		Issuer:     issuer.name,
		Claims:     claims,
		Expires:    time.Unix(s.Expires, 0).UTC(),
		StatusAsOf: issuer.asOf,
	}, nil
}

// FormatClaim returns a string as it is, and any other value of a claim as JSON.
func FormatClaim(value any) string {
	if text, ok := value.(string); ok {
		return text
	}
	encoded, _ := json.Marshal(value) // The value was decoded from JSON.
	return string(encoded)
}

// A provenIssuer is an issuer whose key and status list the ledger has confirmed.
type provenIssuer struct {
	name string
	key  *ecdsa.PublicKey
	list statusList
	asOf time.Time
}

// issuer finds an issuer by a credential's kid. It ignores iss, because any operator could claim another's URL.
func (v *Verifier) issuer(kid string, now time.Time) (*provenIssuer, error) {
	if err := v.Trust.Usable(now); err != nil {
		return nil, err
	}
	name, _, _ := strings.Cut(kid, ":")
	proof := v.Issuers[name]
	if proof == nil {
		return nil, reason.New(reason.UnknownIssuer, "%.120q", name)
	}
	written, status, err := verify.Value(v.Trust, []byte(proof.Evidence.Receipt), []byte(proof.Evidence.Status),
		Contract, name,
		now, cmp.Or(v.MaxAge, DefaultMaxAge))
	if err != nil {
		return nil, fmt.Errorf("checking the proof of the issuer %s: %w", name, err)
	}
	issuer := &provenIssuer{name: name, asOf: status.AsOf.UTC()}
	a, err := decodeAnchor(written.Value)
	if err != nil {
		return nil, reason.New(reason.UnknownIssuer, "the proof of %s lacks the key %.120q", name, kid)
	}
	issuer.key = a.key(name, kid)
	if issuer.key == nil {
		return nil, reason.New(reason.UnknownIssuer, "the proof of %s lacks the key %.120q", name, kid)
	}
	issuer.list, err = openStatusList(proof.StatusList, a.Digest)
	return issuer, err
}

// verify checks a presentation's signatures, disclosures and times (RFC 9901, section 7.3). It returns the claims and
// the nonce that the holder signed.
func (s *sdJWT) verify(
	issuer *ecdsa.PublicKey, audience string, now time.Time,
) (claims map[string]any, nonce string, err error) {
	if _, err := s.signed.Verify(issuer); err != nil {
		return nil, "", reason.New(reason.BadPresentation, "the issuer's signature is wrong")
	}
	if claims, err = s.claims(); err != nil {
		return nil, "", err
	}
	if start := max(s.IssuedAt, s.NotBefore); now.Add(answerWindow).Unix() < start || now.Unix() >= s.Expires {
		return nil, "", reason.New(reason.CredentialExpired, "it is valid from %s until %s",
			time.Unix(start, 0).UTC().Format(time.RFC3339), time.Unix(s.Expires, 0).UTC().Format(time.RFC3339))
	}
	var binding keyBinding
	signed, err := parseJWT(s.keyBinding, keyBindingJWT, &binding)
	if err != nil {
		return nil, "", reason.New(reason.BadKeyBinding, "the presentation has no valid signature of the holder")
	}
	if _, err := signed.Verify(s.Confirmation.Key); err != nil {
		return nil, "", reason.New(reason.BadKeyBinding, "the presentation has no valid signature of the holder")
	}
	switch {
	case binding.Hash != digest(s.bound):
		return nil, "", reason.New(reason.BadKeyBinding, "the holder signed other disclosures")
	case binding.Audience != audience:
		return nil, "", reason.New(reason.BadKeyBinding, "the presentation is for %.80q, not %q",
			binding.Audience, audience)
	case now.Sub(time.Unix(binding.IssuedAt, 0)).Abs() > answerWindow:
		return nil, "", reason.New(reason.BadKeyBinding, "the holder signed at %s",
			time.Unix(binding.IssuedAt, 0).UTC().Format(time.RFC3339))
	}
	return claims, binding.Nonce, nil
}
