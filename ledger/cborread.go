package ledger

import "github.com/quorate-pki/quorate/ledger/internal/fastcbor"

// This file has hand-written CBOR decoders for the values that are read for every certificate: submissions, blocks and
// headers. They are about ten times faster than the general codec, which copies every byte string and re-encodes the
// value to compare it.
//
// These decoders accept only the canonical encoding. Decoded byte strings share memory with the input, which must not
// be modified afterwards. TestFastDecodingMatchesCodec checks the decoders against the general codec.

// byHand is implemented by types that have a hand-written decoder, which Decode then uses. The method returns
// false if data is not a canonical encoding of the type.
type byHand interface{ DecodeCanonical(data []byte) bool }

func readHashes(r *fastcbor.Reader) []Hash {
	out := make([]Hash, r.ArrayLen(maxArray))
	for i := range out {
		r.Fixed(out[i][:])
	}
	return out
}

// DecodeCanonical is the fast path of Decode. It reports whether data is the canonical encoding of a value.
func (t *Tx) DecodeCanonical(data []byte) bool {
	r := fastcbor.Reader{Rest: data}
	pairs := r.Head(fastcbor.Map)
	r.Expect(1)
	t.Version = r.Uint()
	r.Expect(2)
	r.Fixed(t.Channel[:])
	r.Expect(3)
	t.Expires = Millis(r.Uint())
	r.Expect(4)
	mode := r.Uint()
	t.Mode = Mode(mode)
	r.Expect(5)
	t.Signers = readHashes(&r)
	r.Expect(6)
	r.Fixed(t.Nonce[:])
	r.Expect(7)
	t.Bodies = readHashes(&r)
	fields := uint64(7)
	optional := func(key byte) (value uint64) {
		if len(r.Rest) > 0 && r.Rest[0] == key {
			r.Expect(key)
			value = r.Uint()
			fields++
			r.Bad = r.Bad || value == 0
		}
		return value
	}
	t.Work = optional(8)
	t.Weight = optional(9)
	t.Before = optional(10)
	return r.Done() && mode == uint64(t.Mode) && pairs == fields
}

// DecodeCanonical is the fast path of Decode. It reports whether data is the canonical encoding of a value.
func (h *Header) DecodeCanonical(data []byte) bool {
	r := fastcbor.Reader{Rest: data}
	r.Expect(fastcbor.Map | 9)
	r.Expect(1)
	h.Version = r.Uint()
	r.Expect(2)
	r.Fixed(h.Channel[:])
	r.Expect(3)
	h.Log = r.Uint()
	r.Expect(4)
	h.Height = r.Uint()
	r.Expect(5)
	h.View = r.Uint()
	r.Expect(6)
	r.Fixed(h.Previous[:])
	r.Expect(7)
	r.Fixed(h.Payload[:])
	r.Expect(8)
	h.Time = Millis(r.Uint())
	r.Expect(9)
	r.Fixed(h.Proposer[:])
	return r.Done()
}

func (e *envelope) DecodeCanonical(data []byte) bool {
	r := fastcbor.Reader{Rest: data}
	r.Expect(fastcbor.Array | 4)
	e.Protected = r.Bytes()
	r.Expect(fastcbor.Map)
	e.Payload = r.Bytes()
	e.Signatures = make([]coseSignature, r.ArrayLen(maxArray))
	for i := range e.Signatures {
		s := &e.Signatures[i]
		r.Expect(fastcbor.Array | 3)
		s.Protected = r.Bytes()
		r.Expect(fastcbor.Map)
		s.Signature = r.Bytes()
	}
	return r.Done()
}

func (w *submissionWire) read(r *fastcbor.Reader) {
	r.Expect(fastcbor.Array | 3)
	w.Version = r.Uint()
	w.Envelope = r.Bytes()
	w.Bodies = make([][]byte, r.ArrayLen(maxArray))
	for i := range w.Bodies {
		w.Bodies[i] = r.Bytes()
	}
}

func (w *submissionWire) DecodeCanonical(data []byte) bool {
	r := fastcbor.Reader{Rest: data}
	w.read(&r)
	return r.Done()
}

func (w *blockWire) read(r *fastcbor.Reader) {
	w.Version = r.Uint()
	r.Expect(fastcbor.Array | 2)
	w.Header.Header = r.Bytes()
	w.Header.Signature = r.Bytes()
	w.Txs = make([]submissionWire, r.ArrayLen(maxArray))
	for i := range w.Txs {
		w.Txs[i].read(r)
	}
	w.Opening = r.Bytes()
}

func (w *blockWire) DecodeCanonical(data []byte) bool {
	r := fastcbor.Reader{Rest: data}
	r.Expect(fastcbor.Array | 4)
	w.read(&r)
	return r.Done()
}
