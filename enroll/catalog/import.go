package catalog

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxPartBytes = 900 << 10 // of the JSON of one Part's rows; the admin API accepts 1 MiB
	pageRows     = 2000      // rows that one transaction writes, checks or deletes, so that enrolment never waits long
	pagesPerStep = 25        // pages that one call of Advance checks
	insertRows   = 16        // rows in one INSERT
	importLease  = time.Hour // after which an import that makes no progress is discarded
)

// ImportOptions are the options of an import.
type ImportOptions struct {
	File string `json:"file"` // the name that errors show
	// Replace removes the devices that the import does not have.
	Replace bool `json:"replace,omitempty"`
	// DryRun makes all checks and changes nothing.
	DryRun bool `json:"dry_run,omitempty"`
}

// A Part is one step of an import: more rows, or the request to finish.
type Part struct {
	ImportOptions
	Import int64 `json:"import,omitempty"` // from the previous Progress; zero starts an import
	Rows   []Row `json:"rows,omitempty"`
	// Finish checks the names of all rows against each other and commits them. Repeat it until Progress.Done is set.
	Finish bool `json:"finish,omitempty"`
}

// Progress is the answer to a Part.
type Progress struct {
	Import int64 `json:"import"`
	Done   bool  `json:"done,omitempty"`
}

// An Importer is a Catalog, or a client of its admin API.
type Importer interface {
	Advance(ctx context.Context, part Part) (Progress, error)
}

// Import adds rows to the inventory, or replaces those of the same devices. Either all of them take effect, or none. It
// returns their number.
func Import(ctx context.Context, to Importer, rows iter.Seq2[Row, error], opts ImportOptions) (count int, err error) {
	part := Part{ImportOptions: opts}
	size := 0
	send := func() (bool, error) {
		progress, err := to.Advance(ctx, part)
		if err != nil {
			return false, err
		}
		part.Import = progress.Import
		part.Rows = nil
		size = 0
		return progress.Done, nil
	}
	for row, err := range rows {
		if err != nil {
			return 0, err
		}
		rowSize := len(encode(row))
		if len(part.Rows) == pageRows || size+rowSize > maxPartBytes {
			if _, err := send(); err != nil {
				return 0, err
			}
		}
		part.Rows = append(part.Rows, row)
		size += rowSize
		count++
	}
	part.Finish = true
	for {
		done, err := send()
		if err != nil {
			return count, err
		}
		if done {
			return count, nil
		}
	}
}

// Advance takes one step of an import. After a refusal, the import is discarded.
func (c *Catalog) Advance(ctx context.Context, part Part) (Progress, error) {
	if part.Import == 0 {
		part.Import = 1 + rand.Int64N(1<<52) // JSON readers keep such a number exactly.
		_, err := c.cfg.DB.ExecContext(ctx, `INSERT INTO inventory_imports (id, touched) VALUES ($1, $2)`,
			part.Import, c.cfg.Now().UnixMilli())
		if err != nil {
			return Progress{Import: part.Import}, err
		}
	}
	done, err := c.applyPart(ctx, part)
	if _, refused := reason.CodeOf(err); refused {
		// If this fails, the import's lease ends it.
		_, _ = c.cfg.DB.ExecContext(ctx, `UPDATE inventory_imports SET revision = -1 WHERE id = $1 AND revision = 0`,
			part.Import)
	}
	return Progress{Import: part.Import, Done: done}, err
}

// applyPart stages a part's rows and, if the part asks for that, works on finishing the import. It reports whether the
// import has taken effect.
func (c *Catalog) applyPart(ctx context.Context, part Part) (bool, error) {
	if len(part.Rows) > 0 {
		if err := c.stage(ctx, part); err != nil {
			return false, err
		}
	}
	if !part.Finish {
		return false, nil
	}
	for range pagesPerStep {
		done, err := c.finishPage(ctx, part)
		if err != nil {
			return false, err
		}
		if done {
			return true, nil
		}
	}
	return false, nil
}

func ended(part Part) error {
	return invalidRow(part.File, 0, "the import has ended or was idle for too long; start it again")
}

// stage checks rows and stores them, with the names that their templates give them.
func (c *Catalog) stage(ctx context.Context, part Part) error {
	var rows, names [][]any
	programs := map[string][]*authority.Program{}
	for _, row := range part.Rows {
		if err := row.check(); err != nil {
			return invalidRow(part.File, row.Line, "%v", err)
		}
		reserved, err := c.namesOf(ctx, row, programs)
		if err != nil {
			return restate(err, reason.InventoryInvalid, position(part.File, row.Line)+": ")
		}
		rows = append(rows, []any{row.Device(), part.Import, row.Line, row.Template, encode(row.Attributes)})
		for _, n := range reserved {
			names = append(names, []any{row.Device(), part.Import, n.scope, n.label})
		}
	}
	return store.Transact(ctx, c.cfg.DB, func(t *store.Tx) error {
		open, err := t.Exec(`UPDATE inventory_imports SET touched = $2, checked_at = -1 WHERE id = $1 AND revision = 0`,
			part.Import, c.cfg.Now().UnixMilli())
		if err != nil {
			return err
		}
		if open == 0 {
			return ended(part)
		}
		inserted := insert(t, `inventory_rows (device, import_id, line, template, attributes)`, rows)
		if err := t.Err(); err != nil {
			return err
		}
		if inserted < len(rows) {
			return invalidRow(part.File, 0, "the import has a device twice")
		}
		insert(t, `inventory_names (device, import_id, scope, label)`, names)
		return nil
	})
}

