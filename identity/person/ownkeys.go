package person

// This file has the changes that a person makes to their own keys.
//
// A site can relay a matching code or a SIM's prompt, and so act with a person's card. It cannot do that with a
// passkey. A card therefore removes a passkey only after the cooling-off period, in which the person can object.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A Removal is the pending removal of a passkey. It lapses if the card that asked for it is removed first.
type Removal struct {
	At time.Time `json:"at"`
	By string    `json:"by"` // the card's id
}

// HasPasskey reports whether one of the keys is a passkey.
func (r *Record) HasPasskey() bool {
	return slices.ContainsFunc(r.Keys, func(k Key) bool { return k.Kind == login.Passkey })
}

// RemoveOwnKey removes a key, or schedules that, for a person who has signed in with the key by. That key always stays,
// so that a key that can manage the account remains.
func (s *Service) RemoveOwnKey(ctx context.Context, did string, by *Key, keyID string) error {
	p, err := s.Get(ctx, did)
	if err != nil {
		return err
	}
	switch key := p.Key(keyID); {
	case key == nil || p.Key(by.ID()) == nil:
		return reason.New(reason.UnknownPersonKey, "")
	case by.CoolingOff(s.cfg.now()):
		return reason.New(reason.KeyCoolingOff, "")
	case keyID == by.ID():
		return reason.New(reason.PersonKeyLimit, "a key cannot remove itself")
	case by.Kind == login.Passkey || key.Kind != login.Passkey || key.CoolingOff(s.cfg.now()):
		_, err = s.keys.remove(ctx, p, keyID)
		return err
	}
	removal := Removal{At: s.cfg.now().Add(s.cfg.CoolingOff), By: by.ID()}
	_, err = s.cfg.DB.ExecContext(ctx,
		`INSERT INTO person_key_removals (did, due) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
		did, removal.At.UnixMilli())
	if err != nil {
		return fmt.Errorf("scheduling the removal of a key: %w", err)
	}
	return s.keys.edit(ctx, p, keyID, "key.schedule-removal", func(k *Key) { k.Removal = cmp.Or(k.Removal, removal) })
}

// KeepKey cancels the pending removal of a key.
func (s *Service) KeepKey(ctx context.Context, p *Person, keyID string) error {
	return s.keys.edit(ctx, p, keyID, "key.keep", func(k *Key) { k.Removal = Removal{} })
}

// RenameKey sets the name of a key, which has at most 100 bytes.
func (s *Service) RenameKey(ctx context.Context, p *Person, keyID, name string) error {
	if len(name) > 100 {
		return reason.New(reason.BadPersonData, "a key's name has at most 100 bytes")
	}
	return s.keys.edit(ctx, p, keyID, "key.rename", func(k *Key) { k.Name = name })
}

// RemoveDueKeys completes the removals whose time has come. Those of a suspended person wait. Run calls it regularly.
func (s *Service) RemoveDueKeys(ctx context.Context) error {
	now := s.cfg.now()
	dids, err := store.Collect(ctx, s.cfg.DB, store.Single[string],
		`SELECT DISTINCT did FROM person_key_removals JOIN persons USING (did)
		WHERE due <= $1 AND suspended = 0`, now.UnixMilli())
	if err != nil {
		return err
	}
	var failed error // The first failure is reported, and does not hold up the other persons.
	for _, did := range dids {
		err := s.removeDueKeysOf(ctx, did, now)
		if failed == nil {
			failed = err
		}
	}
	return failed
}

// removeDueKeysOf completes one person's removals that are due, one key at a time.
func (s *Service) removeDueKeysOf(ctx context.Context, did string, now time.Time) error {
	p, err := s.Get(ctx, did)
	if err != nil {
		return err
	}
	for {
		i := slices.IndexFunc(p.Keys, func(k Key) bool { return k.Removal.By != "" && !now.Before(k.Removal.At) })
		if i < 0 {
			break
		}
		p, err = s.keys.remove(audittrail.WithActor(ctx, "person:"+did), p, p.Keys[i].ID())
		if err != nil {
			return err
		}
	}
	_, err = s.cfg.DB.ExecContext(ctx, `DELETE FROM person_key_removals WHERE did = $1 AND due <= $2`,
		did, now.UnixMilli())
	return err
}
