package foreign

import (
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"math/big"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

const (
	// PartSize is the largest number of entries in a Part.
	PartSize    = 2000
	importLease = time.Hour // after which an import that makes no progress is discarded

	// keyEntry begins a stored key hash. No serial has a tab, so a certificate cannot name a listed key as its serial.
	keyEntry = "key\t"
)

// A Note is a delivery note: a list of the devices that a CA admits.
type Note struct {
	CA       string    `json:"ca"`
	Name     string    `json:"name"`
	Entries  int       `json:"entries,omitempty"`
	Imported time.Time `json:"imported,omitzero"`
}

// A Part is one step of the import of a delivery note. The last step makes all entries count at once, and replaces an
// earlier note of the same name.
type Part struct {
	CA      string   `json:"ca"`
	Name    string   `json:"name"`
	Import  int64    `json:"import,omitempty"`  // from the answer to the previous step; zero starts an import
	Entries []string `json:"entries,omitempty"` // serials, or the SHA-256 of keys' SubjectPublicKeyInfo in hex
	Last    bool     `json:"last,omitempty"`
	Revoke  bool     `json:"revoke,omitempty"` // allows the replacement to drop enrolled devices
}

var (
	// noteSeparator finds the first separator that is not in a comment or between quotes.
	noteSeparator = regexp.MustCompile(`\A(?m:^#.*\n|"[^"]*"|[^",;\t])*([,;\t])`)
	noteHeading   = regexp.MustCompile(`(?i)^(sep=|(serial|key)([ _-]?(number|no\.?|hash))?)$`)
	// noteKey matches a SHA-256 as sha256sum and OpenSSL print it: before a file name, or with colons.
	noteKey = regexp.MustCompile(`^((?:[[:xdigit:]]{2}:?){32})(?: [ *].*)?$`)
)

// ReadNote reads the entries of a delivery note: the first field of each line of a CSV file, in UTF-8 or UTF-16. The
// separator is a comma, a semicolon or a tab, whichever comes first. It skips empty lines, lines that start with #, and
// a heading such as "serial".
func ReadNote(r io.Reader, file string) (entries []string, err error) {
	data, err := io.ReadAll(transform.NewReader(r, unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return nil, refused("%s: %v", file, err)
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data))
	lines := csv.NewReader(strings.NewReader(text))
	lines.Comment = '#'
	lines.FieldsPerRecord = -1
	if m := noteSeparator.FindStringSubmatch(text); m != nil {
		lines.Comma = rune(m[1][0])
	}
	for {
		fields, err := lines.Read()
		if err == io.EOF && len(entries) > 0 {
			return entries, nil
		} else if err == io.EOF {
			return nil, refused("%s lists no device", file)
		} else if err != nil {
			return nil, refused("%s: %v", file, err)
		}
		entry := strings.TrimSpace(fields[0])
		if entry == "" || entries == nil && noteHeading.MatchString(entry) {
			continue
		}
		if m := noteKey.FindStringSubmatch(entry); m != nil {
			entry = strings.ReplaceAll(m[1], ":", "")
		}
		if !profile.ValidIssuedSerial(entry) {
			line, _ := lines.FieldPos(0)
			return nil, refused("%s:%d: %.80q is neither a serial nor a key hash", file, line, entry)
		}
		entries = append(entries, entry)
	}
}

// normalise returns the spelling in which an entry is stored. Tools print serial numbers with and without colons,
// spaces and leading zeros.
func (v *vendor) normalise(entry string) string {
	if key, err := ledger.ParseHash(entry); err == nil {
		return fmt.Sprintf("%s%x", keyEntry, key)
	}
	n, ok := new(big.Int).SetString(strings.TrimPrefix(strings.NewReplacer(":", "", " ", "").Replace(entry), "0x"), 16)
	if ok && v.identifier.Source == ledger.FromSerialNumber {
		return n.Text(16)
	}
	return entry
}

// Import takes one step of an import, and returns the import's id.
func (r *Registry) Import(ctx context.Context, p Part) (int64, error) {
	v, err := r.vendor(ctx, p.CA)
	if err != nil {
		return 0, err
	}
	if !profile.ValidIssuedSerial(p.Name) || len(p.Entries) > PartSize {
		return 0, refused("the name %.80q is not 1 to 64 characters, or the step has more than %d entries",
			p.Name, PartSize)
	}
	now := r.cfg.Now().UnixMilli()
	stage := func(t *store.Tx) error {
		if p.Import == 0 {
			p.Import = 1 + rand.Int64N(1<<52) // JSON readers keep such a number exactly.
			t.Change(`INSERT INTO foreign_notes (id, ca, name, state, touched) VALUES ($1, $2, $3, 'open', $4)`,
				p.Import, p.CA, p.Name, now)
		}
		open, err := t.Exec(
			`UPDATE foreign_notes SET touched = $4 WHERE id = $1 AND ca = $2 AND name = $3 AND state = 'open'`,
			p.Import, p.CA, p.Name, now)
		if err != nil {
			return err
		}
		if open == 0 {
			return refused("the import of %s has ended or was idle for too long; start it again", p.Name)
		}
		for _, entry := range p.Entries {
			if !profile.ValidIssuedSerial(entry) {
				return refused("%.80q is neither a serial nor a key hash", entry)
			}
			t.Change(`INSERT INTO foreign_entries (entry, note) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
				v.normalise(entry), p.Import)
		}
		return nil
	}
	if err := store.Transact(ctx, r.cfg.DB, stage); err != nil {
		return p.Import, fmt.Errorf("storing the delivery notes: %w", err)
	}
	if !p.Last {
		return p.Import, nil
	}
	return p.Import, r.change(ctx, p.CA, p.Revoke, func(t *store.Tx) error {
		t.Change(discardNote, p.CA, p.Name)
		if !t.Change(`UPDATE foreign_notes SET state = 'active' WHERE id = $1 AND state = 'open'`, p.Import) {
			return unknown(p.CA)
		}
		return nil
	})
}

const discardNote = `UPDATE foreign_notes SET state = 'discarded' WHERE ca = $1 AND name = $2 AND state = 'active'`

// RemoveNote removes a delivery note. If no other note lists an enrolled device of it, revoke must be set.
func (r *Registry) RemoveNote(ctx context.Context, ca, name string, revoke bool) error {
	return r.change(ctx, ca, revoke, func(t *store.Tx) error {
		if !t.Change(discardNote, ca, name) {
			return refused("%.80s has no delivery note %.80q", ca, name)
		}
		return nil
	})
}

// Cursor returns the value that continues a list after the note.
func (n Note) Cursor() string { return n.CA + "/" + n.Name }

// Notes returns at most limit delivery notes that follow a cursor.
func (r *Registry) Notes(ctx context.Context, after string, limit int) ([]Note, error) {
	list, err := store.Collect(ctx, r.reads,
		func(n *Note) []any { return []any{&n.CA, &n.Name, store.Millis(&n.Imported), &n.Entries} },
		`SELECT ca, name, touched, (SELECT COUNT(*) FROM foreign_entries WHERE note = id) FROM foreign_notes
		WHERE state = 'active' AND ca || '/' || name > $1 ORDER BY ca || '/' || name LIMIT $2`, after, limit)
	return list, store.Wrap("listing the delivery notes", err)
}

// Sweep deletes discarded notes and abandoned imports. Call it regularly.
func (r *Registry) Sweep(ctx context.Context) error {
	_, err := r.cfg.DB.ExecContext(ctx,
		`UPDATE foreign_notes SET state = 'discarded' WHERE state = 'open' AND touched < $1`,
		r.cfg.Now().Add(-importLease).UnixMilli())
	if err != nil {
		return err
	}
	err = store.NewWriter(r.cfg.DB).Drain(ctx,
		`DELETE FROM foreign_entries WHERE (entry, note) IN (SELECT entry, note
		FROM foreign_notes CROSS JOIN foreign_entries WHERE state = 'discarded' AND note = id LIMIT 2000)`)
	if err != nil {
		return err
	}
	_, err = r.cfg.DB.ExecContext(ctx, `DELETE FROM foreign_notes WHERE state = 'discarded'
		AND NOT EXISTS (SELECT 1 FROM foreign_entries WHERE note = id)`)
	return err
}
