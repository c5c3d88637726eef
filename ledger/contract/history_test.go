package contract_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

type storeFunc func(key []byte) ([]byte, error)

func (f storeFunc) Get(key []byte) ([]byte, error) { return f(key) }

type memoryStore map[string][]byte

func (m memoryStore) Get(key []byte) ([]byte, error) { return m[string(key)], nil }

func newFacts() state.Facts {
	return state.Direct{Rules: policies.NewEngine(), Contracts: contract.NewCache(starlark.New())}
}

// blocks returns the entries of the whole log, block by block.
func blocks(t *testing.T, n *devnettest.Net) (all [][][]byte) {
	follower, err := n.Client.Follow(t.Context(), 0, nil)
	testkit.Check(t, err)
	var block [][]byte
	for {
		page, err := follower.Next(t.Context(), 0)
		testkit.Check(t, err)
		if len(page.Events) == 0 {
			return all
		}
		for _, e := range page.Events {
			if block = append(block, e.Entry); e.Epoch != nil {
				all, block = append(all, block), nil
			}
		}
	}
}

// fold applies blocks as a node does that catches up.
func fold(t *testing.T, blocks [][][]byte) (*state.State, memoryStore) {
	records := memoryStore{}
	s := state.Empty(memoryStore{})
	for _, block := range blocks {
		var err error
		s, err = state.Fold(s, block)
		testkit.Check(t, err)
		maps.Copy(records, s.Writes())
	}
	return s, records
}

// transact submits calls as one transaction.
func transact(
	t *testing.T, n *devnettest.Net, mode ledger.Mode, work uint64, calls ...*ledger.Call,
) (ledger.Result, error) {
	s, err := ledger.SignTx(newTx(t, n, mode, work), bodies(calls), ledger.ForLedger, n.Caller(t, "op-two").Signer)
	if err != nil {
		return ledger.Result{}, err
	}
	return n.Client.Transact(t.Context(), s)
}

func newTx(t *testing.T, n *devnettest.Net, mode ledger.Mode, work uint64) ledger.Tx {
	channel, err := n.Client.Channel(t.Context())
	testkit.Check(t, err)
	return ledger.Tx{Channel: channel, Expires: ledger.MillisOf(time.Now().Add(time.Hour)), Mode: mode, Work: work,
		Nonce: client.NewTerms("", time.Time{}).Nonce}
}

func bodies(calls []*ledger.Call) (out [][]byte) {
	for _, c := range calls {
		out = append(out, ledger.EncodeBody(ledger.OpCall, c))
	}
	return out
}

func TestRandomHistory(t *testing.T) {
	n := start(t)
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	channel, err := n.Client.Channel(t.Context())
	testkit.Check(t, err)
	person := devnettest.NewKey(t)
	n.Appoint(t, "op-one", "store", person, "person", "")
	sent := map[ledger.Hash][]byte{}
	for range 30 {
		var calls []*ledger.Call
		for range 1 + random.IntN(8) {
			arguments := args{"key": fmt.Sprint("k", random.IntN(6)), "fail_after": random.IntN(8) == 0}
			if random.IntN(4) > 0 {
				arguments["value"] = random.Int64()
			}
			call := newCall(t, "put", []string{"", "B-1", "B-2"}[random.IntN(3)], arguments)
			switch random.IntN(8) {
			case 0:
				call = newCall(t, "spin", "", args{"turns": random.IntN(2000)})
			case 1:
				call.Signed = client.NewTerms("op-two", time.Now().Add(time.Hour))
				testkit.Check(t, client.SignCall(call, channel, person))
				calls = append(calls, call) // a duplicate call
			}
			calls = append(calls, call)
		}
		for _, body := range bodies(calls) {
			sent[ledger.Sum(body)] = body
		}
		_, err := transact(t, n, ledger.Mode(random.IntN(2)), 10_000, calls...)
		testkit.Check(t, err)
	}

	log := blocks(t, n)
	_, folded := fold(t, log)
	executed := memoryStore{}
	for kind := range record.Kind(128) {
		if !kind.Known() {
			continue
		}
		for rec, err := range n.Client.Records(t.Context(), kind, nil, nil) {
			testkit.Check(t, err)
			executed[string(state.Key(kind, rec.Key))] = rec.Value
		}
	}
	if !maps.EqualFunc(executed, folded, bytes.Equal) {
		t.Errorf("the %d records of the node that executed differ from the %d that folding gives",
			len(executed), len(folded))
	}

	s, facts := state.Empty(memoryStore{}), newFacts()
	for _, block := range log {
		var audit *state.Revalidation
		s, audit, err = state.Revalidate(s, block, facts, func(digest ledger.Hash) []byte { return sent[digest] })
		testkit.Check(t, err)
		if len(audit.Differs) > 0 || len(audit.Taken) > 0 {
			t.Errorf("re-execution differs: %v; not checked: %v", audit.Differs, audit.Taken)
		}
	}
}

