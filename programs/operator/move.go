package operator

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/operator/accounts"
	"github.com/quorate-pki/quorate/reason"
)

// MovedSuffix is appended to the name of an SQLite database that was moved to PostgreSQL.
const MovedSuffix = ".before-postgres"

// MoveDatabase copies the SQLite database of a stopped service to an empty PostgreSQL database, as [servicedb.Move]
// does. It then changes the setting database in file, from which cfg was read, and leaves every other byte of that file
// as it is. The file gets the mode 0600, because the URL may have a password.
func MoveDatabase(ctx context.Context, cfg *Config, file, to string, now func() time.Time) (servicedb.Moved, error) {
	var moved servicedb.Moved
	old := cfg.SQLite()
	if old == "" {
		return moved, reason.New(reason.DatabaseNotMoved, "the database of %s is in PostgreSQL already", file)
	}
	file, err := filepath.EvalSymlinks(file)
	if err != nil {
		return moved, err
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return moved, err
	}
	if content, err = replaceSetting(content, "database", to); err != nil {
		return moved, err
	}
	// The new file is written first, and put in place last. A folder that cannot be written thus leaves no copy behind.
	var moveErr error
	err = durable.Write(file, 0o600, func(w io.Writer) error {
		if _, err := w.Write(content); err != nil {
			return err
		}
		moved, moveErr = servicedb.Move(ctx, old, to)
		return moveErr
	})
	switch {
	case moveErr != nil:
		return moved, moveErr
	case err != nil && moved.Tables > 0:
		return moved, fmt.Errorf("the copy is complete; set database to its URL by hand: %w", err)
	case err != nil:
		return moved, reason.New(reason.DatabaseNotMoved, "%v", err)
	}
	next := *cfg
	next.Database = to
	event := audittrail.Event{Action: "database.move"}
	recordErr := locally(ctx, &next, now, &event, func(accounts.Config) error { return nil })
	// The old file is out of date from now on, so it is set aside even if the audit record has failed.
	renameErr := os.Rename(old, old+MovedSuffix)
	if err := errors.Join(recordErr, renameErr); err != nil {
		return moved, fmt.Errorf("the database has moved, but a last step failed: %w", err)
	}
	return moved, nil
}

// replaceSetting returns a JSON object in which one field has a new value.
func replaceSetting(object []byte, name, value string) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(object))
	if _, err := d.Token(); err != nil {
		return nil, err
	}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return nil, err
		}
		var old json.RawMessage
		if err := d.Decode(&old); err != nil {
			return nil, err
		}
		if key, _ := key.(string); strings.EqualFold(key, name) { // The decoder ignores case too.
			var encoded bytes.Buffer
			e := json.NewEncoder(&encoded)
			e.SetEscapeHTML(false) // A URL has ampersands.
			if err := e.Encode(value); err != nil {
				return nil, err
			}
			end := int(d.InputOffset())
			return slices.Concat(object[:end-len(old)], bytes.TrimSpace(encoded.Bytes()), object[end:]), nil
		}
	}
	return nil, fmt.Errorf("the configuration has no setting %s", name)
}
