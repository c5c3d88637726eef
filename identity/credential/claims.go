package credential

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxClaims = 16 // in one credential, so that a presentation fits in a QR code
	// digestGroup is the multiple to which decoys fill a credential's digests, so that their number says little.
	digestGroup = 8
)

// selectClaims returns the named claims about a person on a day. Without names, it returns all the claims of their
// record and age_over_18 if that is known.
func selectClaims(r *person.Record, names []string, day time.Time) (map[string]any, error) {
	if len(names) == 0 {
		names = slices.DeleteFunc(slices.Collect(maps.Keys(r.Claims)), reserved)
		if _, known := claimOf(r, "age_over_18", day); known {
			names = append(names, "age_over_18")
		}
	}
	claims := map[string]any{}
	for _, name := range names {
		value, known := claimOf(r, name, day)
		if !known || reserved(name) {
			return nil, reason.New(reason.BadCredentialRequest,
				"the person has no claim %.64q that a credential can carry", name)
		}
		claims[name] = value
	}
	if len(claims) > maxClaims {
		return nil, reason.New(reason.BadCredentialRequest,
			"a credential holds %d claims, not %d; name the ones to include", maxClaims, len(claims))
	}
	return claims, nil
}

// claimOf returns a claim of a record, the phone number, or a claim age_over_N that follows from the claim birthdate.
func claimOf(r *person.Record, name string, day time.Time) (value any, known bool) {
	if name == "phone_number" {
		return r.Phone, r.Phone != ""
	}
	value, known = r.Claims[name]
	if known {
		return value, true
	}
	threshold, isAge := strings.CutPrefix(name, "age_over_")
	years, err := strconv.ParseUint(threshold, 10, 7)
	if !isAge || err != nil {
		return nil, false
	}
	birthdate, _ := r.Claims["birthdate"].(string)
	born, err := time.Parse(time.DateOnly, birthdate)
	if err != nil || born.Year() == 0 { // OpenID Connect writes a withheld year as 0000.
		return nil, false
	}
	return !day.Before(born.AddDate(int(years), 0, 0)), true
}

// conceal returns the claims' disclosures, each followed by the separator, and their sorted digests among decoys.
func conceal(claims map[string]any) (disclosures string, digests []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(claims)) {
		d, err := newDisclosure(name, claims[name])
		if err != nil {
			return "", nil, err
		}
		disclosures += d + separator
		digests = append(digests, digest(d))
	}
	for len(digests) == 0 || len(digests)%digestGroup != 0 {
		digests = append(digests, digest(newSalt()))
	}
	slices.Sort(digests)
	return disclosures, digests, nil
}
