package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
	"github.com/quorate-pki/quorate/reason"
)

// junkLeader is a leader that, while it is on, orders one small transaction of its own in place of whatever waits.
type junkLeader struct {
	order.App
	on   *atomic.Bool
	junk func() []byte
}

func (l junkLeader) Assemble(
	ctx context.Context, prev order.Ref, view uint64, txs order.Source,
) ([]byte, order.Ref, error) {
	return l.App.Assemble(ctx, prev, view, func(check order.Check) ([]order.Item, error) {
		block, err := txs(check)
		if !l.on.Load() { // The test may have set the flag, and then sent a transaction, since Assemble began.
			return block, err
		}
		return ordertest.Source(l.junk())(check)
	})
}

// newJunkCluster returns a cluster, and for each member a flag that makes it order only junk.
func newJunkCluster(t *testing.T, members int, heartbeat, patience time.Duration) (*cluster, map[string]*atomic.Bool) {
	on, nonce := map[string]*atomic.Bool{}, new(atomic.Uint64)
	return newClusterWith(t, members, func(c *nodetest.Cluster) {
		for _, name := range c.Names() {
			on[name] = new(atomic.Bool)
		}
		c.Heartbeat = heartbeat
		c.Patience = patience
		c.Configure = func(name string, cfg *node.Config) {
			junk := func() []byte {
				return c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: nonce.Add(1)}, [][]byte{{0}}, name+"/governance")
			}
			cfg.Resign, cfg.MLDSAKeys = time.Second, nil // Signing all the time would use up a busy machine's share.
			cfg.Tick = heartbeat / 2
			cfg.WithOrders(func(app order.App) order.App { return junkLeader{app, on[name], junk} })
		}
	}), on
}

// until waits for a condition.
func (c *cluster) until(what string, condition func() bool) {
	c.t.Helper()
	for pause := time.Tick(20 * time.Millisecond); !condition(); <-pause {
		if c.ctx.Err() != nil {
			c.t.Fatal("gave up waiting until " + what)
		}
	}
}

// TestCensoringLeaderIsReplaced has the leader keep the ledger busy with junk, while one member holds a publication
// and a proposal to remove that leader. Their clients have gone. Both must become final without a new log.
func TestCensoringLeaderIsReplaced(t *testing.T) {
	testtier.Slow(t)
	c, on := newJunkCluster(t, 4, nodetest.Stretch(200*time.Millisecond), nodetest.Stretch(time.Second))
	c.publish("ca-a", 1)
	leader := c.leader()
	// Until a member has asked, every leader censors. Otherwise an ordinary election could make the test pass.
	for _, flag := range on {
		flag.Store(true)
	}
	honest := c.except(leader)[0]
	removal := c.C.ProposeMembers(c.C.After(c.C.Set, ledgertest.Leaves(leader)), []ledger.MemberSignature{}, c.Now(), 1)
	for _, raw := range [][]byte{
		c.tx(1).Raw, c.C.Tx(c.Now(), ledgertest.TxOptions{}, [][]byte{removal}, honest+"/governance"),
	} {
		id := testkit.Must(c.Node(honest).Hold(c.ctx, raw))
		defer c.until("the transaction is final", func() bool {
			_, err := c.Node(honest).Result(c.ctx, id)
			return err == nil && c.health(honest).Recovery.Log == 0
		})
	}
	c.until("a member asks for another leader", c.Node(honest).LeaderRequested)
	for _, name := range c.except(leader) {
		on[name].Store(false)
	}
}

