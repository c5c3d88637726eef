package servicedb

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/pressly/goose/v3"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// selectVersion reads the number of the newest migration that a database has.
const selectVersion = `SELECT version_id FROM ` + goose.DefaultTablename + ` ORDER BY version_id DESC LIMIT 1`

// CheckVersion fails with reason.DatabaseTooNew if a newer release has migrated the database. This build would ignore
// what that release has added, such as a column that marks a credential as revoked. An empty database passes.
func CheckVersion(ctx context.Context, db *store.DB) error {
	exists := `SELECT to_regclass($1) IS NOT NULL`
	if db.IsSQLite() {
		exists = `SELECT EXISTS (SELECT 1 FROM sqlite_schema WHERE name = $1)`
	}
	var migrated bool
	if err := db.DB.QueryRowContext(ctx, exists, goose.DefaultTablename).Scan(&migrated); err != nil {
		return fmt.Errorf("reading the schema version: %w", err)
	}
	if !migrated {
		return nil
	}
	var version int64
	if _, err := store.Found(db.DB.QueryRowContext(ctx, selectVersion), &version); err != nil {
		return fmt.Errorf("reading the schema version: %w", err)
	}
	return checkKnown(version)
}

// checkKnown refuses a schema version that is higher than that of this build's last migration.
func checkKnown(version int64) error {
	names, _ := fs.Glob(migrations, "migrations/*.sql") // The pattern is valid, and the names are sorted.
	known, err := goose.NumericComponent(names[len(names)-1])
	if err != nil {
		return err
	}
	if version > known {
		return reason.New(reason.DatabaseTooNew, "it has schema version %d, and this build knows only version %d",
			version, known)
	}
	return nil
}

// Ready returns nil if a service can use its open database now. It fails with reason.DatabaseUnavailable or
// reason.DatabaseTooNew. Anybody may read the error, so it leaves out the driver's message, which may name a user or a
// host.
func Ready(ctx context.Context, db *store.DB) error {
	query := selectVersion
	if !db.IsSQLite() {
		// PostgreSQL treats a row lock as a write: a read-only server refuses it, and its commit waits for the disk and
		// for a synchronous standby. This lock is shared, so the instances do not wait for each other.
		query += ` FOR KEY SHARE`
	}
	var version int64
	err := db.QueryRowContext(ctx, query).Scan(&version)
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusal.Code == readOnlyTransaction {
		return reason.New(reason.DatabaseUnavailable, "the database is read-only")
	}
	if err != nil {
		return reason.New(reason.DatabaseUnavailable, "the database does not answer")
	}
	return checkKnown(version)
}
