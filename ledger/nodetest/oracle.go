package nodetest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Config returns the configuration of member ca-a's node on the given file system. The node ticks only once an hour, so
// timers do not affect a test.
func Config(c *ledgertest.Consortium, fs vfs.FS, clock *ledgertest.Clock) node.Config {
	log := slog.New(slog.DiscardHandler)
	network, err := peer.New(peer.Config{
		Members: c.Set,
		Self:    "ca-a",
		Key:     c.Key("ca-a/tls"),
		Now:     clock.Now,
		Log:     log,
	})
	if err != nil {
		panic(err)
	}
	return node.Config{FS: fs, Dir: "node", Engines: policies.NewEngines(),
		Genesis: c.Genesis, Member: "ca-a", LogKey: c.Key("ca-a/log"),
		CosigningKey: c.Key("ca-a/cosigning"), BlockKey: c.Key("ca-a/block"), Now: clock.Now,
		Log: log, Tick: time.Hour, Network: network, Storage: ordertest.StorageOn(fs)}
}

// Acked is a submission that a node acknowledged, with its result and the certificate of each operation.
type Acked struct {
	Raw    []byte
	Result ledger.Result
	DERs   [][]byte
}

// Submission is a step of a workload.
type Submission struct {
	Raw  []byte
	DERs [][]byte // per operation; nil for one that publishes nothing
}

// Oracle records a node's acknowledgements and checkpoints, and later verifies that they are still true.
type Oracle struct {
	C     *ledgertest.Consortium
	Acked []Acked
	Heads map[uint64]ledger.Hash // size -> root of every checkpoint seen
	Trust tlog.NoteVerifier      // default: the first member set's policy
}

func (o *Oracle) trust() tlog.NoteVerifier {
	if o.Trust != nil {
		return o.Trust
	}
	return o.C.Policy()
}

// See records a checkpoint. It returns an error if an earlier checkpoint of the same size had a different root.
func (o *Oracle) See(h ledger.Head) error {
	if o.Heads == nil {
		o.Heads = map[uint64]ledger.Hash{}
	}
	if root, ok := o.Heads[h.Size]; ok && root != h.Root {
		return fmt.Errorf("two checkpoints of size %d", h.Size)
	}
	o.Heads[h.Size] = h.Root
	return nil
}

// Clone returns a copy of the recorded acknowledgements and checkpoints.
func (o *Oracle) Clone() *Oracle {
	c := &Oracle{C: o.C, Acked: append([]Acked{}, o.Acked...), Heads: map[uint64]ledger.Hash{}}
	for k, v := range o.Heads {
		c.Heads[k] = v
	}
	return c
}

// Check verifies a reader against the oracle's records. Every acknowledged result must be unchanged, and every
// published certificate must have a valid receipt and status proof. Every recorded checkpoint must be a prefix of the
// log.
func (o *Oracle) Check(ctx context.Context, r record.Reader) error {
	head, err := r.Head(ctx)
	if err != nil {
		return err
	}
	if _, err := o.trust().Verify(head.Note); err != nil {
		return fmt.Errorf("the head: %w", err)
	}
	for size, root := range o.Heads {
		got, err := tlog.TreeRoot(tiles{ctx, r}, size)
		if err != nil {
			return fmt.Errorf("the root at size %d, seen before: %w", size, err)
		}
		if got != root {
			return fmt.Errorf("size %d has a different root than before", size)
		}
	}
	for _, a := range o.Acked {
		if err := o.acked(ctx, r, a); err != nil {
			return fmt.Errorf("transaction %x: %w", a.Result.ID, err)
		}
	}
	return nil
}

func (o *Oracle) acked(ctx context.Context, r record.Reader, a Acked) error {
	got, err := r.Result(ctx, a.Result.ID)
	if err != nil {
		return err
	}
	if got.LogIndex != a.Result.LogIndex || got.Height != a.Result.Height ||
		len(got.Verdicts) != len(a.Result.Verdicts) {
		return fmt.Errorf("recorded as %+v, acknowledged as %+v", got, a.Result)
	}
	for i, v := range a.Result.Verdicts {
		if got.Verdicts[i].Code != v.Code {
			return fmt.Errorf("operation %d recorded as %s, acknowledged as %s", i, got.Verdicts[i].Code, v.Code)
		}
		if v.Code != reason.Accepted || a.DERs == nil || a.DERs[i] == nil {
			continue
		}
		receipt, err := r.Receipt(ctx, v.LogIndex)
		if err != nil {
			return err
		}
		if _, err := verify.Receipt(o.trust(), receipt, a.DERs[i]); err != nil {
			return fmt.Errorf("receipt of log index %d: %w", v.LogIndex, err)
		}
		s, err := r.Status(ctx, v.LogIndex)
		if err != nil {
			return err
		}
		proved, err := verify.Status(o.trust(), s.Proof, v.LogIndex)
		if err != nil {
			return fmt.Errorf("status of log index %d: %w", v.LogIndex, err)
		}
		if proved.Status != s.Status {
			return fmt.Errorf("status of log index %d: reported %s, proved %s", v.LogIndex, s.Status, proved.Status)
		}
	}
	return nil
}

type tiles struct {
	ctx context.Context
	r   record.Reader
}

func (t tiles) ReadTile(tile tlog.Tile) ([]byte, error) { return t.r.Tile(t.ctx, tile) }

// Ledger is a node, or a client of one.
type Ledger interface {
	record.Reader
	ledger.Submitter
}

// Run submits a workload, and calls note for each acknowledgement. It skips rejected submissions, and stops at any
// other error.
func Run(ctx context.Context, n Ledger, work []Submission, note func(Acked, ledger.Head)) error {
	for i, w := range work {
		res, err := n.Submit(ctx, w.Raw)
		if _, refused := errors.AsType[*reason.Error](err); refused {
			continue
		}
		if err != nil {
			return fmt.Errorf("submission %d: %w", i, err)
		}
		head, err := n.Head(ctx)
		if err != nil {
			return err
		}
		note(Acked{w.Raw, res, w.DERs}, head)
	}
	return nil
}