// TestBackdatingLeaderIsReplaced has the leader order everything, but date each block just after the last. That would
// have every new key and every candidate refused as not valid yet. The ledger's time must catch up again.
func TestBackdatingLeaderIsReplaced(t *testing.T) {
	testtier.Slow(t)
	on := map[string]*atomic.Bool{}
	var asked atomic.Bool
	c := newClusterWith(t, 4, func(c *nodetest.Cluster) {
		for _, name := range c.Names() {
			on[name] = new(atomic.Bool)
		}
		c.Patience = nodetest.Stretch(2 * time.Second)
		c.Configure = func(name string, cfg *node.Config) {
			node.Backdate(cfg, on[name].Load)
			cfg.WrapExchange = func(next http.RoundTripper) http.RoundTripper { return complaining{next, &asked} }
		}
	})
	c.publish("ca-a", 1)
	leader := c.leader()
	// Until a member has asked, every leader backdates. Otherwise an ordinary election could make the test pass.
	for _, flag := range on {
		flag.Store(true)
	}
	honest := c.except(leader)[0]
	// Even backdated blocks move the time a little, so it must pass a moment that they cannot reach in this test.
	nonce, since := uint64(0), ledger.MillisOf(c.Now().Add(8*time.Second))
	submit := func() {
		nonce++
		raw := c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: nonce}, [][]byte{{0}}, honest+"/governance")
		testkit.Must(c.Submit(c.ctx, honest, raw))
	}
	c.until("a member asks for another leader", func() bool {
		submit()
		return asked.Load()
	})
	for _, name := range c.except(leader) {
		on[name].Store(false)
	}
	c.until("an honest member has dated a block", func() bool {
		submit()
		return c.Node(honest).LogTime() > since
	})
}

// complaining notes that a member has asked for another leader without naming a transaction. Only a backdated block
// causes such a request, whereas a busy machine can make any transaction overdue.
type complaining struct {
	http.RoundTripper
	asked *atomic.Bool
}

func (c complaining) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == node.PathLeaderRequest {
		body := testkit.Must(r.GetBody())
		raw := testkit.Must(io.ReadAll(body))
		var request ledger.LeaderRequest
		if err := ledger.Decode(raw, &request); err != nil {
			return nil, err
		}
		if len(request.Transaction) == 0 {
			c.asked.Store(true)
		}
	}
	return c.RoundTripper.RoundTrip(r)
}

// TestCatchingUpEndsNoWait has a member catch up, as a dishonest one can make it do after every block of junk.
func TestCatchingUpEndsNoWait(t *testing.T) {
	w := startWithholding(t, node.DistrustItself)
	testkit.Must(w.Hold(t.Context(), w.revocation))
	w.later()
	w.later()
	testkit.Check(t, w.CatchUpToSelf(t.Context()))
	if w.fresh() || w.later() {
		t.Error("the cosignature is renewed although an account has waited for a minute")
	}
}

// TestHaltMakesStatusesStale has every leader order only junk. Blocks become final all the time, but the time of the
// checkpoint must stop. With four members, only one has accepted the transaction, so its requests must tell the others.
func TestHaltMakesStatusesStale(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, members := range []int{2, 3, 4} {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			// With a shorter heartbeat, no leader lasts for a whole block on a busy machine.
			c, on := newJunkCluster(t, members, time.Second, time.Second)
			for _, flag := range on {
				flag.Store(true)
			}
			testkit.Must(c.Node("ca-a").Hold(c.ctx, c.tx(1).Raw))
			head := func() ledger.Head { return testkit.Must(c.Node("ca-b").Head(c.ctx)) }
			// The others begin to wait later than ca-a, and until then they can still move the time.
			for name := range on {
				c.until(name+" lets statuses go stale", func() bool {
					h := c.health(name)
					return h.Waiting.Longest > 6 && !h.OK
				})
			}
			stopped := c.Now()
			c.until("statuses are stale", func() bool { return c.Now().Sub(stopped) > 2*time.Second })
			before := head()
			c.until("more junk is final", func() bool { return head().Height > before.Height+2 })
			if h := c.health("ca-a"); head().Time.After(stopped) || h.OK {
				t.Errorf("junk has moved the time from %v to %v, or the member reports %+v", stopped, head().Time, h)
			}
			for _, flag := range on {
				flag.Store(false)
			}
			c.until("statuses are fresh", func() bool {
				return head().Time.After(stopped) && c.health("ca-a").Waiting.Transactions == 0
			})
		})
	}
}

