package record

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/internal/fastcbor"
)

// This file has hand-written CBOR code for the records that a node writes for every certificate and reads for every
// OCSP response. The tests compare it with the general codec.

// appendLogIndex appends the map {1: index}.
func appendLogIndex(b []byte, index uint64) []byte {
	return fastcbor.AppendUint(append(b, fastcbor.Map|1, 1), index)
}

// Encode returns the encoded record.
func (r Device) Encode() []byte { return appendLogIndex(nil, r.LogIndex) }

// Encode returns the encoded record.
func (c CertID) Encode() []byte {
	if len(c.Digests) == 0 {
		return appendLogIndex(nil, c.LogIndex)
	}
	b := append(make([]byte, 0, 16+len(c.Digests)), fastcbor.Map|2, 1)
	return fastcbor.AppendBytes(append(fastcbor.AppendUint(b, c.LogIndex), 2), c.Digests)
}

// Encode returns the encoded record.
func (p *Publication) Encode() []byte {
	b := make([]byte, 0, 256)
	b = fastcbor.AppendUint(append(b, fastcbor.Array|10), p.LogIndex)
	b = fastcbor.AppendBytes(b, p.Key[:])
	b = fastcbor.AppendBytes(b, p.Owner[:])
	b = fastcbor.AppendBytes(b, p.Device[:])
	b = fastcbor.AppendBytes(b, p.TBS[:])
	b = fastcbor.AppendBytes(b, p.DER[:])
	b = fastcbor.AppendBytes(b, p.Endorser[:])
	b = fastcbor.AppendUint(b, uint64(p.Published))
	b = fastcbor.AppendUint(b, uint64(p.NotAfter))
	return fastcbor.AppendBytes(b, p.Batch)
}

// append appends the record's encoding.
func (w *keyWire) append(b []byte) []byte {
	// The fields must come in the order of their CBOR keys, and be omitted exactly when the general codec omits them.
	start := len(b)
	pairs := byte(1)
	b = append(b, fastcbor.Map)
	pair := func(key byte) {
		pairs++
		b = append(b, key)
	}
	if !w.HolderID.IsZero() {
		pair(1)
		b = fastcbor.AppendBytes(b, w.HolderID[:])
	}
	if w.Blocklisted {
		pair(2)
		b = append(b, fastcbor.True)
	}
	b = fastcbor.AppendHead(append(b, 3), fastcbor.Array, uint64(len(w.Certificates)))
	for _, s := range w.Certificates {
		b = s.EntryStatus.append(fastcbor.AppendUint(append(b, fastcbor.Array|6), s.LogIndex))
	}
	if w.Lifecycle != 0 {
		pair(4)
		b = fastcbor.AppendUint(b, w.Lifecycle)
	}
	if w.Activation != nil {
		pair(5)
		b = fastcbor.AppendBytes(fastcbor.AppendUint(append(b, fastcbor.Array|8), w.Activation.LogIndex),
			w.Activation.By[:])
		b = w.Activation.EntryStatus.append(b)
		if w.Activation.Independent {
			b = append(b, fastcbor.True)
		} else {
			b = append(b, fastcbor.False)
		}
	}
	if w.Retired {
		pair(6)
		b = append(b, fastcbor.True)
	}
	if w.Successor != nil {
		pair(7)
		b = fastcbor.AppendBytes(b, w.Successor[:])
	}
	if len(w.Denied) > 0 {
		pair(8)
		b = fastcbor.AppendHead(b, fastcbor.Array, uint64(len(w.Denied)))
		for _, d := range w.Denied {
			b = fastcbor.AppendBytes(b, d[:])
		}
	}
	if len(w.Issued) > 0 {
		pair(9)
		b = fastcbor.AppendHead(b, fastcbor.Array, uint64(len(w.Issued)))
		for _, index := range w.Issued {
			b = fastcbor.AppendUint(b, index)
		}
	}
	if w.KeyID != nil {
		pair(10)
		b = fastcbor.AppendBytes(b, w.KeyID[:])
	}
	if w.Foreign != "" {
		pair(12)
		b = append(b, ledger.Encode(w.Foreign)...)
	}
	if w.Unclaimed {
		pair(13)
		b = append(b, fastcbor.True)
	}
	if w.Overruled {
		pair(14)
		b = append(b, fastcbor.True)
	}
	if w.KeptStopped != 0 {
		pair(15)
		b = fastcbor.AppendUint(b, w.KeptStopped)
	}
	b[start] |= pairs
	return b
}

// append appends the fields without an array head.
func (s *EntryStatus) append(b []byte) []byte {
	b = fastcbor.AppendUint(b, uint64(s.Status))
	b = fastcbor.AppendUint(b, s.Cause)
	b = fastcbor.AppendUint(b, uint64(s.Since))
	b = fastcbor.AppendUint(b, s.Reason)
	return fastcbor.AppendUint(b, uint64(s.Authority))
}

func decodeLogIndex(data []byte, index *uint64) bool {
	r := fastcbor.Reader{Rest: data}
	r.Expect(fastcbor.Map | 1)
	r.Expect(1)
	*index = r.Uint()
	return r.Done()
}

// DecodeCanonical is the fast path of Decode. It reports whether data is the canonical encoding of a value.
func (r *Device) DecodeCanonical(data []byte) bool { return decodeLogIndex(data, &r.LogIndex) }

// DecodeCanonical is the fast path of Decode. It reports whether data is the canonical encoding of a value.
func (c *CertID) DecodeCanonical(data []byte) bool {
	c.Digests = nil
	if decodeLogIndex(data, &c.LogIndex) {
		return true
	}
	r := fastcbor.Reader{Rest: data}
	r.Expect(fastcbor.Map | 2)
	r.Expect(1)
	c.LogIndex = r.Uint()
	r.Expect(2)
	c.Digests = r.Bytes()
	return r.Done() && len(c.Digests) > 0
}

// DecodeCanonical is the fast path of Decode. It reports whether data is the canonical encoding of a value.
func (p *Publication) DecodeCanonical(data []byte) bool {
	r := fastcbor.Reader{Rest: data}
	r.Expect(fastcbor.Array | 10)
	p.LogIndex = r.Uint()
	for _, to := range [][]byte{p.Key[:], p.Owner[:], p.Device[:], p.TBS[:], p.DER[:], p.Endorser[:]} {
		r.Fixed(to)
	}
	p.Published = ledger.Millis(r.Uint())
	p.NotAfter = ledger.Millis(r.Uint())
	p.Batch = r.Bytes()
	return r.Done()
}

// decodeUsual is the fast path for the usual record, which has one certificate and nothing else. It
// reports whether data is the canonical encoding of such a record.
func (w *keyWire) decodeUsual(data []byte) bool {
	r := fastcbor.Reader{Rest: data}
	r.Expect(fastcbor.Map | 1)
	r.Expect(3)
	r.Expect(fastcbor.Array | 1)
	r.Expect(fastcbor.Array | 6)
	s := statusWire{LogIndex: r.Uint()}
	status := r.Uint()
	s.Status = ledger.Status(status)
	s.Cause = r.Uint()
	s.Since = ledger.Millis(r.Uint())
	s.Reason = r.Uint()
	authority := r.Uint()
	s.Authority = ledger.Authority(authority)
	if !r.Done() || status != uint64(s.Status) || authority != uint64(s.Authority) {
		return false
	}
	*w = keyWire{Certificates: []statusWire{s}}
	return true
}
