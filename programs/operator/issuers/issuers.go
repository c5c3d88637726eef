// Package issuers keeps the issuing CAs and roots of an operator's service, and has the admin routes that rotate them.
//
// The database has the certificates and the names of the keys, but no key. Each instance reads it once a second, opens
// the keys by itself and reports which it has, so that an issuer becomes the default only when all can sign with it.
// docs/guides/operator/issuers.md describes the procedures.
package issuers

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/wallclock"
	"github.com/quorate-pki/quorate/reason"
)

const (
	refreshInterval = time.Second
	reportInterval  = 10 * time.Second // between an instance's reports, if nothing changes
	instanceTimeout = 30 * time.Second // after this silence, an instance counts as stopped
	sqlTimeout      = 10 * time.Second
)

// Config configures a Set. All fields but RootCRL are required.
type Config struct {
	DB *store.DB
	// Instance names this instance. It should stay the same across restarts.
	Instance string
	// Chain and Key are the issuer in the configuration file. It becomes the default if the database has no issuer, and
	// is only added otherwise. RootCRL is the DER of its root's first CRL.
	Chain   []*x509.Certificate
	Key     string
	RootCRL []byte
	// OpenKey opens a key by its path or KMS URI.
	OpenKey func(name string) (crypto.Signer, error)
	// NewAuthority returns the CA that signs with a key. It must accept a chain that is not valid now.
	NewAuthority func(chain []*x509.Certificate, key crypto.Signer) (*authority.Authority, error)
	// Prepare makes the rest of the service and the ledger ready for a new default, or says what is missing. With
	// force, it checks only what no certificate could be issued without.
	Prepare func(ctx context.Context, i *Issuer, force bool) error
	Logger  *slog.Logger
	Now     func() time.Time
}

// A Set is the issuers of a service as one instance sees them. It is safe for concurrent use.
type Set struct {
	cfg   Config
	state atomic.Pointer[State]

	mu         sync.Mutex // held while refreshing
	issuers    []issuerRow
	roots      []rootRow
	reported   instance
	reportedAt time.Time
}

// The migration describes the columns of these rows.
type (
	issuerRow struct {
		chain                          []byte
		keyName                        string
		added, precedence, servesUntil int64
		retired                        bool
	}
	rootRow struct {
		certificate, crl, newWithOld, oldWithNew []byte
		replaces                                 string
		retired                                  bool
	}
	instance struct{ name, signs, openKeys string }
)

// Open records the configured issuer and opens the keys. It fails if the default could sign but for its key, and no
// earlier default can. It does not fail because issuers have expired or are not yet valid.
func Open(ctx context.Context, cfg Config) (*Set, error) {
	s := &Set{cfg: cfg}
	if err := s.seed(ctx); err != nil {
		return nil, err
	}
	state, err := s.refresh(ctx)
	if err != nil {
		return nil, err
	}
	if i := state.Issuers[0]; state.Signer == nil && i.current(state.at) {
		return nil, fmt.Errorf("opening the key of the default issuer %s: %w", i.ID, i.Err)
	}
	return s, nil
}

// seed records the configured issuer if it is new.
func (s *Set) seed(ctx context.Context) error {
	chain := s.cfg.Chain
	root := chain[len(chain)-1]
	known, err := store.Found(s.cfg.DB.QueryRowContext(ctx, `SELECT 1 FROM issuers WHERE id = $1`, ca.ID(chain[0])),
		new(int))
	if err != nil {
		return err
	}
	if known {
		return nil
	}
	if err := authority.CheckChain(chain, chain[0].PublicKey, authority.NearestValid(chain, s.cfg.Now())); err != nil {
		return err
	}
	name := s.cfg.Key
	if keystore.Redact(name) != name {
		name = ""
	}
	return store.Transact(ctx, s.cfg.DB, func(t *store.Tx) error {
		insertRoot(t, root)
		t.Change(`INSERT INTO issuers (id, chain, key_name, added, precedence)
			VALUES ($1, $2, $3, $4, CASE WHEN EXISTS (SELECT 1 FROM issuers) THEN 0 ELSE 1 END)
			ON CONFLICT (id) DO NOTHING`,
			ca.ID(chain[0]), concat(chain), name, s.cfg.Now().UnixMilli())
		if list, err := x509.ParseRevocationList(s.cfg.RootCRL); err == nil && list.CheckSignatureFrom(root) == nil {
			t.Change(`UPDATE roots SET crl = $2 WHERE id = $1 AND crl IS NULL`, ca.ID(root), list.Raw)
		}
		return nil
	})
}

func insertRoot(t *store.Tx, root *x509.Certificate) {
	t.Change(`INSERT INTO roots (id, certificate) VALUES ($1, $2) ON CONFLICT (id) DO NOTHING`, ca.ID(root), root.Raw)
}

