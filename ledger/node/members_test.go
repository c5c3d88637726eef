package node_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// memberSet returns the active member set according to a member's records.
func (c *cluster) memberSet(name string) *ledger.MemberSet {
	c.t.Helper()
	for r, err := range c.Node(name).Records(c.ctx, record.KindChannel, nil, nil) {
		var ch record.Channel
		if err != nil || ledger.Decode(r.Value, &ch) != nil {
			c.t.Fatal(err)
		}
		m, err := ledger.ParseMemberSet(ch.MemberSet)
		if err != nil {
			c.t.Fatal(err)
		}
		return m
	}
	c.t.Fatal("no channel record")
	return nil
}

// changeMembers proposes a new member set through the named member, and has all members approve it. A newcomer
// becomes a member although its node does not run.
func (c *cluster) changeMembers(name string, edit func(*ledger.MemberSet)) *ledger.MemberSet {
	c.t.Helper()
	before := c.memberSet(name)
	document := c.C.After(before, edit)
	nonce := 100_000 + 2*before.Number
	propose, body := c.C.ProposeChange(before, document, c.Now(), nonce)
	index := c.submitOne(name, propose)
	c.submitOne(name, c.C.VoteChange(before, document, c.Now(), nonce+1, index, body))
	next, err := ledger.ParseMemberSet(document)
	if err != nil {
		c.t.Fatal(err)
	}
	if before.Newcomer(next) != nil {
		c.submitOne(name, c.C.ReadyTx(before, document, c.Now(), index))
	}
	return next
}

// submitOne submits a transaction with one operation, and returns the operation's log index.
func (c *cluster) submitOne(name string, raw []byte) uint64 {
	c.t.Helper()
	res, err := c.Submit(c.ctx, name, raw)
	if err != nil || res.Verdicts[0].Code != reason.Accepted {
		c.t.Fatalf("%s: %v %v", name, res.Verdicts, err)
	}
	return res.Verdicts[0].LogIndex
}

// links returns all member sets that a member knows.
func (c *cluster) links(name string) (out []ledger.MemberSetLink) {
	c.t.Helper()
	for r, err := range c.Node(name).Records(c.ctx, record.KindMemberSet, nil, nil) {
		var rec record.StoredMemberSet
		if err != nil || ledger.Decode(r.Value, &rec) != nil {
			c.t.Fatal(err)
		}
		out = append(out, rec.Link())
	}
	return out
}

// TestClusterMembersChange adds a fifth member, rotates one member's keys and removes the first member, with
// publications in between. The first trust policy must be enough to verify all of them.
func TestClusterMembersChange(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	c := newGovernedCluster(t, 12, "ca-e")
	ctx := c.ctx
	c.Start("ca-a", "ca-b", "ca-c", "ca-d")
	c.publish("ca-a", 3)
	first, err := verify.NewTrust(c.C.Set.PolicyUntil(0, ledgertest.Start.Add(24*time.Hour).Unix()), ledgertest.Start)
	if err != nil {
		t.Fatal(err)
	}
	c.WaitForSameHeight(ctx)
	old := c.oracle.Acked[0]
	before, err := c.Node("ca-b").Receipt(ctx, old.Result.Verdicts[0].LogIndex)
	if err != nil {
		t.Fatal(err)
	}

	c.changeMembers("ca-b", c.C.Joins("ca-e"))
	c.publish("ca-c", 2) // the new set's first block does not need the fifth member
	c.SetClock("ca-e", -time.Minute)
	c.Start("ca-e") // it catches up, but its slow clock keeps it from signing
	if _, err := os.Stat(filepath.Join(c.Dir("ca-e"), layout.Signer)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("ca-e has signed: %v", err)
	}
	c.Stop("ca-e")
	c.SetClock("ca-e", 0)
	c.Start("ca-e")
	c.WaitForSameHeight(ctx)
	c.publish("ca-e", 2)

	c.changeMembers("ca-c", c.C.Rotates("ca-b", 2, ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock, ledger.KeyTLS))
	c.publish("ca-b", 2)
	c.WaitForSameHeight(ctx)

	c.changeMembers("ca-d", ledgertest.Leaves("ca-a"))
	c.publish("ca-d", 2)
	if err := c.Node("ca-a").Failure(ctx); !errors.Is(err, node.ErrRemoved) {
		t.Fatalf("ca-a: %v", err)
	}
	c.Stop("ca-a")
	if err := c.Refused(ctx, "ca-a"); !errors.Is(err, node.ErrRemoved) {
		t.Errorf("restarting ca-a: %v", err)
	}

	// With one of the remaining four down, the new member's vote and cosignature are needed.
	c.Stop("ca-c")
	c.publish("ca-e", 2)
	c.Start("ca-c")
	c.publish("ca-c", 1)
	c.WaitForSameHeight(ctx)

	// A wiped member knows only the genesis set, and must discover the later ones.
	c.Stop("ca-d")
	c.Wipe("ca-d")
	c.Start("ca-d")
	c.publish("ca-d", 1)
	c.WaitForSameHeight(ctx)

	if _, err := verify.Receipt(first, before, old.DERs[0]); err != nil {
		t.Errorf("verifying an earlier receipt with the first policy: %v", err)
	}
	last := c.oracle.Acked[len(c.oracle.Acked)-1]
	after, err := c.Node("ca-d").Receipt(ctx, last.Result.Verdicts[0].LogIndex)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := verify.Receipt(first, after, last.DERs[0]); err == nil {
		t.Error("the first policy accepts cosignatures from a later member set")
	}
	followed, err := first.FollowValidated(c.links("ca-e"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := verify.Receipt(followed, after, last.DERs[0]); err != nil {
		t.Errorf("verifying a later receipt after following the changes: %v", err)
	}
	if got := memberNames(followed.Members()); !slices.Equal(got, []string{"ca-b", "ca-c", "ca-d", "ca-e"}) {
		t.Errorf("the members are %v", got)
	}
	if h := c.awaitHealthy("ca-e"); h.MemberSet != 4 {
		t.Errorf("%+v", h)
	}
	c.oracle.Trust = followed
	c.Check(ctx, c.oracle)
}

// awaitHealthy waits until a member reports that it is healthy, which requires a leader.
func (c *cluster) awaitHealthy(name string) wire.Health {
	c.t.Helper()
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	for {
		h, err := c.Node(name).Health(c.ctx)
		if err == nil && h.OK {
			return h
		}
		select {
		case <-pause.C:
		case <-c.ctx.Done():
			c.t.Fatalf("%s is not healthy: %+v, %v", name, h, err)
		}
	}
}

func memberNames(m *ledger.MemberSet) (out []string) {
	for _, x := range m.Members {
		out = append(out, x.Name)
	}
	return out
}

// TestOneMemberGrows adds a second member to a ledger of one, and then removes the first. Everything that was published
// stays in the log.
func TestOneMemberGrows(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, 12, 1, "ca-b"), t: t, ctx: testContext(t)}
	c.Start("ca-a")
	certificates := map[uint64][]byte{}
	publish := func(member string) {
		nonce := uint64(len(certificates))
		der := c.C.Device(fmt.Sprint("ACME-", nonce), "acme-cells.example", 0)
		tx := c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: nonce}, [][]byte{ledgertest.Publish(der)}, "acme-cells/line")
		certificates[c.submitOne(member, tx)] = der
	}
	check := func(set *ledger.MemberSet) {
		for index, der := range certificates {
			receipt := testkit.Must(c.Node("ca-b").Receipt(c.ctx, index))
			status := testkit.Must(c.Node("ca-b").Status(c.ctx, index))
			testkit.Must(verify.StatusOf(set.Policy(0), status.Proof, receipt, der))
		}
	}
	publish("ca-a")
	two := c.changeMembers("ca-a", c.C.Joins("ca-b"))
	c.Start("ca-b")
	publish("ca-a")
	publish("ca-b")
	check(two)

	one := c.changeMembers("ca-b", ledgertest.Leaves("ca-a"))
	publish("ca-b")
	c.Stop("ca-a")
	c.Stop("ca-b")
	c.Start("ca-b")
	publish("ca-b")
	check(one)
}