func TestForgedWrites(t *testing.T) {
	n := start(t)
	put(t, n, "a", 1)
	put(t, n, "a", 2)
	log := blocks(t, n)
	before, _ := fold(t, log[:len(log)-1])
	block := log[len(log)-1] // a transaction, a call, two writes and an epoch
	forge := func(change func(*ledger.WriteEntry)) [][]byte {
		entry, err := ledger.ParseEntry(block[2])
		testkit.Check(t, err)
		change(entry.Write)
		return slices.Replace(slices.Clone(block), 2, 3, entry.Write.Encode())
	}
	for what, forged := range map[string][][]byte{
		"another contract": forge(func(w *ledger.WriteEntry) { w.Contract, w.Previous = "other", 0 }),
		"another previous": forge(func(w *ledger.WriteEntry) { w.Previous++ }),
		"another call":     forge(func(w *ledger.WriteEntry) { w.Call-- }),
		"a missing write":  slices.Delete(slices.Clone(block), 3, 4),
		"swapped writes":   {block[0], block[1], block[3], block[2], block[4]},
	} {
		if _, err := state.Fold(before, forged); !errors.Is(err, state.ErrBadEntries) {
			t.Errorf("%s: got %v, want ErrBadEntries", what, err)
		}
	}
	_, audit, err := state.Revalidate(before, forge(func(w *ledger.WriteEntry) { w.Value = []byte{3} }),
		newFacts(), nil)
	if err != nil || len(audit.Differs) != 1 || audit.Differs[0].Code != reason.OtherEffects {
		t.Errorf("an audit of a forged value: got %+v, %v", audit, err)
	}
}

// signedPut returns the state of a node, and a transaction for it that reads every kind of record.
func signedPut(t *testing.T, n *devnettest.Net) (*state.State, memoryStore, *ledger.Parsed) {
	put(t, n, "a", 1)
	device := n.Publish(t, "ACME-1")
	tx, call := newTx(t, n, ledger.EachAlone, 50_000), newCall(t, "put", "B-1", args{"key": "a", "value": 2})
	call.Signed = client.NewTerms("op-one", time.Now().Add(time.Hour))
	testkit.Check(t, client.SignCall(call, tx.Channel, device.Key))
	submission, err := ledger.SignTx(tx, bodies([]*ledger.Call{call}), ledger.ForLedger, n.Caller(t, "op-one").Signer)
	testkit.Check(t, err)
	parsed, err := ledger.ParseSubmission(submission.Encode(), ledger.ForLedger)
	testkit.Check(t, err)
	s, records := fold(t, blocks(t, n))
	return s, records, parsed
}