// insert inserts rows with few statements, and returns how many were new.
func insert(t *store.Tx, table string, rows [][]any) (count int) {
	for group := range slices.Chunk(rows, insertRows) {
		var values strings.Builder
		args := slices.Concat(group...)
		for i := range args {
			separator := ", "
			if i%len(group[0]) == 0 {
				separator = "), ("
			}
			fmt.Fprintf(&values, "%s$%d", separator, i+1)
		}
		// t keeps the error.
		n, _ := t.Exec(`INSERT INTO `+table+` VALUES `+values.String()[len("), "):]+`) ON CONFLICT DO NOTHING`, args...)
		count += int(n)
	}
	return count
}

// namesOf applies a row's template and returns the names that result. A row without a template does not show its
// device's profile, so it must suit one of the defaults that the operator has chosen. programs is a cache.
func (c *Catalog) namesOf(
	ctx context.Context, row Row, programs map[string][]*authority.Program,
) (names []name, err error) {
	if programs[row.Template] == nil {
		if programs[row.Template], err = c.candidates(ctx, row.Template); err != nil {
			return nil, err
		}
	}
	suits := false
	var firstRefusal error
	for _, p := range programs[row.Template] {
		d, err := c.Draft(ctx, row.request(p))
		if _, refused := reason.CodeOf(err); refused {
			if firstRefusal == nil {
				firstRefusal = err
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		names = append(names, c.ClaimOf(row.request(p), d).names...)
		suits = true
	}
	if suits {
		return names, nil
	}
	return nil, firstRefusal
}

func (c *Catalog) candidates(ctx context.Context, template string) (programs []*authority.Program, err error) {
	names := []string{template}
	if template == "" {
		names, err = store.Collect(ctx, c.reads, store.Single[string],
			`SELECT DISTINCT template FROM template_defaults WHERE template <> profile`)
		if err != nil {
			return nil, err
		}
		if len(names) == 0 {
			names = []string{string(authority.SmallCell)}
		}
	}
	for _, name := range names {
		p, err := c.deviceProgram(ctx, name)
		if err != nil {
			return nil, err
		}
		programs = append(programs, p)
	}
	return programs, nil
}

// pageEnd returns the last device of the page of an import's rows that follows after, or "" if there is no such page.
func pageEnd(t *store.Tx, id int64, after string) (last string, err error) {
	_, err = t.Row(`SELECT COALESCE(MAX(device), '')
		FROM (SELECT device FROM inventory_rows WHERE import_id = $1 AND device > $2
		ORDER BY device LIMIT $3) page`, []any{id, after, pageRows}, &last)
	return last, err
}

// finishPage checks the next page of an import, or commits the import if none is left. The checks start again whenever
// the catalog has changed.
func (c *Catalog) finishPage(ctx context.Context, part Part) (done bool, err error) {
	err = store.Transact(ctx, c.cfg.DB, func(t *store.Tx) error {
		var current, revision, checkedAt int64
		var after string
		// t keeps the error.
		_, _ = t.Row(`UPDATE catalog_revision SET revision = revision RETURNING revision`, nil, &current)
		found, err := t.Row(`UPDATE inventory_imports SET touched = $2 WHERE id = $1 AND revision >= 0
			RETURNING revision, checked_at, checked_to`, []any{part.Import, c.cfg.Now().UnixMilli()}, &revision,
			&checkedAt, &after)
		if err != nil {
			return err
		}
		if !found {
			return ended(part)
		}
		if revision > 0 { // The client has missed the answer.
			done = true
			return nil
		}
		if checkedAt != current {
			after = ""
		}
		last, err := pageEnd(t, part.Import, after)
		if err != nil {
			return err
		}
		if last == "" {
			done = true
			return commit(t, part, current+1)
		}
		t.Change(`UPDATE inventory_imports SET checked_at = $2, checked_to = $3 WHERE id = $1`,
			part.Import, current, last)
		return c.checkPage(t, part, after, last)
	})
	if err != nil {
		return false, err
	}
	return done, nil
}

func commit(t *store.Tx, part Part, revision int64) error {
	if part.DryRun {
		_, err := t.Exec(`UPDATE inventory_imports SET revision = -1 WHERE id = $1`, part.Import)
		return err
	}
	if part.Replace {
		t.Change(`UPDATE inventory_imports SET revision = -1, swept = 0 WHERE revision > 0`)
	}
	t.Change(`UPDATE inventory_imports SET revision = $2 WHERE id = $1`, part.Import, revision)
	_, err := t.Exec(`UPDATE catalog_revision SET revision = $1`, revision)
	return err
}

// checkPage refuses the rows of an import in a range of devices if their template is gone, or if another device or a
// system would have one of their names after the import. A name that only another device's certificate has is accepted,
// so that a replacement can be prepared. The CA certifies it once that certificate is revoked.
func (c *Catalog) checkPage(t *store.Tx, part Part, after, last string) error {
	const page = ` WHERE p.import_id = $2 AND p.device > $3 AND p.device <= $4 `
	const pageNames = page + `AND n.device = p.device AND n.import_id = p.import_id `
	var line, otherLine int
	var n name
	var other string
	found, err := t.Row(`SELECT p.line, n.scope, n.label, o.device,
			COALESCE((SELECT line FROM inventory_rows WHERE device = o.device AND import_id = $2), 0)
		FROM inventory_rows p CROSS JOIN inventory_names n CROSS JOIN inventory_names o`+pageNames+`
		AND o.scope = n.scope AND o.label = n.label AND o.device <> n.device AND (o.import_id = $2 OR $5 AND `+reserved+
		`
			AND NOT EXISTS (SELECT 1 FROM inventory_rows WHERE device = o.device AND import_id = $2))
		UNION ALL SELECT p.line, n.scope, n.label, '', 0
		FROM inventory_rows p CROSS JOIN inventory_names n CROSS JOIN certified_names c`+
		pageNames+`AND c.scope = n.scope AND c.label IN (n.label, '*') AND c.device = '' AND `+certified+` LIMIT 1`,
		[]any{c.cfg.Now().UnixMilli(), part.Import, after, last, !part.Replace}, &line, &n.scope, &n.label,
		&other, &otherLine)
	switch {
	case err != nil:
		return err
	case found && otherLine > 0:
		return invalidRow(part.File, max(line, otherLine), "%s is also on line %d", n, min(line, otherLine))
	case found:
		return invalidRow(part.File, line, "%s belongs to %s", n, describeHolder(other))
	}
	templates, err := store.Collect(t.Context(), t, store.Single[string],
		`SELECT DISTINCT template FROM inventory_rows WHERE import_id = $1 AND device > $2 AND device <= $3`,
		part.Import, after, last)
	if err != nil {
		return err
	}
	for _, template := range templates {
		if err := Use(t, template); err != nil {
			return restate(err, reason.InventoryInvalid, part.File+": ")
		}
	}
	return nil
}

// Sweep deletes the rows that later imports have replaced, and those of discarded and abandoned imports. Call it
// regularly. Several instances may do so at the same time.
func (c *Catalog) Sweep(ctx context.Context) error {
	_, err := c.cfg.DB.ExecContext(ctx,
		`UPDATE inventory_imports SET revision = -1 WHERE revision = 0 AND touched < $1`,
		c.cfg.Now().Add(-importLease).UnixMilli())
	if err != nil {
		return fmt.Errorf("deleting old imports: %w", err)
	}
	imports, err := store.Collect(ctx, c.reads, func(i *[2]int64) []any { return []any{&i[0], &i[1]} },
		`SELECT id, revision FROM inventory_imports WHERE revision <> 0 AND swept = 0`)
	if err != nil {
		return fmt.Errorf("deleting old imports: %w", err)
	}
	var failures []error // An import that cannot be swept must not keep the rows of the others.
	for _, i := range imports {
		if err := c.sweep(ctx, i[0], i[1]); err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) > 0 {
		return fmt.Errorf("deleting old imports: %w", failures[0])
	}
	_, err = c.cfg.DB.ExecContext(ctx, `DELETE FROM inventory_imports WHERE swept = 1
		AND NOT EXISTS (SELECT 1 FROM inventory_rows WHERE import_id = inventory_imports.id)`)
	return store.Wrap("deleting old imports", err)
}

func (c *Catalog) sweep(ctx context.Context, id, revision int64) error {
	const page = `device IN (SELECT device FROM inventory_rows WHERE import_id = $1 AND device > $2 AND device <= $3)
		AND `
	for after := ""; ; {
		var last string
		err := store.Transact(ctx, c.cfg.DB, func(t *store.Tx) (err error) {
			t.Change(`UPDATE catalog_revision SET revision = revision`) // so that deletions cannot deadlock
			last, err = pageEnd(t, id, after)
			if err != nil {
				return err
			}
			switch {
			case last == "":
				t.Change(`UPDATE inventory_imports SET swept = 1 WHERE id = $1 AND revision = $2`, id, revision)
			case revision < 0:
				deleteRows(t, page+`import_id = $1`, id, after, last)
			default:
				deleteRows(t, page+revisionOfRow+` BETWEEN 1 AND $4`, id, after, last, revision-1)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if last == "" {
			return nil
		}
		after = last
	}
}
