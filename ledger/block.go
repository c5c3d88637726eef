package ledger

import (
	"crypto/ed25519"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Header is what a proposer signs. Its hash covers no vote and no engine data beyond the view.
type Header struct {
	Version  uint64 `cbor:"1,keyasint"` // HeaderVersion
	Channel  Hash   `cbor:"2,keyasint"` // zero in genesis: the channel id is the hash of what genesis holds
	Log      uint64 `cbor:"3,keyasint"`
	Height   uint64 `cbor:"4,keyasint"`
	View     uint64 `cbor:"5,keyasint"` // the orderer's term; 0 only in genesis
	Previous Hash   `cbor:"6,keyasint"` // hash of the previous header; zero in genesis
	Payload  Hash   `cbor:"7,keyasint"` // RFC 6962 tree hash over the envelopes; in a log's first block, over its opening and them
	Time     Millis `cbor:"8,keyasint"` // later than the previous block's
	Proposer Hash   `cbor:"9,keyasint"` // key id of the block key
}

// SignedHeader is a header's bytes and the proposer's Ed25519 signature over HeaderContext and these bytes.
type SignedHeader struct {
	_         struct{} `cbor:",toarray"`
	Header    []byte
	Signature []byte
}

// HeaderContext precedes the header's bytes in what is signed, so that no other signature can pose as one.
const HeaderContext = "quorate/header/1\n"

// HeaderVersion is the format version of every block header. Version 1 belonged to development builds. It is refused,
// so that their genesis blocks are not mistaken for blocks of this protocol.
const HeaderVersion = 2

// Hash returns the SHA-256 of the header's bytes followed by the signature. It covers the signature because the epoch
// leaf does: otherwise a proposer could sign one header twice and give members different trees under one hash.
func (s *SignedHeader) Hash() Hash {
	return Sum(append(append(make([]byte, 0, 512), s.Header...), s.Signature...))
}

// Decode returns the header inside.
func (s *SignedHeader) Decode() (*Header, error) {
	h, err := ParseHeader(s.Header)
	if err == nil && len(s.Signature) != ed25519.SignatureSize {
		err = fmt.Errorf("header signature of %d bytes", len(s.Signature))
	}
	if err != nil {
		return nil, err
	}
	return h, nil
}

// ParseHeader decodes a header by itself.
func ParseHeader(raw []byte) (*Header, error) {
	var h Header
	if err := Decode(raw, &h); err != nil {
		return nil, err
	}
	if h.Version != HeaderVersion {
		return nil, fmt.Errorf("header version %d", h.Version)
	}
	return &h, nil
}

// VerifiedBy reports whether the proposer's block key signed the header.
func (s *SignedHeader) VerifiedBy(key ed25519.PublicKey) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, append([]byte(HeaderContext), s.Header...), s.Signature)
}

// SignHeader signs a header with a block key.
func SignHeader(h *Header, key ed25519.PrivateKey) SignedHeader {
	raw := Encode(h)
	return SignedHeader{Header: raw, Signature: ed25519.Sign(key, append([]byte(HeaderContext), raw...))}
}

type blockWire struct {
	_       struct{} `cbor:",toarray"`
	Version uint64
	Header  SignedHeader
	Txs     []submissionWire
}

// firstBlockWire is the first block of every log but log 0: version 2.
type firstBlockWire struct {
	_       struct{} `cbor:",toarray"`
	Version uint64
	Header  SignedHeader
	Txs     []submissionWire
	Opening []byte
}

// Block is a decoded block whose form, body digests and payload hash were checked; nothing else was.
type Block struct {
	Signed  SignedHeader
	Header  *Header
	Hash    Hash // of the header
	Txs     []*Parsed
	Opening *BlockOpening // of the first block of a log, log 0 apart; else nil
}

// BlockOpening is the opening in a block.
type BlockOpening struct {
	Raw     []byte
	Signed  *SignedOpening
	Decoded *Opening
}

// EncodeBlock builds the bytes of a block. opening is nil but for the first block of a log.
func EncodeBlock(h SignedHeader, opening []byte, txs []*Parsed) []byte {
	subs := make([]submissionWire, len(txs))
	for i, t := range txs {
		subs[i] = submissionWire{Version: 1, Envelope: t.Raw, Bodies: t.Bodies}
	}
	if opening != nil {
		return Encode(firstBlockWire{Version: 2, Header: h, Txs: subs, Opening: opening})
	}
	w := blockWire{Version: 1, Header: h, Txs: subs}
	return w.append(make([]byte, 0, w.size()))
}

