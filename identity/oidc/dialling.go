package oidc

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"golang.org/x/text/width"
)

// Dialling says how an operator's subscribers write their numbers (ITU-T E.123).
type Dialling struct {
	// CountryCode, such as "86", lets people leave it out. Without it, a number must start with + or 00.
	CountryCode string `json:"country_code,omitempty"`
	// TrunkPrefix may start a national number. The default is "0".
	TrunkPrefix string `json:"trunk_prefix,omitempty"`
}

var diallingPattern = regexp.MustCompile(`^([1-9][0-9]{0,2})? [0-9]{0,2}$`)

func (d Dialling) check() error {
	if !diallingPattern.MatchString(d.CountryCode + " " + d.TrunkPrefix) {
		return fmt.Errorf("country_code is %q and trunk_prefix is %q; want digits such as \"44\" and \"0\"",
			d.CountryCode, d.TrunkPrefix)
	}
	return nil
}

// e164 returns a number that a person has typed in E.164 form, or "". It ignores spaces, punctuation and the invisible
// marks that come with a pasted number, and accepts the full-width digits of East Asian keyboards.
func (d Dialling) e164(typed string) string {
	number := strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.White_Space, unicode.Pd, unicode.Cf) || strings.ContainsRune("()./", r) {
			return -1
		}
		return r
	}, strings.Replace(width.Fold.String(typed), "(0)", "", 1))
	if rest, ok := strings.CutPrefix(number, "00"); ok {
		number = "+" + rest
	} else if d.CountryCode != "" && !strings.HasPrefix(number, "+") {
		number = "+" + d.CountryCode + strings.TrimPrefix(number, cmp.Or(d.TrunkPrefix, "0"))
	}
	if !phonePattern.MatchString(number) {
		return ""
	}
	return number
}
