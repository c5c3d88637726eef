package node_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// newGovernedCluster returns a stopped cluster of four members and some organisations that may join it.
func newGovernedCluster(t *testing.T, seed uint64, spare ...string) *cluster {
	t.Helper()
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, seed, 4, spare...), t: t, ctx: testContext(t)}
	c.oracle = &nodetest.Oracle{C: c.C}
	return c
}

func startGovernedCluster(t *testing.T, seed uint64) *cluster {
	t.Helper()
	c := newGovernedCluster(t, seed)
	c.Start(c.Names()...)
	return c
}

// approve has the given members approve a proposal.
func (c *cluster) approve(through string, index uint64, digest ledger.Hash, by ...string) {
	c.t.Helper()
	for i, who := range by {
		body := ledger.EncodeBody(ledger.OpVote, ledger.Vote{Proposal: index, Choice: ledger.Approve, Digest: digest})
		c.submitOne(through, c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: index<<8 + uint64(i)}, [][]byte{body}, who+"/governance"))
	}
}

// accuse submits evidence to a member, and retries while the member is busy.
func (c *cluster) accuse(at string, evidence []byte) (index uint64, err error) {
	pause := time.NewTicker(20 * time.Millisecond)
	defer pause.Stop()
	for {
		index, err = c.Node(at).Accuse(c.ctx, evidence)
		if !errors.Is(err, ledger.ErrBusy) {
			return index, err
		}
		select {
		case <-pause.C:
		case <-c.ctx.Done():
			return 0, c.ctx.Err()
		}
	}
}

// awaitReport waits until a misbehaviour report is final at a member, and returns it.
func (c *cluster) awaitReport(at string) record.Misbehaviour {
	c.t.Helper()
	for {
		changed := c.Node(at).Changed()
		for r, err := range c.Node(at).Records(c.ctx, record.KindMisbehaviour, nil, nil) {
			var rec record.Misbehaviour
			if err != nil || ledger.Decode(r.Value, &rec) != nil {
				c.t.Fatal(err)
			}
			return rec
		}
		select {
		case <-changed:
		case <-c.ctx.Done():
			c.t.Fatal("no member reported the misbehaviour")
		}
	}
}

// TestClusterSuspendsItsLeader checks that the members can suspend a leader that is proved to have signed two headers.
// Another member then leads, and the suspended member's cosignatures still count.
func TestClusterSuspendsItsLeader(t *testing.T) {
	t.Parallel()
	c := startGovernedCluster(t, 31)
	c.publish("ca-a", 1)
	bad := c.leader()
	honest := slices.DeleteFunc(c.Names(), func(n string) bool { return n == bad })
	h, err := c.Node(bad).Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	evidence := c.C.TwoHeaders(bad+"/block", ledger.Header{Channel: h.Channel, Height: 7, View: 3, Time: 5}).Encode()
	index, err := c.accuse(honest[0], evidence)
	if err != nil {
		t.Fatal(err)
	}
	c.WaitForSameHeight(c.ctx)
	_, err = c.accuse(honest[1], evidence)
	if code, _ := reason.CodeOf(err); code != reason.EvidenceKnown || !strings.Contains(err.Error(), "at log index ") {
		t.Errorf("repeated evidence: %v", err)
	}
	_, err = c.accuse(honest[1], c.C.TwoHeaders("nobody", ledger.Header{Channel: h.Channel, Height: 7, View: 3, Time: 5}).Encode())
	if code, _ := reason.CodeOf(err); code != reason.EvidenceOfNobody {
		t.Errorf("evidence about an unknown key: %v", err)
	}
	digest := ledger.Sum(ledger.EncodeBody(ledger.OpMisbehaviour, ledger.Misbehaviour{Evidence: evidence}))
	c.approve(honest[0], index, digest, honest...)
	for _, name := range honest {
		c.publish(name, 2)
	}
	for c.leader() == bad { // the suspended leader may take a moment to step down
		c.publish(honest[0], 1)
	}
	c.checkRejectsProposer(honest[0], bad)
	c.publish(bad, 1) // it still forwards transactions
	c.WaitForSameHeight(c.ctx)
	c.Stop(honest[2]) // the suspended member is now needed for a quorum
	c.publish(honest[0], 2)
	if leader := c.leader(); leader == bad {
		t.Error("the suspended member leads again")
	}
	c.Start(honest[2])
	c.WaitForSameHeight(c.ctx)
}