// TestOrderedTransactionIsHeld has one of two members get a transaction ordered and then withhold its votes. A client
// that turns to the other member must still make that member wait for it.
func TestOrderedTransactionIsHeld(t *testing.T) {
	testtier.Slow(t)
	c := newClusterWith(t, 2, func(*nodetest.Cluster) {})
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	leader, raw := c.leader(), c.tx(1).Raw
	other := c.except(leader)[0]
	c.BlockExchange(true)
	c.until("the block is executed", func() bool {
		_ = c.Node(leader).Order(c.ctx, raw)
		return c.health(other).Lag > 0
	})
	forged := slices.Clone(raw)
	envelope := testkit.Must(ledger.ParseSubmission(forged, ledger.ForLedger)).Raw
	envelope[len(envelope)-1] ^= 1
	if _, err := c.Node(other).Hold(c.ctx, forged); err == nil {
		t.Error("the member holds a copy with a wrong signature")
	}
	if _, err := c.Node(other).Hold(c.ctx, raw); err != nil {
		t.Errorf("the member does not hold the transaction: %v", err)
	}
}

// TestHandoverLosesNoTransaction submits each transaction once, while leaders hand over all the time.
func TestHandoverLosesNoTransaction(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 0)
	var ids []ledger.Hash
	for i := range 24 {
		name := c.Names()[i%4]
		ids = append(ids, testkit.Must(c.Node(name).Hold(c.ctx, c.tx(1).Raw)))
		if i%3 == 0 {
			c.Node(c.leader()).HandOver()
		}
	}
	for _, id := range ids {
		c.until("the transaction is final", func() bool {
			_, err := c.Node("ca-a").Result(c.ctx, id)
			return err == nil
		})
	}
}

// counting counts the requests for another leader that a member sends.
type counting struct {
	http.RoundTripper
	sent *atomic.Int64
}

func (c counting) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == node.PathLeaderRequest {
		c.sent.Add(1)
	}
	return c.RoundTripper.RoundTrip(r)
}

// TestLeaderRequestIsPassedOnOnce has a dishonest member send requests to only one member. All must take the first
// genuine one, and none any other.
func TestLeaderRequestIsPassedOnOnce(t *testing.T) {
	testtier.Slow(t)
	var sent atomic.Int64
	c := newClusterWith(t, 4, func(c *nodetest.Cluster) {
		c.Patience = time.Hour
		c.Configure = func(_ string, cfg *node.Config) {
			cfg.WrapExchange = func(next http.RoundTripper) http.RoundTripper { return counting{next, &sent} }
		}
	})
	ask := func(member, key string, channel ledger.Hash) error {
		r := ledger.LeaderRequest{Member: c.C.Set.ByName(member).Number, Time: ledger.MillisOf(c.Now()),
			Transaction: []byte("not a transaction")}
		testkit.Check(t, r.Sign(channel, c.C.Key(key)))
		return c.Node("ca-d").Post(c.ctx, "ca-a", node.PathLeaderRequest, ledger.Encode(r))
	}
	for _, err := range []error{ask("ca-b", "ca-d/block", c.C.Channel), ask("ca-d", "ca-d/block", ledger.Hash{1})} {
		if code, _ := reason.CodeOf(err); code != reason.BadSignature || c.Node("ca-a").LeaderRequested() {
			t.Errorf("a forged request: %v", err)
		}
	}
	for range 8 {
		testkit.Check(t, ask("ca-d", "ca-d/block", c.C.Channel))
	}
	const own, passedOn = 10, 3 * 2
	c.until("all have passed the request on", func() bool {
		return c.Node("ca-b").LeaderRequested() && c.Node("ca-c").LeaderRequested() && sent.Load() >= own+passedOn
	})
	c.publish("ca-a", 1)
	if got := sent.Load(); got != own+passedOn {
		t.Errorf("the members have sent %d requests, want %d", got, own+passedOn)
	}
}

