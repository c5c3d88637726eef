package person

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// verifiedSuffix ends the name of a flag that says that a claim was verified, as in email_verified.
const verifiedSuffix = "_verified"

// mergeClaims returns the claims after an update, in which nil removes a claim. A flag never outlives its value: it is
// removed with the claim, and becomes false with a new value unless the update sets it too. Leaving it out would not
// do, because some apps take a missing flag for true.
func mergeClaims(old, update map[string]any) map[string]any {
	next := map[string]any{}
	maps.Copy(next, old)
	maps.Copy(next, update)
	for name, value := range update {
		flag := name + verifiedSuffix
		_, setsFlag := update[flag]
		switch {
		case value == nil:
			next[flag] = nil
		case old[flag] != nil && !setsFlag && !reflect.DeepEqual(value, old[name]):
			next[flag] = false
		}
	}
	maps.DeleteFunc(next, func(_ string, value any) bool { return value == nil })
	return next
}

// accountNames returns the claims by which apps find accounts.
func accountNames() []string { return []string{"email", "preferred_username", "nickname"} }

// WithoutAccountNames returns a copy of another operator's claims without those by which apps find accounts, and
// without the flags that say what that operator has verified.
func WithoutAccountNames(claims map[string]any) map[string]any {
	claims = maps.Clone(claims)
	maps.DeleteFunc(claims, func(name string, _ any) bool {
		return slices.Contains(accountNames(), name) || strings.HasSuffix(name, verifiedSuffix)
	})
	return claims
}
