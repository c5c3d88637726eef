package imported

import (
	"context"
	"fmt"
	"math/big"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
)

const (
	queryTimeout = 3 * time.Second // for each query of a Tracker
	failurePause = 5 * time.Second // during which a failed database or key is left alone, because anyone can ask
)

// A Tracker is a crl.Source that adds an issuer's imported revocations to those on the ledger. It is safe for
// concurrent use.
type Tracker struct {
	store  *Store
	issuer string
	ledger crl.Source

	mu       sync.Mutex
	revision int64
	accepted int64         // identifies the last accepted restore
	imported *crl.Imported // nil if the issuer has no imported revocation and no CRL number
	read     time.Time     // when the database last confirmed imported; zero before the first time
	failed   time.Time
	err      error // of the last attempt
}

// NewTracker returns a Tracker for the issuer with an IssuerKey.
func (s *Store) NewTracker(issuer string, ledger crl.Source) *Tracker {
	return &Tracker{store: s, issuer: issuer, ledger: ledger}
}

// State implements crl.Source. While the database fails, an issuer's CRLs keep the date at which it last answered,
// unless the issuer had no imports then. A CRL therefore never lacks a revocation that is older than its date.
func (t *Tracker) State() (*crl.State, error) {
	state, err := t.ledger.State()
	if state == nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refresh()
	if t.read.IsZero() {
		return nil, t.err
	}
	merged := *state
	merged.Imported = t.imported
	if t.imported != nil && t.err != nil && t.read.Before(state.AsOf) {
		merged.AsOf = t.read
	}
	return &merged, err
}

// Refresh reads the database, so that State has a result even if the database fails later.
func (t *Tracker) Refresh() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refresh()
	return t.err
}

func (t *Tracker) refresh() {
	now := t.store.cfg.Now()
	if t.err != nil && now.Sub(t.failed).Abs() < failurePause {
		return
	}
	if err := t.load(); err != nil {
		t.err = fmt.Errorf("reading the imported revocations: %w", err)
		t.failed = t.store.cfg.Now()
		return
	}
	t.err = nil
	t.read = now
}

// load reads the issuer's revocations if any issuer's have changed. It reads the revision first, so that the
// revocations are at least as new. It also reads them after a restore, because the database then counts the same
// revisions again for other changes.
func (t *Tracker) load() error {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	var revision, accepted int64
	var last string
	err := t.store.reads.QueryRowContext(ctx, `SELECT revision, (SELECT accepted FROM audit_state),
		COALESCE((SELECT number FROM imported_crls WHERE issuer = $1), '') FROM imported_revision`,
		t.issuer).Scan(&revision, &accepted, &last)
	if err != nil {
		return err
	}
	if revision == t.revision && accepted == t.accepted {
		return nil
	}
	entries, err := t.entries()
	if err != nil {
		return err
	}
	t.revision = revision
	t.accepted = accepted
	t.imported = nil
	if len(entries) > 0 || last != "" {
		number := big.NewInt(revision)
		if before, ok := parseHex(last); ok {
			number.Add(number, before)
		}
		t.imported = &crl.Imported{Entries: entries, Number: number}
	}
	return nil
}

func (t *Tracker) entries() (entries []crl.Entry, _ error) {
	for after := ""; ; {
		ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
		rows, err := t.store.revocations(ctx, t.issuer, after, pageRows)
		cancel()
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			r := row.export()
			e := crl.Entry{Since: r.Time, Reason: r.Reason, InvalidSince: r.InvalidSince}
			if row.notAfter != 0 {
				e.NotAfter = time.UnixMilli(row.notAfter)
			}
			var ok bool
			if e.Serial, ok = parseHex(row.serial); !ok {
				return nil, fmt.Errorf("the serial number %.80q is damaged", row.serial)
			}
			entries = append(entries, e)
			after = row.serial
		}
		if len(rows) < pageRows {
			return entries, nil
		}
	}
}
