// Package mirror keeps a verified local copy of what a program needs from the ledger.
//
// A [Mirror] follows the log from its first entry, proves every entry against a checkpoint that a quorum cosigned, and
// stores one small record for each certificate. Lookups never call a node. The mirror survives restarts, only ever
// moves forward, and is reported as stale once it is older than a configured age. Its memory use does not grow with the
// number of certificates, and it forgets those that expired more than [Retention] ago.
//
// Other packages can keep their own records in the same database with a [Hook], so that a program reads the log once.
//
// A [Light] gives the same answers from a status snapshot, and asks the nodes about each certificate that is new to it.
//
// A mirror applies a bulk revocation when a certificate is looked up, so one log entry never rewrites many records. It
// can be limited to some CAs, or to those of one organisation. [Mirror.Export] and [Import] copy it to a new instance
// of a service, which then need not read the whole log.
package mirror

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// ErrClosed reports the use of a mirror after Close.
var ErrClosed = errors.New("the mirror is closed")

// Config configures a Mirror.
type Config struct {
	// Client reaches the ledger. It needs a trust policy.
	Client *client.Client
	// Dir holds the database and is created if it is missing. Only one process can use it at a time.
	Dir string
	// MaxAge is the age beyond which Fresh fails. It must be positive.
	MaxAge time.Duration
	// CAs, unless it is empty, limits the mirror to the certificates that these CAs issued, under any CA certificate
	// with the same name and key. Such a mirror keeps no devices. It shows each certificate's own status, as a CRL
	// does, so it is not suitable for admitting devices.
	CAs []*x509.Certificate
	// Owner, unless it is zero, limits the mirror in the same way to the certificates of all CAs of one organisation,
	// including those that it registers later. Do not set both CAs and Owner.
	Owner ledger.OrgID
	// Hooks are optional.
	Hooks []Hook
	// Rebuild says what Open does with a directory that was built for other CAs or hooks, and so lacks records. If it
	// is set, Open empties the directory. Otherwise Open fails.
	Rebuild bool
	// Turn, Pause and Log are optional, and are described at [follow.Config].
	Turn, Pause time.Duration
	Log         *slog.Logger
}

// A Hook keeps another package's records in the mirror. They change in the same transaction as the mirror itself.
type Hook struct {
	// Name identifies the hook's records. It must be unique within a mirror.
	Name string
	// Settings describes any configuration that decides which records the hook keeps; see Config.Rebuild.
	Settings string
	// Apply is called for every verified log entry, in order, after the mirror has applied it. After an error or a
	// crash, the transaction is discarded and Apply sees its entries again. It must therefore keep all its state in tx.
	Apply func(tx *Tx, e *Entry) error
}

// A Mirror is a verified local copy of the ledger's certificates. It is safe for concurrent use.
type Mirror struct {
	cfg      Config
	issuers  []issuer
	db       *pebble.DB
	follower *follow.Follower
	at       progress  // as stored; only the sink uses it
	pruned   time.Time // when expired records were last deleted; only the sink uses it

	mu        sync.RWMutex
	state     *State // nil after Close
	asOf      time.Time
	classical bool // state was verified under a classical trust policy
	changed   chan struct{}
	users     sync.WaitGroup // calls of Read in progress
}

// Open opens a mirror without contacting a node. It then answers from what the directory holds.
func Open(cfg Config) (*Mirror, error) {
	if cfg.MaxAge <= 0 {
		return nil, errors.New("the mirror needs a positive maximum age")
	}
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	m := &Mirror{cfg: cfg, changed: make(chan struct{})}
	var err error
	if m.issuers, err = newIssuers(cfg.CAs); err != nil {
		return nil, err
	}
	m.db, err = openDatabase(cfg.Dir, cfg.Log)
	switch {
	case durable.Unreadable(err):
		return nil, fmt.Errorf("opening the mirror in %s: %w", cfg.Dir, err)
	case err != nil:
		return nil, fmt.Errorf("opening the mirror in %s: %w; stop any other process that uses that directory, or delete it if it is damaged, so that the log is read again", cfg.Dir, err)
	}
	if err := m.load(); err != nil {
		return nil, errors.Join(fmt.Errorf("opening the mirror in %s: %w", cfg.Dir, err), m.db.Close())
	}
	m.state = newState(m.db.NewSnapshot(), &m.at, nil)
	m.asOf = m.at.asOf()
	m.classical = !m.at.PostQuantum
	m.follower = follow.New(follow.Config{
		Client:      cfg.Client,
		Sink:        sink{m},
		Turn:        cfg.Turn,
		Pause:       cfg.Pause,
		Log:         cfg.Log,
		Reset:       "delete " + cfg.Dir,
		EntriesOnly: true,
	})
	return m, nil
}

