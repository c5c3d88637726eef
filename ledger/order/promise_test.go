package order

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// This file checks the ledger's promise: with at most f dishonest members, and whatever clients send, a valid
// transaction within its sender's share becomes final soon. If a halt prevents that, statuses go stale.
//
// The queues, backlogs, requests and rotations are the real ones, with their real times. Raft and the network are a
// model, so that a run of ten minutes takes a fraction of a second and repeats exactly. The tests of ledger/node check
// the same rules with real elections.

const (
	simStep     = 250 * time.Millisecond // A leader orders one block in each step.
	simPatience = 10 * time.Second
	// fewBlocks is how many blocks an honest leader may order before a small transaction. Each of the two flooding
	// organisations, and each of three other accounts, may get a turn first. A block does not count if its extra
	// turns have left no room for the fair order.
	fewBlocks = 8
)

// A simMember is an honest member.
type simMember struct {
	name     string
	skew     time.Duration
	phase    int // the step within a second in which it ticks
	backlog  *Backlog
	requests *Requests
	rotation rotation
	queue    Queue
	stale    bool

	leader  string
	term    uint64
	timeout time.Time // when it gives up on its leader, or tries another election
	sentTo  string    // the leader and term that last got the whole backlog
	sentAt  time.Time
}

// A probe is an honest client's transaction.
type probe struct {
	Item
	at     *simMember
	since  time.Time
	passed int // blocks that the present leader has ordered before it
}

type simulation struct {
	t         *testing.T
	rng       *rand.Rand
	now       time.Time
	made      items
	names     []string
	quorum    int
	honest    []*simMember // those that are up
	dishonest []string
	tactics   map[string]bool // what the dishonest members do at present
	stubborn  bool            // They never give up censoring, and no client floods.
	floods    map[string]string
	probes    []*probe // for each honest account, the transaction that it waits for, or nil
	final     map[ledger.Hash]bool
	longest   time.Duration

	vendor vendor
	crowd  crowd
}

// TestPromise runs each kind of consortium with several seeds.
func TestPromise(t *testing.T) {
	testtier.Slow(t)
	first, seeds := ledgertest.Seed(t), uint64(1)
	if testtier.Long() {
		seeds = 40
	}
	for _, x := range []struct {
		members, dishonest, down int
		within                   time.Duration // 0 if the dishonest member can halt the ledger
	}{
		{1, 0, 0, 30 * time.Second}, {2, 0, 0, 30 * time.Second}, {3, 0, 0, 30 * time.Second},
		{4, 0, 0, 30 * time.Second}, {4, 0, 1, 30 * time.Second}, {7, 0, 1, 30 * time.Second},
		{2, 1, 0, 0}, {3, 1, 0, 0}, {4, 1, 0, 90 * time.Second}, {7, 2, 0, 8 * time.Minute},
	} {
		t.Run(fmt.Sprintf("%d members, %d dishonest, %d down", x.members, x.dishonest, x.down), func(t *testing.T) {
			if x.dishonest > 1 {
				testtier.Soak(t) // This row would take over a third of the sample's time.
			}
			t.Parallel()
			var longest time.Duration
			for seed := first; seed < first+seeds && !t.Failed(); seed++ {
				longest = max(longest, newSimulation(t, seed, x.members, x.dishonest, x.down).run(seed, x.within))
				if x.dishonest > 0 {
					// An adversary that chooses at random rarely keeps an attack up for longer than the promise allows.
					s := newSimulation(t, seed, x.members, x.dishonest, x.down)
					s.stubborn = true
					longest = max(longest, s.run(seed, x.within))
				}
			}
			t.Logf("the longest wait was %v", longest)
		})
	}
	for _, members := range []int{1, 4} {
		for _, fate := range fates {
			t.Run(fmt.Sprintf("%d members, junk that %s", members, fate), func(t *testing.T) {
				t.Parallel()
				for seed := first; seed <= first+seeds/4; seed++ {
					runVendors(t, seed, members, fate)
				}
			})
		}
	}
	sizes := []int{4}
	if testtier.Long() {
		sizes = []int{2, 4, 7, 16}
	}
	for _, members := range sizes {
		for _, c := range crowds {
			t.Run(fmt.Sprintf("%d members, a crowd %+v", members, c), func(t *testing.T) {
				if !c.oneMember {
					testtier.Soak(t)
				}
				t.Parallel()
				for seed := first; seed <= first+seeds/40; seed++ {
					runCrowd(t, seed, members, c)
				}
			})
		}
	}
}

