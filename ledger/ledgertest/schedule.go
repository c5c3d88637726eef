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

// Seed returns the value of QUORATE_SEED, or else a new seed. It logs the seed so that a failure can be reproduced.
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

// Clock is a deterministic clock that advances by one millisecond on each reading.
type Clock struct{ ms atomic.Int64 }

// Now advances the clock and returns the new time.
func (c *Clock) Now() time.Time { return Start.Add(time.Duration(c.ms.Add(1)) * time.Millisecond) }

// Advance moves the clock by d.
func (c *Clock) Advance(d time.Duration) { c.ms.Add(d.Milliseconds()) }

// Policy returns the trust policy of the genesis member set.
func (c *Consortium) Policy() *tlog.Policy { return c.Set.Policy(0) }