func concat(chain []*x509.Certificate) (der []byte) {
	for _, cert := range chain {
		der = append(der, cert.Raw...)
	}
	return der
}

// State returns the newest state. It does not use the database.
func (s *Set) State() *State { return s.state.Load() }

// Run follows the database until ctx ends.
func (s *Set) Run(ctx context.Context) {
	daemon.Every(ctx, s.cfg.Logger, "read the issuers", refreshInterval, func(ctx context.Context) error {
		_, err := s.refresh(ctx)
		return err
	})
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	// The row also times out.
	_, _ = s.cfg.DB.ExecContext(last, `DELETE FROM issuer_instances WHERE name = $1`, s.cfg.Instance)
}

// CheckKeys reports an issuer that has valid certificates, and whose key this instance lacks.
func (s *Set) CheckKeys() error {
	state := s.State()
	i := find(state.Issuers, func(i *Issuer) bool { return i.Used() && i.current(state.at) && i.Err != nil })
	if i != nil {
		return fmt.Errorf("this instance cannot open the key of issuer %s; its log has the cause", i.ID)
	}
	return nil
}

// Check reports whether this instance signs with the default issuer.
func (s *Set) Check(context.Context) error {
	state := s.State()
	if i := state.Issuers[0]; !i.Started(state.at) {
		return fmt.Errorf("the default issuer %s is not valid before %s; once the clock and the ledger's time are right, the log has the repair",
			i.ID, i.NotBefore.Format(time.RFC3339))
	}
	if state.Signer != state.Issuers[0] {
		return fmt.Errorf("the default issuer %s has expired or is revoked, or this instance cannot open its key; see quorate authority issuer list", state.Issuers[0].ID)
	}
	return nil
}

// refresh reads the database, and reports what this instance can sign with.
func (s *Set) refresh(ctx context.Context) (*State, error) {
	ctx, cancel := context.WithTimeout(ctx, sqlTimeout)
	defer cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	issuers, err := store.Collect(ctx, s.cfg.DB, func(r *issuerRow) []any {
		return []any{&r.chain, &r.keyName, &r.added, &r.precedence, &r.retired, &r.servesUntil}
	}, `SELECT chain, key_name, added, precedence, retired, serves_until FROM issuers ORDER BY precedence DESC, id`)
	if err != nil {
		return nil, err
	}
	roots, err := store.Collect(ctx, s.cfg.DB, func(r *rootRow) []any {
		return []any{&r.certificate, &r.crl, &r.replaces, &r.newWithOld, &r.oldWithNew, &r.retired}
	}, `SELECT certificate, crl, replaces, new_with_old, old_with_new, retired FROM roots ORDER BY id`)
	if err != nil {
		return nil, err
	}
	state := s.State()
	now := s.cfg.Now()
	stale := func(i *Issuer) bool { return i.Err != nil && !i.retired || i.Started(now) != i.Started(state.at) }
	if state == nil || wallclock.Age(state.at, now) > time.Minute || !reflect.DeepEqual(issuers, s.issuers) ||
		!reflect.DeepEqual(roots, s.roots) || slices.ContainsFunc(state.Issuers, stale) {
		if state, err = s.build(issuers, roots, now); err != nil {
			return nil, fmt.Errorf("reading the issuers: %w", err)
		}
		s.issuers = issuers
		s.roots = roots
		s.state.Store(state)
	}
	return state, s.report(ctx, state, now)
}

func (s *Set) report(ctx context.Context, state *State, now time.Time) error {
	own := instance{name: s.cfg.Instance}
	if state.Signer != nil {
		own.signs = state.Signer.ID
	}
	for _, i := range state.Issuers {
		if i.Authority != nil {
			own.openKeys += i.ID + " "
		}
	}
	if own == s.reported && wallclock.Age(s.reportedAt, now) < reportInterval {
		return nil
	}
	return store.Transact(ctx, s.cfg.DB, func(t *store.Tx) error {
		t.Change(`DELETE FROM issuer_instances WHERE seen < $1`, now.Add(-24*time.Hour).UnixMilli())
		if t.Change(`INSERT INTO issuer_instances (name, seen, signs, open_keys) VALUES ($1, $2, $3, $4)
			ON CONFLICT (name) DO UPDATE SET seen = $2, signs = $3, open_keys = $4`,
			own.name, now.UnixMilli(), own.signs, own.openKeys) {
			s.reported = own
			s.reportedAt = now
		}
		return nil
	})
}

// instances returns the names of the running instances that meet a condition.
func (s *Set) instances(ctx context.Context, match func(instance) bool) (names []string, _ error) {
	all, err := store.Collect(ctx, s.cfg.DB, func(i *instance) []any { return []any{&i.name, &i.signs, &i.openKeys} },
		`SELECT name, signs, open_keys FROM issuer_instances WHERE seen > $1 ORDER BY name`,
		s.cfg.Now().Add(-instanceTimeout).UnixMilli())
	if err != nil {
		return nil, err
	}
	for _, i := range all {
		if match(i) {
			names = append(names, i.name)
		}
	}
	return names, nil
}

