package site

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/reason"
)

const (
	proofLifetime = 14 * 24 * time.Hour // how long a file counts after it was last read
	checkInterval = 24 * time.Hour      // between two checks, if the first succeeded
	retryInterval = time.Hour           // between two checks, if the first failed
	memoryTime    = time.Minute         // for which logins reuse a result
	checkTimeout  = 30 * time.Second

	// An operator can register any number of apps. These limits bound the requests that its apps cause in one instance.
	loginChecks = 60 // per minute, for logins
	roundChecks = 20 // per call of Maintain
)

// Config configures a Checker.
type Config struct {
	DB     *store.DB // from servicedb.Open
	Ledger registry.Ledger
	Web    *http.Client // from outbound.New
	// Exempt reports whether one of the operator's own apps counts as proved while its files cannot be read. A served
	// file still decides, so that an exempt app cannot take the origin or the sector of a site that lists its apps.
	Exempt func(ctx context.Context, id string) (bool, error)
	// Development exempts the apps of all operators.
	Development bool
	Now         func() time.Time
}

// A Checker decides which apps an operator shows. Its results are in the table app_proofs, which instances share.
type Checker struct {
	cfg      Config
	inFlight singleflight.Group
	accepted sync.Map // from an app's id to an acceptance

	mu     sync.Mutex
	minute time.Time      // when spent was last cleared
	spent  map[string]int // the checks for logins, by the apps' operator
}

type acceptance struct {
	name   string
	until  time.Time
	exempt bool // it rests on an exemption, which another instance may remove at any time
}

// A Status is the result of the checks of an app under its current name.
type Status struct {
	Proved    bool      `json:"proved"`
	Expires   time.Time `json:"expires,omitzero"` // when the proof lapses, unless a later check succeeds
	CheckedAt time.Time `json:"checked_at,omitzero"`
	Problem   string    `json:"problem,omitempty"` // why the last check failed
	Refused   bool      `json:"refused,omitempty"` // a served file omits the app, which overrides an exemption
	Exempt    bool      `json:"exempt,omitempty"`  // the app counts as proved only because it is exempt
}

// NewChecker returns a checker. The caller should call Maintain every minute.
func NewChecker(cfg Config) *Checker {
	cfg.Web = outbound.WithoutRedirects(cfg.Web)
	return &Checker{cfg: cfg, spent: map[string]int{}}
}

// Require returns reason.AppUnproved unless an app is proved. It reads the app's files if there is no recent
// result. Concurrent calls share that work, which is why it has a timeout of its own and takes no context.
func (c *Checker) Require(app *apps.App) error {
	if c.remembers(app) {
		return nil
	}
	_, err, _ := c.inFlight.Do(app.ID+"/"+app.Name, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
		defer cancel()
		s, err := c.decide(ctx, app)
		if err != nil {
			return nil, err
		}
		c.accepted.Store(app.ID, acceptance{app.Name, c.cfg.Now().Add(memoryTime), s.Exempt})
		return nil, nil
	})
	return err
}

