package state_test

import (
	"crypto"
	"crypto/rand"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/reason"
)

// A chain is a channel that a test extends block by block. Every block is final immediately.
type chain struct {
	t     testing.TB
	c     *ledgertest.Consortium
	store *ledgertest.MemStore
	head  *state.State
	now   time.Time
	nonce uint64
	all   [][]byte // all log entries
}

// start bootstraps a chain. If mutate is not nil, it edits the genesis first.
func start(t testing.TB, members int, q ledgertest.Quotas, mutate func(*ledger.GenesisConfig)) *chain {
	t.Helper()
	c := ledgertest.WithoutGenesis(7)
	f, gov := c.GenesisConfig(members, q)
	if mutate != nil {
		mutate(f)
	}
	if err := c.Use(f, gov); err != nil {
		t.Fatal(err)
	}
	x := &chain{t: t, c: c, store: &ledgertest.MemStore{}, now: ledgertest.Start}
	b, err := ledger.ParseBlock(c.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	x.head = state.Empty(x.store)
	x.apply(b)
	return x
}

// facts also run admission rules and contracts.
var facts = state.Direct{Rules: policies.NewEngine(), Contracts: contract.NewCache(starlark.New())}

var plenty = ledgertest.Quotas{Day: 1_000_000, Total: 100_000_000}

// apply executes a block and makes it final. It refuses the transactions in crashed, as if a statement named them.
func (x *chain) apply(b *ledger.Block, crashed ...ledger.Hash) *state.Executed {
	x.t.Helper()
	e, err := state.ExecuteSupervised(x.head, b, facts, state.Supervision{Refuse: crashed})
	if err != nil {
		x.t.Fatal(err)
	}
	recorder.add(x.t, b, crashed, e)
	x.store.Put(e.State.Writes())
	e.State.Detach()
	x.head, x.all = e.State, append(x.all, e.Entries...)
	return e
}

// next builds the next block, one second after the previous one.
func (x *chain) next(txs ...[]byte) *ledger.Block {
	x.t.Helper()
	x.now = x.now.Add(time.Second)
	b, _, err := x.c.Block(x.head.Channel(), x.now, 1, txs...)
	if err != nil {
		x.t.Fatal(err)
	}
	return b
}

func (x *chain) block(txs ...[]byte) *state.Executed {
	x.t.Helper()
	return x.apply(x.next(txs...))
}

// tx signs operations with a new nonce. The transaction expires an hour after the next block.
func (x *chain) tx(bodies [][]byte, signers ...string) []byte {
	x.nonce++
	return x.c.Tx(x.now, ledgertest.TxOptions{Nonce: x.nonce}, bodies, signers...)
}

// one submits one operation alone in a block and returns its verdict.
func (x *chain) one(body []byte, signers ...string) ledger.Verdict {
	x.t.Helper()
	e := x.block(x.tx([][]byte{body}, signers...))
	if len(e.Results) != 1 {
		x.t.Fatalf("the transaction was refused: %v", e.Refused[0].Why)
	}
	return e.Results[0].Verdicts[0]
}

// publish publishes a certificate with the key acme-cells/line and returns its log index.
func (x *chain) publish(der []byte) uint64 {
	x.t.Helper()
	v := x.one(ledgertest.Publish(der), "acme-cells/line")
	if v.Code != reason.Accepted {
		x.t.Fatalf("publishing: %s", v.Code)
	}
	return v.LogIndex
}

// reload loads the state from the store, as a starting node does.
func (x *chain) reload() {
	x.t.Helper()
	x.head = load(x.t, x.store, x.all)
}

func load(t testing.TB, store state.Loader, entries [][]byte) *state.State {
	t.Helper()
	var f tlog.Frontier
	for _, l := range entries {
		f.Append(tlog.LeafHash(l))
	}
	s, err := state.Load(store, f)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// editKeyRecord changes a key's record directly, to reach states that no current operation produces.
func editKeyRecord(x *chain, spki []byte, change func(*record.Key)) {
	x.t.Helper()
	id := ledger.Sum(spki)
	k, err := x.head.Key(id)
	if err != nil || k == nil {
		x.t.Fatal(k, err)
	}
	change(k)
	x.store.Put(map[string][]byte{string(state.Key(record.KindKey, id[:])): k.Encode()})
	x.reload()
}

const dns = "acme-cells.example"

// change returns a status change for the key device/<serial>.
func (x *chain) change(serial string, c ledger.StatusChange) []byte {
	spki := x.c.SPKI("device/" + serial)
	c.Target = ledger.Sum(spki)
	return ledgertest.Change(c)
}

func on(index uint64, a ledger.Action, why uint64) ledger.StatusChange {
	return ledger.StatusChange{Action: a, Scope: ledger.ScopeCertificate, LogIndex: &index, Reason: why}
}

func onKey(a ledger.Action, why uint64) ledger.StatusChange {
	return ledger.StatusChange{Action: a, Scope: ledger.ScopeKey, Reason: why}
}

// issue returns a self-signed certificate for a key. A zero notAfter means that it never expires.
func issue(t testing.TB, key crypto.Signer, serial string, names []string, notAfter time.Time) []byte {
	t.Helper()
	p, _ := profile.ByID(1)
	der, err := ca.SelfIssue(ca.SelfIssueConfig{Profile: p, Key: key, Serial: serial, DNSNames: names,
		NotBefore: ledgertest.Start, NotAfter: notAfter, Rand: rand.Reader})
	if err != nil {
		t.Fatal(err)
	}
	return der
}
