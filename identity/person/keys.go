package person

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A Passkey is a WebAuthn credential.
type Passkey struct {
	Key          login.Key // of the kind login.Passkey
	CredentialID []byte    // at most 1023 bytes
	Credential   []byte    // the WebAuthn library's record, at most 16 KiB; this package does not read it
}

// A NewKey is a request to add a login key. Exactly one of Card and Passkey is set.
type NewKey struct {
	Card *Possession `json:"card,omitempty"`
	// Passkey comes from a registration ceremony that the caller has verified.
	Passkey *Passkey `json:"-"`
	Name    string   `json:"name,omitempty"` // for display, at most 100 bytes
	// Endorsement is an existing key's signature over login.EndorsementMessage with the person's current version.
	// Without it, the new key starts a cooling-off period.
	Endorsement *login.Endorsement `json:"endorsement,omitempty"`

	trusted bool // the key needs neither an endorsement nor a cooling-off period; see Onboard and UseLink
	byText  bool // see Key.BeganByText
}

// key validates the request and returns the key that it adds.
func (n *NewKey) key(phone string) (login.Key, error) {
	switch p := n.Passkey; {
	case (n.Card == nil) == (p == nil) || len(n.Name) > 100:
		return login.Key{}, reason.New(reason.BadPersonData,
			"a new key is a card key or a passkey, with a name of at most 100 bytes")
	case p == nil && phone == "": // Requests reach a card through its number.
		return login.Key{}, reason.New(reason.BadPersonData, "a person without a number can have only passkeys")
	case p == nil:
		return n.Card.Key(), n.Card.verify(phone)
	case p.Key.Kind != login.Passkey || len(p.CredentialID) == 0 || len(p.CredentialID) > 1023 ||
		len(p.Credential) > 16<<10:
		return login.Key{}, reason.New(reason.BadPersonData, "the passkey's kind, credential id or size is wrong")
	default:
		return p.Key, p.Key.Check()
	}
}

// AddKey adds a login key and returns the changed person. Adding a key that the person has changes nothing. A suspended
// person can get a key only without an endorsement, since their existing keys may be in the wrong hands.
func (s *Service) AddKey(ctx context.Context, did string, n NewKey) (*Person, error) {
	p, err := s.Get(ctx, did)
	if err != nil {
		return nil, err
	}
	return s.keys.add(ctx, p, n)
}

// RemoveKey removes a login key, and returns the changed person. A person without keys needs a Link or a new card.
func (s *Service) RemoveKey(ctx context.Context, did, keyID string) (*Person, error) {
	p, err := s.Get(ctx, did)
	if err != nil {
		return nil, err
	}
	return s.keys.remove(ctx, p, keyID)
}

// without returns a copy of keys that lacks one key, and the removals that this key has asked for.
func without(keys []Key, keyID string) []Key {
	others := slices.DeleteFunc(slices.Clone(keys), func(k Key) bool { return k.ID() == keyID })
	for i := range others {
		if others[i].Removal.By == keyID {
			others[i].Removal = Removal{}
		}
	}
	return others
}

// keyChange returns the audit event of a change to a person's keys. It is recorded as started together with the
// person's new record, before the ledger sees it, so that no interruption can leave a change unrecorded.
// The event has that record's version but no key id, because it outlives the person's erasure.
func keyChange(did, action string, version uint64) audittrail.Event {
	return audittrail.Event{
		Action: action,
		Target: "person:" + did,
		Result: audittrail.Started,
		Detail: fmt.Sprint("version=", version),
	}
}

// Passkeys returns a person's passkeys.
func (s *Service) Passkeys(ctx context.Context, p *Person) ([]Passkey, error) {
	type row struct {
		id string
		Passkey
	}
	rows, err := store.Collect(ctx, s.cfg.DB,
		func(r *row) []any { return []any{&r.id, &r.CredentialID, &r.Credential} },
		`SELECT id, credential_id, credential FROM person_keys WHERE did = $1 AND credential_id IS NOT NULL
			ORDER BY id`, p.DID)
	if err != nil {
		return nil, store.Wrap("listing the passkeys", err)
	}
	var passkeys []Passkey
	for _, r := range rows {
		if key := p.Key(r.id); key != nil {
			r.Key = key.Key
			passkeys = append(passkeys, r.Passkey)
		}
	}
	return passkeys, nil
}

// ByCredential is like Get, but finds the person by the WebAuthn credential id of a passkey, which it also returns.
func (s *Service) ByCredential(ctx context.Context, credentialID []byte) (*Person, *Passkey, error) {
	var keyID string
	passkey := &Passkey{CredentialID: credentialID}
	err := s.cfg.DB.QueryRowContext(ctx, `SELECT id, credential FROM person_keys WHERE credential_id = $1`,
		credentialID).
		Scan(&keyID, &passkey.Credential)
	if err != nil {
		return nil, nil, lookupError(err)
	}
	p, err := s.ByKey(ctx, keyID)
	if err != nil {
		return nil, nil, err
	}
	passkey.Key = p.Key(keyID).Key
	return p, passkey, nil
}

// UpdateCredential replaces the opaque record of a passkey, for example to store its signature counter.
func (s *Service) UpdateCredential(ctx context.Context, credentialID, credential []byte) error {
	_, err := s.cfg.DB.ExecContext(ctx, `UPDATE person_keys SET credential = $2 WHERE credential_id = $1`,
		credentialID, credential)
	return store.Wrap("storing the passkey", err)
}
