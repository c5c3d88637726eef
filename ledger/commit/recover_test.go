package commit_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// TestRecover runs a consortium of 4 or 7 members through schedules of faults. As many members are dishonest as the
// quorum allows, and the orderer trusts its leader. In every second schedule the member set changes.
//
// To repeat a failed schedule and log every step, set QUORATE_SEED to its seed and QUORATE_SCHEDULES to 1, and run go
// test -v -run 'TestRecover$'.
func TestRecover(t *testing.T) {
	must := append(slices.Clone(recoveryEvents), changeEvents...)
	runSchedules(t, counts{short: 60, long: 600}, must,
		400, func(seed uint64, s stats, report func(string, ...any)) error {
			return runRecovery(seed, scenario{changesMembers: seed%2 == 1, holdsBack: true}, s, report)
		})
}

// TestRecoverFew is like TestRecover with two or three members, which a fourth may join. No member is dishonest while
// the quorum needs all of them.
func TestRecoverFew(t *testing.T) {
	must := []string{
		"crashes", "votes", "seals", "logs opened", "blocks requested", "catches up", "recoveries", "a member added",
		"a member removed", "a member replaced", "handovers final", "handovers final in a later log",
	}
	runSchedules(t, counts{short: 30, long: 600}, must,
		200, func(seed uint64, s stats, report func(string, ...any)) error {
			return runRecovery(seed, scenario{changesMembers: true, few: true, holdsBack: true}, s, report)
		})
}

// TestRecoverWithLoneSeal runs schedules in which a member seals a log alone, and later becomes necessary for the
// quorum.
func TestRecoverWithLoneSeal(t *testing.T) {
	for seed, few := range map[uint64]bool{
		49:   false,
		60:   true,
		1076: true,
		1211: true,
		2217: true,
		3131: true,
		3278: true,
	} {
		if err := runRecovery(seed, scenario{changesMembers: true, few: few}, stats{}, nil); err != nil {
			t.Errorf("%d: %v", seed, err)
		}
	}
}

// recoveryEvents are the events that the schedules must reach between them for the test to be meaningful.
var recoveryEvents = []string{
	"crashes", "votes", "seals", "openings proposed", "dishonest openings", "logs opened", "blocks requested",
	"final in the next log without a block", "equivocations", "double votes", "catches up", "dishonest proposals",
	"headers signed twice", "lies", "recoveries", "openings with non-final blocks", "crashes at an opening",
	"equivocations among 4", "logs opened among 4", "recoveries among 4", "equivocations among 7",
	"logs opened among 7", "recoveries among 7",
}

// TestRecoverIsDeterministic checks that a seed always gives the same schedule.
func TestRecoverIsDeterministic(t *testing.T) {
	testtier.Soak(t)
	checkDeterministic(t, 8, func(seed uint64, report func(string, ...any)) error {
		return runRecovery(seed, scenario{changesMembers: seed%2 == 1}, stats{}, report)
	})
}

// TestRecoverFindsForgottenPromises checks that the oracle detects a driver that loses its promises in a crash.
func TestRecoverFindsForgottenPromises(t *testing.T) {
	seed := ledgertest.Seed(t)
	const most = 500
	for i := range uint64(most) {
		err := runRecovery(seed+i, scenario{changesMembers: (seed+i)%2 == 1, forgets: true}, stats{}, nil)
		if err != nil {
			t.Logf("schedule %d: %v", i+1, err)
			return
		}
	}
	t.Errorf("not found in %d schedules", most)
}

// TestRecoverRegressions runs schedules that once found a bug.
func TestRecoverRegressions(t *testing.T) {
	testtier.Slow(t)
	for seed, found := range map[uint64]string{
		1795860229614108850: "a member forgot its votes when its orderer delivered a different chain after a crash",
		1795860183317471337: "after a crash, the orderer redelivered an abandoned branch, " +
			"and the member accused honest peers",
		1795860154231347406: "after a crash, the orderer redelivered an abandoned branch, and the member diverged",
		1795860318200790807: "genesis had no quorum of cosignatures, and no log could open from it",
	} {
		if err := runRecovery(seed, scenario{fewerFaults: true}, stats{}, nil); err != nil {
			t.Errorf("%d (%s): %v", seed, found, err)
		}
	}
	for seed, found := range map[uint64]string{
		183: "two branches had member sets with the same number, and the log stopped",
		103: "two branches had member sets with the same number, and their quorums were confused",
		73:  "a future member published a checkpoint that its log key could not sign",
		1191: "a member whose block key changed at the start sealed with one key, " +
			"and one set had no quorum of seals",
		1187: "a member counted votes above a handover with the old quorum, " +
			"and sealed a position that no peer could verify",
		1795881928033061125: "a member was in a log that the next one skipped, and could not reach that log's start",
		38357127536177: "a block above the certified one removed the incoming member again, " +
			"so no peer connected to it and no log could open",
		181: "a log that started at a final handover ended without a block, " +
			"and a removed member's seal was required again",
	} {
		if err := runRecovery(seed, scenario{changesMembers: true, fewerFaults: true}, stats{}, nil); err != nil {
			t.Errorf("%d (%s): %v", seed, found, err)
		}
	}
}

