package fsck_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A reopenedLog is a log of four members that continued as log 3 and then as log 4. It has the genesis block, one more
// block of log 0, two of log 3 and one of log 4.
type reopenedLog struct {
	c      *ledgertest.Consortium
	states []*state.State // after each block
	blocks [][][]byte     // the entries of each block
	nonce  uint64
}

func openLogs(t *testing.T) *reopenedLog {
	t.Helper()
	l := &reopenedLog{c: ledgertest.Bootstrap(13, 4)}
	b, err := ledger.ParseBlock(l.c.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	x, err := state.Execute(state.Empty(emptyStore{}), b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	l.states, l.blocks = append(l.states, x.State), append(l.blocks, x.Entries)
	l.block(t, nil)
	l.block(t, l.opening(3, nil))
	l.block(t, nil)
	l.block(t, l.opening(4, nil))
	return l
}

func (l *reopenedLog) head() *state.State { return l.states[len(l.states)-1] }

// opening returns an opening of a log from the newest state. If change is not nil, it edits the opening before it is
// signed.
func (l *reopenedLog) opening(log uint64, change func(*ledger.Opening)) *ledger.SignedOpening {
	signed := l.c.Opening(l.head().Channel(), log)
	if change == nil {
		return signed
	}
	o, err := signed.Decode()
	if err != nil {
		panic(err)
	}
	change(o)
	who, _ := l.c.Set.ByBlockKey(l.c.Set.Proposer(log))
	again := ledger.SignOpening(o, l.c.Key(who.Name+"/block"))
	return &again
}

// block adds a block with one publication.
func (l *reopenedLog) block(t *testing.T, o *ledger.SignedOpening) {
	t.Helper()
	l.nonce++
	at := ledgertest.Start.Add(time.Duration(l.nonce) * time.Second)
	der := l.c.Device(fmt.Sprint("ACME-", l.nonce), "acme-cells.example", 0)
	tx := l.c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: l.nonce}, [][]byte{ledgertest.Publish(der)},
		"acme-cells/line")
	b, _, err := l.c.BlockBy("ca-a", o, l.head().Channel(), at, 1, tx)
	if err != nil {
		t.Fatal(err)
	}
	x, err := state.Execute(l.head(), b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	l.states, l.blocks = append(l.states, x.State), append(l.blocks, x.Entries)
}

// again returns the blocks with the last one edited by change. It recomputes the payload hash and the header.
func (l *reopenedLog) again(
	t *testing.T, change func(entries []*ledger.Entry, h *ledger.Header) []*ledger.Entry,
) [][][]byte {
	t.Helper()
	var entries []*ledger.Entry
	for _, raw := range l.blocks[len(l.blocks)-1] {
		e, err := ledger.ParseEntry(raw)
		if err != nil {
			t.Fatal(err)
		}
		entries = append(entries, e)
	}
	epoch := entries[len(entries)-1].Epoch
	h, err := epoch.Header.Decode()
	if err != nil {
		t.Fatal(err)
	}
	entries = change(entries, h)
	var hashes []tlog.Hash
	var logEntries [][]byte
	for i, e := range entries {
		switch {
		case e.Opening != nil:
			if i == 0 {
				hashes = append(hashes, tlog.LeafHash(e.Opening.Raw))
			}
			logEntries = append(logEntries, e.Opening.Encode())
		case e.Tx != nil:
			hashes, logEntries = append(hashes, tlog.LeafHash(e.Tx.Envelope)), append(logEntries, e.Tx.Encode())
		case e.Op != nil:
			logEntries = append(logEntries, e.Op.Encode())
		}
	}
	h.Payload = tlog.Root(hashes)
	epoch.Header = ledger.SignHeader(h, l.c.Key("ca-a/block"))
	out := slices.Clone(l.blocks)
	out[len(out)-1] = append(logEntries, epoch.Encode())
	return out
}

// swap puts another opening into the last block.
func swap(t *testing.T, o *ledger.SignedOpening) func([]*ledger.Entry, *ledger.Header) []*ledger.Entry {
	return func(entries []*ledger.Entry, _ *ledger.Header) []*ledger.Entry {
		signed, decoded, err := ledger.ParseOpening(o.Encode())
		if err != nil {
			t.Fatal(err)
		}
		entries[0] = &ledger.Entry{
			Opening: &ledger.OpeningEntry{
				BlockOpening: ledger.BlockOpening{Raw: o.Encode(), Signed: signed, Decoded: decoded},
			},
		}
		return entries
	}
}

// TestOpenings checks that the log number changes exactly where an opening says so.
func TestOpenings(t *testing.T) {
	l := openLogs(t)
	if got := fsck.FoldBlocks(l.blocks[0], l.blocks...); len(got) > 0 {
		t.Fatal(got)
	}
	from := *l // the state before the last block
	from.states = l.states[:4]
	other := from.c.Key("ca-d/block")
	for name, c := range map[string]struct {
		change func([]*ledger.Entry, *ledger.Header) []*ledger.Entry
		want   string
	}{
		"unchanged": {func(e []*ledger.Entry, _ *ledger.Header) []*ledger.Entry { return e }, ""},
		"without its opening": {func(e []*ledger.Entry, _ *ledger.Header) []*ledger.Entry { return e[1:] },
			"belongs to another log"},
		"back to an earlier log": {func(e []*ledger.Entry, h *ledger.Header) []*ledger.Entry {
			h.Log = 0
			return e[1:]
		}, "belongs to another log"},
		"the header of another log": {func(e []*ledger.Entry, h *ledger.Header) []*ledger.Entry {
			h.Log = 5
			return e
		}, "opens log 4, but its block belongs to log 5"},
		"the header of the log before": {func(e []*ledger.Entry, h *ledger.Header) []*ledger.Entry {
			h.Log = 3
			return e
		}, "opens log 4, but its block belongs to log 3"},
		"the opening behind a transaction": {func(e []*ledger.Entry, h *ledger.Header) []*ledger.Entry {
			h.Log = 3
			e[2].Op.Tx--
			e[2].Op.Effects.Runs[0].First--
			e[0], e[1], e[2] = e[1], e[2], e[0]
			return e
		}, "an opening inside a block"},
		"two openings": {func(e []*ledger.Entry, _ *ledger.Header) []*ledger.Entry {
			return append([]*ledger.Entry{e[0]}, e...)
		}, "an opening inside a block"},
		"another start": {swap(t, from.opening(4, func(o *ledger.Opening) {
			o.Start.Height--
			o.Certificate.Height--
			o.Seals = resealed(&from, o)
		})), "starts at height 2 from a different block"},
		"another start header": {swap(t, from.opening(4, func(o *ledger.Opening) {
			o.Start.Header[0]++
			o.Certificate.Header[0]++
			o.Seals = resealed(&from, o)
		})), "starts at height 3 from a different block"},
		"a seal too few": {swap(t, from.opening(4, func(o *ledger.Opening) { o.Seals = o.Seals[1:] })), "bad-seal"},
		"a seal twice":   {swap(t, from.opening(4, func(o *ledger.Opening) { o.Seals[0] = o.Seals[1] })), "bad-seal"},
		"a seal of another key": {swap(t, from.opening(4, func(o *ledger.Opening) {
			o.Seals[0].Signature = ledger.SignSeal(&ledger.Seal{Version: 1}, other).Signature
		})), "bad-seal"},
		"a vote too few": {swap(t,
			from.opening(4, func(o *ledger.Opening) { o.Certificate.Votes = o.Certificate.Votes[1:] })), "bad-vote"},
		"another member's turn": {swap(t, from.opening(4, func(o *ledger.Opening) { o.Key = from.c.Set.Proposer(5) })),
			"bad-opening"},
	} {
		got := fsck.FoldBlocks(l.blocks[0], l.again(t, c.change)...)
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) == 0 || !strings.Contains(got[0].What, c.want)) {
			t.Errorf("%s: %v, want %q", name, got, c.want)
		}
	}
}

