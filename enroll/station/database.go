package station

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
)

const databaseName = "station.db"

// schema creates the tables. Times are Unix milliseconds. Record describes the states of a certificate.
//
// A batch is closed and then uploaded. A closed batch that must not be uploaded becomes stale, and the station then
// queues its waiting certificates again. If it has tried to submit the batch, it refuses them instead, and the batch
// stays as replaced.
const schema = `
CREATE TABLE IF NOT EXISTS clients (name TEXT PRIMARY KEY, role TEXT NOT NULL,
	token BLOB NOT NULL UNIQUE); -- its SHA-256
-- id covers the CA's name and key, so a renewed certificate replaces its predecessor.
CREATE TABLE IF NOT EXISTS issuers (id BLOB PRIMARY KEY, der BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS batches (id TEXT PRIMARY KEY, state TEXT NOT NULL, line_key BLOB NOT NULL,
submitted BIGINT NOT NULL);
CREATE INDEX IF NOT EXISTS batches_by_state ON batches (state);
CREATE TABLE IF NOT EXISTS certificates (id INTEGER PRIMARY KEY AUTOINCREMENT, serial TEXT UNIQUE,
key BLOB NOT NULL UNIQUE,
	der BLOB NOT NULL, issuer BLOB REFERENCES issuers, profile BIGINT NOT NULL, client TEXT NOT NULL,
	accepted BIGINT NOT NULL,
	state TEXT NOT NULL DEFAULT 'queued', batch TEXT NOT NULL DEFAULT '', -- the last batch that had it
	earlier TEXT NOT NULL DEFAULT '', -- the batches that had it before, separated by spaces
	code BIGINT NOT NULL DEFAULT 0, detail TEXT NOT NULL DEFAULT '', log_index BIGINT NOT NULL DEFAULT 0,
	label TEXT NOT NULL DEFAULT '');
CREATE INDEX IF NOT EXISTS certificates_by_state ON certificates (state);
CREATE INDEX IF NOT EXISTS certificates_by_batch ON certificates (batch);`

// openDatabase opens a station's database, and creates it and its directory if necessary.
func openDatabase(cfg *Config) (*store.DB, error) {
	if err := durable.MkdirAll(cfg.statePath(batchesDir), 0o700); err != nil {
		return nil, err
	}
	db, err := servicedb.Connect(cfg.statePath(databaseName))
	if err != nil {
		return nil, err
	}
	if _, err := db.Exec(schema); err != nil {
		return nil, errors.Join(fmt.Errorf("preparing the database: %w", err), db.Close())
	}
	return db, nil
}

// The roles of clients. A supervisor may also do what a line may.
const (
	RoleLine       admin.Role = "line"       // sends requests, and reads their results
	RoleSupervisor admin.Role = "supervisor" // retries, releases and removes certificates
)

// A Client is a program or a person that may use the station's API.
type Client struct {
	Name  string     `json:"name"`
	Role  admin.Role `json:"role"`
	Token string     `json:"token,omitempty"` // a secret; set only when it is generated
}

// Clients manages the clients of a station. A running station sees each change at once. Each method returns the clients
// that it concerns.
type Clients struct{ db *store.DB }

// OpenClients opens the clients of the station that has the given configuration. The caller must call Close.
func OpenClients(cfg *Config) (*Clients, error) {
	db, err := openDatabase(cfg)
	return &Clients{db}, err
}

// Close closes the database.
func (c *Clients) Close() error { return c.db.Close() }

// List returns the clients, without their tokens.
func (c *Clients) List(ctx context.Context) ([]Client, error) {
	list, err := store.Collect(ctx, c.db, func(c *Client) []any { return []any{&c.Name, &c.Role} },
		`SELECT name, role FROM clients ORDER BY name`)
	return list, store.Wrap("listing the station's clients", err)
}

// Add adds a client with a new token.
func (c *Clients) Add(ctx context.Context, name string, role admin.Role) ([]Client, error) {
	if role != RoleLine && role != RoleSupervisor {
		return nil, fmt.Errorf("unknown role %q: use %s or %s", role, RoleLine, RoleSupervisor)
	}
	token := rand.Text()
	return c.change(ctx, Client{Name: name, Token: token}, "exists already",
		`INSERT INTO clients VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`, role, hashOf([]byte(token)))
}

// Rotate replaces a client's token.
func (c *Clients) Rotate(ctx context.Context, name string) ([]Client, error) {
	token := rand.Text()
	return c.change(ctx, Client{Name: name, Token: token}, "does not exist",
		`UPDATE clients SET token = $2 WHERE name = $1`, hashOf([]byte(token)))
}

// Remove removes a client. Its certificates stay.
func (c *Clients) Remove(ctx context.Context, name string) ([]Client, error) {
	return c.change(ctx, Client{Name: name}, "does not exist", `DELETE FROM clients WHERE name = $1`)
}

// change runs a statement whose first argument is the client's name. otherwise says why it may change no row.
func (c *Clients) change(ctx context.Context, client Client, otherwise, query string, args ...any) ([]Client, error) {
	found, err := store.Found(c.db.QueryRowContext(ctx, query+` RETURNING role`,
		append([]any{client.Name}, args...)...), &client.Role)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, fmt.Errorf("the client %q %s", client.Name, otherwise)
	}
	return []Client{client}, nil
}

func hashOf(data []byte) []byte {
	sum := ledger.Sum(data)
	return sum[:]
}
