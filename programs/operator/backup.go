package operator

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/accounts"
	"github.com/quorate-pki/quorate/reason"
)

// Names in a service's state directory.
const (
	// MirrorName is the directory of the mirror. A service that finds it missing builds it again, and then repeats the
	// publications and revocations that the log lacks.
	MirrorName = "mirror"
	// AcceptedName is an empty file with which the owner of the machine accepts a restore before the next start. It
	// may be created only after [EndRestoredAccess]. The service removes it.
	AcceptedName = "restore-accepted"
	// UncheckedName is an empty file that says that the database may be an old backup. The service then does not wait
	// for the ledger to tell it so. It removes the file once the database is known to be current, or is accepted.
	UncheckedName = "restore-unchecked"
	// BehindName is an empty file that says that the mirror or the log may lack revocations. The service then signs no
	// CRL until it has compared the mirror with the nodes and with the database, and removes the file.
	BehindName = "restore-behind"
	// unloggedName is an empty file that exists while the database has revocations that the log lacks.
	unloggedName = "unlogged-revocations"
)

// TrailName returns the name of the service's audit trail, which identifies its database.
func (c *Config) TrailName() string { return c.Audit.name() }

// SQLite returns the path of the service's database, or "" if that is in PostgreSQL.
func (c *Config) SQLite() string {
	if servicedb.IsPostgres(c.Database) {
		return ""
	}
	return c.databaseSource()
}

// NotBackedUp returns the paths that a backup must not copy as files, because they would not fit its database.
func (c *Config) NotBackedUp() []string {
	paths := []string{c.StatePath(MirrorName), c.StatePath(adminsVersionFile), c.StatePath(AcceptedName),
		c.StatePath(UncheckedName), c.StatePath(BehindName), c.StatePath(unloggedName),
		c.StatePath(nextMirrorName)}
	if db := c.SQLite(); db != "" {
		paths = append(paths, servicedb.Files(db)...)
	}
	return paths
}

// UnnamedFiles returns the files that a service needs although its configuration does not name them. Some may not
// exist, and an issuer's key may be a KMS URI. If it cannot read the database, it returns the others with the error.
func (c *Config) UnnamedFiles(ctx context.Context) (files []string, _ error) {
	err := servicedb.Read(c.databaseSource(), func(db *sql.DB) (err error) {
		files, err = store.Collect(ctx, db, store.Single[string], `SELECT key_name FROM issuers`)
		return err
	})
	for _, pattern := range []string{repairedRoot + "*.pem", repairedRoot + "*.crl"} {
		names, _ := fs.Glob(os.DirFS(c.Dir), pattern) // The pattern is valid.
		files = append(files, names...)
	}
	return append(files, c.StatePath(RootCRLName), c.StatePath(trustpolicy.CopyName),
		c.SecretKey+secrets.RetiredSuffix), store.Wrap("reading the issuers", err)
}

// MemberSetSeen returns the number of the newest member set that the service has recorded in its database, or 0.
func (c *Config) MemberSetSeen(ctx context.Context) (number uint64, _ error) {
	err := servicedb.Read(c.databaseSource(), func(db *sql.DB) error {
		return db.QueryRowContext(ctx, `SELECT number FROM member_set`).Scan(&number)
	})
	return number, store.Wrap("reading the service's database", err)
}

// recordMemberSets keeps the result of Config.MemberSetSeen current until ctx ends.
func (s *Service) recordMemberSets(ctx context.Context) {
	var recorded uint64
	daemon.Every(ctx, s.Log, "record the member set", time.Second, func(ctx context.Context) error {
		if err := s.followMembers(ctx); err != nil {
			return err
		}
		set := s.Env.Ledger.Trust().Policy().Set
		if set == nil || set.Number == recorded {
			return nil
		}
		_, err := s.Env.DB.ExecContext(ctx, `UPDATE member_set SET number = $1 WHERE number < $1`, int64(set.Number))
		if err != nil {
			return err
		}
		recorded = set.Number
		return nil
	})
}

// followMembers makes the client learn the member set that the mirror has reached. The client would not notice it for
// minutes, because the founder's cosignature alone still satisfies the first trust policy.
func (s *Service) followMembers(ctx context.Context) error {
	known := s.Env.Ledger.Trust().Policy().Set
	if known == nil || s.Env.Mirror.AsOf().IsZero() {
		return nil
	}
	var reached ledger.Hash
	err := s.Env.Mirror.Read(func(state *mirror.State) error {
		reached = state.MemberSet
		return nil
	})
	if err != nil {
		return err
	}
	if reached == known.Hash {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err = s.Env.Ledger.Members().Membership(ctx, time.Hour, trustpolicy.CommandWait)
	return err
}

// EndRestoredAccess does to a restored database what a service does when it notices the restore itself. It also records
// the restore in the audit trail, with the time of the backup.
func EndRestoredAccess(ctx context.Context, cfg *Config, backup time.Time, now func() time.Time) error {
	event := audittrail.Event{Action: "restore.apply", Detail: "backup=" + backup.UTC().Format(time.RFC3339)}
	return locally(ctx, cfg, now, &event, func(c accounts.Config) error {
		return store.Transact(ctx, c.DB, func(tx *store.Tx) error { return endAccess(ctx, tx, c.Secrets, now()) })
	})
}

// endAccess removes all admins, ends all logins and offline credentials, and postpones the erasures. A restore may have
// undone the removal, the logout, the revocation or the cancellation of any of them.
func endAccess(ctx context.Context, tx *store.Tx, keys *secrets.Store, now time.Time) error {
	accounts.RemoveAll(tx)
	oidc.EndSessions(tx)
	person.PostponeErasures(tx, now)
	return credential.AfterRestore(ctx, tx, keys, now)
}

// acceptInAdvance accepts a restore if the first comparison with the ledger finds one, and then removes the file with
// the name AcceptedName. A later restore needs an admin again.
func (s *Service) acceptInAdvance(ctx context.Context, file string) {
	ctx, done := context.WithCancel(ctx)
	defer done()
	daemon.Every(ctx, s.Log, "accept the restore", 100*time.Millisecond, func(ctx context.Context) error {
		switch code, _ := reason.CodeOf(s.Keeper.Err()); code {
		case reason.LedgerUnavailable:
			return nil // The keeper reports why it has not compared the database yet.
		case reason.DatabaseRestored:
			lost, err := s.Keeper.Accept(ctx)
			if err != nil {
				return err
			}
			s.Log.Warn("accepted the restore, as quorate restore has asked", "lost", lost.String())
		}
		if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		done()
		return nil
	})
}

// adviseOnRestore logs how to get back in whenever the service finds its database restored, until ctx ends. The health
// report is public, so it cannot have the path.
func (s *Service) adviseOnRestore(ctx context.Context, cfg *Config) {
	var logged bool
	for daemon.Sleep(ctx, time.Second) {
		if _, err := os.Stat(cfg.StatePath(AcceptedName)); err == nil {
			continue
		}
		code, _ := reason.CodeOf(s.Keeper.Err())
		if code == reason.DatabaseRestored && !logged {
			s.Log.Warn("the restore has removed all admins; get back in, and follow docs/guides/backups.md#after-a-restore",
				"repair", "quorate serve admin recover admin --config "+input.Quote(cmp.Or(cfg.File, "FILE")))
		}
		logged = code == reason.DatabaseRestored
	}
}