// resealed returns new seals for an opening's current start.
func resealed(l *reopenedLog, o *ledger.Opening) (out []ledger.SignedSeal) {
	for _, m := range l.c.Set.Members[:l.c.Set.Quorum] {
		out = append(out,
			ledger.SignSeal(&ledger.Seal{
				Version: 1, Channel: o.Channel, Log: o.Log - 1, Position: o.Start,
				Key: ledger.Sum(l.c.SPKI(m.Name + "/block")),
			}, l.c.Key(m.Name+"/block")))
	}
	return out
}

// TestCheckpointFiles checks that each log may have one checkpoint file, that the newest matches the index, and that
// the earlier ones match the tree.
func TestCheckpointFiles(t *testing.T) {
	const member = "log/0/checkpoint"
	d := build(t)
	final, err := layout.ParseFinal(d.records(t)[layout.FinalKey])
	if err != nil {
		t.Fatal(err)
	}
	v, err := d.c.Policy().Verify(final.Checkpoint)
	if err != nil {
		t.Fatal(err)
	}
	in := func(log uint64, change func(*tlog.Checkpoint)) []byte {
		cp := v.Checkpoint
		cp.Origin = d.c.Set.Origin(log)
		if change != nil {
			change(&cp)
		}
		return d.c.Cosign(cp, v.Time)
	}
	file := func(log uint64) string { return path.Join("node", layout.Log(log), layout.Checkpoint) }
	// Log 2 began with the newest tree. Log 1 was sealed before anything was final in it.
	final.Checkpoint = in(2, nil)
	db, err := pebble.Open("node/index", &pebble.Options{
		FS: d.fs, FormatMajorVersion: pebble.FormatNewest, Logger: silent{},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Set([]byte(layout.FinalKey), ledger.Encode(final), pebble.Sync); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	put(t, d.fs, file(2), in(2, nil))
	if got, _ := d.check(t); len(got) > 0 {
		t.Fatal(got)
	}
	old := contents(t, d.fs, "node")[file(0)]
	for name, c := range map[string]struct {
		file uint64
		note []byte // nil removes the file
		at   string // the reported path, or empty for none
		want string
		okay bool // whether the report is only a note
	}{
		"log 1 has one too": {1, in(1, nil), "", "", true},
		"log 0 has none":    {0, nil, "", "", true},
		"the newest is missing, as when a log begins": {2, nil, "log/2/checkpoint",
			"normal after a crash at the start of a log", true},
		"log 2's under log 1": {1, in(2, nil), "log/1/checkpoint",
			"it belongs to log 2", false},
		"log 0's under log 2":       {2, old, "log/2/checkpoint", "it belongs to log 0", false},
		"a log that does not exist": {3, in(3, nil), "log/3/checkpoint", "the newest is 2", false},
		"a sealed log with another root": {0, in(0, func(c *tlog.Checkpoint) { c.Root[0]++ }), member,
			"different root", false},
		"a sealed log of a larger tree": {0, in(0, func(c *tlog.Checkpoint) { c.Size++ }), member,
			"different root", false},
		"a sealed log of a size within a block": {0, in(0, func(c *tlog.Checkpoint) { c.Size-- }), member,
			"different root", false},
		"another channel": {0,
			in(0, func(c *tlog.Checkpoint) { c.Origin = "test.example/other/0" }), member, "wrong-origin", false},
		"leading zeros": {0,
			in(0, func(c *tlog.Checkpoint) { c.Origin = "test.example/main/00" }), member, "wrong-origin", false},
	} {
		if c.note == nil {
			if err := d.fs.Remove(file(c.file)); err != nil {
				t.Fatal(err)
			}
		} else {
			put(t, d.fs, file(c.file), c.note)
		}
		got, _ := d.check(t)
		if c.at == "" && len(got) > 0 ||
			c.at != "" && (len(got) != 1 || got[0].Path != c.at || !strings.Contains(got[0].What, c.want) ||
				got[0].Note != c.okay) {
			t.Errorf("%s: %v, want %s: %s", name, got, c.at, c.want)
		}
		for _, log := range []uint64{1, 3} {
			_ = d.fs.Remove(file(log))
		}
		put(t, d.fs, file(0), old)
		put(t, d.fs, file(2), in(2, nil))
	}
	put(t, d.fs, "node/log/02/checkpoint", old)
	if got, _ := d.check(t); len(got) != 1 || !strings.Contains(got[0].What, "not a file that a node writes") {
		t.Errorf("%v", got)
	}
}

// TestSkippedLog covers a member that signed alone in log 1, while the others opened log 3 from an earlier block. Its
// directory is valid, but would not be if it had signed in log 3.
func TestSkippedLog(t *testing.T) {
	l := openLogs(t)
	end := l.states[len(l.states)-1]
	for log, sound := range map[uint64]bool{1: true, 4: false} {
		m := &commit.Signed{
			Statement: commit.Statement{Log: log, Height: end.Channel().Height, Size: end.Size(), Root: ledger.Hash{1}},
		}
		got := fsck.CompareLeftOut(m, &ledger.Opening{Log: log, Start: ledger.Position{Height: 1}}, l.blocks...)
		if len(got) < 2 || slices.ContainsFunc(got, func(f fsck.Finding) bool { return f.Note != sound }) {
			t.Errorf("log %d: %v", log, got)
		}
	}
}

func TestSealedLogEndsBeforeNextBegins(t *testing.T) {
	l := openLogs(t)
	at := func(log uint64, block int) *tlog.Verified {
		st := l.states[block]
		return &tlog.Verified{
			Checkpoint: tlog.Checkpoint{Origin: l.c.Set.Origin(log), Size: st.Size(), Root: st.Root()},
		}
	}
	long := openLogs(t)
	for range ledger.MaxPending - 1 {
		long.block(t, nil)
	}
	longer := *long
	longer.block(t, nil)
	for _, c := range []struct {
		name    string
		newest  uint64
		missing bool
		sealed  []*tlog.Verified
		blocks  [][][]byte
		want    string
		note    bool
	}{
		{"each where the next began", 4, false, []*tlog.Verified{at(0, 1), at(3, 3)}, l.blocks, "", false},
		{"each before", 4, false, []*tlog.Verified{at(0, 0), at(3, 1)}, l.blocks, "", false},
		{"logs without a block", 9, false, []*tlog.Verified{at(0, 1), at(1, 1), at(2, 0), at(3, 3), at(4, 4), at(8, 4)},
			l.blocks, "", false},
		{"log 0 beyond the beginning of log 3", 4, false, []*tlog.Verified{at(0, 2)}, l.blocks,
			"log 3 began at size", false},
		{"log 2 beyond the beginning of log 3", 4, false, []*tlog.Verified{at(2, 3)}, l.blocks,
			"log 3 began at size", false},
		{"log 3 beyond the beginning of log 4", 4, false, []*tlog.Verified{at(3, 4)}, l.blocks,
			"log 4 began at size", false},
		{"a block of a later log than the newest checkpoint", 3, false, nil, l.blocks,
			"the last block belongs to log 4", false},
		{"missing, just begun", 4, true, nil, l.blocks, "normal after a crash", true},
		{"missing, and it has no block", 5, true, nil, long.blocks, "normal after a crash", true},
		{"missing, and it has as many blocks as may wait", 4, true, nil, long.blocks, "normal after a crash", true},
		{"missing for long", 4, true, nil, longer.blocks, "is missing", false},
	} {
		got := fsck.CompareLogs(c.newest, c.missing, c.sealed, c.blocks...)
		if c.want == "" && len(got) > 0 ||
			c.want != "" && (len(got) != 1 || !strings.Contains(got[0].What, c.want) || got[0].Note != c.note) {
			t.Errorf("%s: %v, want %q", c.name, got, c.want)
		}
	}
}
