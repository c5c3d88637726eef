// Package cosign makes a member's cosignatures, votes and seals, and ensures that they never contradict each other.
//
// It keeps the signer memory, a durable record of the member's newest cosigned statement and of its promises: its
// votes, its seal and the quorum certificate that it relied on. A signature is returned only after this record is
// durable. Within one log, the package refuses to sign a smaller tree, a different root at the same size, an earlier
// time with the same key, or a second vote at the same height. It signs nothing in a log that the member has sealed.
//
// Cosignatures follow C2SP tlog-cosignature. As C2SP tlog-witness requires, the signer checks and persists each
// statement atomically before it responds.
package cosign

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Errors that callers must handle.
var (
	// ErrMissing means that the signer memory file does not exist. The key may have signed statements that this node
	// does not know about, so the operator must recover the node or rotate the key.
	ErrMissing = errors.New("the signer memory is missing")
	// ErrContradiction means that a request contradicts an earlier signature. The caller must not retry it.
	ErrContradiction = errors.New("contradicts what this key signed before")
)

// MaxFile is the maximum size of the signer memory file, in bytes.
const MaxFile = fileSize

// Config configures a Signer.
type Config struct {
	FS      vfs.FS
	Path    string          // path of the signer memory file
	Keys    []crypto.Signer // the member's cosigning keys: the current one, and any earlier or upcoming ones
	Name    string          // cosigner name, <consortium>/<member>
	Origin  func(log uint64) string
	Channel ledger.Hash
	Block   []crypto.Signer // the member's block keys, which sign votes and seals
	// Find returns a key that is newer than the signer, by the SHA-256 of its SubjectPublicKeyInfo. It returns nil if
	// the member lacks that key. Find may be nil.
	Find func(id ledger.Hash) crypto.Signer
	// Inception allows Open to start with an empty memory if the file is missing. This is safe only for a key that has
	// never signed, so it is set only when a channel is bootstrapped.
	Inception bool
}

// Signer signs with a member's keys and maintains the signer memory. It is not safe for concurrent use.
type Signer struct {
	cfg Config
	Memory
	exists bool     // the file has been created
	file   vfs.File // opened on the first write in place
	err    error    // set after a failed write, when the file's content is unknown
}

// Memory is the content of the signer memory.
type Memory struct {
	last     *commit.Signed
	promises *commit.Promises
	sequence uint64 // the record's sequence number
}

// Last returns the newest cosigned statement, or nil.
func (m *Memory) Last() *commit.Signed { return m.last }

// Promises returns the member's promises, or nil if it has made none.
func (m *Memory) Promises() *commit.Promises { return m.promises }

// record is the signer memory in canonical CBOR. Records are stored in the slots of a fixed-size file.
type record struct {
	Version   uint64           `cbor:"1,keyasint"` // 1
	Channel   ledger.Hash      `cbor:"2,keyasint"`
	Log       uint64           `cbor:"3,keyasint"`
	Height    uint64           `cbor:"4,keyasint"`
	Size      uint64           `cbor:"5,keyasint"` // 0 if nothing is cosigned yet
	Root      ledger.Hash      `cbor:"6,keyasint"`
	Header    ledger.Hash      `cbor:"7,keyasint"`
	Time      uint64           `cbor:"8,keyasint"`
	Signature []byte           `cbor:"9,keyasint"`
	Promises  *commit.Promises `cbor:"10,keyasint,omitempty"`
	Sequence  uint64           `cbor:"11,keyasint"` // counts from 1
	// Sum is the SHA-256 of the record without this field. It is needed because Signature does not cover all fields.
	Sum []byte `cbor:"12,keyasint,omitempty"`
}

func (r record) sum() []byte {
	r.Sum = nil
	h := ledger.Sum(ledger.Encode(r))
	return h[:]
}

