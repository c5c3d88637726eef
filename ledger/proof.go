package ledger

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

// ReceiptExtra is the extra data of a receipt, which is a C2SP tlog-proof. A verifier rebuilds the log entry from it
// and the certificate. If the entry is not a publication, Before holds the whole entry.
type ReceiptExtra struct {
	Version uint64 `cbor:"1,keyasint"`
	Before  []byte `cbor:"2,keyasint"` // entry = Before || certificate || After
	After   []byte `cbor:"3,keyasint"`
	// MemberSets optionally holds encoded MemberSetLinks, oldest first, followed by the receipt of an epoch that names
	// the last of them.
	MemberSets [][]byte `cbor:"4,keyasint,omitempty"`
	Salt       []byte   `cbor:"5,keyasint,omitempty"` // reserved for publications by commitment
}

// StatusExtra is the extra data of a status proof, which is a C2SP tlog-proof of an epoch entry.
type StatusExtra struct {
	Version uint64       `cbor:"1,keyasint"`
	Epoch   []byte       `cbor:"2,keyasint"` // the encoded epoch entry
	Number  uint64       `cbor:"3,keyasint"` // chunk number: the log index divided by ChunkEntries
	Chunk   []byte       `cbor:"4,keyasint"`
	Path    []Hash       `cbor:"5,keyasint"`           // inclusion proof of the chunk under the status root
	Cause   *StatusCause `cbor:"6,keyasint,omitempty"` // set if the status has ever changed
}

// A StatusCause is the log entry that caused the current status, with its inclusion proof.
type StatusCause struct {
	_     struct{} `cbor:",toarray"`
	Index uint64
	Entry []byte
	Path  []Hash // inclusion proof under the status proof's checkpoint
}

// ParseReceiptExtra decodes the extra data of a receipt.
func ParseReceiptExtra(raw []byte) (*ReceiptExtra, error) {
	var x ReceiptExtra
	if err := Decode(raw, &x); err != nil {
		return nil, err
	}
	if x.Version != 1 || x.Salt != nil {
		return nil, fmt.Errorf("unsupported receipt extra data (version %d)", x.Version)
	}
	return &x, nil
}

// SetMemberChain stores a chain of member sets in x, so that a verifier with an older trust policy can verify the
// receipt.
func (x *ReceiptExtra) SetMemberChain(way *MemberChain) {
	x.MemberSets = nil
	for _, l := range way.Links {
		x.MemberSets = append(x.MemberSets, Encode(l))
	}
	x.MemberSets = append(x.MemberSets, way.Epoch)
}

// MemberChain decodes the chain of member sets in x. It returns nil if there is none.
func (x *ReceiptExtra) MemberChain() (*MemberChain, error) {
	if len(x.MemberSets) == 0 {
		return nil, nil
	}
	last := len(x.MemberSets) - 1
	out := &MemberChain{Version: 1, Links: make([]MemberSetLink, last), Epoch: x.MemberSets[last]}
	for i, raw := range x.MemberSets[:last] {
		if err := Decode(raw, &out.Links[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// ParseStatusProof decodes a status proof and its extra data, whose chunk has the right size. It verifies nothing.
func ParseStatusProof(raw []byte) (*tlog.Proof, *StatusExtra, error) {
	proof, err := tlog.ParseProof(raw)
	if err != nil {
		return nil, nil, err
	}
	x, err := ParseStatusExtra(proof.Extra)
	if err != nil {
		return nil, nil, err
	}
	if len(x.Chunk) != ChunkSize {
		return nil, nil, fmt.Errorf("a status chunk of %d bytes", len(x.Chunk))
	}
	return proof, x, nil
}

// ParseStatusExtra decodes the extra data of a status proof.
func ParseStatusExtra(raw []byte) (*StatusExtra, error) {
	var x StatusExtra
	if err := Decode(raw, &x); err != nil {
		return nil, err
	}
	if x.Version != 1 {
		return nil, fmt.Errorf("unsupported status extra version %d", x.Version)
	}
	return &x, nil
}
