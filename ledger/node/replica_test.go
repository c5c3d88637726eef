package node_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
)

// A testReplica is a replica in memory, which the test feeds from the log of a consortium of four.
type testReplica struct {
	*node.Replica
	t    *testing.T
	cfg  node.Config
	copy *node.Copy
	log  *ledgertest.Chronicle
	sent int // entries that the copy was given
}

func newTestReplica(t *testing.T) *testReplica {
	c := ledgertest.BootstrapGoverned(1, 4, 1)
	r := &testReplica{
		t:   t,
		log: ledgertest.NewChronicle(c),
		cfg: node.Config{FS: vfs.NewMem(), Dir: "node", Engines: policies.NewEngines(),
			Genesis: c.Genesis,
			Now:     (&ledgertest.Clock{}).Now, Log: slog.New(slog.DiscardHandler)},
	}
	if err := node.Init(r.cfg); err != nil {
		t.Fatal(err)
	}
	r.open(c.Policy())
	return r
}

func (r *testReplica) open(trust tlog.NoteVerifier) {
	r.t.Helper()
	copies := make(chan *node.Copy, 1)
	source := node.ReplicaConfig{Trust: trust, Follow: func(_ context.Context, to *node.Copy) { copies <- to }}
	n, err := node.OpenReplica(r.cfg, source)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = n.Close() })
	r.Replica, r.copy = n, <-copies
	r.sent = int(r.copy.Position().Size)
}

// restart closes the replica, checks its directory and opens it again.
func (r *testReplica) restart(trust tlog.NoteVerifier) {
	r.t.Helper()
	if err := r.Close(); err != nil {
		r.t.Fatal(err)
	}
	findings, _, err := fsck.Check(fsck.Config{FS: r.cfg.FS, Dir: "node", Engines: policies.NewEngines()})
	if err != nil || fsck.Differs(findings) {
		r.t.Fatalf("fsck: %v, %v", findings, err)
	}
	r.open(trust)
}

// cosign cosigns the log some seconds after the start, and returns its head.
func (r *testReplica) cosign(seconds int) ledger.Head {
	r.log.Cosign(ledgertest.Start.Add(time.Duration(seconds)*time.Second), "ca-a", "ca-b", "ca-c", "ca-d")
	h, _ := r.log.Head(r.t.Context())
	return h
}

// grow adds a block to the log and cosigns it.
func (r *testReplica) grow(seconds int) ledger.Head {
	c, at := r.log.C, ledgertest.Start.Add(time.Duration(seconds)*time.Second)
	der := c.Device(fmt.Sprint("ACME-", seconds), "acme-cells.example", 0)
	r.log.Block(at, state.Direct{},
		c.Tx(at, ledgertest.TxOptions{Nonce: uint64(seconds)}, [][]byte{ledgertest.Publish(der)}, "acme-cells/line"))
	return r.cosign(seconds)
}

// send appends the entries up to the head end, under the checkpoint of another head.
func (r *testReplica) send(end, under ledger.Head) {
	r.t.Helper()
	if err := r.copy.Append(r.log.Entries[r.sent:end.Size], under.Note); err != nil {
		r.t.Fatal(err)
	}
	r.sent = int(end.Size)
}

func (r *testReplica) serves(want ledger.Head) {
	r.t.Helper()
	got, _ := r.Head(r.t.Context())
	if got.Origin != want.Origin || got.Size != want.Size || !got.Time.Equal(want.Time) {
		r.t.Fatalf("the replica serves size %d of %q as of %v, want size %d of %q as of %v",
			got.Size, got.Origin, got.Time, want.Size, want.Origin, want.Time)
	}
}

func TestReplicaTimeNeverGoesBack(t *testing.T) {
	r := newTestReplica(t)
	first := r.grow(1)
	r.send(first, first)
	renewed := r.cosign(31)
	r.send(renewed, renewed)
	r.serves(renewed)
	r.send(first, first)
	r.serves(renewed)
	r.restart(r.log.C.Policy())
	r.serves(renewed)

	// The stored checkpoint stays hidden if the trust policy does not accept it.
	r.restart(ledgertest.Bootstrap(2, 4).Policy())
	r.serves(ledger.Head{})
	r.send(renewed, renewed)
	r.serves(renewed)
}

// TestReplicaAdvancesBehindABusyLog checks that a replica advances although every page arrives with a checkpoint that
// is further ahead.
func TestReplicaAdvancesBehindABusyLog(t *testing.T) {
	r := newTestReplica(t)
	var heads []ledger.Head
	for i := range 6 {
		heads = append(heads, r.grow(i+1))
	}
	r.send(heads[0], heads[1])
	r.serves(ledger.Head{})
	r.send(heads[2], heads[3])
	r.serves(heads[1])
	r.send(heads[4], heads[5])
	r.serves(heads[3])
	r.restart(r.log.C.Policy())
	r.serves(heads[3])
}

