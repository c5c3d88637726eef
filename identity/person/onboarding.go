package person

import (
	"context"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// minSIMAge is how long after a change of SIM no onboarding link works, unless the cooling-off period is longer.
const minSIMAge = 7 * 24 * time.Hour

// everHadKey reports whether the person has a key or has had one. Removing all keys does not reset it.
func (r *Record) everHadKey() bool { return r.HadKey || len(r.Keys) > 0 }

// beganByText reports whether the holder of the person's keys may have proved nothing but the number.
func (r *Record) beganByText() bool {
	return slices.ContainsFunc(r.Keys, func(k Key) bool { return k.BeganByText })
}

// hasAccountName reports whether the record has a name by which apps find accounts.
func (r *Record) hasAccountName() bool {
	return slices.ContainsFunc(accountNames(), func(claim string) bool { return r.Claims[claim] != nil })
}

// checkBare refuses a step that gives an account which began by text message what Onboarding would not have opened.
func (st *step) checkBare() error {
	if st.next.beganByText() && (len(st.AddGroups) > 0 || st.next.hasAccountName()) {
		return reason.New(reason.BadPersonData, "the account began by text message, so it cannot get a group, an email address or a user name; identify the person, remove all their keys, and give them a passkey link")
	}
	return nil
}

// Onboarding returns the person who may use an onboarding link that was sent to a number at this time. It fails with
// reason.BadOnboardingLink.
//
// Anyone who can read the number's messages gets such a link, so it proves the number and nothing else. It must not
// open an account that has more: a key, a group, or a name by which apps find accounts. An admin's link shows that the
// operator wants a better proof for this person, and a recent SIM may be a thief's.
func (s *Service) Onboarding(ctx context.Context, phone string, sent time.Time) (*Person, error) {
	refusal := reason.New(reason.BadOnboardingLink, "")
	p, err := s.ByPhone(ctx, phone)
	if is(err, reason.UnknownPerson) {
		return nil, refusal
	} else if err != nil {
		return nil, err
	}
	groups, err := s.Groups(ctx, p.DID)
	if err != nil {
		return nil, err
	}
	released, err := releasedAt(ctx, s.reads, phone)
	if err != nil {
		return nil, err
	}
	if p.Status != login.Active || p.everHadKey() || len(groups) > 0 || p.hasAccountName() || p.Link != nil ||
		s.cfg.now().Sub(p.SIMChangedAt) < max(minSIMAge, s.cfg.CoolingOff) ||
		released >= sent.UnixMilli() { // The link went to the number's former owner.
		return nil, refusal
	}
	return p, nil
}

// Onboard adds the first key to a person from Onboarding. Of several concurrent calls, only one succeeds. The key has a
// cooling-off period unless the operator has reported the date of the person's SIM.
func (s *Service) Onboard(ctx context.Context, p *Person, passkey *Passkey) (*Person, error) {
	key := NewKey{Passkey: passkey, trusted: !p.SIMChangedAt.IsZero(), byText: true}
	return s.keys.add(audittrail.WithActor(ctx, "onboarding-link"), p, key)
}
