package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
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
)

// TestWrongClocks searches for lasting harm from wrong clocks, on real nodes. Fewer than a quorum of the members are
// wrong or lie at any one time. The model has three rules:
//
//   - No member ever cosigns or executes anything that is dated after the true time.
//   - Statuses stay fresh while a quorum is honest and has the right time.
//   - Once the clocks are right, every member is healthy and fresh, and the ledger goes on in the same log.
//
// Each run takes every kind of step. The seed chooses their order, the members and the size of the error.
func TestWrongClocks(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	seed := ledgertest.Seed(t)
	sizes := []int{2}
	switch {
	case testtier.Long():
		sizes = []int{1, 2, 3, 4, 5, 6, 7}
	case testtier.Soaking():
		// Each member verifies every other member's cosignature twice a second. Under the race detector, that alone
		// would fill the processors in the larger clusters. Four members are enough for one of them to lie.
		sizes = []int{1, 2, 3, 4}
	}
	for _, n := range sizes {
		t.Run(fmt.Sprint(n, " members"), func(t *testing.T) {
			t.Parallel()
			s := newClockSearch(t, n, seed)
			steps := []func(){s.jump, s.boot, s.lead, s.takeTurns, s.handOver, s.lieAlone}
			for _, i := range s.rand.Perm(len(steps)) {
				for _, sign := range s.directions() {
					s.off = sign * time.Duration(2+s.rand.IntN(200*24)) * time.Hour
					steps[i]()
					s.correct()
				}
			}
			s.checkNoEvidence()
		})
	}
}

// A clockSearch is a cluster with the state of TestWrongClocks.
type clockSearch struct {
	*cluster
	rand    *rand.Rand
	quorum  int
	off     time.Duration // the error of every wrong clock in this step; equal errors are the worst case
	lie     atomic.Pointer[clockLie]
	rotated int // the number of members that have replaced their key
}

// A clockLie says what some members claim about their clocks.
type clockLie struct {
	by  []string
	off time.Duration // With 0, they report no time at all.
}

// lyingPeers changes the time in the responses of the members that lie.
type lyingPeers struct {
	next http.RoundTripper
	s    *clockSearch
}

func (l lyingPeers) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := l.next.RoundTrip(req)
	lie := l.s.lie.Load()
	if err != nil || lie == nil || !slices.Contains(lie.by, req.URL.Hostname()) {
		return resp, err
	}
	resp.Header.Del("Date")
	if lie.off != 0 {
		resp.Header.Set("Date", l.s.Now().Add(lie.off).UTC().Format(http.TimeFormat))
	}
	return resp, nil
}

// newClockSearch starts n members. One of several has a clock that is ahead when it signs for the first time.
func newClockSearch(t *testing.T, n int, seed uint64) *clockSearch {
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, 11, n), t: t, ctx: testContext(t)}
	s := &clockSearch{cluster: c, rand: rand.New(rand.NewPCG(seed, uint64(n))), quorum: 2*n/3 + 1, off: time.Hour}
	c.Heartbeat = 500 * time.Millisecond
	c.Configure = func(_ string, cfg *node.Config) {
		cfg.Resign, cfg.MLDSAKeys = 500*time.Millisecond, nil
		cfg.WrapExchange = func(next http.RoundTripper) http.RoundTripper { return lyingPeers{next, s} }
	}
	s.setWrong("at their first start", s.shuffled()[:min(1, n-1)]...)
	c.Start(c.Names()...)
	s.correct()
	return s
}

// directions returns the signs of the errors to try. A sole member that was ahead needs a reset of its clock.
func (s *clockSearch) directions() []time.Duration {
	switch {
	case s.quorum == 1:
		return []time.Duration{-1}
	case testtier.Soaking():
		return []time.Duration{1, -1}
	}
	return []time.Duration{1}
}

