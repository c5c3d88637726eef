package verify_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

// files adds vectors with malformed proof files.
func (s *suite) files() {
	const bad = "bad-proof-file"
	s.text("another header", bad, "proof@v1", "proof@v2")
	s.text("no header", bad, "c2sp.org/tlog-proof@v1\n", "")
	s.text("lines ended by CR LF", bad, "@v1\n", "@v1\r\n")
	s.text("a space after the header", bad, "@v1\n", "@v1 \n")
	s.text("empty extra line", bad, "index", "extra \nindex")
	s.text("extra line after the index", bad, "index", "index 0\nextra AAAA\nindex")
	s.text("two extra lines", bad, "extra ", "extra AAAA\nextra ")
	s.text("other line", bad, "index", "more AAAA\nindex")
	s.text("index with a leading zero", bad, "index ", "index 0")
	s.text("index with a sign", bad, "index ", "index +")
	s.text("negative index", bad, "index ", "index -")
	s.text("index with a space", bad, "index ", "index  ")
	s.text("index in hex", bad, "index ", "index 0x")
	s.text("index in other digits", bad, "index ", "index \u0661")
	s.text("index with an underscore", bad, "index ", "index 1_")
	s.text("no index line", bad, "index ", "")
	s.text("empty index", bad, "index ", "index \nAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=")
	s.text("no empty line", bad, "\n\n", "\n")
	s.text("path with a stray line", bad, "\n\n", "\nAAAA\n\n")
	s.text("hash of 31 bytes", bad, "\n\n", "\n"+base64.StdEncoding.EncodeToString(make([]byte, 31))+"\n\n")
	s.text("hash of 33 bytes", bad, "\n\n", "\n"+base64.StdEncoding.EncodeToString(make([]byte, 33))+"\n\n")
	s.text("hash with loose bits", bad, "\n\n", "\nAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAB=\n\n")
	s.text("hash without padding", bad, "\n\n", "\nAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\n\n")
	s.text("hash of the URL alphabet", bad, "\n\n", "\n-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n\n")
	s.text("spaces in base64", bad, "extra ", "extra  ")
	s.text("junk in base64", bad, "extra ", "extra *")
	big := func(size int) []byte { return bytes.Repeat([]byte{0x40}, size) }
	s.receipt("receipt: extra data at the limit", "bad-extra", func(d *draft) { d.extra = big(tlog.MaxExtra) })
	s.receipt("receipt: extra data over the limit", bad, func(d *draft) { d.extra = big(tlog.MaxExtra + 1) })
	s.receipt("receipt: index at the limit", "not-included", func(d *draft) { d.index = math.MaxInt64 - 1 })
	s.receipt("receipt: index over the limit", bad, func(d *draft) { d.index = math.MaxInt64 })
	s.receipt("receipt: 63 hashes", "not-included", func(d *draft) { d.path = make([]tlog.Hash, 63) })
	s.receipt("receipt: 64 hashes", bad, func(d *draft) { d.path = make([]tlog.Hash, 64) })
	s.add("receipt: empty", bad, func(v *vector) { v.Receipt = []byte{} })
	s.add("status: empty", bad, func(v *vector) { v.Status = []byte{} })
	s.add("receipt: nothing but the header", bad, func(v *vector) { v.Receipt = []byte("c2sp.org/tlog-proof@v1\n\n") })
	s.add("receipt: over 137,216 bytes", bad, func(v *vector) {
		v.Receipt = append(v.Receipt, make([]byte, tlog.MaxProof)...)
	})
	s.add("receipt: a checkpoint", bad, func(v *vector) { _, v.Receipt, _ = bytes.Cut(v.Receipt, []byte("\n\n")) })
	s.add("receipt: the status", "bad-extra", func(v *vector) { v.Receipt = v.Status })
	s.add("status: the receipt", "bad-extra", func(v *vector) { v.Status = v.Receipt })
}

