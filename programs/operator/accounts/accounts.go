// Package accounts keeps the admins of an operator's service, authenticates their requests, and has the routes that
// manage them. Every request reads the database, so a change takes effect at once on all instances.
package accounts

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

// tokenPrefix starts every token, so that secret scanners can recognise one.
const tokenPrefix = "quorate_admin_"

// Config configures a Store. All fields but ServiceFile are required.
type Config struct {
	DB      *store.DB // from servicedb.Open
	Secrets *secrets.Store
	// File keeps the highest version of the list outside the database, so that nobody can put an older list back.
	File   string
	Logger *slog.Logger
	Now    func() time.Time
	// ServiceFile is the path of the service's configuration, for the command that replaces an expired token.
	ServiceFile string
}

// A Store has the admins of a service. It is safe for concurrent use.
type Store struct {
	cfg     Config
	refused prometheus.Counter
	logged  atomic.Int64 // the Unix second of the last log line about a bad token
	newest  atomic.Int64 // the highest version of the list that this instance has read
	// unreadable is why New could not read that version. The store then refuses every list, which may be an old one.
	unreadable error
}

// New returns a store.
func New(cfg Config) *Store {
	s := &Store{
		cfg: cfg,
		refused: prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_service_admin_bad_tokens_total",
			Help: "Requests to the admin API whose token was missing, unknown or expired."}),
	}
	saved, err := os.ReadFile(cfg.File)
	if durable.Unreadable(err) { // A new instance has no file.
		s.unreadable = fmt.Errorf("reading the version of the list of admins: %w", err)
	}
	version, _ := strconv.ParseInt(string(saved), 10, 64)
	s.newest.Store(version)
	return s
}

// Run reads the list every few seconds until ctx ends, so that this instance learns of the other instances' changes.
func (s *Store) Run(ctx context.Context) {
	daemon.Every(ctx, s.cfg.Logger, "read the list of admins", 5*time.Second, func(ctx context.Context) error {
		_, _, err := s.read(ctx)
		return err
	})
}

var errOlderList = errors.New("an older list of admins has replaced the current one in the database; see quorate serve admin recover")

// A list is the content of the table admins.
type list struct {
	Version  int64     `json:"version"`
	Accounts []account `json:"accounts"` // in order of name
}

type account struct {
	admin.Admin
	TokenHash []byte `json:"token_hash"`
}

func hashOf(token string) []byte {
	sum := sha256.Sum256([]byte(token))
	return sum[:]
}

// newToken replaces the account's token.
func (a *account) newToken() Credential {
	token := tokenPrefix + rand.Text()
	a.TokenHash = hashOf(token)
	return Credential{a.Admin, token}
}

// read returns the list, which is empty if the table is, and the value of the column version.
func (s *Store) read(ctx context.Context) (l list, version int64, err error) {
	if s.unreadable != nil {
		return l, 0, s.unreadable
	}
	seen := s.newest.Load()
	var data []byte
	if found, err := store.Found(s.cfg.DB.QueryRowContext(ctx, `SELECT version, list FROM admins WHERE id = 1`),
		&version, &data); !found {
		return l, 0, err
	}
	if data, err = s.cfg.Secrets.Decrypt("admins.list", 1, data); err != nil {
		return l, 0, err
	}
	if err := json.Unmarshal(data, &l); err != nil {
		return l, 0, err
	}
	if l.Version < seen {
		return list{}, version, errOlderList
	}
	for ; seen < l.Version; seen = s.newest.Load() {
		if !s.newest.CompareAndSwap(seen, l.Version) {
			continue
		}
		if err := durable.WriteFile(s.cfg.File, strconv.AppendInt(nil, l.Version, 10), 0o600); err != nil {
			s.cfg.Logger.Warn("cannot save the version of the list of admins", "error", err)
		}
	}
	return l, version, nil
}

