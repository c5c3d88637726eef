package verify_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// epochOf drafts the receipt of the epoch that ends a tree.
func (w *world) epochOf(size uint64) *draft {
	d := w.draft(size-1, size)
	d.receipt = &ledger.ReceiptExtra{Version: 1, Before: w.entries[size-1], After: []byte{}}
	return d
}

// snapshot returns the snapshot of the tree of the given size, whose last entry must be an epoch.
func (w *world) snapshot(size uint64, mutate ...func(*draft)) []byte {
	return append(ledger.SnapshotHead(w.epochOf(size).do(mutate...)), zipped(w.statuses(size))...)
}

// statuses returns all status chunks of the tree of a size.
func (w *world) statuses(size uint64) (out []byte) {
	for _, c := range w.chunks[size-1] {
		out = append(out, c[:]...)
	}
	return out
}

func zipped(data []byte) []byte {
	var out bytes.Buffer
	zip := gzip.NewWriter(&out)
	zip.Write(data)
	zip.Close()
	return out.Bytes()
}

// snapshot adds a vector whose status is a snapshot that mutate has edited.
func (s *suite) snapshot(name, want string, mutate func(file []byte) []byte) {
	w := s.four
	s.add("snapshot: "+name, want, func(v *vector) { v.Status = mutate(w.snapshot(w.size())) })
}

