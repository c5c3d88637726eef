package person

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// minSIMAge is how old a SIM must be to waive the cooling-off period, unless that period is longer.
const minSIMAge = 7 * 24 * time.Hour

// everHadKey reports whether the person has a key or has had one. Removing all keys does not reset it.
func (r *Record) everHadKey() bool { return r.HadKey || len(r.Keys) > 0 }

// Onboarding returns the person who may use an onboarding link that was sent to a number at this time. Anyone who can
// read the number's messages gets such a link, so it works only for a person who has never had a key. Onboarding fails
// with reason.BadOnboardingLink.
func (s *Service) Onboarding(ctx context.Context, phone string, sent time.Time) (*Person, error) {
	p, err := s.ByPhone(ctx, phone)
	if is(err, reason.UnknownPerson) || err == nil && (p.Status != login.Active || p.everHadKey()) {
		return nil, reason.New(reason.BadOnboardingLink, "")
	}
	released, failure := releasedAt(ctx, s.reads, phone)
	if err != nil || failure != nil || released < sent.UnixMilli() {
		return p, cmp.Or(err, failure)
	}
	return nil, reason.New(reason.BadOnboardingLink, "") // It went to the number's former owner.
}

// Onboard adds the first key to a person from Onboarding. Of several concurrent calls, only one succeeds. The key has a
// cooling-off period, unless the operator has reported an old date for the person's SIM.
func (s *Service) Onboard(ctx context.Context, p *Person, passkey *Passkey) (*Person, error) {
	oldSIM := !p.SIMChangedAt.IsZero() && s.cfg.now().Sub(p.SIMChangedAt) >= max(minSIMAge, s.cfg.CoolingOff)
	return s.keys.add(audittrail.WithActor(ctx, "onboarding-link"), p, NewKey{Passkey: passkey, trusted: oldSIM})
}
