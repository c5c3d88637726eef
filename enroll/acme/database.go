package acme

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// database holds the server's queries. A write reports whether it changed a row, which is how a caller learns that it
// lost a race.
type database struct {
	sql    *store.DB
	reads  *store.Statements
	writer *store.Writer
	trail  *audittrail.Trail
}

func newDatabase(db *store.DB, trail *audittrail.Trail) *database {
	return &database{sql: db, reads: store.NewStatements(db), writer: store.NewWriter(db), trail: trail}
}

// exec runs a statement in a shared transaction and reports whether it changed a row.
func (d *database) exec(ctx context.Context, query string, args ...any) (bool, error) {
	changed, err := d.writer.Exec(ctx, query, args...)
	return changed, unavailable(err)
}

// execRecorded is like exec, for a change of an account that a restore must not undo unnoticed.
func (d *database) execRecorded(
	ctx context.Context, action string, a *account, query string, args ...any,
) (bool, error) {
	if a.isStranger() { // Anybody could fill the audit trail, and the account has nothing to lose.
		return d.exec(ctx, query, args...)
	}
	event := audittrail.Event{Actor: "acme-account:" + a.id, Action: action, Target: "acme-account:" + a.id}
	changed, err := d.writer.ExecThen(ctx, func(tx *store.Tx) { d.trail.Record(tx, event) }, query, args...)
	return changed, unavailable(err)
}

// unavailable marks a database error as one after which the client should retry.
func unavailable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: database: %w", enroll.ErrUnavailable, err)
}

// newID returns a random identifier that starts with the time, so that new rows are neighbours in an index.
func newID(now time.Time) string {
	return fmt.Sprintf("%012x%s", now.UnixMilli(), strings.ToLower(rand.Text()))
}

// plausibleID reports whether newID or an import could have given an id. PostgreSQL fails on some other strings.
func plausibleID(id string) bool {
	return len(id) <= 64 && !strings.ContainsFunc(id, func(c rune) bool {
		return (c < '0' || c > '9') && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z')
	})
}

// toJSON encodes one of this package's own types, which cannot fail.
func toJSON(v any) string {
	data, _ := json.Marshal(v)
	return string(data)
}

// scanOne reads a row and reports whether there was one.
func scanOne(row *sql.Row, dest ...any) (bool, error) {
	found, err := store.Found(row, dest...)
	return found, unavailable(err)
}

func (d *database) insertNonce(ctx context.Context, nonce []byte) (bool, error) {
	return d.exec(ctx, `INSERT INTO acme_nonces (nonce) VALUES ($1) ON CONFLICT DO NOTHING`, nonce)
}

// purge deletes the nonces that sort before a prefix, and the orders that are due. It deletes in small steps, so that
// requests get the database in between.
func (d *database) purge(ctx context.Context, noncesBefore []byte, now time.Time) error {
	// The tables are independent, so a failure in one must not let the other grow.
	noncesErr := d.writer.Drain(ctx,
		`DELETE FROM acme_nonces WHERE nonce IN (SELECT nonce FROM acme_nonces WHERE nonce < $1 LIMIT 2000)`,
		noncesBefore)
	ordersErr := d.writer.Drain(ctx,
		`DELETE FROM acme_orders WHERE id IN (SELECT id FROM acme_orders WHERE purge_at < $1 LIMIT 500)`,
		now.UnixMilli())
	return errors.Join(noncesErr, ordersErr)
}

// insertAccount stores an account and counts it as a use of its credential. It does nothing if the key has an account.
func (d *database) insertAccount(
	ctx context.Context, a *account, credentials *enroll.Credentials, now time.Time,
) (bool, error) {
	der, err := x509.MarshalPKIXPublicKey(a.key)
	if err != nil {
		return false, err
	}
	var refusal error
	use := func(t *store.Tx) {
		if a.isDevice() {
			return
		}
		refusal = a.useCredential(t, credentials)
		if refusal != nil {
			t.Change(`DELETE FROM acme_accounts WHERE id = $1`, a.id)
		} else if a.isStranger() {
			evictStranger(t, "acme_accounts", maxStrangerAccounts)
		}
	}
	created, err := d.writer.ExecThen(ctx, use,
		`INSERT INTO acme_accounts (id, thumbprint, public_key, credential_id, status,
		contact, device_name, created_at, stranger) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9) ON CONFLICT DO NOTHING`,
		a.id, thumbprint(a.key), der, a.credential, a.status, toJSON(a.contact), a.deviceName, now.UnixMilli(),
		a.stranger)
	if err != nil {
		return false, unavailable(err)
	}
	if !created {
		return false, nil
	}
	return refusal == nil, refusal
}

// useCredential counts a new account as a use of its credential, and ends the imported binding key that it has used.
func (a *account) useCredential(t *store.Tx, credentials *enroll.Credentials) error {
	if a.binding == "" {
		return credentials.Use(t, a.credential)
	}
	if _, err := lockImportTarget(t, a.credential); err != nil {
		return err
	}
	unused, _ := t.Row(`SELECT 1 FROM acme_bindings WHERE id = $1 AND secret IS NOT NULL`, []any{a.binding}, new(int))
	if !unused {
		return refuse(reason.CredentialSpent, "the binding key %s has been used", a.binding)
	}
	if err := credentials.Use(t, a.credential); err != nil {
		return err
	}
	endBinding(t, a.binding)
	return nil
}

const selectAccount = `SELECT a.id, public_key, status, contact, credential_id, device_name, imported, stranger,
	COALESCE(directory, ''), COALESCE(is_open, 0)
	FROM acme_accounts a LEFT JOIN enroll_credentials c ON c.id = credential_id `

