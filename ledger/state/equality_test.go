package state_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A replica is a node's state: a stack of layers over a store. The lowest layer becomes final first.
type replica struct {
	store  *ledgertest.MemStore
	head   *state.State
	layers []*state.State
}

func newReplica() *replica {
	r := &replica{store: &ledgertest.MemStore{}}
	r.head = state.Empty(r.store)
	return r
}

func (r *replica) push(s *state.State) { r.head, r.layers = s, append(r.layers, s) }

// finalise writes the lowest n layers to the store, as commit and the node do.
func (r *replica) finalise(n int) {
	for _, s := range r.layers[:n] {
		r.store.Put(s.Writes())
		s.Detach()
	}
	r.layers = r.layers[n:]
	if len(r.layers) > 0 {
		r.layers[0].Detach()
	}
}

// TestStateEquality checks that executing, folding, loading and running with a useless filter all give the same records
// and the same verdicts.
func TestStateEquality(t *testing.T) {
	testtier.Slow(t)
	blocks, runs := 1000, 1
	switch {
	case !testtier.Soaking():
		blocks = 300
	case testtier.Long():
		blocks, runs = 1200, 4
	}
	for run := range runs {
		seed := ledgertest.Seed(t) + uint64(run)
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) { equality(t, seed, blocks, nil) })
	}
}

// variedSeed is a seed whose history reaches everything that covers requires. Other seeds need not.
const variedSeed = 2

// TestRandomHistoryCoverage checks that the generator of random histories reaches all the cases that matter, for one
// seed.
func TestRandomHistoryCoverage(t *testing.T) {
	testtier.Slow(t)
	equality(t, variedSeed, 1000, checkCoverage)
}

// coverage counts the cases that a history reached.
type coverage struct {
	again       *state.Revalidation
	codes       map[reason.Code]int
	proposals   map[ledger.ProposalState]int // by final state
	steps       map[ledger.Op]int            // lifecycle steps
	kinds       map[ledger.Op]int            // operations on the log
	chained     int                          // publications that a CA endorsed
	unproven    int                          // publications in an unproven record
	started     map[ledger.Status]int        // publications, by their first status
	revokedCAs  int
	bulkRevoked uint64 // publications that were bulk-revoked
	now         int    // those that are still bulk-revoked at the end
}

// checkCoverage checks that a history reached all the cases that matter.
func checkCoverage(t *testing.T, m coverage) {
	for _, c := range []reason.Code{
		0, 1, 2, reason.Replayed, reason.Expired, reason.ExpiryTooFar, reason.WrongChannel, reason.NotAuthenticated,
		reason.NotAuthorised, reason.AlreadyRevoked, reason.InstanceOfAnother, reason.InstanceHasAnotherName,
		reason.ProposalDecided, reason.VoteUnchanged, reason.NameTaken, reason.Countersignature,
		reason.OrganisationState, reason.RuleRefused, reason.RuleDiffers, reason.LifecycleChanged, reason.NotTheHolder,
		reason.AlreadyHolder, reason.NotInCustody, reason.AlreadyActivated, reason.KeySuperseded, reason.NotActivated,
		reason.CertIDTaken, reason.TargetPublished,
	} {
		if m.codes[c] == 0 {
			t.Errorf("no random transaction had the result %s", c)
		}
	}
	for _, s := range []ledger.ProposalState{ledger.ProposalInForce, ledger.ProposalRejected} {
		if m.proposals[s] == 0 {
			t.Errorf("no proposal ended %s: %v", s, m.proposals)
		}
	}
	for op := ledger.OpRekey; op <= ledger.OpReturn; op++ {
		if m.steps[op] == 0 {
			t.Errorf("no %s was accepted", op)
		}
	}
	for _, op := range []ledger.Op{ledger.OpOrganisationChange, ledger.OpBulkRevocation} {
		if m.kinds[op] == 0 {
			t.Errorf("no operation %d was accepted: %v", op, m.kinds)
		}
	}
	a := m.again
	if a.Transactions == 0 || a.Operations == 0 || a.Refusals == 0 || a.Signers == 0 || a.Unlogged == 0 ||
		a.Taken[reason.NotAuthorised] == 0 || a.Taken[reason.NotApplied] == 0 {
		t.Errorf("revalidation: %+v", *a)
	}
	if m.chained == 0 || m.revokedCAs == 0 {
		t.Errorf("%d publications by chain, %d bulk revocations of CAs", m.chained, m.revokedCAs)
	}
	if m.started[ledger.Suspended] == 0 || m.started[ledger.Revoked] == 0 {
		t.Errorf("the publications started with the statuses %v", m.started)
	}
	if m.unproven == 0 {
		t.Error("no key was published without proof of possession")
	}
	if m.now == 0 || m.bulkRevoked == 0 {
		t.Errorf("%d certificates are bulk-revoked, %d were", m.now, m.bulkRevoked)
	}
}

