package verify

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// An Epoch is the verified last entry of a checkpoint's tree. It commits to the status of every earlier entry.
type Epoch struct {
	Origin     string // the checkpoint's origin, which names the channel and log
	Leaf       uint64 // log index of the epoch entry
	Size       uint64 // size of the tree, which is Leaf + 1
	Root       ledger.Hash
	AsOf       time.Time // the (f+1)-th latest cosignature time, which Fresh checks
	StatusRoot ledger.Hash
	MemberSet  ledger.Hash              // hash of the active member-set document
	Height     uint64                   // height of the epoch's block
	Suspended  *ledger.SuspendedMembers // the suspended members; nil if there are none
	QuorumCuts *ledger.Hash             // see [ledger.Epoch]
}

// Fresh checks the age of the epoch, as [Standing.Fresh] does for a status.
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
	e, err := lastEpoch(proof, v, raw)
	if err != nil {
		return nil, err
	}
	h, err := ledger.ParseHeader(e.Header.Header)
	if err != nil {
		return nil, reason.New(reason.NotAnEpoch, "entry %d: invalid block header: %v", proof.Index, err)
	}
	return &Epoch{Origin: v.Origin, Leaf: proof.Index, Size: v.Size, Root: v.Root, AsOf: unix(v.Time), StatusRoot: e.StatusRoot,
		MemberSet: e.MemberSet, Height: h.Height, Suspended: e.Suspended, QuorumCuts: e.QuorumCuts}, nil
}

// A Snapshot is a verified status snapshot, which gives the status of every log entry before its epoch. It keeps only
// the hashes of the status chunks in memory, which is 32 bytes per 1,024 entries.
type Snapshot struct {
	Epoch
	Counts [4]uint64 // number of entries with each ledger.Status
	chunks []ledger.Hash
	from   int64 // file offset of the first chunk
}

// IsSnapshot reports whether file starts like a status snapshot of any version, as opposed to a status proof.
func IsSnapshot(file []byte) bool { return bytes.HasPrefix(file, []byte("quorate/snapshot/")) }

// ReadSnapshot reads and verifies a status snapshot (docs/reference/formats). It verifies the epoch first, which limits
// the number of chunks that it reads, and it rejects trailing data. It does not check the snapshot's age, which
// [Epoch.Fresh] does.
func ReadSnapshot(p tlog.NoteVerifier, r io.Reader) (*Snapshot, error) {
	in := bufio.NewReader(r)
	receipt, err := SnapshotReceipt(in)
	if err != nil {
		return nil, err
	}
	e, err := LastEpoch(p, receipt)
	if err != nil {
		return nil, err
	}
	s := &Snapshot{Epoch: *e, from: int64(len(ledger.SnapshotHead(receipt)))}
	var tree tlog.Frontier
	for n := range ledger.Chunks(e.Leaf) {
		var c ledger.Chunk
		if _, err := io.ReadFull(in, c[:]); err != nil {
			return nil, badSnapshot(fmt.Errorf("reading chunk %d of %d: %w", n, ledger.Chunks(e.Leaf), err))
		}
		h := tlog.LeafHash(c[:])
		tree.Append(h)
		s.chunks = append(s.chunks, h)
		for i := range uint64(ledger.ChunkLeaves) {
			s.Counts[c.Get(i)]++
		}
	}
	switch _, err := in.ReadByte(); {
	case err == nil:
		return nil, badSnapshot(errors.New("unexpected data after the last chunk"))
	case !errors.Is(err, io.EOF):
		return nil, fmt.Errorf("reading a snapshot: %w", err)
	}
	if tree.Root() != e.StatusRoot {
		return nil, reason.New(reason.WrongStatusRoot, "%d chunks", tree.Size())
	}
	// Do not count the padding in the last chunk.
	s.Counts[ledger.NoStatus] -= ledger.ChunkLeaves*ledger.Chunks(e.Leaf) - e.Leaf
	return s, nil
}

// SnapshotReceipt reads the header of a snapshot and returns the unverified receipt of its epoch. It leaves in at the
// first chunk.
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
	var cut = errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if !cut && errors.Unwrap(err) != nil {
		return fmt.Errorf("reading a snapshot: %w", err)
	}
	return reason.New(reason.BadSnapshotFile, "%v", err)
}

// Standing returns the status of the entry at log index leaf. file must have the bytes that [ReadSnapshot] read, and
// the chunk that Standing reads from it is checked against the verified hash. The error has the code
// reason.LeafNotCovered if the entry is not older than the snapshot's epoch.
//
// A snapshot does not say why a status changed. Use a status proof for that.
func (s *Snapshot) Standing(file io.ReaderAt, leaf uint64) (*Standing, error) {
	if leaf >= s.Leaf {
		return nil, reason.New(reason.LeafNotCovered, "entry %d is not before the epoch at index %d", leaf, s.Leaf)
	}
	var c ledger.Chunk
	n := leaf / ledger.ChunkLeaves
	if _, err := file.ReadAt(c[:], s.from+int64(n)*ledger.ChunkSize); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("reading chunk %d of a snapshot: %w", n, err)
	}
	if tlog.LeafHash(c[:]) != s.chunks[n] {
		return nil, reason.New(reason.WrongStatusRoot, "chunk %d is not the one that was verified", n)
	}
	status := c.Get(leaf)
	if status == ledger.NoStatus {
		return nil, reason.New(reason.NoStatus, "entry %d", leaf)
	}
	return &Standing{Leaf: leaf, Status: status, Size: s.Size, AsOf: s.AsOf, MemberSet: s.MemberSet}, nil
}
