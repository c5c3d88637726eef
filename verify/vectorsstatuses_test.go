package verify_test

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// statuses adds vectors with wrong epochs and chunks.
func (s *suite) statuses() {
	w := s.four
	index, end := w.indexOf["ACME-A"], w.size()-1
	entry, err := ledger.ParseEntry(w.entries[end])
	if err != nil {
		panic(err)
	}
	real := *entry.Epoch
	epoch := func(change func(*ledger.Epoch)) []byte {
		e := real
		change(&e)
		return e.Encode()
	}
	s.epoch("epoch: the only entry of its block", "good", epoch(func(e *ledger.Epoch) { e.First = end }))
	s.epoch("epoch: begins at entry 0", "good", epoch(func(e *ledger.Epoch) { e.First = 0 }))
	s.epoch("epoch: another protocol version and member set", "good", epoch(func(e *ledger.Epoch) {
		e.ProtocolVersion, e.MemberSet = 9, ledger.Hash{}
	}))
	s.epoch("epoch: with the reserved key", "good", epoch(func(e *ledger.Epoch) { e.Keys = &ledger.Hash{} }))
	s.epoch("epoch: a malformed header", "not-an-epoch", epoch(func(e *ledger.Epoch) {
		e.Header = ledger.SignedHeader{Header: []byte{}, Signature: []byte{1}}
	}))
	s.epoch("epoch: 256 transactions without an entry", "good", epoch(func(e *ledger.Epoch) {
		e.Unlogged = make([]ledger.Unlogged, 256)
	}))
	s.epoch("epoch: begins after itself", "epoch-mismatch", epoch(func(e *ledger.Epoch) { e.First = end + 1 }))
	s.epoch("epoch: begins at 2^64-1", "epoch-mismatch", epoch(func(e *ledger.Epoch) { e.First = math.MaxUint64 }))
	const none = "not-an-epoch"
	s.epoch("epoch: 257 transactions without an entry", none, epoch(func(e *ledger.Epoch) {
		e.Unlogged = make([]ledger.Unlogged, 257)
	}))
	s.epoch("epoch: a publication in its place", none, w.entries[index])
	s.epoch("epoch: a transaction in its place", none, w.entries[index-1])
	s.epoch("epoch: nothing in its place", none, []byte{})
	s.epoch("epoch: a byte after the entry", none, append(epoch(func(*ledger.Epoch) {}), 0))
	m := func() map[uint64]any {
		return map[uint64]any{
			1: [][]byte{real.Header.Header, real.Header.Signature},
			2: real.First,
			3: real.StatusRoot[:],
			4: real.ProtocolVersion,
			5: real.MemberSet[:],
			6: []any{},
		}
	}
	for name, raw := range encoded(m()) {
		s.epoch("epoch: "+name, none, slices.Concat([]byte{0x83, 1, 3}, raw))
	}
	for name, change := range map[string]map[uint64]any{
		"unlogged null":            {6: nil},
		"unlogged of one":          {6: []any{[]any{uint64(0)}}},
		"status root of 31 bytes":  {3: make([]byte, 31)},
		"header a map":             {1: map[uint64]any{}},
		"first negative":           {2: int64(-1)},
		"reserved key of 31 bytes": {7: make([]byte, 31)},
		"header of one":            {1: [][]byte{{}}},
	} {
		e := m()
		maps.Copy(e, change)
		s.epoch("epoch: "+name, none, ledger.Encode([]any{uint64(1), uint64(3), e}))
	}
	s.epoch("epoch: kind 2", none, ledger.Encode([]any{uint64(1), uint64(2), m()}))
	s.epoch("epoch: version 2", none, ledger.Encode([]any{uint64(2), uint64(3), m()}))
	s.status("status: a checkpoint in the middle of a block", none, func(d *draft) {
		o := w.draft(w.size()-2, w.size()-1)
		d.index, d.path, d.c, d.status.Epoch = o.index, o.path, o.c, w.entries[o.index]
	})

	// One epoch precedes the entry. The other has the entry's index, in another history of the same members.
	s.status("status: an epoch before the entry", "index-not-covered", func(d *draft) {
		*d = *w.statusOf(0, w.sizes[0], 0)
	})
	fork := w.with(map[uint64][]byte{index: epoch(func(e *ledger.Epoch) { e.First = 0 })})
	fork.entries, fork.chunks = fork.entries[:index+1], map[uint64][]ledger.Chunk{index: make([]ledger.Chunk, 1)}
	s.status("status: an epoch in the entry's place", "index-not-covered", func(d *draft) {
		*d = *fork.statusOf(0, index+1, 0)
	})
	s.add("status: an old checkpoint for a new entry", "index-not-covered", func(v *vector) {
		v.Cert = w.certs["ACME-A2"]
		v.Receipt = w.receiptOf(w.indexOf["ACME-A2"], w.size(), v.Cert).file()
		v.Status = w.statusOf(index, w.sizes[1], 0).file()
	})

	for _, n := range []int{0, 255, 257, 512} {
		s.status(fmt.Sprintf("chunk of %d bytes", n), "bad-chunk", func(d *draft) { d.status.Chunk = make([]byte, n) })
	}
	s.status("chunk: another, with its number", "wrong-chunk", func(d *draft) {
		d.status = w.statusOf(w.indexOf["ACME-A2"], w.size(), 0).status
	})
	s.status("chunk: the right one with another number", "wrong-chunk", func(d *draft) { d.status.Number = 1 })
	s.status("chunk: number 2^64-1", "wrong-chunk", func(d *draft) { d.status.Number = math.MaxUint64 })
	const off = "chunk-not-in-root"
	s.status("chunk: another with the right number", off, func(d *draft) {
		d.status = w.statusOf(w.indexOf["ACME-A2"], w.size(), 0).status
		d.status.Number = 0
	})
	s.status("chunk: of an older epoch", off, func(d *draft) {
		d.status.Chunk = w.statusOf(index, w.sizes[3], 0).status.Chunk
	})
	s.status("chunk: of an older epoch, with its path", off, func(d *draft) {
		o := w.statusOf(index, w.sizes[3], 0).status
		d.status.Chunk, d.status.Path = o.Chunk, o.Path
	})
	s.status("chunk: the path of another number of chunks", off, func(d *draft) {
		d.status.Path = w.statusOf(index, w.sizes[1], 0).status.Path
	})
	s.status("chunk: path one long", off, func(d *draft) { d.status.Path = append(d.status.Path, tlog.Hash{}) })
	s.status("chunk: one bit changed", off, func(d *draft) { d.status.Chunk[255] ^= 0x80 })
	s.addDevice("chunk: says good, was revoked", off, "ACME-K", "", func(d *draft) {
		c := ledger.Chunk(d.status.Chunk)
		c.Set(w.indexOf["ACME-K"], ledger.Good)
		d.status.Chunk = c[:]
	})
	// The root covers a different number of chunks than the epoch's index implies.
	for name, chunks := range map[string]int{"fewer": 1, "more": 3} {
		cs := slices.Clone(w.chunks[end][:1])
		cs = append(cs, make([]ledger.Chunk, chunks-1)...)
		root := chunkTree(cs).Root()
		other := w.with(map[uint64][]byte{end: epoch(func(e *ledger.Epoch) { e.StatusRoot = root })})
		other.chunks = map[uint64][]ledger.Chunk{end: cs}
		s.add("chunk: a root over "+name+" chunks", off, func(v *vector) {
			v.Status = other.statusOf(index, w.size(), 0).file()
		})
	}
	bits := func(name, want string, serial string, set ledger.Status, cause uint64) {
		cs := slices.Clone(w.chunks[end])
		cs[0].Set(w.indexOf[serial], set)
		root := chunkTree(cs).Root()
		other := w.with(map[uint64][]byte{end: epoch(func(e *ledger.Epoch) { e.StatusRoot = root })})
		other.chunks = map[uint64][]ledger.Chunk{end: cs}
		s.add(name, want, func(v *vector) {
			v.Cert = w.certs[serial]
			v.Receipt = other.receiptOf(w.indexOf[serial], w.size(), v.Cert).file()
			v.Status = other.statusOf(w.indexOf[serial], w.size(), cause).file()
		})
	}
	bits("chunk: no status", "no-status", "ACME-A", ledger.NoStatus, 0)
	bits("chunk: no status, with a cause", "no-status", "ACME-K", ledger.NoStatus, w.indexOf["change/1/ACME-K"])
	bits("cause: a revocation, the chunk says good", "cause-status-mismatch", "ACME-K", ledger.Good,
		w.indexOf["change/1/ACME-K"])
	bits("cause: a revocation, the chunk says suspended", "cause-status-mismatch", "ACME-K", ledger.Suspended,
		w.indexOf["change/1/ACME-K"])
	bits("cause: none, the chunk says good", "good", "ACME-K", ledger.Good, 0)
	bits("cause: none, the chunk says suspended", "bad-cause", "ACME-A", ledger.Suspended, 0)
}

