package person

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A keyEditor changes the keys in one version of a record, and publishes the next version.
type keyEditor struct {
	cfg       *Config
	records   *recordReader
	notifier  *notifier
	suspender *suspender
}

// add is AddKey for this version of a person. It fails with reason.PersonChanged if there is a newer one.
func (ke *keyEditor) add(ctx context.Context, p *Person, n NewKey) (_ *Person, err error) {
	key := Key{Name: n.Name, AddedAt: ke.cfg.now(), BeganByText: n.byText || p.beganByText()}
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
		key.CoolingOffUntil = ke.cfg.now().Add(ke.cfg.CoolingOff).Unix()
	default:
		if key.Endorsements, err = ke.endorse(p, key.Key, *n.Endorsement); err != nil {
			return nil, err
		}
		// A card could otherwise add a passkey, and remove the person's own with it at once.
		if key.Kind == login.Passkey && n.Endorsement.By.Kind != login.Passkey && p.HasPasskey() {
			key.CoolingOffUntil = ke.cfg.now().Add(ke.cfg.CoolingOff).Unix()
		}
	}
	err = store.Transact(ctx, ke.cfg.DB, func(tx *store.Tx) error {
		return indexKey(ctx, tx, p.DID, key.ID(), n.Passkey)
	})
	if err != nil {
		return nil, err
	}
	if key.Kind == login.Card {
		p.SIMChangedAt = key.AddedAt
	}
	return ke.replace(ctx, p, append(p.Keys, key), "key.add")
}

// endorse checks an endorsement and returns the chain of endorsements that leads to the added key.
func (ke *keyEditor) endorse(p *Person, added login.Key, e login.Endorsement) ([]login.Endorsement, error) {
	by, err := p.match(e.By)
	switch {
	case err != nil:
		return nil, err
	case p.Status != login.Active:
		return nil, reason.New(reason.PersonSuspended, "")
	case by.CoolingOff(ke.cfg.now()):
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

// remove is RemoveKey for this version of a person.
func (ke *keyEditor) remove(ctx context.Context, p *Person, keyID string) (_ *Person, err error) {
	if p.Key(keyID) == nil {
		return nil, reason.New(reason.UnknownPersonKey, "")
	}
	if p, err = ke.replace(ctx, p, without(p.Keys, keyID), "key.remove"); err != nil {
		return nil, err
	}
	return p, store.Transact(context.WithoutCancel(ctx), ke.cfg.DB, func(tx *store.Tx) error {
		tx.Change(`DELETE FROM person_keys WHERE id = $1 AND did = $2`, keyID, p.DID)
		ke.suspender.signOut(tx, Ending{DID: p.DID, KeyID: keyID})
		return nil
	})
}

// edit publishes a record in which change has changed a key's name or removal. Apps do not see that as a change of
// keys.
func (ke *keyEditor) edit(ctx context.Context, p *Person, keyID, action string, change func(*Key)) error {
	next := p.Record
	next.Keys = slices.Clone(p.Keys)
	key := next.Key(keyID)
	if key == nil {
		return reason.New(reason.UnknownPersonKey, "")
	}
	change(key)
	if key.Name == p.Key(keyID).Name && key.Removal == p.Key(keyID).Removal {
		return nil
	}
	_, err := ke.publish(ctx, p, next, action)
	return err
}

// replace publishes a person's record with other keys and without a link.
func (ke *keyEditor) replace(ctx context.Context, p *Person, keys []Key, action string) (*Person, error) {
	next := p.Record
	next.Keys = keys
	next.KeyChangedAt = ke.cfg.now()
	next.Link = nil
	return ke.publish(ctx, p, next, action)
}

// publish makes next the person's record. The contract accepts only one of several concurrent versions.
//
// It continues if ctx ends, because the ledger may take the change anyway, and the caller must then finish it.
func (ke *keyEditor) publish(ctx context.Context, p *Person, next Record, action string) (*Person, error) {
	next.Version = p.Version + 1
	next.HadKey = p.HadKey || len(p.Keys)+len(next.Keys) > 0
	ctx, cancel := context.WithTimeout(context.WithoutCancel(audittrail.InChange(ctx)), admin.MaxChange)
	defer cancel()
	change := keyChange(p.DID, action, next.Version)
	notices, err := ke.notifier.noticesOf(ctx, p, &next)
	if err != nil {
		return nil, err
	}
	var commitment []byte
	err = store.Transact(ctx, ke.cfg.DB, func(tx *store.Tx) (err error) {
		ke.cfg.Trail.Record(tx, change)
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
	call.Arguments["version"] = next.Version
	call.Arguments["commitment"] = commitment
	err = registry.One(ke.cfg.Ledger.Call(ctx, call))
	if registry.Refused(err, refusedChanged) {
		err = reason.New(reason.PersonChanged, "")
	} else if err != nil {
		err = fmt.Errorf("publishing the commitment: %w", err)
	}
	ke.notifier.settle(ctx, notices, err)
	if !admin.Indeterminate(err) {
		change.Result = audittrail.ResultOf(err)
	}
	trailErr := ke.cfg.Trail.Write(ctx, change) // The trail records a failure too.
	if err != nil {
		return nil, err
	}
	if trailErr != nil {
		return nil, trailErr
	}
	_, err = ke.cfg.DB.ExecContext(ctx,
		`DELETE FROM person_records WHERE did = $1 AND version <= $2 AND commitment <> $3`,
		p.DID, int64(next.Version), commitment)
	if err != nil {
		return nil, fmt.Errorf("deleting the old record: %w", err)
	}
	return ke.records.get(ctx, p.DID)
}
