package gateway

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/mirror"
	"github.com/quorate-pki/quorate/reason"
)

// A Rule admits the certificates that match all of its lists. An empty list matches everything, but a rule must have
// at least one list. Organisations are named by their short names.
type Rule struct {
	Profiles []string `json:"profiles,omitempty"` // values of mirror.Certificate.Profile
	Vendors  []string `json:"vendors,omitempty"`
	// Holders also demands that the holder has not suspended or revoked its activation of the device.
	Holders []string `json:"holders,omitempty"`
}

// Rules admit the certificates that any of them admits.
type Rules []Rule

// Check reports a rule that is empty or that names an unknown profile.
func (rules Rules) Check() error {
	for i, r := range rules {
		if len(r.Profiles)+len(r.Vendors)+len(r.Holders) == 0 {
			return fmt.Errorf("rules[%d] would admit everybody: give it profiles, vendors or holders", i)
		}
		if slices.Contains(r.Vendors, "") || slices.Contains(r.Holders, "") {
			return fmt.Errorf("rules[%d] has an empty name", i)
		}
		for _, name := range r.Profiles {
			if _, ok := profile.ByName(name); !ok && name != mirror.OperatorProfile {
				return fmt.Errorf("rules[%d] names the unknown profile %q", i, name)
			}
		}
	}
	return nil
}

// Decide returns why a certificate is refused, or nil if it is admitted. A nil certificate is one that is not published.
func (rules Rules) Decide(c *mirror.Certificate, now time.Time) *reason.Error {
	switch {
	case c == nil:
		return reason.New(reason.PeerNotPublished, "")
	case c.Status == ledger.Suspended:
		return reason.New(reason.PeerSuspended, "since %s", c.Since.Format(time.RFC3339))
	case c.Status != ledger.Good:
		return reason.New(reason.PeerRevoked, "since %s", c.Since.Format(time.RFC3339))
	case now.Before(c.NotBefore) || now.After(c.NotAfter):
		return reason.New(reason.PeerOutsideValidity, "it is valid from %s to %s", c.NotBefore.Format(time.RFC3339),
			c.NotAfter.Format(time.RFC3339))
	}
	code := reason.PeerNotAllowed
	for _, r := range rules {
		if !r.coversKind(c) || !matches(r.Holders, c.Holder) {
			continue
		}
		if len(r.Holders) == 0 || c.Activation == ledger.Good || c.Activation == ledger.NoStatus {
			return nil
		}
		code = reason.PeerDeactivated
	}
	return reason.New(code, "profile %s, vendor %q, holder %q", c.Profile, c.Vendor, c.Holder)
}

// coversKind reports whether a certificate matches the rule in the facts that never change.
func (r Rule) coversKind(c *mirror.Certificate) bool {
	return matches(r.Profiles, c.Profile) && matches(r.Vendors, c.Vendor)
}

func matches(list []string, value string) bool { return len(list) == 0 || slices.Contains(list, value) }
