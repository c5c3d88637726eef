package profile

import (
	"bytes"

	"github.com/quorate-pki/quorate/reason"
)

// der reads strict DER (X.690 section 10). It keeps the first error and returns zero values from then on, so callers
// check err once at the end. It does not use cryptobyte, because a rejection must name the exact error. A test compares
// the two parsers.
type der struct {
	rest []byte
	at   int // offset of rest in the input, for error messages
	err  *reason.Error
	// lax also accepts the BER forms that have one meaning: long lengths, FALSE spelled out, any non-zero TRUE,
	// trailing zero bits and large OID arcs. It is set for CA certificates and for the certificates that CAs issue.
	lax bool
}

// Tags used by certificates.
const (
	tagBoolean         = 0x01
	tagInteger         = 0x02
	tagBitString       = 0x03
	tagOctetString     = 0x04
	tagNull            = 0x05
	tagOID             = 0x06
	tagUTF8String      = 0x0c
	tagPrintableString = 0x13
	tagT61String       = 0x14
	tagIA5String       = 0x16
	tagUniversalString = 0x1c
	tagBMPString       = 0x1e
	tagUTCTime         = 0x17
	tagGeneralizedTime = 0x18
	tagSequence        = 0x30
	tagSet             = 0x31
	tagContext         = 0x80 // primitive
	tagConstructed     = 0xa0 // context, constructed
)

func (d *der) fail(c reason.Code, format string, args ...any) {
	if d.err == nil {
		d.err = reason.New(c, format, args...)
	}
	d.rest = nil
}

// element reads the next element, with any tag. It returns the tag, the content and the whole encoding.
func (d *der) element() (tag byte, content, whole []byte) {
	if d.err != nil {
		return 0, nil, nil
	}
	in := d.rest
	if len(in) < 2 {
		d.fail(reason.DERTruncated, "at byte %d", d.at)
		return 0, nil, nil
	}
	tag = in[0]
	if tag&0x1f == 0x1f {
		d.fail(reason.DERTag, "a tag of several octets at byte %d", d.at)
		return 0, nil, nil
	}
	n, header, code := length(in[1:], d.lax)
	if code != 0 {
		d.fail(code, "at byte %d", d.at+1)
		return 0, nil, nil
	}
	header++
	if n > len(in)-header {
		d.fail(reason.DERTruncated, "%d bytes announced, %d left at byte %d", n, len(in)-header, d.at+header)
		return 0, nil, nil
	}
	whole = in[: header+n : header+n]
	d.rest = in[header+n:]
	d.at += header + n
	return tag, whole[header:], whole
}

// maxLengthOctets is the maximum number of octets in a long-form length. Three are enough for any length within the
// size limit.
const maxLengthOctets = 3

// length reads a definite length and returns its value and the number of octets that it took. in must not be empty. The
// length must be in its shortest form (X.690 section 10.1) unless lax is set.
func length(in []byte, lax bool) (n, octets int, code reason.Code) {
	first := in[0]
	if first < 0x80 {
		return int(first), 1, 0
	}
	k := int(first & 0x7f)
	if k == 0 { // the indefinite form
		return 0, 0, reason.DERLength
	}
	if len(in) < 1+k {
		return 0, 0, reason.DERTruncated
	}
	if in[1] == 0 && !lax {
		return 0, 0, reason.DERLength
	}
	if k > maxLengthOctets {
		return 0, 0, reason.DERTruncated
	}
	for _, b := range in[1 : 1+k] {
		n = n<<8 | int(b)
	}
	if n < 0x80 && !lax {
		return 0, 0, reason.DERLength
	}
	return n, 1 + k, 0
}

// take reads an element that must have the given tag, and returns its content.
func (d *der) take(tag byte) []byte {
	content, _ := d.takeWhole(tag)
	return content
}

func (d *der) takeWhole(tag byte) (content, whole []byte) {
	at := d.at
	got, content, whole := d.element()
	if d.err == nil && got != tag {
		d.fail(reason.DERTag, "%#02x where %#02x belongs at byte %d", got, tag, at)
		return nil, nil
	}
	return content, whole
}