// ParseBlock decodes a block, whose parts are parts of raw: nobody may change that afterwards. An error means that the
// block as a whole is invalid, never one transaction of it.
func ParseBlock(raw []byte) (*Block, error) {
	if len(raw) > MaxBlock {
		return nil, reason.New(reason.TooLarge, "block of %d bytes, at most %d", len(raw), MaxBlock)
	}
	w, err := decodeBlock(raw)
	if err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	if len(w.Txs) == 0 || len(w.Txs) > MaxOperations {
		return nil, reason.New(reason.Malformed, "block with %d transactions", len(w.Txs))
	}
	h, err := w.Header.Decode()
	if err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	b := &Block{Signed: w.Header, Header: h, Hash: w.Header.Hash()}
	if w.Version == 2 {
		b.Opening = &BlockOpening{Raw: w.Opening}
		if b.Opening.Signed, b.Opening.Decoded, err = ParseOpening(w.Opening); err != nil {
			return nil, err
		}
		if b.Opening.Decoded.Log != h.Log {
			return nil, reason.New(reason.BadOpening, "of log %d in a block of log %d", b.Opening.Decoded.Log, h.Log)
		}
	}
	work := uint64(0)
	for i := range w.Txs {
		p, err := w.Txs[i].parse(ForLedger)
		if err == nil && w.Txs[i].size() > MaxSubmission {
			err = reason.New(reason.TooLarge, "submission of more than %d bytes", MaxSubmission)
		}
		if err != nil {
			return nil, fmt.Errorf("transaction %d: %w", i, err)
		}
		b.Txs, work = append(b.Txs, p), work+p.Tx.TotalWork()
	}
	if work > contract.MaxBlockWork {
		return nil, reason.New(reason.TooLarge, "the block declares %d units of work, at most %d", work, contract.MaxBlockWork)
	}
	if PayloadHash(w.Opening, b.Txs) != h.Payload {
		return nil, reason.New(reason.Malformed, "payload hash does not match the transactions")
	}
	return b, nil
}

// firstBlock reports whether bytes begin as a block of version 2 does: its array has one element more.
func firstBlock(raw []byte) bool { return len(raw) > 0 && raw[0] == majorArray|4 }

// decodeBlock decodes either version.
func decodeBlock(raw []byte) (w firstBlockWire, err error) {
	if firstBlock(raw) {
		if err = Decode(raw, &w); err == nil && w.Version != 2 {
			err = fmt.Errorf("block version %d with an opening", w.Version)
		}
		return w, err
	}
	var one blockWire
	if err = Decode(raw, &one); err == nil && one.Version != 1 {
		err = fmt.Errorf("block version %d", one.Version)
	}
	return firstBlockWire{Version: one.Version, Header: one.Header, Txs: one.Txs}, err
}

// BlockHeader reads the header of a block, and nothing else: the rest may not even decode.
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
	if w := (blockWire{}); w.decode(raw) && w.Version == 1 {
		return w.Header, nil // of nearly every block, at a tenth of the cost of what follows
	}
	var version uint64
	want := uint64(1)
	if firstBlock(raw) {
		var w struct {
			_       struct{} `cbor:",toarray"`
			Version uint64
			Header  SignedHeader
			Txs     cbor.RawMessage
			Opening cbor.RawMessage
		}
		err, want = Decode(raw, &w), 2
		version, s = w.Version, w.Header
	} else {
		var w struct {
			_       struct{} `cbor:",toarray"`
			Version uint64
			Header  SignedHeader
			Txs     cbor.RawMessage
		}
		err = Decode(raw, &w)
		version, s = w.Version, w.Header
	}
	if err == nil && version != want {
		err = fmt.Errorf("block version %d", version)
	}
	if err != nil {
		return s, reason.New(reason.Malformed, "%v", err)
	}
	return s, nil
}

// PayloadHash is the RFC 6962 tree hash over the opening, if there is one, and the envelopes, so that a block can be
// checked from tiles, which hold openings (opening leaves) and envelopes (transaction leaves) or their leaf hashes
// (epoch key 6).
func PayloadHash(opening []byte, txs []*Parsed) Hash {
	hs := make([]Hash, 0, len(txs)+1)
	if opening != nil {
		hs = append(hs, tlog.LeafHash(opening))
	}
	for _, t := range txs {
		hs = append(hs, tlog.LeafHash(t.Raw))
	}
	return tlog.Root(hs)
}