// run simulates five minutes more than the promised time, and returns the longest wait of an honest client.
func (s *simulation) run(seed uint64, within time.Duration) time.Duration {
	for step := 0; step < int((5*time.Minute+within)/simStep) && !s.t.Failed(); step++ {
		s.step(step)
		s.check(seed, within)
	}
	return s.longest
}

func newSimulation(t *testing.T, seed uint64, members, dishonest, down int) *simulation {
	rng := rand.New(rand.NewPCG(seed, uint64(members)))
	s := &simulation{t: t, rng: rng, now: time.Unix(1e9+rng.Int64N(1e6), 0), quorum: 2*members/3 + 1,
		probes: make([]*probe, ownProbe+len(vendorSenders)), final: map[ledger.Hash]bool{}}
	skew := 10 * time.Second // The members refuse blocks beyond that.
	if dishonest > 0 {
		skew = time.Second // The promised times assume that the clocks agree about the turn.
	}
	for i, role := range rng.Perm(members) {
		name := fmt.Sprint("m", i)
		s.names = append(s.names, name)
		if role < dishonest {
			s.dishonest = append(s.dishonest, name)
		} else if role >= dishonest+down {
			s.honest = append(s.honest, &simMember{name: name, skew: s.upTo(skew), phase: rng.IntN(4),
				backlog: NewBacklog(simPatience), requests: NewRequests(simPatience),
				rotation: rotation{beat: time.Second}})
		}
	}
	return s
}

func (s *simulation) upTo(d time.Duration) time.Duration {
	return time.Duration(s.rng.Int64N(int64(d)))
}
func (s *simulation) clock(m *simMember) time.Time { return s.now.Add(m.skew) }
func (s *simulation) anyHonest() *simMember        { return s.honest[s.rng.IntN(len(s.honest))] }

func (s *simulation) excludes(m *simMember, other string) bool {
	return slices.Contains(m.rotation.out, other) && !s.clock(m).Before(m.rotation.from)
}

// helpers returns how many dishonest members vote for an honest one.
func (s *simulation) helpers() int {
	if s.tactics["withhold"] {
		return 0
	}
	return len(s.dishonest)
}

func (s *simulation) step(step int) {
	s.now = s.now.Add(simStep)
	if step == 0 || s.rng.IntN(400) == 0 {
		s.chooseAttacks()
	}
	s.runClients()
	for _, name := range s.dishonest {
		s.misbehave(name)
	}
	for _, m := range s.honest {
		if m.leader == m.name {
			s.lead(m)
		} else if s.now.After(m.timeout) {
			s.follow(m, "", m.term)
			s.campaign(m, false)
		}
		if step%4 == m.phase {
			s.tick(m)
		}
		s.resend(m)
	}
}

func (s *simulation) chooseAttacks() {
	s.tactics, s.floods = map[string]bool{}, map[string]string{}
	for _, tactic := range []string{"usurp", "censor all", "new terms", "false requests", "withhold"} {
		s.tactics[tactic] = s.rng.IntN(3) > 0
	}
	if s.stubborn {
		s.tactics["usurp"], s.tactics["withhold"], s.tactics["new terms"] = true, true, false
		return
	}
	for _, org := range []string{"org0", "rival"} { // The flood of org0 comes from its stolen keys.
		s.floods[org] = append(slices.Clone(shapes), "none")[s.rng.IntN(len(shapes)+1)]
	}
}