// optional reads an element if its tag comes next.
func (d *der) optional(tag byte) (content []byte, present bool) {
	if d.err != nil || len(d.rest) == 0 || d.rest[0] != tag {
		return nil, false
	}
	content = d.take(tag)
	return content, d.err == nil
}

// inside reads an element and returns a reader for its content. It is small enough to be inlined, so the reader
// usually stays on the caller's stack.
func (d *der) inside(tag byte) *der {
	inner := d.content(tag)
	return &inner
}

func (d *der) content(tag byte) der {
	content := d.take(tag)
	return der{rest: content, at: d.at - len(content), err: d.err, lax: d.lax}
}

// end records an error if any input is left.
func (d *der) end() {
	if d.err == nil && len(d.rest) > 0 {
		d.fail(reason.DERTrailing, "%d bytes at byte %d", len(d.rest), d.at)
	}
}

// close calls end and propagates any error to the outer reader.
func (d *der) close(outer *der) {
	d.end()
	if d.err != nil && outer.err == nil {
		outer.err = d.err
		outer.rest = nil
	}
}

// integer reads an INTEGER and returns its content octets, which must be minimal (X.690 section 8.3.2).
func (d *der) integer() []byte {
	c := d.take(tagInteger)
	if d.err != nil {
		return nil
	}
	if len(c) == 0 || (len(c) > 1 && ((c[0] == 0 && c[1] < 0x80) || (c[0] == 0xff && c[1] >= 0x80))) {
		d.fail(reason.DERValue, "an INTEGER not in its shortest form before byte %d", d.at)
		return nil
	}
	return c
}

// boolean reads a BOOLEAN. A strict reader accepts only TRUE, because every BOOLEAN in a certificate defaults to FALSE
// and DER omits defaults (X.690 section 11.5). A lax reader accepts both values.
func (d *der) boolean() bool {
	c := d.take(tagBoolean)
	if d.lax && len(c) == 1 {
		return c[0] != 0
	}
	if d.err == nil && (len(c) != 1 || c[0] != 0xff) {
		d.fail(reason.DERValue, "a BOOLEAN that is not TRUE before byte %d: FALSE is the default and is left out", d.at)
	}
	return d.err == nil
}

// octets reads a BIT STRING of whole octets.
func (d *der) octets() []byte {
	c := d.take(tagBitString)
	if d.err != nil {
		return nil
	}
	if len(c) < 1 || c[0] != 0 {
		d.fail(reason.DERValue, "a BIT STRING that is not of whole octets before byte %d", d.at)
		return nil
	}
	return c[1:]
}

// flags reads a BIT STRING of named bits and returns bit i as 1<<i. A strict reader rejects trailing zero bits (X.690
// section 11.2.2). Bits 16 and higher are rejected, because no supported structure defines them.
func (d *der) flags() (f uint16) {
	c := d.take(tagBitString)
	if d.err != nil {
		return 0
	}
	if len(c) == 1 && c[0] == 0 { // no bit is set
		return 0
	}
	valid := len(c) >= 2 && c[0] <= 7 && c[len(c)-1]&(1<<c[0]-1) == 0
	if d.lax {
		valid = valid && len(bytes.TrimRight(c, "\x00")) <= 3
	} else {
		valid = valid && len(c) <= 3 && c[len(c)-1]>>c[0]&1 == 1
	}
	if !valid {
		d.fail(reason.DERValue, "a BIT STRING of flags not in its shortest form before byte %d", d.at)
		return 0
	}
	for i := range 8 * min(len(c)-1, 2) {
		if c[1+i/8]&(0x80>>(i%8)) != 0 {
			f |= 1 << i
		}
	}
	return f
}

// oid reads an OBJECT IDENTIFIER.
func (d *der) oid() OID {
	c := d.take(tagOID)
	if d.err == nil && !validOID(c) && !(d.lax && wellFormedOID(c)) {
		d.fail(reason.DERValue,
			"an OBJECT IDENTIFIER not in its shortest form, or with an arc over 31 bits, before byte %d", d.at)
		return ""
	}
	return OID(c)
}
