package person

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/registry"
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

	trusted bool // the key needs neither an endorsement nor a cooling-off period; see Onboard
}

// key validates the request and returns the key that it adds.
func (n *NewKey) key(phone string) (login.Key, error) {
	switch p := n.Passkey; {
	case (n.Card == nil) == (p == nil) || len(n.Name) > 100:
		return login.Key{}, reason.New(reason.BadPersonData, "a new key is a card key or a passkey, with a name of at most 100 bytes")
	case p == nil && phone == "": // Requests reach a card through its number.
		return login.Key{}, reason.New(reason.BadPersonData, "a person without a number can have only passkeys")
	case p == nil:
		return n.Card.Key(), n.Card.verify(phone)
	case p.Key.Kind != login.Passkey || len(p.CredentialID) == 0 || len(p.CredentialID) > 1023 || len(p.Credential) > 16<<10:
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
	return s.addKey(ctx, p, n)
}

// addKey is AddKey for this version of a person. It fails with reason.PersonChanged if there is a newer one.
func (s *Service) addKey(ctx context.Context, p *Person, n NewKey) (_ *Person, err error) {
	key := Key{Name: n.Name, AddedAt: s.now()}
	if key.Key, err = n.key(p.Phone); err != nil {
		return nil, err
	}
	switch {
	case p.Key(key.ID()) != nil:
		return p, nil
	case len(p.Keys) == login.MaxKeys:
		return nil, reason.New(reason.PersonKeyLimit, "remove a key first")
	case n.trusted:
	case n.Endorsement == nil:
		key.CoolingOffUntil = s.now().Add(s.cfg.CoolingOff).Unix()
	default:
		if key.Endorsements, err = s.endorse(p, key.Key, *n.Endorsement); err != nil {
			return nil, err
		}
		// A card could otherwise add a passkey, and remove the person's own with it at once.
		if key.Kind == login.Passkey && n.Endorsement.By.Kind != login.Passkey && p.HasPasskey() {
			key.CoolingOffUntil = s.now().Add(s.cfg.CoolingOff).Unix()
		}
	}
	err = store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) error { return indexKey(ctx, tx, p.DID, key.ID(), n.Passkey) })
	if err != nil {
		return nil, err
	}
	if key.Kind == login.Card {
		p.SIMChangedAt = key.AddedAt
	}
	return s.replaceKeys(ctx, p, append(p.Keys, key), "key.add")
}

// endorse checks an endorsement and returns the chain of endorsements that leads to the added key.
func (s *Service) endorse(p *Person, added login.Key, e login.Endorsement) ([]login.Endorsement, error) {
	by, err := p.match(e.By)
	switch {
	case err != nil:
		return nil, err
	case p.Status != login.Active:
		return nil, reason.New(reason.PersonSuspended, "")
	case by.CoolingOff(s.now()):
		return nil, reason.New(reason.KeyCoolingOff, "")
	case e.Version != p.Version:
		return nil, reason.New(reason.PersonChanged, "the endorsement is for version %d, not %d", e.Version, p.Version)
	case len(e.Signature.Value)+len(e.Signature.AuthenticatorData)+len(e.Signature.ClientDataJSON) > 4<<10:
		return nil, reason.New(reason.TooLarge, "the endorsement is larger than 4 KiB")
	}
	if err := by.Verify(login.EndorsementMessage(p.DID, e.Version, added), e.Signature); err != nil {
		return nil, err
	}
	chain := append(slices.Clone(by.Endorsements), e)
	return chain[max(0, len(chain)-login.MaxEndorsements):], nil
}

// RemoveKey removes a login key, and returns the changed person. A person without keys needs a Link or a new card.
func (s *Service) RemoveKey(ctx context.Context, did, keyID string) (*Person, error) {
	p, err := s.Get(ctx, did)
	if err != nil {
		return nil, err
	}
	return s.removeKeyAndSignOut(ctx, p, keyID)
}

// removeKeyAndSignOut is RemoveKey for this version of a person.
func (s *Service) removeKeyAndSignOut(ctx context.Context, p *Person, keyID string) (_ *Person, err error) {
	if p, err = s.removeKey(ctx, p, keyID); err != nil {
		return nil, err
	}
	return p, store.Transact(context.WithoutCancel(ctx), s.cfg.DB, func(tx *store.Tx) error {
		s.signOut(tx, p.DID, keyID)
		return tx.Err()
	})
}

