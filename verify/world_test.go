package verify_test

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A world is a consortium's log, with the status chunks of every epoch. Its members sign whatever a test asks, so that
// each case breaks only one rule.
type world struct {
	t       testing.TB
	c       *ledgertest.Consortium
	n, q    int
	entries [][]byte
	chunks  map[uint64][]ledger.Chunk // by the epoch's log index
	certs   map[string][]byte         // by device serial
	// log indexes, by device serial for publications and by "change/..." for status changes
	indexOf map[string]uint64
	sizes   []uint64 // after each block

	head  *state.State
	store *ledgertest.MemStore
	now   time.Time
	nonce uint64
}

func newWorld(t testing.TB, members int) *world {
	t.Helper()
	return worldOf(t, ledgertest.Bootstrap(7, members), members)
}

// worldOf returns the world that starts with a consortium's genesis block.
func worldOf(t testing.TB, c *ledgertest.Consortium, members int) *world {
	t.Helper()
	w := &world{
		t: t, c: c, n: members, q: 2*members/3 + 1, chunks: map[uint64][]ledger.Chunk{}, certs: map[string][]byte{},
		indexOf: map[string]uint64{}, store: &ledgertest.MemStore{}, now: ledgertest.Start,
	}
	b, err := ledger.ParseBlock(c.Genesis)
	testkit.Check(t, err)
	w.head = state.Empty(w.store)
	w.apply(b)
	return w
}

// device generates a certificate that expires at until, or never if until is zero.
func (w *world) device(serial string, until time.Time) []byte {
	p, _ := profile.ByID(1)
	der, err := ca.SelfIssue(ca.SelfIssueConfig{
		Profile:   p,
		Key:       w.c.Key("device/" + serial),
		Serial:    serial,
		DNSNames:  []string{strings.ToLower(serial) + ".acme-cells.example"},
		NotBefore: ledgertest.Start.Add(-time.Hour),
		NotAfter:  until,
		Rand:      bytes.NewReader(bytes.Repeat([]byte{0x42}, 64)),
	})
	testkit.Check(w.t, err)
	w.certs[serial] = der
	return der
}

// apply executes a block, compares its status root with the world's own chunks, and makes it final.
func (w *world) apply(b *ledger.Block) {
	w.t.Helper()
	e, err := state.Execute(w.head, b, state.Direct{})
	testkit.Check(w.t, err)
	for _, r := range e.Results {
		for _, v := range r.Verdicts {
			if v.Code != reason.Accepted {
				w.t.Fatalf("height %d: %s", b.Header.Height, v.Code)
			}
		}
	}
	w.store.Put(e.State.Writes())
	e.State.Detach()
	var chunks []ledger.Chunk
	if len(w.sizes) > 0 {
		chunks = slices.Clone(w.chunks[w.sizes[len(w.sizes)-1]-1])
	}
	w.head, w.entries = e.State, append(w.entries, e.Entries...)
	last := uint64(len(w.entries)) - 1
	chunks = append(chunks, make([]ledger.Chunk, ledger.Chunks(last)-uint64(len(chunks)))...)
	for _, raw := range e.Entries {
		entry, err := ledger.ParseEntry(raw)
		testkit.Check(w.t, err)
		if entry.Op != nil {
			for _, r := range entry.Op.Effects.Runs {
				for i := r.First; i < r.First+r.Count; i++ {
					chunks[i/ledger.ChunkEntries].Set(i, r.Status)
				}
			}
		}
		if entry.Epoch != nil && entry.Epoch.StatusRoot != chunkTree(chunks).Root() {
			w.t.Fatalf("height %d: the status root differs", b.Header.Height)
		}
	}
	w.chunks[last] = chunks
	w.sizes = append(w.sizes, last+1)
}

// block executes a block with one transaction, and returns the log index of its first operation.
func (w *world) block(signer string, bodies ...[]byte) uint64 {
	w.t.Helper()
	w.nonce++
	w.now = w.now.Add(time.Second)
	first := uint64(len(w.entries)) + 1
	b, _, err := w.c.Block(w.head.Channel(), w.now, 1,
		w.c.Tx(w.now, ledgertest.TxOptions{Nonce: w.nonce}, bodies, strings.Fields(signer)...))
	testkit.Check(w.t, err)
	w.apply(b)
	return first
}

// publish publishes one certificate for each device, all in one block.
func (w *world) publish(serials ...string) {
	w.t.Helper()
	var bodies [][]byte
	for _, s := range serials {
		bodies = append(bodies, ledgertest.Publish(w.certs[s]))
	}
	first := w.block("acme-cells/line", bodies...)
	for i, s := range serials {
		w.indexOf[s] = first + uint64(i)
	}
}

// change changes the status of devices, in one block each.
func (w *world) change(action ledger.Action, why uint64, serials ...string) {
	w.t.Helper()
	for _, s := range serials {
		index := w.indexOf[s]
		w.indexOf[fmt.Sprintf("change/%d/%s", action, s)] = w.block("acme-cells/admin-1 acme-cells/admin-2",
			ledgertest.Change(ledger.StatusChange{
				Action: action, Scope: ledger.ScopeCertificate, Target: ledger.Sum(w.c.SPKI("device/" + s)),
				LogIndex: &index, Reason: why,
			}))
	}
}

func (w *world) size() uint64 { return uint64(len(w.entries)) }

