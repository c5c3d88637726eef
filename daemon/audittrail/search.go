package audittrail

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// A Filter selects records. An empty field selects all. A text selects the records whose field starts with it.
type Filter struct {
	Since  time.Time `json:"since,omitzero"`
	Until  time.Time `json:"until,omitzero"` // exclusive
	Actor  string    `json:"actor,omitempty"`
	Action string    `json:"action,omitempty"`
	Target string    `json:"target,omitempty"`
	Failed bool      `json:"failed,omitempty"` // only the records whose result is neither OK nor Started
}

// Cursor returns the text that makes Search or Export continue after a record.
func (r Record) Cursor() string {
	return fmt.Sprintf("%d %q %d", r.Time.UnixMilli(), r.Chain, r.Sequence)
}

// Search returns at most limit records that follow a cursor, oldest first. The empty cursor is the beginning.
func (t *Trail) Search(ctx context.Context, f Filter, cursor string, limit int) ([]Record, error) {
	at, chain, sequence, err := parseCursor(cursor)
	if err != nil {
		return nil, err
	}
	if since := f.Since.UnixMilli(); since > at {
		at, chain, sequence = since, "", 0
	}
	where, args := `(time, chain, sequence) > ($1, $2, $3)`, []any{at, chain, sequence}
	and := func(condition string, arg any) {
		args = append(args, arg)
		where += fmt.Sprintf(" AND %s $%d", condition, len(args))
	}
	if !f.Until.IsZero() {
		and("time <", f.Until.UnixMilli())
	}
	for _, field := range [][2]string{{"actor", f.Actor}, {"action", f.Action}, {"target", f.Target}} {
		if field[1] != "" {
			and(fmt.Sprintf("substr(%s, 1, %d) =", field[0], len(field[1])), field[1])
		}
	}
	if f.Failed {
		and("result <>", OK)
		and("result <>", Started)
	}
	return t.read(ctx, where+` ORDER BY time, chain, sequence`, limit, args...)
}

// Logins returns at most limit of an actor's records with the action person.login, newest first. A nil Trail has none.
func (t *Trail) Logins(ctx context.Context, actor string, limit int) ([]Record, error) {
	if t == nil {
		return nil, nil
	}
	return t.read(ctx, `action = 'person.login' AND actor = $1 ORDER BY time DESC`, limit, actor)
}

// Export is like Search, but returns all records in the order that Verify needs: by chain, and then by sequence.
func (t *Trail) Export(ctx context.Context, cursor string, limit int) ([]Record, error) {
	_, chain, sequence, err := parseCursor(cursor)
	if err != nil {
		return nil, err
	}
	return t.read(ctx, `(chain, sequence) > ($1, $2) ORDER BY chain, sequence`, limit, chain, sequence)
}

func parseCursor(cursor string) (at int64, chain string, sequence int64, err error) {
	if cursor == "" {
		return math.MinInt64, "", math.MinInt64, nil
	}
	if _, err := fmt.Sscanf(cursor, "%d %q %d", &at, &chain, &sequence); err != nil {
		return 0, "", 0, reason.New(reason.BadRequest, "the cursor is not one that the service returned")
	}
	return at, chain, sequence, nil
}

func (t *Trail) read(ctx context.Context, where string, limit int, args ...any) ([]Record, error) {
	records, err := store.Collect(ctx, t.cfg.DB, func(r *Record) []any {
		return []any{
			&r.Chain, &r.Sequence, store.Millis(&r.Time), &r.Actor, &r.Action, &r.Target, &r.Result, &r.Detail,
			&r.Previous, &r.Hash,
		}
	},
		fmt.Sprintf(`SELECT chain, sequence, time, actor, action, target, result, detail, previous, hash
			FROM audit_records
		WHERE %s LIMIT %d`, where, limit), args...)
	for i := range records {
		records[i].Time = records[i].Time.UTC()
	}
	return records, err
}

// A Header begins an export. It says what the export claims to cover.
type Header struct {
	Organisation string    `json:"organisation"`
	Trail        string    `json:"trail"`
	Time         time.Time `json:"time"`   // when the export began
	Anchor       int64     `json:"anchor"` // the number of the newest anchor at that time
	Oldest       time.Time `json:"oldest"` // the time of the oldest record
}

// Header returns the header of an export that begins now.
func (t *Trail) Header(ctx context.Context, organisation string) (Header, error) {
	h := Header{Organisation: organisation, Time: t.cfg.Now().UTC()}
	err := t.cfg.DB.QueryRowContext(ctx,
		`SELECT trail, anchor, COALESCE((SELECT MIN(time) FROM audit_records), $1) FROM audit_state`,
		h.Time.UnixMilli()).Scan(&h.Trail, &h.Anchor, store.Millis(&h.Oldest))
	return h, err
}