// TestRecoverRareEvents runs schedules that reach rare events. A change to the simulator's use of random numbers
// requires new seeds.
func TestRecoverRareEvents(t *testing.T) {
	for seed, rare := range map[uint64]string{
		4:   "a member removed",
		38:  "a member removed",
		207: "two sets of one number",
		531: "two sets of one number",
	} {
		s := stats{}
		if err := runRecovery(seed, scenario{changesMembers: true}, s, nil); err != nil || s[rare] == 0 {
			t.Errorf("%d: %v; %d times %s", seed, err, s[rare], rare)
		}
	}
}

// scenario selects the variant of a schedule.
type scenario struct {
	changesMembers bool // the member set changes
	forgets        bool // a crash loses the promises
	few            bool // the consortium starts with three members
	holdsBack      bool // backdated quorums wait, which would lead the tests with fixed seeds to other events

	// fewerFaults keeps the seeds of TestRecoverRegressions reproducible. No leader signs one header twice, and at
	// least four members stay.
	fewerFaults bool
}

// fixtures returns the fixtures for the scenario.
func (k scenario) fixtures() map[int]func() (*fixture, error) {
	if k.changesMembers {
		return changingFixtures
	}
	return fixtures
}

// runRecovery runs the schedule that a seed determines.
func runRecovery(seed uint64, k scenario, s stats, report func(string, ...any)) error {
	rng := rand.New(rand.NewPCG(seed, 2))
	n := 4
	if rng.IntN(4) == 0 {
		n = 7
	}
	if k.few {
		n = 3
	}
	g, err := k.fixtures()[n]()
	if err != nil {
		return err
	}
	n = g.n
	t := newRecoverySim(g, rng, s)
	t.forgets, t.fewerFaults, t.holdsBack = k.forgets, k.fewerFaults, k.holdsBack
	if !k.changesMembers {
		t.among = fmt.Sprintf(" among %d", n)
	}
	if report != nil {
		t.log = report
	}
	if k.few {
		// without dishonest members, only a short timeout makes a log seem stalled
		t.stuck = 1000 + ledger.Millis(rng.IntN(20_000))
	}
	if k.changesMembers {
		t.corrupt()
	} else {
		for _, i := range rng.Perm(n)[:t.f] {
			t.members[i].dishonest = rng.IntN(8) > 0
		}
	}
	f := faultRates{
		drop: randomRate(rng, 300), crash: randomRate(rng, 40), part: randomRate(rng, 20), catch: randomRate(rng, 20),
		change: randomRate(rng, 20), lie: randomRate(rng, 100), slow: rng.IntN(2 * n), maxStep: 20 + rng.IntN(200),
	}
	if rng.IntN(4) > 0 {
		for i, c := range t.members {
			if c.dishonest && t.c.Set.ByName(name(i)) != nil {
				t.orderer(0).leader = i
			}
		}
	}
	t.log("%d members, %+v", n, f)
	for _, c := range t.members {
		c.want.None = true
		c.restart()
	}
	t.settle()
	for range n * (40 + rng.IntN(200)) {
		if t.oracle.err != nil {
			break
		}
		t.act(f)
	}
	t.heal()
	if t.oracle.err == nil {
		t.oracle.end()
	}
	return t.oracle.err
}

// faultRates holds the probability of each kind of fault in a schedule, per thousand.
type faultRates struct {
	drop, crash, part, catch, change, lie int
	slow                                  int // the index of a slow member; n or more means none
	maxStep                               int // the maximum duration of a step, in milliseconds
}

func randomRate(rng *rand.Rand, most int) int {
	if rng.IntN(3) == 0 {
		return 0
	}
	return 1 + rng.IntN(most)
}

func (t *recoverySim) chance(inThousand int) bool {
	return inThousand > 0 && t.rng.IntN(1000) < inThousand
}