// snapshots adds the vectors of status snapshots.
func (s *suite) snapshots() {
	w := s.four
	for serial, want := range map[string]string{
		"ACME-A":  "good",
		"ACME-A2": "good",
		"ACME-R":  "good",
		"ACME-R2": "good",
		"ACME-S":  "suspended",
		"ACME-S2": "suspended",
		"ACME-K":  "revoked",
		"ACME-K2": "revoked",
	} {
		s.add("snapshot: "+serial, want, func(v *vector) {
			v.Cert = w.certs[serial]
			v.Receipt, v.Status = w.receiptOf(w.indexOf[serial], w.size(), v.Cert).file(), w.snapshot(w.size())
		})
	}
	const bad = "bad-snapshot-file"
	receipt := w.epochOf(w.size()).file()
	body := w.snapshot(w.size())[len(ledger.SnapshotHead(receipt)):]
	head := func(format string, args ...any) func([]byte) []byte {
		return func([]byte) []byte { return slices.Concat(fmt.Appendf(nil, format, args...), receipt, body) }
	}
	n := len(receipt)
	s.snapshot("another version", bad, head("quorate/snapshot/2\n%d\n", n))
	s.snapshot("lines ended by CR LF", bad, head("quorate/snapshot/1\r\n%d\r\n", n))
	s.snapshot("no length", bad, head("quorate/snapshot/1\n"))
	s.snapshot("empty length", bad, head("quorate/snapshot/1\n\n"))
	s.snapshot("length with a leading zero", bad, head("quorate/snapshot/1\n0%d\n", n))
	s.snapshot("length with a sign", bad, head("quorate/snapshot/1\n+%d\n", n))
	s.snapshot("negative length", bad, head("quorate/snapshot/1\n-%d\n", n))
	s.snapshot("length with a space", bad, head("quorate/snapshot/1\n %d\n", n))
	s.snapshot("length of seven digits", bad, head("quorate/snapshot/1\n1%06d\n", n))
	s.snapshot("length 0", "bad-proof-file", head("quorate/snapshot/1\n0\n"))
	s.snapshot("length one short", "bad-checkpoint", head("quorate/snapshot/1\n%d\n", n-1))
	s.snapshot("length one long", "bad-checkpoint", head("quorate/snapshot/1\n%d\n", n+1))
	padded := func(n int) func([]byte) []byte {
		return func([]byte) []byte {
			return append(fmt.Appendf(nil, "quorate/snapshot/1\n%d\n", n), make([]byte, n)...)
		}
	}
	s.snapshot("a proof at the limit", "bad-proof-file", padded(tlog.MaxProof))
	s.snapshot("a proof over the limit", bad, padded(tlog.MaxProof+1))
	s.snapshot("nothing but the first line", bad, func([]byte) []byte { return []byte(ledger.SnapshotLine) })
	s.snapshot("cut in the length", bad, func([]byte) []byte { return []byte(ledger.SnapshotLine + "12") })
	s.snapshot("cut in the proof", bad, func(f []byte) []byte { return f[:100] })
	s.snapshot("cut after the proof", bad, func(f []byte) []byte { return f[:len(f)-len(body)] })
	s.snapshot("a byte missing", bad, func(f []byte) []byte { return f[:len(f)-1] })
	s.snapshot("a trailing byte", bad, func(f []byte) []byte { return append(f, 0) })
	s.snapshot("a second gzip member", bad, func(f []byte) []byte { return append(f, zipped(nil)...) })
	s.snapshot("a wrong checksum", bad, func(f []byte) []byte { f[len(f)-5] ^= 1; return f })
	s.snapshot("a reserved block type", bad, func(f []byte) []byte { f[len(f)-len(body)+10] |= 6; return f })
	s.snapshot("not compressed", bad, func(f []byte) []byte {
		return append(f[:len(f)-len(body)], w.statuses(w.size())...)
	})
	chunks := func(edit func(c []byte) []byte) func([]byte) []byte {
		return func(f []byte) []byte { return append(f[:len(f)-len(body)], zipped(edit(w.statuses(w.size())))...) }
	}
	s.snapshot("a chunk missing", bad, chunks(func(c []byte) []byte { return c[:len(c)-ledger.ChunkSize] }))
	s.snapshot("a short chunk", bad, chunks(func(c []byte) []byte { return c[:len(c)-1] }))
	s.snapshot("an extra chunk", bad, chunks(func(c []byte) []byte {
		return append(c, make([]byte, ledger.ChunkSize)...)
	}))
	const root = "wrong-status-root"
	s.snapshot("a bit of the entry's status changed", root, chunks(func(c []byte) []byte { c[3] ^= 1; return c }))
	s.snapshot("a bit of another status changed", root, chunks(func(c []byte) []byte { c[len(c)-1] ^= 0x80; return c }))
	s.snapshot("two chunks swapped", root, chunks(func(c []byte) []byte {
		return slices.Concat(c[ledger.ChunkSize:], c[:ledger.ChunkSize])
	}))
	s.snapshot("the chunks of an older epoch", root, chunks(func([]byte) []byte {
		return w.statuses(w.sizes[len(w.sizes)-2])
	}))
	mutated := func(mutate func(*draft)) func([]byte) []byte {
		return func([]byte) []byte { return w.snapshot(w.size(), mutate) }
	}
	s.snapshot("a quorum less one", "quorum-not-reached", mutated(func(d *draft) { d.members = d.members[:2] }))
	s.snapshot("one member twice", "duplicate-cosigner", mutated(func(d *draft) {
		d.members = append(d.members[:2], d.members[0])
	}))
	s.snapshot("one liar claims a new time", "stale", mutated(times(asOf, asOf-86400, asOf-86400)))
	s.snapshot("a liar and a member that is behind claim a new time", "stale", mutated(times(asOf, asOf, asOf-86400)))
	s.snapshot("from the future", "from-the-future", mutated(times(asOf+86400, asOf+86400, asOf+86400)))
	s.snapshot("too old", "stale", mutated(times(asOf-86400, asOf-86400, asOf-86400)))
	s.snapshot("the extra data of a status proof", "bad-extra", mutated(func(d *draft) {
		d.receipt, d.status = nil, w.statusOf(0, w.size(), 0).status
	}))
	s.snapshot("an epoch that is not in the tree", "not-included", mutated(func(d *draft) {
		d.receipt.Before = w.entries[w.sizes[1]-1]
	}))
	s.snapshot("an older epoch under a newer checkpoint", "epoch-not-last", func([]byte) []byte {
		size := w.sizes[3]
		o := w.draft(size-1, w.size())
		o.receipt = &ledger.ReceiptExtra{Version: 1, Before: w.entries[size-1], After: []byte{}}
		return append(ledger.SnapshotHead(o.file()), zipped(w.statuses(size))...)
	})
	s.snapshot("the epoch in two parts", "good", mutated(func(d *draft) {
		d.receipt.Before, d.receipt.After = d.receipt.Before[:50], d.receipt.Before[50:]
	}))
	last := func(entry []byte) *world { return w.with(map[uint64][]byte{w.size() - 1: entry}) }
	s.snapshot("a transaction that ends the tree", "not-an-epoch", func([]byte) []byte {
		return last(w.entries[w.indexOf["ACME-A"]-1]).snapshot(w.size())
	})
	s.snapshot("an epoch that begins after itself", "epoch-mismatch", func([]byte) []byte {
		e, err := ledger.ParseEntry(w.entries[w.size()-1])
		if err != nil {
			panic(err)
		}
		e.Epoch.First = w.size()
		return last(e.Epoch.Encode()).snapshot(w.size())
	})
	s.add("snapshot: from before the publication", "index-not-covered", func(v *vector) {
		v.Cert = w.certs["ACME-A2"]
		v.Receipt = w.receiptOf(w.indexOf["ACME-A2"], w.size(), v.Cert).file()
		v.Status = w.snapshot(w.sizes[1])
	})
	// These members sign anything: a publication without a status, and an epoch of another history at the publication's
	// index.
	e, err := ledger.ParseEntry(w.entries[w.size()-1])
	if err != nil {
		panic(err)
	}
	blank := make([]ledger.Chunk, 2)
	e.Epoch.StatusRoot = chunkTree(blank).Root()
	none := last(e.Epoch.Encode())
	none.chunks = map[uint64][]ledger.Chunk{w.size() - 1: blank}
	s.snapshot("no status", "no-status", func([]byte) []byte { return none.snapshot(w.size()) })
	index := w.indexOf["ACME-A"]
	e.Epoch.First, e.Epoch.StatusRoot = 0, chunkTree(blank[:1]).Root()
	fork := w.with(map[uint64][]byte{index: e.Epoch.Encode()})
	fork.entries, fork.chunks = fork.entries[:index+1], map[uint64][]ledger.Chunk{index: blank[:1]}
	s.snapshot("an epoch at the entry's index", "index-not-covered", func([]byte) []byte {
		return fork.snapshot(index + 1)
	})
}

