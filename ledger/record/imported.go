package record

import (
	"encoding/binary"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// An ImportedDevice is a key of a device of the main channel. The record stays when its certificates are removed.
type ImportedDevice struct {
	Device       ledger.Hash           `cbor:"1,keyasint"` // the main channel's device hash
	Certificates []ImportedCertificate `cbor:"2,keyasint,omitempty"`
}

// An ImportedCertificate is one organisation's import of one certificate.
type ImportedCertificate struct {
	_         struct{} `cbor:",toarray"`
	By        ledger.OrgID
	DER       ledger.Hash
	LogIndex  uint64 // log index on the main channel
	NotAfter  ledger.Millis
	Since     ledger.Millis // block time of the import
	Log       uint64        // the log of the receipt's checkpoint
	Cosigned  uint64        // the Unix time of that checkpoint's cosignatures
	Published ledger.Millis // block time of the publication on the main channel
}

// A MainChunk is the newest status chunk of the main channel that this channel has seen.
type MainChunk struct {
	Statuses ledger.Chunk  `cbor:"1,keyasint"`
	Size     uint64        `cbor:"2,keyasint"` // of the tree that proved them; 0 before the first relay
	AsOf     ledger.Millis `cbor:"3,keyasint"` // the time of its cosignatures
	Imported ledger.Chunk  `cbor:"4,keyasint"` // Good for each imported certificate, and NoStatus for other entries
	Expires  ledger.Millis `cbor:"5,keyasint"` // when the last imported certificate expires
	Log      uint64        `cbor:"6,keyasint"` // the log of the tree that proved the statuses
	// Continuations are those of the epoch that proved the statuses.
	Continuations ledger.Continuations `cbor:"7,keyasint,omitempty"`
	BlockTime     ledger.Millis        `cbor:"8,keyasint"` // of that epoch's block
}

// Position returns the position of the epoch that proved the statuses.
func (c *MainChunk) Position() ledger.EpochPosition {
	return ledger.EpochPosition{Log: c.Log, BlockTime: c.BlockTime, Continuations: c.Continuations}
}

// Lost reports whether the main channel has lost a certificate's entry, as far as the chunk shows. The status at its
// log index then belongs to another entry.
func (c *MainChunk) Lost(cert ImportedCertificate) bool {
	return c.Continuations.Lost(cert.LogIndex, cert.Log, cert.Cosigned)
}

// live reports whether an entry of the chunk is an imported certificate that is not revoked.
func (c *MainChunk) live(i uint64) bool {
	return c.Imported.Get(i) == ledger.Good && c.Statuses.Get(i) != ledger.Revoked
}

// Needed reports whether a device still depends on the chunk being refreshed.
func (c *MainChunk) Needed(now ledger.Millis) bool {
	for i := range uint64(ledger.ChunkEntries) {
		if c.live(i) {
			return now <= c.Expires
		}
	}
	return false
}

// Differs reports whether an unverified status proof would change the status of an imported certificate, or shows a
// loss that the chunk does not know yet.
func (c *MainChunk) Differs(proof *ledger.StatusExtra) bool {
	e, err := ledger.ParseEntry(proof.Epoch)
	if err == nil && e.Epoch != nil && e.Epoch.Continuations.Last() != c.Continuations.Last() {
		return true
	}
	next := (*ledger.Chunk)(proof.Chunk)
	for i := range uint64(ledger.ChunkEntries) {
		if c.live(i) && c.Statuses.Get(i) != next.Get(i) {
			return true
		}
	}
	return false
}

// Update replaces the statuses. An imported certificate stays revoked even if the main channel lost its revocation. If
// it lost the certificate too, the revocation does not pass to the new entry at that index. number is the chunk's
// number.
func (c *MainChunk) Update(number uint64, next ledger.Chunk, continuations ledger.Continuations) {
	for i := range uint64(ledger.ChunkEntries) {
		if c.Imported.Get(i) == ledger.Good && c.Statuses.Get(i) == ledger.Revoked &&
			!continuations.Lost(number*ledger.ChunkEntries+i, c.Log, uint64(c.AsOf/1000)) {
			next.Set(i, ledger.Revoked)
		}
	}
	c.Statuses = next
	c.Continuations = continuations
}

// Status returns the certificate's status at a time. It is NoStatus if the status has lapsed or was never relayed, or
// if the certificate has expired, or if it or its status was lost.
func (c ImportedCertificate) Status(get Getter, now ledger.Millis) (ledger.Status, error) {
	var chunk MainChunk
	if _, err := get.Into(KindMainChunk, MainChunkKey(c.LogIndex), &chunk); err != nil {
		return ledger.NoStatus, err
	}
	entry := ledger.EntryPosition{Index: c.LogIndex, BlockTime: c.Published, Log: c.Log, Cosigned: c.Cosigned}
	if chunk.Position().Covers(entry) != nil {
		return ledger.NoStatus, nil
	}
	status := chunk.Statuses.Get(c.LogIndex)
	if status == ledger.Good &&
		(now > c.NotAfter || now > chunk.AsOf+ledger.ImportLifetime || chunk.AsOf+importSlack < c.Since) {
		return ledger.NoStatus, nil
	}
	return status, nil
}

// Good reports whether one of the device's certificates is good and none is suspended.
func (d *ImportedDevice) Good(get Getter, now ledger.Millis) (bool, error) {
	statuses := make([]ledger.Status, len(d.Certificates))
	for i, c := range d.Certificates {
		var err error
		if statuses[i], err = c.Status(get, now); err != nil {
			return false, err
		}
	}
	return slices.Contains(statuses, ledger.Good) && !slices.Contains(statuses, ledger.Suspended), nil
}

// MainChunkKey returns the key of the MainChunk that covers a log index of the main channel.
func MainChunkKey(index uint64) []byte {
	return binary.BigEndian.AppendUint64(nil, index/ledger.ChunkEntries)
}

// importSlack is how much older than its import the first status of a certificate may be.
const importSlack ledger.Millis = 5 * 60 * 1000
