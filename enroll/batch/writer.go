package batch

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// A slice leaves room in its transaction for the manifest and for the signatures of an uploader and admins.
const (
	maxSliceBytes  = ledger.MaxSubmission - profile.MaxSignature - ledger.SignatureRoom
	maxSliceItems  = ledger.MaxOperations - 1
	maxSliceWeight = ledger.MaxWeight - 8 // No line key's signature weighs more than 8.
	itemOverhead   = 96                   // an operation's encoding, the CA's id and the digest in the envelope
)

// WriterConfig says who signs a batch.
type WriterConfig struct {
	Organisation string
	LineKey      ledger.Signer
	SPKI         []byte // of LineKey
	Extend       *File  // optional: the new file continues this batch, with its id and its items
	// Continues is optional. It is the id that the lot had on another ledger, by which [Resolve] then finds the batch.
	Continues *ledger.BatchID
}

// A Writer writes a batch file. The file is valid only after Close.
type Writer struct {
	w      io.Writer
	line   ledger.Signer
	header header
	all    hash.Hash // over the digests of the frames so far
	open   []*openSlice
	count  int
}

// openSlice collects the items of one profile and CA.
type openSlice struct {
	slice
	size   int
	weight uint64
}

// NewWriter starts a batch file.
func NewWriter(out io.Writer, cfg WriterConfig) (*Writer, error) {
	w := &Writer{
		w:      out,
		line:   cfg.LineKey,
		all:    sha256.New(),
		header: header{Organisation: cfg.Organisation, LineKey: cfg.SPKI},
	}
	rand.Read(w.header.Nonce[:])
	if cfg.Continues != nil {
		w.header.Nonce = continuingNonce(*cfg.Continues)
	}
	old := cfg.Extend
	if old != nil {
		if old.LineKey() != cfg.LineKey.KeyID() || old.Organisation() != cfg.Organisation {
			return nil, fmt.Errorf("the batch belongs to %q and its line key %x", old.Organisation(), old.LineKey())
		}
		w.header = old.header
		w.count = old.count
	}
	if _, err := io.WriteString(out, fileMagic); err != nil {
		return nil, err
	}
	if err := w.frame(w.header); err != nil {
		return nil, err
	}
	if old == nil {
		return w, nil
	}
	for _, p := range old.extents {
		s, err := old.slice(p)
		if err != nil {
			return nil, err
		}
		if err := w.frame(s); err != nil {
			return nil, err
		}
	}
	return w, nil
}

// ID returns the id by which the ledger will know the batch.
func (w *Writer) ID() ledger.BatchID {
	return (&ledger.Manifest{LineKey: w.line.KeyID(), Nonce: w.header.Nonce}).Batch()
}

// Len returns the number of items so far.
func (w *Writer) Len() int { return w.count }

// Add adds a certificate under a profile. ca is the DER of its issuer's certificate, or nil if it is self-issued.
func (w *Writer) Add(it Item, profile uint64, ca []byte) error {
	return w.add(it, slice{Profile: profile, CA: ca})
}

// AddAttested is like Add for a certificate that ca issued for a verified certificate request. The line key then
// attests that the device possesses its key.
func (w *Writer) AddAttested(it Item, profile uint64, ca []byte) error {
	return w.add(it, slice{Profile: profile, CA: ca, Attested: true})
}

// add adds an item to the open slice that is like kind.
func (w *Writer) add(it Item, kind slice) error {
	i := slices.IndexFunc(w.open, func(s *openSlice) bool {
		return s.Profile == kind.Profile && s.Attested == kind.Attested && bytes.Equal(s.CA, kind.CA)
	})
	if i < 0 {
		i = len(w.open)
		w.open = append(w.open, &openSlice{slice: kind})
	}
	s := w.open[i]
	size := len(it.DER) + itemOverhead
	weight := profile.CertificateWeight(it.DER)
	if len(s.Items) == maxSliceItems || s.size+size > maxSliceBytes || s.weight+weight > maxSliceWeight {
		if err := w.flush(s); err != nil {
			return err
		}
	}
	s.Items = append(s.Items, it)
	s.size += size
	s.weight += weight
	w.count++
	return nil
}

// Close signs what is left, and then the whole file. It does not close the underlying writer.
func (w *Writer) Close() error {
	for _, s := range w.open {
		if err := w.flush(s); err != nil {
			return err
		}
	}
	signature, err := w.line.SignCOSE(w.all.Sum([]byte(fileContext)))
	if err != nil {
		return fmt.Errorf("signing the batch: %w", err)
	}
	return w.frame(slice{Alg: w.line.Alg(), Signature: signature})
}

func (w *Writer) flush(s *openSlice) error {
	if len(s.Items) == 0 {
		return nil
	}
	m := ledger.Manifest{Nonce: w.header.Nonce}
	if err := m.Sign(w.line, s.digests()); err != nil {
		return fmt.Errorf("signing the batch: %w", err)
	}
	s.Alg = m.Alg
	s.Signature = m.Signature
	err := w.frame(s.slice)
	s.Items = s.Items[:0]
	s.size = 0
	s.weight = 0
	return err
}

func (w *Writer) frame(v any) error {
	frame, err := encodeFrame(v)
	if err != nil {
		return err
	}
	digest := ledger.Sum(frame)
	w.all.Write(digest[:])
	_, err = w.w.Write(frame)
	return err
}
