package audittrail

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/daemon/store"
)

// Recent is the number of newest records in which [Trail.Find] also searches the details. They have no index, because
// every certificate and every login would have to write it.
const Recent = 10_000

// separators end a word in a record. The last two have a meaning in a pattern for LIKE.
const separators = ` :="[,./-%\`

// Find returns up to limit records of changes, newest first, in which a text starts the time, the action, the
// reason for a refusal, or the id of the actor or the target. In the [Recent] records, it may start any word.
func (t *Trail) Find(ctx context.Context, text string, limit int) ([]Record, error) {
	const candidates = 400 // A change has several steps, of which one is returned.
	text = store.Fold(text)
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(separators, r) })
	period := store.Period(text)
	// The first pattern is cheap. The second one asks that each of the words starts a word of the record.
	args := []any{"%" + strings.Join(words, "%") + "%", "% " + strings.Join(words, "% ") + "%", period.From, period.To}
	const line = `lower(' ' || actor || ' ' || action || ' ' || target || ' ' || result || ' ' || detail)`
	spaced := line
	for _, separator := range separators {
		spaced = fmt.Sprintf(`replace(%s, '%c', ' ')`, spaced, separator)
	}
	matches := `(time >= $3 AND time < $4 OR ` + line + ` LIKE $1 AND ` + spaced + ` LIKE $2) AND ` + noRead()

	recent := fmt.Sprintf(`(SELECT * FROM audit_records ORDER BY time DESC LIMIT %d) recent`, Recent)
	const source = `SELECT * FROM (SELECT chain, sequence FROM %s WHERE %s LIMIT %d) found`
	sources := []string{
		fmt.Sprintf(source, recent, matches, candidates),
		fmt.Sprintf(source, `audit_records`, `time >= $3 AND time < $4 AND `+noRead()+` ORDER BY time DESC`,
			candidates),
	}
	id := text[strings.LastIndex(text, ":")+1:]
	for _, l := range []store.Lookup{
		{Column: idOf("actor"), Prefix: id, Only: noRead()},
		{Column: idOf("target"), Prefix: id, Only: noRead()},
		{Column: `action`, Prefix: text, Only: noRead()},
		{Column: `result`, Prefix: text, Only: `result <> 'ok' AND result <> 'started'`},
	} {
		l.Key = `chain, sequence`
		l.Table = `audit_records`
		l.Then = `time DESC`
		sources = append(sources, `SELECT * FROM (`+l.Query(len(args)+1, candidates)+`) found`)
		args = slices.Concat(args, l.Args())
	}
	return t.read(ctx, `(chain, sequence) IN (SELECT chain, sequence FROM (`+strings.Join(sources, ` UNION ALL `)+`) a)
		AND `+matches+` AND `+lastStep(false)+` ORDER BY time + 0 DESC, sequence DESC`, limit, args...)
}