func (s *clockSearch) shuffled() []string {
	names := s.Names()
	s.rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

func (s *clockSearch) setWrong(when string, names ...string) {
	s.t.Logf("%v are off by %v %s", names, s.off, when)
	for _, name := range names {
		s.SetClock(name, s.off)
	}
}

// jump moves the clock of a running member, while as many others as may be dishonest claim the same time.
func (s *clockSearch) jump() {
	names := s.shuffled()
	s.lie.Store(&clockLie{names[s.quorum:], s.off})
	s.setWrong("while they run", names[0])
	s.watch(names[0])
}

// boot starts a member with a wrong clock, and then with the right one.
func (s *clockSearch) boot() {
	name := s.shuffled()[0]
	s.Stop(name)
	s.setWrong("at a start", name)
	s.Start(name)
	s.watch(name)
	s.Stop(name)
	s.SetClock(name, 0)
	s.Start(name)
}

// lead moves the clocks of the leader and of almost a quorum, which can be a majority for Raft. A client with the same
// wrong clock then asks for a block.
func (s *clockSearch) lead() {
	leader := s.leader()
	s.setWrong("with the leader", append(s.except(leader)[:max(0, s.quorum-2)], leader)...)
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()
	_ = s.Node(leader).Order(ctx, s.junk(s.Now().Add(s.off))) // The leader may have given way already.
	s.watch(leader)
}

// takeTurns moves each clock in the moment in which the one before it is corrected. The member therefore still has a
// sample that agrees with its error.
func (s *clockSearch) takeTurns() {
	names := s.shuffled()
	s.lie.Store(&clockLie{names[s.quorum:], s.off})
	for _, name := range names[:s.quorum] {
		s.setWrong("in turn", name)
		s.watch(name)
		s.SetClock(name, 0)
	}
}

// handOver replaces a member's cosigning key while a follower's clock is wrong. If every member is needed, the change
// may have to wait until that clock is right.
func (s *clockSearch) handOver() {
	leader := s.leader()
	wrong := append(s.except(leader), leader)[0]
	before := s.memberSet(leader)
	document := s.C.After(before, s.C.Rotates(s.Names()[s.rotated], 2, ledger.KeyCosigning))
	s.rotated++
	nonce := 100_000 + 2*before.Number
	propose, body := s.C.ProposeChange(before, document, s.Now(), nonce)
	vote := s.C.VoteChange(before, document, s.Now(), nonce+1, s.submitOne(leader, propose), body)
	testkit.Must(s.Node(leader).Hold(s.ctx, vote))
	s.setWrong("at a handover", wrong)
	_ = s.Node(leader).Order(s.ctx, vote) // It is submitted again below.
	s.watch(wrong)
	s.SetClock(wrong, 0)
	s.submitOne(leader, vote)
}

// lieAlone has the dishonest members claim a wrong time, or none, while every clock is right.
func (s *clockSearch) lieAlone() {
	liars := s.shuffled()[s.quorum:]
	for _, off := range []time.Duration{-s.off, 0} {
		s.t.Logf("%v claim to be off by %v", liars, off)
		s.lie.Store(&clockLie{liars, off})
		s.Stop("ca-a") // It forgets their true times.
		s.Start("ca-a")
		s.awaitFresh()
	}
}

func (s *clockSearch) junk(at time.Time) []byte {
	s.serial++
	return s.C.Tx(at, ledgertest.TxOptions{Nonce: uint64(s.serial)}, [][]byte{{0}}, "acme-cells/line")
}

// watch checks the dates during a member's next ticks, which are enough for a renewal.
func (s *clockSearch) watch(name string) {
	for range 8 {
		select {
		case <-s.Node(name).Ticked():
		case <-s.ctx.Done():
			s.t.Fatalf("%s does not tick", name)
		}
		s.checkDates()
	}
}

// checkDates checks the first rule.
func (s *clockSearch) checkDates() {
	for _, name := range s.Running() {
		cosigned, block := s.health(name).Cosigned[name], s.Node(name).LogTime().Time()
		if limit := s.Now().Add(30 * time.Second); cosigned.After(limit) || block.After(limit) {
			s.t.Fatalf("at %v, %s has cosigned with %v, and has a block of %v", s.Now(), name, cosigned, block)
		}
	}
}

// awaitFresh waits until every member is healthy, and has a checkpoint that is dated after the call.
func (s *clockSearch) awaitFresh() {
	since := s.Now()
	for _, name := range s.Names() {
		s.until(name+" is healthy and fresh", func() bool {
			s.checkDates()
			h := s.health(name)
			return h.OK && h.Freshness.After(since) && h.Cosigned[name].After(since) && h.Recovery.Log == 0
		})
	}
}

// correct sets all clocks right, and checks the third rule.
func (s *clockSearch) correct() {
	s.lie.Store(nil)
	for _, name := range s.Names() {
		s.SetClock(name, 0)
	}
	s.checkDates()
	ctx, cancel := context.WithTimeout(s.ctx, 2*time.Minute)
	defer cancel()
	if _, err := s.Submit(ctx, s.shuffled()[0], s.junk(s.Now())); err != nil {
		s.t.Fatalf("every clock is right, but a transaction fails: %v", err)
	}
	s.awaitFresh()
}