// with returns a copy of the world with some entries replaced. An entry just past the end is appended.
func (w *world) with(entries map[uint64][]byte) *world {
	other := *w
	other.entries = slices.Clone(w.entries)
	for len(entries) > 0 {
		for i, raw := range entries {
			switch {
			case i < other.size():
				other.entries[i] = raw
			case i == other.size():
				other.entries = append(other.entries, raw)
			default:
				continue
			}
			delete(entries, i)
		}
	}
	return &other
}

func tree(entries [][]byte) *tlog.ChunkTree {
	hashes := make([]tlog.Hash, len(entries))
	for i, l := range entries {
		hashes[i] = tlog.LeafHash(l)
	}
	return tlog.NewChunkTree(hashes)
}

func chunkTree(chunks []ledger.Chunk) *tlog.ChunkTree {
	hashes := make([]tlog.Hash, len(chunks))
	for i := range chunks {
		hashes[i] = tlog.LeafHash(chunks[i][:])
	}
	return tlog.NewChunkTree(hashes)
}

func member(i int) string { return "ca-" + string(rune('a'+i)) }

// A cosigner describes a cosignature: its key, its time in seconds, and the name to sign under.
type cosigner struct {
	key, name string
	time      int64
}

// A draft is a proof file before it is signed and encoded, so that a test can edit its parts.
type draft struct {
	w       *world
	receipt *ledger.ReceiptExtra
	status  *ledger.StatusExtra
	extra   []byte // replaces the receipt's or status proof's extra data
	raw     []byte // replaces the note that the following fields describe
	index   uint64
	path    []tlog.Hash
	c       tlog.Checkpoint
	signed  *tlog.Checkpoint // the checkpoint to sign, if it differs from c
	logs    []string         // names of the log keys that sign
	members []cosigner
	lines   []tlog.Signature // further signature lines, used verbatim
}

// asOf is the default time of cosignatures.
var asOf = ledgertest.Start.Add(time.Hour).Unix()

func (w *world) draft(index, size uint64) *draft {
	at := tree(w.entries[:size])
	d := &draft{w: w, index: index, path: at.Path(index), logs: []string{"ca-a/log"},
		c: tlog.Checkpoint{Origin: w.c.Set.Origin(0), Size: size, Root: at.Root()}}
	for i := range w.q {
		d.members = append(d.members, cosigner{
			key: member(i) + "/cosigning", name: w.c.Set.CosignerName(member(i)), time: asOf,
		})
	}
	return d
}

// receiptOf drafts the receipt of an entry in the tree of the given size.
func (w *world) receiptOf(index, size uint64, der []byte) *draft {
	w.t.Helper()
	before, after, err := ledger.SplitPublication(w.entries[index], der)
	testkit.Check(w.t, err)
	d := w.draft(index, size)
	d.receipt = &ledger.ReceiptExtra{Version: 1, Before: before, After: after}
	return d
}

// statusOf drafts an entry's status proof in the tree of the given size, which must end with an epoch. The cause is a
// log index, or 0 for none.
func (w *world) statusOf(index, size, cause uint64) *draft {
	d := w.draft(size-1, size)
	chunks := w.chunks[size-1]
	d.status = &ledger.StatusExtra{
		Version: 1,
		Epoch:   w.entries[size-1],
		Number:  index / ledger.ChunkEntries,
		Chunk:   slices.Clone(chunks[index/ledger.ChunkEntries][:]),
		Path:    chunkTree(chunks).Path(index / ledger.ChunkEntries),
	}
	if cause != 0 {
		d.status.Cause = w.cause(cause, size)
	}
	return d
}

func (w *world) cause(index, size uint64) *ledger.StatusCause {
	return &ledger.StatusCause{Index: index, Entry: w.entries[index], Path: tree(w.entries[:size]).Path(index)}
}

func (d *draft) note() []byte {
	if d.raw != nil {
		return d.raw
	}
	c := d.c
	if d.signed != nil {
		c = *d.signed
	}
	var sigs []tlog.Signature
	for _, k := range d.logs {
		sigs = append(sigs, tlog.SignCheckpoint(c, c.Origin, d.w.c.Key(k)))
	}
	for _, m := range d.members {
		sigs = append(sigs, tlog.Cosign(c, m.name, uint64(m.time), d.w.c.Key(m.key)))
	}
	return tlog.FormatNote(d.c, append(sigs, d.lines...))
}

func (d *draft) file() []byte {
	p := tlog.Proof{Extra: d.extra, Index: d.index, Path: d.path, Note: d.note()}
	switch {
	case d.extra != nil:
	case d.receipt != nil:
		p.Extra = ledger.Encode(d.receipt)
	case d.status != nil:
		p.Extra = ledger.Encode(d.status)
	}
	return p.Format()
}

// do edits the draft and returns its file.
func (d *draft) do(mutate ...func(*draft)) []byte {
	for _, f := range mutate {
		f(d)
	}
	return d.file()
}

// times sets the cosignature times, one per member.
func times(ts ...int64) func(*draft) {
	return func(d *draft) {
		d.members = nil
		for i, t := range ts {
			d.members = append(d.members, cosigner{member(i) + "/cosigning", d.w.c.Set.CosignerName(member(i)), t})
		}
	}
}

func public(k ed25519.PrivateKey) ed25519.PublicKey { return k.Public().(ed25519.PublicKey) }