// load reads the stored progress, and checks that the database has the contents that the configuration asks for.
func (m *Mirror) load() error {
	var parts []string
	for _, h := range m.cfg.Hooks {
		parts = append(parts, strings.TrimSpace(h.Name+" "+h.Settings))
	}
	for _, i := range m.issuers {
		parts = append(parts, fmt.Sprintf("CA %x", i.identity()))
	}
	if m.cfg.Owner != (ledger.OrgID{}) {
		parts = append(parts, "CAs of "+m.cfg.Owner.String())
	}
	slices.Sort(parts)
	contents := strings.Join(parts, "; ")
	kind := postQuantum(m.cfg.Client)
	var stored progress
	found, err := load(m.db, []byte{keyProgress}, &stored)
	switch {
	case err != nil:
		return err
	case stored.Origin != "" && !m.cfg.Client.Trust().File().Covers(stored.Origin):
		// After uniting, the old ledger's view would admit the devices that the new ledger has revoked.
		m.cfg.Log.Warn("rebuilding the mirror, because the trust policy is for another ledger", "from", stored.Origin)
		if err := m.db.DeleteRange([]byte{0}, []byte{0xff}, pebble.Sync); err != nil {
			return err
		}
	case found && stored.Contents == contents && (stored.PostQuantum || !kind):
		m.at = stored
		m.at.PostQuantum = kind
		return nil
	case found && stored.Contents != contents && !m.cfg.Rebuild:
		return fmt.Errorf("it was built for %q, not for %q; name another directory", stored.Contents, contents)
	case found:
		m.cfg.Log.Info("rebuilding the mirror, because its configuration has changed", "from", stored.Contents,
			"to", contents,
			"post_quantum", kind)
		if err := m.db.DeleteRange([]byte{0}, []byte{0xff}, pebble.Sync); err != nil {
			return err
		}
	}
	m.at = progress{Contents: contents, PostQuantum: kind}
	return nil
}

// postQuantum reports whether a client's trust policy is post-quantum. Entries that it verified before that are not to
// be trusted.
func postQuantum(c *client.Client) bool { return c.Trust().File().PostQuantum() }

// Close waits for the calls of Read that are in progress, and closes the database.
func (m *Mirror) Close() error {
	m.mu.Lock()
	state := m.state
	m.state = nil
	m.mu.Unlock()
	if state == nil {
		return nil
	}
	m.users.Wait()
	state.release()
	return m.db.Close()
}

// AsOf returns the time at which a quorum attested that the log had no entries beyond the mirror. It is zero until the
// mirror has reached the end of the log for the first time, and it never goes back. A switch to a post-quantum trust
// policy and a [ledger.ClockReset] are the exceptions, because the mirror then starts again.
func (m *Mirror) AsOf() time.Time {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.classical && postQuantum(m.cfg.Client) {
		return time.Time{}
	}
	return m.asOf
}

// Size returns the number of log entries that the mirror covers.
func (m *Mirror) Size() (size uint64) {
	_ = m.Read(func(s *State) error { // It fails only after Close.
		size = s.Size
		return nil
	})
	return size
}

// Err returns why the last attempt to follow the log failed, or nil if it succeeded.
func (m *Mirror) Err() error { return m.follower.State().Err }

// Fresh returns an error with the code reason.Stale if the mirror is older than MaxAge, or reason.FromTheFuture if the
// clock is behind it. A caller must not admit anybody on a mirror that is not fresh. Call Fresh before Read.
func (m *Mirror) Fresh(now time.Time) error { return fresh(m.AsOf(), now, m.cfg.MaxAge) }

func fresh(asOf, now time.Time, maxAge time.Duration) error {
	if asOf.IsZero() {
		return reason.New(reason.Stale, "the view has not reached the end of the log yet")
	}
	return (&verify.Epoch{AsOf: asOf}).Fresh(now, maxAge)
}

// Changed returns a channel that is closed when the mirror next applies log entries. To miss no change, call Changed
// before Read. The channel does not report that time has passed, so a subscriber also needs a timer.
func (m *Mirror) Changed() <-chan struct{} {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.changed
}

// Read calls f with the newest state, which is valid until f returns. A slow f does not delay updates.
func (m *Mirror) Read(f func(*State) error) error {
	m.mu.RLock()
	s := m.state
	if s == nil {
		m.mu.RUnlock()
		return ErrClosed
	}
	m.users.Add(1)
	s.users.Add(1)
	m.mu.RUnlock()
	defer m.users.Done()
	defer s.release()
	return f(s)
}

// Lookup is Fresh followed by State.Lookup.
func (m *Mirror) Lookup(hash ledger.Hash, now time.Time) (c *Certificate, err error) {
	if err := m.Fresh(now); err != nil {
		return nil, err
	}
	err = m.Read(func(s *State) error {
		c, err = s.Lookup(hash)
		return err
	})
	return c, err
}

// Once calls f, unless a call with the same name has succeeded since the mirror was last empty. A person empties the
// mirror after the channel has lost entries, so this is the place to correct what was derived from them.
func (m *Mirror) Once(name string, f func() error) error {
	return m.Read(func(*State) error {
		key := append([]byte{keyOnce}, name...)
		done, err := get(m.db, key)
		if err != nil {
			return err
		}
		if done != nil {
			return nil
		}
		if err := f(); err != nil {
			return err
		}
		return m.db.Set(key, nil, pebble.Sync)
	})
}

