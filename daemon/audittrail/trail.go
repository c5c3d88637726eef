// Package audittrail keeps the audit trail of an operator's service: who did what, to what, and with which result.
//
// A [Trail] writes records to SQL, in the transaction of their action, and to the log. The records of one process form
// a hash chain. A chain is never continued by another process, so it depends on nothing in the state directory. The
// records of the steps of one change share an id.
//
// A [Keeper] anchors the chains' heads on the ledger. All instances of a service share one value there, and each
// anchors all chains. A database that lacks the newest anchor's records has been restored; see restore.go. [Verify]
// checks an export against the history of that value, and does not trust the service.
//
// After a restore, programs/operator/audit.go stops every component that needs the database. After uniting with another
// ledger, the first anchor there has the hash of a file with the old anchors.
//
// docs/guides/operator/audit.md says what this protects against.
package audittrail

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/reason"
)

const sqlTimeout = 15 * time.Second

// Config configures a Trail.
type Config struct {
	DB      *store.DB        // from servicedb.Open; other instances may share it
	Secrets *secrets.Store   // has the key that authenticates the chains
	Logger  *slog.Logger     // receives every record; may be nil
	Now     func() time.Time // the default is time.Now
}

// A Trail is one process's access to the audit trail. It is safe for concurrent use. A nil Trail records nothing.
type Trail struct {
	cfg                   Config
	key                   []byte
	insert, begin, extend *sql.Stmt
	writes                *store.Batcher[[]Event, struct{}]

	appending sync.Mutex             // held from a transaction's first record to its commit
	head      atomic.Pointer[Record] // see newest; changed only under appending
}

// New returns a Trail. It needs only the database.
func New(ctx context.Context, cfg Config) (*Trail, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	t := &Trail{cfg: cfg}
	t.writes = store.NewBatcher(t.writeBatch)
	if err := t.open(ctx); err != nil {
		return nil, fmt.Errorf("opening the audit trail: %w", err)
	}
	return t, nil
}

// open loads the key of the chains and prepares the statements.
func (t *Trail) open(ctx context.Context) (err error) {
	t.key, err = t.cfg.Secrets.Key(ctx, "audit-chains")
	if err != nil {
		return err
	}
	t.insert, err = t.cfg.DB.PrepareContext(ctx,
		`INSERT INTO audit_records (chain, sequence, time, actor, action, target, result,
		detail, previous, hash, change) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)`)
	if err != nil {
		return err
	}
	t.begin, err = t.cfg.DB.PrepareContext(ctx,
		`INSERT INTO audit_chains (id, size, hash, time, mac) VALUES ($1, $2, $3, $4, $5)`)
	if err != nil {
		return err
	}
	t.extend, err = t.cfg.DB.PrepareContext(ctx, `UPDATE audit_chains SET size = $2, hash = $3, time = $4, mac = $5
		WHERE id = $1 AND hash = $6`)
	return err
}

// Record adds an event to a transaction of store.Transact. The event is recorded if and only if the transaction
// commits, and the transaction fails if the event cannot be stored.
func (t *Trail) Record(tx *store.Tx, e Event) {
	if t == nil {
		return
	}
	p, ok := tx.Committer.(*pending)
	if !ok {
		p = &pending{trail: t}
		tx.Committer = p
	}
	p.events = append(p.events, e.complete(tx.Context()))
}

// Write records one or more events that have no transaction of their own, and returns once they are durable. Concurrent
// calls share a commit. Cancelling ctx does not stop it. The caller must not be in a transaction.
func (t *Trail) Write(ctx context.Context, events ...Event) error {
	if t == nil {
		return nil
	}
	completed := make([]Event, len(events))
	for i, e := range events {
		completed[i] = e.complete(ctx)
	}
	if _, err := t.writes.Do(context.WithoutCancel(ctx), completed); err != nil {
		return fmt.Errorf("writing the audit trail: %w", err)
	}
	return nil
}

