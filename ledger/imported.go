package ledger

import (
	"encoding/binary"
	"errors"
	"slices"
)

// Execution cannot read another channel. An additional channel therefore learns of the main channel's devices from
// proofs in its own transactions. See docs/decisions/24-private-channels.md.
const (
	OpImport Op = 36
	OpRelay  Op = 37

	RecordImported  RecordKind = 'D' // key id -> ImportedDevice
	RecordMainSet   RecordKind = 'M' // hash of a member set of the main channel -> its document
	RecordMainChunk RecordKind = 'N' // u64 chunk number on the main channel -> MainChunk
)

const (
	// ImportLifetime is how long a status from the main channel counts, from the time of its cosignatures.
	ImportLifetime Millis = 12 * 60 * 60 * 1000
	// importSlack is how much older than its import the first status of a certificate may be.
	importSlack Millis = 5 * 60 * 1000
)

// An Import lets a device of the main channel sign contract calls in this channel. The organisation's admins sign it,
// or its service key with RightAccept. The device counts once a [Relay] has proved its status.
type Import struct {
	Organisation OrgID  `cbor:"1,keyasint"`
	Certificate  []byte `cbor:"2,keyasint"`           // DER of an identity certificate with a proven key
	Receipt      []byte `cbor:"3,keyasint,omitempty"` // from the main channel; without it, the organisation removes its import
}

// A Relay carries one proof from the main channel. The proof speaks for itself, so any key that may sign a transaction
// can submit it, and so can a member's block key.
type Relay struct {
	// Members is the member set that genesis names, or the successor of a relayed one. It becomes the current set once
	// a Status names it, because signatures alone do not prove that a set took effect.
	Members *MemberSetLink `cbor:"1,keyasint,omitempty"`
	// Status is a status proof. It counts for all entries of its chunk, and needs no cause.
	Status []byte `cbor:"2,keyasint,omitempty"`
}

func (r *Relay) check() error {
	if (r.Members == nil) == (r.Status == nil) {
		return errors.New("a relay needs exactly one of a member set and a status proof")
	}
	return nil
}

// An ImportedDevice is a key of a device of the main channel. The record stays when its certificates are removed.
type ImportedDevice struct {
	Device       Hash                  `cbor:"1,keyasint"` // the main channel's device hash
	Certificates []ImportedCertificate `cbor:"2,keyasint,omitempty"`
}

// An ImportedCertificate is one organisation's import of one certificate.
type ImportedCertificate struct {
	_         struct{} `cbor:",toarray"`
	By        OrgID
	DER       Hash
	LogIndex  uint64 // log index on the main channel
	NotAfter  Millis
	Since     Millis // block time of the import
	Log       uint64 // the log of the receipt's checkpoint
	Cosigned  uint64 // the Unix time of that checkpoint's cosignatures
	Published Millis // block time of the publication on the main channel
}

// A MainChunk is the newest status chunk of the main channel that this channel has seen.
type MainChunk struct {
	Statuses Chunk  `cbor:"1,keyasint"`
	Size     uint64 `cbor:"2,keyasint"` // of the tree that proved them; 0 before the first relay
	AsOf     Millis `cbor:"3,keyasint"` // the time of its cosignatures
	Imported Chunk  `cbor:"4,keyasint"` // Good for each imported certificate, and NoStatus for other entries
	Expires  Millis `cbor:"5,keyasint"` // when the last imported certificate expires
	Log      uint64 `cbor:"6,keyasint"` // the log of the tree that proved the statuses
	// Continuations are those of the epoch that proved the statuses.
	Continuations Continuations `cbor:"7,keyasint,omitempty"`
	BlockTime     Millis        `cbor:"8,keyasint"` // of that epoch's block
}

// Position returns the position of the epoch that proved the statuses.
func (c *MainChunk) Position() EpochPosition {
	return EpochPosition{Log: c.Log, BlockTime: c.BlockTime, Continuations: c.Continuations}
}

// Lost reports whether the main channel has lost a certificate's entry, as far as the chunk shows. The status at its log
// index then belongs to another entry.
func (c *MainChunk) Lost(cert ImportedCertificate) bool {
	return c.Continuations.Lost(cert.LogIndex, cert.Log, cert.Cosigned)
}

// live reports whether an entry of the chunk is an imported certificate that is not revoked.
func (c *MainChunk) live(i uint64) bool {
	return c.Imported.Get(i) == Good && c.Statuses.Get(i) != Revoked
}

// Needed reports whether a device still depends on the chunk being refreshed.
func (c *MainChunk) Needed(now Millis) bool {
	for i := range uint64(ChunkEntries) {
		if c.live(i) {
			return now <= c.Expires
		}
	}
	return false
}

// Differs reports whether an unverified status proof would change the status of an imported certificate, or shows a loss
// that the chunk does not know yet.
func (c *MainChunk) Differs(proof *StatusExtra) bool {
	if e, err := ParseEntry(proof.Epoch); err == nil && e.Epoch != nil && e.Epoch.Continuations.Last() != c.Continuations.Last() {
		return true
	}
	next := (*Chunk)(proof.Chunk)
	for i := range uint64(ChunkEntries) {
		if c.live(i) && c.Statuses.Get(i) != next.Get(i) {
			return true
		}
	}
	return false
}

// Update replaces the statuses. An imported certificate stays revoked even if the main channel lost its revocation. If it
// lost the certificate too, the revocation does not pass to the new entry at that index. number is the chunk's number.
func (c *MainChunk) Update(number uint64, next Chunk, continuations Continuations) {
	for i := range uint64(ChunkEntries) {
		if c.Imported.Get(i) == Good && c.Statuses.Get(i) == Revoked && !continuations.Lost(number*ChunkEntries+i, c.Log, uint64(c.AsOf/1000)) {
			next.Set(i, Revoked)
		}
	}
	c.Statuses, c.Continuations = next, continuations
}

// Status returns the certificate's status at a time. It is NoStatus if the status has lapsed or was never relayed, or
// if the certificate has expired, or if it or its status was lost.
func (c ImportedCertificate) Status(get GetRecord, now Millis) (Status, error) {
	var chunk MainChunk
	_, err := get.Into(RecordMainChunk, MainChunkKey(c.LogIndex), &chunk)
	entry := EntryPosition{Index: c.LogIndex, BlockTime: c.Published, Log: c.Log, Cosigned: c.Cosigned}
	if err != nil || chunk.Position().Covers(entry) != nil {
		return NoStatus, err
	}
	status := chunk.Statuses.Get(c.LogIndex)
	if status == Good && (now > c.NotAfter || now > chunk.AsOf+ImportLifetime || chunk.AsOf+importSlack < c.Since) {
		return NoStatus, nil
	}
	return status, nil
}

// Good reports whether one of the device's certificates is good and none is suspended.
func (d *ImportedDevice) Good(get GetRecord, now Millis) (bool, error) {
	statuses := make([]Status, len(d.Certificates))
	for i, c := range d.Certificates {
		var err error
		if statuses[i], err = c.Status(get, now); err != nil {
			return false, err
		}
	}
	return slices.Contains(statuses, Good) && !slices.Contains(statuses, Suspended), nil
}

// MainChunkKey returns the key of the MainChunk that covers a log index of the main channel.
func MainChunkKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index/ChunkEntries) }