// causes adds vectors with a wrong cause of the status.
func (s *suite) causes() {
	const bad = "bad-cause"
	w := s.four
	index, at := w.indexOf["ACME-K"], w.indexOf["change/1/ACME-K"]
	s.addDevice("cause: missing, revoked", bad, "ACME-K", "")
	s.addDevice("cause: missing, suspended", bad, "ACME-S", "")
	s.addDevice("cause: of another entry", bad, "ACME-K", "change/1/ACME-K2")
	s.addDevice("cause: the suspension of a resumed certificate", "cause-status-mismatch", "ACME-R", "change/2/ACME-R")
	s.addDevice("cause: the suspension of a revoked certificate's neighbour", bad, "ACME-K", "change/2/ACME-S")
	s.addDevice("cause: the publication", bad, "ACME-K", "ACME-K")
	s.addDevice("cause: the publication of a good certificate", bad, "ACME-A", "ACME-A")
	s.addDevice("cause: the transaction", bad, "ACME-K", "change/1/ACME-K", func(d *draft) {
		d.status.Cause = w.cause(at-1, w.size())
	})
	s.addDevice("cause: the epoch", bad, "ACME-K", "change/1/ACME-K", func(d *draft) {
		d.status.Cause = w.cause(at+1, w.size())
	})
	s.addDevice("cause: path of an older tree", bad, "ACME-K", "change/1/ACME-K", func(d *draft) {
		d.status.Cause.Path = tree(w.entries[:at+2]).Path(at)
	})
	s.addDevice("cause: another index", bad, "ACME-K", "change/1/ACME-K", func(d *draft) { d.status.Cause.Index++ })
	s.addDevice("cause: index 2^64-1", bad, "ACME-K", "change/1/ACME-K", func(d *draft) {
		d.status.Cause.Index = math.MaxUint64
	})
	s.addDevice("cause: an entry not on the log", bad, "ACME-K", "change/1/ACME-K", func(d *draft) {
		d.status.Cause.Entry = append(slices.Clone(d.status.Cause.Entry), 0)
	})

	change := func(m map[uint64]any) []byte {
		all := map[uint64]any{1: uint64(1), 2: uint64(1), 3: make([]byte, 32), 4: index, 5: uint64(4)}
		for k, v := range m {
			if all[k] = v; v == nil {
				delete(all, k)
			}
		}
		return ledger.Encode([]any{uint64(2), all})
	}
	runs := func(runs ...[]uint64) any { return map[uint64]any{5: runs, 10: uint64(0), 13: uint64(1)} }
	revoked := runs([]uint64{index, 1, 3})
	max := uint64(math.MaxUint64)
	for name, body := range map[string][]byte{
		"scope key":               change(map[uint64]any{2: uint64(2), 4: nil}),
		"a reserved scope":        change(map[uint64]any{2: uint64(6), 4: nil}),
		"an unlikely reason":      change(map[uint64]any{5: max}),
		"the entry is 0":          change(map[uint64]any{4: uint64(0)}),
		"all optional keys":       change(map[uint64]any{6: uint64(0), 7: uint64(0), 8: make([]byte, profile.MaxSPKI)}),
		"resumes, says the body":  change(map[uint64]any{1: uint64(3)}),
		"of another, by its body": change(map[uint64]any{4: index + 1}),
	} {
		s.causeEntry("cause: "+name, "revoked", opEntry(body, revoked))
	}
	step := func(op uint64, args map[uint64]any) []byte { return ledger.Encode([]any{op, args}) }
	hash, org, n := make([]byte, 32), make([]byte, 16), uint64(9)
	for name, body := range map[string][]byte{
		"a rekey":                    rekeyBody([]byte{1}, nil),
		"a rekey by the owner alone": rekeyBody([]byte{1}, map[uint64]any{7: nil}),
		"a transfer":                 step(4, map[uint64]any{1: hash, 2: n, 3: org}),
		"a transfer with evidence":   step(4, map[uint64]any{1: hash, 2: n, 3: org, 4: hash}),
		"a retirement":               step(6, map[uint64]any{1: hash, 2: n}),
		"a retirement with evidence": step(6, map[uint64]any{1: hash, 2: n, 3: hash}),
		"a return":                   step(7, map[uint64]any{1: hash, 2: n}),
		"a return with evidence":     step(7, map[uint64]any{1: hash, 2: n, 3: hash}),
	} {
		s.causeEntry("cause: "+name, "revoked", opEntry(body, revoked))
	}
	of := ledger.Sum([]byte{1})
	for name, body := range map[string][]byte{
		"an activation": step(5, map[uint64]any{
			1: of[:],
			2: n,
			3: []byte{1},
			4: int64(-8),
			5: make([]byte, 64),
		}),
		"a rekey without a target":          rekeyBody([]byte{1}, map[uint64]any{3: nil}),
		"a rekey without certificate":       rekeyBody([]byte{}, nil),
		"a transfer without a recipient":    step(4, map[uint64]any{1: hash, 2: n}),
		"a transfer that is a return":       step(7, map[uint64]any{1: hash, 2: n, 3: org}),
		"a transfer, evidence short":        step(4, map[uint64]any{1: hash, 2: n, 3: org, 4: org}),
		"a return without a previous event": step(7, map[uint64]any{1: hash}),
		"a return, evidence short":          step(7, map[uint64]any{1: hash, 2: n, 3: org}),
		"a retirement without a target":     step(6, map[uint64]any{2: n}),
		"a retirement, unknown key":         step(6, map[uint64]any{1: hash, 2: n, 4: hash}),
	} {
		s.causeEntry("cause: "+name, bad, opEntry(body, revoked))
	}
	for name, body := range map[string][]byte{
		"action 0":                    change(map[uint64]any{1: uint64(0)}),
		"action 4":                    change(map[uint64]any{1: uint64(4)}),
		"scope 0":                     change(map[uint64]any{2: uint64(0), 4: nil}),
		"scope 7":                     change(map[uint64]any{2: uint64(7), 4: nil}),
		"scope certificate, no entry": change(map[uint64]any{4: nil}),
		"scope key, with an entry":    change(map[uint64]any{2: uint64(2)}),
		"target of 31 bytes":          change(map[uint64]any{3: make([]byte, 31)}),
		"no reason":                   change(map[uint64]any{5: nil}),
		"SPKI empty":                  change(map[uint64]any{8: []byte{}}),
		"SPKI over the limit":         change(map[uint64]any{8: make([]byte, profile.MaxSPKI+1)}),
		"unknown key":                 change(map[uint64]any{9: uint64(1)}),
		"a trailing byte":             append(change(nil), 0),
		"long head":                   slices.Concat([]byte{0x98, 2}, change(nil)[1:]),
		"operation 3":                 slices.Concat([]byte{0x82, 3}, change(nil)[2:]),
		"a publication's body":        ledgertest.Publish([]byte{1}),
		"empty body":                  {},
	} {
		s.causeEntry("cause: "+name, bad, opEntry(body, revoked))
	}
	for name, x := range map[string]struct {
		want    string
		effects any
	}{
		"no runs":                           {bad, map[uint64]any{10: uint64(0), 13: uint64(1)}},
		"the entry before":                  {bad, runs([]uint64{index - 1, 1, 3})},
		"the entry after":                   {bad, runs([]uint64{index + 1, 1, 3})},
		"a run of none":                     {bad, runs([]uint64{index, 0, 3})},
		"a run up to the entry":             {bad, runs([]uint64{0, index, 3})},
		"a run over the entry":              {"revoked", runs([]uint64{0, index + 1, 3})},
		"a run of maximum length":           {"revoked", runs([]uint64{index, max, 3})},
		"a run that wraps around":           {bad, runs([]uint64{max, index + 2, 3})},
		"two runs, the second covers":       {"revoked", runs([]uint64{0, 1, 1}, []uint64{index, 1, 3})},
		"two runs cover, the first matches": {"revoked", runs([]uint64{index, 1, 3}, []uint64{index, 1, 1})},
		"two runs cover, the second matches": {"cause-status-mismatch",
			runs([]uint64{index, 1, 1}, []uint64{index, 1, 3})},
		"another status":                    {"cause-status-mismatch", runs([]uint64{index, 1, 2})},
		"status 0":                          {"cause-status-mismatch", runs([]uint64{index, 1, 0})},
		"status 4":                          {bad, runs([]uint64{index, 1, 4})},
		"status 7, which has the same bits": {bad, runs([]uint64{index, 1, 7})},
		"1,001 runs":                        {bad, runs(slices.Repeat([][]uint64{{index, 1, 3}}, 1001)...)},
	} {
		s.causeEntry("cause, effects: "+name, x.want, opEntry(change(nil), x.effects))
	}
	s.bulkRevocations(index, at)
	s.causeEntry("cause: kind 1", bad, (&ledger.TxEntry{Envelope: change(nil), Codes: []reason.Code{0}}).Encode())
	s.causeEntry("cause: version 2", bad, slices.Concat([]byte{0x83, 2}, opEntry(change(nil), revoked)[2:]))
	s.causeEntry("cause: an entry with a trailing byte", bad, append(opEntry(change(nil), revoked), 0))
}