func (s *simulation) runClients() {
	for _, org := range []string{"org0", "rival"} {
		for range map[string]int{"bytes": 2, "weight": 2, "work": 2, "half": 3, "tiny": 20}[s.floods[org]] {
			junk := s.made.of(fmt.Sprintf("%s/line/key%d", org, s.rng.IntN(5)), s.floods[org])
			junk.Revokes = s.rng.IntN(2) == 0
			s.accept(s.anyHonest(), junk)
		}
	}
	for i, p := range s.probes {
		if p == nil && i < ownProbe && s.rng.IntN(20) == 0 {
			shape := []string{"tiny", "revocation", "bytes"}[i]
			if s.crowd.orgs > 1 && shape == "bytes" {
				continue // It has no better claim than each organisation of the crowd, so it may take long.
			}
			it := s.made.of(fmt.Sprintf("org%d/admins/key", i), shape)
			s.probes[i] = &probe{Item: it, at: s.anyHonest(), since: s.now}
			s.accept(s.probes[i].at, it)
		}
	}
}

func (s *simulation) accept(m *simMember, it Item) {
	if !s.final[it.ID] && !slices.Contains(m.backlog.Add(it, s.clock(m)), it.ID) {
		s.forward(m, it)
	}
}

func (s *simulation) forward(m *simMember, it Item) {
	for _, leader := range s.honest {
		if leader.name == m.leader && leader.leader == leader.name {
			leader.queue.Add(it)
		}
	}
}

func (s *simulation) resend(m *simMember) {
	now, view := s.clock(m), fmt.Sprint(m.leader, m.term)
	if view == m.sentTo && now.Sub(m.sentAt) < simPatience/5 ||
		m.leader == "" || slices.Contains(s.dishonest, m.leader) {
		return
	}
	m.sentTo, m.sentAt = view, now
	s.recheck(m)
	for _, it := range m.backlog.Since(now, m.name) {
		s.forward(m, it)
	}
}

func (s *simulation) tick(m *simMember) {
	now := s.clock(m)
	review := m.backlog.Review(now)
	m.stale = review.Stale
	if review.Overdue != nil && m.requests.Ask(m.name, now) {
		if len(s.names) > 1 {
			m.queue.Urge(m.name, *review.Overdue)
		}
		for _, to := range s.honest {
			s.request(to, m.name, now, review.Overdue)
		}
	}
	before := m.rotation.out
	m.rotation.step(now, observation{members: s.names, faults: len(s.names) - s.quorum, term: m.term, leader: m.leader,
		requested: m.requests.Continue(now)})
	if m.leader == m.name && slices.Contains(m.rotation.out, m.name) && !slices.Equal(before, m.rotation.out) {
		if to := s.anyHonest(); !slices.Contains(m.rotation.out, to.name) && !s.excludes(to, m.name) {
			s.campaign(to, true)
		}
	}
}

// request delivers a request for another leader, which the member passes on if it takes it.
func (s *simulation) request(m *simMember, signer string, date time.Time, tx *Item) {
	if m.name == signer || !m.requests.Take(signer, date, s.clock(m)) {
		return
	}
	if tx != nil {
		m.queue.Urge(signer, *tx)
		s.accept(m, *tx)
	}
	for _, to := range s.honest {
		s.request(to, signer, date, tx)
	}
}

// follow records a member's leader and term. Like the library, it notices a silent leader after one to three seconds,
// and repeats an election after one or two.
func (s *simulation) follow(m *simMember, leader string, term uint64) {
	if m.leader == m.name && leader != m.name {
		m.queue.Clear()
	}
	m.leader, m.term, m.timeout = leader, term, s.now.Add(time.Second+s.upTo(time.Second))
	if leader != "" {
		m.timeout = m.timeout.Add(s.upTo(time.Second))
	}
}

// campaign holds an election. Members that have a leader vote only during a handover.
func (s *simulation) campaign(m *simMember, handover bool) {
	votes, term := s.helpers(), m.term
	for _, v := range s.honest {
		if v == m || !s.excludes(v, m.name) && (v.leader == "" || handover) && v.term <= m.term {
			votes++
		} else if !s.excludes(v, m.name) && !s.excludes(m, v.name) {
			term = max(term, v.term)
		}
	}
	if m.term < term || 2*votes <= len(s.names) {
		m.term = term
		return
	}
	s.follow(m, m.name, term+1)
	s.heartbeat(m.name, m.term)
	for _, p := range s.probes {
		if p != nil {
			p.passed = 0
		}
	}
}