func (t *Trail) writeBatch(ctx context.Context, calls [][]Event) ([]struct{}, error) {
	ctx, cancel := context.WithTimeout(ctx, sqlTimeout)
	defer cancel()
	return make([]struct{}, len(calls)), store.Transact(ctx, t.cfg.DB, func(tx *store.Tx) error {
		tx.Committer = &pending{t, slices.Concat(calls...)}
		return nil
	})
}

// pending has the events of a transaction. They are stored last, so that a transaction that holds the chain waits for
// no other lock.
type pending struct {
	trail  *Trail
	events []Event
}

// Commit implements store.Committer.
func (p *pending) Commit(tx *store.Tx) error {
	records, err := p.trail.commit(tx, p.events)
	if err != nil {
		return err
	}
	for _, r := range records {
		p.trail.cfg.Logger.LogAttrs(tx.Context(), slog.LevelInfo, "audit", slog.String("actor", r.Actor),
			slog.String("action", r.Action), slog.String("target", r.Target), slog.String("result", r.Result),
			slog.String("detail", r.Detail), slog.String("chain", r.Chain), slog.Int64("sequence", r.Sequence),
			slog.String("change", r.Change), slog.String("hash", r.Hash.String()))
	}
	return nil
}

// newest returns the newest committed record of this process's chain, or the zero record.
func (t *Trail) newest() Record { return *cmp.Or(t.head.Load(), &Record{}) }

// abandon makes the next record begin a new chain.
func (t *Trail) abandon() {
	t.appending.Lock()
	defer t.appending.Unlock()
	t.head.Store(nil)
}

// commit appends events to this process's chain, and commits the transaction. The chain continues from the head in
// memory, so a change to the database never becomes part of it.
func (t *Trail) commit(tx *store.Tx, events []Event) ([]Record, error) {
	t.appending.Lock()
	defer t.appending.Unlock()
	ctx := tx.StatementContext()
	old := t.newest()
	records := link(old, events, time.UnixMilli(t.cfg.Now().UnixMilli()))
	head := records[len(records)-1]
	move := t.begin
	args := []any{head.Chain, head.Sequence, head.Hash[:], head.Time.UnixMilli(), t.mac(head.head())}
	if old.Sequence > 0 {
		move = t.extend
		args = append(args, old.Hash[:])
	}
	moved, err := store.Changed(tx.StmtContext(ctx, move).ExecContext(ctx, args...))
	if err != nil {
		return nil, err
	}
	if !moved {
		return nil, reason.New(reason.DatabaseRestored, "it has lost records of the audit trail")
	}
	insert := tx.StmtContext(ctx, t.insert)
	for _, r := range records {
		_, err := insert.ExecContext(ctx, r.Chain, r.Sequence, r.Time.UnixMilli(), r.Actor, r.Action, r.Target,
			r.Result, r.Detail, r.Previous[:], r.Hash[:], r.Change)
		if err != nil {
			return nil, err
		}
	}
	if err := tx.Commit(); err != nil {
		t.head.Store(nil) // The commit may have happened, so the next record begins a new chain.
		return nil, err
	}
	t.head.Store(&head)
	return records, nil
}

// mac authenticates the head of a chain.
func (t *Trail) mac(h Head) []byte {
	mac := hmac.New(sha256.New, t.key)
	fmt.Fprintf(mac, "%q %d %s %d", h.Chain, h.Size, h.Hash, h.Time)
	return mac.Sum(nil)
}

// link returns the records that follow head. After the zero head, they begin a new chain.
func link(head Record, events []Event, now time.Time) []Record {
	if head.Sequence == 0 {
		head.Chain = rand.Text()[:16]
	}
	records := make([]Record, len(events))
	for i, e := range events {
		head = Record{Chain: head.Chain, Sequence: head.Sequence + 1, Time: now, Event: e, Previous: head.Hash}
		head.Hash = head.sum()
		records[i] = head
	}
	return records
}