// errClockReset makes the follower start again, after the mirror has emptied itself.
var errClockReset = errors.New("the ledger has reset its clock, so the mirror reads the log again")

// Sync reads the log to its end once.
func (m *Mirror) Sync(ctx context.Context) error {
	err := m.follower.Sync(ctx)
	if errors.Is(err, errClockReset) {
		return m.follower.Sync(ctx)
	}
	return err
}

// Await returns as soon as the mirror covers size log entries; see [follow.Follower.Await].
func (m *Mirror) Await(ctx context.Context, size uint64) error { return m.follower.Await(ctx, size) }

// Run keeps the mirror current until ctx ends. It retries after every failure, and logs the first of a series.
func (m *Mirror) Run(ctx context.Context) { m.follower.Run(ctx) }

// sink is a Mirror as a [follow.Sink]. Its methods run inside Read, which keeps the database open.
type sink struct{ m *Mirror }

// Position reads the position from the database, because a write that failed may have taken effect.
func (s sink) Position(context.Context) (tlog.Checkpoint, error) {
	err := s.m.Read(func(*State) error {
		if err := s.m.load(); err != nil {
			return err
		}
		s.m.show()
		return nil
	})
	if err != nil {
		return tlog.Checkpoint{}, err
	}
	return tlog.Checkpoint{Origin: s.m.at.Origin, Size: s.m.at.Size, Root: s.m.at.Root}, nil
}

func (s sink) Apply(ctx context.Context, b *follow.Batch) error {
	return s.m.Read(func(*State) error { return s.m.store(ctx, b) })
}

// minSpace is the free space in bytes without which a mirror stops writing. Pebble panics if a write fails, and the
// daemon could then not even serve what it has.
const minSpace = 4 << 20

// store applies whole blocks in one transaction, which is durable before any reader sees it.
func (m *Mirror) store(ctx context.Context, b *follow.Batch) error {
	if m.at.PostQuantum != postQuantum(m.cfg.Client) {
		return errors.New("the kind of trust policy has changed") // The follower then calls Position.
	}
	if m.misdated(b) {
		m.pruned = time.Time{}
		if err := m.db.DeleteRange([]byte{0}, []byte{0xff}, pebble.Sync); err != nil {
			return fmt.Errorf("emptying the mirror after a clock reset: %w", err)
		}
		return errClockReset
	}
	next := m.at
	next.Origin = b.End.Origin
	next.Size = b.End.Size
	next.Root = b.End.Root
	if b.Latest {
		next.AsOf = max(next.AsOf, b.AsOf.Unix()) // A node that is behind must not turn the time back.
	}
	if len(b.Events) == 0 && next.AsOf == m.at.AsOf {
		return nil
	}
	disk, err := vfs.Default.GetDiskUsage(m.cfg.Dir)
	if err == nil && disk.TotalBytes > 0 && disk.AvailBytes < minSpace {
		return fmt.Errorf("writing the mirror: %w", syscall.ENOSPC)
	}
	stored, err := m.db.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return err
	}
	defer stored.Close()
	tx := &Tx{
		ctx:     ctx,
		mirror:  m,
		batch:   m.db.NewIndexedBatch(),
		at:      &next,
		stored:  stored,
		written: map[ledger.Hash]bool{},
	}
	defer tx.batch.Close()
	if err := m.prune(tx.batch, b.AsOf); err != nil {
		return fmt.Errorf("deleting expired certificates: %w", err)
	}
	for _, event := range b.Events {
		if err := tx.apply(event.LogIndex, event.Entry); err != nil {
			return fmt.Errorf("applying log entry %d: %w", event.LogIndex, err)
		}
	}
	if err := tx.put([]byte{keyProgress}, next); err != nil {
		return fmt.Errorf("writing the mirror: %w", err)
	}
	if err := tx.batch.Commit(pebble.Sync); err != nil {
		return fmt.Errorf("writing the mirror: %w", err)
	}
	m.at = next
	m.show()
	return nil
}

// misdated reports whether a batch shows that the ledger has taken its time back since the mirror last read it. The
// mirror must then start again, because it has dropped the certificates that seemed to have expired. Only a recovery
// plan or a clock reset skips so many logs, so a member cannot cause this with a backdated cosignature.
func (m *Mirror) misdated(b *follow.Batch) bool {
	return m.at.asOf().Sub(b.AsOf) > verify.MaxFuture &&
		b.End.Log() >= tlog.Checkpoint{Origin: m.at.Origin}.Log()+ledger.ContinuationGap
}

// show makes the stored state visible to readers.
func (m *Mirror) show() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asOf = m.at.asOf()
	m.classical = !m.at.PostQuantum
	if old := m.state; old != nil && old.Size != m.at.Size {
		m.state = newState(m.db.NewSnapshot(), &m.at, old)
		old.release()
		close(m.changed)
		m.changed = make(chan struct{})
	}
}
