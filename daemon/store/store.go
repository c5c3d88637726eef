// Package store has the helpers for all code that uses SQL: a pool for reads, transactions, reading rows, and batching
// the writes of concurrent requests. Its subpackage servicedb opens the database of an operator's service. That is a
// separate package so that a node links neither its schema nor the PostgreSQL driver.
package store

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// A Querier is a DB, an sql.DB, a Tx or a Statements.
type Querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// Collect returns all rows of a query. columns returns the pointers into a value that a row is scanned to.
func Collect[T any](ctx context.Context, q Querier, columns func(*T) []any, query string, args ...any) ([]T, error) {
	rows, err := q.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var all []T
	for rows.Next() {
		var row T
		if err := rows.Scan(columns(&row)...); err != nil {
			return nil, err
		}
		all = append(all, row)
	}
	return all, rows.Err()
}

// Wrap says what was being done when a statement failed. It returns nil if err is nil.
func Wrap(doing string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", doing, err)
}

// Single is the columns function for a query with one column.
func Single[T any](v *T) []any { return []any{v} }

// Found scans a row, and reports whether the query returned one.
func Found(row *sql.Row, into ...any) (bool, error) {
	err := row.Scan(into...)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	return err == nil, err
}

// JSON returns a destination for Scan that decodes a column into v.
func JSON(v any) sql.Scanner { return jsonColumn{v} }

type jsonColumn struct{ v any }

func (c jsonColumn) Scan(value any) error {
	switch value := value.(type) {
	case string:
		return json.Unmarshal([]byte(value), c.v)
	case []byte:
		return json.Unmarshal(value, c.v)
	}
	return fmt.Errorf("a column of type %T is not JSON", value)
}

// Millis returns a destination for Scan that reads a time in Unix milliseconds.
func Millis(t *time.Time) sql.Scanner { return (*millisColumn)(t) }

type millisColumn time.Time

func (c *millisColumn) Scan(value any) error {
	var millis sql.NullInt64
	if err := millis.Scan(value); err != nil {
		return err
	}
	*c = millisColumn(time.UnixMilli(millis.Int64))
	return nil
}

// Nullable turns an empty string into NULL.
func Nullable(s string) sql.NullString { return sql.NullString{String: s, Valid: s != ""} }

// Affected takes the results of ExecContext, and returns the number of rows that the statement changed.
func Affected(result sql.Result, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// Changed takes the results of ExecContext, and reports whether the statement changed a row.
func Changed(result sql.Result, err error) (bool, error) {
	n, err := Affected(result, err)
	return n > 0, err
}
