package tlog

import (
	"bytes"
	"crypto/ed25519"
	"crypto/mldsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Signature types of c2sp.org/signed-note. Each has its own key ids and its own signed message.
const (
	TypeLog         byte = 0x01 // Ed25519 over the note text: a log's own signature
	TypeCosignature byte = 0x04 // Ed25519 cosignature/v1 with a time, c2sp.org/tlog-cosignature
	TypeMLDSA       byte = 0x06 // ML-DSA-44 cosignature with a time, c2sp.org/tlog-cosignature
)

// maxName is the maximum length of an origin or key name, in bytes. ML-DSA cosignatures encode that length in one byte.
const maxName = 255

// A VKey is a verifier key: a named public key for one signature type (c2sp.org/signed-note, "Verifier keys"). Its text
// form is <name>+<hex id>+base64(type || public key).
type VKey struct {
	Name   string
	Type   byte   // TypeLog, TypeCosignature or TypeMLDSA
	Public []byte // 32 bytes for Ed25519, and 1,312 for ML-DSA-44
}

// ID returns the key id that signature lines use: the first four bytes of SHA-256(name || 0x0A || type || public key),
// as a big-endian number.
func (v VKey) ID() uint32 {
	b := make([]byte, 0, len(v.Name)+2+len(v.Public))
	b = append(b, v.Name...)
	b = append(b, '\n', v.Type)
	b = append(b, v.Public...)
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint32(sum[:])
}

// String returns the key's text form.
func (v VKey) String() string {
	return fmt.Sprintf("%s+%08x+%s",
		v.Name, v.ID(), base64.StdEncoding.EncodeToString(append([]byte{v.Type}, v.Public...)))
}

// ParseVKey is the inverse of [VKey.String]. It accepts only the three types of this package, and checks the key id.
func ParseVKey(s string) (VKey, error) {
	// Errors quote only the name, because s might be a private key that was passed by mistake.
	name, rest, _ := strings.Cut(s, "+")
	_, encoded, _ := strings.Cut(rest, "+")
	if len(encoded) > base64.StdEncoding.EncodedLen(1+mldsa.MLDSA44PublicKeySize) {
		return VKey{}, errors.New("verifier key: too long")
	}
	key, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if err != nil {
		return VKey{}, fmt.Errorf("verifier key: %w", err)
	}
	if len(key) == 0 {
		return VKey{}, errors.New("verifier key: the type and the key are missing")
	}
	v := VKey{Name: name, Type: key[0], Public: key[1:]}
	if err := v.check(); err != nil {
		return VKey{}, err
	}
	if v.String() != s {
		return VKey{}, fmt.Errorf("verifier key of %.80q: the id is not %08x or the encoding is not canonical",
			v.Name, v.ID())
	}
	return v, nil
}

// check checks that v is a key that ParseVKey could have returned.
func (v VKey) check() error {
	if err := checkName(v.Name); err != nil {
		return fmt.Errorf("verifier key: %w", err)
	}
	size := ed25519.PublicKeySize
	if v.Type == TypeMLDSA {
		size = mldsa.MLDSA44PublicKeySize
	} else if v.Type != TypeLog && v.Type != TypeCosignature {
		return fmt.Errorf("verifier key of %.80q: unknown signature type 0x%02x", v.Name, v.Type)
	}
	if len(v.Public) != size {
		return fmt.Errorf("verifier key of %.80q: a public key of %d bytes", v.Name, len(v.Public))
	}
	return nil
}

// matches reports whether s has the name and id of this key. It does not verify the signature.
func (v VKey) matches(s Signature) bool { return s.ID == v.ID() && s.Name == v.Name }

// checkName checks that an origin or key name is valid in a signed note and has at most maxName bytes.
func checkName(name string) error {
	if len(name) > maxName {
		return fmt.Errorf("a name of %d bytes, at most %d are allowed", len(name), maxName)
	}
	if !validName(name) {
		return fmt.Errorf("name %q: it must be non-empty UTF-8 without spaces, control characters or +", name)
	}
	return nil
}

// validName reports whether c2sp.org/signed-note allows name as a key name.
func validName(name string) bool {
	return name != "" && utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool {
		return r < 0x20 || r == '+' || unicode.IsSpace(r)
	})
}

// Equal reports whether v and o have the same name, type and public key.
func (v VKey) Equal(o VKey) bool {
	return v.Name == o.Name && v.Type == o.Type && bytes.Equal(v.Public, o.Public)
}