func TestReplicaStoresPartsWhileItCatchesUp(t *testing.T) {
	r := newTestReplica(t)
	r.cfg.Part = 1
	r.restart(r.log.C.Policy())
	part, _, last := r.grow(1), r.grow(2), r.grow(3)
	r.send(part, last)
	r.restart(r.log.C.Policy())
	if r.serves(ledger.Head{}); r.sent != int(part.Size) {
		t.Fatalf("the replica stored %d entries, want %d", r.sent, part.Size)
	}
	r.send(last, last)
	r.serves(last)
}

// TestReplicaReportsABadPart checks that a part which fails in the background is neither stored nor skipped.
func TestReplicaReportsABadPart(t *testing.T) {
	r := newTestReplica(t)
	r.cfg.Part = 1
	r.restart(r.log.C.Policy())
	good, bad, next, last := r.grow(1), r.grow(2), r.grow(3), r.grow(4)
	r.send(good, last)
	entries := slices.Clone(r.log.Entries[good.Size:bad.Size])
	entries[0], entries[1] = entries[1], entries[0]
	err := errors.Join(r.copy.Append(entries, last.Note), r.copy.Append(r.log.Entries[bad.Size:next.Size], last.Note))
	if size := r.copy.Position().Size; !errors.Is(err, state.ErrBadEntries) || size != good.Size {
		t.Fatalf("the replica has stored %d entries, want %d: %v", size, good.Size, err)
	}
	r.send(bad, last)
	r.send(next, last)
	r.send(last, last)
	r.serves(last)
}

func TestReplicaFollowsMembersAndLogs(t *testing.T) {
	r := newTestReplica(t)
	c := r.log.C
	document := c.After(c.Set, c.Rotates("ca-b", 2, ledger.KeyCosigning))
	next, err := ledger.ParseMemberSet(document)
	if err != nil {
		t.Fatal(err)
	}
	at := ledgertest.Start.Add(time.Second)
	r.log.Block(at, state.Direct{}, c.ChangeMembers(c.Set, document, at, 100, r.log.State.Size())...)
	changed := r.cosign(1)
	r.send(changed, changed)
	r.serves(changed)

	// A quorum of the earlier set is no longer enough.
	r.grow(2)
	r.log.Cosign(at, "ca-a", "ca-b", "ca-c")
	byFormer, _ := r.log.Head(t.Context())
	if err := r.copy.Append(r.log.Entries[r.sent:], byFormer.Note); err == nil ||
		r.copy.Position().Size != changed.Size {
		t.Fatalf("a checkpoint of the former members: %v", err)
	}
	r.log.Elect(next)
	head := r.cosign(2)
	r.send(head, head)
	r.serves(head)

	abandoned := r.log.Fork()
	r.log.Reopen(1)
	later := r.cosign(3)
	r.send(later, later)
	r.send(head, head)
	r.serves(later)
	if note, err := r.Sealed(t.Context(), 0); err != nil || !slices.Equal(note, head.Note) {
		t.Errorf("the checkpoint of the sealed log: %q, %v", note, err)
	}
	r.log = abandoned
	lost := r.grow(4)
	if err := r.copy.Append(r.log.Entries[r.sent:], lost.Note); err == nil ||
		!strings.Contains(err.Error(), "abandoned") {
		t.Errorf("entries of the sealed log: %v", err)
	}
	r.restart(next.Policy(1))
	r.serves(later)
}

func TestReplicaRefusesAFork(t *testing.T) {
	r := newTestReplica(t)
	fork := r.log.Fork()
	head := r.grow(1)
	r.send(head, head)
	r.log = fork
	other := r.grow(2)
	if err := r.copy.Append(nil, other.Note); err == nil {
		t.Error("the replica accepted another root for its size")
	}
	r.serves(head)
}

func TestReplicaRefusesAMembersDirectory(t *testing.T) {
	c, fs := ledgertest.Bootstrap(1, 1), vfs.NewMem()
	mustInit(t, c, fs)
	cfg := nodetest.Config(c, fs, &ledgertest.Clock{})
	n, err := node.Open(t.Context(), cfg)
	if err != nil || n.Close() != nil {
		t.Fatal(err)
	}
	if _, err := node.OpenReplica(cfg, node.ReplicaConfig{}); !errors.Is(err, node.ErrMemberData) {
		t.Errorf("got %v, want ErrMemberData", err)
	}
}
