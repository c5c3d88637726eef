package verify

import (
	"bufio"
	"bytes"
	"compress/flate"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// An Epoch is the verified last entry of a checkpoint's tree. It commits to the status of every earlier entry.
type Epoch struct {
	Origin            string // the checkpoint's origin, which names the channel and log
	LogIndex          uint64 // log index of the epoch entry
	Size              uint64 // size of the tree, which is LogIndex + 1
	Root              ledger.Hash
	AsOf              time.Time // the checkpoint's time, which Fresh checks; see [tlog.Verified]
	StatusRoot        ledger.Hash
	MemberSet         ledger.Hash  // hash of the active member-set document
	QuorumRevocations *ledger.Hash // see [ledger.Epoch]

	position ledger.EpochPosition
}

// statusOf returns all that the epoch itself contributes to the status of an entry.
func (e *Epoch) statusOf(index uint64) *VerifiedStatus {
	return &VerifiedStatus{LogIndex: index, Size: e.Size, AsOf: e.AsOf, MemberSet: e.MemberSet,
		position: new(e.position)}
}

// Fresh checks the age of the epoch, as [VerifiedStatus.Fresh] does for a status.
func (e *Epoch) Fresh(now time.Time, maxAge time.Duration) error { return fresh(e.AsOf, now, maxAge) }

// Tree returns the checkpoint of the tree that ends with the epoch.
func (e *Epoch) Tree() tlog.Checkpoint {
	return tlog.Checkpoint{Origin: e.Origin, Size: e.Size, Root: e.Root}
}

// LastEpoch verifies the receipt of an epoch entry, which must be the last entry in the receipt's checkpoint. It does
// not check the epoch's age.
func LastEpoch(p tlog.NoteVerifier, receipt []byte) (*Epoch, error) {
	proof, v, raw, err := Entry(p, receipt, nil)
	if err != nil {
		return nil, err
	}
	return lastEpoch(proof, v, raw)
}

// A Snapshot is a verified status snapshot, which gives the status of every log entry before its epoch. It is immutable
// and safe for concurrent use. It needs about 360 bytes of memory per 1,024 entries, which it shares with its updates.
type Snapshot struct {
	Epoch
	Counts  [4]uint64 // number of entries with each ledger.Status
	receipt []byte
	chunks  []*ledger.Chunk
	tree    *tlog.ChunkTree
}

// IsSnapshot reports whether file starts like a status snapshot of any version, as opposed to a status proof.
func IsSnapshot(file []byte) bool { return bytes.HasPrefix(file, []byte("quorate/snapshot/")) }

// ReadSnapshot reads and verifies a status snapshot (docs/reference/formats/snapshots.md). It verifies the epoch first,
// which limits how much it reads and decompresses, and it rejects trailing data. It does not check the snapshot's age,
// which [Epoch.Fresh] does.
func ReadSnapshot(p tlog.NoteVerifier, r io.Reader) (*Snapshot, error) {
	none := &Snapshot{tree: tlog.NewChunkTree(nil)}
	return none.read(p, r, func(e *Epoch, body io.Reader) (map[uint64]*ledger.Chunk, error) {
		all := map[uint64]*ledger.Chunk{}
		for n := range ledger.Chunks(e.LogIndex) {
			all[n] = new(ledger.Chunk)
			if _, err := io.ReadFull(body, all[n][:]); err != nil {
				return nil, badSnapshot(fmt.Errorf("reading chunk %d of %d: %w", n, ledger.Chunks(e.LogIndex), err))
			}
		}
		return all, nil
	})
}

// Update reads and verifies an update of s, and returns the new snapshot. It does not change s. The new tree must
// extend that of s. The error has the code reason.Stale if it is smaller, and reason.BadSnapshotFile if the update does
// not prove it.
func (s *Snapshot) Update(p tlog.NoteVerifier, r io.Reader) (*Snapshot, error) {
	return s.read(p, r, func(e *Epoch, body io.Reader) (map[uint64]*ledger.Chunk, error) {
		if err := s.readConsistency(e, body); err != nil {
			return nil, err
		}
		changed := map[uint64]*ledger.Chunk{}
		for next := uint64(0); ; {
			var record [8 + ledger.ChunkSize]byte
			switch _, err := io.ReadFull(body, record[:]); {
			case err == io.EOF:
				return changed, nil
			case err != nil:
				return nil, badSnapshot(fmt.Errorf("reading a changed chunk: %w", err))
			}
			n := binary.BigEndian.Uint64(record[:])
			if n < next || n >= ledger.Chunks(e.LogIndex) {
				return nil, reason.New(reason.BadSnapshotFile, "chunk %d is out of order or beyond the epoch", n)
			}
			changed[n] = new(ledger.Chunk(record[8:]))
			next = n + 1
		}
	})
}

// readConsistency reads and verifies the proof that the tree of e extends that of s.
func (s *Snapshot) readConsistency(e *Epoch, body io.Reader) error {
	if e.Size < s.Size {
		return reason.New(reason.Stale, "the node's snapshot covers %d log entries, but the existing one covers %d",
			e.Size, s.Size)
	}
	var count [1]byte
	if _, err := io.ReadFull(body, count[:]); err != nil {
		return badSnapshot(fmt.Errorf("reading the consistency proof: %w", err))
	}
	path := make([]tlog.Hash, count[0])
	for i := range path {
		if _, err := io.ReadFull(body, path[i][:]); err != nil {
			return badSnapshot(fmt.Errorf("reading the consistency proof: %w", err))
		}
	}
	if err := tlog.VerifyConsistency(path, s.Size, e.Size, s.Root, e.Root); err != nil {
		return reason.New(reason.BadSnapshotFile, "the %d entries of %s do not continue the %d entries of %s: %v",
			e.Size, e.Origin, s.Size, s.Origin, err)
	}
	return nil
}

// read verifies a snapshot or an update, and applies it to a copy of s. chunks reads the decompressed body.
func (s *Snapshot) read(
	p tlog.NoteVerifier, r io.Reader, chunks func(*Epoch, io.Reader) (map[uint64]*ledger.Chunk, error),
) (*Snapshot, error) {
	in := bufio.NewReader(r)
	receipt, err := SnapshotReceipt(in)
	if err != nil {
		return nil, err
	}
	e, err := LastEpoch(p, receipt)
	if err != nil {
		return nil, err
	}
	// Without a limit, a sender could stream empty DEFLATE blocks for ever.
	in = bufio.NewReader(io.LimitReader(in, int64(2*ledger.ChunkSize*ledger.Chunks(e.LogIndex)+16<<10)))
	body, err := gzip.NewReader(in)
	if err != nil {
		return nil, badSnapshot(fmt.Errorf("reading the gzip header: %w", err))
	}
	body.Multistream(false)
	changed, err := chunks(e, body)
	if err != nil {
		return nil, err
	}
	for _, rest := range []io.Reader{body, in} {
		switch _, err := io.ReadFull(rest, make([]byte, 1)); {
		case err == nil:
			return nil, badSnapshot(errors.New("unexpected data after the last chunk"))
		case err != io.EOF:
			return nil, badSnapshot(fmt.Errorf("reading the end: %w", err))
		}
	}
	return s.with(e, receipt, changed)
}

// with returns the snapshot of e that has the changed chunks, and otherwise those of s.
func (s *Snapshot) with(e *Epoch, receipt []byte, changed map[uint64]*ledger.Chunk) (*Snapshot, error) {
	next := &Snapshot{
		Epoch:   *e,
		Counts:  s.Counts,
		receipt: receipt,
		chunks:  make([]*ledger.Chunk, ledger.Chunks(e.LogIndex)),
	}
	copy(next.chunks, s.chunks)
	hashes := make(map[uint64]tlog.Hash, len(changed))
	for n, c := range changed {
		for i := range uint64(ledger.ChunkEntries) {
			if old := next.chunks[n]; old != nil {
				next.Counts[old.Get(i)]--
			}
			next.Counts[c.Get(i)]++
		}
		next.chunks[n] = c
		hashes[n] = tlog.LeafHash(c[:])
	}
	if n := slices.Index(next.chunks[len(s.chunks):], nil); n >= 0 {
		return nil, reason.New(reason.BadSnapshotFile, "the new chunk %d is missing", len(s.chunks)+n)
	}
	next.tree = s.tree.Overlay(hashes, uint64(len(next.chunks)))
	if next.tree.Root() != e.StatusRoot {
		return nil, reason.New(reason.WrongStatusRoot, "%d chunks", len(next.chunks))
	}
	// This does not count the padding in the last chunk.
	next.Counts[ledger.NoStatus] = e.LogIndex - next.Counts[ledger.Good] - next.Counts[ledger.Suspended] -
		next.Counts[ledger.Revoked]
	return next, nil
}

// Encode returns the snapshot as a file that [ReadSnapshot] reads.
func (s *Snapshot) Encode() []byte {
	out := bytes.NewBuffer(ledger.SnapshotHead(s.receipt))
	zip := gzip.NewWriter(out)
	for _, c := range s.chunks {
		zip.Write(c[:]) // Writes to memory cannot fail.
	}
	zip.Close()
	return out.Bytes()
}

// SnapshotReceipt reads the header of a snapshot or an update, and returns the unverified receipt of its epoch. It
// leaves in at the compressed body.
func SnapshotReceipt(in *bufio.Reader) ([]byte, error) {
	receipt, err := ledger.ReadSnapshotHead(in)
	if err != nil {
		return nil, badSnapshot(err)
	}
	return receipt, nil
}

// badSnapshot adds the code reason.BadSnapshotFile to an error about a malformed or truncated file. It gives I/O errors
// no code.
func badSnapshot(err error) error {
	_, corrupt := errors.AsType[flate.CorruptInputError](err)
	malformed := corrupt ||
		slices.Contains([]error{nil, io.EOF, io.ErrUnexpectedEOF, gzip.ErrHeader, gzip.ErrChecksum}, errors.Unwrap(err))
	if !malformed {
		return fmt.Errorf("reading a snapshot: %w", err)
	}
	return reason.New(reason.BadSnapshotFile, "%v", err)
}

// Status returns the status of the entry at the given log index. It returns ledger.NoStatus if the entry is not older
// than the snapshot's epoch.
func (s *Snapshot) Status(index uint64) ledger.Status {
	if index >= s.LogIndex {
		return ledger.NoStatus
	}
	return s.chunks[index/ledger.ChunkEntries].Get(index)
}

// VerifiedStatus is like [Snapshot.Status], for use with [Verdict]. The error has the code reason.IndexNotCovered if
// the entry is not older than the snapshot's epoch, and reason.NoStatus if it has no status.
//
// A snapshot does not say why a status changed. Use a status proof for that.
func (s *Snapshot) VerifiedStatus(index uint64) (*VerifiedStatus, error) {
	if index >= s.LogIndex {
		return nil, reason.New(reason.IndexNotCovered, "entry %d is not before the epoch at index %d",
			index, s.LogIndex)
	}
	status := s.Status(index)
	if status == ledger.NoStatus {
		return nil, reason.New(reason.NoStatus, "entry %d", index)
	}
	verified := s.statusOf(index)
	verified.Status = status
	return verified, nil
}
