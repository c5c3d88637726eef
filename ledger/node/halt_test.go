package node_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
)

const fatalRule = "# fatal\ndef admit(cert):\n    return True\n"

var errOutOfMemory = errors.New("out of memory")

// fragile makes the execution of a proposal with fatalRule end in an error. The node then stops in the middle of the
// block, as if its process had died. halted.txtar has real crashes.
type fragile struct {
	state.Facts
	dies func() bool
}

func (f fragile) CheckRule(text string) error {
	if text == fatalRule && f.dies() {
		return errOutOfMemory
	}
	return f.Facts.CheckRule(text)
}

// A fragileCluster is a cluster whose members die of fatalRule, except for those in sturdy.
type fragileCluster struct {
	*cluster
	sturdy sync.Map // by name
}

func newFragileCluster(t *testing.T, sturdy ...string) *fragileCluster {
	f := &fragileCluster{}
	for _, name := range sturdy {
		f.sturdy.Store(name, true)
	}
	f.cluster = newClusterWith(t, 4, func(c *nodetest.Cluster) {
		c.Configure = func(name string, cfg *node.Config) {
			dies := func() bool { _, sturdy := f.sturdy.Load(name); return !sturdy }
			node.WrapFacts(cfg, func(facts state.Facts) state.Facts { return fragile{facts, dies} })
		}
	})
	return f
}

// fatal returns a member's proposal of fatalRule.
func (c *fragileCluster) fatal(member string) []byte {
	c.serial++
	p := ledger.Propose{Title: "test", Expires: ledger.MillisOf(c.Now().Add(time.Hour)),
		Bodies: [][]byte{ledger.EncodeBody(ledger.OpRule, ledger.RuleChange{Text: fatalRule})}}
	return c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: uint64(c.serial)},
		[][]byte{ledger.EncodeBody(ledger.OpPropose, p)}, member+"/governance")
}

// supervise restarts the members that fail, until done returns true.
func (c *fragileCluster) supervise(done func() bool) {
	c.t.Helper()
	for pause := time.Tick(10 * time.Millisecond); !done(); {
		for _, name := range c.Running() {
			if c.Node(name).Failed() {
				c.restart(name)
			}
		}
		select {
		case <-pause:
		case <-c.ctx.Done():
			c.t.Fatalf("timed out; ca-a reports %+v", c.health("ca-a"))
		}
	}
}

