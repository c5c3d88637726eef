package commit_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// crossing is ca-a's machine, three of whose four members hear each other, at a height that gives ca-b another
// cosigning key, and at the one after it.
type crossing struct {
	t   *testing.T
	w   *world
	m   *commit.Machine
	now ledger.Millis

	finals, signs []uint64 // heights
	released      []uint64 // sizes, in the order in which peers were told
	note          []tlog.Signature
}

func newCrossing(t *testing.T) *crossing {
	c := ledgertest.Found(31, 4)
	w := &world{t: t, c: c, policy: c.Set.Policy(0), store: &ledgertest.MemStore{}}
	b, err := ledger.ParseBlock(c.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	x, err := state.Execute(state.Empty(w.store), b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	w.store.Put(x.State.Writes())
	x.State.Detach()
	w.states, w.blocks = []*state.State{x.State}, []*ledger.Block{b}

	now := w.now() + 60_000
	document := c.After(c.Set, c.Rotates("ca-b", 2, ledger.KeyCosigning))
	change, _, err := c.Block(x.State.Channel(), (w.now() + 1000).Time(), 1, c.ChangeMembers(c.Set, document, (w.now()+1000).Time(), 1, x.State.Size())...)
	if err != nil {
		t.Fatal(err)
	}
	after, err := state.Execute(x.State, change, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	w.states, w.blocks = append(w.states, after.State), append(w.blocks, change)
	w.grow(1)

	m, err := commit.New(commit.Config{Final: x.State, Self: c.Set.CosignerName("ca-a"), Keys: w.ownKeys(0), Facts: state.Direct{}})
	if err != nil {
		t.Fatal(err)
	}
	return &crossing{t: t, w: w, m: m, now: now}
}

func (c *crossing) feed(in commit.Input) {
	out, err := c.m.Step(in, c.now)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, o := range out {
		switch o := o.(type) {
		case commit.Sign:
			c.signs = append(c.signs, o.Statement.Height)
			cp := tlog.Checkpoint{Origin: c.w.policy.Origin, Size: o.Statement.Size, Root: o.Statement.Root}
			c.feed(commit.Remembered{Signed: commit.Signed{Statement: o.Statement, Signature: tlog.Cosign(cp, o.Key.Name, o.Statement.Time, c.w.c.Key("ca-a/cosigning"))}})
		case commit.Release:
			c.released = append(c.released, o.Signed.Size)
		case commit.Finalise:
			last := o.Blocks[len(o.Blocks)-1].Block.Header.Height
			c.finals, c.note = append(c.finals, last), o.Cosigners
			c.feed(commit.Persisted{Height: last})
		case commit.Refresh:
			c.note = o.Cosigners
		}
	}
}

func (c *crossing) delivered() {
	for height, b := range c.w.blocks[1:] {
		c.feed(commit.Deliver{Block: b, Index: uint64(height) + 1})
		for _, vote := range c.w.votes(b) {
			c.feed(vote)
		}
	}
}

// says has the holder of a key cosign a height.
func (c *crossing) says(height int, key string) {
	cp := c.w.checkpoint(height)
	name, _, _ := strings.Cut(key, "/")
	c.feed(commit.Cosigned{Checkpoint: cp, Signature: tlog.Cosign(cp, c.w.c.Set.CosignerName(name), uint64(c.now/1000), c.w.c.Key(key))})
}

// TestHandover: the height at which a member gets a new cosigning key is final by a quorum with the old one, and
// nothing above it is signed before; then the new key counts, there too.
func TestHandover(t *testing.T) {
	c := newCrossing(t)
	c.delivered()
	c.says(1, "ca-b/cosigning-2")
	c.says(1, "ca-c/cosigning")
	if len(c.finals) > 0 || slices.Contains(c.signs, 2) {
		t.Fatalf("final %v, signed %v: two of the four electors, and a key of the set to come", c.finals, c.signs)
	}
	c.says(1, "ca-d/cosigning")
	if !slices.Equal(c.finals, []uint64{1}) || !slices.Contains(c.signs, 2) {
		t.Fatalf("final %v, signed %v, with three of the four electors", c.finals, c.signs)
	}
	if len(c.note) < 4 {
		t.Errorf("%d cosignatures on the height where the set changed: the new key's is left out", len(c.note))
	}
	c.says(2, "ca-b/cosigning")
	c.says(2, "ca-c/cosigning")
	if len(c.finals) > 1 {
		t.Fatal("the key that was given up made a height final")
	}
	c.says(2, "ca-b/cosigning-2")
	if !slices.Equal(c.finals, []uint64{1, 2}) {
		t.Errorf("final %v", c.finals)
	}
}

// TestHandoverIsToldAgain: a member whose newest cosignature is above a handover goes on telling the one that it gave
// there, as long as somebody may lack it to follow: a dishonest member may have given its own to this one alone. Once
// all are known to be above, it is silent.
func TestHandoverIsToldAgain(t *testing.T) {
	c := newCrossing(t)
	c.delivered()
	for _, key := range []string{"ca-c/cosigning", "ca-d/cosigning"} {
		c.says(1, key)
	}
	for _, key := range []string{"ca-b/cosigning-2", "ca-c/cosigning"} {
		c.says(2, key)
	}
	if !slices.Equal(c.finals, []uint64{1, 2}) {
		t.Fatalf("final %v", c.finals)
	}
	handover := c.w.checkpoint(1).Size
	again := func() bool {
		c.released = nil
		c.now += 60_000 // more than a renewal
		c.feed(commit.Tick{Heard: 7})
		return slices.Contains(c.released, handover)
	}
	for range 3 {
		if !again() {
			t.Fatalf("told %v, and not the handover at %d, which ca-d may not be past", c.released, handover)
		}
	}
	c.says(2, "ca-d/cosigning")
	if again() {
		t.Error("the handover is told although all are above it")
	}
}
