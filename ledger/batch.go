package ledger

import (
	"encoding/hex"
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger/internal/fastcbor"
)

// OpBatch is the manifest of one slice of a batch. It must be the first operation of its transaction.
const OpBatch Op = 12

// BatchID names a batch. Its length differs from that of key ids and organisation ids, so that the target of a bulk
// revocation is never ambiguous.
type BatchID [20]byte

func (id BatchID) String() string { return hex.EncodeToString(id[:]) }

// ParseBatchID reads the hexadecimal form of a batch id.
func ParseBatchID(s string) (BatchID, error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(BatchID{}) {
		return BatchID{}, fmt.Errorf("%q is not a batch id of 40 hexadecimal digits", s)
	}
	return BatchID(b), nil
}

// Manifest is a line key's endorsement of the publications that follow it in a transaction. The line key signs it
// offline, and it does not expire. The line key itself, or a key of its owner with RightUpload, signs the transaction
// later. Manifests with the same line key and nonce belong to one batch.
type Manifest struct {
	LineKey   Hash     `cbor:"1,keyasint"` // key id
	Nonce     [16]byte `cbor:"2,keyasint"`
	Alg       int64    `cbor:"3,keyasint"`
	Signature []byte   `cbor:"4,keyasint"` // over Message
	// Held is a bitmap of the publications that the uploader holds back, and that the ledger refuses. The line key does
	// not sign it.
	Held []byte `cbor:"5,keyasint,omitempty"`
}

func (m *Manifest) weight() uint64 { return profile.COSEWeight(m.Alg, m.Signature) }

// Hold holds back the operation at a position of the transaction. The manifest itself has position 0.
func (m *Manifest) Hold(position int) {
	m.Held = append(m.Held, make([]byte, max(0, position/8+1-len(m.Held)))...)
	m.Held[position/8] |= 1 << (position % 8)
}

// Holds reports whether the operation at a position is held back.
func (m *Manifest) Holds(position int) bool {
	return position/8 < len(m.Held) && m.Held[position/8]>>(position%8)&1 != 0
}

// Batch returns the id of the manifest's batch.
func (m *Manifest) Batch() (id BatchID) {
	sum := Sum(append(append([]byte("quorate/batch-id/1\n"), m.LineKey[:]...), m.Nonce[:]...))
	copy(id[:], sum[:])
	return id
}

// Message returns what the line key signs. bodies are the SHA-256 digests of the operations that follow the manifest.
func (m *Manifest) Message(bodies []Hash) []byte {
	all := make([]byte, 0, len(bodies)*len(Hash{}))
	for _, h := range bodies {
		all = append(all, h[:]...)
	}
	id := m.Batch()
	slice := Sum(all)
	return append(append([]byte("quorate/batch/1\n"), id[:]...), slice[:]...)
}

// Sign sets the manifest's line key and signs the digests of the operations that follow it.
func (m *Manifest) Sign(line Signer, bodies []Hash) (err error) {
	m.LineKey = line.KeyID()
	m.Alg = line.Alg()
	m.Signature, err = line.SignCOSE(m.Message(bodies))
	return err
}

// ManifestOf returns the manifest that a transaction begins with, or nil.
func ManifestOf(tx *Parsed) *Manifest {
	raw := tx.Bodies[0]
	if len(raw) < 2 || raw[0] != fastcbor.Array|2 || Op(raw[1]) != OpBatch {
		return nil
	}
	_, args, _ := ParseBody(raw) // a body that does not parse is refused in its turn
	m, _ := args.(*Manifest)
	return m
}
