package audittrail

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// Admins is the value of Filter.Actor that selects the records of all admins.
const Admins = "admin:"

// A Filter selects records. An empty field selects all. A text that ends with a colon or a full stop selects the
// records whose field starts with it. Any other text must be the whole field, or all of it behind a colon, such
// as a DID.
//
// An index serves a period together with one of these: a whole field, [Admins] or Failed. For other filters, the
// database may read many records that it does not return.
type Filter struct {
	Since  time.Time `json:"since,omitzero"`
	Until  time.Time `json:"until,omitzero"` // exclusive
	Actor  string    `json:"actor,omitempty"`
	Action string    `json:"action,omitempty"`
	Target string    `json:"target,omitempty"`
	Failed bool      `json:"failed,omitempty"` // only the records whose result is neither OK nor Started
	// All adds the successful reads, and every step of a change. Without it, a change has one record for each target.
	All bool `json:"all,omitempty"`
	// NewestFirst reverses the order.
	NewestFirst bool `json:"newest_first,omitempty"`
}

// Cursor returns the text that makes Search or Export continue after a record.
func (r Record) Cursor() string {
	return fmt.Sprintf("%d %q %d", r.Time.UnixMilli(), r.Chain, r.Sequence)
}

// Search returns at most limit records that follow a cursor, oldest first unless the filter says otherwise. The empty
// cursor is the beginning.
func (t *Trail) Search(ctx context.Context, f Filter, cursor string, limit int) ([]Record, error) {
	at, chain, sequence, err := parseCursor(cursor)
	if err != nil {
		return nil, err
	}
	where := f.fields()
	first := f.Since.UnixMilli()
	last := int64(math.MaxInt64)
	if !f.Until.IsZero() {
		last = f.Until.UnixMilli() - 1
	}
	// The cursor narrows the period, so that the database has only one range to look up.
	order := `time, chain, sequence`
	if f.NewestFirst {
		order = `time DESC, chain DESC, sequence DESC`
		if cursor != "" {
			last = min(last, at)
			where.And(`time <> ? OR (chain, sequence) < (?, ?)`, at, chain, sequence)
		}
	} else if cursor != "" {
		first = max(first, at)
		where.And(`time <> ? OR (chain, sequence) > (?, ?)`, at, chain, sequence)
	}
	where.And(`time BETWEEN ? AND ?`, first, last)
	return t.read(ctx, where.String()+` ORDER BY `+order, limit, where.Args...)
}

// fields returns the conditions other than the period. The literals are those of the schema's partial indexes.
func (f Filter) fields() *store.Where {
	where := new(store.Where)
	for _, field := range [][2]string{{"actor", f.Actor}, {"action", f.Action}, {"target", f.Target}} {
		column, text := field[0], field[1]
		switch {
		case column == "actor" && text == Admins:
			where.And(`substr(actor, 1, 6) = 'admin:'`)
		case strings.HasSuffix(text, ":") || strings.HasSuffix(text, "."):
			where.AndIf(fmt.Sprintf(`substr(%s, 1, %d) = ?`, column, len(text)), text)
		case column == "action":
			where.AndIf(`action = ?`, text)
		default:
			text = strings.ToLower(text)
			where.AndIf(idOf(column)+` = ?`, text[strings.LastIndex(text, ":")+1:])
			end := fmt.Sprintf(`substr(':' || lower(%s), length(%[1]s) + 1 - %d)`, column, len(text))
			where.AndIf(end+` = ':' || ?`, text)
		}
	}
	if !f.All {
		where.And(lastStep(f.Action != ""))
	}
	if !f.All && (f.Action == "" || strings.HasSuffix(f.Action, ".")) {
		where.And(noRead())
	}
	if f.Failed {
		where.And(`result <> 'ok' AND result <> 'started'`)
	}
	return where
}

// TargetID returns the indexed SQL expression for the id in a record's target, such as a serial number, in lower case.
func TargetID() string { return idOf("target") }

// idOf returns the SQL for a column's part behind its last colon, in lower case. The schema has indexes of that.
func idOf(column string) string {
	return fmt.Sprintf(`lower(substr(%s, length(rtrim(%[1]s, replace(%[1]s, ':', ''))) + 1))`, column)
}

// noRead returns the condition that a record is not that of a successful read.
func noRead() string {
	return `(result <> 'ok' OR NOT (action LIKE '%.` + strings.Join(admin.ReadVerbs(), `' OR action LIKE '%.`) + `'))`
}

// lastStep returns the condition that no later step of its change says as much as the record r. A step stays if its
// result differs from the later ones, because a request can fail after a part of it has taken effect. With byAction,
// only a step with the same action replaces one that has ended, so that a search by action misses nothing.
func lastStep(byAction bool) string {
	later := `SELECT 1 FROM audit_records l WHERE l.change <> '' AND l.change = r.change AND l.sequence > r.sequence`
	same := `l.result || '' = r.result`
	if byAction {
		same += ` AND l.action || '' = r.action`
	}
	return `(change = '' OR NOT EXISTS (` + later + ` AND l.target = r.target
		AND (r.result = 'started' OR ` + same + `))
		AND (target <> '' OR result <> 'started' OR NOT EXISTS (` + later + `)))`
}

// Logins returns at most limit of an actor's records with the action person.login, newest first. A nil Trail has none.
func (t *Trail) Logins(ctx context.Context, actor string, limit int) ([]Record, error) {
	if t == nil {
		return nil, nil
	}
	// The concatenation keeps the database from choosing the index of actions, which has everybody's logins.
	where := Filter{Actor: actor, All: true}.fields()
	return t.read(ctx, `action || '' = 'person.login' AND `+where.String()+` ORDER BY time DESC`, limit, where.Args...)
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
			&r.Previous, &r.Hash, &r.Change,
		}
	},
		fmt.Sprintf(`SELECT chain, sequence, time, actor, action, target, result, detail, previous, hash, change
			FROM audit_records r WHERE %s LIMIT %d`, where, limit), args...)
	if err != nil {
		return nil, err
	}
	for i := range records {
		records[i].Time = records[i].Time.UTC()
	}
	return records, nil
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
