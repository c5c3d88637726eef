package ledger

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger/internal/fastcbor"
	"github.com/quorate-pki/quorate/reason"
)

// Mode says what happens to a transaction's other operations when one is refused.
type Mode uint8

const (
	EachAlone    Mode = 0 // each operation succeeds or fails independently
	AllOrNothing Mode = 1 // one rejection undoes all operations; the others get the code not-applied
)

// Tx is the signed payload of a transaction. Its id is the hash of its encoding.
type Tx struct {
	Version uint64   `cbor:"1,keyasint"`
	Channel Hash     `cbor:"2,keyasint"` // SHA-256 of the genesis payload; zero in genesis itself
	Expires Millis   `cbor:"3,keyasint"` // block time < expiry <= block time + 24 h
	Mode    Mode     `cbor:"4,keyasint"`
	Signers []Hash   `cbor:"5,keyasint"` // sorted ids of the keys that sign the envelope
	Nonce   [16]byte `cbor:"6,keyasint"`
	Bodies  []Hash   `cbor:"7,keyasint"` // SHA-256 of each operation body, in order
	// Work is the work limit of each contract call. If it is set, the only signer is the service key that pays.
	Work uint64 `cbor:"8,keyasint,omitempty"`
	// Weight is the signature weight that the operations may use together, at most MaxWeight. If it is 0, [SignTx] and
	// [NewOffer] set it to the [Weight] of the operations. Genesis declares none.
	Weight uint64 `cbor:"9,keyasint,omitempty"`
	// Before is the size of the log when an offer was written, or 0. The transaction brings no device back that was
	// revoked at this log index or later, because its signers may not have known of that revocation.
	Before uint64 `cbor:"10,keyasint,omitempty"`
}

// ID returns the transaction id.
func (t *Tx) ID() Hash { return Sum(Encode(t)) }

// coseTag is the prefix of every envelope: CBOR tag 98, COSE_Sign (RFC 9052 section 4.1). It is stripped before
// decoding, so that the decoder can forbid all tags.
var coseTag = []byte{0xd8, 0x62}

type emptyMap struct{}

type envelope struct {
	_           struct{} `cbor:",toarray"`
	Protected   []byte
	Unprotected emptyMap
	Payload     []byte
	Signatures  []coseSignature
}

type coseSignature struct {
	_           struct{} `cbor:",toarray"`
	Protected   []byte
	Unprotected emptyMap
	Signature   []byte
}

type coseHeader struct {
	Alg int64 `cbor:"1,keyasint"` // see profile.Algorithms
	KID Hash  `cbor:"4,keyasint"` // SHA-256 of the SPKI
}

// The usual algorithms of transaction signatures (RFC 9053 section 2, RFC 8230 section 2). profile.Algorithms has all.
const (
	AlgES256 int64 = -7
	AlgES384 int64 = -35
	AlgEdDSA int64 = -8
	AlgPS256 int64 = -37
)

// A Signature is one unverified signature of an envelope.
type Signature struct {
	KeyID      Hash
	Alg        int64
	ToBeSigned []byte // Sig_structure (RFC 9052 section 4.4)
	Bytes      []byte
}

// An Envelope is a decoded COSE_Sign message that holds a transaction. Its signatures have not been verified.
type Envelope struct {
	Raw        []byte
	Payload    []byte
	Tx         Tx
	ID         Hash
	Signatures []Signature // in the order of Tx.Signers
}

// Purpose restricts what a transaction's signatures may be used for. It is their COSE external_aad.
type Purpose string

const (
	// ForLedger is the purpose of a real transaction.
	ForLedger Purpose = "quorate/tx/1"
	// ForDryRun is the purpose of a transaction that nodes validate but never commit. Someone who sees a dry run
	// therefore cannot submit it.
	ForDryRun Purpose = "quorate/dry-run/1"
)

// toBeSigned returns the Sig_structure (RFC 9052 section 4.4) of a signature.
func toBeSigned(protected, payload []byte, p Purpose) []byte {
	const context = "Signature"
	b := make([]byte, 0, 32+len(protected)+len(p)+len(payload))
	b = append(append(b, fastcbor.Array|5, fastcbor.Text|byte(len(context))), context...)
	b = fastcbor.AppendBytes(fastcbor.AppendBytes(b, nil), protected) // the body has no protected header
	return fastcbor.AppendBytes(fastcbor.AppendBytes(b, []byte(p)), payload)
}

// A Signer signs transactions and other messages with one key. See [NewSigner].
type Signer interface {
	KeyID() Hash // SHA-256 of the SPKI
	Alg() int64
	// SignCOSE hashes and signs the message tbs. An ECDSA signature has the fixed-size form r||s (RFC 9053 section
	// 2.1).
	SignCOSE(tbs []byte) ([]byte, error)
}

// SignTx fills in the version, signers, weight and body digests of tx, and signs it with each of signers.
func SignTx(tx Tx, bodies [][]byte, p Purpose, signers ...Signer) (*Submission, error) {
	var ids []Hash
	for _, s := range signers {
		ids = append(ids, s.KeyID())
	}
	o := newOffer(tx, bodies, ids, p)
	for _, s := range signers {
		if err := o.Sign(s); err != nil {
			return nil, err
		}
	}
	return o.Submission()
}

