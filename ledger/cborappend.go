package ledger

// This file has hand-written CBOR encoders for the values that every member encodes for every certificate. They are
// about ten times faster than the general codec. TestFastEncodingMatchesCodec checks that both produce the same
// bytes. The matching decoders are in cborread.go.

// Major types of CBOR (RFC 8949 section 3.1).
const (
	majorUint   byte = 0 << 5
	majorBytes  byte = 2 << 5
	majorText   byte = 3 << 5
	majorArray  byte = 4 << 5
	majorMap    byte = 5 << 5
	simpleTrue  byte = 7<<5 | 21 // the complete encoding of true
	simpleFalse byte = 7<<5 | 20
)

// appendHead appends a CBOR head in its shortest form (RFC 8949 section 4.2.1).
func appendHead(b []byte, major byte, n uint64) []byte {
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
	return append(b, major|27, byte(n>>56), byte(n>>48), byte(n>>40), byte(n>>32), byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
}

func appendUint(b []byte, n uint64) []byte { return appendHead(b, majorUint, n) }

func appendBytes(b, p []byte) []byte { return append(appendHead(b, majorBytes, uint64(len(p))), p...) }

// appendLogIndex appends the map {1: index}.
func appendLogIndex(b []byte, index uint64) []byte {
	return appendUint(append(b, majorMap|1, 1), index)
}

// Encode returns the encoded record.
func (r DeviceRecord) Encode() []byte { return appendLogIndex(nil, r.LogIndex) }

// Encode returns the encoded record.
func (c CertIDRecord) Encode() []byte {
	if len(c.Digests) == 0 {
		return appendLogIndex(nil, c.LogIndex)
	}
	b := append(make([]byte, 0, 16+len(c.Digests)), majorMap|2, 1)
	return appendBytes(append(appendUint(b, c.LogIndex), 2), c.Digests)
}

// Encode returns the encoded record.
func (p *PublicationRecord) Encode() []byte {
	b := make([]byte, 0, 256)
	b = appendUint(append(b, majorArray|10), p.LogIndex)
	b = appendBytes(b, p.Key[:])
	b = appendBytes(b, p.Owner[:])
	b = appendBytes(b, p.Device[:])
	b = appendBytes(b, p.TBS[:])
	b = appendBytes(b, p.DER[:])
	b = appendBytes(b, p.Endorser[:])
	b = appendUint(b, uint64(p.Published))
	b = appendUint(b, uint64(p.NotAfter))
	return appendBytes(b, p.Batch)
}

// append appends the submission's encoding.
func (w *submissionWire) append(b []byte) []byte {
	b = appendUint(append(b, majorArray|3), w.Version)
	b = appendHead(appendBytes(b, w.Envelope), majorArray, uint64(len(w.Bodies)))
	for _, body := range w.Bodies {
		b = appendBytes(b, body)
	}
	return b
}

// size returns the length of the submission's encoding.
func (w *submissionWire) size() int {
	n := 2 + bstrSize(len(w.Envelope)) + headSize(len(w.Bodies))
	for _, b := range w.Bodies {
		n += bstrSize(len(b))
	}
	return n
}

// append appends the block's encoding.
func (w *blockWire) append(b []byte) []byte {
	b = appendUint(append(b, majorArray|3), w.Version)
	b = appendBytes(append(b, majorArray|2), w.Header.Header)
	b = appendHead(appendBytes(b, w.Header.Signature), majorArray, uint64(len(w.Txs)))
	for i := range w.Txs {
		b = w.Txs[i].append(b)
	}
	return b
}

// size returns the length of the block's encoding.
func (w *blockWire) size() int {
	n := 3 + bstrSize(len(w.Header.Header)) + bstrSize(len(w.Header.Signature)) + headSize(len(w.Txs))
	for i := range w.Txs {
		n += w.Txs[i].size()
	}
	return n
}

// append appends the record's encoding.
func (w *keyWire) append(b []byte) []byte {
	// The fields must come in the order of their CBOR keys, and be omitted exactly when the general codec omits them.
	start, pairs := len(b), byte(1)
	b = append(b, majorMap)
	pair := func(key byte) { pairs, b = pairs+1, append(b, key) }
	if !w.HolderID.IsZero() {
		pair(1)
		b = appendBytes(b, w.HolderID[:])
	}
	if w.Blocklisted {
		pair(2)
		b = append(b, simpleTrue)
	}
	b = appendHead(append(b, 3), majorArray, uint64(len(w.Certificates)))
	for _, s := range w.Certificates {
		b = s.EntryStatus.append(appendUint(append(b, majorArray|6), s.LogIndex))
	}
	if w.Lifecycle != 0 {
		pair(4)
		b = appendUint(b, w.Lifecycle)
	}
	if w.Activation != nil {
		pair(5)
		b = appendBytes(appendUint(append(b, majorArray|8), w.Activation.LogIndex), w.Activation.By[:])
		if b = append(w.Activation.EntryStatus.append(b), simpleTrue); !w.Activation.Independent {
			b[len(b)-1] = simpleFalse
		}
	}
	if w.Retired {
		pair(6)
		b = append(b, simpleTrue)
	}
	if w.Successor != nil {
		pair(7)
		b = appendBytes(b, w.Successor[:])
	}
	if len(w.Denied) > 0 {
		pair(8)
		b = appendHead(b, majorArray, uint64(len(w.Denied)))
		for _, d := range w.Denied {
			b = appendBytes(b, d[:])
		}
	}
	if len(w.Issued) > 0 {
		pair(9)
		b = appendHead(b, majorArray, uint64(len(w.Issued)))
		for _, index := range w.Issued {
			b = appendUint(b, index)
		}
	}
	if w.KeyID != nil {
		pair(10)
		b = appendBytes(b, w.KeyID[:])
	}
	if w.Foreign != "" {
		pair(12)
		b = append(b, Encode(w.Foreign)...)
	}
	b[start] |= pairs
	return b
}

// append appends the fields without an array head.
func (s *EntryStatus) append(b []byte) []byte {
	b = appendUint(b, uint64(s.Status))
	b = appendUint(b, s.Cause)
	b = appendUint(b, uint64(s.Since))
	b = appendUint(b, s.Reason)
	return appendUint(b, uint64(s.Authority))
}

// append appends the encoding of l without the enclosing entryWire.
func (l *OpEntry) append(b []byte) []byte {
	b = appendUint(append(b, majorMap|4, 1), l.Tx)
	b = appendUint(append(b, 2), l.Position)
	b = appendBytes(append(b, 3), l.Body)
	return l.Effects.append(append(b, 4))
}

// append appends the encoding of e. It omits empty optional fields.
func (e *Effects) append(b []byte) []byte {
	// The fields must come in the order of their CBOR keys. The map's header is completed last, when pairs is known.
	start, pairs := len(b), byte(0)
	b = append(b, majorMap)
	bytes := func(key byte, p []byte) {
		pairs++
		b = appendBytes(append(b, key), p)
	}
	number := func(key byte, n uint64, keep bool) {
		if n != 0 || keep {
			pairs++
			b = appendUint(append(b, key), n)
		}
	}
	if e.Owner != nil {
		bytes(1, e.Owner[:])
	}
	number(2, e.Evidence, false)
	if e.Protection != nil {
		number(3, *e.Protection, true)
	}
	number(4, e.Possession, false)
	if len(e.Runs) > 0 {
		pairs++
		b = appendHead(append(b, 5), majorArray, uint64(len(e.Runs)))
		for _, r := range e.Runs {
			b = appendUint(append(b, majorArray|3), r.First)
			b = appendUint(b, r.Count)
			b = appendUint(b, uint64(r.Status))
		}
	}
	if e.Endorser != nil {
		bytes(6, e.Endorser[:])
	}
	if len(e.Namespaces) > 0 {
		pairs++
		b = appendHead(append(b, 7), majorArray, uint64(len(e.Namespaces)))
		for _, n := range e.Namespaces {
			b = appendBytes(b, n[:])
		}
	}
	number(8, e.Profile, false)
	if e.Device != nil {
		bytes(9, e.Device[:])
	}
	number(10, uint64(e.Time), true)
	if e.Batch != nil {
		bytes(11, e.Batch[:])
	}
	if e.HolderID != nil {
		bytes(12, e.HolderID[:])
	}
	number(13, e.ProtocolVersion, true)
	number(14, uint64(e.Authority), false)
	if len(e.Members) > 0 {
		pairs++
		b = appendHead(append(b, 15), majorArray, uint64(len(e.Members)))
		for _, m := range e.Members {
			b = appendUint(b, m)
		}
	}
	number(16, uint64(e.Decision), false)
	if len(e.BulkRevocations) > 0 {
		pairs++
		b = append(append(b, 20), Encode(e.BulkRevocations)...) // rare, so the general codec is fast enough
	}
	if e.Suspension {
		pairs++
		b = append(b, 21, simpleTrue)
	}
	if e.Call != nil {
		pairs++
		b = append(append(b, 22), Encode(e.Call)...)
	}
	if e.ServiceKey != nil {
		pairs++
		b = appendBytes(appendUint(b, 26), e.ServiceKey[:])
	}
	if e.Unproven {
		pairs++
		b = append(appendUint(b, 27), simpleTrue)
	}
	if e.Serial != "" {
		pairs++
		b = append(appendHead(appendUint(b, 28), majorText, uint64(len(e.Serial))), e.Serial...)
	}
	if e.Foreign {
		pairs++
		b = append(appendUint(b, 29), simpleTrue)
	}
	b[start] |= pairs
	return b
}
