package cosign

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
)

// The memory is written twice per block and each write delays the block. Replacing the file costs
// two fsyncs and a rename (2 to 10 ms), so the memory is a fixed-size file that is written in place with one
// fsync.
//
// The file has two slots that are written alternately, so a torn write never destroys the newest record that a peer has
// relied on. Each slot holds two copies of its record, far apart, so one damaged sector does not lose the record.
const (
	copySize = 16 << 10 // a u32 length followed by the record
	slotSize = 2 * copySize
	fileSize = 2 * slotSize
)

// slotOf returns the file offset of the slot for a sequence number.
func slotOf(sequence uint64) int64 { return int64(sequence%2) * slotSize }

// slot returns the content of a slot for an encoded record.
func slot(record []byte) ([]byte, error) {
	if len(record) > copySize-4 {
		return nil, fmt.Errorf("the signer memory record is too large (%d bytes)", len(record))
	}
	one := binary.BigEndian.AppendUint32(make([]byte, 0, copySize), uint32(len(record)))
	one = append(one, record...)
	one = one[:copySize]
	return append(one, one...), nil
}

// newest returns the intact record with the highest sequence number.
func newest(raw []byte) (*record, error) {
	if len(raw) != fileSize {
		return nil, fmt.Errorf("the file is damaged: it has %d bytes, not %d", len(raw), fileSize)
	}
	var best *record
	var err error
	for at := 0; at < fileSize; at += copySize {
		r, slotErr := recordIn(raw[at : at+copySize])
		switch {
		case slotErr != nil:
			err = errors.Join(err, slotErr)
		case slotOf(r.Sequence) != int64(at/slotSize*slotSize):
			err = errors.Join(err, errors.New("a record is in the wrong slot"))
		case best != nil && best.Sequence == r.Sequence && !bytes.Equal(best.Sum, r.Sum):
			return nil, errors.New("two different records have the same sequence number")
		case best == nil || r.Sequence > best.Sequence:
			best = r
		}
	}
	if best == nil {
		return nil, fmt.Errorf("the file is damaged: %w", err)
	}
	return best, nil
}

// DamagedSlots returns the number of slots in a memory file that have one readable and one unreadable copy. The cause
// is a damaged sector or a torn write. No data is lost, and later writes repair the slots.
func DamagedSlots(raw []byte) (n int) {
	if len(raw) != fileSize {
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
		return nil, errors.New("checksum mismatch")
	}
	if r.Version != 1 || r.Sequence == 0 {
		return nil, errors.New("the record has an unsupported version")
	}
	return &r, nil
}

// store writes a record durably. The first record creates the file.
func (s *Signer) store(r record) error {
	data, err := slot(ledger.Encode(r))
	if err != nil {
		return err
	}
	if !s.exists {
		whole := make([]byte, fileSize)
		copy(whole[slotOf(r.Sequence):], data)
		if err := durablefs.Replace(s.cfg.FS, s.cfg.Path, whole); err != nil {
			return err
		}
		s.exists = true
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
	// If the node crashes before the sync, the other slot still has the previous record.
	return s.file.SyncData()
}

// Close closes the signer memory file.
func (s *Signer) Close() error {
	if s.file == nil {
		return nil
	}
	err := s.file.Close()
	s.file = nil
	return err
}
