package node_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/reason"
)

// forger is a leader that, once armed, corrupts the signatures of all transactions in its next block.
type forger struct {
	order.App
	key  ed25519.PrivateKey
	once atomic.Bool
	done chan struct{}
}

func (f *forger) Assemble(
	ctx context.Context, prev order.Ref, view uint64, txs order.Source,
) ([]byte, order.Ref, error) {
	raw, ref, err := f.App.Assemble(ctx, prev, view, txs)
	if err != nil || !f.once.CompareAndSwap(true, false) {
		return raw, ref, err
	}
	defer close(f.done)
	b, err := ledger.ParseBlock(raw)
	if err != nil {
		return nil, ref, err
	}
	for _, tx := range b.Txs {
		tx.Raw = slices.Clone(tx.Raw)
		tx.Raw[len(tx.Raw)-1] ^= 1 // corrupts the last signature
	}
	h := *b.Header
	h.Payload = ledger.PayloadHash(nil, b.Txs)
	signed := ledger.SignHeader(&h, f.key)
	return ledger.EncodeBlock(signed, nil, b.Txs), order.Ref{Height: h.Height, Hash: signed.Hash(), View: view}, nil
}

// TestForgedCopyInPool checks that a copy with a wrong signature does not keep the genuine transaction out of a block.
func TestForgedCopyInPool(t *testing.T) {
	c := ledgertest.Bootstrap(19, 1)
	n, clock := startSingle(t, c)
	right := c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))}, "acme-cells/line")
	tx, err := ledger.ParseSubmission(right, ledger.ForLedger)
	if err != nil {
		t.Fatal(err)
	}
	envelope := slices.Clone(tx.Raw)
	envelope[len(envelope)-1] ^= 1
	wrong := (&ledger.Submission{Envelope: envelope, Bodies: tx.Bodies}).Encode()
	if err := n.Propose(t.Context(), wrong); !errors.Is(err, order.ErrNothing) {
		t.Fatalf("proposing only the copy: %v", err)
	}
	if err := n.Propose(t.Context(), wrong, right); err != nil {
		t.Errorf("proposing the copy and the genuine transaction: %v", err)
	}
}

// TestForgedCopyInBlock checks that a copy of a revocation with a wrong signature has no effect when a leader puts it
// in a block. The member still holds the revocation, its submitter gets no refusal,
// and the next block applies it.
func TestForgedCopyInBlock(t *testing.T) {
	c := ledgertest.Bootstrap(18, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	clock := &ledgertest.Clock{}
	cfg := nodetest.Config(c, mem, clock)
	cfg.Tick = 10 * time.Millisecond
	f := &forger{key: cfg.BlockKey.(ed25519.PrivateKey), done: make(chan struct{})}
	cfg.WithOrders(func(a order.App) order.App { f.App = a; return f })
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	published, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.Device("OTHER-1", "other-cells.example", 0))}, "other-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	index := published.Verdicts[0].LogIndex
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.SPKI("device/OTHER-1")),
		LogIndex: &index, Reason: ledger.Superseded,
	}
	f.once.Store(true)
	var res ledger.Result
	answered := make(chan error, 1)
	go func() {
		var err error
		res, err = n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 2},
			[][]byte{ledgertest.Change(change)}, "other-cells/admin-1"))
		answered <- err
	}()
	<-f.done
	for { // until the forged block is final
		changed := n.Changed()
		head, err := n.Head(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if head.Height == 2 {
			break
		}
		<-changed
	}
	// The node publishes a block before it answers clients. If the clock moved in between, the node would take the
	// block for backdated, and ignore its refusals for that reason alone.
	if err := n.AwaitLoop(t.Context()); err != nil {
		t.Fatal(err)
	}
	clock.Advance(time.Minute)
	if err := <-answered; err != nil || res.Verdicts[0].Code != reason.Accepted {
		t.Errorf("%+v, %v", res, err)
	}
}
