package mirror

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

const (
	snapshotFile = "snapshot"
	positionFile = "position" // saved with every update, unlike the snapshot, which takes too long to compress
	saveInterval = time.Minute

	nodeTurn      = 3 * time.Second // with one node, which could otherwise withhold updates unnoticed
	updatePause   = 50 * time.Millisecond
	failurePause  = 500 * time.Millisecond
	updateTimeout = time.Minute // for the first snapshot; an update gets one turn, and twice as long after each timeout
)

// LightConfig configures a [Light]. Log is optional.
type LightConfig struct {
	Client *client.Client // needs a trust policy
	Dir    string         // holds the snapshot, and is created if it is missing
	MaxAge time.Duration  // the age beyond which Fresh fails
	// Admits reports whether the caller accepts a certificate. A refusal may rest on records that are outdated or that
	// a node has withheld, so it makes the Light ask again. Refused certificates never displace admitted ones from
	// memory.
	Admits func(*Certificate) bool
	Log    *slog.Logger
}

// A Light answers like a [Mirror] without reading the log. It keeps a status snapshot current, and fetches the verified
// records of a certificate and its device when it first meets them. It is safe for concurrent use.
//
// Its certificates have no Since, Reason, Cause or CA. An identity certificate has no Holder unless the device has an
// activation, because nothing else proves that the device was not transferred again.
type Light struct {
	cfg     LightConfig
	slots   *share.Slots
	lookups atomic.Uint64

	// held while the snapshot is updated or saved; it guards these and the tree of the position
	updating      sync.Mutex
	saved         time.Time
	updateTimeout time.Duration // for an update, so that a node cannot hold revocations back by sending one slowly

	mu      sync.Mutex
	known   *knowledge
	pending map[ledger.Hash]*lookup
	queue   []*lookup // those of pending that have not started
	queued  sync.Cond // signals that queue is not empty
	err     error
}

// knowledge is all that a Light has verified under one kind of trust policy. Light.mu guards it.
type knowledge struct {
	position position
	updated  atomic.Bool // a node has confirmed the snapshot since the start, so it is not older than position
	// These three are replaced, and never modified.
	snapshot *verify.Snapshot
	bulk     []bulkRevocationEntry // the quorum's
	names    map[ledger.OrgID]string

	admitted, refused recent
}

// A position is the newest tree that a Light has verified.
type position struct {
	Tree        tlog.Checkpoint
	PostQuantum bool
}

// OpenLight opens a Light without contacting a node. Lookups work only while Run is running.
func OpenLight(cfg LightConfig) (*Light, error) {
	if err := durable.RefuseRoot(cfg.Dir); err != nil {
		return nil, err
	}
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	k := newKnowledge(postQuantum(cfg.Client))
	l := &Light{
		cfg:           cfg,
		known:         k,
		pending:       map[ledger.Hash]*lookup{},
		updateTimeout: nodeTurn,
		slots:         share.NewSlots(lookupSlots, clientLookups).WithEviction(0, lookupTimeout),
	}
	l.queued.L = &l.mu
	var stored position
	data, err := os.ReadFile(filepath.Join(cfg.Dir, positionFile))
	if errors.Is(err, fs.ErrNotExist) {
		return l, os.MkdirAll(cfg.Dir, 0o700)
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &stored); err != nil {
		return nil, fmt.Errorf("reading the position in %s: %w; delete that directory if it is damaged", cfg.Dir, err)
	}
	if !cfg.Client.Trust().File().Covers(stored.Tree.Origin) {
		return l, nil // The directory is from another ledger, for example from before uniting.
	}
	if stored.PostQuantum || !k.position.PostQuantum {
		k.position.Tree = stored.Tree
	}
	k.snapshot, err = l.readSnapshot()
	if err != nil { // For example, the members or the kind of trust policy have changed.
		cfg.Log.Info("fetching a whole snapshot, because the saved one is not usable", "error", err)
	}
	return l, nil
}

