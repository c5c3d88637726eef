package stepca

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/dgraph-io/badger"
	"github.com/smallstep/certificates/db"
	"github.com/smallstep/nosql"
)

// A database is an open database of step-ca. It creates no tables, although smallstep's constructors ask for that.
type database struct {
	nosql.DB
	name      string // for messages
	temporary string // the directory of a copy, or empty
}

// CreateTable does nothing.
func (*database) CreateTable([]byte) error { return nil }

// Close closes the database, and removes it if it is a copy.
func (d *database) Close() error { return errors.Join(d.DB.Close(), os.RemoveAll(d.temporary)) }

// locate resolves the paths in a database's settings. It refuses a type that cannot be opened without writing to it.
func (p stepPath) locate(c db.Config) (db.Config, error) {
	c.Type = strings.ToLower(c.Type)
	switch c.Type {
	case nosql.PostgreSQLDriver:
		return c, nil
	case nosql.BadgerDriver, nosql.BadgerV1Driver, nosql.BadgerV2Driver, nosql.BBoltDriver:
		c.DataSource = p.find(c.DataSource)
		if c.ValueDir != "" {
			c.ValueDir = p.find(c.ValueDir)
		}
		_, err := os.Stat(c.DataSource)
		if errors.Is(err, os.ErrNotExist) {
			err = fmt.Errorf("%s does not exist; correct db.dataSource in ca.json, or start step-ca once", c.DataSource)
		}
		return c, err
	}
	return c, fmt.Errorf("the type %q is not badger, bbolt or postgresql; move this CA by files, as docs/guides/operator/moving.md shows", c.Type)
}

func open(c db.Config) (*database, error) {
	d := &database{name: c.DataSource}
	if c.Type == nosql.PostgreSQLDriver {
		d.name = "on PostgreSQL" // The URL may have a password.
	}
	if strings.HasPrefix(c.Type, nosql.BadgerDriver) {
		defer silenceBadger()()
	}
	var err error
	d.DB, err = nosql.New(c.Type, c.DataSource, nosql.WithDatabase(c.Database), nosql.WithValueDir(c.ValueDir),
		nosql.WithBadgerFileLoadingMode(nosql.BadgerFileIO))
	return d, err
}

// silenceBadger discards the log of the Badger databases that are opened before restore is called. Package nosql has no
// option for that. Version 1 has one logger for all databases, and version 2 keeps the os.Stderr that it finds.
func silenceBadger() (restore func()) {
	if logger, ok := badger.DefaultOptions("").Logger.(interface{ SetOutput(io.Writer) }); ok {
		logger.SetOutput(io.Discard)
	}
	stderr := os.Stderr
	os.Stderr = nil // A write to it fails, which a logger ignores.
	return func() { os.Stderr = stderr }
}

// openReadOnly opens PostgreSQL in a read-only session. It copies the other kinds, because they lock and write their
// files when they are opened.
func (p stepPath) openReadOnly(c db.Config) (*database, error) {
	c, err := p.locate(c)
	if err != nil {
		return nil, err
	}
	if c.Type == nosql.PostgreSQLDriver {
		c.DataSource = readOnlyDSN(c.DataSource)
		return open(c)
	}
	dir, err := os.MkdirTemp("", "quorate-step-ca-") // Only this user can read it.
	if err != nil {
		return nil, err
	}
	d, err := openCopy(c, dir)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("copying %s; if step-ca is writing to it, try again: %w", c.DataSource, err),
			os.RemoveAll(dir))
	}
	d.name = c.DataSource
	d.temporary = dir
	return d, nil
}

// readOnlyDSN adds a setting to a PostgreSQL URL, or to a string of keywords and values.
func readOnlyDSN(dsn string) string {
	const setting = "default_transaction_read_only=on"
	switch {
	case !strings.HasPrefix(dsn, "postgres://") && !strings.HasPrefix(dsn, "postgresql://"):
		return dsn + " " + setting
	case strings.Contains(dsn, "?"):
		return dsn + "&" + setting
	}
	return dsn + "?" + setting
}

func openCopy(c db.Config, dir string) (*database, error) {
	if c.Type == nosql.BBoltDriver {
		file := filepath.Join(dir, "bbolt")
		if err := copyFile(c.DataSource, file); err != nil {
			return nil, err
		}
		return open(db.Config{Type: c.Type, DataSource: file})
	}
	// Badger would take a directory without this file for a new database, which has no revocations.
	if _, err := os.Stat(filepath.Join(c.DataSource, "MANIFEST")); err != nil {
		return nil, err
	}
	for _, from := range []string{c.DataSource, c.ValueDir} {
		if from == "" {
			continue
		}
		files, err := os.ReadDir(from)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			if file.IsDir() {
				continue
			}
			if err := copyFile(filepath.Join(from, file.Name()), filepath.Join(dir, file.Name())); err != nil {
				return nil, err
			}
		}
	}
	return open(db.Config{Type: c.Type, DataSource: dir})
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