// TestFounderRolledBack starts a member from a directory of the time when it was alone, and was its own quorum.
func TestFounderRolledBack(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, 12, 1, "ca-b"), t: t, ctx: testContext(t)}
	c.Start("ca-a")
	c.Stop("ca-a")
	restore := c.Save("ca-a")
	c.Start("ca-a")
	c.changeMembers("ca-a", c.C.Joins("ca-b"))
	c.Start("ca-b")
	c.publishOne("ca-b", 1)
	c.Stop("ca-a")
	restore()
	if err := c.Refused(c.ctx, "ca-a"); !errors.Is(err, node.ErrRolledBack) {
		t.Errorf("got %v, want ErrRolledBack", err)
	}
}

// TestFounderOutgrown starts the only member from a directory that is older than what it has seen elsewhere. No peer
// answers, so nothing else could stop it.
func TestFounderOutgrown(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: nodetest.NewCluster(t, 12, 1), t: t, ctx: testContext(t)}
	c.Start("ca-a")
	c.Stop("ca-a")
	c.Configure = func(_ string, cfg *node.Config) { cfg.Seen = node.Sighting{Set: c.C.Set.Number + 1, Source: "x"} }
	testkit.Check(t, c.TryStart(c.ctx, "ca-a"))
	if h, _ := c.Node("ca-a").Health(c.ctx); h.OK || !strings.Contains(h.Error, "older than the last change") {
		t.Errorf("the node reports %q, want a refusal to sign", h.Error)
	}
	c.Stop("ca-a")
	c.Configure = func(_ string, cfg *node.Config) { cfg.Seen = node.Sighting{Set: c.C.Set.Number, Source: "x"} }
	c.Start("ca-a")
	c.publishOne("ca-a", 1)
}

// TestLastMemberStranded stops one of two members as soon as its removal is final, while Raft still needs its vote.
func TestLastMemberStranded(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, 12, 2), t: t, ctx: testContext(t)}
	c.Configure = func(_ string, cfg *node.Config) { cfg.ContestedAfter = time.Second }
	c.Start("ca-a", "ca-b")
	c.changeMembers("ca-b", ledgertest.Leaves("ca-a"))
	c.Stop("ca-b")
	c.Stop("ca-a")
	c.Start("ca-b")
	c.publishOne("ca-b", 1)
}

// publishOne publishes a certificate in a cluster that has no oracle.
func (c *cluster) publishOne(name string, nonce uint64) {
	c.t.Helper()
	body := ledgertest.Publish(c.C.Device(fmt.Sprint("ACME-", nonce), "acme-cells.example", 0))
	c.submitOne(name, c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, "acme-cells/line"))
}