// Open reads the signer memory and checks that it belongs to this channel and to one of the keys. It returns ErrMissing
// if the file does not exist and cfg.Inception is not set.
//
// Open writes the memory back durably. A crashed process may have left a write that is readable but not synced, and a
// power cut could undo that write after peers have relied on it.
func Open(cfg Config) (*Signer, error) {
	s := &Signer{cfg: cfg}
	raw, err := durablefs.Read(cfg.FS, cfg.Path, MaxFile)
	if errors.Is(err, fs.ErrNotExist) {
		if cfg.Inception {
			return s, nil
		}
		return nil, fmt.Errorf("%s: %w", cfg.Path, ErrMissing)
	}
	if err != nil {
		return nil, fmt.Errorf("opening the signer memory: %w", err)
	}
	err = errors.New("this member has no cosigning key")
	for _, key := range s.VKeys() { // the last signature may be by a key that has since been replaced
		var m *Memory
		m, err = Parse(raw, cfg.Channel, cfg.Origin, key)
		if err != nil {
			continue
		}
		s.Memory = *m
		s.exists = true
		if err := s.store(s.record(cfg.Channel)); err != nil {
			return nil, errors.Join(fmt.Errorf("syncing the signer memory: %w", err), s.Close())
		}
		return s, nil
	}
	return nil, fmt.Errorf("opening the signer memory %s: %w", cfg.Path, err)
}

// VKeys returns the verifier keys of the cosigning keys.
func (s *Signer) VKeys() (out []tlog.VKey) {
	for _, k := range s.cfg.Keys {
		out = append(out, tlog.VKey{
			Name:   s.cfg.Name,
			Type:   tlog.TypeCosignature,
			Public: k.Public().(ed25519.PublicKey),
		})
	}
	return out
}

// BlockKeys returns the ids of the keys that sign votes and seals.
func (s *Signer) BlockKeys() (out []ledger.Hash) {
	for _, k := range s.cfg.Block {
		out = append(out, KeyID(k))
	}
	return out
}

// KeyID returns the SHA-256 of an Ed25519 key's SubjectPublicKeyInfo.
func KeyID(k crypto.Signer) ledger.Hash {
	return ledger.Sum(ledger.Ed25519SPKI(k.Public().(ed25519.PublicKey)))
}

// Parse decodes a signer memory file and verifies the cosignature in it. Only a memory with promises may lack a
// cosignature, because the file is created by the first signature.
func Parse(raw []byte, channel ledger.Hash, origin func(log uint64) string, key tlog.VKey) (*Memory, error) {
	r, err := newest(raw)
	if err != nil {
		return nil, err
	}
	if r.Channel != channel {
		return nil, errors.New("it belongs to another channel")
	}
	m := &Memory{promises: r.Promises, sequence: r.Sequence}
	if m.promises != nil {
		if err := checkForm(m.promises); err != nil {
			return nil, err
		}
		empty := (record{Version: 1, Channel: channel, Signature: []byte{}, Promises: m.promises, Sequence: r.Sequence})
		if bytes.Equal(empty.sum(), r.Sum) {
			return m, nil
		}
	}
	sig := tlog.Signature{Name: key.Name, ID: key.ID(), Bytes: r.Signature}
	t, ok := tlog.VerifyCosignature(tlog.Checkpoint{Origin: origin(r.Log), Size: r.Size, Root: r.Root}, key, sig)
	if !ok || t != r.Time {
		return nil, errors.New("its signature does not verify")
	}
	m.last = &commit.Signed{
		Statement: commit.Statement{
			Log:    r.Log,
			Height: r.Height,
			Size:   r.Size,
			Root:   r.Root,
			Header: r.Header,
			Time:   r.Time,
		},
		Signature: sig,
	}
	return m, nil
}

// ParsePromises returns the promises in a signer memory file, or nil if it has none. It verifies no signature.
func ParsePromises(raw []byte) (*commit.Promises, error) {
	r, err := newest(raw)
	if err != nil {
		return nil, err
	}
	return r.Promises, nil
}

// checkForm checks that the votes in p are within the limit and in ascending order.
func checkForm(p *commit.Promises) error {
	if len(p.Votes) > commit.MaxVotes {
		return fmt.Errorf("%d votes exceed the limit of %d", len(p.Votes), commit.MaxVotes)
	}
	for i, v := range p.Votes {
		if i > 0 && v.Height <= p.Votes[i-1].Height {
			return errors.New("the votes are not in order")
		}
	}
	return nil
}

