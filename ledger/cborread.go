package ledger

// This file has hand-written CBOR decoders for the values that are read for every certificate and every OCSP response:
// submissions, blocks, headers and the records that locate a publication. They are about ten times faster than the
// general codec, which copies every byte string and re-encodes the value to compare it.
//
// These decoders accept only the canonical encoding. Decoded byte strings share memory with the input, which must not
// be modified afterwards. TestFastDecodingMatchesCodec checks the decoders against the general codec.

// byHand is implemented by types that have a hand-written decoder, which Decode then uses. The decode method returns
// false if data is not a canonical encoding of the type.
type byHand interface{ decode(data []byte) bool }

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
		return n, b[size:], len(appendHead(shortest[:0], major, n)) == size
	}
}

// cborReader is a cursor over CBOR input. After the first error, bad remains set and all reads return zero values.
type cborReader struct {
	rest []byte
	bad  bool
}

// done reports whether all input was consumed without an error.
func (r *cborReader) done() bool { return !r.bad && len(r.rest) == 0 }

func (r *cborReader) head(major byte) uint64 {
	n, rest, ok := cutHead(r.rest, major)
	if r.bad = r.bad || !ok; r.bad {
		return 0
	}
	r.rest = rest
	return n
}

func (r *cborReader) uint() uint64 { return r.head(majorUint) }

// bytes reads a byte string without copying it.
func (r *cborReader) bytes() []byte {
	n := r.head(majorBytes)
	if r.bad = r.bad || n > uint64(len(r.rest)); r.bad {
		return nil
	}
	p := r.rest[:n:n]
	r.rest = r.rest[n:]
	return p
}

// fixed reads a byte string of exactly len(to) bytes into to.
func (r *cborReader) fixed(to []byte) {
	b := r.bytes()
	r.bad = r.bad || len(b) != len(to)
	copy(to, b)
}

// expect consumes the next byte, which must equal b. It is used for one-byte heads and map keys.
func (r *cborReader) expect(b byte) {
	if r.bad = r.bad || len(r.rest) == 0 || r.rest[0] != b; !r.bad {
		r.rest = r.rest[1:]
	}
}

// arrayLen reads an array head and returns the array's length. It fails if the length exceeds the general codec's limit
// or the remaining input.
func (r *cborReader) arrayLen() int {
	n := r.head(majorArray)
	if r.bad = r.bad || n > MaxOperations+1 || n > uint64(len(r.rest)); r.bad {
		return 0
	}
	return int(n)
}

func (r *cborReader) hashes() []Hash {
	out := make([]Hash, r.arrayLen())
	for i := range out {
		r.fixed(out[i][:])
	}
	return out
}

func decodeLogIndex(data []byte, index *uint64) bool {
	r := cborReader{rest: data}
	r.expect(majorMap | 1)
	r.expect(1)
	*index = r.uint()
	return r.done()
}

func (r *DeviceRecord) decode(data []byte) bool { return decodeLogIndex(data, &r.LogIndex) }

func (c *CertIDRecord) decode(data []byte) bool {
	if c.Digests = nil; decodeLogIndex(data, &c.LogIndex) {
		return true
	}
	r := cborReader{rest: data}
	r.expect(majorMap | 2)
	r.expect(1)
	c.LogIndex = r.uint()
	r.expect(2)
	c.Digests = r.bytes()
	return r.done() && len(c.Digests) > 0
}

func (p *PublicationRecord) decode(data []byte) bool {
	r := cborReader{rest: data}
	r.expect(majorArray | 10)
	p.LogIndex = r.uint()
	for _, to := range [][]byte{p.Key[:], p.Owner[:], p.Device[:], p.TBS[:], p.DER[:], p.Endorser[:]} {
		r.fixed(to)
	}
	p.Published, p.NotAfter = Millis(r.uint()), Millis(r.uint())
	p.Batch = r.bytes()
	return r.done()
}

func (t *Tx) decode(data []byte) bool {
	r := cborReader{rest: data}
	pairs := r.head(majorMap)
	r.expect(1)
	t.Version = r.uint()
	r.expect(2)
	r.fixed(t.Channel[:])
	r.expect(3)
	t.Expires = Millis(r.uint())
	r.expect(4)
	mode := r.uint()
	t.Mode = Mode(mode)
	r.expect(5)
	t.Signers = r.hashes()
	r.expect(6)
	r.fixed(t.Nonce[:])
	r.expect(7)
	t.Bodies = r.hashes()
	fields := uint64(7)
	optional := func(key byte) (value uint64) {
		if len(r.rest) > 0 && r.rest[0] == key {
			r.expect(key)
			value, fields = r.uint(), fields+1
			r.bad = r.bad || value == 0
		}
		return value
	}
	t.Work = optional(8)
	t.Weight = optional(9)
	return r.done() && mode == uint64(t.Mode) && pairs == fields
}

func (h *Header) decode(data []byte) bool {
	r := cborReader{rest: data}
	r.expect(majorMap | 9)
	r.expect(1)
	h.Version = r.uint()
	r.expect(2)
	r.fixed(h.Channel[:])
	r.expect(3)
	h.Log = r.uint()
	r.expect(4)
	h.Height = r.uint()
	r.expect(5)
	h.View = r.uint()
	r.expect(6)
	r.fixed(h.Previous[:])
	r.expect(7)
	r.fixed(h.Payload[:])
	r.expect(8)
	h.Time = Millis(r.uint())
	r.expect(9)
	r.fixed(h.Proposer[:])
	return r.done()
}

func (e *envelope) decode(data []byte) bool {
	r := cborReader{rest: data}
	r.expect(majorArray | 4)
	e.Protected = r.bytes()
	r.expect(majorMap)
	e.Payload = r.bytes()
	e.Signatures = make([]coseSignature, r.arrayLen())
	for i := range e.Signatures {
		s := &e.Signatures[i]
		r.expect(majorArray | 3)
		s.Protected = r.bytes()
		r.expect(majorMap)
		s.Signature = r.bytes()
	}
	return r.done()
}

func (w *submissionWire) read(r *cborReader) {
	r.expect(majorArray | 3)
	w.Version = r.uint()
	w.Envelope = r.bytes()
	w.Bodies = make([][]byte, r.arrayLen())
	for i := range w.Bodies {
		w.Bodies[i] = r.bytes()
	}
}

func (w *submissionWire) decode(data []byte) bool {
	r := cborReader{rest: data}
	w.read(&r)
	return r.done()
}

func (w *blockWire) read(r *cborReader) {
	w.Version = r.uint()
	r.expect(majorArray | 2)
	w.Header.Header, w.Header.Signature = r.bytes(), r.bytes()
	w.Txs = make([]submissionWire, r.arrayLen())
	for i := range w.Txs {
		w.Txs[i].read(r)
	}
}

func (w *blockWire) decode(data []byte) bool {
	r := cborReader{rest: data}
	r.expect(majorArray | 3)
	w.read(&r)
	return r.done()
}