// TestLeaderLimitsNoMember has a device use up its rate at the leader alone, and then submit to a follower. If the
// leader refused, any device could make an honest member wait, and so make statuses stale.
func TestLeaderLimitsNoMember(t *testing.T) {
	testtier.Slow(t)
	c := newClusterWith(t, 4, func(c *nodetest.Cluster) { c.Patience = time.Hour })
	index := c.submitOne("ca-a", c.tx(1).Raw)
	c.WaitForSameHeight(c.ctx)
	leader, spki := c.pinLeader(), c.C.SPKI("device/ACME-1")
	c.Node(leader).UseUpRate(ledger.Sum(spki))
	suspend := ledgertest.Change(ledger.StatusChange{Action: ledger.Suspend, Scope: ledger.ScopeCertificate,
		Reason: ledger.CertificateHold, LogIndex: &index, Target: ledger.Sum(spki), SPKI: spki})
	raw := c.C.Tx(c.Now(), ledgertest.TxOptions{}, [][]byte{suspend}, "device/ACME-1")
	err := c.Node(c.except(leader)[0]).Post(c.ctx, leader, node.PathSubmit, raw)
	if code, _ := reason.CodeOf(err); err != nil && code != reason.Busy {
		t.Errorf("the leader answers: %v", err)
	}
}

// TestOneVendorCannotFillTheNodes has one vendor fill every member's backlog with revocations of nothing, which declare
// the weight of a whole block. No block can be ordered meanwhile. Every member must still take another vendor's
// revocation, which must then be final long before the junk.
func TestOneVendorCannotFillTheNodes(t *testing.T) {
	testtier.Slow(t)
	release := make(chan struct{})
	var paused atomic.Bool
	c := newClusterWith(t, 4, func(c *nodetest.Cluster) {
		c.Patience, c.Heartbeat = time.Hour, time.Second
		c.Configure = func(_ string, cfg *node.Config) {
			cfg.WithOrders(func(app order.App) order.App { return gatedLeader{app, &paused, release} })
		}
	})
	index := c.submitOne("ca-a", c.C.Tx(c.Now(), ledgertest.TxOptions{},
		[][]byte{ledgertest.Publish(c.C.Device("OTHER-1", "other-cells.example", 0))}, "other-cells/line"))
	before := c.WaitForSameHeight(c.ctx)
	paused.Store(true)
	nothing := ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey})
	revocation := c.C.Tx(c.Now(), ledgertest.TxOptions{}, [][]byte{ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, LogIndex: &index, Reason: ledger.KeyCompromise,
		Target: ledger.Sum(c.C.SPKI("device/OTHER-1"))})}, "other-cells/admin-1")
	nonce := uint64(0)
	for _, name := range c.Names() {
		for range 170 { // 160 fill a backlog.
			nonce++
			junk := c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: nonce, Weight: ledger.MaxWeight}, [][]byte{nothing},
				[]string{"acme-cells/line", "acme-cells/line-2"}[nonce%2])
			if _, err := c.Node(name).Hold(c.ctx, junk); err != nil && !errors.Is(err, ledger.ErrBusy) {
				t.Fatal(err)
			}
		}
		if _, err := c.Node(name).Hold(c.ctx, revocation); err != nil {
			t.Errorf("%s refuses the revocation: %v", name, err)
		}
	}
	close(release)
	res, err := c.Submit(c.ctx, "ca-b", revocation)
	if err != nil || res.Verdicts[0].Code != reason.Accepted || res.Height > before+64 {
		t.Errorf("the revocation after height %d: %+v, %v", before, res, err)
	}
}