// restart stops a member and starts it again. The member may die of the block while it starts.
func (c *fragileCluster) restart(name string) {
	c.t.Helper()
	c.Stop(name)
	err := errOutOfMemory
	for errors.Is(err, errOutOfMemory) {
		err = c.TryStart(c.ctx, name)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// crashWith submits a transaction until the named members have halted and have its block again.
func (c *fragileCluster) crashWith(raw []byte, names ...string) *wire.Halt {
	c.t.Helper()
	c.supervise(func() bool {
		if res, err := c.Node(names[0]).Result(c.ctx, c.id(raw)); err == nil {
			c.t.Fatalf("the transaction did not stop the node: %+v", res)
		}
		if h := c.health(names[0]); h.Halted == nil && h.Lag == 0 {
			_ = c.Node(names[0]).Order(c.ctx, raw) // there may be no leader yet
		}
		return !slices.ContainsFunc(names, func(name string) bool {
			h := c.health(name).Halted
			return h == nil || len(h.Signers) == 0
		})
	})
	return c.health(names[0]).Halted
}

func (c *fragileCluster) id(raw []byte) ledger.Hash {
	tx, err := ledger.ParseSubmission(raw, ledger.ForLedger)
	if err != nil {
		c.t.Fatal(err)
	}
	return tx.ID
}

// statement returns a statement about a halt that the given members sign.
func (c *fragileCluster) statement(h *wire.Halt, o ledgertest.TxOptions, ids []ledger.Hash, members ...string) []byte {
	block, err := ledger.ParseHash(h.Block)
	if err != nil {
		c.t.Fatal(err)
	}
	slices.SortFunc(ids, func(a, b ledger.Hash) int { return bytes.Compare(a[:], b[:]) })
	var keys []string
	for _, m := range members {
		keys = append(keys, m+"/governance")
	}
	body := ledger.EncodeBody(ledger.OpCrashStatement, ledger.CrashStatement{
		Height: h.Height, Block: block, Transactions: ids,
	})
	return c.C.Tx(c.Now(), o, [][]byte{body}, keys...)
}

// result submits a transaction and returns the code of its refusal, or of its first operation.
func (c *fragileCluster) result(name string, raw []byte) reason.Code {
	c.t.Helper()
	res, err := c.Submit(c.ctx, name, raw)
	if code, ok := reason.CodeOf(err); ok {
		return code
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return res.Verdicts[0].Code
}

func (c *fragileCluster) expect(what string, got, want reason.Code) {
	c.t.Helper()
	if got != want {
		c.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// TestStatementResumesHaltedMembers follows a block that stops every member, from the halt to the signer's quarantine.
func TestStatementResumesHaltedMembers(t *testing.T) {
	testtier.Slow(t)
	c := newFragileCluster(t)
	c.publish("ca-a", 1)
	fatal := c.fatal("ca-d")
	ids := []ledger.Hash{c.id(fatal)}
	halt := c.crashWith(fatal, c.Names()...)
	h := c.health("ca-b")
	if h.OK || halt.Transaction != hex.EncodeToString(ids[0][:]) || !strings.Contains(h.Error, halt.Transaction) {
		t.Fatalf("the node does not name transaction %x: %+v", ids[0], h)
	}
	if err := c.oracle.Check(c.ctx, c.Node("ca-b")); err != nil {
		t.Errorf("a halted node does not serve its final state: %v", err)
	}
	c.expect("a publication", c.result("ca-b", c.tx(1).Raw), reason.Halted)

	quorum, other, usual := []string{"ca-a", "ca-b", "ca-c"}, ledger.Hash{1}, ledgertest.TxOptions{}
	elsewhere := &wire.Halt{Height: halt.Height, Block: hex.EncodeToString(other[:])}
	c.expect("too few signers", c.result("ca-a", c.statement(halt, usual, ids, "ca-a", "ca-b")), reason.NotAuthorised)
	c.expect("another channel",
		c.result("ca-a", c.statement(halt, ledgertest.TxOptions{Channel: &other}, ids, quorum...)), reason.WrongChannel)
	c.expect("another block", c.result("ca-a", c.statement(elsewhere, usual, ids, quorum...)), reason.BadStatement)
	c.expect("another transaction", c.result("ca-a", c.statement(halt, usual, []ledger.Hash{other}, quorum...)),
		reason.BadStatement)

	// Two members get different copies, one of which has expired. All must reach the same log.
	expired := c.statement(halt, ledgertest.TxOptions{Expires: c.Now().Add(-time.Hour)}, ids, quorum...)
	if err := c.Node("ca-b").Accept(c.ctx, c.statement(halt, usual, ids, "ca-b", "ca-c", "ca-d")); err != nil {
		t.Fatal(err)
	}
	if err := c.Node("ca-a").Accept(c.ctx, expired); err != nil {
		t.Fatal(err)
	}
	c.supervise(func() bool {
		var r record.Crash
		found, err := record.GetterOf(c.ctx, c.Node("ca-d")).Into(record.KindCrash, ids[0][:], &r)
		return err == nil && found && r.Statement != 0
	})
	c.expect("the fatal transaction", c.result("ca-d", fatal), reason.Crashed)
	c.expect("the next attack", c.result("ca-d", c.fatal("ca-d")), reason.Quarantined)
	c.publish("ca-c", 1)

	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-d")
	c.Start("ca-d")
	c.expect("an attack after a restart", c.result("ca-d", c.fatal("ca-d")), reason.Quarantined)
	c.Check(c.ctx, c.oracle)
	findings, _, err := fsck.Check(fsck.Config{FS: vfs.Default, Dir: c.Dir("ca-a"), Engines: policies.NewEngines(),
		Member: "ca-a"})
	if err != nil || fsck.Differs(findings) {
		t.Errorf("a deep check: %v, %v", findings, err)
	}
}

// TestHaltedMemberCatchesUp checks that a member that halts alone needs no help, and that a statement cannot remove a
// transaction from a block that the others have executed.
func TestHaltedMemberCatchesUp(t *testing.T) {
	testtier.Slow(t)
	c := newFragileCluster(t, "ca-a", "ca-b", "ca-c")
	c.Stop("ca-c") // without it, the block cannot become final before ca-d has halted
	fatal := c.fatal("ca-b")
	halt := c.crashWith(fatal, "ca-d")
	censor := c.statement(halt, ledgertest.TxOptions{}, []ledger.Hash{c.id(fatal)}, "ca-a", "ca-b", "ca-d")
	c.Start("ca-c")
	c.supervise(func() bool { h := c.health("ca-d"); return h.Halted == nil && h.Final >= halt.Height })
	c.expect("a statement about a block that works", c.result("ca-a", censor), reason.BadStatement)
	if res, err := c.Node("ca-d").Result(c.ctx, c.id(fatal)); err != nil || res.Verdicts[0].Code == reason.Crashed {
		t.Errorf("the transaction: %+v, %v", res, err)
	}
	c.publish("ca-d", 1)
	c.Check(c.ctx, c.oracle)
}

// TestRetry checks that two halted members can join two survivors, even after the survivors have had the log sealed.
func TestRetry(t *testing.T) {
	testtier.Soak(t)
	c := newFragileCluster(t, "ca-a", "ca-b")
	if _, err := node.Retry(vfs.Default, c.Dir("ca-c")); !errors.Is(err, node.ErrNotHalted) {
		t.Errorf("a retry before the halt: %v", err)
	}
	halt := c.crashWith(c.fatal("ca-a"), "ca-c", "ca-d")
	configure := c.Configure
	c.Configure = func(name string, cfg *node.Config) {
		configure(name, cfg)
		cfg.StuckAfter = time.Second
	}
	for _, name := range []string{"ca-a", "ca-b"} {
		c.Stop(name)
		c.Start(name)
	}
	c.supervise(func() bool { return c.health("ca-c").Recovery.Sealed && c.health("ca-d").Recovery.Sealed })
	for _, name := range []string{"ca-c", "ca-d"} {
		c.sturdy.Store(name, true)
		if height, err := node.Retry(vfs.Default, c.Dir(name)); err != nil || height != halt.Height {
			t.Fatalf("%s: height %d, %v", name, height, err)
		}
	}
	c.supervise(func() bool { h := c.health("ca-c"); return h.Halted == nil && h.Final >= halt.Height })
	c.publish("ca-c", 1)
	c.Check(c.ctx, c.oracle)
}

// TestTwoFatalTransactionsInOneBlock checks that a second statement must extend the first, and that the block's other
// transactions take effect.
func TestTwoFatalTransactionsInOneBlock(t *testing.T) {
	testtier.Soak(t)
	c := newFragileCluster(t)
	first, again, second, harmless := c.fatal("ca-c"), c.fatal("ca-c"), c.fatal("ca-d"), c.tx(1)
	halt := c.crashTogether(first, again, harmless.Raw, second)
	refuse := func(raws ...[]byte) error {
		var ids []ledger.Hash
		for _, raw := range raws {
			ids = append(ids, c.id(raw))
		}
		return c.Node("ca-a").Accept(c.ctx, c.statement(halt, ledgertest.TxOptions{}, ids, "ca-a", "ca-b", "ca-c"))
	}
	if err := refuse(first); err != nil {
		t.Fatal(err)
	}
	id := c.id(second)
	c.haltedAt(hex.EncodeToString(id[:]))
	if code, _ := reason.CodeOf(refuse(second)); code != reason.BadStatement {
		t.Fatalf("a statement that omits the first transaction: %v", code)
	}
	if err := refuse(first, second); err != nil {
		t.Fatal(err)
	}
	c.supervise(func() bool { return c.health("ca-b").Final >= halt.Height })
	c.expect("the first", c.result("ca-b", first), reason.Crashed)
	c.expect("its signer's next one", c.result("ca-b", again), reason.Quarantined)
	c.expect("the second", c.result("ca-b", second), reason.Crashed)
	c.expect("the publication", c.result("ca-b", harmless.Raw), reason.Accepted)
	c.Check(c.ctx, c.oracle)
}

// haltedAt waits until all members name a transaction and have its block again.
func (c *fragileCluster) haltedAt(id string) *wire.Halt {
	c.t.Helper()
	c.supervise(func() bool {
		return !slices.ContainsFunc(c.Names(), func(name string) bool {
			h := c.health(name).Halted
			return h == nil || h.Transaction != id || len(h.Signers) == 0
		})
	})
	return c.health("ca-a").Halted
}

// crashTogether has the leader propose one block of the transactions, and waits until all members halt at the first.
func (c *fragileCluster) crashTogether(txs ...[]byte) *wire.Halt {
	c.t.Helper()
	configure, id := c.Configure, c.id(txs[0])
	c.Configure = func(name string, cfg *node.Config) {
		configure(name, cfg)
		node.ProposeOnly(cfg, txs[0], txs)
	}
	for _, name := range c.Names() {
		c.Stop(name)
	}
	c.Start(c.Names()...)
	c.crashWith(txs[0], c.Names()...)
	return c.haltedAt(hex.EncodeToString(id[:]))
}