// readSnapshot reads and verifies the saved snapshot.
func (l *Light) readSnapshot() (*verify.Snapshot, error) {
	data, err := os.ReadFile(filepath.Join(l.cfg.Dir, snapshotFile))
	if err != nil {
		return nil, err
	}
	return verify.ReadSnapshot(l.cfg.Client, bytes.NewReader(data))
}

func newKnowledge(postQuantum bool) *knowledge {
	return &knowledge{
		position: position{PostQuantum: postQuantum},
		admitted: recent{limit: admittedWeight},
		refused:  recent{limit: refusedWeight},
	}
}

// current returns the knowledge, and the state that its snapshot shows. The state's statuses are nil without a
// snapshot. current forgets everything when the trust policy becomes post-quantum.
func (l *Light) current() (*knowledge, *State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	kind := postQuantum(l.cfg.Client)
	if kind && !l.known.position.PostQuantum {
		l.known = newKnowledge(kind)
	}
	k := l.known
	k.position.PostQuantum = kind
	s := &State{statuses: k.snapshot, bulk: k.bulk, organisations: k.names}
	if k.snapshot != nil {
		s.Size = k.snapshot.Size
		s.Consortium, _, _ = strings.Cut(k.snapshot.Origin, "/")
	}
	return k, s
}

// Size returns the number of log entries that the snapshot covers.
func (l *Light) Size() uint64 {
	_, s := l.current()
	return s.Size
}

// AsOf returns the time at which a quorum attested the snapshot, or the zero time if no node has confirmed one since
// the start. A saved snapshot alone admits nobody, because the Light has forgotten all certificates.
func (l *Light) AsOf() time.Time {
	if k, s := l.current(); s.statuses != nil && k.updated.Load() {
		return s.statuses.AsOf
	}
	return time.Time{}
}

// Fresh is like [Mirror.Fresh].
func (l *Light) Fresh(now time.Time) error { return fresh(l.AsOf(), now, l.cfg.MaxAge) }

// Lookups returns the number of certificates that the Light has asked the nodes about.
func (l *Light) Lookups() uint64 { return l.lookups.Load() }

// Err returns why the last attempt to update the snapshot failed, or nil if it succeeded.
func (l *Light) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// Close saves the snapshot.
func (l *Light) Close() error { return l.save(0) }

// save writes the snapshot, unless it was written within an interval.
func (l *Light) save(interval time.Duration) error {
	l.updating.Lock()
	defer l.updating.Unlock()
	_, s := l.current()
	if s.statuses == nil || time.Since(l.saved) < interval {
		return nil
	}
	l.saved = time.Now()
	return durable.WriteFile(filepath.Join(l.cfg.Dir, snapshotFile), s.statuses.Encode(), 0o600)
}

