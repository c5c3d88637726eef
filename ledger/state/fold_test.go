package state_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// sample returns a state and the entries of the next block: a transaction with two publications, a transaction with a
// suspension, and the epoch. A refused transaction between the two has no entry.
func sample(t testing.TB) (parent *state.State, entries [][]byte, all [][][]byte) {
	x := start(t, 1, plenty, nil)
	all = append(all, slices.Clone(x.all))
	index := x.publish(x.c.Device("ACME-1", dns, 0))
	all = append(all, slices.Clone(x.all[len(all[0]):]))
	dup := x.tx([][]byte{
		ledgertest.Publish(x.c.Device("ACME-2", dns, 0)),
		ledgertest.Publish(x.c.Device("OTHER-9", dns, 0)),
		ledgertest.Publish(x.c.Device("ACME-3", dns, 0)),
	}, "acme-cells/line")
	b := x.next(dup, dup, x.tx([][]byte{x.change("ACME-1", on(index, ledger.Suspend, 6))}, "acme-cells/line"))
	e, err := state.Execute(x.head, b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	return x.head, e.Entries, append(all, e.Entries)
}

func TestFoldRejectsTamperedEntries(t *testing.T) {
	parent, good, blocks := sample(t)
	if len(good) != 6 {
		t.Fatalf("%d entries", len(good))
	}
	if _, err := state.Fold(parent, good); err != nil {
		t.Fatal(err)
	}
	tx := func(i int, change func(*ledger.TxEntry)) func([][]byte) [][]byte {
		return func(l [][]byte) [][]byte {
			e, err := ledger.ParseEntry(l[i])
			if err != nil {
				t.Fatal(err)
			}
			change(e.Tx)
			l[i] = e.Tx.Encode()
			return l
		}
	}
	op := func(i int, change func(*ledger.OpEntry)) func([][]byte) [][]byte {
		return func(l [][]byte) [][]byte {
			e, err := ledger.ParseEntry(l[i])
			if err != nil {
				t.Fatal(err)
			}
			change(e.Op)
			l[i] = e.Op.Encode()
			return l
		}
	}
	epoch := func(change func(*ledger.Epoch)) func([][]byte) [][]byte {
		return func(l [][]byte) [][]byte {
			e, err := ledger.ParseEntry(l[len(l)-1])
			if err != nil {
				t.Fatal(err)
			}
			change(e.Epoch)
			l[len(l)-1] = e.Epoch.Encode()
			return l
		}
	}
	header := func(change func(*ledger.Header)) func([][]byte) [][]byte {
		return epoch(func(e *ledger.Epoch) {
			h, err := e.Header.Decode()
			if err != nil {
				t.Fatal(err)
			}
			change(h)
			e.Header.Header = ledger.Encode(h)
		})
	}
	runs := func(i int, r ...ledger.Run) func([][]byte) [][]byte {
		return op(i, func(l *ledger.OpEntry) { l.Effects.Runs = r })
	}
	const last = 4
	old := parent.Size() - 2 // the log index of ACME-1
	for name, tamper := range map[string]func([][]byte) [][]byte{
		"no entries":            func(l [][]byte) [][]byte { return nil },
		"no epoch":              func(l [][]byte) [][]byte { return l[:5] },
		"epoch alone":           func(l [][]byte) [][]byte { return l[5:] },
		"an epoch inside":       func(l [][]byte) [][]byte { return slices.Insert(l, 2, l[5]) },
		"an entry missing":      func(l [][]byte) [][]byte { return slices.Delete(l, 2, 3) },
		"a transaction missing": func(l [][]byte) [][]byte { return slices.Delete(l, 0, 1) },
		"an entry twice":        func(l [][]byte) [][]byte { return slices.Insert(l, 2, l[1]) },
		"a transaction twice":   func(l [][]byte) [][]byte { return slices.Insert(l, 3, l[0]) },
		"entries swapped":       func(l [][]byte) [][]byte { l[1], l[2] = l[2], l[1]; return l },
		"transactions swapped": func(l [][]byte) [][]byte {
			return [][]byte{l[3], l[4], l[0], l[1], l[2], l[5]}
		},
		"no entry":                          func(l [][]byte) [][]byte { l[1] = []byte{1, 2, 3}; return l },
		"an empty entry":                    func(l [][]byte) [][]byte { l[1] = nil; return l },
		"an earlier block":                  func(l [][]byte) [][]byte { return blocks[1] },
		"genesis":                           func(l [][]byte) [][]byte { return blocks[0] },
		"status root":                       epoch(func(e *ledger.Epoch) { e.StatusRoot[0] ^= 1 }),
		"first entry":                       epoch(func(e *ledger.Epoch) { e.First++ }),
		"protocol version":                  epoch(func(e *ledger.Epoch) { e.ProtocolVersion++ }),
		"member set":                        epoch(func(e *ledger.Epoch) { e.MemberSet[0] ^= 1 }),
		"key dictionary":                    epoch(func(e *ledger.Epoch) { e.Keys = &ledger.Hash{} }),
		"a refused transaction removed":     epoch(func(e *ledger.Epoch) { e.Unlogged = []ledger.Unlogged{} }),
		"a refused transaction changed":     epoch(func(e *ledger.Epoch) { e.Unlogged[0].EntryHash[0] ^= 1 }),
		"position of a refused transaction": epoch(func(e *ledger.Epoch) { e.Unlogged[0].Position = 2 }),
		"position of a refused transaction out of range": epoch(func(e *ledger.Epoch) {
			e.Unlogged[0].Position = 1 << 63
		}),
		"a refused transaction twice": epoch(func(e *ledger.Epoch) {
			e.Unlogged = append(e.Unlogged, e.Unlogged[0])
		}),
		"header channel":  header(func(h *ledger.Header) { h.Channel[0] ^= 1 }),
		"header height":   header(func(h *ledger.Header) { h.Height++ }),
		"header view":     header(func(h *ledger.Header) { h.View = 0 }),
		"header previous": header(func(h *ledger.Header) { h.Previous[0] ^= 1 }),
		"header payload":  header(func(h *ledger.Header) { h.Payload[0] ^= 1 }),
		"header time":     header(func(h *ledger.Header) { h.Time++ }),
		"header version":  header(func(h *ledger.Header) { h.Version = 1 }),
		"an extra verdict": tx(0, func(l *ledger.TxEntry) {
			l.Codes = append(l.Codes, 0)
		}),
		"a missing verdict": tx(0, func(l *ledger.TxEntry) { l.Codes = l.Codes[:2] }),
		"accepted made refused": tx(3, func(l *ledger.TxEntry) {
			l.Codes[0] = reason.NotAuthorised
		}),
		"refused made accepted": tx(0, func(l *ledger.TxEntry) { l.Codes[1] = 0 }),
		"envelope": tx(0, func(l *ledger.TxEntry) {
			l.Envelope = l.Envelope[1:]
		}),
		"envelope signature": tx(0, func(l *ledger.TxEntry) {
			l.Envelope = bytes.Clone(l.Envelope)
			l.Envelope[len(l.Envelope)-1] ^= 1
		}),
		"transaction entry": op(1, func(l *ledger.OpEntry) { l.Tx++ }),
		"position":          op(1, func(l *ledger.OpEntry) { l.Position = 1 }),
		"body": op(1, func(l *ledger.OpEntry) {
			l.Body = ledgertest.Publish([]byte{1})
		}),
		"effects' time": op(1, func(l *ledger.OpEntry) { l.Effects.Time++ }),
		"effects' rules": op(1, func(l *ledger.OpEntry) {
			l.Effects.ProtocolVersion++
		}),
		"effects in a batch": op(1, func(l *ledger.OpEntry) {
			l.Effects.Batch = new(ledger.BatchID)
		}),
		"no owner":    op(1, func(l *ledger.OpEntry) { l.Effects.Owner = nil }),
		"no endorser": op(1, func(l *ledger.OpEntry) { l.Effects.Endorser = nil }),
		"no device":   op(1, func(l *ledger.OpEntry) { l.Effects.Device = nil }),
		"no effects": op(1, func(l *ledger.OpEntry) {
			l.Effects = ledger.Effects{Time: l.Effects.Time, ProtocolVersion: l.Effects.ProtocolVersion}
		}),
		"no status":                runs(1),
		"status of the next entry": runs(1, ledger.Run{First: parent.Size() + 2, Count: 1, Status: ledger.Good}),
		"status revoked":           runs(1, ledger.Run{First: parent.Size() + 1, Count: 1, Status: ledger.Revoked}),
		"status of another too": runs(1, ledger.Run{First: parent.Size() + 1, Count: 1, Status: ledger.Good},
			ledger.Run{First: old, Count: 1, Status: ledger.Good}),
		"a change without effect":   runs(last),
		"a change of another entry": runs(last, ledger.Run{First: old - 1, Count: 1, Status: ledger.Suspended}),
		"a change of two entries":   runs(last, ledger.Run{First: old, Count: 2, Status: ledger.Suspended}),
		"a change of all entries":   runs(last, ledger.Run{First: old, Count: 1<<64 - 1, Status: ledger.Suspended}),
		"a change far ahead":        runs(last, ledger.Run{First: 1 << 62, Count: 1, Status: ledger.Suspended}),
		"a change to revoked":       runs(last, ledger.Run{First: old, Count: 1, Status: ledger.Revoked}),
		"a change twice": runs(last, ledger.Run{First: old, Count: 1, Status: ledger.Suspended},
			ledger.Run{First: old, Count: 1, Status: ledger.Suspended}),
	} {
		t.Run(name, func(t *testing.T) {
			st, err := state.Fold(parent, tamper(slices.Clone(good)))
			if !errors.Is(err, state.ErrBadEntries) || st != nil {
				t.Errorf("%v", err)
			}
		})
	}
	if _, err := state.Fold(parent, good); err != nil {
		t.Errorf("the parent was changed: %v", err)
	}
}

// TestFoldRejectsUnknownKeys checks that a status change of an unpublished key is rejected, even if everything else is
// consistent.
func TestFoldRejectsUnknownKeys(t *testing.T) {
	x := start(t, 1, plenty, nil)
	b := x.next(x.tx([][]byte{x.change("ACME-1", onKey(ledger.Suspend, 6))}, "acme-cells/admin-1",
		"acme-cells/admin-2"))
	e, err := state.Execute(x.head, b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	l, err := ledger.ParseEntry(e.Entries[0])
	if err != nil {
		t.Fatal(err)
	}
	l.Tx.Codes[0] = reason.Accepted
	forged := (&ledger.OpEntry{
		Tx:   x.head.Size(),
		Body: b.Txs[0].Bodies[0],
		Effects: ledger.Effects{Time: b.Header.Time, ProtocolVersion: 1,
			Authority: ledger.ByOwner, Runs: []ledger.Run{{First: 3, Count: 1, Status: ledger.Suspended}}},
	}).Encode()
	if _, err := state.Fold(x.head, [][]byte{l.Tx.Encode(), forged, e.Entries[1]}); !errors.Is(err,
		state.ErrBadEntries) {
		t.Errorf("%v", err)
	}
}

// TestFoldRejectsReplays checks that a transaction cannot be on the log twice, even if the rest of the block is
// consistent with that.
func TestFoldRejectsReplays(t *testing.T) {
	x := start(t, 1, plenty, nil)
	raw := x.tx([][]byte{ledgertest.Publish(x.c.Device("OTHER-1", dns, 0))}, "acme-cells/line")
	first := x.next(raw)
	e, err := state.Execute(x.head, first, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	reseal := func(entry []byte, txs ...*ledger.Parsed) []byte {
		l, err := ledger.ParseEntry(entry)
		if err != nil {
			t.Fatal(err)
		}
		h, err := l.Epoch.Header.Decode()
		if err != nil {
			t.Fatal(err)
		}
		h.Payload = ledger.PayloadHash(nil, txs)
		l.Epoch.Header, l.Epoch.Unlogged = ledger.SignHeader(h, x.c.Key("ca-a/block")), []ledger.Unlogged{}
		return l.Epoch.Encode()
	}
	twice := [][]byte{e.Entries[0], e.Entries[0], reseal(e.Entries[1], first.Txs[0], first.Txs[0])}
	if _, err := state.Fold(x.head, twice); !errors.Is(err, state.ErrBadEntries) {
		t.Errorf("twice in a block: %v", err)
	}
	x.apply(first)
	e2, err := state.Execute(x.head, x.next(raw), state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := state.Fold(x.head, [][]byte{e.Entries[0], reseal(e2.Entries[0], first.Txs[0])}); !errors.Is(err,
		state.ErrBadEntries) {
		t.Errorf("again in the next block: %v", err)
	}
}

// FuzzFold checks that for tampered entries Fold returns ErrBadEntries or a root other than the cosigned one, and never
// panics.
func FuzzFold(f *testing.F) {
	parent, good, _ := sample(f)
	want, err := state.Fold(parent, good)
	if err != nil {
		f.Fatal(err)
	}
	empty := state.Empty(&ledgertest.MemStore{})
	f.Add(uint8(0), uint8(1), uint16(40), uint8(1), []byte{})
	f.Add(uint8(1), uint8(2), uint16(0), uint8(0), good[5])
	f.Add(uint8(2), uint8(0), uint16(0), uint8(0), []byte{})
	f.Add(uint8(3), uint8(3), uint16(0), uint8(0), good[1])
	f.Add(uint8(4), uint8(4), uint16(9), uint8(7), []byte{0xff, 0xff})
	f.Add(uint8(4), uint8(5), uint16(100), uint8(3), bytes.Repeat([]byte{0x80}, 40))
	f.Fuzz(func(t *testing.T, how, leaf uint8, at uint16, x uint8, raw []byte) {
		l := slices.Clone(good)
		i := int(leaf) % len(l)
		j := int(at) % len(l[i])
		switch how % 6 {
		case 0: // change a byte
			l[i] = bytes.Clone(l[i])
			l[i][j] ^= x
		case 1: // replace an entry with another
			l[i] = raw
		case 2: // delete an entry
			l = slices.Delete(l, i, i+1)
		case 3: // insert an entry
			l = slices.Insert(l, i, raw)
		case 4: // replace some bytes
			l[i] = slices.Concat(l[i][:j], raw, l[i][min(len(l[i]), j+int(x)):])
		case 5: // truncate
			l[i] = l[i][:j]
		}
		st, err := state.Fold(parent, l)
		if err != nil && !errors.Is(err, state.ErrBadEntries) {
			t.Fatalf("%v", err)
		}
		if err == nil && st.Root() == want.Root() && !sameEntries(l, good) {
			t.Fatal("another block with the same root")
		}
		if _, err := state.Fold(empty, l); err != nil && !errors.Is(err, state.ErrBadEntries) {
			t.Fatalf("%v", err)
		}
	})
}

func TestLoadRejectsInconsistentRecords(t *testing.T) {
	x := start(t, 1, plenty, nil)
	x.publish(x.c.Device("ACME-1", dns, 0))
	var f tlog.Frontier
	for _, l := range x.all {
		f.Append(tlog.LeafHash(l))
	}
	for name, damage := range map[string]func(*ledgertest.MemStore){
		"no channel":   func(s *ledgertest.MemStore) { s.Delete(record.KindChannel, nil) },
		"another size": func(s *ledgertest.MemStore) { f.Append(ledger.Hash{}) },
		"short chunk": func(s *ledgertest.MemStore) {
			s.Put(map[string][]byte{"c" + string(state.Uint64Key(0)): {1}})
		},
		"chunk out of range": func(s *ledgertest.MemStore) {
			s.Put(map[string][]byte{"c" + string(state.Uint64Key(9)): make([]byte, ledger.ChunkSize)})
		},
		"chunk key": func(s *ledgertest.MemStore) {
			s.Put(map[string][]byte{"c1": make([]byte, ledger.ChunkSize)})
		},
		"key record key":  func(s *ledgertest.MemStore) { s.Put(map[string][]byte{"k1": {}}) },
		"organisation id": func(s *ledgertest.MemStore) { s.Put(map[string][]byte{"o1": {}}) },
		"registered key": func(s *ledgertest.MemStore) {
			s.Put(map[string][]byte{"r" + string(make([]byte, 32)): {1}})
		},
	} {
		s, edge := x.store.Clone(), f.Clone()
		damage(s)
		if name == "another size" {
			edge, f = f, edge
		}
		if _, err := state.Load(s, edge); err == nil {
			t.Errorf("%s: the state was loaded", name)
		}
	}
}

// TestFoldRejectsUnexpectedStatusRuns checks that only publications, status changes and lifecycle steps may have status
// runs, even if a run would change nothing.
func TestFoldRejectsUnexpectedStatusRuns(t *testing.T) {
	x := start(t, 4, plenty, nil)
	open, digest := x.propose(x.proposal(1, x.newOrg("office", ledger.RoleRegulator)), govA)
	for name, op := range map[string][]byte{
		"propose": x.tx([][]byte{
			ledger.EncodeBody(ledger.OpPropose, x.proposal(2, x.newOrg("more", ledger.RoleRegulator))),
		}, govB),
		"vote":     x.tx([][]byte{vote(open, digest, ledger.Approve)}, govB),
		"withdraw": x.tx([][]byte{ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: open})}, govA),
		"line key": x.tx([][]byte{
			ledger.EncodeBody(ledger.OpLineKey,
				lineOf(x, x.org("acme-cells"), "acme-cells/line-9", x.namespaces("acme-cells")...)),
		}, adminOne, adminTwo),
	} {
		e, err := state.Execute(x.head, x.next(op), state.Direct{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := state.Fold(x.head, e.Entries); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, run := range []ledger.Run{
			{First: 0, Count: 1, Status: ledger.NoStatus},
			{First: 1 << 40, Count: 1, Status: ledger.Revoked},
		} {
			entry, err := ledger.ParseEntry(e.Entries[1])
			if err != nil {
				t.Fatal(err)
			}
			entry.Op.Effects.Runs = []ledger.Run{run}
			entries := [][]byte{e.Entries[0], entry.Op.Encode(), e.Entries[2]}
			if _, err := state.Fold(x.head, entries); !errors.Is(err, state.ErrBadEntries) {
				t.Errorf("%s, %+v: %v", name, run, err)
			}
		}
	}
}