// change applies edit to the list. It calls edit again if somebody else changed the list in the meantime. An older
// list counts as empty, so that Reset does not bring its admins back.
func (s *Store) change(ctx context.Context, edit func(*list) error) error {
	for {
		l, version, err := s.read(ctx)
		if err != nil && !errors.Is(err, errOlderList) {
			return err
		}
		if err := edit(&l); err != nil {
			return err
		}
		slices.SortFunc(l.Accounts, func(a, b account) int { return strings.Compare(a.Name, b.Name) })
		l.Version = max(s.newest.Load()+1, s.cfg.Now().UnixMilli()) // It also grows after the row was lost.
		data, err := json.Marshal(l)
		if err != nil {
			return err
		}
		if data, err = s.cfg.Secrets.Encrypt(ctx, s.cfg.DB, "admins.list", 1, data); err != nil {
			return err
		}
		stored, err := store.Changed(s.cfg.DB.ExecContext(ctx, `INSERT INTO admins (id, version, list)
			VALUES (1, $1, $2)
			ON CONFLICT (id) DO UPDATE SET version = $1, list = $2 WHERE admins.version = $3`,
			l.Version, data, version))
		if err != nil {
			return err
		}
		if stored {
			_, _, _ = s.read(ctx) // This only remembers the new version.
			return nil
		}
	}
}

// RemoveAll removes every admin. After a restore, the list may have admins and tokens that were removed since the
// backup.
func RemoveAll(tx *store.Tx) { tx.Change(`DELETE FROM admins`) }

// Authenticate implements admin.Config.Authenticate. It counts bad tokens, and logs at most one a second.
func (s *Store) Authenticate(r *http.Request) (context.Context, admin.Admin, error) {
	var found admin.Admin
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		var err error
		found, err = s.ByToken(r.Context(), token)
		if err != nil {
			return nil, admin.Admin{}, err
		}
	}
	now := s.cfg.Now()
	if now.Before(found.Expires) {
		return audittrail.WithActor(r.Context(), "admin:"+found.Name), found, nil
	}
	cause := "the bearer token is missing or unknown"
	repair := recoverAdvice("NAME", "") // A stranger learns neither a name nor a path.
	if found.Name != "" {
		cause = fmt.Sprintf("the token of %s expired at %s", found.Name, found.Expires.Format(time.RFC3339))
		repair = recoverAdvice(found.Name, s.cfg.ServiceFile)
	}
	s.refused.Inc()
	if s.logged.Swap(now.Unix()) != now.Unix() {
		s.cfg.Logger.Warn("refused a request to the admin API", "client", r.RemoteAddr, "cause", cause)
	}
	return nil, admin.Admin{}, reason.New(reason.AdminTokenRefused, "%s; %s", cause, repair)
}

// recoverAdvice says how an admin gets back in. It ends with a command.
func recoverAdvice(name, config string) string {
	return fmt.Sprintf("ask another admin, or get all roles on the service's host: quorate serve admin recover %s --config %s",
		input.Quote(name), input.Quote(cmp.Or(config, "FILE")))
}

// ByToken returns the admin who has a token, even if it has expired. The result is zero for an unknown token.
func (s *Store) ByToken(ctx context.Context, token string) (admin.Admin, error) {
	l, _, err := s.read(ctx)
	if err != nil {
		return admin.Admin{}, err
	}
	hash := hashOf(token) // The time of a comparison of hashes reveals nothing about a token.
	for _, a := range l.Accounts {
		if bytes.Equal(a.TokenHash, hash) {
			return a.Admin, nil
		}
	}
	return admin.Admin{}, nil
}

// Metric returns the counter of bad tokens.
func (s *Store) Metric() prometheus.Collector { return s.refused }

// Expiries returns the times at which the admins' tokens expire.
func (s *Store) Expiries(ctx context.Context) (all []daemon.Expiry) {
	l, _, _ := s.read(ctx) // The check of the database reports a failure.
	for _, a := range l.Accounts {
		repair := fmt.Sprintf("quorate serve admin update %s --days %d", input.Quote(a.Name), DefaultDays)
		if !s.cfg.Now().Before(a.Expires) {
			repair = recoverAdvice(a.Name, s.cfg.ServiceFile)
		}
		all = append(all, daemon.Expiry{Kind: "admin_credential", Name: a.Name, At: a.Expires, Repair: repair})
	}
	return all
}