func equality(t *testing.T, seed uint64, blocks int, demand func(t *testing.T, m coverage)) {
	withSpares := func(f *ledger.GenesisConfig) {
		granted(f)
		operators(f)
		for _, name := range []string{"b.example", "c.example", "d.example"} { // for the members to end or transfer
			spare := ledger.GenesisNamespace{Owner: "op-one", Type: ledger.NamespaceDNS, Value: name}
			f.Namespaces = append(f.Namespaces, spare)
		}
	}
	h := &history{
		chain: start(t, 4, ledgertest.Quotas{Day: 60, Total: 2000}, withSpares),
		rng:   rand.New(rand.NewPCG(seed, 1)),
		ders:  map[string][]byte{},
		orgs:  map[string]ledger.OrgID{},
	}
	advances := advanceModel{}
	for name := range holders {
		h.orgs[name] = h.org(name)
	}
	executed, folded, unfiltered := newReplica(), newReplica(), newReplica()
	state.MayHaveAll(unfiltered.head)
	seen, steps := map[reason.Code]int{}, map[ledger.Op]int{}
	again := &state.Revalidation{}
	applied := map[ledger.Hash]bool{}
	step := func(b *ledger.Block) *state.Executed {
		t.Helper()
		x, err := state.Execute(executed.head, b, facts)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.EqualFunc(x.Entries, x.Hashes, func(l []byte, h ledger.Hash) bool { return tlog.LeafHash(l) == h }) {
			t.Fatalf("height %d: the hashes do not match the entries", b.Header.Height)
		}
		f, revalidation, err := state.Revalidate(folded.head, x.Entries, facts, known(b, h.rng.IntN(2) == 0))
		if err != nil {
			t.Fatalf("height %d: %v", b.Header.Height, err)
		}
		if len(revalidation.Differs) > 0 {
			t.Fatalf("height %d: revalidation reports %+v", b.Header.Height, revalidation.Differs)
		}
		again.Add(revalidation)
		u, err := state.Execute(unfiltered.head, b, facts)
		if err != nil {
			t.Fatal(err)
		}
		if !sameEntries(x.Entries, u.Entries) {
			t.Fatalf("height %d: the filter changed the result", b.Header.Height)
		}
		executed.push(x.State)
		folded.push(f)
		unfiltered.push(u.State)
		for _, r := range []*replica{executed, folded, unfiltered} {
			if r.head.Root() != x.State.Root() || r.head.Chunks().Root() != x.State.Chunks().Root() {
				t.Fatalf("height %d: roots differ", b.Header.Height)
			}
			r.finalise(h.rng.IntN(1 + min(len(r.layers), 4)))
		}
		for _, r := range x.Results {
			applied[r.ID] = true
			for _, v := range r.Verdicts {
				seen[v.Code]++
			}
		}
		for _, r := range x.Refused {
			seen[r.Why.Code]++
		}
		h.note(x.Entries)
		advances.check(t, uint64(len(h.all)), x.Entries)
		for _, raw := range x.Entries {
			if e, err := ledger.ParseEntry(raw); err == nil && e.Op != nil {
				if op, _, err := ledger.ParseBody(e.Op.Body); err == nil {
					steps[op]++
				}
			}
		}
		h.head, h.all = x.State, append(h.all, x.Entries...)
		return x
	}
	same := func() *state.State {
		t.Helper()
		for _, r := range []*replica{executed, folded, unfiltered} {
			r.finalise(len(r.layers))
			if r.store.Sum() != executed.store.Sum() {
				t.Fatal("records differ")
			}
		}
		l := load(t, executed.store, h.all)
		if l.Root() != executed.head.Root() || l.Chunks().Root() != executed.head.Chunks().Root() ||
			fmt.Sprint(l.Channel()) != fmt.Sprint(executed.head.Channel()) {
			t.Fatal("the loaded state differs")
		}
		checkStatusBits(t, executed.store, l)
		checkOneKeyPerDevice(t, executed.store, l)
		return l
	}
	genesis, err := ledger.ParseBlock(h.c.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	h.all = nil
	step(genesis)
	spares := h.namespaces("op-one")
	first := ledger.EncodeBody(ledger.OpPropose, h.proposal(200, ruleBody(0, nil, ruleTexts()[0], ""),
		end(spares[0]), transfer(spares[1], h.org("other-cells"))))
	step(h.next(h.chain.tx([][]byte{first}, govA)))
	v := h.proposals[0]
	step(h.next(h.chain.tx([][]byte{vote(v.Proposal, v.Digest, ledger.Approve)}, govA, govB, govC)))
	for i := range blocks {
		if h.rng.IntN(60) == 0 {
			h.now = h.now.Add(time.Duration(h.rng.IntN(30)) * time.Hour)
		}
		var txs [][]byte
		for range 1 + h.rng.IntN(4) {
			txs = append(txs, h.tx())
		}
		if i%5 == 0 {
			txs = append(txs, h.inAdvance())
		}
		step(h.next(txs...))
		if i%97 == 0 {
			// Restart, and continue from the stored state.
			l := same()
			executed.head, executed.layers = l, nil
		}
	}
	loaded := same()
	// Submit everything again. All replicas must refuse it in the same way, without any effect.
	h.now = h.now.Add(time.Second)
	const perBlock = 64 // few enough for the limit on a block's signature weight
	for from := 0; from < len(h.past); from += perBlock {
		b := h.next(h.past[from:min(len(h.past), from+perBlock)]...)
		y, err := state.Execute(loaded, b, facts)
		if err != nil {
			t.Fatal(err)
		}
		g, err := state.Execute(folded.head, b, facts)
		if err != nil {
			t.Fatal(err)
		}
		again := 0
		for _, tx := range b.Txs {
			if !applied[tx.ID] {
				again++ // it was refused the first time, and may be valid now
			}
		}
		x := step(b)
		if !sameEntries(x.Entries, y.Entries) || !sameEntries(x.Entries, g.Entries) {
			t.Fatal("the replicas disagree about a resubmitted transaction")
		}
		if len(x.Results) > again {
			t.Error("a transaction was executed twice")
		}
		loaded = y.State
	}
	same()
	m := coverage{
		again: again, codes: seen, proposals: map[ledger.ProposalState]int{}, steps: steps, kinds: map[ledger.Op]int{},
		started: map[ledger.Status]int{},
	}
	h.store = executed.store
	for _, v := range h.proposals {
		m.proposals[h.record(v.Proposal).State]++
	}
	for _, raw := range h.all {
		if e, err := ledger.ParseEntry(raw); err == nil && e.Op != nil {
			op, _, _ := ledger.ParseBody(e.Op.Body)
			m.kinds[op]++
			m.started[e.Op.Effects.FirstStatus()]++
			if e.Op.Effects.Evidence == ledger.EvidenceChain {
				m.chained++
			}
			if e.Op.Effects.Unproven {
				m.unproven++
			}
			for _, c := range e.Op.Effects.BulkRevocations {
				m.bulkRevoked += c.Entries
				if c.Scope == ledger.ScopeCA && c.Entries > 0 {
					m.revokedCAs++
				}
			}
		}
	}
	m.now = checkStatusBits(t, executed.store, executed.head)
	if demand != nil {
		demand(t, m)
	}
	t.Logf("%d entries, %d transactions, %d kinds of answer, operations %v, %d bulk-revoked, %d by chain, "+
		"%d CAs bulk-revoked", len(h.all), len(h.past), len(seen), m.kinds, m.bulkRevoked, m.chained, m.revokedCAs)
}

// known returns a lookup for the operation bodies of a block. It finds nothing unless all is set.
func known(b *ledger.Block, all bool) state.Bodies {
	bodies := map[ledger.Hash][]byte{}
	for _, tx := range b.Txs {
		for _, body := range tx.Bodies {
			if all {
				bodies[ledger.Sum(body)] = body
			}
		}
	}
	return func(digest ledger.Hash) []byte { return bodies[digest] }
}

func sameEntries(a, b [][]byte) bool {
	return bytes.Equal(bytes.Join(a, nil), bytes.Join(b, nil)) && len(a) == len(b)
}
