// Package credential issues, presents and verifies credentials with which a subscriber proves claims such as
// age_over_18 to a verifier that is offline.
//
// A credential is an SD-JWT (RFC 9901) of the type dc+sd-jwt that is bound to a key of its holder. An [Issuer] signs
// them in batches, a [Wallet] presents each one once, and a [Verifier] checks a presentation. The ledger holds each
// issuer's key and the hash of its status list, so the verifier trusts only the consortium's trust policy. All
// signatures are ES256 and all digests are SHA-256.
//
// Wallets fetch credentials by OpenID4VCI. The issuer has one SQL row for each credential, with a foreign key to its
// person. Erasing the person clears that key, and the issuer counts such a row as revoked. An erasure thus revokes all
// the person's credentials.
package credential

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json" // Unlike encoding/json, it is case-sensitive and rejects duplicate names.

	"github.com/quorate-pki/quorate/reason"
)

// Type is the vct claim of a subscriber's credential.
const Type = "urn:quorate:credential:subscriber"

// MaxPresentation is the size limit of a credential or a presentation, in bytes.
const MaxPresentation = 32 << 10

// The typ headers of the three kinds of JWT.
const (
	credentialJWT = "dc+sd-jwt"
	keyBindingJWT = "kb+jwt"
	statusListJWT = "statuslist+jwt"
)

const (
	separator     = "~"
	hashAlgorithm = "sha-256"
)

// A payload has the claims of a credential that are always visible. Times are Unix seconds.
type payload struct {
	Issuer       string `json:"iss"`
	Type         string `json:"vct"`
	IssuedAt     int64  `json:"iat"`
	NotBefore    int64  `json:"nbf,omitempty"`
	Expires      int64  `json:"exp"`
	Confirmation struct {
		Key *jose.JSONWebKey `json:"jwk"`
	} `json:"cnf"`
	Status struct {
		List *statusReference `json:"status_list"`
	} `json:"status"`
	Digests   []string `json:"_sd"`
	Algorithm string   `json:"_sd_alg"`
}

// A statusReference names a credential's entry in a status list.
type statusReference struct {
	Index int64  `json:"idx"`
	URI   string `json:"uri"`
}

// A keyBinding is the payload of the JWT that the holder signs (RFC 9901, section 4.3).
type keyBinding struct {
	IssuedAt int64  `json:"iat"`
	Audience string `json:"aud"`
	Nonce    string `json:"nonce"`
	Hash     string `json:"sd_hash"`
}

// reserved reports whether a name belongs to the credential itself, and so cannot be a claim about a person.
func reserved(name string) bool {
	switch name {
	case "iss", "vct", "iat", "nbf", "exp", "aud", "cnf", "status", "_sd", "_sd_alg", "...":
		return true
	}
	return false
}

func encode(data []byte) string { return base64.RawURLEncoding.EncodeToString(data) }

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return encode(sum[:])
}

// newSalt returns 128 random bits as text.
func newSalt() string {
	salt := make([]byte, 16)
	rand.Read(salt)
	return encode(salt)
}

// signJWT signs with a P-256 private key. If that is a jose.JSONWebKey, the header has its kid.
func signJWT(key any, typ jose.ContentType, claims any) (string, error) {
	body, err := json.Marshal(claims)
	if err != nil {
		return "", err
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key},
		new(jose.SignerOptions).WithType(typ))
	if err != nil {
		return "", err
	}
	signed, err := signer.Sign(body)
	if err != nil {
		return "", err
	}
	return signed.CompactSerialize()
}

// parseJWT checks a JWT's algorithm and type and decodes its claims. It does not verify the signature.
func parseJWT(token, typ string, claims any) (*jose.JSONWebSignature, error) {
	signed, err := jose.ParseSignedCompact(token, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		return nil, err
	}
	if signed.Signatures[0].Protected.ExtraHeaders[jose.HeaderType] != typ {
		return nil, fmt.Errorf("the JWT's type is not %s", typ)
	}
	return signed, json.Unmarshal(signed.UnsafePayloadWithoutVerification(), claims)
}

// A disclosure reveals one claim or one element of an array (RFC 9901, section 4.2).
type disclosure struct {
	encoded string
	element bool   // whether it is an array element, which has no name
	name    string // of a claim
	value   any
}

func newDisclosure(name string, value any) (string, error) {
	data, err := json.Marshal([]any{newSalt(), name, value})
	return encode(data), err
}

func parseDisclosure(encoded string) (disclosure, error) {
	var fields []any
	data, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(data, &fields) != nil || len(fields) < 2 || len(fields) > 3 {
		return disclosure{}, reason.New(reason.BadDisclosure, "a disclosure is not an array of two or three values")
	}
	d := disclosure{encoded: encoded, element: len(fields) == 2, value: fields[len(fields)-1]}
	if !d.element {
		var ok bool
		if d.name, ok = fields[1].(string); !ok || d.name == "_sd" || d.name == "..." {
			return disclosure{}, reason.New(reason.BadDisclosure, "a disclosure has an invalid claim name")
		}
	}
	return d, nil
}

