package ledger

import (
	"crypto"
	"crypto/ed25519"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A Header is the part of a block that its proposer signs. It contains no votes, and no data of the ordering engine
// other than the view.
type Header struct {
	Version  uint64 `cbor:"1,keyasint"` // HeaderVersion
	Channel  Hash   `cbor:"2,keyasint"` // channel id; zero in genesis, from which the id is derived
	Log      uint64 `cbor:"3,keyasint"`
	Height   uint64 `cbor:"4,keyasint"`
	View     uint64 `cbor:"5,keyasint"` // the orderer's term; 0 only in genesis
	Previous Hash   `cbor:"6,keyasint"` // hash of the previous header; zero in genesis
	Payload  Hash   `cbor:"7,keyasint"` // see PayloadHash
	Time     Millis `cbor:"8,keyasint"` // later than the previous block's, but see ClockReset
	Proposer Hash   `cbor:"9,keyasint"` // key id of the block key
}

// A SignedHeader is an encoded [Header] and the proposer's Ed25519 signature over HeaderContext followed by that
// encoding.
type SignedHeader struct {
	_         struct{} `cbor:",toarray"`
	Header    []byte
	Signature []byte
}

// HeaderContext is the domain separation prefix for header signatures.
const HeaderContext = "quorate/header/1\n"

// HeaderVersion is the format version of every block header. Headers with any other version are rejected.
const HeaderVersion = 2

// Hash returns the SHA-256 of the encoded header followed by the signature. The hash covers the signature because the
// epoch entry does. Otherwise a proposer could sign one header twice and give members different trees under one hash.
func (s *SignedHeader) Hash() Hash {
	return Sum(append(append(make([]byte, 0, 512), s.Header...), s.Signature...))
}

// Decode decodes the header. It checks the length of the signature but does not verify it.
func (s *SignedHeader) Decode() (*Header, error) {
	h, err := ParseHeader(s.Header)
	if err != nil {
		return nil, err
	}
	if len(s.Signature) != ed25519.SignatureSize {
		return nil, fmt.Errorf("invalid header signature size: %d bytes", len(s.Signature))
	}
	return h, nil
}

// ParseHeader decodes an unsigned header.
func ParseHeader(raw []byte) (*Header, error) {
	var h Header
	if err := Decode(raw, &h); err != nil {
		return nil, err
	}
	if h.Version != HeaderVersion {
		return nil, fmt.Errorf("unsupported header version %d", h.Version)
	}
	return &h, nil
}

// VerifiedBy reports whether key signed the header.
func (s *SignedHeader) VerifiedBy(key ed25519.PublicKey) bool {
	return len(key) == ed25519.PublicKeySize &&
		ed25519.Verify(key, append([]byte(HeaderContext), s.Header...), s.Signature)
}

// Sign signs the header with a block key, which must be an Ed25519 key. It fails only if the key does.
func (h *Header) Sign(key crypto.Signer) (SignedHeader, error) {
	raw, sig, err := signStatement(HeaderContext, h, key)
	return SignedHeader{Header: raw, Signature: sig}, err
}

// SignHeader is like [Header.Sign], for a key in memory, which cannot fail.
func SignHeader(h *Header, key ed25519.PrivateKey) SignedHeader {
	signed, _ := h.Sign(key)
	return signed
}

// blockWire is the encoding of a block.
type blockWire struct {
	_       struct{} `cbor:",toarray"`
	Version uint64   // 1
	Header  SignedHeader
	Txs     []submissionWire
	Opening []byte // empty, except in the first block of a log other than log 0
}

// A Block is a decoded block. [ParseBlock] has checked its form, its body digests and its payload hash, but no
// signatures.
type Block struct {
	Signed  SignedHeader
	Header  *Header
	Hash    Hash // see SignedHeader.Hash
	Txs     []*Parsed
	Opening *BlockOpening // set only in the first block of a log other than log 0
}

// A BlockOpening is the [Opening] that a block carries, in its raw, signed and decoded forms.
type BlockOpening struct {
	Raw     []byte
	Signed  *SignedOpening
	Decoded *Opening
}

// EncodeBlock returns the encoding of a block. opening must be nil unless the block is the first of a log other than
// log 0.
func EncodeBlock(h SignedHeader, opening []byte, txs []*Parsed) []byte {
	subs := make([]submissionWire, len(txs))
	for i, t := range txs {
		subs[i] = submissionWire{Version: 1, Envelope: t.Raw, Bodies: t.Bodies}
	}
	w := blockWire{Version: 1, Header: h, Txs: subs, Opening: opening}
	return w.append(make([]byte, 0, w.size()))
}

// ParseBlock decodes a block. The result shares memory with raw, which the caller must not modify afterwards. An error
// means that the whole block is invalid, not just one of its transactions.
func ParseBlock(raw []byte) (*Block, error) {
	if len(raw) > MaxBlock {
		return nil, reason.New(reason.TooLarge, "block of %d bytes, at most %d", len(raw), MaxBlock)
	}
	w, err := decodeBlock(raw)
	if err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	if len(w.Txs) == 0 || len(w.Txs) > MaxOperations {
		return nil, reason.New(reason.Malformed, "invalid number of transactions in a block: %d", len(w.Txs))
	}
	h, err := w.Header.Decode()
	if err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	b := &Block{Signed: w.Header, Header: h, Hash: w.Header.Hash()}
	if len(w.Opening) > 0 {
		b.Opening = &BlockOpening{Raw: w.Opening}
		if b.Opening.Signed, b.Opening.Decoded, err = ParseOpening(w.Opening); err != nil {
			return nil, err
		}
		if b.Opening.Decoded.Log != h.Log {
			return nil, reason.New(reason.BadOpening, "the opening is for log %d, but its block is in log %d",
				b.Opening.Decoded.Log, h.Log)
		}
	}
	var work, weight uint64
	for i := range w.Txs {
		p, err := w.Txs[i].parse(ForLedger)
		if err != nil {
			return nil, fmt.Errorf("transaction %d: %w", i, err)
		}
		if w.Txs[i].size() > MaxSubmission {
			err := reason.New(reason.TooLarge, "submission of more than %d bytes", MaxSubmission)
			return nil, fmt.Errorf("transaction %d: %w", i, err)
		}
		b.Txs = append(b.Txs, p)
		work += p.Tx.TotalWork()
		weight += p.Weight()
	}
	if weight > MaxBlockWeight {
		return nil, reason.New(reason.TooLarge, "the block's weight is %d, at most %d", weight, MaxBlockWeight)
	}
	if work > contract.MaxBlockWork {
		return nil, reason.New(reason.TooLarge, "the block declares %d units of work, at most %d",
			work, contract.MaxBlockWork)
	}
	if PayloadHash(w.Opening, b.Txs) != h.Payload {
		return nil, reason.New(reason.Malformed, "payload hash does not match the transactions")
	}
	return b, nil
}

func decodeBlock(raw []byte) (w blockWire, err error) {
	if err := Decode(raw, &w); err != nil {
		return w, err
	}
	if w.Version != 1 {
		return w, fmt.Errorf("unsupported block version %d", w.Version)
	}
	return w, nil
}

// BlockHeader returns the header of a block and the header's hash. It does not validate the rest of the block.
func BlockHeader(raw []byte) (*Header, Hash, error) {
	s, err := blockHeader(raw)
	if err != nil {
		return nil, Hash{}, err
	}
	h, err := s.Decode()
	if err != nil {
		return nil, Hash{}, reason.New(reason.Malformed, "%v", err)
	}
	return h, s.Hash(), nil
}

func blockHeader(raw []byte) (s SignedHeader, err error) {
	if len(raw) > MaxBlock {
		return s, reason.New(reason.TooLarge, "block of %d bytes, at most %d", len(raw), MaxBlock)
	}
	if w := (blockWire{}); w.DecodeCanonical(raw) && w.Version == 1 {
		return w.Header, nil // the fast path, about ten times cheaper than the code below
	}
	var w struct {
		_            struct{} `cbor:",toarray"`
		Version      uint64
		Header       SignedHeader
		Txs, Opening cbor.RawMessage
	}
	if err := Decode(raw, &w); err != nil {
		return s, reason.New(reason.Malformed, "%v", err)
	}
	if w.Version != 1 {
		return s, reason.New(reason.Malformed, "unsupported block version %d", w.Version)
	}
	return w.Header, nil
}

// PayloadHash returns the RFC 6962 tree hash over the opening, if there is one, and the transactions' envelopes. An
// auditor can recompute it from tiles alone, because the log contains each opening, and each envelope or its leaf hash
// (see [Epoch.Unlogged]).
func PayloadHash(opening []byte, txs []*Parsed) Hash {
	hs := make([]Hash, 0, len(txs)+1)
	if len(opening) > 0 {
		hs = append(hs, tlog.LeafHash(opening))
	}
	for _, t := range txs {
		hs = append(hs, tlog.LeafHash(t.Raw))
	}
	return tlog.Root(hs)
}
