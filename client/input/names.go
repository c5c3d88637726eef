package input

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// ProfileHelp returns the help text of a --profile flag.
func ProfileHelp() string { return "certificate profile: " + knownProfiles() }

func knownProfiles() string {
	var names []string
	for _, p := range profile.All() {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// ProfileNamed returns the profile with the given name. Its error lists the valid names.
func ProfileNamed(name string) (*profile.Profile, error) {
	p, ok := profile.ByName(name)
	if !ok {
		return nil, Usage(fmt.Errorf("there is no profile %q; there are %s", name, knownProfiles()))
	}
	return p, nil
}

// ProfileName returns the name of a profile for display.
func ProfileName(id uint64) string {
	if id == uint64(profile.Operator) {
		return "operator certificate"
	}
	if p, ok := profile.ByID(uint16(id)); ok && id <= 0xffff {
		return p.Name
	}
	return fmt.Sprintf("profile %d", id)
}

// Named looks up name in a map. Its error lists the valid names, and uses what as the noun for them.
func Named[T any](what, name string, in map[string]T) (T, error) {
	v, ok := in[name]
	if !ok {
		return v, Usage(fmt.Errorf("there is no %s %q; there are %s",
			what, name, strings.Join(slices.Sorted(maps.Keys(in)), ", ")))
	}
	return v, nil
}

// ProfileIDs returns the ids of the named profiles.
func ProfileIDs(names []string) ([]uint64, error) {
	out := []uint64{}
	for _, name := range names {
		p, err := ProfileNamed(name)
		if err != nil {
			return nil, err
		}
		out = append(out, uint64(p.ID))
	}
	return out, nil
}

// RevocationReasons maps the names of the reasons of RFC 5280 section 5.3.1 that apply to an end entity to their codes.
var RevocationReasons = map[string]uint64{
	"unspecified":          ledger.Unspecified,
	"keyCompromise":        ledger.KeyCompromise,
	"affiliationChanged":   ledger.AffiliationChanged,
	"superseded":           ledger.Superseded,
	"cessationOfOperation": ledger.Cessation,
	"privilegeWithdrawn":   ledger.PrivilegeWithdrawn,
}

// BulkRevocationReasons maps the names of the reasons that a bulk revocation may give to their RFC 5280 codes.
var BulkRevocationReasons = map[string]uint64{
	"unspecified":          ledger.Unspecified,
	"affiliationChanged":   ledger.AffiliationChanged,
	"superseded":           ledger.Superseded,
	"cessationOfOperation": ledger.Cessation,
	"privilegeWithdrawn":   ledger.PrivilegeWithdrawn,
}

// CheckProtocolVersion returns an error if this build does not support a protocol version. A node stops when such a
// version takes effect.
func CheckProtocolVersion(version uint64) error {
	if version > ledger.NewestProtocolVersion {
		return Usage(fmt.Errorf("this build supports protocol versions up to %d; first upgrade every member to a build that supports %d", ledger.NewestProtocolVersion, version))
	}
	return nil
}

// ProfileNames returns the names of the profiles, separated by commas, or "none".
func ProfileNames(ids []uint64) string {
	var out []string
	for _, id := range ids {
		name := fmt.Sprint(id)
		if p, ok := profile.ByID(uint16(id)); ok && id <= 0xffff {
			name = p.Name
		}
		out = append(out, name)
	}
	if len(out) == 0 {
		return "none"
	}
	return strings.Join(out, ", ")
}

// Date parses the value of a flag as a date or an RFC 3339 time. A date means 00:00 UTC. An empty text gives 0.
func Date(flag, text string) (ledger.Millis, error) {
	if text == "" {
		return 0, nil
	}
	t, err := time.Parse(time.DateOnly, text)
	if err != nil {
		t, err = time.Parse(time.RFC3339, text)
	}
	if err != nil || t.UnixMilli() <= 0 {
		return 0, BadFlag(flag, "--%s %q is not a date such as 2027-06-30 or a time such as 2027-06-30T18:00:00Z",
			flag, text)
	}
	return ledger.MillisOf(t), nil
}

// HashOf returns the SHA-256 of a document of at most 64 MiB, or nil if path is empty.
func HashOf(path string) (*ledger.Hash, error) {
	if path == "" {
		return nil, nil
	}
	data, err := ReadSmall(path, 64<<20)
	if err != nil {
		return nil, err
	}
	return new(ledger.Sum(data)), nil
}

// KeyNamed returns the id of a key. s is the id in hex or the path of a public key file.
func KeyNamed(s string) (ledger.Hash, error) {
	if id, err := ledger.ParseHash(s); err == nil {
		return id, nil
	}
	spki, err := ReadPublic(s)
	if err != nil {
		return ledger.Hash{}, err
	}
	return ledger.Sum(spki), nil
}

// CANamed returns the id of a CA's key. s is the id in hex or the path of the CA's certificate.
func CANamed(s string) (ledger.Hash, error) {
	if id, err := ledger.ParseHash(s); err == nil {
		return id, nil
	}
	der, err := ReadCertificate(s)
	if err != nil {
		return ledger.Hash{}, err
	}
	a, err := profile.ParseAuthority(der)
	if err != nil {
		return ledger.Hash{}, fmt.Errorf("%s: %w", s, err)
	}
	return a.Key.ID(), nil
}
