package ledger

import (
	"crypto"
	"crypto/ed25519"

	"github.com/quorate-pki/quorate/reason"
)

// A Seal is a member's promise never again to vote or cosign in this log or an earlier one. It also states that the
// member has no quorum certificate for a position above Position.
type Seal struct {
	Version  uint64   `cbor:"1,keyasint"` // 1
	Channel  Hash     `cbor:"2,keyasint"`
	Log      uint64   `cbor:"3,keyasint"`
	Position Position `cbor:"4,keyasint"` // the highest position that the member knows to be certified or final
	Key      Hash     `cbor:"5,keyasint"` // key id of the member's block key
}

// A SignedSeal is an encoded [Seal] and an Ed25519 signature over SealContext followed by that encoding.
type SignedSeal struct {
	_         struct{} `cbor:",toarray"`
	Statement []byte
	Signature []byte
}

// SealContext is the domain separation prefix for signatures on seals.
const SealContext = "quorate/seal/1\n"

// MaxSealMessage is the maximum size of an encoded SealMessage, in bytes.
const MaxSealMessage = 16_384

// Sign signs the seal with a block key, which must be an Ed25519 key. It fails only if the key does.
func (v *Seal) Sign(key crypto.Signer) (SignedSeal, error) {
	s, sig, err := signStatement(SealContext, v, key)
	return SignedSeal{Statement: s, Signature: sig}, err
}

// SignSeal is like [Seal.Sign], for a key in memory, which cannot fail.
func SignSeal(v *Seal, key ed25519.PrivateKey) SignedSeal {
	signed, _ := v.Sign(key)
	return signed
}

// Decode decodes the seal and checks its form. It does not verify the signature.
func (s *SignedSeal) Decode() (*Seal, error) {
	var v Seal
	if err := decodeStatement(s.Statement, s.Signature, MaxStatement, &v); err != nil {
		return nil, err
	}
	if v.Version != 1 || v.Position.Log > v.Log {
		return nil, reason.New(reason.BadSeal, "invalid seal: version %d, for log %d with a position in log %d",
			v.Version, v.Log, v.Position.Log)
	}
	return &v, nil
}

// VerifiedBy reports whether key signed the seal.
func (s *SignedSeal) VerifiedBy(key ed25519.PublicKey) bool {
	return verifyStatement(SealContext, s.Statement, s.Signature, key)
}

// SealMessage is a seal as members send it to each other.
type SealMessage struct {
	Seal SignedSeal `cbor:"1,keyasint"`
	// Certificate certifies the seal's position. It is nil if the position is final, which the receiver can confirm by
	// catching up.
	Certificate *QuorumCertificate `cbor:"2,keyasint,omitempty"`

	Decoded *Seal `cbor:"-"`
}

// ParseSealMessage decodes a message and checks that its certificate, if it has one, is for the seal's position. It
// does not verify signatures.
func ParseSealMessage(raw []byte) (*SealMessage, error) {
	var m SealMessage
	if err := decodeMessage(raw, MaxSealMessage, &m); err != nil {
		return nil, err
	}
	var err error
	if m.Decoded, err = m.Seal.Decode(); err != nil {
		return nil, err
	}
	if c := m.Certificate; c != nil {
		if err := c.checkForm(); err != nil {
			return nil, err
		}
		if c.Position() != m.Decoded.Position {
			return nil, reason.New(reason.BadSeal, "the quorum certificate is not for the seal's position")
		}
	}
	return &m, nil
}

// Encode returns the message's bytes.
func (m *SealMessage) Encode() []byte { return Encode(m) }
