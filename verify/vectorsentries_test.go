package verify_test

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// encoded returns malformed encodings of a CBOR map with small keys.
func encoded(m map[uint64]any) map[string][]byte {
	raw := ledger.Encode(m)
	more := maps.Clone(m)
	more[99] = uint64(0)
	keys := slices.Sorted(maps.Keys(m))
	first := ledger.Encode(keys[0])
	var rest []byte
	for _, k := range keys[1:] {
		rest = slices.Concat(rest, ledger.Encode(k), ledger.Encode(m[k]))
	}
	one := ledger.Encode(m[keys[0]])
	n := byte(len(keys))
	swapped := slices.Concat([]byte{0xa0 | n}, rest, first, one)
	fewer := maps.Clone(m)
	delete(fewer, keys[len(keys)-1])
	return map[string][]byte{
		"a trailing byte":       append(slices.Clone(raw), 0),
		"truncated":             raw[:len(raw)-1],
		"an extra key":          ledger.Encode(more),
		"a key missing":         ledger.Encode(fewer),
		"keys out of order":     swapped,
		"a key twice":           slices.Concat([]byte{0xa0 | (n + 1)}, first, one, first, one, rest),
		"a long key":            slices.Concat([]byte{0xa0 | n, 0x18}, first, one, rest),
		"an indefinite map":     slices.Concat([]byte{0xbf}, raw[1:], []byte{0xff}),
		"a long map":            slices.Concat([]byte{0xb8, n}, raw[1:]),
		"a tag":                 slices.Concat([]byte{0xc1}, raw),
		"null":                  {0xf6},
		"a number":              {0x00},
		"an array":              {0x80},
		"a text":                {0x60},
		"a float":               {0xf9, 0, 0},
		"false":                 {0xf4},
		"bytes inside bytes":    ledger.Encode(raw),
		"reserved length":       {0xbc},
		"a length of 64 bits":   {0x9b, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
		"a number for a key":    slices.Concat([]byte{0xa1}, []byte{0x41, 1}, one),
		"a list of the values":  ledger.Encode(slices.Collect(maps.Values(m))),
		"deeply nested":         bytes.Repeat([]byte{0x81}, 20000),
		"an array for a key":    slices.Concat([]byte{0xa1, 0x80}, one),
		"a negative number":     {0x20},
		"an indefinite string":  {0x5f, 0x41, 0, 0xff},
		"the first value null":  slices.Concat([]byte{0xa0 | n}, first, []byte{0xf6}, rest),
		"the first value false": slices.Concat([]byte{0xa0 | n}, first, []byte{0xf4}, rest),
	}
}

func hashes(n int) [][]byte { return slices.Repeat([][]byte{make([]byte, 32)}, n) }

// extras adds vectors with malformed extra data.
func (s *suite) extras() {
	const bad = "bad-extra"
	w := s.four
	d := w.receiptOf(w.indexOf["ACME-A"], w.size(), w.certs["ACME-A"])
	r := func() map[uint64]any { return map[uint64]any{1: uint64(1), 2: d.receipt.Before, 3: d.receipt.After} }
	set := func(m map[uint64]any, k uint64, v any) map[uint64]any { m[k] = v; return m }
	for name, raw := range encoded(r()) {
		s.receipt("receipt extra: "+name, bad, func(d *draft) { d.extra = raw })
	}
	for name, m := range map[string]map[uint64]any{
		"version 0":         set(r(), 1, uint64(0)),
		"version 2":         set(r(), 1, uint64(2)),
		"a salt":            set(r(), 5, make([]byte, 16)),
		"an empty salt":     set(r(), 5, []byte{}),
		"no member sets":    set(r(), 4, [][]byte{}),
		"member sets null":  set(r(), 4, nil),
		"1,026 member sets": set(r(), 4, slices.Repeat([][]byte{{}}, 1026)),
		"text for bytes":    set(r(), 3, string(d.receipt.After[:0])),
		"array for bytes":   set(r(), 3, []uint64{1, 2}),
		"number for bytes":  set(r(), 2, uint64(3)),
	} {
		s.receipt("receipt extra: "+name, bad, func(d *draft) { d.extra = ledger.Encode(m) })
	}
	s.receipt("receipt extra: 1,025 member sets", "good", func(d *draft) {
		d.extra = ledger.Encode(set(r(), 4, slices.Repeat([][]byte{{}}, 1025)))
	})
	s.receipt("receipt extra: none", bad, func(d *draft) { d.receipt = nil })
	s.receipt("receipt extra: a longer head", bad, func(d *draft) {
		raw := ledger.Encode(d.receipt)
		d.extra = slices.Concat(raw[:3], []byte{0x59, 0, raw[4]}, raw[5:]) // 0x58 n is the head of key 2
	})
	g := w.statusOf(w.indexOf["ACME-A"], w.size(), 0).status
	path := func(in []tlog.Hash) (out [][]byte) {
		out = [][]byte{}
		for _, h := range in {
			out = append(out, h[:])
		}
		return out
	}
	x := func() map[uint64]any {
		return map[uint64]any{1: uint64(1), 2: g.Epoch, 3: g.Number, 4: g.Chunk, 5: path(g.Path)}
	}
	for name, raw := range encoded(x()) {
		s.status("status extra: "+name, bad, func(d *draft) { d.extra = raw })
	}
	c := w.cause(w.indexOf["change/3/ACME-R"], w.size())
	for name, m := range map[string]map[uint64]any{
		"version 0":               set(x(), 1, uint64(0)),
		"version 2":               set(x(), 1, uint64(2)),
		"a hash of 31 bytes":      set(x(), 5, [][]byte{make([]byte, 31)}),
		"a hash of 33 bytes":      set(x(), 5, [][]byte{make([]byte, 33)}),
		"path null":               set(x(), 5, nil),
		"path of 1,026 hashes":    set(x(), 5, hashes(1026)),
		"chunk number negative":   set(x(), 3, int64(-1)),
		"chunk null":              set(x(), 4, nil),
		"cause null":              set(x(), 6, nil),
		"cause empty":             set(x(), 6, []any{}),
		"cause of two":            set(x(), 6, []any{c.Index, c.Entry}),
		"cause of four":           set(x(), 6, []any{c.Index, c.Entry, path(c.Path), uint64(0)}),
		"cause with a short hash": set(x(), 6, []any{c.Index, c.Entry, [][]byte{make([]byte, 31)}}),
		"cause a map":             set(x(), 6, map[uint64]any{0: c.Index, 1: c.Entry, 2: path(c.Path)}),
		"cause path null":         set(x(), 6, []any{c.Index, c.Entry, nil}),
		"cause entry null":        set(x(), 6, []any{c.Index, nil, path(c.Path)}),
		"a reserved key":          set(x(), 7, []byte{}),
	} {
		s.status("status extra: "+name, bad, func(d *draft) { d.extra = ledger.Encode(m) })
	}
	s.status("status extra: none", bad, func(d *draft) { d.status = nil })
	s.status("status extra: path of 1,025 hashes", "chunk-not-in-root", func(d *draft) {
		d.status.Path = make([]tlog.Hash, 1025)
	})
}

// effects returns the effects of a publication in the history, as a map.
func (s *suite) effects() map[uint64]any {
	entry, err := ledger.ParseEntry(s.four.entries[s.four.indexOf["ACME-A"]])
	if err != nil {
		panic(err)
	}
	e := entry.Op.Effects
	return map[uint64]any{
		1:  e.Owner[:],
		2:  e.Evidence,
		3:  *e.Protection,
		4:  e.Possession,
		5:  []any{[]uint64{e.Runs[0].First, 1, 1}},
		6:  e.Endorser[:],
		7:  [][]byte{e.Namespaces[0][:]},
		8:  e.Profile,
		9:  e.Device[:],
		10: uint64(e.Time),
		13: e.ProtocolVersion,
	}
}

func opEntry(body []byte, effects any) []byte {
	return ledger.Encode([]any{uint64(1), uint64(2), map[uint64]any{1: uint64(7), 2: uint64(0), 3: body, 4: effects}})
}

// entries adds vectors whose entry contains the certificate but does not publish it.
func (s *suite) entries() {
	const bad = "not-a-publication"
	der := s.vectors[0].Cert
	fx := s.effects
	set := func(m map[uint64]any, k uint64, v any) map[uint64]any {
		if v == nil {
			delete(m, k)
		} else {
			m[k] = v
		}
		return m
	}
	body := ledgertest.Publish(der)
	target := make([]byte, 32)
	change := func(m map[uint64]any) []byte {
		all := map[uint64]any{1: uint64(1), 2: uint64(2), 3: target, 5: uint64(4), 8: der}
		maps.Copy(all, m)
		return ledger.Encode([]any{uint64(2), all})
	}
	s.entry("entry: the same publication again", "good", opEntry(body, fx()))
	s.entry("entry: with a batch and a holder", "good",
		opEntry(body, set(set(fx(), 11, make([]byte, 20)), 12, make([]byte, 16))))
	s.entry("entry: effects of zero bytes", "good",
		opEntry(body, set(set(set(fx(), 1, make([]byte, 16)), 6, target), 9, target)))
	s.entry("entry: effects of 1,000 runs", "good",
		opEntry(body, set(fx(), 5, slices.Repeat([]any{[]uint64{0, 0, 0}}, 1000))))
	s.entry("entry: effects with few keys", "good", opEntry(body, map[uint64]any{10: uint64(0), 13: uint64(0)}))
	s.entry("entry: large numbers", "good", opEntry(body, set(fx(), 8, uint64(math.MaxUint64))))
	s.entry("entry: a time after every epoch", "index-not-covered",
		opEntry(body, set(fx(), 10, uint64(math.MaxUint64))))
	s.entry("entry: an unknown profile", "good",
		opEntry(ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: math.MaxUint64, Certificate: der}), fx()))

	s.entry("entry: a transaction posing as a publication", bad,
		(&ledger.TxEntry{Envelope: body, Codes: []reason.Code{0}}).Encode())
	s.entry("entry: a transaction entry that is a publication's op entry inside", bad,
		(&ledger.TxEntry{Envelope: opEntry(body, fx()), Codes: []reason.Code{0}}).Encode())
	s.entry("entry: kind 1 with an op entry", bad, ledger.Encode([]any{
		uint64(1),
		uint64(1),
		map[uint64]any{1: uint64(7), 2: uint64(0), 3: body, 4: fx()},
	}))
	s.entry("entry: an epoch posing as a publication", bad, (&ledger.Epoch{
		Header:   ledger.SignedHeader{Header: body, Signature: []byte{}},
		Unlogged: []ledger.Unlogged{},
	}).Encode())
	s.entry("entry: a status change posing as a publication", bad, opEntry(change(nil), fx()))
	s.entry("entry: a line key posing as a publication", bad,
		opEntry(ledger.EncodeBody(ledger.OpLineKey, ledger.LineKey{SPKI: der, Possession: der,
			Namespaces: []ledger.OrgID{}, Profiles: []uint64{}}), fx()))
	s.entry("entry: an organisation posing as a publication", bad,
		opEntry(ledger.EncodeBody(ledger.OpOrganisation, ledger.Organisation{
			AdminKeys: [][]byte{der}, Profiles: []uint64{},
		}), fx()))
	s.entry("entry: a consortium posing as a publication", bad,
		opEntry(ledger.EncodeBody(ledger.OpConsortium, ledger.Consortium{MemberSet: der}), fx()))
	s.entry("entry: an unknown operation", bad,
		opEntry(ledger.Encode([]any{uint64(8), map[uint64]any{1: uint64(1), 2: der}}), fx()))
	s.rekeys(der, fx())
	s.entry("entry: the certificate alone", bad, der)
	s.entry("entry: the body alone", bad, body)
	s.entry("entry: certificate and commitment", bad,
		opEntry(ledger.Encode([]any{uint64(1), map[uint64]any{1: uint64(1), 2: der, 3: target}}), fx()))
	for name, raw := range encoded(map[uint64]any{1: uint64(1), 2: der}) {
		if bytes.Contains(raw, der) {
			s.entry("entry, publication: "+name, bad, opEntry(slices.Concat([]byte{0x82, 1}, raw), fx()))
		}
	}
	s.entry("entry: body with a trailing byte", bad, opEntry(append(slices.Clone(body), 0), fx()))
	s.entry("entry: body of three", bad,
		opEntry(ledger.Encode([]any{uint64(1), map[uint64]any{1: uint64(1), 2: der}, uint64(0)}), fx()))

	s.entry("entry: a certificate within another", "wrong-certificate",
		opEntry(ledgertest.Publish(slices.Concat([]byte{0}, der, []byte{0})), fx()))
	s.entry("entry: a certificate at the end of another", "wrong-certificate",
		opEntry(ledgertest.Publish(slices.Concat([]byte{0}, der)), fx()))
	// the head has 9 bytes
	filled := func(n int) []byte { return ledgertest.Publish(slices.Concat(der, make([]byte, n-len(der)-9))) }
	s.entry("entry: a body at the limit", "wrong-certificate", opEntry(filled(ledger.MaxBody), fx()))
	s.entry("entry: a body over the limit", bad, opEntry(filled(ledger.MaxBody+1), fx()))
	s.add("entry: a commitment as the certificate", "wrong-certificate", func(v *vector) {
		w := s.four
		index := w.indexOf["ACME-A"]
		v.Cert = bytes.Repeat([]byte{0xcc}, 32)
		other := w.with(map[uint64][]byte{
			index: opEntry(ledger.Encode([]any{uint64(1), map[uint64]any{1: uint64(1), 3: v.Cert}}), fx()),
		})
		v.Receipt = other.receiptOf(index, w.size(), v.Cert).file()
	})

	for name, e := range map[string]any{
		"unknown key":           set(fx(), 15, uint64(1)),
		"no time":               set(fx(), 10, nil),
		"no protocol version":   set(fx(), 13, nil),
		"owner of 15 bytes":     set(fx(), 1, make([]byte, 15)),
		"evidence 0":            set(fx(), 2, uint64(0)),
		"possession 0":          set(fx(), 4, uint64(0)),
		"no runs":               set(fx(), 5, []any{}),
		"1,001 runs":            set(fx(), 5, slices.Repeat([]any{[]uint64{0, 0, 0}}, 1001)),
		"status 4":              set(fx(), 5, []any{[]uint64{0, 1, 4}}),
		"status 256":            set(fx(), 5, []any{[]uint64{0, 1, 256}}),
		"run of two":            set(fx(), 5, []any{[]uint64{0, 1}}),
		"the reserved run form": set(fx(), 5, []any{uint64(1), target}),
		"endorser of 31 bytes":  set(fx(), 6, make([]byte, 31)),
		"no namespaces":         set(fx(), 7, [][]byte{}),
		"profile 0":             set(fx(), 8, uint64(0)),
		"device of 33 bytes":    set(fx(), 9, make([]byte, 33)),
		"time negative":         set(fx(), 10, int64(-1)),
		"batch of 16 bytes":     set(fx(), 11, make([]byte, 16)),
		"holder of 17 bytes":    set(fx(), 12, make([]byte, 17)),
		"authority 0":           set(fx(), 14, uint64(0)),
		"a list":                []any{},
	} {
		s.entry("entry, effects: "+name, bad, opEntry(body, e))
	}
	raw := opEntry(body, fx())
	s.entry("entry: a trailing byte", bad, append(slices.Clone(raw), 0))
	s.entry("entry: a long head", bad, slices.Concat([]byte{0x98, 3}, raw[1:]))
	s.entry("entry: a long version", bad, slices.Concat([]byte{0x83, 0x18, 1}, raw[2:]))
	s.entry("entry: indefinite", bad, slices.Concat([]byte{0x9f}, raw[1:], []byte{0xff}))
	s.entry("entry: version 2", bad, slices.Concat([]byte{0x83, 2}, raw[2:]))
	s.entry("entry: kind 4", bad, slices.Concat([]byte{0x83, 1, 4}, raw[3:]))
	s.entry("entry: of four", bad, slices.Concat([]byte{0x84}, raw[1:], []byte{0}))
	s.entry("entry: no position", bad, ledger.Encode([]any{
		uint64(1),
		uint64(2),
		map[uint64]any{1: uint64(7), 3: body, 4: fx()},
	}))
}

