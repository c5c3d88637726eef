package servicedb

import (
	"context"
	"database/sql"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/database"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// connectTimeout applies if a PostgreSQL URL has no connect_timeout.
const connectTimeout = 20 * time.Second

// Moved says what [Move] has copied.
type Moved struct {
	Tables int   `json:"tables"`
	Rows   int64 `json:"rows"`
}

// Move copies the SQLite database at path into an empty PostgreSQL database, and compares the copy with the original.
// It streams the rows, and uses one transaction, so a failure leaves the target empty. It locks the original meanwhile,
// and does not change it. It also succeeds if the target is an exact copy already.
//
// Move fails with reason.DatabaseInUse, reason.DatabaseTooNew or reason.DatabaseNotMoved. No error contains the
// URL's password.
func Move(ctx context.Context, path, to string) (Moved, error) {
	return move(ctx, path, to, migrations)
}

// move is [Move] with the given migrations.
func move(ctx context.Context, path, to string, schema fs.FS) (moved Moved, err error) {
	target, err := parseTarget(to)
	if err != nil {
		return moved, err
	}
	if _, err := os.Stat(path); err != nil {
		return moved, reason.New(reason.DatabaseNotMoved, "%v", err)
	}
	err = exclusively(ctx, path, func(from *sql.DB) (err error) {
		if err := CheckVersion(ctx, &store.DB{DB: from, Readers: from}); err != nil {
			return err
		}
		db := stdlib.OpenDB(*target)
		defer db.Close()
		moved, err = fill(ctx, db, from, schema)
		return err
	})
	if _, refused := reason.CodeOf(err); err != nil && !refused {
		err = reason.New(reason.DatabaseNotMoved, "%v", err)
	}
	return moved, err
}

// parseTarget parses a PostgreSQL URL. Its error does not quote the URL, because the password of a malformed one cannot
// be found and removed.
func parseTarget(to string) (*pgx.ConnConfig, error) {
	malformed := reason.New(reason.DatabaseNotMoved,
		"the target is not a URL like postgres://USER:PASSWORD@HOST/DATABASE; percent-encode the special characters in its password, and check its options")
	// An @ after the host means that an unescaped /, ? or # has made a part of the password look like something else.
	u, err := url.Parse(to)
	if err != nil || !IsPostgres(to) || strings.Contains(u.EscapedPath()+u.RawQuery+u.Fragment, "@") {
		return nil, malformed
	}
	cfg, err := pgx.ParseConfig(to)
	if err != nil {
		return nil, malformed
	}
	if cfg.ConnectTimeout == 0 {
		cfg.ConnectTimeout = connectTimeout
	}
	return cfg, nil
}

// fill creates the schema in an empty PostgreSQL database, and copies all tables into it.
func fill(ctx context.Context, to, from *sql.DB, schema fs.FS) (moved Moved, _ error) {
	conn, err := to.Conn(ctx)
	if err != nil {
		return moved, err
	}
	defer conn.Close()
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return moved, err
	}
	defer tx.Rollback()
	existing, err := postgresTables(ctx, tx)
	if err != nil {
		return moved, err
	}
	if len(existing) > 0 {
		moved, err := findCopy(ctx, from, tx)
		if err != nil {
			return Moved{}, reason.New(reason.DatabaseNotMoved,
				"the target is not empty: it has the table %s; create a new database", existing[0])
		}
		return moved, nil
	}
	if err := createSchema(ctx, tx, schema); err != nil {
		return moved, fmt.Errorf("creating the tables: %w", err)
	}
	tables, err := tablesOf(ctx, from, tx)
	if err != nil {
		return moved, err
	}
	for _, t := range tables {
		rows, err := t.copy(ctx, from, conn, tx)
		if err != nil {
			return moved, fmt.Errorf("copying the table %s: %w", t.name, err)
		}
		moved.Tables++
		moved.Rows += rows
	}
	for _, t := range tables {
		if err := t.compare(ctx, from, tx); err != nil {
			return moved, fmt.Errorf("verifying the table %s: %w", t.name, err)
		}
	}
	return moved, tx.Commit()
}

// findCopy fails unless the target is an exact copy of the original, as an interrupted run can leave it.
func findCopy(ctx context.Context, from *sql.DB, to *sql.Tx) (Moved, error) {
	tables, err := tablesOf(ctx, from, to)
	if err != nil {
		return Moved{}, err
	}
	moved := Moved{Tables: len(tables)}
	for _, t := range tables {
		if err := t.compare(ctx, from, to); err != nil {
			return Moved{}, err
		}
		var rows int64
		if err := to.QueryRowContext(ctx, "SELECT COUNT(*) FROM "+quoted(t.name)).Scan(&rows); err != nil {
			return Moved{}, err
		}
		moved.Rows += rows
	}
	return moved, nil
}

func postgresTables(ctx context.Context, tx *sql.Tx) ([]string, error) {
	return store.Collect(ctx, tx, store.Single[string],
		`SELECT tablename FROM pg_tables WHERE schemaname = current_schema() ORDER BY tablename`)
}

// createSchema does what migrate does, but inside the caller's transaction, which goose cannot join. It leaves the
// tables without the rows that the migrations insert.
func createSchema(ctx context.Context, tx *sql.Tx, schema fs.FS) error {
	files, _ := fs.Glob(schema, "migrations/*.sql") // The pattern is valid.
	applied := []int64{0}
	for _, name := range files {
		version, err := goose.NumericComponent(name)
		if err != nil {
			return err
		}
		statements, err := fs.ReadFile(forPostgres(schema), name)
		if err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, string(statements)); err != nil {
			return err
		}
		applied = append(applied, version)
	}
	names, err := postgresTables(ctx, tx)
	if err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "TRUNCATE "+quoted(names...)); err != nil {
		return err
	}
	versions, err := database.NewStore(database.DialectPostgres, goose.DefaultTablename)
	if err != nil {
		return err
	}
	if err := versions.CreateVersionTable(ctx, tx); err != nil {
		return err
	}
	for _, version := range applied {
		if err := versions.Insert(ctx, tx, database.InsertRequest{Version: version}); err != nil {
			return err
		}
	}
	return nil
}

// tablesOf returns the tables of an SQLite database, each after those that it refers to. It fails unless the PostgreSQL
// database has the same tables and columns.
func tablesOf(ctx context.Context, from *sql.DB, to *sql.Tx) (tables []table, _ error) {
	// PostgreSQL accepts a reference only to an existing table, so the migrations create them in a suitable order.
	names, err := store.Collect(ctx, from, store.Single[string],
		`SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT GLOB 'sqlite_*' ORDER BY rowid`)
	if err != nil {
		return nil, err
	}
	created, err := postgresTables(ctx, to)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(names, created) {
		if name != goose.DefaultTablename && slices.Contains(names, name) != slices.Contains(created, name) {
			return nil, schemaDiffers(name)
		}
	}
	for _, name := range names {
		if name == goose.DefaultTablename {
			continue
		}
		t, err := describe(ctx, from, to, name)
		if err != nil {
			return nil, err
		}
		tables = append(tables, t)
	}
	return tables, nil
}

func schemaDiffers(table string) error {
	return fmt.Errorf("the table %s does not match this build's schema; use the build that runs the service", table)
}

// quoted returns a list of SQL identifiers.
func quoted(names ...string) string {
	list := make([]string, len(names))
	for i, name := range names {
		list[i] = pgx.Identifier{name}.Sanitize()
	}
	return strings.Join(list, ", ")
}
