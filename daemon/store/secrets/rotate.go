package secrets

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

// RetiredSuffix ends the name of the file to which RemoveOldKeys moves keys. Older backups need them.
const RetiredSuffix = ".retired"

// A KeyUse describes a key of the file.
type KeyUse struct {
	ID      string `json:"id"`
	Current bool   `json:"current"` // whether it encrypts new values
	Values  int64  `json:"values"`  // how many values in the database need it
}

// Keys describes the keys of the file, oldest first.
func (s *Store) Keys(ctx context.Context) ([]KeyUse, error) {
	_, uses, err := s.survey(ctx)
	return uses, err
}

func (s *Store) survey(ctx context.Context) (keys []key, uses []KeyUse, err error) {
	keys, err = s.reload()
	if err != nil {
		return nil, nil, err
	}
	current, err := s.current(ctx, s.cfg.DB)
	if err != nil {
		return nil, nil, err
	}
	for _, k := range keys {
		use := KeyUse{ID: hex.EncodeToString(k.id), Current: k.line == current.line}
		for column := range columns() {
			var n int64
			table, name, _ := strings.Cut(column, ".")
			query := fmt.Sprintf(`SELECT count(*) FROM %s WHERE substr(%s, 1, %d) = $1`, table, name, idSize)
			if err := s.cfg.DB.QueryRowContext(ctx, query, k.id).Scan(&n); err != nil {
				return nil, nil, err
			}
			use.Values += n
		}
		uses = append(uses, use)
	}
	return keys, uses, nil
}

// AddKey appends a new key to the file and returns its id.
func (s *Store) AddKey() (id string, err error) {
	keys, err := s.reload()
	if err != nil {
		return "", err
	}
	added, err := parseKeys(newLine())
	if err != nil {
		return "", err
	}
	return hex.EncodeToString(added[0].id), durable.WriteFile(s.cfg.File, format(slices.Concat(keys, added)), 0o600)
}

// Rotate makes the file's last key the current one, and encrypts all values under it. Each value changes on its own, so
// the service can keep running and an interrupted call loses nothing. A second call finishes the work.
func (s *Store) Rotate(ctx context.Context) error {
	if err := s.Check(ctx); err != nil { // An instance with an outdated file must not bring an old key back.
		return err
	}
	keys := *s.keys.Load()
	last := keys[len(keys)-1]
	_, err := s.cfg.DB.ExecContext(ctx, `UPDATE secrets SET secret = $1 WHERE name = $2`,
		last.encrypt("secrets.secret", marker, nil), marker)
	if err != nil {
		return err
	}
	// A damaged value must keep neither the other columns under the old key, nor their old values in the files.
	for column, id := range columns() {
		err = errors.Join(err, s.rotateColumn(ctx, column, id, last))
	}
	scrubErr := store.Scrub(ctx, s.cfg.DB)
	if err != nil {
		return err
	}
	return scrubErr
}

// rotateColumn skips a value that it cannot decrypt, and reports that at the end.
func (s *Store) rotateColumn(ctx context.Context, column, id string, to key) (damaged error) {
	type row struct {
		id       any
		old, new []byte
	}
	table, name, _ := strings.Cut(column, ".")
	after := ""
	args := []any{to.id}
	for {
		rows, err := store.Collect(ctx, s.cfg.DB, func(r *row) []any { return []any{&r.id, &r.old} }, fmt.Sprintf(
			`SELECT %[1]s, %[2]s FROM %[3]s WHERE substr(%[2]s, 1, %[4]d) <> $1 %[5]s ORDER BY %[1]s LIMIT 1000`,
			id, name, table, idSize, after), args...)
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			return damaged
		}
		after = "AND " + id + " > $2"
		args = []any{to.id, rows[len(rows)-1].id}
		var readable []row
		for _, r := range rows {
			if secret, err := s.Decrypt(column, r.id, r.old); err != nil {
				damaged = err
			} else {
				readable = append(readable, row{r.id, r.old, to.encrypt(column, r.id, secret)})
			}
		}
		// The condition keeps a value that has changed in the meantime.
		_, err = store.ExecEach(ctx, s.cfg.DB, fmt.Sprintf(`UPDATE %s SET %s = $1 WHERE %s = $2 AND %[2]s = $3`,
			table, name, id), readable,
			func(r row) []any { return []any{r.new, r.id, r.old} })
		if err != nil {
			return err
		}
	}
}

// RemoveOldKeys moves the keys before the current one to the file with RetiredSuffix, and returns their ids. It fails
// if the database still needs one of them.
func (s *Store) RemoveOldKeys(ctx context.Context) (ids []string, err error) {
	keys, uses, err := s.survey(ctx)
	if err != nil {
		return nil, err
	}
	n := slices.IndexFunc(uses, func(u KeyUse) bool { return u.Current })
	if n <= 0 {
		return nil, nil
	}
	for _, use := range uses[:n] {
		ids = append(ids, use.ID)
		if use.Values > 0 {
			return nil, reason.New(reason.BadRequest, "%d values still need the key %s; rotate the secrets first",
				use.Values, use.ID)
		}
	}
	retired, err := os.ReadFile(s.cfg.File + RetiredSuffix)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := durable.WriteFile(s.cfg.File+RetiredSuffix, append(retired, format(keys[:n])...), 0o600); err != nil {
		return nil, err
	}
	return ids, durable.WriteFile(s.cfg.File, format(keys[n:]), 0o600)
}

func format(keys []key) []byte {
	var file bytes.Buffer
	for _, k := range keys {
		file.WriteString(k.line)
	}
	return file.Bytes()
}
