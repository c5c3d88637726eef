// Package fastcbor has the parts from which the ledger builds its hand-written encoders and decoders. It reads and
// writes only deterministic CBOR (RFC 8949 section 4.2.1).
package fastcbor

// Major types of CBOR (RFC 8949 section 3.1).
const (
	Uint  byte = 0 << 5
	Bytes byte = 2 << 5
	Text  byte = 3 << 5
	Array byte = 4 << 5
	Map   byte = 5 << 5
	True  byte = 7<<5 | 21 // the complete encoding of true
	False byte = 7<<5 | 20
)

// AppendHead appends a CBOR head in its shortest form (RFC 8949 section 4.2.1).
func AppendHead(b []byte, major byte, n uint64) []byte {
	switch {
	case n < 24:
		return append(b, major|byte(n))
	case n < 1<<8:
		return append(b, major|24, byte(n))
	case n < 1<<16:
		return append(b, major|25, byte(n>>8), byte(n))
	case n < 1<<32:
		return append(b, major|26, byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
	}
	return append(b, major|27, byte(n>>56), byte(n>>48), byte(n>>40), byte(n>>32), byte(n>>24), byte(n>>16),
		byte(n>>8), byte(n))
}

// AppendUint appends an unsigned integer.
func AppendUint(b []byte, n uint64) []byte { return AppendHead(b, Uint, n) }

// AppendBytes appends a byte string.
func AppendBytes(b, p []byte) []byte { return append(AppendHead(b, Bytes, uint64(len(p))), p...) }

// cutHead removes a CBOR head of the given major type from the start of b and returns its argument. ok is false if b
// does not start with such a head in its shortest form.
func cutHead(b []byte, major byte) (n uint64, rest []byte, ok bool) {
	if len(b) == 0 || b[0]&0xe0 != major {
		return 0, nil, false
	}
	switch info := b[0] & 0x1f; {
	case info < 24:
		return uint64(info), b[1:], true
	case info > 27 || len(b) < 1+1<<(info-24):
		return 0, nil, false
	default:
		size := 1 + 1<<(info-24)
		for _, c := range b[1:size] {
			n = n<<8 | uint64(c)
		}
		var shortest [9]byte
		return n, b[size:], len(AppendHead(shortest[:0], major, n)) == size
	}
}

// AtMost reports whether b consists of at most limit data items, counting those inside arrays and maps. It reads only
// their heads. The cost of decoding grows with the number of items, and hardly with the length of strings.
func AtMost(b []byte, limit int) bool {
	for ; len(b) > 0 && limit > 0; limit-- {
		major := b[0] & 0xe0
		n, rest, ok := cutHead(b, major)
		if major != Bytes && major != Text {
			n = 0
		}
		if !ok || n > uint64(len(rest)) {
			return false
		}
		b = rest[n:]
	}
	return len(b) == 0
}

// Reader is a cursor over CBOR input. After the first error, Bad remains set and all reads return zero values.
type Reader struct {
	Rest []byte
	Bad  bool
}

// Done reports whether all input was consumed without an error.
func (r *Reader) Done() bool { return !r.Bad && len(r.Rest) == 0 }

// Head reads a head of the given major type and returns its argument.
func (r *Reader) Head(major byte) uint64 {
	n, rest, ok := cutHead(r.Rest, major)
	r.Bad = r.Bad || !ok
	if r.Bad {
		return 0
	}
	r.Rest = rest
	return n
}

// Uint reads an unsigned integer.
func (r *Reader) Uint() uint64 { return r.Head(Uint) }

// Bytes reads a byte string without copying it.
func (r *Reader) Bytes() []byte {
	n := r.Head(Bytes)
	r.Bad = r.Bad || n > uint64(len(r.Rest))
	if r.Bad {
		return nil
	}
	p := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return p
}

// Fixed reads a byte string of exactly len(to) bytes into to.
func (r *Reader) Fixed(to []byte) {
	b := r.Bytes()
	r.Bad = r.Bad || len(b) != len(to)
	copy(to, b)
}

// Expect consumes the next byte, which must equal b. It is used for one-byte heads and map keys.
func (r *Reader) Expect(b byte) {
	r.Bad = r.Bad || len(r.Rest) == 0 || r.Rest[0] != b
	if !r.Bad {
		r.Rest = r.Rest[1:]
	}
}

// ArrayLen reads an array head and returns the array's length. It fails if the length exceeds limit
// or the remaining input.
func (r *Reader) ArrayLen(limit uint64) int {
	n := r.Head(Array)
	r.Bad = r.Bad || n > limit || n > uint64(len(r.Rest))
	if r.Bad {
		return 0
	}
	return int(n)
}
