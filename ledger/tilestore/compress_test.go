package tilestore_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// compressed returns a full bundle with the given entries, and its file.
func compressed(entry func(i int) []byte) (bundle, file []byte) {
	var entries [][]byte
	for i := range tlog.TileWidth {
		entries = append(entries, entry(i))
		bundle = testkit.Must(tlog.AppendBundleEntry(bundle, entries[i]))
	}
	return bundle, testkit.Must(tilestore.Compress(entries))
}

func numbered(i int) []byte { return fmt.Appendf(nil, "this is the entry with the number %d", i) }

func randomBytes(seed, n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(data)
	return data
}

// TestFileIsOneGzipMember reads files with the standard library. Browsers and curl decode only the first member.
func TestFileIsOneGzipMember(t *testing.T) {
	for name, entry := range map[string]func(int) []byte{
		"text":    numbered,
		"empty":   func(int) []byte { return nil },
		"zeros":   func(int) []byte { return make([]byte, ledger.MaxEntry) },
		"largest": func(i int) []byte { return randomBytes(i, ledger.MaxEntry) },
		"mixed":   func(i int) []byte { return append(randomBytes(i, i*i%3000), make([]byte, i%7*900)...) },
	} {
		bundle, file := compressed(entry)
		in := bytes.NewReader(file)
		zip := testkit.Must(gzip.NewReader(in))
		zip.Multistream(false)
		if got, err := io.ReadAll(zip); err != nil || !bytes.Equal(got, bundle) || in.Len() > 0 {
			t.Errorf("%s: gzip read %d of %d bytes and left %d: %v", name, len(got), len(bundle), in.Len(), err)
		}
		if got, err := tilestore.Decompress(file); err != nil || !bytes.Equal(got, bundle) {
			t.Errorf("%s: Decompress returned %d of %d bytes: %v", name, len(got), len(bundle), err)
		}
		if len(file) > tilestore.MaxFile {
			t.Errorf("%s: the file has %d bytes", name, len(file))
		}
	}
}

func TestDecompressNoticesEveryChange(t *testing.T) {
	_, file := compressed(numbered)
	for i := range file {
		changed := slices.Clone(file)
		changed[i] ^= 1 << (i % 8)
		if _, err := tilestore.Decompress(changed); err == nil {
			t.Errorf("a change of byte %d is accepted", i)
		}
		if _, err := tilestore.Decompress(file[:i]); err == nil {
			t.Errorf("the first %d bytes are accepted", i)
		}
	}
}

// FuzzDecompress gives each input a valid checksum, as the author of a forged backup would.
func FuzzDecompress(f *testing.F) {
	_, file := compressed(numbered)
	f.Add(file)
	// Every group of this file starts at 32 MiB of the byte 0xff.
	var bomb bytes.Buffer
	zip := gzip.NewWriter(&bomb)
	zip.Extra = append([]byte{'Q', 'G', 68, 0}, bytes.Repeat([]byte{0, 0, 0, 84}, 17)...)
	testkit.Must(zip.Write(bytes.Repeat([]byte{0xff}, 32<<20)))
	testkit.Check(f, zip.Close())
	f.Add(bomb.Bytes())
	f.Fuzz(func(t *testing.T, file []byte) {
		if file = slices.Clone(file); len(file) >= 84 {
			binary.BigEndian.PutUint32(file[80:], crc32.ChecksumIEEE(slices.Concat(file[:80], file[84:])))
		}
		bundle, err := tilestore.Decompress(file)
		if err != nil {
			return
		}
		if entries, err := tlog.SplitBundle(bundle); err != nil || len(entries) != tlog.TileWidth {
			t.Errorf("the bundle has %d entries: %v", len(entries), err)
		}
	})
}