// remembers reports whether this instance has accepted an app a moment ago, for a reason that still holds.
func (c *Checker) remembers(app *apps.App) bool {
	stored, _ := c.accepted.Load(app.ID)
	a, ok := stored.(acceptance)
	if !ok || a.name != app.Name || !c.cfg.Now().Before(a.until) {
		return false
	}
	if !a.exempt {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	exempt, err := c.exempt(ctx, app)
	return err == nil && exempt
}

func (c *Checker) decide(ctx context.Context, app *apps.App) (Status, error) {
	s, err := c.Status(ctx, app)
	if err != nil {
		return s, err
	}
	// An operator must not delay a withdrawal by registering more apps than Maintain can check.
	age := c.cfg.Now().Sub(s.CheckedAt)
	if age > checkInterval+retryInterval || !s.Proved && age > memoryTime {
		if !c.spend(app.Operator) {
			return s, reason.New(reason.AppUnproved,
				"too many apps of %s are waiting for a check; try again in a minute", app.Operator)
		}
		s, err = c.Check(ctx, app)
		if err != nil {
			return s, err
		}
	}
	if !s.Proved { // The problem may describe this operator's network, so only its admins see it.
		return s, reason.New(reason.AppUnproved, "%s", app.Origin)
	}
	return s, nil
}

func (c *Checker) exempt(ctx context.Context, app *apps.App) (bool, error) {
	if c.cfg.Development || app.Operator != c.cfg.Ledger.Operator() {
		return c.cfg.Development, nil
	}
	return c.cfg.Exempt(ctx, app.ID)
}

// spend reports whether a login may cause another check of an operator's apps.
func (c *Checker) spend(operator string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := c.cfg.Now(); now.Sub(c.minute) > time.Minute {
		c.minute = now
		clear(c.spent)
	}
	c.spent[operator]++
	return c.spent[operator] <= loginChecks
}

// Status returns the stored result for an app. It sends no request. The table records only what sites have served, and
// Status applies the exemption, so that no result can outlast it.
func (c *Checker) Status(ctx context.Context, app *apps.App) (s Status, err error) {
	until := int64(-1) // The column is NULL without a proof, and 0 after a refusal.
	_, err = store.Found(c.cfg.DB.QueryRowContext(ctx, `SELECT coalesce(valid_until, -1), checked_at, problem
		FROM app_proofs
		WHERE id = $1 AND name = $2`, app.ID, app.Name), &until, store.Millis(&s.CheckedAt), &s.Problem)
	if err != nil {
		return Status{}, fmt.Errorf("reading an app's proof: %w", err)
	}
	if until > 0 {
		s.Expires = time.UnixMilli(until).UTC()
	}
	s.Refused = until == 0
	s.Proved = c.cfg.Now().Before(s.Expires)
	if s.Proved || s.Refused {
		return s, nil
	}
	exempt, err := c.exempt(ctx, app)
	if err != nil {
		return s, err
	}
	if !exempt {
		return s, nil
	}
	// A new name during an outage of the site must not undo its refusal.
	s.Refused, err = store.Found(c.cfg.DB.QueryRowContext(ctx,
		`SELECT id FROM app_proofs WHERE id = $1 AND valid_until = 0`, app.ID), new(string))
	if err != nil {
		return Status{}, fmt.Errorf("reading an app's proof: %w", err)
	}
	if !s.Refused {
		s.Proved = true
		s.Exempt = true
		s.Expires = time.Time{}
	}
	return s, nil
}

// Check reads an app's files now, and stores and returns the result.
func (c *Checker) Check(ctx context.Context, app *apps.App) (Status, error) {
	now := c.cfg.Now()
	problem, withdrawn := inspect(ctx, c.cfg.Web, app)
	// NULL keeps the earlier proof, and 0 ends it.
	until := sql.NullInt64{Valid: withdrawn}
	due := now.Add(retryInterval)
	if problem == "" {
		until = sql.NullInt64{Int64: now.Add(proofLifetime).UnixMilli(), Valid: true}
		due = now.Add(checkInterval)
	}
	_, err := c.cfg.DB.ExecContext(ctx,
		`INSERT INTO app_proofs (id, name, operator, valid_until, checked_at, due_at, problem)
		VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT (id, name) DO UPDATE
		SET valid_until = coalesce(excluded.valid_until, app_proofs.valid_until), checked_at = excluded.checked_at,
		due_at = excluded.due_at, problem = excluded.problem WHERE app_proofs.checked_at <= excluded.checked_at`,
		app.ID, app.Name, app.Operator, until, now.UnixMilli(), due.UnixMilli(), problem)
	if err != nil {
		return Status{}, fmt.Errorf("storing the check of app %s: %w", app.ID, err)
	}
	c.accepted.Delete(app.ID)
	return c.Status(ctx, app)
}

// Maintain repeats the checks that are due.
func (c *Checker) Maintain(ctx context.Context) error {
	due, err := store.Collect(ctx, c.cfg.DB, func(a *apps.App) []any { return []any{&a.ID, &a.Name} },
		`SELECT id, name FROM (SELECT id, name, row_number() OVER (PARTITION BY operator ORDER BY due_at) AS place
		FROM app_proofs WHERE due_at <= $1) AS due WHERE place <= $2`, c.cfg.Now().UnixMilli(), roundChecks)
	if err != nil {
		return err
	}
	failures := make([]error, len(due))
	var checks sync.WaitGroup
	for i, row := range due {
		checks.Go(func() { failures[i] = c.renew(ctx, row.ID, row.Name) })
	}
	checks.Wait()
	return errors.Join(failures...)
}

// renew checks an app again, or deletes a result that has no further use. The operator's own apps are checked even
// without a proof, so that Expiries keeps reporting them.
func (c *Checker) renew(ctx context.Context, id, name string) error {
	app, removed, err := apps.Find(c.cfg.Ledger, id)
	if err != nil {
		return err
	}
	if !removed && app.Name == name {
		s, err := c.Check(ctx, app)
		if err != nil {
			return err
		}
		if s.Proved || app.Operator == c.cfg.Ledger.Operator() {
			return nil
		}
	}
	c.accepted.Delete(id)
	_, err = c.cfg.DB.ExecContext(ctx, `DELETE FROM app_proofs WHERE id = $1 AND name = $2`, id, name)
	return err
}

// Forget deletes the results for an app that was removed.
func (c *Checker) Forget(ctx context.Context, id string) error {
	c.accepted.Delete(id)
	_, err := c.cfg.DB.ExecContext(ctx, `DELETE FROM app_proofs WHERE id = $1`, id)
	return store.Wrap("deleting an app's proofs", err)
}

// Expiries returns the ten proofs of the operator's own apps that lapse first. It leaves out exempt apps, which
// need none. A database failure has its own alert.
func (c *Checker) Expiries(ctx context.Context) []daemon.Expiry {
	list, _ := store.Collect(ctx, c.cfg.DB, func(e *daemon.Expiry) []any {
		e.Kind = "app_proof"
		e.Automatic = true
		return []any{&e.Name, store.Millis(&e.At)}
	}, `SELECT id, valid_until FROM app_proofs WHERE operator = $1 AND valid_until > 0 ORDER BY valid_until`,
		c.cfg.Ledger.Operator())
	var first []daemon.Expiry
	for _, e := range list {
		exempt, _ := c.cfg.Exempt(ctx, e.Name)
		if !exempt {
			first = append(first, e)
		}
		if len(first) == 10 {
			break
		}
	}
	return first
}

// CheckAgain makes every proof wait for a new check. After uniting, an id and a name may belong to
// another operator's app, which must not inherit the proof.
func CheckAgain(tx *store.Tx) {
	tx.Change(`UPDATE app_proofs SET valid_until = NULL, checked_at = 0, due_at = 0
		WHERE valid_until IS NULL OR valid_until > 0`)
}