// OtherInstances returns the names of the running instances besides this one.
func (s *Set) OtherInstances(ctx context.Context) ([]string, error) {
	return s.instances(ctx, func(i instance) bool { return i.name != s.cfg.Instance })
}

// withoutKey returns the names of the running instances that have not opened an issuer's key.
func (s *Set) withoutKey(ctx context.Context, id string) ([]string, error) {
	return s.instances(ctx, func(i instance) bool { return !strings.Contains(i.openKeys, id) })
}

// build parses the rows and opens the keys.
func (s *Set) build(issuers []issuerRow, roots []rootRow, now time.Time) (state *State, err error) {
	state = &State{at: now}
	for _, row := range roots {
		r := &Root{replaces: row.replaces, retired: row.retired}
		if r.Certificate, err = x509.ParseCertificate(row.certificate); err != nil {
			return nil, err
		}
		r.ID = ca.ID(r.Certificate)
		r.CRL, _ = x509.ParseRevocationList(row.crl) // These three are nil if the column is NULL.
		r.newWithOld, _ = x509.ParseCertificate(row.newWithOld)
		r.oldWithNew, _ = x509.ParseCertificate(row.oldWithNew)
		state.Roots = append(state.Roots, r)
	}
	slices.SortStableFunc(state.Roots, func(a, b *Root) int {
		return a.Certificate.NotBefore.Compare(b.Certificate.NotBefore)
	})
	for _, row := range issuers {
		i := &Issuer{issuerRow: row}
		i.Chain, _ = x509.ParseCertificates(row.chain)
		if len(i.Chain) == 0 || state.Root(i.rootID()) == nil {
			return nil, errors.New("a chain in the database is damaged")
		}
		if i.Chain[0], err = ca.ParseIssuer(i.Chain[0].Raw); err != nil { // crypto/x509 signs no CRL without keyUsage.
			return nil, err
		}
		i.ID = ca.ID(i.Chain[0])
		i.notAfter = authority.LastValid(i.Chain, i.Chain[0].NotAfter)
		i.NotBefore = authority.FirstValid(i.Chain, i.Chain[0].NotBefore)
		if i.Serves(now) {
			s.open(i)
		}
		state.Issuers = append(state.Issuers, i)
	}
	if len(issuers) == 0 {
		return nil, errors.New("the database has none; restart the service")
	}
	state.derive()
	if state.CAs.Default == nil {
		chain := state.Issuers[0].Chain
		if state.CAs.Default, err = s.cfg.NewAuthority(chain, noKey{chain[0].PublicKey}); err != nil {
			return nil, err
		}
	}
	state.CAs.Trust = state.trust()
	return state, nil
}

// reopenInterval is the pause between attempts to reach a module or an agent. One that hangs holds up each refresh.
const reopenInterval = 30 * time.Second

// open opens an issuer's key, unless the previous state has it. After a failure it tries a KMS again only when the
// issuer is added again, because a token locks itself after a few wrong PINs. The exception is a module or an agent
// that was only away.
func (s *Set) open(i *Issuer) {
	name := i.keyName
	before := new(Issuer)
	if i.Chain[0].Equal(s.cfg.Chain[0]) {
		name = s.cfg.Key
	}
	if state := s.State(); state != nil && state.Issuer(i.ID) != nil {
		before = state.Issuer(i.ID)
	}
	due := errors.Is(before.Err, keystore.ErrUnavailable) && !i.retired && time.Since(before.tried) > reopenInterval
	if before.Authority != nil || before.Err != nil && !due && before.added == i.added && keystore.IsURI(name) {
		i.Key = before.Key
		i.Authority = before.Authority
		i.Err = before.Err
		i.tried = before.tried
		return
	}
	i.Err = s.openKey(i, name)
	i.tried = time.Now()
	if i.Err != nil && !i.retired && (before.Err == nil || before.Err.Error() != i.Err.Error()) {
		s.cfg.Logger.Warn("cannot open an issuer's key", "issuer", i.ID, "error", i.Err)
	}
}

// openKey opens the key with the given path or URI, and sets i.Key and i.Authority.
func (s *Set) openKey(i *Issuer, name string) error {
	key, err := s.cfg.OpenKey(name)
	if err != nil {
		return err
	}
	if i.Authority, err = s.cfg.NewAuthority(i.Chain, key); err != nil {
		return err
	}
	i.Key = key
	return nil
}

// noKey stands in for the key of a default issuer that must not or cannot sign. The service can then still check names.
type noKey struct{ public crypto.PublicKey }

func (k noKey) Public() crypto.PublicKey { return k.public }

func (noKey) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) {
	return nil, reason.New(reason.CANotUsable,
		"this instance has no issuer that can sign; see quorate authority issuer list")
}
