package recovery

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

func TestCheckNobodyJoining(t *testing.T) {
	c := ledgertest.BootstrapGoverned(1, 1, 1)
	log := grown(ledgertest.NewChronicle(c), 1, "ca-a")
	check := func() error {
		s := testkit.Must(NewSurvey(t.Context(), wiped(t, c), []string{copyOf(t, log)}))
		defer s.Close()
		return s.CheckNobodyJoining(t.Context())
	}
	testkit.Check(t, check())
	txs := c.ChangeMembers(c.Set, c.After(c.Set, c.Joins("ca-b")), now, 7, uint64(len(log.Entries)))
	for i := range 2 { // The proposal is open, and then the admission is pending.
		later := log
		log = later.Fork()
		log.Block(now.Add(time.Second), state.Direct{}, txs[:i+1]...)
		log.Cosign(now, "ca-a")
		wantCode(t, check(), reason.StaleCopy)
		log = later
	}
}
