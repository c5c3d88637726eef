package state_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/reason"
)

// A replica is a node's state: a stack of layers over a store. The lowest layer becomes final first.
type replica struct {
	store  *ledgertest.MemStore
	head   *state.State
	layers []*state.State
	facts  state.Direct // with caches of its own
}

func newFacts() state.Direct {
	return state.Direct{Rules: policies.NewEngine(), Contracts: contract.NewCache(starlark.New())}
}

func newReplica() *replica {
	r := &replica{store: &ledgertest.MemStore{}, facts: newFacts()}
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

// TestStateEquality runs random histories that combine every operation. After each block, two members, an audit and a
// node that catches up must have the same log and the same records.
func TestStateEquality(t *testing.T) {
	testtier.Slow(t)
	blocks, runs := 1000, 1
	switch {
	case !testtier.Soaking():
		blocks = 300
	case testtier.Long():
		blocks, runs = 1200, 8
	}
	first := ledgertest.Seed(t)
	for run := range runs {
		seed := first + uint64(run)
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			reached := runHistory(t, seed, blocks)
			for _, way := range state.Ways() {
				if reached[way] == 0 {
					t.Errorf("the operation %s was never accepted; add it to the tour", way)
				}
			}
		})
	}
}

// TestRandomHistoryCoverage checks that random histories reach the refusals and the other cases that matter. Any change
// of a rule changes a seed's history, so the test goes on to further seeds while a case is missing.
func TestRandomHistoryCoverage(t *testing.T) {
	testtier.Slow(t)
	missing := []string{
		"proposal " + ledger.ProposalRejected.String(), "starts suspended", "starts revoked", "by a CA", "unproven",
		"bulk-revoked with its CA", "still bulk-revoked", "audited refusal", "unaudited refusal", "unaudited signer",
		"unlogged transaction",
	}
	for _, c := range []reason.Code{
		0, 1, 2, reason.Replayed, reason.Expired, reason.ExpiryTooFar, reason.WrongChannel, reason.NotAuthenticated,
		reason.NotAuthorised, reason.AlreadyRevoked, reason.InstanceOfAnother, reason.InstanceHasAnotherName,
		reason.ProposalDecided, reason.VoteUnchanged, reason.NameTaken, reason.Countersignature,
		reason.OrganisationState, reason.RuleRefused, reason.RuleDiffers, reason.LifecycleChanged, reason.NotTheHolder,
		reason.AlreadyHolder, reason.NotInCustody, reason.AlreadyActivated, reason.KeySuperseded, reason.NotActivated,
		reason.CertIDTaken, reason.TargetPublished, reason.Quarantined,
	} {
		missing = append(missing, "result "+c.String())
	}
	for seed := uint64(2); seed < 10 && len(missing) > 0; seed++ {
		reached := runHistory(t, seed, 700)
		missing = slices.DeleteFunc(missing, func(name string) bool { return reached[name] > 0 })
		t.Logf("after seed %d, these cases are missing: %q", seed, missing)
	}
	if len(missing) > 0 {
		t.Error("the histories never reached some cases")
	}
}

// A comparison runs one history on several replicas.
type comparison struct {
	*history
	t *testing.T
	// The first member restarts often. The second never does, and has a useless filter.
	restarting, steady, auditor, follower *replica

	advances   advanceModel
	executed   map[ledger.Hash]bool     // transactions, by id
	statements []*ledger.CrashStatement // of all crashes
	reached    map[string]uint64        // how often each case has occurred
}

// runHistory runs the history of a seed, and returns how often it reached each case.
func runHistory(t *testing.T, seed uint64, blocks int) map[string]uint64 {
	c := newComparison(t, seed)
	stories := []*story{c.tell(tour), c.tell(delivery), c.tell(accident)}
	for i := range blocks {
		c.randomBlock(stories)
		if c.rng.IntN(30) == 0 || len(c.head.AwaitedCrashes()) > 0 {
			c.restart()
		}
		if i%97 == 0 {
			c.checkStores()
		}
	}
	// Submit everything again. Only a transaction that left no entry may be valid now.
	c.restart()
	const perBlock = 16 // few enough for the limits on a block's signature weight and work
	for txs := range slices.Chunk(slices.Concat(c.past, c.others), perBlock) {
		c.step(c.next(append(c.awaitedStatements(), txs...)...))
	}
	c.checkStores()
	for _, v := range c.proposals {
		ended := c.record(v.Proposal).State
		c.reached["proposal "+ended.String()]++
		if ended != ledger.ProposalInForce {
			continue
		}
		for _, body := range ledger.OperationIn(c.all[v.Proposal]).(*ledger.Propose).Bodies {
			op, _, _ := ledger.ParseBody(body)
			c.reached[op.String()+" by vote"]++
		}
	}
	t.Logf("%d entries: %v", len(c.all), c.reached)
	return c.reached
}

