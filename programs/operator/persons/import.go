package persons

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/person"
)

// Import sends the rows that next returns to a service in batches, until next returns io.EOF. It passes the result of
// each row to report, in order. After an error, the import can be repeated.
func Import(
	ctx context.Context, api *admin.Client, next func() (person.Row, error), report func(person.Row, EnrolResult),
) error {
	b := new(importBatch)
	for done := false; !done; {
		row, err := next()
		done = err == io.EOF
		if err != nil && !done {
			return err
		}
		if done || !b.add(row) {
			if err := b.send(ctx, api, report); err != nil {
				return fmt.Errorf("importing from line %d on (run the command again to finish): %w",
					b.rows[0].Line, err)
			}
			b = new(importBatch)
			b.add(row)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// An importBatch is as many lines of a file as two requests can apply. The changes go first, and then the enrolments.
type importBatch struct {
	rows     []person.Row
	update   UpdateRequest
	enrol    EnrolRequest
	enrolled map[string]bool // the handles in enrol
	size     int
}

// add adds a row, unless the batch is full or the row must follow one of its enrolments.
func (b *importBatch) add(row person.Row) bool {
	const maxBytes = 900 << 10 // The admin API takes 1 MiB.
	follows := row.Change != nil && (b.enrolled[row.Handle()] || b.enrolled[row.Change.NewPhone])
	if b.size >= maxBytes || len(b.rows) == person.MaxEnrolments || follows {
		return false
	}
	if b.rows == nil {
		b.enrolled = map[string]bool{}
	}
	b.rows = append(b.rows, row)
	if row.Err != nil {
		return true // The row is only reported.
	}
	var encoded []byte
	if row.Change != nil {
		b.update.Changes = append(b.update.Changes, *row.Change)
		encoded, _ = json.Marshal(row.Change)
	} else {
		b.enrol.Persons = append(b.enrol.Persons, row.Enrolment)
		b.enrolled[row.Handle()] = true
		encoded, _ = json.Marshal(row.Enrolment)
	}
	b.size += len(encoded)
	return true
}

// send applies the batch and reports each row's result, in order.
func (b *importBatch) send(ctx context.Context, c *admin.Client, report func(person.Row, EnrolResult)) error {
	changed, err := SendBatch(ctx, c, "update", b.update, len(b.update.Changes))
	if err != nil {
		return err
	}
	enrolled, err := SendBatch(ctx, c, "enrol", b.enrol, len(b.enrol.Persons))
	if err != nil {
		return err
	}
	for _, row := range b.rows {
		switch {
		case row.Err != nil:
			report(row, Refusal(row.Err))
		case row.Change != nil:
			report(row, changed[0])
			changed = changed[1:]
		default:
			report(row, enrolled[0])
			enrolled = enrolled[1:]
		}
	}
	return nil
}

// SendBatch posts a request with n items to the route enrol or update.
func SendBatch(ctx context.Context, api *admin.Client, route string, request any, n int) ([]EnrolResult, error) {
	if n == 0 {
		return nil, nil
	}
	var response EnrolResponse
	if err := api.Call(ctx, http.MethodPost, Path+route, request, &response); err != nil {
		return nil, err
	}
	if len(response.Results) != n {
		return nil, fmt.Errorf("the service returned %d results for %d persons", len(response.Results), n)
	}
	return response.Results, nil
}
