package node

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
)

// TestPledged: what a member cosigned is settled when it is final here, or a later log is, which has all that was final
// in the one before.
func TestPledged(t *testing.T) {
	signed := func(log, size uint64) *commit.Signed {
		return &commit.Signed{Statement: commit.Statement{Log: log, Size: size}}
	}
	for _, c := range []struct {
		name string
		p    signedSoFar
		log  string
		size uint64
		want bool
	}{
		{"nothing signed", signedSoFar{}, "0", 5, true},
		{"signed and final", signedSoFar{newest: signed(0, 5)}, "0", 5, true},
		{"signed, and not final here", signedSoFar{newest: signed(0, 6)}, "0", 5, false},
		{"in a log that was sealed", signedSoFar{newest: signed(0, 6)}, "1", 5, true},
		{"in the next, which has nothing final yet", signedSoFar{newest: signed(1, 6)}, "0", 5, false},
		{"may have signed more than it knows", signedSoFar{newest: signed(0, 5), least: 6}, "0", 5, false},
		{"and has it now", signedSoFar{newest: signed(0, 5), least: 6}, "0", 6, true},
		{"the same in a later log", signedSoFar{newest: signed(0, 5), least: 6}, "1", 5, false},
	} {
		if got := c.p.within(ledger.Head{Origin: "quorate.example/main/" + c.log, Size: c.size}); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