// account returns the account with an id, or nil if there is none.
func (d *database) account(ctx context.Context, id string) (*account, error) {
	if !plausibleID(id) {
		return nil, nil
	}
	return scanAccount(d.reads.QueryRowContext(ctx, selectAccount+`WHERE a.id = $1`, id))
}

// accountByKey returns the account of a key, or nil if there is none.
func (d *database) accountByKey(ctx context.Context, key crypto.PublicKey) (*account, error) {
	return scanAccount(d.reads.QueryRowContext(ctx, selectAccount+`WHERE thumbprint = $1`, thumbprint(key)))
}

func scanAccount(row *sql.Row) (*account, error) {
	var a account
	var der []byte
	ok, err := scanOne(row, &a.id, &der, &a.status, store.JSON(&a.contact), &a.credential, &a.deviceName,
		&a.imported, &a.stranger, &a.directory, &a.open)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, nil
	}
	if a.isDevice() {
		a.directory = enroll.DeviceDirectory
	}
	a.key, err = x509.ParsePKIXPublicKey(der)
	return &a, err
}

// updateAccount stores an account's status and contacts, unless it is deactivated.
func (d *database) updateAccount(ctx context.Context, a *account, byClient bool) (bool, error) {
	const update = `UPDATE acme_accounts SET status = $1, contact = $2 WHERE id = $3 AND status = 'valid'`
	if a.status == statusDeactivated && byClient {
		return d.execRecorded(ctx, "acme-account.deactivate", a, update, a.status, toJSON(a.contact), a.id)
	}
	return d.exec(ctx, update, a.status, toJSON(a.contact), a.id)
}

// changeKey replaces an account's key, unless the account has changed or the new key has an account.
func (d *database) changeKey(ctx context.Context, a *account, key crypto.PublicKey) (bool, error) {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return false, err
	}
	return d.execRecorded(ctx, "acme-account.change-key", a, `UPDATE acme_accounts SET thumbprint = $1, public_key = $2
		WHERE id = $3 AND thumbprint = $4 AND status = 'valid' AND NOT EXISTS (SELECT 1 FROM acme_accounts
		WHERE thumbprint = $1)`,
		thumbprint(key), der, a.id, thumbprint(a.key))
}

// insertOrder stores a new order.
func (d *database) insertOrder(ctx context.Context, a *account, o *order) error {
	var evict func(*store.Tx)
	if a.isStranger() {
		evict = func(t *store.Tx) { evictStranger(t, "acme_orders", maxStrangerOrders) }
	}
	_, err := d.writer.ExecThen(ctx, evict,
		`INSERT INTO acme_orders (id, account_id, version, status, data, expires_at, purge_at, stranger)
		VALUES ($1, $2, 0, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING`,
		o.id, o.accountID, o.Status, toJSON(o), o.Expires.UnixMilli(), o.purgeTime().UnixMilli(), a.stranger)
	return unavailable(err)
}

// openOrders counts an account's recent orders that have no certificate. It ignores those that a wrong clock has dated
// far ahead.
func (d *database) openOrders(ctx context.Context, accountID string, now time.Time) (n int, err error) {
	_, err = scanOne(d.reads.QueryRowContext(ctx,
		`SELECT COUNT(*) FROM acme_orders WHERE account_id = $1 AND serial IS NULL
		AND expires_at > $2 AND expires_at < $3`, accountID, now.Add(orderLifetime-openOrderWindow).UnixMilli(),
		now.Add(orderLifetime+openOrderWindow).UnixMilli()), &n)
	return n, err
}

// updateOrder stores an order, unless it has changed since it was read.
func (d *database) updateOrder(ctx context.Context, o *order) (bool, error) {
	var then func(*store.Tx)
	if o.Status == statusValid && o.ByStranger {
		then = func(t *store.Tx) { establish(t, o.accountID) }
	}
	ok, err := d.writer.ExecThen(ctx, then,
		`UPDATE acme_orders SET version = version + 1, status = $1, data = $2, serial = $3, purge_at = $4
		WHERE id = $5 AND version = $6`, o.Status, toJSON(o), store.Nullable(o.Serial), o.purgeTime().UnixMilli(),
		o.id, o.version)
	if err != nil {
		return false, unavailable(err)
	}
	if ok {
		o.version++
	}
	return ok, nil
}

// order returns one of an account's orders. It refuses the id of another account's order like an unknown one.
func (d *database) order(ctx context.Context, accountID, id string) (*order, error) {
	if !plausibleID(id) {
		return nil, notFound("order in this account")
	}
	o := &order{id: id}
	var data []byte
	row := d.reads.QueryRowContext(ctx, `SELECT account_id, version, data FROM acme_orders WHERE id = $1`, id)
	ok, err := scanOne(row, &o.accountID, &o.version, &data)
	if err != nil {
		return nil, err
	}
	if !ok || o.accountID != accountID {
		return nil, notFound("order in this account")
	}
	if err := json.Unmarshal(data, o); err != nil {
		return nil, err
	}
	return o, nil
}

// ordersPerPage is the most that liveOrders returns.
const ordersPerPage = 100

// liveOrders returns the account's orders that have neither failed nor expired, starting after the given order id.
func (d *database) liveOrders(ctx context.Context, accountID, after string, now time.Time) ([]*order, error) {
	if !plausibleID(after) {
		return nil, nil
	}
	columns := func(o **order) []any {
		*o = &order{accountID: accountID}
		return []any{&(*o).id, store.JSON(*o)}
	}
	orders, err := store.Collect(ctx, d.sql, columns, `SELECT id, data FROM acme_orders
		WHERE account_id = $1 AND id > $2 AND status <> 'invalid' AND expires_at > $3 ORDER BY id LIMIT $4`,
		accountID, after, now.UnixMilli(), ordersPerPage)
	return orders, unavailable(err)
}
