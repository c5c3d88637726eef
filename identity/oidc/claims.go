package oidc

import (
	"regexp"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/verify/login"
)

// Values of the claim acr.
const (
	ACRCard = "urn:quorate:acr:sim" // the key on the person's eSIM
	// a passkey; "phishing-resistant" in OpenID Connect EAP ACR Values 1.0
	ACRPasskey    = "phr"
	ACRCoolingOff = "urn:quorate:acr:cooling-off" // a recent key of either kind that no earlier key endorsed

	// a passkey that approved a CIBA request, which anyone could have caused
	ACRRemotePasskey = "urn:quorate:acr:passkey"
	ACRNetwork       = "urn:quorate:acr:network" // an operator token; the person signed nothing
)

var acrValues = []string{ACRCard, ACRPasskey, ACRRemotePasskey, ACRNetwork, ACRCoolingOff}

const scopeOffline = login.ScopeOffline

// purposePattern matches the scopes that state a purpose, as in the CAMARA security profile.
var purposePattern = regexp.MustCompile(`^dpv:[A-Za-z]{1,64}$`)

// A choice is something that a person can release or decline.
type choice struct {
	scope, claim string
	related      []string // claims that are released with it
}

var choices = []choice{
	{"phone", "phone_number", []string{"phone_number_verified"}},
	{"profile", "name", []string{"given_name", "family_name", "nickname", "preferred_username"}},
	{"profile", "birthdate", nil},
	{"profile", "gender", nil},
	{"email", "email", []string{"email_verified"}},
	{"address", "address", nil},
	{scopeGroups, person.GroupsClaim, nil},
	{phone.ProofClaim, phone.ProofClaim, nil},
}

// Claims returns the names of all claims that a person can release or decline.
func Claims() []string {
	var scopes []string
	for _, c := range slices.Concat(choices, camaraChoices) {
		scopes = append(scopes, c.scope)
	}
	return claimsOf(scopes)
}

// claimsOf returns the claims that scopes ask for.
func claimsOf(scopes []string) (claims []string) {
	for _, c := range slices.Concat(choices, camaraChoices) {
		if slices.Contains(scopes, c.scope) && !slices.Contains(claims, c.claim) {
			claims = append(claims, c.claim)
		}
	}
	return claims
}

// grantedScopes returns the scopes without those whose claims were all declined.
func grantedScopes(scopes, released []string) []string {
	return slices.DeleteFunc(slices.Clone(scopes), func(scope string) bool {
		claims := claimsOf([]string{scope})
		return len(claims) > 0 && len(intersect(claims, released)) == 0
	})
}

func purposeOf(scopes []string) string {
	if i := slices.IndexFunc(scopes, purposePattern.MatchString); i >= 0 {
		return scopes[i]
	}
	return ""
}

// severalPurposes reports whether scopes state more purposes than the one that a person is shown.
func severalPurposes(scopes []string) bool {
	return len(slices.DeleteFunc(slices.Clone(scopes), purposePattern.MatchString)) < len(scopes)-1
}

// intersect returns the elements of a that are in b.
func intersect(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return !slices.Contains(b, s) })
}

// without returns the elements of a that are not in b.
func without(a []string, b ...string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}

func subset(a, b []string) bool { return len(intersect(a, b)) == len(a) }

// grantLifetime returns how long an app can refresh its tokens.
func grantLifetime(scopes []string) time.Duration {
	if slices.Contains(scopes, scopeOffline) {
		return offlineLifetime
	}
	return onlineLifetime
}
