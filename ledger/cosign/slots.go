package cosign

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
)

// When members vote, the memory is written twice as often, and each time somebody waits. So it is then no file
// that is replaced (two fsyncs and a rename, 2 to 10 ms) but one of fixed size, written in place (one fsync): two
// slots, in turn, so that what a crash tears is never the newest that anybody relied on. A slot has its record twice,
// far apart: a torn write spoils both copies or leaves one whole; a damaged sector spoils one, and does not make the
// member forget.
const (
	copySize = 16 << 10 // u32 length, then the record
	slotSize = 2 * copySize
	fileSize = 2 * slotSize
)

// isSlots reports whether a memory file is of this form. The other begins with a CBOR map.
func isSlots(raw []byte) bool { return len(raw) == fileSize && raw[0] == 0 }

// slotOf is the place of a record.
func slotOf(sequence uint64) int64 { return int64(sequence%2) * slotSize }

// slot is a record as a slot has it.
func slot(record []byte) ([]byte, error) {
	if len(record) > copySize-4 {
		return nil, fmt.Errorf("a memory of %d bytes", len(record))
	}
	one := binary.BigEndian.AppendUint32(make([]byte, 0, copySize), uint32(len(record)))
	one = append(one, record...)
	one = one[:copySize]
	return append(one, one...), nil
}

// newest is the record with the highest sequence number of those that are whole.
func newest(raw []byte) (*record, error) {
	var best *record
	var err error
	for at := 0; at < fileSize; at += copySize {
		r, no := recordIn(raw[at : at+copySize])
		if no == nil && slotOf(r.Sequence) != int64(at/slotSize*slotSize) {
			no = errors.New("a record is in another's slot")
		}
		switch {
		case no != nil:
			err = errors.Join(err, no)
		case best != nil && best.Sequence == r.Sequence && !bytes.Equal(best.Sum, r.Sum):
			return nil, errors.New("two records have one number")
		case best == nil || r.Sequence > best.Sequence:
			best = r
		}
	}
	if best == nil {
		return nil, fmt.Errorf("its bytes are damaged: %w", err)
	}
	return best, nil
}

// Spoiled counts the copies in a memory file that cannot be read beside one that can: a sector is damaged, or a crash
// tore a write. Nothing is forgotten for that, and the next writes mend it.
func Spoiled(raw []byte) (n int) {
	if !isSlots(raw) {
		return 0
	}
	for at := 0; at < fileSize; at += slotSize {
		_, first := recordIn(raw[at : at+copySize])
		_, second := recordIn(raw[at+copySize : at+slotSize])
		if (first == nil) != (second == nil) {
			n++
		}
	}
	return n
}

func recordIn(one []byte) (*record, error) {
	n := binary.BigEndian.Uint32(one)
	if n == 0 || n > copySize-4 {
		return nil, errors.New("no record")
	}
	var r record
	if err := ledger.Decode(one[4:4+n], &r); err != nil {
		return nil, err
	}
	if !bytes.Equal(r.Sum, r.sum()) {
		return nil, errors.New("the checksum differs")
	}
	if r.Version != 2 || r.Sequence == 0 || r.Promises == nil {
		return nil, errors.New("of another version")
	}
	return &r, nil
}

// store makes a record durable. The first makes the file, or takes the place of the file of before.
func (s *Signer) store(r record) error {
	if r.Version == 1 {
		return durable.Replace(s.cfg.FS, s.cfg.Path, ledger.Encode(r))
	}
	data, err := slot(ledger.Encode(r))
	if err != nil {
		return err
	}
	if s.file == nil && !s.slots {
		whole := make([]byte, fileSize)
		copy(whole[slotOf(r.Sequence):], data)
		if err := durable.Replace(s.cfg.FS, s.cfg.Path, whole); err != nil {
			return err
		}
		s.slots = true
		return nil
	}
	if s.file == nil {
		if s.file, err = s.cfg.FS.OpenReadWrite(s.cfg.Path, vfs.WriteCategoryUnspecified); err != nil {
			return err
		}
	}
	if _, err := s.file.WriteAt(data, slotOf(r.Sequence)); err != nil {
		return err
	}
	// A crash before this: the other slot has what was remembered before.
	return s.file.SyncData()
}

// Close closes the memory file.
func (s *Signer) Close() error {
	if s.file == nil {
		return nil
	}
	err := s.file.Close()
	s.file = nil
	return err
}