// bulkRevocations adds vectors whose cause is a bulk revocation at the log index at, either as an operation or as a
// deciding vote.
func (s *suite) bulkRevocations(index, at uint64) {
	const bad = "bad-cause"
	w := s.four
	entry, err := ledger.ParseEntry(w.entries[index])
	testkit.Check(w.t, err)
	line, owner := entry.Op.Effects.Endorser[:], entry.Op.Effects.Owner[:]
	other := bytes.Repeat([]byte{7}, 32)
	cut := func(scope uint64, target []byte, from uint64) []any {
		return []any{scope, target, from, uint64(9), uint64(1), uint64(1), make([]byte, 32)}
	}
	effects := func(revocations ...[]any) any {
		return map[uint64]any{10: uint64(0), 13: uint64(3), 14: uint64(5), 20: revocations}
	}
	body := func(scope uint64, target []byte, from uint64) []byte {
		return ledger.Encode([]any{uint64(73), map[uint64]any{1: scope, 2: target, 3: from, 4: uint64(9)}})
	}
	vote := ledger.Encode([]any{uint64(69), map[uint64]any{1: uint64(4), 2: uint64(1), 3: make([]byte, 32)}})
	decided := func(revocations ...[]any) any {
		return map[uint64]any{
			10: uint64(0),
			13: uint64(3),
			14: uint64(5),
			15: []uint64{1, 2},
			16: uint64(1),
			20: revocations,
		}
	}
	good := body(5, line, index)
	for name, x := range map[string]struct {
		want    string
		body    []byte
		effects any
	}{
		"of the line key":                  {"revoked", good, effects(cut(5, line, index))},
		"of the line key, from 0":          {"revoked", good, effects(cut(5, line, 0))},
		"of the line key, by vote":         {"revoked", vote, decided(cut(5, line, index))},
		"of the owner":                     {"revoked", body(7, owner, 0), effects(cut(7, owner, 0))},
		"of the owner, by vote":            {"revoked", vote, decided(cut(7, owner, index))},
		"of another, and of the line key":  {"revoked", vote, decided(cut(5, other, 0), cut(5, line, index))},
		"of the line key later, and of it": {"revoked", vote, decided(cut(5, line, index+1), cut(7, owner, index))},
		"from the entry after":             {bad, good, effects(cut(5, line, index+1))},
		"from the bulk revocation on":      {bad, good, effects(cut(5, line, at))},
		"of another line key":              {bad, body(5, other, index), effects(cut(5, other, index))},
		"of another organisation":          {bad, body(7, other[:16], index), effects(cut(7, other[:16], index))},
		"of a line key as an organisation": {bad, good, effects(cut(7, line, index))},
		"of an organisation as a line key": {bad, good, effects(cut(5, owner, index))},
		"of a CA":                          {bad, body(6, line, index), effects(cut(6, line, index))},
		"of an unknown scope":              {bad, good, effects(cut(8, line, index))},
		"of another, by vote":              {bad, vote, decided(cut(5, other, 0), cut(5, other, index))},
		"that is missing from the effects": {bad, good, effects()},
		"that has no effects":              {bad, good, map[uint64]any{10: uint64(0), 13: uint64(3)}},
		"by a vote that decided nothing":   {bad, vote, map[uint64]any{10: uint64(0), 13: uint64(3), 15: []uint64{1}}},
		"that also has runs": {"revoked", good, map[uint64]any{
			5:  [][]uint64{{index, 1, 1}},
			10: uint64(0),
			13: uint64(3),
			20: [][]any{cut(5, line, index)},
		}},
		"that has only runs": {bad, good, map[uint64]any{
			5:  [][]uint64{{index, 1, 3}},
			10: uint64(0),
			13: uint64(3),
		}},
		"17 of them":              {bad, good, effects(slices.Repeat([][]any{cut(5, line, index)}, 17)...)},
		"of six items":            {bad, good, effects(cut(5, line, index)[:6])},
		"with a hash of 31 bytes": {bad, good, effects(append(cut(5, line, index)[:6:6], make([]byte, 31)))},
		"by a status change": {bad,
			ledger.Encode([]any{
				uint64(2),
				map[uint64]any{1: uint64(1), 2: uint64(1), 3: make([]byte, 32), 4: index, 5: uint64(4)},
			}), effects(cut(5, line, index))},
		"by operation 3, like a change": {bad,
			ledger.Encode([]any{
				uint64(3),
				map[uint64]any{1: uint64(1), 2: uint64(1), 3: make([]byte, 32), 4: index, 5: uint64(4)},
			}), effects(cut(5, line, index))},
		"by operation 70, like a vote": {bad,
			ledger.Encode([]any{uint64(70), map[uint64]any{1: uint64(4), 2: uint64(1), 3: make([]byte, 32)}}),
			decided(cut(5, line, index))},
		"by no member": {bad, vote, map[uint64]any{
			10: uint64(0),
			13: uint64(3),
			15: []uint64{},
			20: [][]any{cut(5, line, index)},
		}},
		"by a decision 0": {bad, vote, map[uint64]any{
			10: uint64(0),
			13: uint64(3),
			16: uint64(0),
			20: [][]any{cut(5, line, index)},
		}},
		"an empty list": {bad,
			ledger.Encode([]any{
				uint64(2),
				map[uint64]any{1: uint64(1), 2: uint64(1), 3: make([]byte, 32), 4: index, 5: uint64(4)},
			}), map[uint64]any{5: [][]uint64{{index, 1, 3}}, 10: uint64(0), 13: uint64(3), 20: [][]any{}}},
		"by a publication": {bad, ledgertest.Publish([]byte{1}), effects(cut(5, line, index))},
		"by operation 74": {bad, slices.Concat([]byte{0x82, 0x18, 74}, good[3:]),
			effects(cut(5, line, index))},
		"body: another target":              {"revoked", body(5, other, index), effects(cut(5, line, index))},
		"body: scope 3":                     {bad, body(3, line, index), effects(cut(5, line, index))},
		"of a batch that it is not in":      {bad, body(4, line[:20], index), effects(cut(4, line[:20], index))},
		"body: a batch of 32 bytes":         {bad, body(4, line, index), effects(cut(5, line, index))},
		"body: scope 8":                     {bad, body(8, line, index), effects(cut(5, line, index))},
		"body: a line key of 16 bytes":      {bad, body(5, owner, index), effects(cut(5, line, index))},
		"body: an organisation of 32 bytes": {bad, body(7, line, index), effects(cut(5, line, index))},
		"body: unknown key": {bad,
			ledger.Encode([]any{
				uint64(73),
				map[uint64]any{1: uint64(5), 2: line, 3: index, 4: uint64(9), 5: uint64(1)},
			}), effects(cut(5, line, index))},
		"body: no reason": {bad,
			ledger.Encode([]any{uint64(73), map[uint64]any{1: uint64(5), 2: line, 3: index}}),
			effects(cut(5, line, index))},
		"body: choice 0": {bad,
			ledger.Encode([]any{uint64(69), map[uint64]any{1: uint64(4), 2: uint64(0), 3: make([]byte, 32)}}),
			decided(cut(5, line, index))},
		"body: choice 4": {bad,
			ledger.Encode([]any{uint64(69), map[uint64]any{1: uint64(4), 2: uint64(4), 3: make([]byte, 32)}}),
			decided(cut(5, line, index))},
		"body: a digest of 31 bytes": {bad,
			ledger.Encode([]any{uint64(69), map[uint64]any{1: uint64(4), 2: uint64(1), 3: make([]byte, 31)}}),
			decided(cut(5, line, index))},
	} {
		s.causeEntry("cause, bulk revocation "+name, x.want, opEntry(x.body, x.effects))
	}
	for _, set := range []ledger.Status{ledger.Good, ledger.Suspended} {
		end := w.size() - 1
		cs := slices.Clone(w.chunks[end])
		cs[0].Set(index, set)
		last, err := ledger.ParseEntry(w.entries[end])
		testkit.Check(w.t, err)
		last.Epoch.StatusRoot = chunkTree(cs).Root()
		otherWorld := w.with(map[uint64][]byte{
			end: last.Epoch.Encode(),
			at:  opEntry(good, effects(cut(5, line, index))),
		})
		otherWorld.chunks = map[uint64][]ledger.Chunk{end: cs}
		s.add("cause: a bulk revocation, the chunk says "+set.String(), "cause-status-mismatch", func(v *vector) {
			v.Cert = w.certs["ACME-K"]
			v.Receipt = otherWorld.receiptOf(index, w.size(), v.Cert).file()
			v.Status = otherWorld.statusOf(index, w.size(), at).file()
		})
	}
}