// An sdJWT is a parsed credential or presentation. Nothing in it has been verified.
type sdJWT struct {
	payload
	token       string // the issuer's JWT
	signed      *jose.JSONWebSignature
	disclosures []disclosure
	bound       string // the text that the key binding covers
	keyBinding  string // empty in a credential
}

func parseSDJWT(text string) (*sdJWT, error) {
	if len(text) > MaxPresentation {
		return nil, reason.New(reason.BadPresentation, "it is larger than %d bytes", MaxPresentation)
	}
	parts := strings.Split(text, separator)
	if len(parts) < 2 {
		return nil, reason.New(reason.BadPresentation, "it is not an SD-JWT")
	}
	s := &sdJWT{token: parts[0], keyBinding: parts[len(parts)-1]}
	s.bound = strings.TrimSuffix(text, s.keyBinding)
	var err error
	s.signed, err = parseJWT(s.token, credentialJWT, &s.payload)
	switch {
	case err != nil:
		return nil, reason.New(reason.BadPresentation, "%v", err)
	case s.Type != Type:
		return nil, reason.New(reason.BadPresentation, "the credential's type is %.80q, not %s", s.Type, Type)
	case s.Algorithm != "" && s.Algorithm != hashAlgorithm:
		return nil, reason.New(reason.BadPresentation, "the hash algorithm is %.20q, not %s",
			s.Algorithm, hashAlgorithm)
	case s.Confirmation.Key == nil || !s.Confirmation.Key.IsPublic() || s.Status.List == nil:
		return nil, reason.New(reason.BadPresentation, "the credential must name a holder's key and a status list")
	}
	for _, encoded := range parts[1 : len(parts)-1] {
		d, err := parseDisclosure(encoded)
		if err != nil {
			return nil, err
		}
		s.disclosures = append(s.disclosures, d)
	}
	return s, nil
}

// claims returns the claims about the person that are visible or disclosed (RFC 9901, section 7.1, steps 3 to 5).
func (s *sdJWT) claims() (map[string]any, error) {
	var claims map[string]any
	if err := json.Unmarshal(s.signed.UnsafePayloadWithoutVerification(), &claims); err != nil {
		return nil, reason.New(reason.BadPresentation, "%v", err)
	}
	x := expansion{unused: map[string]disclosure{}, seen: map[string]bool{}}
	for _, d := range s.disclosures {
		x.unused[digest(d.encoded)] = d
	}
	if len(x.unused) != len(s.disclosures) {
		return nil, reason.New(reason.BadDisclosure, "a disclosure is repeated")
	}
	x.object(claims)
	if len(x.unused) > 0 {
		x.fail("the credential has no digest of a disclosure")
	}
	for name := range claims {
		if reserved(name) {
			delete(claims, name)
		}
	}
	return claims, x.err
}

// An expansion replaces the digests in a JSON value with the values of their disclosures. It keeps its first error.
type expansion struct {
	unused map[string]disclosure // by digest
	seen   map[string]bool       // the digests so far
	err    error
}

func (x *expansion) fail(problem string) {
	if x.err == nil {
		x.err = reason.New(reason.BadDisclosure, "%s", problem)
	}
}

// take returns the disclosure of a digest, if the holder has sent it.
func (x *expansion) take(value any, element bool) (disclosure, bool) {
	sum, ok := value.(string)
	if !ok || x.seen[sum] {
		x.fail("a digest is malformed or repeated")
	}
	x.seen[sum] = true
	d, found := x.unused[sum]
	delete(x.unused, sum)
	if found && d.element != element {
		x.fail("a disclosure has the wrong form for its digest")
	}
	return d, found
}

func (x *expansion) value(v any) any {
	switch v := v.(type) {
	case map[string]any:
		x.object(v)
	case []any:
		return x.array(v)
	}
	return v
}

func (x *expansion) object(object map[string]any) {
	digests, _ := object["_sd"].([]any)
	delete(object, "_sd")
	for _, sum := range digests {
		if d, found := x.take(sum, false); found {
			if _, exists := object[d.name]; exists {
				x.fail("a disclosure repeats the name of a claim")
			}
			object[d.name] = d.value
		}
	}
	for name, v := range object {
		object[name] = x.value(v)
	}
}

func (x *expansion) array(array []any) []any {
	out := []any{}
	for _, v := range array {
		if object, _ := v.(map[string]any); len(object) == 1 && object["..."] != nil {
			d, found := x.take(object["..."], true)
			if !found {
				continue
			}
			v = d.value
		}
		out = append(out, x.value(v))
	}
	return out
}