// removeKey removes a key from this version of a person, and tells no app.
func (s *Service) removeKey(ctx context.Context, p *Person, keyID string) (_ *Person, err error) {
	if p.Key(keyID) == nil {
		return nil, reason.New(reason.UnknownPersonKey, "")
	}
	if p, err = s.replaceKeys(ctx, p, without(p.Keys, keyID), "key.remove"); err != nil {
		return nil, err
	}
	_, err = s.cfg.DB.ExecContext(ctx, `DELETE FROM person_keys WHERE id = $1 AND did = $2`, keyID, p.DID)
	return p, err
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
	return audittrail.Event{Action: action, Target: "person:" + did, Result: audittrail.Started, Detail: fmt.Sprint("version=", version)}
}

// replaceKeys publishes a person's record with other keys and without a link.
func (s *Service) replaceKeys(ctx context.Context, p *Person, keys []Key, action string) (*Person, error) {
	next := p.Record
	next.Keys, next.KeyChangedAt, next.Link = keys, s.now(), nil
	return s.publish(ctx, p, next, action)
}

// publish makes next the person's record. The contract accepts only one of several concurrent versions.
func (s *Service) publish(ctx context.Context, p *Person, next Record, action string) (*Person, error) {
	next.Version = p.Version + 1
	next.HadKey = p.HadKey || len(p.Keys)+len(next.Keys) > 0
	change := keyChange(p.DID, action, next.Version)
	notices, err := s.noticesOf(ctx, p, &next)
	if err != nil {
		return nil, err
	}
	var commitment []byte
	err = store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) (err error) {
		s.cfg.Trail.Record(tx, change)
		for _, queue := range notices {
			queue(tx)
		}
		commitment, err = storeRecord(ctx, tx, p.DID, next)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("storing the record: %w", err)
	}
	call := personCall("update", idOf(p.DID))
	call.Arguments["version"], call.Arguments["commitment"] = next.Version, commitment
	if err = registry.One(s.cfg.Ledger.Call(ctx, call)); registry.Refused(err, refusedChanged) {
		err = reason.New(reason.PersonChanged, "")
	} else if err != nil {
		err = fmt.Errorf("publishing the commitment: %w", err)
	}
	s.settleNotices(ctx, notices, err)
	change.Result = audittrail.ResultOf(err)
	if err := cmp.Or(err, s.cfg.Trail.Write(ctx, change)); err != nil {
		return nil, err
	}
	_, err = s.cfg.DB.ExecContext(ctx, `DELETE FROM person_records WHERE did = $1 AND version <= $2 AND commitment <> $3`,
		p.DID, int64(next.Version), commitment)
	if err != nil {
		return nil, fmt.Errorf("deleting the old record: %w", err)
	}
	return s.Get(ctx, p.DID)
}

// Passkeys returns a person's passkeys.
func (s *Service) Passkeys(ctx context.Context, p *Person) ([]Passkey, error) {
	type row struct {
		id string
		Passkey
	}
	rows, err := store.Collect(ctx, s.cfg.DB, func(r *row) []any { return []any{&r.id, &r.CredentialID, &r.Credential} },
		`SELECT id, credential_id, credential FROM person_keys WHERE did = $1 AND credential_id IS NOT NULL ORDER BY id`, p.DID)
	var passkeys []Passkey
	for _, r := range rows {
		if key := p.Key(r.id); key != nil {
			r.Key = key.Key
			passkeys = append(passkeys, r.Passkey)
		}
	}
	return passkeys, store.Wrap("listing the passkeys", err)
}

// ByCredential is like Get, but finds the person by the WebAuthn credential id of a passkey, which it also returns.
func (s *Service) ByCredential(ctx context.Context, credentialID []byte) (*Person, *Passkey, error) {
	var keyID string
	passkey := &Passkey{CredentialID: credentialID}
	err := s.cfg.DB.QueryRowContext(ctx, `SELECT id, credential FROM person_keys WHERE credential_id = $1`, credentialID).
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
	_, err := s.cfg.DB.ExecContext(ctx, `UPDATE person_keys SET credential = $2 WHERE credential_id = $1`, credentialID, credential)
	return store.Wrap("storing the passkey", err)
}