// ParseEnvelope decodes an envelope and checks its form. It does not verify the signatures. Its errors have reason
// codes.
func ParseEnvelope(raw []byte, p Purpose) (*Envelope, error) {
	if len(raw) > MaxEnvelope {
		return nil, reason.New(reason.TooLarge, "envelope of %d bytes, at most %d", len(raw), MaxEnvelope)
	}
	inner, ok := bytes.CutPrefix(raw, coseTag)
	if !ok {
		return nil, reason.New(reason.Malformed, "not tagged 98 (COSE_Sign)")
	}
	var env envelope
	if err := Decode(inner, &env); err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	out := &Envelope{Raw: raw, Payload: env.Payload, ID: Sum(env.Payload)}
	if err := Decode(env.Payload, &out.Tx); err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	if err := out.checkForm(&env, p); err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	if out.Tx.Weight > MaxWeight || out.Weight() > MaxBlockWeight {
		return nil, reason.New(reason.TooLarge, "the operations have a signature weight of %d (limit %d), and the signers add %d (limit %d together); submit fewer operations at a time",
			out.Tx.Weight, MaxWeight, out.Weight()-out.Tx.Weight, MaxBlockWeight)
	}
	return out, nil
}

func (e *Envelope) checkForm(env *envelope, p Purpose) error {
	tx := &e.Tx
	switch {
	case len(env.Protected) != 0:
		return errors.New("body protected header must be empty")
	case tx.Version != 1:
		return fmt.Errorf("unsupported version %d", tx.Version)
	case tx.Mode > AllOrNothing:
		return fmt.Errorf("unknown mode %d", tx.Mode)
	case len(tx.Bodies) == 0 || len(tx.Bodies) > MaxOperations:
		return fmt.Errorf("invalid number of operations: %d", len(tx.Bodies))
	case len(tx.Signers) == 0 || len(tx.Signers) > MaxSigners || len(tx.Signers) != len(env.Signatures):
		return fmt.Errorf("%d signers and %d signatures", len(tx.Signers), len(env.Signatures))
	}
	if err := tx.checkWork(); err != nil {
		return err
	}
	for i, id := range tx.Signers {
		if i > 0 && bytes.Compare(tx.Signers[i-1][:], id[:]) >= 0 {
			return errors.New("signers not sorted or not distinct")
		}
		s := env.Signatures[i]
		var h coseHeader
		if err := Decode(s.Protected, &h); err != nil {
			return err
		}
		if h.KID != id {
			return errors.New("signatures not in the order of the signers")
		}
		if _, ok := profile.ByCOSE(h.Alg); !ok {
			return fmt.Errorf("unsupported algorithm %d", h.Alg)
		}
		if n := len(s.Signature); n < 64 || n > profile.MaxSignature {
			return fmt.Errorf("invalid signature size: %d bytes", n)
		}
		e.Signatures = append(e.Signatures, Signature{KeyID: id, Alg: h.Alg,
			ToBeSigned: toBeSigned(s.Protected, env.Payload, p), Bytes: s.Signature})
	}
	return nil
}

// A Submission is an envelope together with the operation bodies that it signs. Clients send transactions in this form,
// and blocks contain them in this form.
type Submission struct {
	Envelope []byte
	Bodies   [][]byte
}

type submissionWire struct {
	_        struct{} `cbor:",toarray"`
	Version  uint64
	Envelope []byte
	Bodies   [][]byte
}

// Encode returns the submission's bytes.
func (s *Submission) Encode() []byte {
	w := submissionWire{Version: 1, Envelope: s.Envelope, Bodies: s.Bodies}
	return w.append(make([]byte, 0, w.size()))
}

// Parsed is a well-formed submission, ready for validation. Its signatures have not been verified.
type Parsed struct {
	*Envelope
	Bodies [][]byte
}

// ParseSubmission decodes a submission and checks that the bodies match the digests in the envelope. It does not verify
// the signatures. The result shares memory with raw, which the caller must not modify afterwards. Its errors have
// reason codes.
func ParseSubmission(raw []byte, p Purpose) (*Parsed, error) {
	if len(raw) > MaxSubmission {
		return nil, reason.New(reason.TooLarge, "submission of %d bytes, at most %d", len(raw), MaxSubmission)
	}
	var w submissionWire
	if err := Decode(raw, &w); err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	return w.parse(p)
}

func (w *submissionWire) parse(p Purpose) (*Parsed, error) {
	if w.Version != 1 {
		return nil, reason.New(reason.Malformed, "unsupported submission version %d", w.Version)
	}
	env, err := ParseEnvelope(w.Envelope, p)
	if err != nil {
		return nil, err
	}
	if len(w.Bodies) != len(env.Tx.Bodies) {
		return nil, reason.New(reason.BodyMismatch, "the transaction has %d bodies but %d digests",
			len(w.Bodies), len(env.Tx.Bodies))
	}
	for i, b := range w.Bodies {
		if len(b) == 0 || len(b) > MaxBody {
			return nil, reason.New(reason.TooLarge, "body %d of %d bytes, at most %d", i, len(b), MaxBody)
		}
		if Sum(b) != env.Tx.Bodies[i] {
			return nil, reason.New(reason.BodyMismatch, "body %d", i)
		}
	}
	return &Parsed{Envelope: env, Bodies: w.Bodies}, nil
}

func bstrSize(n int) int { return headSize(n) + n }

// headSize returns the length of a CBOR head whose argument is n (RFC 8949 section 3).
func headSize(n int) int {
	switch {
	case n < 24:
		return 1
	case n < 1<<8:
		return 2
	case n < 1<<16:
		return 3
	}
	return 5
}
