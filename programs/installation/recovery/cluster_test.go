package recovery

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

var everyone = []string{"ca-a", "ca-b", "ca-c", "ca-d"}

// A cluster has four running members. It fails the test if one of them contradicts a signature that it has lost.
type cluster struct {
	*nodetest.Cluster
	t       *testing.T
	ctx     context.Context
	oracle  *nodetest.Oracle
	devices int
}

func newCluster(t *testing.T) *cluster {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, 1, 4), t: t, ctx: ctx}
	c.oracle = &nodetest.Oracle{C: c.C}
	c.Start(everyone...)
	return c
}

// publish publishes a device at a member, and waits until all running members have it.
func (c *cluster) publish(member string) {
	c.t.Helper()
	c.devices++
	tx, ders := publication(c.C, c.Now(), c.devices, 1)
	result, err := c.Submit(c.ctx, member, tx)
	testkit.Check(c.t, err)
	c.oracle.Acked = append(c.oracle.Acked, nodetest.Acked{Raw: tx, Result: result, DERs: ders})
	c.WaitForSameHeight(c.ctx)
}

func (c *cluster) channel(member string) Channel { return channelAt(c.C, c.Dir(member)) }

func (c *cluster) stop(members ...string) {
	for _, name := range members {
		c.Stop(name)
	}
}

func (c *cluster) lose(members ...string) {
	c.stop(members...)
	for _, name := range members {
		testkit.Check(c.t, os.RemoveAll(c.Dir(name)))
	}
}

