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

// TestRecover runs a consortium of 4 or 7 members, of whom as many are dishonest as its quorum allows, on an orderer
// that believes its leader, through schedules of faults. A failing one is run again, with every step, by
//
//	QUORATE_SEED=<seed> QUORATE_SCHEDULES=1 go test -v -run 'TestRecover$' ./ledger/commit
//
// In every second one the members change on the way.
func TestRecover(t *testing.T) {
	must := append(slices.Clone(recovered), changed...)
	scheduled(t, counts{short: 60, long: 600}, must, 400, func(seed uint64, s stats, report func(string, ...any)) error {
		return runTown(seed, kind{moves: seed%2 == 1}, s, report)
	})
}

// TestRecoverFew is the same among two and three members, which a fourth may join: every one is needed, and none is
// dishonest as long as that is so.
func TestRecoverFew(t *testing.T) {
	must := []string{"crashes", "votes", "seals", "logs opened", "strays", "catches up", "recoveries", "a member added", "a member removed", "a member replaced", "handovers final", "handovers final in a later log"}
	scheduled(t, counts{short: 30, long: 600}, must, 200, func(seed uint64, s stats, report func(string, ...any)) error {
		return runTown(seed, kind{moves: true, few: true}, s, report)
	})
}

// TestRecoverNeeded runs schedules in which one member alone had sealed a log when it became one whom the others cannot
// do without.
func TestRecoverNeeded(t *testing.T) {
	testtier.SkipShort(t)
	for seed, few := range map[uint64]bool{49: false, 60: true, 1076: true, 1211: true, 2217: true, 3131: true, 3278: true} {
		if err := runTown(seed, kind{moves: true, few: few}, stats{}, nil); err != nil {
			t.Errorf("%d: %v", seed, err)
		}
	}
}

// recovered is what many schedules together must have reached, or they prove nothing.
var recovered = []string{"crashes", "votes", "seals", "openings proposed", "dishonest openings", "logs opened", "strays", "final in the next log without a block", "equivocations", "double votes",
	"catches up", "dishonest proposals", "headers signed twice", "lies", "recoveries", "final at an opening that was not before", "crashes at an opening",
	"equivocations among 4", "logs opened among 4", "recoveries among 4", "equivocations among 7", "logs opened among 7", "recoveries among 7"}

// TestRecoverAgain: a seed gives the same schedule, step by step.
func TestRecoverAgain(t *testing.T) {
	testtier.Soak(t)
	twice(t, 8, func(seed uint64, report func(string, ...any)) error {
		return runTown(seed, kind{moves: seed%2 == 1}, stats{}, report)
	})
}

// TestRecoverFindsForgottenPromises: a driver that loses what was promised in a crash does not get past the oracle.
func TestRecoverFindsForgottenPromises(t *testing.T) {
	seed := ledgertest.Seed(t)
	const most = 500
	for i := range uint64(most) {
		if err := runTown(seed+i, kind{moves: (seed+i)%2 == 1, forgets: true}, stats{}, nil); err != nil {
			t.Logf("schedule %d: %v", i+1, err)
			return
		}
	}
	t.Errorf("not found in %d schedules", most)
}

// TestRecoverKept runs schedules that once found something.
func TestRecoverKept(t *testing.T) {
	testtier.SkipShort(t)
	for seed, found := range map[uint64]string{
		1795860229614108850: "a member whose orderer gave it another chain after a crash than it had voted for forgot its votes",
		1795860183317471337: "after a crash the orderer gave a member again what it had left for the block of a certificate, and it took the others for liars",
		1795860154231347406: "the same, and it took itself for diverged",
		1795860318200790807: "genesis had no quorum of cosignatures, and no log could open from it",
	} {
		if err := runTown(seed, kind{fewerFaults: true}, stats{}, nil); err != nil {
			t.Errorf("%d (%s): %v", seed, found, err)
		}
	}
	for seed, found := range map[uint64]string{
		183:                 "two branches had member sets of one number, and nothing became final any more",
		103:                 "two branches had member sets of one number, and the quorum of the one was taken for that of the other",
		73:                  "who is no member yet published a checkpoint, which its log key cannot",
		1191:                "a member whose block key changed with the start sealed by one key, and one set had no quorum of seals",
		1187:                "a member took votes above a handover for a certificate by the quorum before it, and sealed a position that nobody else could check",
		1795881928033061125: "a member was in a log that the next one left out, and could not get from there to the start of that",
		38357127536177:      "a block above the certified one took out again whom that was to bring: nobody heard it, and no log could open",
		181:                 "a log that started at a handover shown final ended without a block, and a removed member's seal was asked for again",
	} {
		if err := runTown(seed, kind{moves: true, fewerFaults: true}, stats{}, nil); err != nil {
			t.Errorf("%d (%s): %v", seed, found, err)
		}
	}
}

// TestRecoverRare runs schedules that reach what few do. Who changes what a seed gives looks for others.
func TestRecoverRare(t *testing.T) {
	for seed, rare := range map[uint64]string{4: "a member removed", 38: "a member removed", 207: "two sets of one number", 531: "two sets of one number"} {
		s := stats{}
		if err := runTown(seed, kind{moves: true}, s, nil); err != nil || s[rare] == 0 {
			t.Errorf("%d: %v; %d times %s", seed, err, s[rare], rare)
		}
	}
}

// kind is what a schedule is about.
type kind struct {
	moves   bool // the members change
	forgets bool // a crash loses what was promised
	few     bool // there are three members at first, not four or seven

	// fewerFaults keeps the seeds of TestRecoverKept reproducible: no leader signs one header twice, and at least four
	// members stay.
	fewerFaults bool
}

