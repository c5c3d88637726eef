package gateway

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A Rule admits the certificates that match all of its lists. An empty list matches everything, but a rule must have
// at least one list. Organisations are named by their short names.
//
// Only a rule that lists mirror.ChallengeOnlyProfile admits a certificate with that mark. Only a rule with holders or
// zones admits a certificate with a private DNS name.
type Rule struct {
	Profiles []string `json:"profiles,omitempty"` // one must be in mirror.Certificate.Profiles
	Vendors  []string `json:"vendors,omitempty"`
	// Holders also demands that the holder has not suspended or revoked its activation of the device.
	Holders []string `json:"holders,omitempty"`
	// Zones has entries such as "op-one:cn/beijing". Each matches the certificates that this operator issued for this
	// zone or for a zone below it.
	Zones []string `json:"zones,omitempty"`
}

// Rules admit the certificates that any of them admits.
type Rules []Rule

// Check reports a rule that is empty or that names an unknown profile.
func (rules Rules) Check() error {
	for i, r := range rules {
		if len(r.Profiles)+len(r.Vendors)+len(r.Holders)+len(r.Zones) == 0 {
			return fmt.Errorf("rules[%d] would admit everybody: give it profiles, vendors, holders or zones", i)
		}
		if slices.Contains(r.Vendors, "") || slices.Contains(r.Holders, "") {
			return fmt.Errorf("rules[%d] has an empty name", i)
		}
		for _, entry := range r.Zones {
			if operator, zone, _ := strings.Cut(entry, ":"); operator == "" || !profile.ValidZone(zone) {
				return fmt.Errorf("rules[%d] has the zone %q; write OPERATOR:ZONE, where ZONE is %s",
					i, entry, profile.ZoneSyntax)
			}
		}
		for _, name := range r.Profiles {
			switch _, known := profile.ByName(name); {
			case name == mirror.ChallengeOnlyProfile && len(r.Holders) == 0:
				return fmt.Errorf("rules[%d] has the profile %q; add holders to say whose challenges count", i, name)
			case !known && name != mirror.OperatorProfile && name != mirror.ChallengeOnlyProfile:
				return fmt.Errorf("rules[%d] names the unknown profile %q", i, name)
			}
		}
	}
	return nil
}

// Decide returns why a certificate is refused, or nil if it is admitted. A nil certificate is one that is not
// published.
func (rules Rules) Decide(c *mirror.Certificate, now time.Time) *reason.Error {
	var since string
	if c != nil && !c.Since.IsZero() { // A light gateway does not know it.
		since = "since " + c.Since.Format(time.RFC3339)
	}
	switch {
	case c == nil:
		return reason.New(reason.PeerNotPublished, "")
	case c.Status == ledger.Suspended:
		return reason.New(reason.PeerSuspended, "%s", since)
	case c.Status != ledger.Good:
		return reason.New(reason.PeerRevoked, "%s", since)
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
	var private string
	if len(c.PrivateNames) > 0 {
		private = fmt.Sprintf("; its private name %s needs a rule with holders", c.PrivateNames[0])
	}
	return reason.New(code, "profile %s, vendor %q, holder %q, zone %q%s",
		strings.Join(c.Profiles, " and "), c.Vendor, c.Holder, c.Zone, private)
}

// coversKind reports whether a certificate matches the rule in all but its holder.
func (r Rule) coversKind(c *mirror.Certificate) bool {
	if c.Foreign && len(r.Vendors)+len(r.Holders)+len(r.Zones) == 0 {
		return false // Any operator can publish a foreign device under any profile, so the rule must name the operator.
	}
	if len(c.PrivateNames) > 0 && len(r.Holders)+len(r.Zones) == 0 {
		return false // Any operator can certify such a name, and software behind the gateway may read it.
	}
	profiled := len(r.Profiles) == 0 && !c.ChallengeOnly ||
		slices.ContainsFunc(c.Profiles, func(p string) bool { return slices.Contains(r.Profiles, p) })
	return profiled && matches(r.Vendors, c.Vendor) && r.coversZone(c)
}

func (r Rule) coversZone(c *mirror.Certificate) bool {
	return len(r.Zones) == 0 || slices.ContainsFunc(r.Zones, func(entry string) bool {
		return strings.HasPrefix(c.Operator+":"+c.Zone+"/", entry+"/")
	})
}

func matches(list []string, value string) bool { return len(list) == 0 || slices.Contains(list, value) }
