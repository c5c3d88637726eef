package state_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// countingStore is a store that counts the runs that are read.
type countingStore struct {
	*ledgertest.MemStore
	runs *int
}

func (c countingStore) Get(key []byte) ([]byte, error) {
	if key[0] == byte(record.KindRun) {
		*c.runs++
	}
	return c.MemStore.Get(key)
}

// TestRedundantBulkRevocationIsCheap checks that repeating a bulk revocation reads few runs, however many certificates
// the key endorsed.
func TestRedundantBulkRevocationIsCheap(t *testing.T) {
	x := start(t, 4, plenty, nil)
	first := x.device("ACME-0", "acme-cells/line").LogIndex
	var txs [][]byte
	for i := 1; i <= 200; i++ {
		txs = append(txs,
			x.tx([][]byte{ledgertest.Publish(x.c.Device(fmt.Sprintf("ACME-%d", i), dns, 0))}, "acme-cells/line"))
	}
	x.block(txs...)
	expect(t, x.one(revokeLineKey(x, "acme-cells/line", 0, withdrawn), adminOne, adminTwo), reason.Accepted)
	for _, from := range []uint64{0, first, first + 40} {
		read := 0
		s := load(t, countingStore{x.store, &read}, x.all)
		e, err := state.Execute(s,
			x.next(x.tx([][]byte{revokeLineKey(x, "acme-cells/line", from, withdrawn)}, adminOne, adminTwo)), facts)
		if err != nil {
			t.Fatal(err)
		}
		expect(t, e.Results[0].Verdicts[0], reason.AlreadyBulkRevoked)
		if read > 10 {
			t.Errorf("from entry %d: %d of 200 runs were read", from, read)
		}
	}
}

// TestTrialBulkRevocationReadsNoRuns checks that proposals and dry runs, which can be repeated freely, do not read what
// a bulk revocation would revoke.
func TestTrialBulkRevocationReadsNoRuns(t *testing.T) {
	x := start(t, 4, plenty, nil)
	var txs [][]byte
	for i := range 200 {
		txs = append(txs,
			x.tx([][]byte{ledgertest.Publish(x.c.Device(fmt.Sprintf("ACME-%d", i), dns, 0))}, "acme-cells/line"))
	}
	x.block(txs...)
	revocation, read := revokeLineKey(x, "acme-cells/line", 0, withdrawn), 0
	s := load(t, countingStore{x.store, &read}, x.all)
	if _, err := state.Execute(s, x.next(x.tx([][]byte{ledger.EncodeBody(ledger.OpPropose, x.proposal(7, revocation))},
		govA)), facts); err != nil || read > 0 {
		t.Errorf("a proposal reads %d runs, %v", read, err)
	}
	tx, err := ledger.ParseSubmission(x.tx([][]byte{revocation}, adminOne, adminTwo), ledger.ForLedger)
	if err != nil {
		t.Fatal(err)
	}
	now := x.head.Channel().Time + 1
	if v, err := state.Try(s, tx, now, facts); err != nil || v[0].Code != reason.Accepted || read > 0 {
		t.Errorf("a dry run reads %d runs, %v, %v", read, v, err)
	}
	if revokes, err := state.RevokesSomething(s, tx, now, facts); err != nil || !revokes || read > 0 {
		t.Errorf("checking that it takes effect reads %d runs: %v, %v", read, revokes, err)
	}
}