// grounds are those that schedules of a kind run on.
func (k kind) grounds() map[int]func() (*ground, error) {
	if k.moves {
		return moving
	}
	return grounds
}

// runTown is one schedule, from nothing but its seed.
func runTown(seed uint64, k kind, s stats, report func(string, ...any)) error {
	rng := rand.New(rand.NewPCG(seed, 2))
	n := 4
	if rng.IntN(4) == 0 {
		n = 7
	}
	if k.few {
		n = 3
	}
	g, err := k.grounds()[n]()
	if err != nil {
		return err
	}
	n = g.n
	t := newTown(g, rng, s)
	t.forgets, t.fewerFaults = k.forgets, k.fewerFaults
	if !k.moves {
		t.among = fmt.Sprintf(" among %d", n)
	}
	if report != nil {
		t.log = report
	}
	if k.few {
		t.stuck = 1000 + ledger.Millis(rng.IntN(20_000)) // without liars logs are hardly ever stuck: have members believe so
	}
	if k.moves {
		t.corrupt()
	} else {
		for _, i := range rng.Perm(n)[:t.f] {
			t.members[i].liar = rng.IntN(8) > 0
		}
	}
	f := troubles{drop: some(rng, 300), crash: some(rng, 40), part: some(rng, 20), catch: some(rng, 20), change: some(rng, 20), lie: some(rng, 100), slow: rng.IntN(2 * n), patience: 20 + rng.IntN(200)}
	if rng.IntN(4) > 0 {
		for i, c := range t.members {
			if c.liar && t.c.Set.ByName(name(i)) != nil {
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
		if t.judge.err != nil {
			break
		}
		t.act(f)
	}
	t.heal()
	if t.judge.err == nil {
		t.judge.end()
	}
	return t.judge.err
}

// troubles are how often, in a thousand steps or chances, each kind happens in a schedule.
type troubles struct {
	drop, crash, part, catch, change, lie int
	slow                                  int // a member that does little; n or more: none
	patience                              int // how much time passes, ms a step
}

func some(rng *rand.Rand, most int) int {
	if rng.IntN(3) == 0 {
		return 0
	}
	return 1 + rng.IntN(most)
}

func (t *town) chance(inThousand int) bool { return inThousand > 0 && t.rng.IntN(1000) < inThousand }

func (t *town) one() *citizen { return t.members[t.rng.IntN(t.n)] }

// newest is the latest log that any member is in.
func (t *town) newest() (log uint64) {
	for _, c := range t.members {
		if c.up() {
			log = max(log, c.m.Log())
		}
	}
	return log
}

// act is one step of a schedule.
func (t *town) act(f troubles) {
	t.now += ledger.Millis(t.rng.IntN(1 + f.patience))
	if t.chance(f.part) {
		for i := range t.side {
			t.side[i] = t.rng.IntN(1 + t.rng.IntN(2))
		}
	}
	if t.chance(f.crash / 4) {
		t.one().crash()
	}
	if t.chance(f.catch) {
		t.one().catchUp(t.one())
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
		if c := t.one(); c.id != f.slow || t.rng.IntN(4) == 0 {
			c.work(f)
		}
	case r < 20:
		t.propose(t.newest())
	case r < 23:
		t.now += ledger.Millis(t.rng.IntN(20 * f.patience))
		t.one().tick()
	default:
		if c := t.one(); !c.up() {
			c.restart()
		}
	}
}

func (c *citizen) work(f troubles) {
	if !c.up() {
		return
	}
	for range 4 {
		switch {
		case len(c.outputs) > 0:
			k := whole
			if _, opens := c.outputs[0].(commit.Opened); c.t.chance(f.crash) || opens && c.t.chance(6*f.crash) {
				k = []cut{lost, kept}[c.t.rng.IntN(2)]
				if opens {
					c.t.stats["crashes at an opening"]++
				}
			}
			c.perform(k)
		case len(c.feedback) > 0:
			c.tell()
		case len(c.strays) > 0 && c.t.rng.IntN(2) == 0:
			c.fetch()
		case c.behind():
			c.deliver()
		}
		if !c.up() {
			return
		}
	}
}

// transmit delivers any letter, or loses it.
func (t *town) transmit(f troubles) {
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

// heal ends the faults of the network and of the machines, not those of the dishonest, and demands that something new
// becomes final everywhere.
func (t *town) heal() {
	t.log("heals")
	t.healed = true
	t.calm = t.rng.IntN(2) == 0
	clear(t.side)
	for _, c := range t.members {
		c.skew = 0
		c.restart()
	}
	t.settle()
	before := len(t.judge.chain)
	log := t.newest()
	for range 200 {
		if t.judge.err != nil {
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
		// Who is behind for long finds a peer that is further, and catches up.
		if t.rng.IntN(4) == 0 {
			for _, c := range t.honest() {
				for _, p := range t.honest() {
					c.catchUp(p)
				}
			}
			t.settle()
		}
		if len(t.judge.chain) > before && !slices.ContainsFunc(t.honest(), func(c *citizen) bool { return c.inForce() && len(c.disk.chain) <= before }) {
			if t.newest() > log {
				t.count("recoveries")
			}
			return
		}
	}
	if t.judge.err == nil {
		for _, c := range t.members {
			t.log("%s", c.describe())
		}
		t.judge.fail("nothing new becomes final after healing, from height %d of log %d; log %d is open", before-1, log, t.newest())
	}
}
