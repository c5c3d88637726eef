package ocsp

import (
	"context"
	"crypto"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// LedgerSource is a Source that reads from a record.Reader. Freshness reads the head before any status is read, so a
// status is never reported as fresher than it is.
type LedgerSource struct {
	reader record.Reader

	mu     sync.RWMutex           // guards chunks
	chunks map[uint64]cachedChunk // by number; about 400 kB for each million log entries
}

// cachedChunk is a status chunk with its leaf hash.
type cachedChunk struct {
	hash  ledger.Hash
	chunk *ledger.Chunk
}

var (
	_ Source        = (*LedgerSource)(nil)
	_ indexedSource = (*LedgerSource)(nil)
)

// NewLedgerSource returns a Source that reads from reader.
func NewLedgerSource(reader record.Reader) *LedgerSource {
	return &LedgerSource{reader: reader, chunks: make(map[uint64]cachedChunk)}
}

// Freshness implements Source.
func (s *LedgerSource) Freshness(ctx context.Context) (Freshness, error) {
	h, err := s.reader.Head(ctx)
	return Freshness{Time: h.Time, Version: h.Height}, err
}

// Proofs implements Source.
func (s *LedgerSource) Proofs(ctx context.Context, index uint64) (Proofs, error) {
	receipt, err := s.reader.Receipt(ctx, index)
	if err != nil {
		return Proofs{}, fmt.Errorf("reading the receipt of log entry %d: %w", index, err)
	}
	status, err := s.reader.Status(ctx, index)
	if err != nil {
		return Proofs{}, fmt.Errorf("reading the status of log entry %d: %w", index, err)
	}
	state, ok := states[status.Status]
	if !ok {
		return Proofs{}, fmt.Errorf("log entry %d has the unexpected status %s", index, status.Status)
	}
	return Proofs{Receipt: receipt, Status: status.Proof, State: state}, nil
}

// Issuers implements Source.
func (s *LedgerSource) Issuers(ctx context.Context) (out []RegisteredCA, err error) {
	for rec, err := range s.reader.Records(ctx, record.KindCA, nil, nil) {
		if err != nil {
			return nil, fmt.Errorf("reading the registered CAs: %w", err)
		}
		var ca record.CA
		if err := ledger.Decode(rec.Value, &ca); err != nil {
			return nil, fmt.Errorf("reading a registered CA: %w", err)
		}
		out = append(out, RegisteredCA{Name: ca.Name, KeyBits: ca.KeyBits, SPKI: ca.SPKI})
	}
	return out, nil
}

// FirstBlockTime returns the time of the log's first block, which is the value for Config.ArchiveCutoff.
func FirstBlockTime(ctx context.Context, r record.Reader) (time.Time, error) {
	var first record.Block
	found, err := record.GetterOf(ctx, r).Into(record.KindHeight, make([]byte, 8), &first)
	if err != nil {
		return time.Time{}, fmt.Errorf("reading the first block's time: %w", err)
	}
	if !found {
		return time.Time{}, fmt.Errorf("reading the first block's time: %w", ledger.ErrNotFound)
	}
	return first.Time.Time(), nil
}

// states maps the ledger statuses that a published certificate can have to States.
var states = map[ledger.Status]State{ledger.Good: Good, ledger.Suspended: Suspended, ledger.Revoked: Revoked}

// hashNumbers maps hashes to the algorithm numbers of record.CertIDKey.
var hashNumbers = map[crypto.Hash]uint8{crypto.SHA1: 1, crypto.SHA256: 2, crypto.SHA384: 3}

// maxSerial is the maximum length of a published certificate's serial number, in content octets. A CA-issued
// certificate may have more than the 20 of RFC 5280.
const maxSerial = 33

// Status implements Source.
func (s *LedgerSource) Status(ctx context.Context, id CertID) (CertStatus, error) {
	alg, ok := hashNumbers[id.Hash]
	if !ok || len(id.Serial) > maxSerial {
		return CertStatus{}, nil
	}
	get := record.GetterOf(ctx, s.reader)
	index, found, err := record.FindCertID(get, alg, id.IssuerNameHash, id.IssuerKeyHash, id.Serial)
	if err != nil {
		return CertStatus{}, err
	}
	if !found {
		return CertStatus{}, nil
	}
	return s.StatusOf(ctx, index)
}

// StatusOf returns the status of the certificate at a log index.
func (s *LedgerSource) StatusOf(ctx context.Context, index uint64) (CertStatus, error) {
	// Most certificates are good. The status chunk shows that with one small record per thousand certificates.
	chunk, err := s.chunk(ctx, index/ledger.ChunkEntries)
	if err != nil {
		return CertStatus{}, err
	}
	if chunk.Get(index) == ledger.Good {
		return CertStatus{Known: true, State: Good, LogIndex: index}, nil
	}
	get := record.GetterOf(ctx, s.reader)
	if c, err := record.ReadOperatorCertificate(get, index, get.BulkRevocations); err != nil {
		return CertStatus{}, err
	} else if c != nil {
		return certStatusOf(record.CertificateInfo{LogIndex: index, EntryStatus: c.EntryStatus})
	}
	publication, err := record.ReadPublication(get, index)
	if err != nil {
		return CertStatus{}, err
	}
	key, err := record.ReadKey(get, publication.Key)
	if err != nil {
		return CertStatus{}, err
	}
	if key != nil {
		if err := key.ApplyBulkRevocations(get.BulkRevocations); err != nil {
			return CertStatus{}, err
		}
		for _, c := range key.Certificates {
			if c.LogIndex == index {
				return certStatusOf(c)
			}
		}
	}
	return CertStatus{}, fmt.Errorf("log entry %d is in the CertID index but not in its key's record", index)
}

// chunkHasher is a record.Reader that knows the leaf hashes of the current status chunks, as a node does.
type chunkHasher interface {
	ChunkHash(ctx context.Context, number uint64) (ledger.Hash, error)
}

// chunk returns a status chunk of the newest state, which the caller must not modify. If the reader is a chunkHasher,
// a chunk is read again only after it has changed.
func (s *LedgerSource) chunk(ctx context.Context, number uint64) (*ledger.Chunk, error) {
	hasher, ok := s.reader.(chunkHasher)
	if !ok {
		return s.readChunk(ctx, number)
	}
	hash, err := hasher.ChunkHash(ctx, number)
	if err != nil {
		return nil, fmt.Errorf("reading the hash of status chunk %d: %w", number, err)
	}
	s.mu.RLock()
	cached := s.chunks[number]
	s.mu.RUnlock()
	if cached.chunk != nil && cached.hash == hash {
		return cached.chunk, nil
	}
	chunk, err := s.readChunk(ctx, number)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.chunks[number] = cachedChunk{tlog.LeafHash(chunk[:]), chunk} // The chunk may be newer than hash.
	return chunk, nil
}

func (s *LedgerSource) readChunk(ctx context.Context, number uint64) (*ledger.Chunk, error) {
	raw, err := record.GetterOf(ctx, s.reader)(record.KindChunk, binary.BigEndian.AppendUint64(nil, number))
	if err != nil {
		return nil, err
	}
	if len(raw) != ledger.ChunkSize {
		return nil, fmt.Errorf("status chunk %d has %d bytes", number, len(raw))
	}
	chunk := ledger.Chunk(raw)
	return &chunk, nil
}

func certStatusOf(c record.CertificateInfo) (CertStatus, error) {
	state, ok := states[c.Status]
	if !ok {
		return CertStatus{}, fmt.Errorf("log entry %d has the unexpected status %s", c.LogIndex, c.Status)
	}
	s := CertStatus{Known: true, State: state, LogIndex: c.LogIndex}
	if state != Good {
		s.At = c.Since.Time()
	}
	if state == Revoked {
		s.Reason = int(c.Reason)
	}
	return s, nil
}