// TestFullLeaderKeepsAMembersOldest has a key fill the leader's queue with revocations, and send another transaction to
// a follower. The follower measures the account's wait by that one, so the leader must make room for it.
func TestFullLeaderKeepsAMembersOldest(t *testing.T) {
	testtier.Slow(t)
	var paused, taken atomic.Bool
	c := newClusterWith(t, 2, func(c *nodetest.Cluster) {
		c.Patience, c.Heartbeat = time.Hour, time.Second
		c.Configure = func(_ string, cfg *node.Config) {
			cfg.WithOrders(func(app order.App) order.App { return gatedLeader{app, &paused, nil} })
			cfg.WrapExchange = func(next http.RoundTripper) http.RoundTripper { return forwarding{next, &taken} }
		}
	})
	paused.Store(true)
	leader := c.leader()
	large := func(nonce uint64, body []byte) []byte {
		options := ledgertest.TxOptions{Nonce: nonce, Weight: ledger.MaxWeight}
		return c.C.Tx(c.Now(), options, [][]byte{body}, "acme-cells/line")
	}
	nothing := ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey})
	for nonce := range uint64(170) {
		_, err := c.Node(leader).Hold(c.ctx, large(nonce, nothing))
		if err != nil && !errors.Is(err, ledger.ErrBusy) {
			t.Fatal(err)
		}
	}
	testkit.Must(c.Node(c.except(leader)[0]).Hold(c.ctx, large(0, []byte{0})))
	c.until("the leader has taken the transaction", taken.Load)
}

// TestRequestedTransactionGetsATurn has the members name the last of a key's transactions in their requests. Without a
// turn of its own, it would follow all the others.
func TestRequestedTransactionGetsATurn(t *testing.T) {
	testtier.Soak(t)
	var paused atomic.Bool
	release := make(chan struct{})
	c := newClusterWith(t, 2, func(c *nodetest.Cluster) {
		c.Patience = time.Hour
		c.Heartbeat = time.Second
		c.Configure = func(_ string, cfg *node.Config) {
			cfg.WithOrders(func(app order.App) order.App { return gatedLeader{app, &paused, release} })
		}
	})
	paused.Store(true)
	leader := c.leader()
	var txs [][]byte
	for nonce := range uint64(12) {
		options := ledgertest.TxOptions{Nonce: nonce, Weight: ledger.MaxWeight}
		txs = append(txs, c.C.Tx(c.Now(), options, [][]byte{{0}}, "acme-cells/line"))
		testkit.Must(c.Node(leader).Hold(c.ctx, txs[nonce]))
	}
	for from, to := range map[string]string{"ca-a": "ca-b", "ca-b": "ca-a"} {
		r := ledger.LeaderRequest{
			Member: c.C.Set.ByName(from).Number, Time: ledger.MillisOf(c.Now()), Transaction: txs[11],
		}
		testkit.Check(t, r.Sign(c.C.Channel, c.C.Key(from+"/block")))
		testkit.Check(t, c.Node(from).Post(c.ctx, to, node.PathLeaderRequest, ledger.Encode(r)))
	}
	close(release)
	named := testkit.Must(c.Submit(c.ctx, leader, txs[11]))
	older := testkit.Must(c.Submit(c.ctx, leader, txs[10]))
	if named.LogIndex > older.LogIndex {
		t.Errorf("the named transaction has the log index %d, and the one before it has %d",
			named.LogIndex, older.LogIndex)
	}
}

// forwarding notes that a leader has taken a forwarded transaction.
type forwarding struct {
	http.RoundTripper
	taken *atomic.Bool
}

func (f forwarding) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := f.RoundTripper.RoundTrip(r)
	if err == nil && r.URL.Path == node.PathSubmit && resp.StatusCode == http.StatusOK {
		f.taken.Store(true)
	}
	return resp, err
}

// gatedLeader is a leader that assembles no block from the time when paused is set until release is closed.
type gatedLeader struct {
	order.App
	paused  *atomic.Bool
	release chan struct{}
}

func (l gatedLeader) Assemble(
	ctx context.Context, prev order.Ref, view uint64, txs order.Source,
) ([]byte, order.Ref, error) {
	if l.paused.Load() {
		select {
		case <-l.release:
		case <-ctx.Done():
		}
	}
	return l.App.Assemble(ctx, prev, view, txs)
}
