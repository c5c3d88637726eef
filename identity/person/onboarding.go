package person

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate-pki/quorate/internal/audittrail"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// minSIMAge is how old a SIM must be to waive the cooling-off period, unless that period is longer.
const minSIMAge = 7 * 24 * time.Hour

// Onboarding returns the person who may use an onboarding link that was sent to a number at this time. A change of their
// keys ends all earlier links. It fails with reason.BadOnboardingLink.
func (s *Service) Onboarding(ctx context.Context, phone string, sent time.Time) (*Person, error) {
	p, err := s.ByPhone(ctx, phone)
	if is(err, reason.UnknownPerson) || err == nil && (p.Status != login.Active || p.HadKey && p.KeyChangedAt.Unix() >= sent.Unix()) {
		return nil, reason.New(reason.BadOnboardingLink, "")
	}
	if released, failure := releasedAt(ctx, s.reads, phone); err != nil || failure != nil || released < sent.UnixMilli() {
		return p, cmp.Or(err, failure)
	}
	return nil, reason.New(reason.BadOnboardingLink, "") // It went to the number's former owner.
}

// Onboard adds a passkey to a person from Onboarding. Of several concurrent calls, only one succeeds. The key has a
// cooling-off period, unless the person never had a key and the operator has reported an old date for their SIM.
func (s *Service) Onboard(ctx context.Context, p *Person, passkey *Passkey) (*Person, error) {
	oldSIM := !p.SIMChangedAt.IsZero() && s.now().Sub(p.SIMChangedAt) >= max(minSIMAge, s.cfg.CoolingOff)
	return s.addKey(audittrail.WithActor(ctx, "onboarding-link"), p,
		NewKey{Passkey: passkey, trusted: oldSIM && !p.HadKey && len(p.Keys) == 0})
}
