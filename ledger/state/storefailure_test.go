package state_test

import (
	"errors"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

var errOneRead = errors.New("one read has failed")

// A flakyStore fails the read at which its countdown reaches zero, and no other.
type flakyStore struct {
	*ledgertest.MemStore
	countdown int
}

func (s *flakyStore) Get(key []byte) ([]byte, error) {
	s.countdown--
	if s.countdown == 0 {
		return nil, errOneRead
	}
	return s.MemStore.Get(key)
}

// TestFailedReadDoesNotBlameTheLog fails each read of a block in turn. A node that catches up must report its own
// store, and must not conclude that its peer has sent a forged log.
func TestFailedReadDoesNotBlameTheLog(t *testing.T) {
	x := startOperators(t, nil)
	b := x.next(
		x.tx([][]byte{ledger.EncodeBody(ledger.OpForeign, x.foreign("op-one", "F-1", "F-1"))}, serviceOne),
		x.tx([][]byte{x.request("op-one", "ACME-1", "new", nil)}, serviceOne),
		x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-2", dns, 0))}, acmeLine),
		x.tx([][]byte{x.change("ACME-1", onKey(ledger.Revoke, ledger.KeyCompromise))}, acmeAdmins...),
	)
	executed := testkit.Must(state.Execute(x.head, b, facts))
	for i := range b.Txs {
		expect(t, executed.Results[i].Verdicts[0], reason.Accepted)
	}

	store := &flakyStore{MemStore: x.store}
	parent := load(t, store, x.all)
	state.MayHaveAll(parent)
	for read := 1; ; read++ {
		store.countdown = read
		_, err := state.Fold(parent, executed.Entries)
		if store.countdown > 0 { // The block needs fewer reads.
			testkit.Check(t, err)
			return
		}
		if !errors.Is(err, errOneRead) || errors.Is(err, state.ErrBadEntries) {
			t.Errorf("read %d has failed, and Fold returns: %v", read, err)
		}
	}
}