// Sign checks a request against the memory, makes the signatures, and records them in one durable write before it
// returns them. All of the member's keys share one memory, so no key can contradict another.
//
// Sign returns ErrContradiction if the request conflicts with the memory. If the write fails, the file may be old or
// new. Every later call then fails, and the caller must open the file again.
func (s *Signer) Sign(o commit.Sign) (out commit.Remembered, err error) {
	if s.err != nil {
		return out, s.err
	}
	if err := s.allowed(&o); err != nil {
		return out, err
	}
	next := s.Memory
	if o.Promises != nil {
		next.promises = o.Promises
	}
	if o.Statement.Size > 0 {
		if out.Signed, err = s.cosign(o.Statement, o.Key); err != nil {
			return commit.Remembered{}, err
		}
		next.last = &out.Signed
	}
	if err := s.signPromises(&o, &out); err != nil {
		return commit.Remembered{}, err
	}
	next.sequence++
	// If the node crashes before this write is durable, no peer has seen the signatures. If it crashes afterwards,
	// re-execution must produce this root, and signing the votes and the seal again gives the same bytes.
	if err := s.store(next.record(s.cfg.Channel)); err != nil {
		s.err = fmt.Errorf("writing the signer memory: %w", err)
		return commit.Remembered{}, s.err
	}
	s.Memory = next
	return out, nil
}

func (m *Memory) record(channel ledger.Hash) record {
	r := record{Version: 1, Channel: channel, Signature: []byte{}, Promises: m.promises, Sequence: m.sequence}
	if l := m.last; l != nil {
		r.Log = l.Log
		r.Height = l.Height
		r.Size = l.Size
		r.Root = l.Root
		r.Header = l.Header
		r.Time = l.Time
		r.Signature = l.Signature.Bytes
	}
	r.Sum = r.sum()
	return r
}

// cosign signs a statement with the given cosigning key.
func (s *Signer) cosign(st commit.Statement, by tlog.VKey) (commit.Signed, error) {
	key, err := s.key(s.cfg.Keys, ledger.Sum(ledger.Ed25519SPKI(by.Public)))
	if err != nil {
		return commit.Signed{}, err
	}
	cp := tlog.Checkpoint{Origin: s.cfg.Origin(st.Log), Size: st.Size, Root: st.Root}
	sig, err := cp.Cosign(s.cfg.Name, st.Time, key)
	if err != nil {
		return commit.Signed{}, fmt.Errorf("cosigning size %d: %w", st.Size, err)
	}
	out := commit.Signed{Statement: st, Signature: sig}
	if _, ok := tlog.VerifyCosignature(cp, by, out.Signature); !ok {
		// Open would reject a memory that contains this signature.
		return commit.Signed{}, fmt.Errorf("a cosignature on size %d at time %d does not verify", st.Size, st.Time)
	}
	return out, nil
}

// signPromises signs the requested votes and seal.
func (s *Signer) signPromises(o *commit.Sign, out *commit.Remembered) error {
	for _, v := range o.Votes {
		key, err := s.key(s.cfg.Block, v.Key)
		if err != nil {
			return err
		}
		vote, err := v.Sign(key)
		if err != nil {
			return fmt.Errorf("signing a vote: %w", err)
		}
		out.Votes = append(out.Votes, vote)
	}
	if o.Seal != nil {
		key, err := s.key(s.cfg.Block, o.Seal.Key)
		if err != nil {
			return err
		}
		seal, err := o.Seal.Sign(key)
		if err != nil {
			return fmt.Errorf("signing a seal: %w", err)
		}
		out.Seal = &seal
	}
	return nil
}

// key returns the key with an id from a list, or else from cfg.Find.
func (s *Signer) key(list []crypto.Signer, id ledger.Hash) (crypto.Signer, error) {
	for _, k := range list {
		if KeyID(k) == id {
			return k, nil
		}
	}
	if s.cfg.Find != nil {
		if k := s.cfg.Find(id); k != nil {
			return k, nil
		}
	}
	return nil, fmt.Errorf("this node does not have the key %x", id[:8])
}
