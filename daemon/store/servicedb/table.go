package servicedb

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorate-pki/quorate/daemon/store"
)

// A table is one table that [Move] copies.
type table struct {
	name    string
	columns []column
}

type column struct {
	name     string
	kind     string         // PostgreSQL's name of the type
	sequence sql.NullString // the sequence that numbers new rows
}

// describe reads a table's columns from PostgreSQL, and checks that SQLite has the same.
func describe(ctx context.Context, from *sql.DB, to *sql.Tx, name string) (table, error) {
	columns, err := store.Collect(ctx, to, func(c *column) []any { return []any{&c.name, &c.kind, &c.sequence} },
		`SELECT column_name, data_type, pg_get_serial_sequence(quote_ident(table_name), column_name)
		FROM information_schema.columns WHERE table_schema = current_schema() AND table_name = $1
		ORDER BY ordinal_position`, name)
	if err != nil {
		return table{}, err
	}
	names, err := store.Collect(ctx, from, store.Single[string],
		`SELECT name FROM pragma_table_info($1) ORDER BY cid`, name)
	if err != nil {
		return table{}, err
	}
	t := table{name, columns}
	if !slices.Equal(names, t.names()) {
		return t, schemaDiffers(name)
	}
	return t, nil
}

func (t table) names() (names []string) {
	for _, c := range t.columns {
		names = append(names, c.name)
	}
	return names
}

// read starts to read all rows.
func (t table) read(ctx context.Context, db store.Querier) (*cursor, error) {
	rows, err := db.QueryContext(ctx, "SELECT "+quoted(t.names()...)+" FROM "+quoted(t.name))
	return &cursor{rows, t.columns}, err
}

// A cursor reads a table from either database. It implements pgx.CopyFromSource.
type cursor struct {
	*sql.Rows
	columns []column
}

// Values returns the current row. Each value is nil, an int64, a string or a []byte. SQLite does not enforce types, so
// the column decides between the last two.
func (c *cursor) Values() ([]any, error) {
	values := make([]any, len(c.columns))
	into := make([]any, len(c.columns))
	for i := range values {
		into[i] = &values[i]
	}
	if err := c.Scan(into...); err != nil {
		return nil, err
	}
	for i, value := range values {
		switch value := value.(type) {
		case string:
			if c.columns[i].kind == "bytea" {
				values[i] = []byte(value)
			}
		case []byte:
			if c.columns[i].kind == "text" {
				values[i] = string(value)
			} else if value == nil { // This is an empty value, which pgx would take for NULL.
				values[i] = []byte{}
			}
		}
	}
	return values, nil
}

// copy copies the rows, and moves the table's sequences behind them. tx is the open transaction of to.
func (t table) copy(ctx context.Context, from *sql.DB, to *sql.Conn, tx *sql.Tx) (n int64, _ error) {
	rows, err := t.read(ctx, from)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	err = to.Raw(func(conn any) (err error) {
		n, err = conn.(*stdlib.Conn).Conn().CopyFrom(ctx, pgx.Identifier{t.name}, t.names(), rows)
		return err
	})
	if err != nil {
		return n, err
	}
	for _, c := range t.columns {
		if !c.sequence.Valid {
			continue
		}
		_, err = tx.ExecContext(ctx, "SELECT setval($1, MAX("+quoted(c.name)+")) FROM "+quoted(t.name), c.sequence)
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// compare reads the table from both databases, and fails unless they have the same rows.
func (t table) compare(ctx context.Context, original, copied store.Querier) error {
	want, err := t.digest(ctx, original)
	if err != nil {
		return err
	}
	got, err := t.digest(ctx, copied)
	if err != nil {
		return err
	}
	if got.Cmp(want) != 0 {
		return errors.New("the copy differs from the original")
	}
	return nil
}

// digest returns the sum of the rows' hashes. It does not depend on their order, which differs between the databases.
func (t table) digest(ctx context.Context, db store.Querier) (*big.Int, error) {
	rows, err := t.read(ctx, db)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	sum := new(big.Int)
	for rows.Next() {
		values, err := rows.Values()
		if err != nil {
			return nil, err
		}
		hash := sha256.New()
		for _, value := range values {
			fmt.Fprintf(hash, "%T %x,", value, value)
		}
		sum.Add(sum, new(big.Int).SetBytes(hash.Sum(nil)))
	}
	return sum, rows.Err()
}
