package recovery

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

func TestNewcomer(t *testing.T) {
	c := ledgertest.BootstrapGoverned(1, 1, 1)
	log := grown(ledgertest.NewChronicle(c), 1, "ca-a")
	newcomer := func() string {
		s := testkit.Must(NewSurvey(t.Context(), wiped(t, c), []string{copyOf(t, log)}))
		defer s.Close()
		return testkit.Must(s.Newcomer(t.Context(), testkit.Must(s.Members())))
	}
	if got := newcomer(); got != "" {
		t.Errorf("%s is joining before any proposal", got)
	}
	txs := c.ChangeMembers(c.Set, c.After(c.Set, c.Joins("ca-b")), now, 7, uint64(len(log.Entries)))
	for i := range 2 { // The proposal is open, and then the admission is pending.
		later := log
		log = later.Fork()
		log.Block(now.Add(time.Second), state.Direct{}, txs[:i+1]...)
		log.Cosign(now, "ca-a")
		if got := newcomer(); got != "ca-b" {
			t.Errorf("after %d transactions, %q is joining", i+1, got)
		}
		log = later
	}
}

// No caller of a survey can start a new log from a copy that others have outgrown.
func TestOutgrownCopy(t *testing.T) {
	c := ledgertest.Bootstrap(1, 1)
	at, old := wiped(t, c), copyOf(t, grown(ledgertest.NewChronicle(c), 1, "ca-a"))
	plan := approve(t, c, at, []string{"ca-a"}, old)
	at.Seen = []node.Sighting{{Set: c.Set.Number + 1, Source: "a peer"}}
	wantCode(t, apply(t, at, plan, old), reason.StaleCopy)

	s := testkit.Must(NewSurvey(t.Context(), at, []string{old}))
	_, err := s.Plan(Terms{Members: []string{"ca-a"}, Expires: now.Add(time.Hour)})
	wantCode(t, err, reason.StaleCopy)
	testkit.Must(s.Rejoin())
	testkit.Check(t, s.Close())
	_, err = ResetClock(t.Context(), at, c.Signer("ca-a/governance"), now)
	wantCode(t, err, reason.StaleCopy)
}
