package ledgertest

import (
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Seed is a test's random seed: the value of QUORATE_SEED, or a new one. It is logged, so that a failure repeats.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := uint64(time.Now().UnixNano())
	if s := os.Getenv("QUORATE_SEED"); s != "" {
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			t.Fatalf("QUORATE_SEED: %v", err)
		}
		seed = n
	}
	t.Logf("QUORATE_SEED=%d", seed)
	return seed
}

// Every returns the stride of an exhaustive test: 1 when the test runs at full size, and sample otherwise.
func Every(sample int) int {
	if testtier.Long() {
		return 1
	}
	return sample
}

// Clock advances by a millisecond each time it is asked, so that runs repeat.
type Clock struct{ ms atomic.Int64 }

// Now implements the clock.
func (c *Clock) Now() time.Time { return Start.Add(time.Duration(c.ms.Add(1)) * time.Millisecond) }

// Advance moves the clock.
func (c *Clock) Advance(d time.Duration) { c.ms.Add(d.Milliseconds()) }

// Policy is what relying parties trust.
func (c *Consortium) Policy() *tlog.Policy { return c.Set.Policy(0) }