// TestBulkRevocationsInAnyOrder compares the shortcut with its definition: a bulk revocation is accepted if it covers
// a certificate that no earlier one covers, or any such log index below the previous one's.
func TestBulkRevocationsInAnyOrder(t *testing.T) {
	x := start(t, 4, plenty, nil)
	rng := rand.New(rand.NewPCG(3, 9))
	var endorsed []uint64
	var revocations []record.BulkRevocation
	verdicts := map[reason.Code]int{}
	for i := range 400 {
		if i%4 == 0 && i < 200 {
			signers := []string{"acme-cells/line", adminOne, adminTwo}
			if len(revocations) == 0 {
				signers = signers[:1]
			}
			endorsed = append(endorsed, x.device(fmt.Sprintf("ACME-%d", i), signers...).LogIndex)
			continue
		}
		from, want := rng.Uint64N(x.head.Size()), reason.AlreadyBulkRevoked
		covered := func(index uint64) bool {
			return slices.ContainsFunc(revocations, func(c record.BulkRevocation) bool { return c.Covers(index) })
		}
		lower := false
		for index := from; len(revocations) > 0 && index < revocations[len(revocations)-1].From; index++ {
			lower = lower || !covered(index)
		}
		switch {
		case len(revocations) >= ledger.MaxBulkRevocationsPerTarget:
			want = reason.TooManyBulkRevocations
		case len(revocations) == 0 || lower ||
			slices.ContainsFunc(endorsed, func(index uint64) bool { return index >= from && !covered(index) }):
			want = reason.Accepted
		}
		v := x.one(revokeLineKey(x, "acme-cells/line", from, withdrawn), adminOne, adminTwo)
		expect(t, v, want)
		if verdicts[want]++; want == reason.Accepted {
			revocations = append(revocations, record.BulkRevocation{From: from, LogIndex: v.LogIndex})
		}
	}
	if verdicts[reason.Accepted] < 10 || verdicts[reason.AlreadyBulkRevoked] < 10 {
		t.Errorf("the history has %v", verdicts)
	}
	checkStatusBits(t, x.store, x.head)
}

// TestBulkRevocationsPerTransaction checks that the limit also counts the bulk revocations inside proposals.
func TestBulkRevocationsPerTransaction(t *testing.T) {
	x := start(t, 4, plenty, nil)
	revocation := revokeLineKey(x, "acme-cells/line", 0, withdrawn)
	proposed := ledger.EncodeBody(ledger.OpPropose,
		x.proposal(1, slices.Repeat([][]byte{revocation}, ledger.MaxBulkRevocationsPerTx)...))
	for name, c := range map[string]struct {
		bodies  [][]byte
		signers []string
		refused bool
	}{
		"at the limit": {slices.Repeat([][]byte{revocation}, ledger.MaxBulkRevocationsPerTx),
			[]string{adminOne, adminTwo}, false},
		"over the limit": {slices.Repeat([][]byte{revocation}, ledger.MaxBulkRevocationsPerTx+1),
			[]string{adminOne, adminTwo}, true},
		"a proposal":        {[][]byte{proposed}, []string{govA}, false},
		"a proposal, twice": {[][]byte{proposed, proposed}, []string{govA}, true},
		"beside a proposal": {[][]byte{revocation, proposed}, []string{govA}, true},
	} {
		e, err := state.Execute(x.head, x.next(x.tx(c.bodies, c.signers...)), facts)
		if err != nil {
			t.Fatal(err)
		}
		refused := len(e.Refused) == 1 && e.Refused[0].Why.Code == reason.TooLarge
		if refused != c.refused || !refused && len(e.Results) != 1 {
			t.Errorf("%s: refused %v", name, refused)
		}
	}
}

// TestBulkRevocationsCannotBeRolledBack checks that a transaction is refused if it could bulk-revoke and then roll
// back. It would make every member read all affected runs, and could be repeated freely.
func TestBulkRevocationsCannotBeRolledBack(t *testing.T) {
	x := start(t, 4, plenty, nil)
	revocation := revokeLineKey(x, "acme-cells/line", 0, withdrawn)
	fails := revokeLineKey(x, "nobody/line", 0, withdrawn)
	proposed := ledger.EncodeBody(ledger.OpPropose, x.proposal(1, revocation))
	vote := ledger.EncodeBody(ledger.OpVote, ledger.Vote{Proposal: 1, Choice: ledger.Approve})
	for name, c := range map[string]struct {
		bodies  [][]byte
		signers []string
		refused bool
	}{
		"alone":           {[][]byte{revocation}, []string{adminOne, adminTwo}, false},
		"with another":    {[][]byte{revocation, fails}, []string{adminOne, adminTwo}, true},
		"within proposal": {[][]byte{proposed, proposed}, []string{govA}, true},
		"by two votes":    {[][]byte{vote, vote}, []string{govA}, true},
	} {
		e, err := state.Execute(x.head,
			x.next(x.c.Tx(x.now, ledgertest.TxOptions{Nonce: x.nonce + 1, Mode: ledger.AllOrNothing}, c.bodies,
				c.signers...)), facts)
		if err != nil {
			t.Fatal(err)
		}
		refused := len(e.Refused) == 1 && e.Refused[0].Why.Code == reason.Reserved
		if refused != c.refused || !refused && len(e.Results) != 1 {
			t.Errorf("%s: refused %v", name, refused)
		}
	}
}