// heartbeat makes the members follow a leader unless they exclude it, and returns how many do.
func (s *simulation) heartbeat(leader string, term uint64) (followers int) {
	for _, m := range s.honest {
		if m.name == leader || !s.excludes(m, leader) && m.term <= term {
			s.follow(m, leader, term)
			followers++
		}
	}
	return followers
}

func (s *simulation) lead(m *simMember) {
	followers := s.heartbeat(m.name, m.term) + s.helpers()
	higher := slices.ContainsFunc(s.honest, func(v *simMember) bool {
		return v.term > m.term && !s.excludes(v, m.name) && !s.excludes(m, v.name)
	})
	if higher || 2*followers <= len(s.names) {
		s.follow(m, "", m.term)
		return
	}
	if followers >= s.quorum {
		carried := m.queue.carried
		s.finalise(s.execute(s.assemble(m)))
		onlyExtraTurns := carried != nil && m.queue.carried == carried && m.queue.blocks%cycleLength != fairOrderFirst
		s.runVendor(m)
		if onlyExtraTurns {
			return
		}
		for _, p := range s.probes {
			if p != nil && m.queue.leaves[p.ID] != nil && len(p.Raw) < 1000 && p.Org != "vendor" {
				p.passed++
			}
		}
	}
}

func (s *simulation) finalise(block []Item) {
	for _, it := range block {
		s.final[it.ID] = true
		for _, m := range s.honest {
			m.backlog.Remove(it.ID)
			m.backlog.Served(it, s.clock(m))
		}
	}
	for i, p := range s.probes {
		if p != nil && s.final[p.ID] {
			s.probes[i] = nil
			if i == ownProbe {
				s.vendor.served++
			}
		}
	}
}

// misbehave lets a dishonest member act. Raft follows any higher term, so it needs no election in order to lead.
func (s *simulation) misbehave(name string) {
	var term uint64
	for _, m := range s.honest {
		term = max(term, m.term)
	}
	if s.tactics["false requests"] {
		s.request(s.anyHonest(), name, s.now.Add(s.upTo(time.Minute)-30*time.Second), nil)
	}
	if victim := s.anyHonest(); s.tactics["new terms"] && s.rng.IntN(2) == 0 && !s.excludes(victim, name) {
		s.follow(victim, "", term+1)
		return
	}
	if s.tactics["usurp"] && s.heartbeat(name, term+1)+len(s.dishonest) >= s.quorum {
		block := []Item{s.made.of("traitor/governance/key", "tiny")}
		for _, p := range s.probes[1:] { // It always censors the admins of org0.
			if p != nil && !s.tactics["censor all"] {
				block = append(block, p.Item)
			}
		}
		s.finalise(block)
	}
}

func (s *simulation) check(seed uint64, within time.Duration) {
	for _, m := range s.honest {
		if m.stale && len(s.dishonest) == 0 {
			s.t.Fatalf("seed %d: clients have made %s stale, although all members are honest", seed, m.name)
		}
	}
	for _, p := range s.probes {
		if p == nil {
			continue
		}
		waited := s.now.Sub(p.since)
		s.longest = max(s.longest, waited)
		switch {
		case within > 0 && waited > within:
			s.t.Fatalf("seed %d: %v has waited for %v, during %v, %v and %+v",
				seed, p.Sender, waited, s.tactics, s.floods, s.vendor.trick)
		case waited > time.Minute+time.Second && !p.at.stale:
			s.t.Fatalf("seed %d: %v has waited for %v, and statuses are still fresh", seed, p.Sender, waited)
		case p.passed > fewBlocks+2*s.crowd.orgs:
			s.t.Fatalf("seed %d: the leader has put %v off for %d blocks, during %v",
				seed, p.Sender, p.passed, s.floods)
		}
	}
}
