package node_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/reason"
)

// TestIdleLeaderIsReplaced has the leader accept transactions but order none, while a client waits at only one member.
// The members must elect another leader without sealing the log.
func TestIdleLeaderIsReplaced(t *testing.T) {
	testtier.Slow(t)
	c, idle := newIdleCluster(t, func(cfg *node.Config) { cfg.Withheld, cfg.StuckAfter = time.Second, time.Hour })
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	leader := c.leader()
	idle[leader].Store(true)
	follower := c.except(leader)[0]
	c.publish(follower, 1)
	if h := c.health(follower); h.Recovery.Log != 0 || len(h.Recovery.Wants) > 0 {
		t.Errorf("the members seal the log: %+v", h.Recovery)
	}
}

// TestHonestLeaderCannotBeFramed tries to make a leader look idle, with transactions that it would not order.
func TestHonestLeaderCannotBeFramed(t *testing.T) {
	testtier.Slow(t)
	c := newByzantineCluster(t)
	published := c.tx(1)
	index := c.submitOne("ca-a", published.Raw)
	c.WaitForSameHeight(c.ctx)
	leader := c.pinLeader()
	followers := c.except(leader)

	// A member reports transactions that the ledger refuses.
	bodies := [][]byte{ledgertest.Publish(published.DERs[0])}
	for want, raw := range map[reason.Code][]byte{
		reason.Replayed:         published.Raw,
		reason.NotAuthenticated: c.C.Tx(c.Now(), ledgertest.TxOptions{}, bodies, "nobody"),
	} {
		if got, _ := reason.CodeOf(c.Node(followers[0]).ReportOverdue(c.ctx, followers[1], raw)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}

	// A device uses up its rate at the leader alone, and then submits once to a follower.
	spki := c.C.SPKI("device/ACME-1")
	c.Node(leader).UseUpRate(ledger.Sum(spki))
	suspend := ledgertest.Change(ledger.StatusChange{Action: ledger.Suspend, Scope: ledger.ScopeCertificate,
		Reason: ledger.CertificateHold, LogIndex: &index, Target: ledger.Sum(spki), SPKI: spki})
	raw := c.C.Tx(c.Now(), ledgertest.TxOptions{}, [][]byte{suspend}, "device/ACME-1")
	soon, cancel := context.WithTimeout(c.ctx, 45*time.Second) // before the device has a new token
	defer cancel()
	for pause := time.Tick(50 * time.Millisecond); ; <-pause {
		_, err := c.Node(followers[0]).Submit(soon, raw)
		if err == nil {
			break
		}
		if !errors.Is(err, ledger.ErrBusy) {
			t.Fatal(err)
		}
	}
	for _, name := range followers {
		if c.Node(name).Deposed() {
			t.Errorf("%s has deposed the leader", name)
		}
	}
}
