package tlog_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

// TestRemember checks that a caching verifier gives the same results as its policy, also for a note that differs from
// the cached one in a single byte.
func TestRemember(t *testing.T) {
	p := testPolicy(4, 3)
	checkpoint := testCheckpoint()
	note := signed(checkpoint, 0, 1, 3)
	trust := tlog.CachingVerifier(p)
	for range 2 {
		got, err := trust.Verify(note)
		if err != nil || got.Time != 1000 || got.Size != checkpoint.Size {
			t.Fatalf("%+v, %v", got, err)
		}
		for i := range note {
			bad := append([]byte{}, note...)
			bad[i] ^= 1
			_, want := p.Verify(bad)
			if _, err := trust.Verify(bad); (err == nil) != (want == nil) {
				t.Fatalf("byte %d: %v, the policy says %v", i, err, want)
			}
		}
	}
}
