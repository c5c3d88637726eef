package tilestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/gzip"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A bundle's file is one ordinary gzip member (RFC 1952), so a web server can send it unchanged. It is compressed in
// groups of 16 entries, and no group refers to an earlier one. Anybody may ask for a receipt, and the node then
// decompresses only one group instead of the whole bundle.
//
// The header's extra field has the subfield "QG". It holds the offset of each group in the file, and then a CRC-32 of
// the rest of the file, because gzip's own checksum does not cover the header. All these numbers are big-endian u32.
const (
	groupSize  = 16 // entries
	groups     = tlog.TileWidth / groupSize
	offsetsAt  = 16 // after gzip's fixed header, the length of the extra field and the header of the subfield
	checksumAt = offsetsAt + 4*groups
	headerSize = checksumAt + 4
)

// MaxFile is the maximum size of a bundle's file, in bytes. Random data grows slightly when it is compressed.
const MaxFile = MaxBundle + 1<<16

// FileName returns the name of the file with the full version of a tile, relative to the store's directory. It is the
// tile's C2SP path, with ".gz" after that of an entry bundle.
func FileName(t tlog.Tile) string {
	if t.Level == tlog.EntriesLevel {
		return t.Full().Path() + ".gz"
	}
	return t.Full().Path()
}

// Compress returns the file of a full bundle, which must have 256 entries. It fails if an entry is too long.
func Compress(entries [][]byte) (_ []byte, err error) {
	out := bytes.NewBuffer(make([]byte, 0, bundleSize(entries)/2))
	zip, _ := gzip.NewWriterLevel(out, gzip.StatelessCompression) // It compresses each Write on its own.
	zip.Extra = append([]byte{'Q', 'G', headerSize - offsetsAt, 0}, make([]byte, headerSize-offsetsAt)...)
	var offsets, plain []byte
	for group := range slices.Chunk(entries, groupSize) {
		if plain, err = appendBundle(plain[:0], group); err != nil {
			return nil, err
		}
		// The first Write also writes the header.
		offsets = binary.BigEndian.AppendUint32(offsets, uint32(max(out.Len(), headerSize)))
		_, _ = zip.Write(plain) // A bytes.Buffer does not fail.
	}
	_ = zip.Close()
	file := out.Bytes()
	copy(file[offsetsAt:checksumAt], offsets)
	binary.BigEndian.PutUint32(file[checksumAt:], checksum(file))
	return file, nil
}

func checksum(file []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(file[:checksumAt]), crc32.IEEETable, file[headerSize:])
}

func verifyChecksum(file []byte) error {
	if len(file) < headerSize || binary.BigEndian.Uint32(file[checksumAt:]) != checksum(file) {
		return errors.New("the file does not match its checksum")
	}
	return nil
}

// Decompress returns the bundle in a file that [Compress] wrote. It fails if any bit of the file has changed. The file
// need not be trusted: the result has exactly 256 entries, and so at most 16 MiB.
func Decompress(file []byte) (bundle []byte, err error) {
	if err := verifyChecksum(file); err != nil {
		return nil, err
	}
	for group := range groups {
		if bundle, err = appendGroup(bundle, bytes.NewReader(file), group); err != nil {
			return nil, err
		}
	}
	// A client reads the file as one stream, and must get the same entries as the node.
	stream, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	if whole, err := io.ReadAll(io.LimitReader(stream, MaxBundle+1)); err != nil || !bytes.Equal(whole, bundle) {
		return nil, errors.New("the gzip stream differs from its groups")
	}
	return bundle, nil
}

// appendGroup decompresses one group of a bundle's file, and appends it to out in the encoding of a bundle.
func appendGroup(out []byte, file io.ReaderAt, group int) ([]byte, error) {
	var offset [4]byte
	if _, err := file.ReadAt(offset[:], int64(offsetsAt+4*group)); err != nil {
		return nil, fmt.Errorf("reading the offset of group %d: %w", group, err)
	}
	in := flate.NewReader(io.NewSectionReader(file, int64(binary.BigEndian.Uint32(offset[:])), MaxFile))
	for range groupSize {
		var length [2]byte
		if _, err := io.ReadFull(in, length[:]); err != nil {
			return nil, fmt.Errorf("decompressing group %d: %w", group, err)
		}
		n := int(binary.BigEndian.Uint16(length[:]))
		out = append(out, length[:]...)
		out = append(out, make([]byte, n)...)
		if _, err := io.ReadFull(in, out[len(out)-n:]); err != nil {
			return nil, fmt.Errorf("decompressing group %d: %w", group, err)
		}
	}
	return out, nil
}