func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	for tick := time.Tick(20 * time.Millisecond); !done(); <-tick {
		if c.ctx.Err() != nil {
			c.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// finish checks every member's log and directory, and that no member has accused another.
func (c *cluster) finish() {
	c.t.Helper()
	running := c.Running()
	c.Check(c.ctx, c.oracle)
	for _, name := range running {
		if evidence, _ := os.ReadDir(c.Dir(name) + "/evidence"); len(evidence) > 0 {
			c.t.Errorf("%s has the evidence %v", name, evidence)
		}
	}
}

// TestRestoreFromAnOldBackup restores a member that has signed more since its backup, and has changed its keys before.
func TestRestoreFromAnOldBackup(t *testing.T) {
	testtier.Soak(t)
	c := newCluster(t)
	c.publish("ca-a")
	head, err := c.Node("ca-a").Head(c.ctx)
	testkit.Check(t, err)
	document := c.C.After(c.C.Set, c.C.Rotates("ca-d", 2, ledger.KeyCosigning, ledger.KeyBlock))
	propose, body := c.C.ProposeChange(c.C.Set, document, c.Now(), 1000)
	for _, tx := range [][]byte{propose, c.C.VoteChange(c.C.Set, document, c.Now(), 1001, head.Size+1, body)} {
		_, err := c.Submit(c.ctx, "ca-a", tx)
		testkit.Check(t, err)
	}
	set, err := ledger.ParseMemberSet(document)
	testkit.Check(t, err)
	c.oracle.Trust = set.Policy(0)
	c.publish("ca-a")
	c.await("ca-d can prove the change with ML-DSA", func() bool {
		_, err := c.Node("ca-d").Handover(c.ctx, 2)
		return err == nil
	})
	backup := backupOf(t, c.C, c.Dir("ca-d"), nil)
	c.publish("ca-d")
	c.publish("ca-d")

	c.lose("ca-d")
	testkit.Check(t, rejoin(t, c.channel("ca-d"), backup))
	_, err = os.Stat(c.Dir("ca-d") + "/handovers/2")
	testkit.Check(t, err)
	c.Start("ca-d")
	c.publish("ca-d")
	c.await("ca-d has recovered", func() bool {
		_, err := os.Stat(c.Dir("ca-d") + "/orderer/rejoin")
		return err != nil
	})
	c.stop("ca-a") // The next block needs the restored member's signatures.
	c.publish("ca-d")

	// The plan is checked against the new member set.
	c.lose("ca-c", "ca-d")
	c.stop("ca-b")
	plan := approve(t, c.C, c.channel("ca-b"), everyone[1:], c.Dir("ca-a"))
	source := backupOf(t, c.C, c.Dir("ca-b"), nil)
	for _, name := range everyone {
		testkit.Check(t, apply(t, c.channel(name), plan, source))
	}
	c.Start(everyone...)
	c.publish("ca-d")
	c.await("ca-c has post-quantum proofs again", func() bool {
		head, err := c.Node("ca-c").Head(ledger.WithPostQuantum(c.ctx))
		if err == nil {
			_, err = set.PolicyOfKind(true, 0, 0).Verify(head.Note)
		}
		if err == nil {
			_, err = c.Node("ca-c").Handover(c.ctx, 2)
		}
		return err == nil
	})
	c.finish()
}

// TestCertifiedBlockSurvives loses two disks while a block has a quorum's votes, but is final at no survivor. The lost
// members may have acknowledged it.
func TestCertifiedBlockSurvives(t *testing.T) {
	c := newCluster(t)
	c.publish("ca-a")
	height := c.WaitForSameHeight(c.ctx)
	c.DropCosignatures(true)
	tx, _ := publication(c.C, c.Now(), 1000, 1)
	waiting, cancel := context.WithCancel(c.ctx)
	submitted := make(chan struct{})
	go func() {
		defer close(submitted)
		_, _ = c.Submit(waiting, "ca-a", tx) // It cannot become final.
	}()
	c.await("ca-a has executed the block", func() bool {
		h, err := c.Node("ca-a").Health(c.ctx)
		return err == nil && h.Height > height
	})
	cancel()
	<-submitted
	c.lose("ca-c", "ca-d")
	c.stop("ca-a", "ca-b")
	c.DropCosignatures(false)

	backup := backupOf(t, c.C, c.Dir("ca-a"), nil)
	plan := approve(t, c.C, c.channel("ca-c"), quorum, backup)
	if got := plan.Plan().Start.Height; got <= height {
		t.Fatalf("the plan starts at height %d, below the certified block", got)
	}
	for _, name := range everyone {
		testkit.Check(t, apply(t, c.channel(name), plan, backup, c.Dir("ca-b")))
	}
	c.Start(everyone...)
	c.publish("ca-d")
	parsed, err := ledger.ParseSubmission(tx, ledger.ForLedger)
	testkit.Check(t, err)
	if result, err := c.Node("ca-c").Result(c.ctx, parsed.ID); err != nil || result.Height != height+1 {
		t.Errorf("the certified transaction has the result %+v (%v)", result, err)
	}
	c.finish()
}

// TestAbandonedEntriesAndReplay continues from an old backup, while a fourth member keeps offering the longer old log.
// It then uses the approval a second time.
func TestAbandonedEntriesAndReplay(t *testing.T) {
	testtier.Soak(t)
	c := newCluster(t)
	c.publish("ca-a")
	c.stop("ca-a")
	backup, kept := backupOf(t, c.C, c.Dir("ca-a"), nil), c.oracle.Clone()
	c.Start("ca-a")
	for range 6 {
		c.publish("ca-a")
	}
	c.lose(quorum...)
	c.oracle = kept
	plan := approve(t, c.C, c.channel("ca-a"), quorum, backup)
	for _, name := range quorum {
		testkit.Check(t, apply(t, c.channel(name), plan, backup))
	}
	c.Start(quorum...)
	submit := func() {
		t.Helper()
		c.devices++
		tx, ders := publication(c.C, c.Now(), c.devices, 1)
		result, err := c.Submit(c.ctx, "ca-a", tx)
		testkit.Check(t, err)
		c.oracle.Acked = append(c.oracle.Acked, nodetest.Acked{Raw: tx, Result: result, DERs: ders})
	}
	submit()
	c.stop("ca-b")
	c.Start("ca-b")
	submit()
	head, err := c.Node("ca-a").Head(c.ctx)
	testkit.Check(t, err)
	if log := (tlog.Checkpoint{Origin: head.Origin}).Log(); log != plan.Plan().Log {
		t.Fatalf("the members are in log %d, want %d", log, plan.Plan().Log)
	}

	// The fourth member cannot apply the plan over its longer log. It returns like any member without data.
	c.stop("ca-d")
	wantCode(t, apply(t, c.channel("ca-d"), plan, backup), reason.StaleCopy)
	c.Wipe("ca-d")
	c.Start("ca-d")
	c.publish("ca-d")

	// The approval cannot roll a member back, whether it has its data or not.
	c.stop("ca-b")
	wantCode(t, apply(t, c.channel("ca-b"), plan, backup), reason.StaleCopy)
	testkit.Check(t, os.RemoveAll(c.Dir("ca-b")))
	testkit.Check(t, apply(t, c.channel("ca-b"), plan, backup))
	if err := c.Refused(c.ctx, "ca-b"); !errors.Is(err, node.ErrRolledBack) {
		t.Fatalf("a member that applied the plan again starts with %v", err)
	}
	c.finish()
}

// TestWipedMemberIgnoresAbandonedEntries wipes a member after the others have continued without a survivor's longer
// log. The member has lost the plan too, and the survivor is the first peer that it asks.
func TestWipedMemberIgnoresAbandonedEntries(t *testing.T) {
	testtier.Soak(t)
	c, others := newCluster(t), everyone[1:]
	c.publish("ca-b")
	backup := backupOf(t, c.C, c.Dir("ca-b"), nil)
	for range 6 {
		c.publish("ca-b")
	}
	c.lose(others...)
	plan := approve(t, c.C, c.channel("ca-b"), others, backup)
	for _, name := range others {
		testkit.Check(t, apply(t, c.channel(name), plan, backup))
	}
	c.Start(others...)
	tx, _ := publication(c.C, c.Now(), 1000, 1)
	_, err := c.Submit(c.ctx, "ca-b", tx)
	testkit.Check(t, err)
	want, err := c.Node("ca-b").Head(c.ctx)
	testkit.Check(t, err)

	c.stop("ca-d")
	c.Wipe("ca-d")
	c.Begin(c.ctx, "ca-d")
	var got ledger.Head
	c.await("ca-d has caught up", func() bool {
		got, err = c.Node("ca-d").Head(c.ctx)
		return err == nil && got.Size >= want.Size
	})
	if got.Origin != want.Origin {
		t.Errorf("ca-d has taken %d entries of %s", got.Size, got.Origin)
	}
}

// TestOnlyMemberRefusesItsLostReceipts gives the index of a lost certificate to another. It does so twice from one
// backup, which opens the same log twice.
func TestOnlyMemberRefusesItsLostReceipts(t *testing.T) {
	c, clock := ledgertest.Bootstrap(1, 1), new(ledgertest.Clock)
	at, trust := wiped(t, c), c.Set.Policy(0)
	cfg := nodetest.Config(c, vfs.Default, clock)
	cfg.Dir = at.Data
	testkit.Check(t, node.Init(cfg))
	// publish runs the node for one transaction. It returns the last receipt, its certificate and its status proof.
	publish := func(device, count int) (receipt, der, status []byte) {
		clock.Advance(time.Minute)
		n := testkit.Must(node.Open(t.Context(), cfg))
		defer func() { testkit.Check(t, n.Close()) }()
		tx, ders := publication(c, clock.Now(), 10*device, count)
		index := testkit.Must(n.Submit(t.Context(), tx)).Verdicts[count-1].LogIndex
		return testkit.Must(n.Receipt(t.Context(), index)), ders[count-1],
			testkit.Must(n.Status(t.Context(), index)).Proof
	}
	publish(1, 1)
	backup := backupOf(t, c, at.Data, nil)
	lost, lostDER, lostStatus := publish(2, 2) // An opening takes one index more.
	for round := range 2 {
		testkit.Check(t, os.RemoveAll(at.Data))
		testkit.Check(t, apply(t, at, approve(t, c, at, []string{"ca-a"}, backup), backup))
		receipt, der, status := publish(3+round, 1)
		testkit.Must(verify.StatusOf(trust, status, receipt, der))
		_, err := verify.StatusOf(trust, status, lost, lostDER)
		wantCode(t, err, reason.ReceiptMismatch)
		_, err = verify.StatusOf(trust, lostStatus, receipt, der)
		wantCode(t, err, reason.IndexNotCovered)
		lost, lostDER, lostStatus = receipt, der, status
	}

	_, _, status := publish(5, 1) // A restart is not a loss.
	_, extra, err := ledger.ParseStatusProof(status)
	testkit.Check(t, err)
	if got := testkit.Must(ledger.ParseEntry(extra.Epoch)).Epoch.Continuations; len(got) != 1 {
		t.Errorf("the epoch lists the continuations %v", got)
	}
}

// TestQuorumWasAhead has three of four members sign with clocks that are a month ahead. Every member must name the
// repair once the clocks are right, and that repair must bring fresh statuses back without losing a block.
func TestQuorumWasAhead(t *testing.T) {
	testtier.Slow(t)
	for _, misdated := range []string{"a final block", "a certified block", "cosignatures"} {
		t.Run(misdated, func(t *testing.T) {
			if misdated != "a final block" {
				testtier.Soak(t)
			}
			t.Parallel()
			c := newCluster(t)
			c.publish("ca-a")
			height := c.runAhead(misdated)
			c.stop(everyone...)
			_, err := ResetClock(c.ctx, c.channel("ca-a"), c.C.Signer("ca-a/governance"), c.Now())
			if err == nil || !strings.Contains(err.Error(), "quorate node continue plan") {
				t.Errorf("reset-clock does not name the repair: %v", err)
			}
			if c.applyPlan() {
				height++ // The members record the reset in a block.
			}
			c.Start(everyone...)
			since := c.Now()
			for _, name := range everyone {
				c.await(name+" is healthy and fresh", func() bool {
					h := testkit.Must(c.Node(name).Health(c.ctx))
					return h.OK && h.Final >= height && h.Freshness.Sub(since).Abs() < time.Hour &&
						h.Cosigned["ca-b"].Sub(since).Abs() < time.Hour
				})
			}
			c.publish("ca-d")
			c.finish()
		})
	}
}

// runAhead lets a quorum sign something a month ahead, and corrects the clocks. It returns the height at ca-a.
func (c *cluster) runAhead(misdated string) uint64 {
	const month = 30 * 24 * time.Hour
	health := func(name string) wire.Health { return testkit.Must(c.Node(name).Health(c.ctx)) }
	height := health("ca-a").Height
	for _, name := range everyone[:3] {
		c.SetClock(name, month)
	}
	c.await("ca-d has a misdated checkpoint", func() bool { return health("ca-d").Freshness.Sub(c.Now()) > time.Hour })
	if misdated != "cosignatures" {
		c.DropCosignatures(misdated == "a certified block")
		tx, _ := publication(c.C, c.Now().Add(month), 1000, 1)
		height++
		c.await("ca-a has "+misdated, func() bool {
			ctx, cancel := context.WithTimeout(c.ctx, time.Second)
			defer cancel()
			_, err := c.Submit(ctx, "ca-a", tx)
			return err == nil || misdated == "a certified block" && health("ca-a").Height == height
		})
	}
	for _, name := range everyone {
		c.SetClock(name, 0)
	}
	for _, name := range everyone {
		c.await(name+" names the repair", func() bool {
			return strings.Contains(health(name).Error, "quorate node continue plan")
		})
	}
	return height
}

// applyPlan has the stopped members write, sign and apply a plan, and reports whether that has a clock reset.
func (c *cluster) applyPlan() bool {
	c.DropCosignatures(false)
	var exports []string
	for _, name := range everyone {
		exports = append(exports, backupOf(c.t, c.C, c.Dir(name), nil))
	}
	s := testkit.Must(NewSurvey(c.ctx, c.channel("ca-d"), exports))
	plan := testkit.Must(s.Plan(Terms{Members: quorum, Now: c.Now(), Expires: c.Now().AddDate(0, 1, 0)}))
	resets := plan.Plan().ResetTo != 0
	for _, off := range []time.Duration{-time.Hour, 8 * 24 * time.Hour} {
		if code, _ := reason.CodeOf(s.Check(plan, c.Now().Add(off))); resets && code != reason.BadApproval {
			c.t.Errorf("a member whose clock differs from the plan by %v gets %v", off, code)
		}
	}
	testkit.Check(c.t, s.Close())
	for _, name := range quorum {
		testkit.Check(c.t, plan.Sign(c.C.Signer(name+"/governance")))
	}
	for _, name := range everyone {
		s := testkit.Must(NewSurvey(c.ctx, c.channel(name), exports))
		testkit.Must(s.Apply(plan, c.Now()))
		testkit.Check(c.t, s.Close())
	}
	return resets
}