func (t *recoverySim) randomMember() *recoveryMember { return t.members[t.rng.IntN(t.n)] }

// newest returns the highest log that any member is in.
func (t *recoverySim) newest() (log uint64) {
	for _, c := range t.members {
		if c.up() {
			log = max(log, c.m.Log())
		}
	}
	return log
}

// act performs one step of a schedule.
func (t *recoverySim) act(f faultRates) {
	t.now += ledger.Millis(t.rng.IntN(1 + f.maxStep))
	if t.chance(f.part) {
		for i := range t.side {
			t.side[i] = t.rng.IntN(1 + t.rng.IntN(2))
		}
	}
	if t.chance(f.crash / 4) {
		t.randomMember().crash()
	}
	if t.chance(f.catch) {
		t.randomMember().catchUp(t.randomMember())
	}
	if t.chance(f.change) {
		o := t.orderer(t.newest())
		o.leader, o.view = t.rng.IntN(t.n), o.view+1
	}
	if t.chance(4 * f.lie) {
		t.lie()
	}
	switch r := t.rng.IntN(24); {
	case r < 10:
		t.transmit(f)
	case r < 18:
		if c := t.randomMember(); c.id != f.slow || t.rng.IntN(4) == 0 {
			c.work(f)
		}
	case r < 20:
		t.propose(t.newest())
	case r < 23:
		t.now += ledger.Millis(t.rng.IntN(20 * f.maxStep))
		t.randomMember().tick()
	default:
		if c := t.randomMember(); !c.up() {
			c.restart()
		}
	}
}

func (c *recoveryMember) work(f faultRates) {
	if !c.up() {
		return
	}
	for range 4 {
		switch {
		case len(c.outputs) > 0:
			k := noCrash
			if _, opens := c.outputs[0].(commit.Opened); c.t.chance(f.crash) || opens && c.t.chance(6*f.crash) {
				k = []crashPoint{crashBefore, crashAfter}[c.t.rng.IntN(2)]
				if opens {
					c.t.stats["crashes at an opening"]++
				}
			}
			c.perform(k)
		case len(c.feedback) > 0:
			c.deliverFeedback()
		case len(c.fetches) > 0 && c.t.rng.IntN(2) == 0:
			c.fetch()
		case c.behind():
			c.deliver()
		}
		if !c.up() {
			return
		}
	}
}

// transmit delivers or drops some random messages.
func (t *recoverySim) transmit(f faultRates) {
	for range 1 + t.rng.IntN(t.n) {
		if len(t.flight) == 0 {
			return
		}
		i := t.rng.IntN(len(t.flight))
		x := t.flight[i]
		t.flight[i] = t.flight[len(t.flight)-1]
		t.flight = t.flight[:len(t.flight)-1]
		to := t.members[x.to]
		if !to.up() || t.side[x.from] != t.side[x.to] || t.chance(f.drop) {
			continue
		}
		for to.busy() && to.up() {
			to.work(f)
		}
		to.step(x.in)
	}
}

// heal ends all network and machine faults, and checks that a new block becomes final at every honest member. Dishonest
// members may stay dishonest.
func (t *recoverySim) heal() {
	t.log("heals")
	t.healed = true
	t.calm = t.rng.IntN(2) == 0
	clear(t.side)
	for _, c := range t.members {
		c.skew = 0
		c.restart()
	}
	t.settle()
	before := len(t.oracle.chain)
	log := t.newest()
	for range 200 {
		if t.oracle.err != nil {
			return
		}
		t.propose(t.newest())
		t.settle()
		if t.chance(500) {
			t.lie()
			t.settle()
		}
		t.now += ledger.Millis(1000 + t.rng.IntN(30_000))
		for _, c := range t.members {
			c.tick()
		}
		t.settle()
		// A member that lags for long eventually catches up from a peer.
		if t.rng.IntN(4) == 0 {
			for _, c := range t.honest() {
				for _, p := range t.honest() {
					c.catchUp(p)
				}
			}
			t.settle()
		}
		if len(t.oracle.chain) > before && !slices.ContainsFunc(t.honest(), func(c *recoveryMember) bool {
			return c.activeSet() && len(c.disk.chain) <= before
		}) {
			if t.newest() > log {
				t.count("recoveries")
			}
			return
		}
	}
	if t.oracle.err == nil {
		for _, c := range t.members {
			t.log("%s", c.describe())
		}
		t.oracle.fail("no new block became final after healing, from height %d of log %d; log %d is open",
			before-1, log, t.newest())
	}
}