// newComparison starts a channel that has a main channel, a contract, an admission rule and two operators with CAs.
func newComparison(t *testing.T, seed uint64) *comparison {
	main := ledgertest.Bootstrap(7, 1)
	mainSet := ledger.Encode(main.Set)
	x := start(t, 4, ledgertest.Quotas{Day: 90, Total: 2000}, func(f *ledger.GenesisConfig) {
		granted(f)
		uploaders(f)
		f.Channel, f.Main, f.MainSet = "b2b", main.Channel, new(ledger.Sum(mainSet))
		f.Contracts = []ledger.GenesisContract{{Name: "witness", Source: []byte(witnessSource)}}
		for _, name := range []string{"b.example", "c.example", "d.example"} { // for the members to end or transfer
			spare := ledger.GenesisNamespace{Owner: "op-one", Type: ledger.NamespaceDNS, Value: name}
			f.Namespaces = append(f.Namespaces, spare)
		}
	})
	orgs, namespaces := x.ids()
	c := &comparison{
		history: &history{
			chain:     x,
			rng:       rand.New(rand.NewPCG(seed, 1)),
			ders:      map[string][]byte{},
			orgs:      orgs,
			operators: &operatorChain{chain: x, cas: map[string]*ledgertest.Authority{}},
			main:      ledgertest.NewChronicle(main),
		},
		t:          t,
		restarting: newReplica(), steady: newReplica(), auditor: newReplica(), follower: newReplica(),
		advances: advanceModel{}, executed: map[ledger.Hash]bool{}, reached: map[string]uint64{},
	}
	state.MayHaveAll(c.steady.head)
	c.all = nil
	c.step(testkit.Must(ledger.ParseBlock(x.c.Genesis)))

	do := func(signers string, body []byte) {
		t.Helper()
		expect(t, c.step(c.next(c.sign(signers, body))).Results[0].Verdicts[0], reason.Accepted)
	}
	do(govA, ledger.EncodeBody(ledger.OpPropose, c.proposal(200, ruleBody(0, nil, ruleTexts()[0], ""),
		end(namespaces["b.example"]), transfer(namespaces["c.example"], orgs["other-cells"]))))
	do(quorum, vote(c.proposals[0].Proposal, c.proposals[0].Digest, ledger.Approve))
	do(one, ledger.EncodeBody(ledger.OpRelay, ledger.Relay{Members: &ledger.MemberSetLink{Document: mainSet}}))
	for _, name := range []string{"op-one", "op-two"} {
		c.operators.cas[name] = x.c.Authority(name + "/ca")
		do(name+"/admin-1", x.c.Register(c.operators.cas[name], name+"/ca", orgs[name], namespaces[name+".example"]))
	}
	return c
}

// randomBlock runs a block that mixes random transactions with the next one of each story.
func (c *comparison) randomBlock(stories []*story) {
	if c.rng.IntN(60) == 0 {
		c.skip += time.Duration(c.rng.IntN(30)) * time.Hour
	}
	c.now, c.skip = c.now.Add(c.skip), 0
	txs := append(c.awaitedStatements(), c.serviceTx())
	for range 1 + c.rng.IntN(4) {
		txs = append(txs, c.tx())
	}
	if c.rng.IntN(5) == 0 {
		txs = append(txs, c.inAdvance())
	}
	senders := map[string]*story{} // by transaction
	for _, s := range stories {
		if tx, _ := s.next(); tx != nil {
			txs = append(txs, tx)
			senders[string(tx)] = s
		}
	}
	c.rng.Shuffle(len(txs), func(i, j int) { txs[i], txs[j] = txs[j], txs[i] })
	b := c.next(txs...)
	waiting := map[ledger.Hash]*story{}
	var crashed []ledger.Hash
	for i, tx := range b.Txs {
		s := senders[string(txs[i])]
		waiting[tx.ID] = s
		if s != nil && s.crashes {
			s.crashes = false
			crashed = append(crashed, tx.ID)
			c.statements = append(c.statements,
				&ledger.CrashStatement{Height: b.Header.Height, Block: b.Hash, Transactions: []ledger.Hash{tx.ID}})
		}
	}
	x := c.step(b, crashed...)
	for _, r := range x.Results {
		if s := waiting[r.ID]; s != nil {
			s.verdict = r.Verdicts[len(r.Verdicts)-1]
		}
	}
	for _, r := range x.Refused {
		if s := waiting[r.ID]; s != nil {
			s.verdict.Code = r.Why.Code
		}
	}
}

// awaitedStatements returns the members' transactions for the crashes that the log has not justified yet.
func (c *comparison) awaitedStatements() (txs [][]byte) {
	for _, statement := range c.statements {
		if c.head.Awaits(statement) {
			members := strings.Join(gov(c.members().Names()...), " ")
			txs = append(txs, c.sign(members, ledger.EncodeBody(ledger.OpCrashStatement, statement)))
		}
	}
	return txs
}

