package acme

import (
	"context"
	"crypto"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/reason"
)

const bindingColumn = "acme_bindings.secret"

// An ImportedAccount is an account of the CA that the service replaces.
type ImportedAccount struct {
	ID  string // the last part of its URL: 1 to 64 ASCII letters and digits
	Key crypto.PublicKey
	// Status is "valid". Any other status means that the account is deactivated.
	Status  string
	Contact []string
	// Credential is the id of the credential in whose directory the account works.
	Credential string
	Created    time.Time
}

// ImportAccounts stores accounts in a database from servicedb.Open, all or none, and returns how many were new. It
// needs no running server, and does not count as a use of a credential.
//
// The import can be repeated. It then deactivates the accounts that the other CA has deactivated, and changes nothing
// else about an account that it finds. It leaves out an account whose key has another account already.
func ImportAccounts(ctx context.Context, db *store.DB, accounts []ImportedAccount) (added int, err error) {
	err = store.Transact(ctx, db, func(t *store.Tx) error {
		added = 0
		for _, a := range accounts {
			isNew, err := a.insert(t)
			if err != nil {
				return err
			}
			if isNew {
				added++
			}
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("importing ACME accounts: %w", err)
	}
	return added, nil
}

func (a ImportedAccount) insert(t *store.Tx) (isNew bool, err error) {
	if a.ID == "" || !plausibleID(a.ID) {
		return false, reason.New(reason.BadRequest, "the account id %.80q is not 1 to 64 letters and digits", a.ID)
	}
	der, err := x509.MarshalPKIXPublicKey(a.Key)
	if err != nil || thumbprint(a.Key) == "" {
		return false, reason.New(reason.KeyNotAccepted, "the key of account %s is not %s", a.ID, acceptableKeys)
	}
	revoked, err := lockImportTarget(t, a.Credential)
	if err != nil {
		return false, err
	}
	if revoked || a.Status != statusValid {
		a.Status = statusDeactivated
		a.Contact = nil
		t.Change(`UPDATE acme_accounts SET status = $2, contact = 'null' WHERE id = $1 AND imported = 1`,
			a.ID, a.Status)
	}
	return t.Change(`INSERT INTO acme_accounts (id, thumbprint, public_key, credential_id, status, contact, device_name,
		created_at, imported) VALUES ($1, $2, $3, $4, $5, $6, '', $7, 1) ON CONFLICT DO NOTHING`,
		a.ID, thumbprint(a.Key), der, a.Credential, a.Status, toJSON(a.Contact), max(a.Created.UnixMilli(), 0)), t.Err()
}

// lockImportTarget reports whether a credential is revoked, and keeps that from changing until t ends.
func lockImportTarget(t *store.Tx, credential string) (revoked bool, err error) {
	t.Change(`UPDATE enroll_credentials SET used = used WHERE id = $1`, credential)
	found, err := t.Row(`SELECT revoked > 0 FROM enroll_credentials WHERE id = $1`, []any{credential}, &revoked)
	if err != nil {
		return false, err
	}
	if !found {
		return false, reason.New(reason.CredentialNotFound, "there is no credential %.64q", credential)
	}
	return revoked, nil
}

// ImportBindings stores the external account binding keys that another CA has handed out and that are still unused. The
// map has each MAC key under its key id. Each key creates one account in the directory of the credential, and that
// counts as a use of the credential. Rotating or revoking the credential ends the keys.
//
// The import needs no running server, and can be repeated. It then ends the credential's keys that are no longer in the
// map, and never brings back a key that has ended.
func ImportBindings(
	ctx context.Context, db *store.DB, keys *secrets.Store, credential string, unused map[string][]byte,
) error {
	encrypted := map[string][]byte{}
	for id, key := range unused {
		if id == "" || !plausibleID(id) {
			return reason.New(reason.BadRequest, "the key id %.80q is not 1 to 64 letters and digits", id)
		}
		var err error
		if encrypted[id], err = keys.Encrypt(ctx, db, bindingColumn, id, key); err != nil {
			return fmt.Errorf("encrypting a binding key: %w", err)
		}
	}
	return store.Transact(ctx, db, func(t *store.Tx) error {
		revoked, err := lockImportTarget(t, credential)
		if err != nil {
			return err
		}
		if revoked {
			return nil
		}
		stored, err := store.Collect(ctx, t, store.Single[string],
			`SELECT id FROM acme_bindings WHERE credential = $1 AND secret IS NOT NULL`, credential)
		if err != nil {
			return err
		}
		for _, id := range stored {
			if encrypted[id] == nil {
				endBinding(t, id)
			}
		}
		for id, secret := range encrypted {
			t.Change(`INSERT INTO acme_bindings (id, credential, secret) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
				id, credential, secret)
		}
		return nil
	})
}

// endBinding deletes the secret of an imported binding key, and reports whether it still had one.
func endBinding(t *store.Tx, id string) bool {
	return t.Change(`UPDATE acme_bindings SET secret = NULL WHERE id = $1 AND secret IS NOT NULL`, id)
}

// importedBinding returns an unused imported binding key and the id of its credential. The key is nil if there is none.
func (s *Server) importedBinding(ctx context.Context, id string) (key []byte, credential string, err error) {
	if !plausibleID(id) {
		return nil, "", nil
	}
	found, err := scanOne(s.db.reads.QueryRowContext(ctx,
		`SELECT secret, credential FROM acme_bindings WHERE id = $1 AND secret IS NOT NULL`, id), &key, &credential)
	if err != nil {
		return nil, "", err
	}
	if !found {
		return nil, "", nil
	}
	key, err = s.secrets.Decrypt(bindingColumn, id, key)
	return key, credential, err
}

// ImportedState is what has become of the imported accounts and binding keys.
type ImportedState struct {
	// AccountKeys has each account's current key by the account's id. The key of a deactivated account is nil.
	AccountKeys map[string]crypto.PublicKey
	// EndedBindings has the ids of the binding keys that can no longer create an account.
	EndedBindings map[string]bool
}

// ReadImported reads a database from servicedb.Open for the way back to the other CA. It needs no running server.
func ReadImported(ctx context.Context, db *store.DB) (*ImportedState, error) {
	type row struct {
		id, status string
		key        []byte
	}
	accounts, err := store.Collect(ctx, db, func(r *row) []any { return []any{&r.id, &r.status, &r.key} },
		`SELECT id, status, public_key FROM acme_accounts WHERE imported = 1`)
	if err != nil {
		return nil, fmt.Errorf("reading the imported accounts: %w", err)
	}
	state := &ImportedState{map[string]crypto.PublicKey{}, map[string]bool{}}
	for _, a := range accounts {
		state.AccountKeys[a.id] = nil
		if a.status == statusValid {
			if state.AccountKeys[a.id], err = x509.ParsePKIXPublicKey(a.key); err != nil {
				return nil, fmt.Errorf("reading the key of account %s: %w", a.id, err)
			}
		}
	}
	ended, err := store.Collect(ctx, db, store.Single[string], `SELECT id FROM acme_bindings WHERE secret IS NULL`)
	if err != nil {
		return state, store.Wrap("reading the imported binding keys", err)
	}
	for _, id := range ended {
		state.EndedBindings[id] = true
	}
	return state, nil
}
