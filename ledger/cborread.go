package ledger

// What every member reads for every certificate, and for every OCSP answer, is read by hand: submissions, blocks,
// headers, and the records that find a publication. It is a tenth of what the codec takes, which copies every byte
// string, encodes the value again and compares. Here nothing but the one encoding is accepted to begin with, and byte
// strings are part of what they are read from: nobody changes it afterwards. TestDecodeByHand holds each to the codec.

// byHand is what Decode leaves to the value: false when data is not its one encoding.
type byHand interface{ decode(data []byte) bool }

// cutHead takes a head of a major type with its shortest argument from the front; false when there is none.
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

// reading is what is left of an encoding. What it gives after a mistake is zero, and bad stays.
type reading struct {
	rest []byte
	bad  bool
}

// whole reports whether all was read, without a mistake.
func (r *reading) whole() bool { return !r.bad && len(r.rest) == 0 }

func (r *reading) head(major byte) uint64 {
	n, rest, ok := cutHead(r.rest, major)
	if r.bad = r.bad || !ok; r.bad {
		return 0
	}
	r.rest = rest
	return n
}

func (r *reading) uint() uint64 { return r.head(majorUint) }

// bytes is a byte string, without copying it.
func (r *reading) bytes() []byte {
	n := r.head(majorBytes)
	if r.bad = r.bad || n > uint64(len(r.rest)); r.bad {
		return nil
	}
	p := r.rest[:n:n]
	r.rest = r.rest[n:]
	return p
}

// fixed reads a byte string of one length.
func (r *reading) fixed(to []byte) {
	b := r.bytes()
	r.bad = r.bad || len(b) != len(to)
	copy(to, b)
}

// is takes a byte that must come next: a head with its argument, or the key of a pair.
func (r *reading) is(b byte) {
	if r.bad = r.bad || len(r.rest) == 0 || r.rest[0] != b; !r.bad {
		r.rest = r.rest[1:]
	}
}

// many is the number of an array's elements: as many as the codec takes, and as there may be in what is left.
func (r *reading) many() int {
	n := r.head(majorArray)
	if r.bad = r.bad || n > MaxOperations+1 || n > uint64(len(r.rest)); r.bad {
		return 0
	}
	return int(n)
}

func (r *reading) hashes() []Hash {
	out := make([]Hash, r.many())
	for i := range out {
		r.fixed(out[i][:])
	}
	return out
}

func decodeLeaf(data []byte, leaf *uint64) bool {
	r := reading{rest: data}
	r.is(majorMap | 1)
	r.is(1)
	*leaf = r.uint()
	return r.whole()
}

func (r *DeviceRecord) decode(data []byte) bool { return decodeLeaf(data, &r.Leaf) }

func (r *CertIDRecord) decode(data []byte) bool { return decodeLeaf(data, &r.Leaf) }

func (p *PublicationRecord) decode(data []byte) bool {
	r := reading{rest: data}
	r.is(majorArray | 11)
	p.Leaf = r.uint()
	for _, to := range [][]byte{p.Key[:], p.Owner[:], p.Device[:], p.TBS[:], p.DER[:], p.Voucher[:]} {
		r.fixed(to)
	}
	p.Published = Millis(r.uint())
	p.Issuer, p.KeyBits, p.Batch = r.bytes(), r.bytes(), r.bytes()
	return r.whole()
}

func (t *Tx) decode(data []byte) bool {
	r := reading{rest: data}
	pairs := r.head(majorMap)
	r.is(1)
	t.Version = r.uint()
	r.is(2)
	r.fixed(t.Channel[:])
	r.is(3)
	t.Expiry = Millis(r.uint())
	r.is(4)
	mode := r.uint()
	t.Mode = Mode(mode)
	r.is(5)
	t.Signers = r.hashes()
	r.is(6)
	r.fixed(t.Nonce[:])
	r.is(7)
	t.Bodies = r.hashes()
	if t.Work = 0; pairs == 8 {
		r.is(8)
		t.Work = r.uint()
	}
	return r.whole() && mode == uint64(t.Mode) && (pairs == 7 || t.Work != 0)
}

func (h *Header) decode(data []byte) bool {
	r := reading{rest: data}
	r.is(majorMap | 9)
	r.is(1)
	h.Version = r.uint()
	r.is(2)
	r.fixed(h.Channel[:])
	r.is(3)
	h.Log = r.uint()
	r.is(4)
	h.Height = r.uint()
	r.is(5)
	h.View = r.uint()
	r.is(6)
	r.fixed(h.Previous[:])
	r.is(7)
	r.fixed(h.Payload[:])
	r.is(8)
	h.Time = Millis(r.uint())
	r.is(9)
	r.fixed(h.Proposer[:])
	return r.whole()
}

func (e *envelope) decode(data []byte) bool {
	r := reading{rest: data}
	r.is(majorArray | 4)
	e.Protected = r.bytes()
	r.is(majorMap)
	e.Payload = r.bytes()
	e.Signatures = make([]coseSignature, r.many())
	for i := range e.Signatures {
		s := &e.Signatures[i]
		r.is(majorArray | 3)
		s.Protected = r.bytes()
		r.is(majorMap)
		s.Signature = r.bytes()
	}
	return r.whole()
}

func (w *submissionWire) read(r *reading) {
	r.is(majorArray | 3)
	w.Version = r.uint()
	w.Envelope = r.bytes()
	w.Bodies = make([][]byte, r.many())
	for i := range w.Bodies {
		w.Bodies[i] = r.bytes()
	}
}

func (w *submissionWire) decode(data []byte) bool {
	r := reading{rest: data}
	w.read(&r)
	return r.whole()
}

func (w *blockWire) read(r *reading) {
	w.Version = r.uint()
	r.is(majorArray | 2)
	w.Header.Header, w.Header.Signature = r.bytes(), r.bytes()
	w.Txs = make([]submissionWire, r.many())
	for i := range w.Txs {
		w.Txs[i].read(r)
	}
}

func (w *blockWire) decode(data []byte) bool {
	r := reading{rest: data}
	r.is(majorArray | 3)
	w.read(&r)
	return r.whole()
}