// notes adds vectors with malformed checkpoints.
func (s *suite) notes() {
	const bad = "bad-checkpoint"
	origin := s.four.c.Set.Origin(0)
	size := fmt.Sprintf("\n%d\n", s.four.size())
	s.text("body of four lines", bad, size, size+"extension\n")
	s.text("body of two lines", bad, size, "\n")
	s.text("size with a leading zero", bad, size, "\n0"+size[1:])
	s.text("size with a sign", bad, size, "\n+"+size[1:])
	s.text("negative size", bad, size, "\n-"+size[1:])
	s.text("size of 64 bits", bad, size, "\n9223372036854775808\n")
	s.text("origin with a space", bad, "\n\n"+origin, "\n\na b")
	s.text("origin with a plus", bad, "\n\n"+origin, "\n\na+b")
	s.text("origin with a tab", bad, "\n\n"+origin, "\n\na\tb")
	s.text("origin with a wide space", bad, "\n\n"+origin, "\n\na\u3000b")
	s.text("origin with a control character", bad, "\n\n"+origin, "\n\na\x01b")
	s.text("origin not UTF-8", bad, "\n\n"+origin, "\n\na\xffb")
	s.text("origin with a surrogate", bad, "\n\n"+origin, "\n\na\xed\xa0\x80b")
	s.text("no origin", bad, "\n\n"+origin, "\n\n")
	s.text("origin of 255 bytes", "wrong-origin", "\n\n"+origin, "\n\n"+strings.Repeat("o", 255))
	s.text("origin of 256 bytes", bad, "\n\n"+origin, "\n\n"+strings.Repeat("o", 256))
	s.text("origin with # and DEL", "wrong-origin", "\n\n"+origin, "\n\na#\x7f")
	s.text("hyphen for a dash", bad, "\u2014 ", "- ")
	s.text("two spaces after the dash", bad, "\u2014 ", "\u2014  ")
	s.text("three words", bad, "\u2014 ", "\u2014 a AAAAAAA= b\n\u2014 ")
	s.text("signature line without signature", bad, "\u2014 ", "\u2014 name\n\u2014 ")
	s.text("signature of a key id alone", bad, "\u2014 ", "\u2014 a AAAAAA==\n\u2014 ")
	s.text("signature of one byte", "good", "\u2014 ", "\u2014 a AAAAAAA=\n\u2014 ")
	s.text("signature with loose bits", bad, "\u2014 ", "\u2014 a AAAAAAB=\n\u2014 ")
	s.text("signature without padding", bad, "\u2014 ", "\u2014 a AAAAAAA\n\u2014 ")
	s.text("signer without a name", bad, "\u2014 ", "\u2014  AAAAAAA=\n\u2014 ")
	s.text("signer with a plus", bad, "\u2014 ", "\u2014 a+b AAAAAAA=\n\u2014 ")
	s.text("signer with a tab", bad, "\u2014 ", "\u2014 a\tb AAAAAAA=\n\u2014 ")
	s.text("signer with a next-line", bad, "\u2014 ", "\u2014 a\u0085b AAAAAAA=\n\u2014 ")
	s.text("signer not UTF-8", bad, "\u2014 ", "\u2014 a\xff AAAAAAA=\n\u2014 ")
	s.text("empty line among signatures", bad, "\u2014 ", "\u2014 a AAAAAAA=\n\n\u2014 ")
	cut := func(v *vector, keep func(head, note []byte) []byte) {
		head, note, _ := bytes.Cut(v.Receipt, []byte("\n\n"))
		v.Receipt = slices.Concat(head, []byte("\n\n"), keep(head, note))
	}
	s.add("note: empty", bad, func(v *vector) { cut(v, func(_, _ []byte) []byte { return nil }) })
	s.add("note: last line not ended", bad, func(v *vector) { v.Receipt = v.Receipt[:len(v.Receipt)-1] })
	s.add("note: a line too many", bad, func(v *vector) { v.Receipt = append(slices.Clone(v.Receipt), '\n') })
	s.add("note: no signatures", bad, func(v *vector) {
		cut(v, func(_, note []byte) []byte { return note[:bytes.Index(note, []byte("\n\n"))+2] })
	})
	s.add("note: root of 31 bytes", bad, func(v *vector) {
		cut(v, func(_, note []byte) []byte {
			lines := bytes.SplitN(note, []byte("\n"), 4)
			lines[2] = []byte(base64.StdEncoding.EncodeToString(make([]byte, 31)))
			return bytes.Join(lines, []byte("\n"))
		})
	})
	s.both("size of 64 bits, signed", bad, func(d *draft) { d.c.Size = 1 << 63 })
	s.receipt("note: size of 63 bits, signed", "not-included", func(d *draft) { d.c.Size = 1<<63 - 1 })
	s.receipt("note: root of 31 bytes, signed", bad, func(d *draft) {
		// The body is written by hand, because a draft's root always has 32 bytes.
		body := strings.Join(strings.SplitAfter(d.c.Body(), "\n")[:2], "") +
			base64.StdEncoding.EncodeToString(make([]byte, 31)) + "\n"
		seal := func(sig tlog.Signature, key string, prefix string) string {
			raw := binary.BigEndian.AppendUint32(nil, sig.ID)
			raw = append(raw, sig.Bytes[:len(sig.Bytes)-ed25519.SignatureSize]...)
			raw = append(raw, ed25519.Sign(d.w.c.Key(key), []byte(prefix+body))...)
			return "\u2014 " + sig.Name + " " + base64.StdEncoding.EncodeToString(raw) + "\n"
		}
		note := body + "\n" + seal(tlog.SignCheckpoint(d.c, d.c.Origin, d.w.c.Key("ca-a/log")), "ca-a/log", "")
		for _, m := range d.members {
			note += seal(tlog.Cosign(d.c, m.name, uint64(m.time), d.w.c.Key(m.key)), m.key,
				fmt.Sprintf("cosignature/v1\ntime %d\n", m.time))
		}
		d.raw = []byte(note)
	})
	stranger := tlog.Signature{Name: "stranger", ID: 1, Bytes: []byte{1}}
	s.receipt("note: 100 signatures", "good", func(d *draft) {
		d.lines = slices.Repeat([]tlog.Signature{stranger}, 96)
	})
	s.receipt("note: 101 signatures", bad, func(d *draft) { d.lines = slices.Repeat([]tlog.Signature{stranger}, 97) })
	fill := func(d *draft, size int) {
		room := size - len(d.note()) - len("\u2014 s \n") // for base64; the name takes up the remainder modulo 4
		d.lines = []tlog.Signature{{Name: "s" + strings.Repeat("s", room%4), ID: 1, Bytes: make([]byte, room/4*3-4)}}
		if len(d.note()) != size {
			panic(len(d.note()))
		}
	}
	s.receipt("note: 65,536 bytes", "good", func(d *draft) { fill(d, tlog.MaxNote) })
	s.receipt("note: 65,537 bytes", bad, func(d *draft) { fill(d, tlog.MaxNote+1) })
}
