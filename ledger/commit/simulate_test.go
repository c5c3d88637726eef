package commit_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// TestSimulate runs a consortium through schedules of faults. Five of six schedules have 4 or 7 constant members, and
// in the others the member set changes.
//
// To repeat a failed schedule and log every step, set QUORATE_SEED to its seed and QUORATE_SCHEDULES to 1, and run go
// test -v -run 'TestSimulate$'. A long run, such as QUORATE_SCHEDULES=120000, also needs -timeout 0.
func TestSimulate(t *testing.T) {
	testtier.Slow(t)
	runSchedules(t, counts{short: 300, long: 12_200}, simulationEvents,
		1000, func(seed uint64, s stats, report func(string, ...any)) error {
			return runSchedule(seed, noBug, s, report)
		})
}

// TestSimulateHandoversAreHeldBackInTurn repeats a rare schedule. Every quorum needs a member that catches up late, and
// the members then hold back five handovers, one after the other.
func TestSimulateHandoversAreHeldBackInTurn(t *testing.T) {
	testtier.Soak(t)
	if err := runSchedule(1798904131, noBug, stats{}, nil); err != nil {
		t.Fatal(err)
	}
}

// counts says how many schedules the soak runs with and without -short. The gate runs an eighth of the short number.
type counts struct{ short, long int }

// runSchedules runs schedules with consecutive seeds on all processors. If it runs enough of them, it also checks that
// they reached every required event.
func runSchedules(
	t *testing.T,
	c counts,
	must []string,
	enough int,
	run func(seed uint64, s stats, report func(string, ...any)) error,
) {
	schedules := c.short / 8
	switch {
	case testtier.Long():
		schedules = c.long
	case testtier.Soaking():
		schedules = c.short
	}
	if s := os.Getenv("QUORATE_SCHEDULES"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 {
			t.Fatalf("QUORATE_SCHEDULES: %q", s)
		}
		schedules = n
	}
	first := ledgertest.Seed(t)
	shards := min(runtime.GOMAXPROCS(0), schedules)
	var mu sync.Mutex
	all := stats{}
	t.Run("shards", func(t *testing.T) {
		for shard := range shards {
			t.Run(fmt.Sprint(shard), func(t *testing.T) {
				t.Parallel()
				s := stats{}
				for i := shard; i < schedules; i += shards {
					var report func(string, ...any)
					if schedules == 1 {
						report = t.Logf
					}
					if err := run(first+uint64(i), s, report); err != nil {
						t.Errorf("QUORATE_SEED=%d: %v", first+uint64(i), err)
						return
					}
				}
				mu.Lock()
				defer mu.Unlock()
				for what, n := range s {
					all[what] += n
				}
			})
		}
	})
	t.Logf("%v", all)
	for _, what := range must {
		if all[what] == 0 && schedules >= enough && !t.Failed() {
			t.Errorf("no schedule reached the event: %s", what)
		}
	}
}

// TestSimulateIsDeterministic checks that a seed always gives the same schedule.
func TestSimulateIsDeterministic(t *testing.T) {
	testtier.Soak(t)
	checkDeterministic(t, 20, func(seed uint64, report func(string, ...any)) error {
		return runSchedule(seed, noBug, stats{}, report)
	})
}

// checkDeterministic runs each of n schedules twice, and compares their logs.
func checkDeterministic(t *testing.T, n uint64, run func(seed uint64, report func(string, ...any)) error) {
	seed := ledgertest.Seed(t)
	for i := range n {
		var runs [2]strings.Builder
		for k := range runs {
			err := run(seed+i, func(format string, args ...any) { fmt.Fprintf(&runs[k], format+"\n", args...) })
			if err != nil {
				t.Fatalf("QUORATE_SEED=%d: %v", seed+i, err)
			}
		}
		if runs[0].String() != runs[1].String() {
			t.Fatalf("QUORATE_SEED=%d: two runs differ", seed+i)
		}
	}
}

// TestSimulatorFindsPlantedBugs checks that the oracle detects each faulty driver. A bug that only damages the disk
// must be found by the disk checks.
func TestSimulatorFindsPlantedBugs(t *testing.T) {
	testtier.Soak(t)
	seed := ledgertest.Seed(t)
	says := map[bug]string{
		loseRecord:   "DIFFERS index: ",
		moveEntry:    "does not verify",
		loseEntry:    "lacks that entry",
		corruptLog:   "DIFFERS log/0/edge",
		corruptIndex: "DIFFERS index: channel record",
	}
	for b := noBug + 1; b < bugs; b++ {
		t.Run(b.String(), func(t *testing.T) {
			t.Parallel()
			const most = 4000
			for i := range uint64(most) {
				s := stats{}
				if err := runSchedule(seed+i, b, s, nil); err != nil && strings.Contains(err.Error(), says[b]) {
					t.Logf("schedule %d: %v", i+1, err)
					return
				}
			}
			t.Errorf("not found in %d schedules", most)
		})
	}
}

// TestSimulateQuorumCrashesBeforeItSigns crashes a quorum after a block is ordered but before they cosign it. The block
// must become final when they return two hours later.
func TestSimulateQuorumCrashesBeforeItSigns(t *testing.T) {
	cosigns := func(m *simMember) bool {
		if len(m.outputs) == 0 {
			return false
		}
		s, ok := m.outputs[0].(commit.Sign)
		return ok && s.Statement.Size > 0 // otherwise it is a vote
	}
	for i := range 4 {
		n, remembered := 4+i%2*3, i&2 != 0
		t.Run(fmt.Sprintf("%d members, remembered %v", n, remembered), func(t *testing.T) {
			h, err := steady[n]()
			if err != nil {
				t.Fatal(err)
			}
			w := newSim(h, rand.New(rand.NewPCG(1, 1)), 0, 1, stats{})
			w.begin()
			w.settle()
			for w.order() {
			}
			w.now = max(w.now, h.channel[1].Time)
			w.settleUntil(cosigns)
			for i, m := range w.members[:h.now[0].Quorum] {
				if !cosigns(m) {
					t.Fatalf("%s has the outputs %v", name(i), m.outputs)
				}
				if remembered {
					m.perform(crashAfter)
				} else {
					m.perform(crashBefore)
				}
			}
			w.settle()
			for range 4 * 60 {
				w.now += 30_000
				w.tick()
			}
			for _, m := range w.members[h.now[0].Quorum:] {
				if m.disk.height != 0 {
					t.Fatalf("%s: final without a quorum", name(m.id))
				}
			}
			crashed := w.now
			w.heal()
			w.oracle.end()
			if w.oracle.err != nil {
				t.Fatal(w.oracle.err)
			}
			for i, m := range w.members {
				if m.disk.height != 1 {
					t.Errorf("%s: height %d", name(i), m.disk.height)
				}
				if !remembered && i < h.now[0].Quorum &&
					m.disk.memory.Time < uint64((crashed-ledger.MaxTimeAhead)/1000) {
					t.Errorf("%s signed at %d", name(i), m.disk.memory.Time)
				}
			}
		})
	}
}
