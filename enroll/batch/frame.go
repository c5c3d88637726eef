package batch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/fxamacker/cbor/v2"
)

// Batch files and receipts files are sequences of frames: a 4-byte length, the CRC-32 of the payload, and a CBOR
// payload.
const (
	frameHead = 8
	maxFrame  = 64 << 20
)

// errDamaged means that a frame is cut short or does not match its checksum.
var errDamaged = errors.New("damaged or incomplete")

func encodeFrame(v any) ([]byte, error) {
	payload, err := cbor.Marshal(v)
	if err != nil {
		return nil, err
	}
	frame := binary.BigEndian.AppendUint32(make([]byte, 0, frameHead+len(payload)), uint32(len(payload)))
	return append(binary.BigEndian.AppendUint32(frame, crc32.ChecksumIEEE(payload)), payload...), nil
}

// readFrame decodes the frame at an offset into v, and returns all its bytes. It returns io.EOF at the end of the file.
func readFrame(r io.ReaderAt, offset int64, v any) ([]byte, error) {
	var head [frameHead]byte
	if n, err := r.ReadAt(head[:], offset); n < len(head) {
		if n > 0 && err == io.EOF {
			err = errDamaged
		}
		return nil, err
	}
	size := int64(binary.BigEndian.Uint32(head[:]))
	if size == 0 || size > maxFrame {
		return nil, errDamaged
	}
	frame := make([]byte, frameHead+size)
	if n, err := r.ReadAt(frame, offset); n < len(frame) {
		if err == io.EOF {
			err = errDamaged
		}
		return nil, err
	}
	if crc32.ChecksumIEEE(frame[frameHead:]) != binary.BigEndian.Uint32(head[4:]) {
		return nil, errDamaged
	}
	if err := cbor.Unmarshal(frame[frameHead:], v); err != nil {
		return nil, fmt.Errorf("%w: %v", errDamaged, err)
	}
	return frame, nil
}