// TestOwnEvidenceIsReported checks that a node reports a member that has cosigned both the log and a different tree of
// the same size.
func TestOwnEvidenceIsReported(t *testing.T) {
	t.Parallel()
	c := startGovernedCluster(t, 32)
	c.publish("ca-a", 2)
	c.WaitForSameHeight(c.ctx)
	h, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	other := tlog.Checkpoint{Origin: h.Origin, Size: h.Size, Root: ledger.Hash{1}}
	sig := tlog.Cosign(other, c.C.Set.CosignerName("ca-d"), uint64(c.Now().Unix()), c.C.Key("ca-d/cosigning"))
	if err := c.Node("ca-a").DeliverCosignature(c.ctx, other, sig); err != nil {
		t.Fatal(err)
	}
	c.publish("ca-b", 2)
	rec := c.awaitReport("ca-c")
	if rec.Kind != ledger.TwoCheckpoints || rec.Member != 4 || rec.Size != h.Size || !rec.Proposal {
		t.Errorf("got report %+v", rec)
	}
}

// checkRejectsProposer checks that a member rejects a suspended proposer's block in the current term, but accepts one
// from an earlier term.
func (c *cluster) checkRejectsProposer(at, bad string) {
	c.t.Helper()
	c.WaitForSameHeight(c.ctx)
	var on record.Channel
	for r, err := range c.Node(at).Records(c.ctx, record.KindChannel, nil, nil) {
		if err != nil || ledger.Decode(r.Value, &on) != nil {
			c.t.Fatal(err)
		}
	}
	now := c.view(at)
	for view, want := range map[uint64]reason.Code{now: reason.MemberSuspended, now - 1: reason.Accepted} {
		b, _, err := c.C.Block(on, c.Now(), view, c.tx(1).Raw)
		if err != nil {
			c.t.Fatal(err)
		}
		h := *b.Header
		h.Proposer = ledger.Sum(c.C.SPKI(bad + "/block"))
		raw := ledger.EncodeBlock(ledger.SignHeader(&h, c.C.Key(bad+"/block")), nil, b.Txs)
		err = c.Node(at).Validate(c.ctx, view, raw)
		if c.view(at) != now {
			c.checkRejectsProposer(at, bad) // the term changed meanwhile
			return
		}
		if code, _ := reason.CodeOf(err); code != want || err != nil && want == reason.Accepted {
			c.t.Errorf("view %d: %v, want %s", view, err, want)
		}
	}
}

// TestEvidenceIsBounded checks that a member that misbehaves at every height can neither fill a node's disk nor
// displace the evidence against others.
func TestEvidenceIsBounded(t *testing.T) {
	c := ledgertest.Bootstrap(20, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	cfg := nodetest.Config(c, mem, &ledgertest.Clock{})
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for i := range 300 {
		if kept, err := n.KeepEvidence("ca-x", fmt.Sprint(i)); err != nil || kept != (i < 256) {
			t.Fatal(i, kept, err)
		}
	}
	for _, other := range []string{"ca-y", "ca", "ca-x-b"} {
		for i := range 3 { // repeated evidence is not written again
			if kept, err := n.KeepEvidence(other, "1"); err != nil || kept != (i == 0) {
				t.Fatal(other, i, kept, err)
			}
		}
	}
	// The node logs once per member that it has evidence, even if it has no room to store it.
	for _, member := range []string{"ca-x", "ca-y"} {
		if !n.LogsEvidence(member, false) || n.LogsEvidence(member, false) || !n.LogsEvidence(member, true) {
			t.Errorf("evidence against %s is not logged exactly once", member)
		}
	}
	kept, err := mem.List(filepath.Join(cfg.Dir, layout.Evidence))
	if err != nil || len(kept) != 259 || !slices.Contains(kept, "ca-y-1") {
		t.Errorf("%d files, %v", len(kept), err)
	}
}
