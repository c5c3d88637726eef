package batch

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/s2"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A receipts file starts with receiptsMagic, the batch id and the channel id. One frame follows for each time that a
// slice got new results. The last frame of a slice counts.
const (
	receiptsMagic = "quorate receipts 1\n"
	receiptsHead  = len(receiptsMagic) + len(ledger.BatchID{}) + len(ledger.Hash{})
)

// A Receipt is a published certificate with the proof of its publication.
type Receipt struct {
	_           struct{} `cbor:",toarray"`
	Certificate []byte   // DER
	Proof       []byte   // a C2SP tlog-proof, as verify.Receipt takes it
}

// A journalRecord holds the results and receipts of one slice.
type journalRecord struct {
	Slice   ledger.Hash `cbor:"1,keyasint"` // the digest of its frame in the batch file
	Results []Result    `cbor:"2,keyasint"`
	Packed  []byte      `cbor:"3,keyasint"` // one Receipt for each result, in CBOR, compressed by S2
}

func (r *journalRecord) pack(receipts []Receipt) error {
	raw, err := cbor.Marshal(receipts)
	if err != nil {
		return err
	}
	//lint:ignore SA1019 A file of receipts is in S2, and the library still supports it.
	r.Packed = s2.Encode(nil, raw)
	return nil
}

func (r *journalRecord) unpack() (receipts []Receipt, err error) {
	if n, err := s2.DecodedLen(r.Packed); err != nil || n > 2*maxFrame {
		return nil, errDamaged
	}
	raw, err := s2.Decode(nil, r.Packed)
	if err != nil {
		return nil, errDamaged
	}
	if err := cbor.Unmarshal(raw, &receipts); err != nil || len(receipts) != len(r.Results) {
		return nil, errDamaged
	}
	return receipts, nil
}

// journal is a receipts file that is being written. It is also the record from which a submission resumes.
type journal struct {
	f       *os.File
	offsets map[ledger.Hash]int64 // of the records that were there when it was opened, by slice
}

// openJournal opens or creates the receipts file of a batch. It drops a damaged end, such as a crash or a full disk
// leaves. It never changes a file that belongs to something else.
func openJournal(path string, id ledger.BatchID, channel ledger.Hash) (*journal, error) {
	if err := durable.RefuseRoot(path); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	j := &journal{f: f, offsets: map[ledger.Hash]int64{}}
	if err := lock(f); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), unlockAndClose(f))
	}
	if err := j.resume(slices.Concat([]byte(receiptsMagic), id[:], channel[:])); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), unlockAndClose(f))
	}
	return j, nil
}

// ErrSubmitting means that another submission is writing a receipts file.
var ErrSubmitting = errors.New("another submission is writing this file; wait until it has ended")

// CheckIdle returns [ErrSubmitting] if a submission is writing the receipts file at path.
func CheckIdle(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil // Submit creates the file, or reports why it cannot.
	}
	lockErr := lock(f)
	if err := errors.Join(lockErr, unlockAndClose(f)); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func (j *journal) resume(want []byte) error {
	head := make([]byte, len(want))
	n, err := j.f.ReadAt(head, 0)
	switch {
	case err != nil && err != io.EOF:
		return err
	case !bytes.HasPrefix(want, head[:n]):
		return errors.New("the file exists, and is not the receipts file of this batch on this channel")
	case n < len(want):
		_, err := j.f.Write(want[n:])
		return err
	}
	for offset := int64(n); ; {
		var r journalRecord
		frame, err := readFrame(j.f, offset, &r)
		switch {
		case err == io.EOF:
			return nil
		case errors.Is(err, errDamaged):
			return os.Truncate(j.f.Name(), offset) // Windows does not truncate a file that is open for appending.
		case err != nil:
			return err
		}
		j.offsets[r.Slice] = offset
		offset += int64(len(frame))
	}
}

// earlier returns the results that an earlier run had for a slice, or nil. It is safe for concurrent use.
func (j *journal) earlier(slice ledger.Hash) ([]Result, error) {
	offset, ok := j.offsets[slice]
	if !ok {
		return nil, nil
	}
	var r journalRecord
	_, err := readFrame(j.f, offset, &r)
	return r.Results, err
}

func (j *journal) append(r *journalRecord) error {
	frame, err := encodeFrame(r)
	if err != nil {
		return err
	}
	_, err = j.f.Write(frame)
	return err
}

func (j *journal) close() error {
	err := j.f.Sync()
	return errors.Join(err, unlockAndClose(j.f))
}

// FindReceipts reads a receipts file once, and calls found with the receipt of each of the given serials that has one.
// If a device has several certificates, it takes the first. A serial may be a Result's Device. It does not verify the
// receipts.
func FindReceipts(r io.ReaderAt, serials []string, found func(serial string, r Receipt) error) error {
	magic := make([]byte, len(receiptsMagic))
	if _, err := r.ReadAt(magic, 0); err != nil || string(magic) != receiptsMagic {
		return reason.New(reason.BadBatchFile, "not a receipts file")
	}
	wanted := map[string]bool{}
	for _, s := range serials {
		wanted[s] = true
	}
	for offset := int64(receiptsHead); len(wanted) > 0; {
		size, err := findInRecord(r, offset, wanted, found)
		switch {
		case err == io.EOF:
			return nil
		case errors.Is(err, errDamaged):
			return reason.New(reason.BadBatchFile,
				"the receipts are damaged at byte %d; submit the batch again to repair them", offset)
		case err != nil:
			return err
		}
		offset += size
	}
	return nil
}

// findInRecord is the part of FindReceipts for the record at an offset. It returns the record's size in bytes.
func findInRecord(
	r io.ReaderAt, offset int64, wanted map[string]bool, found func(serial string, r Receipt) error,
) (int64, error) {
	var rec journalRecord
	frame, err := readFrame(r, offset, &rec)
	if err != nil {
		return 0, err
	}
	if err := rec.find(wanted, found); err != nil {
		return 0, err
	}
	return int64(len(frame)), nil
}

// find passes on the record's receipts that are wanted, and removes their serials from wanted.
func (r *journalRecord) find(wanted map[string]bool, found func(string, Receipt) error) (err error) {
	var receipts []Receipt
	for i, res := range r.Results {
		name := res.Serial
		if res.Device != "" && wanted[res.Device] {
			name = res.Device
		}
		if !wanted[name] || !res.Code.OK() {
			continue
		}
		if name != res.Device && res.Device != "" &&
			slices.ContainsFunc(r.Results[i:], func(o Result) bool {
				return o.Serial == name && o.Code.OK() && o.Device != res.Device
			}) {
			return reason.New(reason.DuplicateSerial,
				"%q names several devices; give a serial on the ledger, such as %s", name, res.Device)
		}
		if receipts == nil {
			if receipts, err = r.unpack(); err != nil {
				return err
			}
		}
		if certifiedSerial(receipts[i].Certificate, res.Serial) != res.Serial {
			return errDamaged
		}
		delete(wanted, name)
		if err := found(name, receipts[i]); err != nil {
			return err
		}
	}
	return nil
}
