package node_test

import (
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/reason"
)

// TestJunkDelaysNobodyElse has a stolen key queue transactions that each fill a block and claim to revoke something.
// Another vendor's certificate, a member's proposal and the admins' revocation of that key must overtake them.
func TestJunkDelaysNobodyElse(t *testing.T) {
	for _, stolen := range []string{"acme-cells/line", "acme-cells/admin-1"} {
		t.Run(stolen, func(t *testing.T) {
			c, mem, clock := ledgertest.Bootstrap(18, 1), vfs.NewMem(), &ledgertest.Clock{}
			mustInit(t, c, mem)
			cfg, release, paused := nodetest.Config(c, mem, clock), make(chan struct{}), new(atomic.Bool)
			paused.Store(true)
			cfg.WithOrders(func(app order.App) order.App { return gatedLeader{app, paused, release} })
			n := testkit.Must(node.Open(t.Context(), cfg))
			defer n.Close()
			tx := func(nonce uint64, bodies [][]byte, signers ...string) []byte {
				raw := c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: nonce}, bodies, signers...)
				testkit.Must(n.Hold(t.Context(), raw))
				return raw
			}
			junk := append(slices.Repeat([][]byte{make([]byte, ledger.MaxBody)}, 11),
				ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey}))
			for nonce := range uint64(20) {
				tx(nonce, junk, stolen)
			}
			line := ledger.Sum(c.SPKI("acme-cells/line"))
			honest := map[string][]byte{
				"a certificate": tx(1, [][]byte{ledgertest.Publish(c.Device("OTHER-1", "other-cells.example", 0))},
					"other-cells/line"),
				"a member's transaction": tx(1, [][]byte{{0}}, "ca-a/governance"),
				"the revocation": tx(1, [][]byte{ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
					Scope: ledger.ScopeLineKey, Target: line[:], Reason: ledger.KeyCompromise,
				})}, "acme-cells/admin-1", "acme-cells/admin-2"),
			}
			close(release)
			for what, raw := range honest {
				if res, err := n.Submit(t.Context(), raw); err != nil || res.Height > 2 {
					t.Errorf("%s is in block %d: %v", what, res.Height, err)
				}
			}
		})
	}
}

// TestExpiredTransactionsUseNoTurn queues a key's valid transaction behind its revocations, which then expire. Another
// vendor keeps the leader busy. The valid transaction must be in the very next block.
func TestExpiredTransactionsUseNoTurn(t *testing.T) {
	c, mem, clock := ledgertest.Bootstrap(18, 1), vfs.NewMem(), &ledgertest.Clock{}
	mustInit(t, c, mem)
	cfg, release, paused := nodetest.Config(c, mem, clock), make(chan struct{}), new(atomic.Bool)
	paused.Store(true)
	cfg.WithOrders(func(app order.App) order.App { return gatedLeader{app, paused, release} })
	n := testkit.Must(node.Open(t.Context(), cfg))
	defer n.Close()
	nothing := [][]byte{ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey})}
	for nonce := range uint64(50) {
		large := ledgertest.TxOptions{Nonce: nonce, Weight: ledger.MaxWeight}
		testkit.Must(n.Hold(t.Context(), c.Tx(clock.Now(), large, nothing, "other-cells/line")))
		large.Expires, large.Weight = clock.Now().Add(time.Minute), ledger.MaxWeight/2
		testkit.Must(n.Hold(t.Context(), c.Tx(clock.Now(), large, nothing, "acme-cells/line")))
	}
	valid := c.Tx(clock.Now(), ledgertest.TxOptions{}, [][]byte{{0}}, "acme-cells/line")
	testkit.Must(n.Hold(t.Context(), valid))
	clock.Advance(2 * time.Minute)
	close(release)
	if res, err := n.Submit(t.Context(), valid); err != nil || res.Height != 1 {
		t.Errorf("the valid transaction is in block %d: %v", res.Height, err)
	}
}

// TestAnonymousRequestIsNotDecoded sends bodies that are costly to decode, under every name that a stranger can claim.
// Decoding allocates for each of their many items, so the number of allocations shows whether the node has done it.
func TestAnonymousRequestIsNotDecoded(t *testing.T) {
	c := ledgertest.Bootstrap(18, 1)
	n, clock := startSingle(t, c)
	lists := slices.Repeat([][]string{make([]string, 1024)}, 39)
	rights := slices.Repeat([]ledger.CallRight{{Commands: lists[0]}}, 39)
	for what, body := range map[string][]byte{
		"a line key": ledger.EncodeBody(ledger.OpLineKey, ledger.LineKey{Calls: rights}),
		"a proposal": ledger.EncodeBody(ledger.OpPropose, ledger.Propose{Bodies: make([][]byte, 1024)}),
		"a status":   ledger.EncodeBody(ledger.OpStatus, map[int]any{8: make([]int, 1024), 3: make([]int, 1024)}),
		"a statement": ledger.EncodeBody(ledger.OpCrashStatement,
			map[int]any{3: slices.Repeat([][]int{make([]int, 32)}, 1024)}),
	} {
		for _, claimed := range []string{"nobody", "acme-cells/line", "ca-a/block", "ca-a/governance"} {
			for _, count := range []int{1, 12} {
				raw := c.Tx(clock.Now(), ledgertest.TxOptions{Weight: 1}, slices.Repeat([][]byte{body}, count), claimed)
				envelope := testkit.Must(ledger.ParseSubmission(raw, ledger.ForLedger)).Raw
				envelope[len(envelope)-1] ^= 1
				for how, send := range map[string]func() error{
					"submitted": func() error { _, err := n.Submit(t.Context(), raw); return err },
					"tried":     func() error { _, err := n.DryRun(t.Context(), raw); return err },
				} {
					var err error
					bytes := allocated(func() { err = send() })
					if code, _ := reason.CodeOf(err); code != reason.NotAuthenticated && code != reason.BadSignature ||
						bytes > 32<<10 {
						t.Errorf("%d times %s, %s as %s: %d bytes allocated, %v", count, what, how, claimed, bytes, err)
					}
				}
			}
		}
	}
}

// allocated returns how many bytes f allocates. It takes the least of several calls, because other goroutines
// count too.
func allocated(f func()) uint64 {
	least := ^uint64(0)
	for range 5 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	return least
}

// TestTooManyBulkRevocations checks that a submission and a dry run have the same limit.
func TestTooManyBulkRevocations(t *testing.T) {
	c := ledgertest.Bootstrap(6, 1)
	n, clock := startSingle(t, c)
	line := ledger.Sum(c.SPKI("acme-cells/line"))
	body := ledger.EncodeBody(ledger.OpBulkRevocation,
		ledger.BulkRevocation{Scope: ledger.ScopeLineKey, Target: line[:]})
	for _, count := range []int{16, 17} {
		bodies := slices.Repeat([][]byte{body}, count)
		_, submitted := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{}, bodies, "acme-cells/line"))
		_, tried := n.DryRun(t.Context(),
			c.Tx(clock.Now(), ledgertest.TxOptions{Purpose: ledger.ForDryRun}, bodies, "acme-cells/line"))
		for _, err := range []error{submitted, tried} {
			if code, _ := reason.CodeOf(err); (code == reason.TooLarge) != (count == 17) {
				t.Errorf("%d bulk revocations: %v", count, err)
			}
		}
	}
}
