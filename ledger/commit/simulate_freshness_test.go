package commit_test

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// freshness is the oracle's record of when trees were cosigned and became final.
type freshness struct {
	latest  map[uint64]map[uint32]tlog.Signature // honest members' latest cosignatures, by tree size and key id
	finalAt map[int]ledger.Millis                // by height: the true time at which it first became final
	ahead   map[commit.Statement]int64           // by how many milliseconds the signer's clock was ahead
	worst   map[uint64]int64                     // by tree size: the most that an honest cosigner's clock was ahead
	skew    map[int]int64                        // by member: the most that its clock has been ahead when it signed
	askedAt map[int]ledger.Millis                // by member: its clock when it last dated a statement
}

func newFreshness() freshness {
	return freshness{latest: map[uint64]map[uint32]tlog.Signature{}, finalAt: map[int]ledger.Millis{},
		ahead: map[commit.Statement]int64{}, worst: map[uint64]int64{}, skew: map[int]int64{},
		askedAt: map[int]ledger.Millis{}}
}

// readsClock records a member's clock error when it dates a statement. A key's cosignatures never go back in time, so
// an earlier error still counts.
func (o *oracle) readsClock(m *simMember, s commit.Statement) {
	o.askedAt[m.id] = m.clock()
	o.skew[m.id] = max(o.skew[m.id], m.skew)
	o.ahead[s] = max(o.ahead[s], o.skew[m.id])
}

// dated records a cosignature that a machine has asked for.
func (o *oracle) dated(m *simMember, s commit.Signed) {
	if o.latest[s.Size] == nil {
		o.latest[s.Size] = map[uint32]tlog.Signature{}
	}
	o.latest[s.Size][s.Signature.ID] = s.Signature
	o.worst[s.Size] = max(o.worst[s.Size], o.ahead[s.Statement])
	if _, late := o.finalAt[int(s.Height)+1]; late && m.honest() {
		o.w.stats["old trees cosigned late"]++
	}
}

// becameFinal records that all blocks up to a height are final now, unless they were before.
func (o *oracle) becameFinal(height uint64) {
	for h := o.w.from + 1; h <= int(height); h++ {
		if _, ok := o.finalAt[h]; !ok {
			o.finalAt[h] = o.w.now
		}
	}
}

// checkOldTreesStayOld builds the newest proof of each superseded tree that an attacker could show. It has the latest
// cosignature of each honest member, and a dishonest member's from the far future. The real verifier must not date it
// after the moment at which the next block became final, apart from the honest members' clock errors.
func (o *oracle) checkOldTreesStayOld() {
	h := o.w.h
	for height := o.w.from; height < o.w.to; height++ {
		superseded, ok := o.finalAt[height+1]
		if !ok {
			continue
		}
		cp, policy := h.cps[height], h.now[height+1] // the set that makes the next block final
		sigs := maps.Clone(o.latest[cp.Size])
		if sigs == nil {
			continue
		}
		for _, m := range o.w.members {
			for _, key := range h.vkeys[m.id] {
				if !m.honest() {
					sigs[key.ID()] = tlog.Cosign(cp, key.Name, math.MaxInt64, h.keys[key.String()])
				}
			}
		}
		note := []tlog.Signature{tlog.SignCheckpoint(cp, cp.Origin, h.c.Key(policy.Witnesses[0].Name+"/log"))}
		for _, id := range slices.Sorted(maps.Keys(sigs)) {
			note = append(note, sigs[id])
		}
		v, err := policy.Verify(tlog.FormatNote(cp, note))
		if limit := uint64(int64(superseded)+o.worst[cp.Size]) / 1000; err == nil && v.Time > limit {
			o.fail("height %d can be shown with the time %d, but the next one was final at %d", height, v.Time, limit)
		}
	}
}

// TestSimulateMemberIsLeftBehind makes a block final without f honest members, which renew the old tree two days later.
// Another f members then turn dishonest. Random schedules seldom get that far.
func TestSimulateMemberIsLeftBehind(t *testing.T) {
	for _, n := range []int{4, 7} {
		h, err := steady[n]()
		if err != nil {
			t.Fatal(err)
		}
		w, f := newSim(h, rand.New(rand.NewPCG(1, 1)), 0, 1, stats{}), h.now[0].F()
		w.begin()
		w.settle()
		w.now = h.channel[1].Time + 31_000
		w.tick()
		for w.order() {
		}
		w.settleUntil(func(m *simMember) bool { return m.id < f })
		w.now += twoDays
		for i, m := range w.members[:f] {
			for m.step(w.tickOf()); len(m.outputs) > 0; {
				m.perform(noCrash)
			}
			w.members[f+i].byzantine = true
		}
		if got := w.stats["old trees cosigned late"]; got != f {
			t.Errorf("%d members: %d have renewed the old tree, want %d", n, got, f)
		}
		if w.oracle.checkOldTreesStayOld(); w.oracle.err != nil {
			t.Errorf("%d members: %v", n, w.oracle.err)
		}
	}
}