// rekeyBody returns a rekey that contains a certificate.
func rekeyBody(der []byte, changes map[uint64]any) []byte {
	spki := []byte{1, 2, 3}
	target := ledger.Sum(spki)
	all := map[uint64]any{
		1: uint64(1),
		2: der,
		3: target[:],
		4: uint64(9),
		5: int64(-8),
		6: make([]byte, 64),
		7: spki,
		8: make([]byte, 32),
	}
	for k, v := range changes {
		if all[k] = v; v == nil {
			delete(all, k)
		}
	}
	return ledger.Encode([]any{uint64(3), all})
}

// rekeys adds vectors with the certificate in rekeys, which publish it, and in other lifecycle steps, which do not.
func (s *suite) rekeys(der []byte, fx map[uint64]any) {
	const bad = "not-a-publication"
	hash, spki, rework := make([]byte, 32), []byte{9}, map[uint64]any{1: make([]byte, 20)}
	for name, c := range map[string]map[uint64]any{
		"whole":                {},
		"by the owner alone":   {7: nil},
		"without evidence":     {8: nil},
		"an unknown profile":   {1: uint64(math.MaxUint64)},
		"an unknown algorithm": {5: int64(1) << 40},
		"the least algorithm":  {5: int64(math.MinInt64)},
		"a proof at the limit": {6: make([]byte, profile.MaxSignature)},
		"of an unproven key":   {7: spki},
		"in a rework batch":    {5: nil, 6: nil, 7: nil, 10: rework},
	} {
		s.entry("entry: a rekey, "+name, "good", opEntry(rekeyBody(der, c), fx))
	}
	for name, c := range map[string]map[uint64]any{
		"no profile":                      {1: nil},
		"no target":                       {3: nil},
		"target of 31 bytes":              {3: hash[1:]},
		"no previous event":               {4: nil},
		"no algorithm":                    {5: nil},
		"an algorithm too large":          {5: uint64(1) << 63},
		"no proof":                        {6: nil},
		"a short proof":                   {6: make([]byte, 63)},
		"a long proof":                    {6: make([]byte, profile.MaxSignature+1)},
		"SPKI empty":                      {7: []byte{}},
		"evidence of 33 bytes":            {8: make([]byte, 33)},
		"evidence empty":                  {8: []byte{}},
		"CA of 31 bytes":                  {9: hash[1:]},
		"an unknown key":                  {11: uint64(1)},
		"algorithm 0":                     {5: int64(0)},
		"a rework with a proof":           {7: nil, 10: rework},
		"a rework that the old key signs": {5: nil, 6: nil, 10: rework},
		"a rework without evidence":       {5: nil, 6: nil, 7: nil, 8: nil, 10: rework},
	} {
		s.entry("entry: a rekey, "+name, bad, opEntry(rekeyBody(der, c), fx))
	}
	s.entry("entry: a rekey to another certificate", "wrong-certificate",
		opEntry(rekeyBody([]byte{1}, map[uint64]any{
			7: nil,
			6: slices.Concat(der, make([]byte, 64))[:min(1024, len(der)+64)],
		}), fx))
	activation := map[uint64]any{1: hash, 2: uint64(9), 3: der, 4: int64(-8), 5: make([]byte, 64)}
	of := ledger.Sum(der)
	activation[1] = of[:]
	s.entry("entry: an activation posing as a publication", bad,
		opEntry(ledger.Encode([]any{uint64(5), activation}), fx))
	s.entry("entry: a rekey by the number of a publication", bad,
		opEntry(slices.Concat([]byte{0x82, 1}, rekeyBody(der, nil)[2:]), fx))
	s.entry("entry: a publication by the number of a rekey", bad,
		opEntry(slices.Concat([]byte{0x82, 3}, ledgertest.Publish(der)[2:]), fx))

	// A rekey sets its own entry to good, which does not count as a status change.
	w := s.four
	index := w.indexOf["ACME-A"]
	other := w.with(map[uint64][]byte{index: opEntry(rekeyBody(der, nil), fx)})
	for cause, want := range map[uint64]string{0: "good", index: "bad-cause"} {
		s.add(fmt.Sprintf("cause: a rekey's own entry is %v", cause == index), want, func(v *vector) {
			v.Receipt = other.receiptOf(index, w.size(), v.Cert).file()
			v.Status = other.statusOf(index, w.size(), cause).file()
		})
	}
}