// TestSnapshot checks the counts and the statuses of a snapshot.
func TestSnapshot(t *testing.T) {
	w := history(t)
	p := w.c.Policy()
	file := w.snapshot(w.size())
	s, err := verify.ReadSnapshot(p, bytes.NewReader(file))
	testkit.Check(t, err)
	if s.LogIndex != w.size()-1 || s.Counts[ledger.Good] != 1040 || s.Counts[ledger.Suspended] != 2 ||
		s.Counts[ledger.Revoked] != 2 ||
		s.Counts[0]+s.Counts[1]+s.Counts[2]+s.Counts[3] != s.LogIndex {
		t.Errorf("epoch %d, counts %v", s.LogIndex, s.Counts)
	}
	index := w.indexOf["ACME-K2"]
	if st, err := s.VerifiedStatus(index); err != nil || st.Status != ledger.Revoked || st.Cause != nil ||
		st.AsOf.Unix() != asOf {
		t.Errorf("%+v %v", st, err)
	}
}

// TestSnapshotReadIsBounded checks that ReadSnapshot reads only as much of an endless input as a quorum has signed, and
// very little of an input that is not a snapshot.
func TestSnapshotReadIsBounded(t *testing.T) {
	w := smallWorld(t, 1)
	good := w.snapshot(w.size())
	for _, c := range []struct {
		name string
		file []byte
		most int
	}{
		{"a good one", good, len(good) + 8192},
		{"not signed by this consortium", w.snapshot(w.size(), func(d *draft) { d.members = nil }), len(good) + 8192},
		{"endless empty blocks", slices.Concat(good[:len(good)-len(zipped(w.statuses(w.size())))+10],
			bytes.Repeat([]byte{0, 0, 0, 0xff, 0xff}, 20_000)), len(good) + 32<<10},
		{"not a snapshot", []byte(strings.Repeat("0", 100)), 8192},
	} {
		r := &counted{r: io.MultiReader(bytes.NewReader(c.file), endless{})}
		if _, err := verify.ReadSnapshot(w.c.Policy(), r); err == nil || r.n > c.most {
			t.Errorf("%s: %d bytes read, at most %d; %v", c.name, r.n, c.most, err)
		}
	}
}

func TestSnapshotReadErrorIsNotARefusal(t *testing.T) {
	w := smallWorld(t, 1)
	good := w.snapshot(w.size())
	broken := errors.New("the disk is broken")
	for _, n := range []int{0, 10, 25, 100, len(good) - 20, len(good) - 1, len(good)} {
		_, err := verify.ReadSnapshot(w.c.Policy(), io.MultiReader(bytes.NewReader(good[:n]), failing{broken}))
		if _, refused := reason.CodeOf(err); refused || !errors.Is(err, broken) {
			t.Errorf("after %d bytes: %v", n, err)
		}
	}
}

type counted struct {
	r io.Reader
	n int
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += n
	return n, err
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { clear(p); return len(p), nil }

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

func code(err error) reason.Code { c, _ := reason.CodeOf(err); return c }

// FuzzSnapshot checks that the reader never panics, and accepts only what the members signed.
func FuzzSnapshot(f *testing.F) {
	w := smallWorld(f, 1)
	good := w.snapshot(w.size())
	f.Add(good)
	f.Add([]byte(ledger.SnapshotLine + "12\n"))
	p := w.c.Policy()
	f.Fuzz(func(t *testing.T, file []byte) {
		s, err := verify.ReadSnapshot(p, bytes.NewReader(file))
		if err == nil && (s.Size != w.size() || !bytes.HasSuffix(s.Encode(), zipped(w.statuses(w.size())))) {
			t.Fatal("accepted an unsigned snapshot")
		}
	})
}
