package batch

import (
	"encoding/binary"
	"io"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A Label is what a batch file says about itself. Nothing in it is verified.
type Label struct {
	ID           ledger.BatchID
	Organisation string      // as the creator of the batch gave it
	LineKey      ledger.Hash // the id of the key that claims to have signed
}

// ReadLabel reads the header of a batch file. Unlike [Open], it takes the same time for a file of any size.
func ReadLabel(r io.ReaderAt) (Label, error) {
	f, _, err := readHeader(r)
	if err != nil {
		return Label{}, err
	}
	return Label{ID: f.ID(), Organisation: f.Organisation(), LineKey: f.LineKey()}, nil
}

// readHeader returns a File without slices, and the offset of the first slice.
func readHeader(r io.ReaderAt) (f *File, offset int64, _ error) {
	f = new(File)
	magic := make([]byte, len(fileMagic))
	if _, err := r.ReadAt(magic, 0); err != nil || string(magic) != fileMagic {
		return nil, 0, reason.New(reason.BadBatchFile, "not a batch file")
	}
	frame, err := readFrame(r, int64(len(magic)), &f.header)
	if err != nil {
		return nil, 0, reason.New(reason.BadBatchFile, "its header is unreadable: %v", err)
	}
	return f, int64(len(magic) + len(frame)), nil
}

// A Size counts the contents of a batch file.
type Size struct{ Items, Slices int }

// Measure returns the size of a batch file, unverified. It reads only the start of each slice.
func Measure(r io.ReaderAt) (size Size, _ error) {
	_, offset, err := readHeader(r)
	if err != nil {
		return Size{}, err
	}
	const usual = 32 // bytes, within which the items of a slice begin unless it has a CA's certificate
	for buffer := make([]byte, frameHead+usual+ledger.MaxCertificate); ; {
		items := 0
		ok := false
		for _, start := range [][]byte{buffer[:frameHead+usual], buffer} {
			if n, _ := r.ReadAt(start, offset); n > frameHead {
				if items, ok = itemsIn(start[frameHead:n]); ok {
					break
				}
			}
		}
		switch {
		case !ok:
			return Size{}, reason.New(reason.BadBatchFile, "damaged or incomplete at byte %d", offset)
		case items == 0:
			return size, nil
		}
		size = Size{Items: size.Items + items, Slices: size.Slices + 1}
		offset += frameHead + int64(binary.BigEndian.Uint32(buffer))
	}
}

// SlicesAnswered returns for how many slices a receipts file has results, unverified. A submission that was interrupted
// has left fewer than its batch has. SlicesAnswered reads only the start and the last byte of each record.
func SlicesAnswered(receipts io.ReaderAt) int {
	const naming = 4 + len(ledger.Hash{}) // A record starts with the heads of its map and its Slice, and that digest.
	seen := map[[naming]byte]bool{}
	for offset := int64(receiptsHead); ; {
		var start [frameHead + naming]byte
		if n, _ := receipts.ReadAt(start[:], offset); n < len(start) {
			return len(seen)
		}
		offset += frameHead + int64(binary.BigEndian.Uint32(start[:]))
		if n, _ := receipts.ReadAt(make([]byte, 1), offset-1); n == 0 {
			return len(seen)
		}
		seen[[naming]byte(start[frameHead:])] = true
	}
}

// itemsIn returns the number of items of a slice, given the start of its encoding. ok is false if that is too short.
func itemsIn(start []byte) (items int, ok bool) {
	const itemsKey = 3
	for rest := start[1:]; ; { // The first byte is the head of the map.
		var key int
		var err error
		rest, err = cbor.UnmarshalFirst(rest, &key)
		switch {
		case err != nil || len(rest) == 0:
			return 0, false
		case key > itemsKey:
			return 0, true
		case key == itemsKey:
			// Without its major type, the head of an array is its length as an integer (RFC 8949 section 3).
			var length uint16
			_, err = cbor.UnmarshalFirst(append([]byte{rest[0] & 0x1f}, rest[1:min(len(rest), 9)]...), &length)
			return int(length), err == nil
		}
		if rest, err = cbor.UnmarshalFirst(rest, new(cbor.RawMessage)); err != nil {
			return 0, false
		}
	}
}