// step runs a block on every replica, and compares their results. It refuses the transactions in crashed.
func (c *comparison) step(b *ledger.Block, crashed ...ledger.Hash) *state.Executed {
	t, height, watch := c.t, b.Header.Height, state.Supervision{Refuse: crashed}
	x, err := state.ExecuteSupervised(c.restarting.head, b, c.restarting.facts, watch)
	if err != nil {
		t.Fatalf("height %d, the first member: %v", height, err)
	}
	if !slices.EqualFunc(x.Entries, x.Hashes, func(l []byte, h ledger.Hash) bool { return tlog.LeafHash(l) == h }) {
		t.Fatalf("height %d: the hashes do not match the entries", height)
	}
	y, err := state.ExecuteSupervised(c.steady.head, b, c.steady.facts, watch)
	if err != nil {
		t.Fatalf("height %d, the second member: %v", height, err)
	}
	if !sameEntries(x.Entries, y.Entries) {
		t.Fatalf("height %d: the members disagree:\n%+v\n%+v", height, x.Results, y.Results)
	}
	audited, audit, err := state.Revalidate(c.auditor.head, x.Entries, c.auditor.facts, known(b, c.rng.IntN(2) == 0))
	if err != nil {
		t.Fatalf("height %d, the audit: %v", height, err)
	}
	if len(audit.Differs) > 0 {
		t.Fatalf("height %d: the audit reports %+v", height, audit.Differs)
	}
	folded, err := state.Fold(c.follower.head, x.Entries)
	if err != nil {
		t.Fatalf("height %d, catching up: %v", height, err)
	}
	writes := maps.Clone(x.State.Writes())
	for i, s := range []*state.State{x.State, y.State, audited, folded} {
		if s.Root() != x.State.Root() || s.Chunks().Root() != x.State.Chunks().Root() {
			t.Fatalf("height %d: replica %d has another root", height, i)
		}
		if !maps.EqualFunc(s.Writes(), writes, bytes.Equal) {
			t.Fatalf("height %d: replica %d writes other records", height, i)
		}
		r := c.replicas()[i]
		r.push(s)
		r.finalise(c.rng.IntN(1 + min(len(r.layers), 4)))
	}
	for _, r := range x.Results {
		if c.executed[r.ID] {
			t.Fatalf("height %d: transaction %x was executed twice", height, r.ID)
		}
		c.executed[r.ID] = true
	}
	c.count(x, audit)
	c.note(x.Entries)
	c.advances.check(t, uint64(len(c.all)), x.Entries)
	c.store.Put(writes)
	c.head, c.all = x.State, append(c.all, x.Entries...)
	return x
}

func (c *comparison) replicas() []*replica {
	return []*replica{c.restarting, c.steady, c.auditor, c.follower}
}

// restart lets the first member continue from its stored records, with empty caches.
func (c *comparison) restart() {
	r := c.restarting
	r.finalise(len(r.layers))
	loaded := load(c.t, r.store, c.all)
	if loaded.Root() != r.head.Root() || loaded.Chunks().Root() != r.head.Chunks().Root() ||
		!bytes.Equal(ledger.Encode(loaded.Channel()), ledger.Encode(r.head.Channel())) {
		c.t.Fatalf("height %d: the loaded state differs", r.head.Channel().Height)
	}
	r.head, r.facts = loaded, newFacts()
}

// checkStores compares all records of the replicas, and checks their invariants.
func (c *comparison) checkStores() {
	want := c.store.Sum()
	for i, r := range c.replicas() {
		r.finalise(len(r.layers))
		if r.store.Sum() != want {
			c.t.Fatalf("replica %d stores other records", i)
		}
	}
	c.reached["still bulk-revoked"] = uint64(checkStatusBits(c.t, c.store, c.restarting.head))
	checkOneKeyPerDevice(c.t, c.store, c.restarting.head)
}

// count adds the cases of a block to c.reached.
func (c *comparison) count(x *state.Executed, audit *state.Revalidation) {
	c.reached["audited refusal"] += audit.Refusals
	c.reached["unaudited refusal"] += uint64(len(audit.Taken))
	c.reached["unaudited signer"] += audit.Signers
	c.reached["unlogged transaction"] += audit.Unlogged
	for _, r := range x.Results {
		for _, v := range r.Verdicts {
			c.reached["result "+v.Code.String()]++
		}
	}
	for _, r := range x.Refused {
		c.reached["result "+r.Why.Code.String()]++
	}
	for _, raw := range x.Entries {
		entry := testkit.Must(ledger.ParseEntry(raw))
		if entry.Op == nil {
			continue
		}
		op, _, _ := ledger.ParseBody(entry.Op.Body)
		if x.State.Channel().Height == 0 {
			c.reached[op.String()+" in genesis"]++
			continue
		}
		effects := &entry.Op.Effects
		c.reached[op.String()]++
		c.reached["starts "+effects.FirstStatus().String()]++
		if effects.Evidence == ledger.EvidenceChain {
			c.reached["by a CA"]++
		}
		if effects.Unproven {
			c.reached["unproven"]++
		}
		for _, revocation := range effects.BulkRevocations {
			if revocation.Scope == ledger.ScopeCA {
				c.reached["bulk-revoked with its CA"] += revocation.Entries
			}
		}
	}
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
