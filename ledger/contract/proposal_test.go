package contract_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

// deployment stores a source, and returns the operation that deploys it.
func deployment(t *testing.T, n *devnettest.Net, member ledger.Signer, name, source string) []byte {
	stores, parts := ledger.SplitSource([]byte(source))
	_, err := n.Client.Operate(t.Context(), stores, ledger.EachAlone, time.Now(), member)
	testkit.Check(t, err)
	return ledger.EncodeBody(ledger.OpDeploy, ledger.Deploy{Name: name, Version: 1, Parts: parts})
}

func proposalOf(operations ...[]byte) []byte {
	return ledger.EncodeBody(ledger.OpPropose, ledger.Propose{Title: "a test", Bodies: operations,
		Expires: ledger.MillisOf(time.Now().Add(time.Hour))})
}

// TestHostileProposals checks that one member's proposal neither stops a node nor gets free work.
func TestHostileProposals(t *testing.T) {
	began, n := ledger.MillisOf(time.Now()), start(t)
	member := n.Governors(t)[0]
	const contractWork = ledger.MaxSourcePart*contract.SourceByteWork + contract.MaxCallWork
	const endlessRule = "X = ',,,,,,,,,'.split(',') + []\nY = [1 for a in X for b in X for c in X for d in X]\n" +
		"def admit(c): return True"
	const ruleWork = uint64(len(endlessRule))*contract.SourceByteWork + contract.MaxRuleWork
	split := proposalOf(deployment(t, n, member, "split", `X = "a b".rsplit(None, 1 << 40)`))
	endless := deployment(t, n, member, "endless", "X = [0 for _ in range(1 << 40)]")
	rule := proposalOf(ledger.EncodeBody(ledger.OpRule, ledger.RuleChange{Text: endlessRule}))
	call := ledger.EncodeBody(ledger.OpCall, newCall(t, "who", "", nil))
	sent, charged := map[ledger.Hash][]byte{}, uint64(contractWork) // The member has deployed the contract "store".
	for _, test := range []struct {
		what string
		body []byte
		work uint64
		want reason.Code
	}{
		{"a huge maxsplit without a work limit", split, 0, reason.OutOfWork},
		{"a huge maxsplit", split, contractWork, reason.Accepted},
		{"an endless contract", proposalOf(endless), contractWork, reason.BadContract},
		{"the same with too little work", proposalOf(endless), contractWork - 1, reason.OutOfWork},
		{"more contracts than fit in a block", proposalOf(slices.Repeat([][]byte{endless}, 16)...),
			contract.MaxBlockWork, reason.OutOfWork},
		{"an endless rule", rule, ruleWork, reason.RuleWorkLimit},
		{"the same with too little work", rule, ruleWork - 1, reason.OutOfWork},
		{"a call by a governance key", call, contract.MaxCallWork, reason.NotAuthorised},
	} {
		tx, err := ledger.SignTx(newTx(t, n, ledger.AllOrNothing, test.work), [][]byte{test.body},
			ledger.ForLedger, member)
		testkit.Check(t, err)
		res, err := n.Client.Transact(t.Context(), tx)
		if err != nil || res.Verdicts[0].Code != test.want {
			t.Errorf("%s: got %v, %v; want %s", test.what, res.Verdicts, err, test.want)
		}
		sent[ledger.Sum(test.body)], charged = test.body, charged+test.work
	}
	_, err := n.Client.Operate(t.Context(), slices.Repeat([][]byte{split}, 4), ledger.EachAlone, time.Now(), member)
	wantCode(t, "more proposals than fit in a block", err, reason.Malformed)

	// A follower, which has no refused bodies, counts the same work. An auditor reaches the same verdicts.
	all := blocks(t, n)
	_, records := fold(t, all)
	id := member.KeyID()
	var usage record.Usage
	testkit.Check(t, ledger.Decode(records[string(state.Key(record.KindUsage, id[:]))], &usage))
	if sameDay := usage.Day == began.Day(); sameDay && usage.Work != charged {
		t.Errorf("the member was charged %d units, want %d", usage.Work, charged)
	}
	s := state.Empty(memoryStore{})
	for _, block := range all {
		var found *state.Revalidation
		s, found, err = state.Revalidate(s, block, newFacts(), func(digest ledger.Hash) []byte { return sent[digest] })
		if err != nil || len(found.Differs) > 0 {
			t.Fatalf("the audit found %+v, %v", found, err)
		}
	}
}

func TestCallCannotUseTheWorkOfAProposal(t *testing.T) {
	n := start(t)
	res, err := transact(t, n, ledger.EachAlone, contract.MaxBlockWork, newCall(t, "spin", "", args{"turns": 50_000}))
	if err != nil || res.Verdicts[0].Code != reason.OutOfWork {
		t.Errorf("got %v, %v; want out-of-work", res.Verdicts, err)
	}
}

// TestContractStaysInCache checks that neither other contracts nor proposals displace a contract from the cache.
func TestContractStaysInCache(t *testing.T) {
	cache, loads := contract.NewCache(starlark.New()), 0
	load := func(name, source string) {
		_, err := cache.Load(name, sha256.Sum256([]byte(source)), func() ([]byte, error) {
			loads++
			return []byte(source), nil
		})
		testkit.Check(t, err)
	}
	for range 2 {
		for i := range 500 {
			load(fmt.Sprint("c", i), fmt.Sprint("VERSION = 1 #", i))
			load(fmt.Sprint("c", i), fmt.Sprint("VERSION = 2 #", i))
			_, err := cache.Compile(fmt.Append(nil, "PROPOSED = ", i))
			testkit.Check(t, err)
		}
	}
	if loads != 1000 {
		t.Errorf("1000 sources were loaded %d times", loads)
	}
}
