package node

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
)

// TestSignedSoFar checks that a member's cosignature is settled once its tree, or a later log, is final at that member.
func TestSignedSoFar(t *testing.T) {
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
		{"signed but not final", signedSoFar{newest: signed(0, 6)}, "0", 5, false},
		{"signed in a sealed log", signedSoFar{newest: signed(0, 6)}, "1", 5, true},
		{"signed in the next log, which has no final block", signedSoFar{newest: signed(1, 6)}, "0", 5, false},
		{"may have signed more than it remembers", signedSoFar{newest: signed(0, 5), least: 6}, "0", 5, false},
		{"the possibly signed size is final", signedSoFar{newest: signed(0, 5), least: 6}, "0", 6, true},
		{"the possibly signed size is not reached in a later log", signedSoFar{newest: signed(0, 5), least: 6},
			"1", 5, false},
	} {
		if got := c.p.within(ledger.Head{Origin: "quorate.example/main/" + c.log, Size: c.size}); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
