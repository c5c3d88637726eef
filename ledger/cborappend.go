package ledger

import "github.com/quorate-pki/quorate/ledger/internal/fastcbor"

// This file has hand-written CBOR encoders for the values that every member encodes for every certificate. They are
// about ten times faster than the general codec. TestFastEncodingMatchesCodec checks that both produce the same
// bytes. The matching decoders are in cborread.go.

// append appends the submission's encoding.
func (w *submissionWire) append(b []byte) []byte {
	b = fastcbor.AppendUint(append(b, fastcbor.Array|3), w.Version)
	b = fastcbor.AppendHead(fastcbor.AppendBytes(b, w.Envelope), fastcbor.Array, uint64(len(w.Bodies)))
	for _, body := range w.Bodies {
		b = fastcbor.AppendBytes(b, body)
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
	b = fastcbor.AppendUint(append(b, fastcbor.Array|4), w.Version)
	b = fastcbor.AppendBytes(append(b, fastcbor.Array|2), w.Header.Header)
	b = fastcbor.AppendHead(fastcbor.AppendBytes(b, w.Header.Signature), fastcbor.Array, uint64(len(w.Txs)))
	for i := range w.Txs {
		b = w.Txs[i].append(b)
	}
	return fastcbor.AppendBytes(b, w.Opening)
}

// size returns the length of the block's encoding.
func (w *blockWire) size() int {
	n := 3 + bstrSize(len(w.Header.Header)) + bstrSize(len(w.Header.Signature)) + headSize(len(w.Txs))
	for i := range w.Txs {
		n += w.Txs[i].size()
	}
	return n + bstrSize(len(w.Opening))
}

// append appends the encoding of l without the enclosing entryWire.
func (l *OpEntry) append(b []byte) []byte {
	b = fastcbor.AppendUint(append(b, fastcbor.Map|4, 1), l.Tx)
	b = fastcbor.AppendUint(append(b, 2), l.Position)
	b = fastcbor.AppendBytes(append(b, 3), l.Body)
	return l.Effects.append(append(b, 4))
}

// append appends the encoding of e. It omits empty optional fields.
func (e *Effects) append(b []byte) []byte {
	// The fields must come in the order of their CBOR keys. The map's header is completed last, when pairs is known.
	start := len(b)
	pairs := byte(0)
	b = append(b, fastcbor.Map)
	bytes := func(key byte, p []byte) {
		pairs++
		b = fastcbor.AppendBytes(append(b, key), p)
	}
	number := func(key byte, n uint64, keep bool) {
		if n != 0 || keep {
			pairs++
			b = fastcbor.AppendUint(append(b, key), n)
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
		b = fastcbor.AppendHead(append(b, 5), fastcbor.Array, uint64(len(e.Runs)))
		for _, r := range e.Runs {
			b = fastcbor.AppendUint(append(b, fastcbor.Array|3), r.First)
			b = fastcbor.AppendUint(b, r.Count)
			b = fastcbor.AppendUint(b, uint64(r.Status))
		}
	}
	if e.Endorser != nil {
		bytes(6, e.Endorser[:])
	}
	if len(e.Namespaces) > 0 {
		pairs++
		b = fastcbor.AppendHead(append(b, 7), fastcbor.Array, uint64(len(e.Namespaces)))
		for _, n := range e.Namespaces {
			b = fastcbor.AppendBytes(b, n[:])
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
		b = fastcbor.AppendHead(append(b, 15), fastcbor.Array, uint64(len(e.Members)))
		for _, m := range e.Members {
			b = fastcbor.AppendUint(b, m)
		}
	}
	number(16, uint64(e.Decision), false)
	if len(e.BulkRevocations) > 0 {
		pairs++
		b = append(append(b, 20), Encode(e.BulkRevocations)...) // rare, so the general codec is fast enough
	}
	if e.Call != nil {
		pairs++
		b = append(append(b, 22), Encode(e.Call)...)
	}
	if e.ServiceKey != nil {
		pairs++
		b = fastcbor.AppendBytes(fastcbor.AppendUint(b, 26), e.ServiceKey[:])
	}
	if e.Unproven {
		pairs++
		b = append(fastcbor.AppendUint(b, 27), fastcbor.True)
	}
	if e.Serial != "" {
		pairs++
		b = append(fastcbor.AppendHead(fastcbor.AppendUint(b, 28), fastcbor.Text, uint64(len(e.Serial))), e.Serial...)
	}
	if e.Foreign {
		pairs++
		b = append(fastcbor.AppendUint(b, 29), fastcbor.True)
	}
	if len(e.PrivateNames) > 0 {
		pairs++
		b = fastcbor.AppendHead(fastcbor.AppendUint(b, 30), fastcbor.Array, uint64(len(e.PrivateNames)))
		for _, name := range e.PrivateNames {
			b = append(fastcbor.AppendHead(b, fastcbor.Text, uint64(len(name))), name...)
		}
	}
	if e.ChallengeOnly {
		pairs++
		b = append(fastcbor.AppendUint(b, 31), fastcbor.True)
	}
	if e.Advance != nil {
		pairs++
		b = append(fastcbor.AppendUint(b, 32), Encode(e.Advance)...)
	}
	if e.Overruled {
		pairs++
		b = append(fastcbor.AppendUint(b, 33), fastcbor.True)
	}
	if e.Unfinished {
		pairs++
		b = append(fastcbor.AppendUint(b, 34), fastcbor.True)
	}
	if pairs >= 24 { // The header would need a second byte. No operation has that many effects.
		return append(b[:start], Encode(e)...)
	}
	b[start] |= pairs
	return b
}
