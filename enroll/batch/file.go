package batch

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"iter"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	fileMagic   = "quorate batch 1\n"
	fileContext = "quorate/batch-file/1\n" // precedes the file's digest in what the line key signs
)

// An Item is one certificate of a batch.
type Item struct {
	_      struct{} `cbor:",toarray"`
	Serial string   // the device serial or instance id, or the name of the source file if the certificate has neither
	DER    []byte
}

type header struct {
	Organisation string   `cbor:"1,keyasint"`
	LineKey      []byte   `cbor:"2,keyasint"` // SubjectPublicKeyInfo
	Nonce        [16]byte `cbor:"3,keyasint"`
}

// slice is the part of a batch that goes into one transaction. The last frame of a file is a slice without items, whose
// signature covers all that precedes it.
type slice struct {
	Profile uint64 `cbor:"1,keyasint,omitempty"`
	// DER of the issuing CA's certificate; nil for self-issued certificates
	CA        []byte `cbor:"2,keyasint,omitempty"`
	Items     []Item `cbor:"3,keyasint,omitempty"`
	Alg       int64  `cbor:"4,keyasint"`
	Signature []byte `cbor:"5,keyasint"`           // of the manifest
	Attested  bool   `cbor:"9,keyasint,omitempty"` // see ledger.Publish.Attested
}

// caID returns the name of the slice's CA on the ledger, or nil.
func (s *slice) caID() *ledger.Hash {
	if s.CA == nil {
		return nil
	}
	id := ledger.Sum(s.CA)
	return &id
}

// digests returns the digests of the slice's operations, which the manifest signs.
func (s *slice) digests() []ledger.Hash {
	out := make([]ledger.Hash, len(s.Items))
	ca := s.caID()
	for i, it := range s.Items {
		out[i] = ledger.Sum(ledger.EncodeBody(ledger.OpPublish, ledger.Publish{
			Profile:     s.Profile,
			Certificate: it.DER,
			CA:          ca,
			Attested:    s.Attested,
		}))
	}
	return out
}

// A File is a batch file whose signature is valid. Only the ledger can say whether the key that signed is registered.
type File struct {
	// AllowUnreadable accepts certificates that Go's TLS cannot read (see ca.CheckReadable). Without it, Check refuses
	// them, and Transactions and a Submitter hold them back.
	AllowUnreadable bool

	header  header
	r       io.ReaderAt
	extents []extent
	count   int
	digest  ledger.Hash

	labelled atomic.Bool // repeatedKeys has found that each item's label is its certificate's serial
}

// A extent is the position of a slice in its file.
type extent struct {
	offset       int64
	digest       ledger.Hash // of the frame
	first, count int         // of its items, which are numbered from 0 in the whole file
}

