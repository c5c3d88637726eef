package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// replicaName stands for the member's name in a replica's log, metrics, console and responder certificate.
const replicaName = "replica"

// resultWait is how long a replica waits for a transaction that another node has reported as final.
const resultWait = 10 * time.Second

// A replica connects a node without member keys to the nodes that it follows. It implements [ledger.Submitter]
// and api.Settler.
type replica struct {
	*node.Replica // set before the replica serves clients
	policy        *trustpolicy.Keeper
	forwards      int // see ReplicaConfig
	data          string
	log           *slog.Logger

	follower   atomic.Pointer[follow.Follower]
	forwarding sync.Map // the hashes of the requests that are being forwarded
}

// openReplica creates the data directory if it is missing. Unlike a member, a replica has nothing to remember.
func (c *Config) openReplica(log *slog.Logger) (*replica, error) {
	policy, err := c.openPolicy(log)
	if err != nil {
		return nil, err
	}
	if entries, _ := os.ReadDir(c.Data); len(entries) == 0 {
		if err := bootstrap.InitData(c.Data, c.Data+".bootstrapping", c.GenesisBlock, false); err != nil {
			return nil, fmt.Errorf("data: %w", err)
		}
	}
	return &replica{policy: policy, forwards: c.Replica.Forwards, data: c.Data, log: log}, nil
}

// openPolicy opens a replica's trust policy, whose renewed copy lies next to the data directory.
func (c *Config) openPolicy(log *slog.Logger) (*trustpolicy.Keeper, error) {
	file, copy := c.PolicyFiles()
	return trustpolicy.Open(trustpolicy.Config{
		File:      file,
		Copy:      copy,
		Client:    client.Config{Nodes: c.Replica.Nodes, Now: time.Now},
		Outbound:  c.Replica.Outbound,
		Log:       log,
		Classical: true,
	})
}

// follow implements node.ReplicaConfig.Follow.
func (r *replica) follow(ctx context.Context, to *node.Copy) {
	f := follow.New(follow.Config{
		Client:      r.policy.Client(),
		Sink:        copySink{to},
		EntriesOnly: true,
		Log:         r.log,
		Reset:       "delete " + r.data,
	})
	r.follower.Store(f)
	f.Run(ctx)
}

// copySink is the [follow.Sink] of a replica.
type copySink struct{ to *node.Copy }

func (s copySink) Position(context.Context) (tlog.Checkpoint, error) { return s.to.Position(), nil }

func (s copySink) Apply(_ context.Context, b *follow.Batch) error {
	entries := make([][]byte, len(b.Events))
	for i := range b.Events {
		entries[i] = b.Events[i].Entry
	}
	return s.to.Append(entries, b.Note)
}

// addHealth completes the node's health report. Anybody may read it, so only the log has the follower's errors.
func (r *replica) addHealth(h *wire.Health) {
	h.Member = replicaName
	h.Replica = &wire.ReplicaHealth{Forwards: r.forwards}
	if r.policy.Expired() {
		h.OK = false
		h.Error = trustpolicy.ErrExpired.Error()
		return
	}
	f := r.follower.Load()
	if f == nil {
		return
	}
	err := f.State().Err
	h.Replica.Following = err == nil
	if errors.Is(err, follow.ErrAbandoned) {
		h.OK = false
		h.Error = follow.ErrAbandoned.Error() + "; the log says how to reset this replica"
	} else if err != nil && !h.OK {
		h.Error += "; the log says why it cannot follow its nodes"
	}
}

// abandoned reports whether the replica serves a log that the members have given up.
func (r *replica) abandoned() bool {
	f := r.follower.Load()
	return f != nil && errors.Is(f.State().Err, follow.ErrAbandoned)
}

// Submit forwards a transaction, and returns once the replica's own log has it. The client can then fetch its receipts
// here, and a node cannot claim a commit that did not happen.
func (r *replica) Submit(ctx context.Context, submission []byte) (res ledger.Result, err error) {
	tx, err := ledger.ParseSubmission(submission, ledger.ForLedger)
	if err != nil {
		return res, err
	}
	if res, err = r.Result(ctx, tx.ID); !errors.Is(err, ledger.ErrNotFound) {
		return res, err
	}
	err = r.forward(ctx, submission, func() error {
		res, err = r.policy.Client().Forward(ctx, submission, func(reported *ledger.Result) error {
			return r.confirm(ctx, tx.ID, reported)
		})
		return err
	})
	return res, err
}

// confirm replaces a reported result with the one on the log. It keeps the details of refused calls, which the log
// lacks.
func (r *replica) confirm(ctx context.Context, id ledger.Hash, reported *ledger.Result) error {
	soon, cancel := context.WithTimeout(ctx, resultWait)
	defer cancel()
	_ = r.Reached(soon, reported.LogIndex+1) // Result fails if this has.
	logged, err := r.Result(ctx, id)
	if err != nil {
		return reason.New(reason.Busy,
			"a node reported the transaction as final, but this replica's log does not have it yet")
	}
	for i, v := range reported.Verdicts[:min(len(reported.Verdicts), len(logged.Verdicts))] {
		if own := &logged.Verdicts[i]; !own.Code.OK() && own.Code == v.Code {
			own.Call = cmp.Or(own.Call, v.Call)
		}
	}
	*reported = logged
	return nil
}

// forward calls send, unless the same bytes are already being forwarded. A request that returns through a circle of
// replicas therefore ends here, and the replica that sent it tries its next node.
func (r *replica) forward(ctx context.Context, request []byte, send func() error) error {
	id := ledger.Sum(request)
	if _, again := r.forwarding.LoadOrStore(id, true); again {
		return reason.New(reason.Busy, "this replica is already forwarding the same request")
	}
	defer r.forwarding.Delete(id)
	err := send()
	switch code, coded := reason.CodeOf(err); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case !coded || code == reason.AnswerNotTrusted || code == reason.UnknownChannel:
		return reason.New(reason.Busy, "this replica cannot reach a member") // The error may name a private address.
	}
	return err
}

// Settled returns at once, because a replica cosigns nothing. Its answers have no signature, so they count for no
// quorum.
func (r *replica) Settled(context.Context) error { return nil }