func TestStorageErrorIsNeverAVerdict(t *testing.T) {
	s, records, tx := signedPut(t, start(t))
	broken := errors.New("the disk is broken")
	for failing := 1; ; failing++ {
		reads := 0
		store := storeFunc(func(key []byte) ([]byte, error) {
			if reads++; reads == failing {
				return nil, broken
			}
			return records.Get(key)
		})
		verdicts, err := state.Try(s.On(store), tx, ledger.MillisOf(time.Now()), newFacts())
		if reads < failing {
			if err != nil || verdicts[0].Code != reason.Accepted {
				t.Fatalf("without a failure: got %v, %v", verdicts, err)
			}
			return
		}
		if !errors.Is(err, broken) {
			t.Fatalf("read %d fails: got %v, %v", failing, verdicts, err)
		}
	}
}

func TestWorkLimits(t *testing.T) {
	n := start(t)
	s, records, tx := signedPut(t, n)
	owner, _, err := n.Client.Registry().KeyOwner(t.Context(), tx.Tx.Signers[0])
	testkit.Check(t, err)
	now := ledger.MillisOf(time.Now())
	for _, test := range []struct {
		used record.Usage
		want reason.Code
	}{
		{record.Usage{Day: now.Day(), Work: ledger.DailyWork - tx.Tx.Work}, reason.Accepted},
		{record.Usage{Day: now.Day(), Work: ledger.DailyWork - tx.Tx.Work + 1}, reason.WorkQuota},
		{record.Usage{Day: now.Day() - 1, Work: ledger.DailyWork}, reason.Accepted},
	} {
		records[string(state.Key(record.KindUsage, owner[:]))] = ledger.Encode(test.used)
		_, err := state.Try(s.On(records), tx, now, newFacts())
		wantCode(t, fmt.Sprint(test.used), err, test.want)
	}

	_, err = transact(t, n, ledger.EachAlone, contract.MaxCallWork,
		slices.Repeat([]*ledger.Call{newCall(t, "who", "", nil)}, 11)...)
	wantCode(t, "a transaction with more work than a block", err, reason.Malformed)
	txs := slices.Repeat([]*ledger.Parsed{tx}, int(contract.MaxBlockWork/tx.Tx.Work)+1)
	genesis := blocks(t, n)[0]
	entry, err := ledger.ParseEntry(genesis[len(genesis)-1])
	testkit.Check(t, err)
	_, err = ledger.ParseBlock(ledger.EncodeBlock(entry.Epoch.Header, nil, txs))
	wantCode(t, "a block with too much work", err, reason.TooLarge)
}

func TestManyCallsPagesAndEvents(t *testing.T) {
	n := start(t)
	const count = 300
	var calls []*ledger.Call
	for i := range count {
		calls = append(calls, newCall(t, "put", "B-1", args{
			"key": fmt.Sprintf("k/%03d", i), "value": i, "fail_after": i == 7,
		}))
	}
	calls[100], calls[200] = newCall(t, "spin", "", args{"turns": 3000}), newCall(t, "spin", "", args{"turns": -1})
	results, err := n.Caller(t, "op-one").CallMany(t.Context(), calls)
	if err != nil || len(results) != count {
		t.Fatalf("got %d results, %v", len(results), err)
	}
	for i, r := range results {
		wantCode(t, fmt.Sprint("call ", i), r.Err(), map[int]reason.Code{
			7:   reason.ContractRefused + 7,
			200: reason.OutOfWork,
		}[i])
	}
	if used := len(blocks(t, n)); used > 20 {
		t.Errorf("the calls took %d blocks; their limits are too high", used)
	}

	var keys, history, events int
	for _, err := range n.Client.Contracts().QueryAll(t.Context(), "store", "keys", args{"prefix": "k/"}) {
		testkit.Check(t, err)
		keys++
	}
	for _, err := range n.Client.Contracts().BusinessHistory(t.Context(), "store", "B-1") {
		testkit.Check(t, err)
		history++
	}
	testkit.Check(t, follow.Read(t.Context(), n.Client, 0, func(b *follow.Batch) error {
		page, err := client.ContractEvents("store", b.Events)
		events += len(page)
		return err
	}))
	if want := count - 3; keys != want || history != want || events != want {
		t.Errorf("got %d keys, %d calls and %d events, want %d of each", keys, history, events, want)
	}
}
