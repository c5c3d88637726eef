package node_test

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// watchedFacts fails the test if the loop examines a client's bytes, except to execute a block. It also makes one
// operation so costly that examining it lasts until the test says otherwise.
type watchedFacts struct {
	state.Facts
	*costlyOperation
}

type costlyOperation struct {
	t       *testing.T
	digest  ledger.Hash
	reached chan struct{} // receives a value when the examination begins
	release chan struct{}
	running atomic.Int64
}

// checkGoroutine reports whether the caller may examine a client's bytes.
func (f watchedFacts) checkGoroutine() bool {
	stack := string(debug.Stack())
	if strings.Contains(stack, "node.(*loop).serve(") && !strings.Contains(stack, "node.(*guard).execute(") {
		f.t.Errorf("the loop examines a client's bytes:\n%s", stack)
		return false
	}
	return true
}

func (f watchedFacts) Transaction(spki []byte, s ledger.Signature) bool {
	f.checkGoroutine()
	return f.Facts.Transaction(spki, s)
}

func (f watchedFacts) Operation(digest ledger.Hash, body []byte) *state.Examined {
	if allowed := f.checkGoroutine(); digest == f.digest {
		f.running.Add(1)
		select {
		case f.reached <- struct{}{}:
		default:
		}
		if allowed {
			<-f.release
		}
	}
	return f.Facts.Operation(digest, body)
}

// startWatched opens a single member with watchedFacts, whose costly operation is body.
func startWatched(t *testing.T, c *ledgertest.Consortium, body []byte,
	more func(*node.Config)) (*node.Member, *ledgertest.Clock, *costlyOperation) {
	t.Helper()
	costly := &costlyOperation{t: t, digest: ledger.Sum(body),
		reached: make(chan struct{}, 1), release: make(chan struct{})}
	mem, clock := vfs.NewMem(), &ledgertest.Clock{}
	mustInit(t, c, mem)
	cfg := nodetest.Config(c, mem, clock)
	node.WrapFacts(&cfg, func(facts state.Facts) state.Facts { return watchedFacts{facts, costly} })
	if more != nil {
		more(&cfg)
	}
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n, clock, costly
}

// TestCostlyRequestsDelayNobodyElse lets one client keep 60 requests in progress that take forever to check. Another
// client must still publish and revoke, and the costly requests must not count as waiting for the log.
func TestCostlyRequestsDelayNobodyElse(t *testing.T) {
	c := ledgertest.Bootstrap(18, 1)
	// The node must parse a certificate that names a CA, to find out whether it authenticates an unknown signer.
	body := ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, CA: &ledger.Hash{1},
		Certificate: c.Device("OTHER-1", "other-cells.example", 0)})
	for name, attack := range map[string]func(context.Context, *node.Member, uint64) error{
		"submissions without a key": func(ctx context.Context, n *node.Member, nonce uint64) error {
			_, err := n.Submit(ctx, c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body},
				"nobody"))
			if _, refused := reason.CodeOf(err); refused {
				return nil
			}
			return fmt.Errorf("got %v, want a refusal", err)
		},
		"a vendor's dry runs": func(ctx context.Context, n *node.Member, nonce uint64) error {
			options := ledgertest.TxOptions{Nonce: nonce, Purpose: ledger.ForDryRun}
			_, err := n.DryRun(ctx, c.Tx(ledgertest.Start, options, [][]byte{body}, "other-cells/line"))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			n, clock, costly := startWatched(t, c, body, nil)
			var requests sync.WaitGroup
			defer requests.Wait()
			defer close(costly.release)
			for i := range uint64(60) {
				requests.Go(func() {
					if err := attack(share.WithClient(t.Context(), "192.0.2.1"), n, i); err != nil {
						t.Error(err)
					}
				})
			}
			<-costly.reached
			_, revocation := publishToRevoke(t, n, c, clock)
			if res, err := n.Submit(t.Context(), revocation); err != nil || res.Verdicts[0].Code != reason.Accepted {
				t.Errorf("the revocation: %+v, %v", res, err)
			}
			clock.Advance(time.Minute)
			if waiting, err := n.Waiting(t.Context()); waiting || err != nil {
				t.Errorf("unchecked requests count as waiting for the log: %v", err)
			}
			if got, most := costly.running.Load(), max(1, runtime.GOMAXPROCS(0)/2); got > int64(most) {
				t.Errorf("%d of the client's requests run at once, want at most %d", got, most)
			}
		})
	}
}

// TestBacklogIsCheckedBesideTheLoop follows a withheld revocation through a recheck. watchedFacts fails the test if the
// loop validates it.
func TestBacklogIsCheckedBesideTheLoop(t *testing.T) {
	c, leader := ledgertest.Bootstrap(18, 1), &withholdingLeader{dropped: make(chan struct{}, 1)}
	n, clock, _ := startWatched(t, c, nil, func(cfg *node.Config) { cfg.WithOrders(leader.orders) })
	_, revocation := publishToRevoke(t, n, c, clock)
	leader.on.Store(true)
	if _, err := n.Hold(t.Context(), revocation); err != nil {
		t.Fatal(err)
	}
	<-leader.dropped
	clock.Advance(7 * time.Second)
	<-leader.dropped // the recheck has passed, and the node has submitted the revocation
}

// TestRevocationDoesNotWaitForTheLoop checks that a revocation reaches the leader's queue while the loop is busy.
func TestRevocationDoesNotWaitForTheLoop(t *testing.T) {
	c := ledgertest.Bootstrap(18, 1)
	leader := newPausedLeader()
	n, clock, _ := startWatched(t, c, nil, func(cfg *node.Config) { cfg.WithOrders(leader.orders) })
	_, revocation := publishToRevoke(t, n, c, clock)
	leader.arm()
	busy := make(chan struct{})
	n.Hang(busy)
	decided := make(chan error, 1)
	go func() {
		_, err := n.Submit(t.Context(), revocation)
		decided <- err
	}()
	<-leader.reached
	close(busy)
	close(leader.release)
	if err := <-decided; err != nil {
		t.Error(err)
	}
}