// Run keeps the snapshot current and performs lookups, until ctx ends. It retries after every failure, and logs the
// first of a series.
func (l *Light) Run(ctx context.Context) {
	var lookups sync.WaitGroup
	defer lookups.Wait()
	lookups.Go(func() { l.runLookups(ctx) })
	for ; ctx.Err() == nil; l.cfg.Client.NextNode() {
		turn, cancel := context.WithTimeout(ctx, nodeTurn)
		for turn.Err() == nil {
			updateErr := l.update(ctx, 0)
			saveErr := l.save(saveInterval) // An earlier update may be unsaved, even if this one has failed.
			err := errors.Join(updateErr, saveErr)
			if ctx.Err() == nil {
				l.report(err)
			}
			sleep(turn, updatePause)
			if err != nil || l.cfg.Client.AwaitSize(turn, l.Size()+1, nodeTurn) != nil {
				sleep(turn, failurePause)
			}
		}
		cancel()
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

func (l *Light) report(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil && l.err == nil {
		l.cfg.Log.Warn("cannot follow the log; retrying", "error", err)
	} else if err == nil && l.err != nil {
		l.cfg.Log.Info("following the log again")
	}
	l.err = err
}

// update fetches the changes to the snapshot. If size is not 0, the snapshot must cover that many log entries, and
// update does nothing if it does so already.
func (l *Light) update(ctx context.Context, size uint64) error {
	l.updating.Lock()
	defer l.updating.Unlock()
	k, s := l.current()
	if size > 0 && size <= s.Size && k.updated.Load() {
		return nil
	}
	if s.statuses == nil {
		l.updateTimeout = updateTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, l.updateTimeout)
	defer cancel()
	bulk := s.bulk
	last := k.position.Tree
	next, err := l.cfg.Client.Snapshot(ctx, s.statuses, func(next *verify.Snapshot) (err error) {
		if least := max(size, last.Size); next.Size < least {
			return reason.New(reason.Stale, "the snapshot covers %d log entries, but the log has at least %d",
				next.Size, least)
		}
		bulk = s.bulk
		if last.Size > s.Size {
			if err := l.cfg.Client.Continues(ctx, last, next.Tree()); err != nil {
				return err
			}
		}
		hash := next.QuorumRevocations
		if hash != nil && (len(s.bulk) == 0 || *hash != *s.statuses.QuorumRevocations) {
			bulk, err = l.fetchBulkRevocations(ctx, &next.Epoch, s.bulk)
		}
		return err
	})
	if err != nil {
		if size == 0 && ctx.Err() != nil {
			l.updateTimeout = min(2*l.updateTimeout, updateTimeout)
		}
		return fmt.Errorf("updating the snapshot in %s: %w", l.cfg.Dir, err)
	}
	l.updateTimeout = nodeTurn
	k.position.Tree = next.Tree()
	if next.Tree() != last {
		l.mu.Lock()
		data, _ := json.Marshal(k.position) // It cannot fail.
		l.mu.Unlock()
		err = durable.WriteFile(filepath.Join(l.cfg.Dir, positionFile), data, 0o600)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	k.snapshot = next // A full disk must not hold a revocation back.
	k.bulk = bulk
	k.updated.Store(true)
	return err
}

// covers makes sure that the snapshot's tree extends a tree, and so has the statuses of that tree's entries.
func (l *Light) covers(ctx context.Context, tree tlog.Checkpoint) error {
	if k, s := l.current(); !k.updated.Load() || s.Size < tree.Size {
		if err := l.update(ctx, tree.Size); err != nil {
			return err
		}
	}
	_, s := l.current()
	if s.statuses == nil {
		return errors.New("the trust policy was replaced")
	}
	return l.cfg.Client.Continues(ctx, tree, s.statuses.Tree())
}

// fetchBulkRevocations returns the quorum's bulk revocations that an epoch commits to. known are the first of them.
func (l *Light) fetchBulkRevocations(
	ctx context.Context, epoch *verify.Epoch, known []bulkRevocationEntry,
) ([]bulkRevocationEntry, error) {
	indexes, err := l.cfg.Client.QuorumRevocations(ctx, *epoch.QuorumRevocations)
	if err != nil {
		return nil, err
	}
	sameHistory := client.WithTreeCheck(ctx, func(tree tlog.Checkpoint) error {
		if tree.Size < epoch.Size {
			return l.cfg.Client.Continues(ctx, tree, epoch.Tree())
		}
		return l.cfg.Client.Continues(ctx, epoch.Tree(), tree)
	})
	bulk := append([]bulkRevocationEntry{}, known...)
	for _, index := range indexes[min(len(known), len(indexes)):] {
		event, err := l.cfg.Client.Event(sameHistory, index)
		if err != nil {
			return nil, err
		}
		e, err := ledger.ParseEntry(event.Entry)
		if err != nil || e.Op == nil {
			return nil, fmt.Errorf("entry %d is not a bulk revocation", index)
		}
		bulk = append(bulk, bulkRevocationEntry{index, ledger.Effects{
			Authority:       ledger.ByQuorum,
			BulkRevocations: e.Op.Effects.BulkRevocations,
		}})
	}
	return bulk, nil
}