// Open reads a whole batch file once and verifies its signature. r must stay open while the File is in use. A file that
// is damaged, incomplete or of another kind fails with reason.BadBatchFile.
func Open(r io.ReaderAt) (*File, error) {
	magic := make([]byte, len(fileMagic))
	if _, err := r.ReadAt(magic, 0); err != nil && err != io.EOF {
		return nil, err
	} else if string(magic) != fileMagic {
		return nil, reason.New(reason.BadBatchFile, "not a batch file")
	}
	f := &File{r: r}
	offset, err := f.index()
	if err == io.EOF || errors.Is(err, errDamaged) {
		return nil, reason.New(reason.BadBatchFile, "damaged or incomplete at byte %d", offset)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// index finds the slices and verifies the file's signature. It returns the offset at which it stopped.
func (f *File) index() (int64, error) {
	offset := int64(len(fileMagic))
	frame, err := readFrame(f.r, offset, &f.header)
	if err != nil {
		return offset, err
	}
	all := sha256.New()
	digest := ledger.Sum(frame)
	for {
		all.Write(digest[:])
		offset += int64(len(frame))
		var s slice
		if frame, err = readFrame(f.r, offset, &s); err != nil {
			return offset, err
		}
		if len(s.Items) == 0 {
			f.digest = ledger.Hash(all.Sum(nil))
			key, err := profile.ParseSPKI(f.header.LineKey)
			if err != nil || !key.VerifyCOSE(s.Alg, all.Sum([]byte(fileContext)), s.Signature) {
				return offset, reason.New(reason.BatchSignature, "the file was changed after it was signed")
			}
			offset += int64(len(frame))
			if n, _ := f.r.ReadAt(make([]byte, 1), offset); n > 0 {
				return offset, errDamaged
			}
			return offset, nil
		}
		digest = ledger.Sum(frame)
		f.extents = append(f.extents, extent{offset, digest, f.count, len(s.Items)})
		f.count += len(s.Items)
	}
}

// ID returns the id by which the ledger knows the batch.
func (f *File) ID() ledger.BatchID { return f.manifest(&slice{}).Batch() }

// Digest returns the hash of the contents, which the line key has signed. Unlike the id, it changes with every item.
// The File yields only those contents, even if the file is overwritten while it is open.
func (f *File) Digest() ledger.Hash { return f.digest }

// Organisation returns the name of the organisation, as the creator of the batch gave it.
func (f *File) Organisation() string { return f.header.Organisation }

// LineKey returns the id of the key that signed the batch.
func (f *File) LineKey() ledger.Hash { return ledger.Sum(f.header.LineKey) }

// Len returns the number of items.
func (f *File) Len() int { return f.count }

// Items yields the items in order. It stops after an error.
func (f *File) Items() iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		for _, p := range f.extents {
			s, err := f.slice(p)
			if err != nil {
				yield(Item{}, err)
				return
			}
			for _, it := range s.Items {
				if !yield(it, nil) {
					return
				}
			}
		}
	}
}

// Transactions returns the encoded operations of each transaction that publishes the batch. Unlike a Submitter, it
// holds the whole batch in memory. The transactions hold back every device with a repeated key or an unreadable
// certificate, and held receives the results of those.
func (f *File) Transactions(ctx context.Context, c *client.Client, held Sink) (transactions [][][]byte, err error) {
	repeated, err := f.repeatedKeys(ctx, c, keysPerPass)
	if err != nil {
		return nil, err
	}
	for _, p := range f.extents {
		s, err := f.slice(p)
		if err != nil {
			return nil, err
		}
		m := f.manifest(s)
		bodies := [][]byte{nil}
		refusals := f.heldBack(s, repeated[p.first:])
		for i, it := range s.Items {
			if result, refused := refusals[i]; refused {
				m.Hold(1 + i)
				if err := held(result); err != nil {
					return nil, err
				}
			}
			bodies = append(bodies, ledger.EncodeBody(ledger.OpPublish, ledger.Publish{
				Profile:     s.Profile,
				Certificate: it.DER,
				CA:          s.caID(),
				Attested:    s.Attested,
			}))
		}
		bodies[0] = ledger.EncodeBody(ledger.OpBatch, m)
		transactions = append(transactions, bodies)
	}
	return transactions, nil
}

func (f *File) manifest(s *slice) *ledger.Manifest {
	return &ledger.Manifest{LineKey: f.LineKey(), Nonce: f.header.Nonce, Alg: s.Alg, Signature: s.Signature}
}

// slice reads a slice, and names its items by the serials in their certificates.
func (f *File) slice(p extent) (*slice, error) {
	s, err := f.rawSlice(p)
	if err != nil {
		return nil, err
	}
	if !f.labelled.Load() {
		for i, it := range s.Items {
			s.Items[i].Serial = certifiedSerial(it.DER, it.Serial)
		}
	}
	return s, nil
}

func (f *File) rawSlice(p extent) (*slice, error) {
	var s slice
	frame, err := readFrame(f.r, p.offset, &s)
	damaged := err == io.EOF || errors.Is(err, errDamaged)
	if err != nil && !damaged {
		return nil, err
	}
	if damaged || ledger.Sum(frame) != p.digest {
		return nil, reason.New(reason.BadBatchFile, "the file changed while it was being read")
	}
	return &s, nil
}

// certifiedSerial returns the serial in a DER certificate. It returns label if the certificate has none or does not
// parse. Files label each certificate with a serial, but whoever wrote the file chose that label.
func certifiedSerial(der []byte, label string) string {
	cert, err := profile.Read(der)
	if err != nil {
		return label
	}
	return cmp.Or(serialOf(cert), label)
}
