package person

// This file keeps the holder of a replacement SIM out of an account that a key protects. Thieves obtain such SIMs by
// deceiving an operator's shop. The cooling-off period gives the owner time to notice that their own SIM is dead.

import (
	"slices"
	"time"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// CheckSignIn fails with reason.KeyCoolingOff if one of the person's keys may not sign in yet. That is the case for a
// card in its cooling-off period, while the person has an older passkey.
func (r *Record) CheckSignIn(key *Key, now time.Time) error {
	if key.Kind != login.Card || !key.CoolingOff(now) {
		return nil
	}
	for _, older := range r.Keys {
		if older.ID() == key.ID() {
			break
		}
		if older.Kind == login.Passkey {
			return reason.New(reason.KeyCoolingOff, "use your passkey; this card can sign in from %s",
				time.Unix(key.CoolingOffUntil, 0).UTC().Format(time.RFC3339))
		}
	}
	return nil
}

// SIMCoolingOff reports whether holding the number's SIM does not yet identify a person. That is the case during the
// cooling-off period after a SIM change, if the person has had a key and no trusted card has been added since.
func (s *Service) SIMCoolingOff(p *Person) bool {
	now := s.cfg.now()
	trusted := slices.ContainsFunc(p.Keys, func(k Key) bool {
		return k.Kind == login.Card && !k.CoolingOff(now) && k.AddedAt.Unix() >= p.SIMChangedAt.Unix()
	})
	return p.everHadKey() && now.Sub(p.SIMChangedAt) < s.cfg.CoolingOff && !trusted
}
