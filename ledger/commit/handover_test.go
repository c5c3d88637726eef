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

// handoverTest drives the machine of ca-a, one of four members, through a block that rotates the cosigning key of ca-b
// and through the block after it.
type handoverTest struct {
	t   *testing.T
	w   *world
	m   *commit.Machine
	now ledger.Millis

	finals, signs []uint64 // heights
	released      []uint64 // tree sizes, in the order in which they were sent
	note          []tlog.Signature
}

func newHandoverTest(t *testing.T) *handoverTest {
	c := ledgertest.Bootstrap(31, 4)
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
	change, _, err := c.Block(x.State.Channel(), (w.now() + 1000).Time(), 1,
		c.ChangeMembers(c.Set, document, (w.now()+1000).Time(), 1, x.State.Size())...)
	if err != nil {
		t.Fatal(err)
	}
	after, err := state.Execute(x.State, change, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	w.states, w.blocks = append(w.states, after.State), append(w.blocks, change)
	w.grow(1)

	m, err := commit.New(commit.Config{
		Final: x.State, Self: c.Set.CosignerName("ca-a"), Keys: w.ownKeys(0), Facts: state.Direct{},
	})
	if err != nil {
		t.Fatal(err)
	}
	return &handoverTest{t: t, w: w, m: m, now: now}
}

func (c *handoverTest) feed(in commit.Input) {
	out, err := c.m.Step(in, c.now)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, o := range out {
		switch o := o.(type) {
		case commit.Sign:
			c.signs = append(c.signs, o.Statement.Height)
			cp := tlog.Checkpoint{Origin: c.w.policy.Origin, Size: o.Statement.Size, Root: o.Statement.Root}
			c.feed(commit.Remembered{
				Signed: commit.Signed{
					Statement: o.Statement,
					Signature: tlog.Cosign(cp, o.Key.Name, o.Statement.Time, c.w.c.Key("ca-a/cosigning")),
				},
			})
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

func (c *handoverTest) deliverAll() {
	for height, b := range c.w.blocks[1:] {
		c.feed(commit.Deliver{Block: b, Index: uint64(height) + 1})
		for _, vote := range c.w.votes(b) {
			c.feed(vote)
		}
	}
}

// cosign passes the machine a cosignature on a height by the named key.
func (c *handoverTest) cosign(height int, key string) {
	cp := c.w.checkpoint(height)
	name, _, _ := strings.Cut(key, "/")
	c.feed(commit.Cosigned{
		Checkpoint: cp,
		Signature:  tlog.Cosign(cp, c.w.c.Set.CosignerName(name), uint64(c.now/1000), c.w.c.Key(key)),
	})
}

// TestHandover checks that a key rotation becomes final with a quorum of the old keys, and that the member signs
// nothing above it before then. Afterwards only the new key counts.
func TestHandover(t *testing.T) {
	c := newHandoverTest(t)
	c.deliverAll()
	c.cosign(1, "ca-b/cosigning-2")
	c.cosign(1, "ca-c/cosigning")
	if len(c.finals) > 0 || slices.Contains(c.signs, 2) {
		t.Fatalf("final %v, signed %v, with two of four old keys and one new key", c.finals, c.signs)
	}
	c.cosign(1, "ca-d/cosigning")
	if !slices.Equal(c.finals, []uint64{1}) || !slices.Contains(c.signs, 2) {
		t.Fatalf("final %v, signed %v, with three of four old keys", c.finals, c.signs)
	}
	if len(c.note) < 4 {
		t.Errorf("the handover has %d cosignatures, and lacks the new key's", len(c.note))
	}
	c.cosign(2, "ca-b/cosigning")
	c.cosign(2, "ca-c/cosigning")
	if len(c.finals) > 1 {
		t.Fatal("the replaced key made a block final")
	}
	c.cosign(2, "ca-b/cosigning-2")
	if !slices.Equal(c.finals, []uint64{1, 2}) {
		t.Errorf("final %v", c.finals)
	}
}

// TestHandoverCosignatureIsResent checks that a member resends its cosignature on a handover until all members have
// signed a later block. A dishonest member may have sent its own cosignature to this member only, so others may still
// need one.
func TestHandoverCosignatureIsResent(t *testing.T) {
	c := newHandoverTest(t)
	c.deliverAll()
	for _, key := range []string{"ca-c/cosigning", "ca-d/cosigning"} {
		c.cosign(1, key)
	}
	for _, key := range []string{"ca-b/cosigning-2", "ca-c/cosigning"} {
		c.cosign(2, key)
	}
	if !slices.Equal(c.finals, []uint64{1, 2}) {
		t.Fatalf("final %v", c.finals)
	}
	handover := c.w.checkpoint(1).Size
	again := func() bool {
		c.released = nil
		c.now += 60_000 // longer than the renewal interval
		c.feed(commit.Tick{Heard: 7})
		return slices.Contains(c.released, handover)
	}
	for range 3 {
		if !again() {
			t.Fatalf("sent %v, but not the handover at size %d, which ca-d may still need", c.released, handover)
		}
	}
	c.cosign(2, "ca-d/cosigning")
	if again() {
		t.Error("the handover is resent although all members have signed a later block")
	}
}
