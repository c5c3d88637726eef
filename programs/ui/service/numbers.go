package service

import (
	"strings"
	"unicode"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/programs/ui"
)

func numberField(flag, label string) ui.Field {
	return ui.Field{Name: flag, Label: label, Help: "With + and the country code.", Example: "+8613800000001",
		Tidy: tidyNumber}
}

// tidyNumber removes the spaces, dashes and invisible marks with which an address book writes a phone number. It leaves
// an ID or a DID alone. Brackets stay and are refused, because the 0 in "+44 (0)20" is not part of the number.
func tidyNumber(text string) string {
	tidy := strings.Map(func(c rune) rune {
		if unicode.In(c, unicode.White_Space, unicode.Pd, unicode.Cf) {
			return -1
		}
		return c
	}, text)
	if !strings.HasPrefix(tidy, "+") {
		return text
	}
	return tidy
}

// checkNumber calls explainNumber after a change. That change is made, so an error must not replace its result.
func checkNumber(r *ui.Request, did string) {
	p, err := readSubscriber(r, did)
	if err != nil {
		r.Fact(r.Add("", ""), "The number could not be checked", view.Text(cli.Message(err)))
		return
	}
	explainNumber(r, p)
}

// explainNumber adds a section if the operator may not assert a subscriber's number.
func explainNumber(r *ui.Request, p *persons.View) {
	if p.Unverified == "" {
		return
	}
	s := r.Add("The number is not verified", "")
	r.Fact(s, "Cause", view.Cell{Hint: view.Clean(p.Unverified),
		Text: r.T("The number is in none of your number ranges, or its porting is not on record for this person.")})
	r.Fact(s, "Consequence", view.Text(r.T("The person can sign in. Your apps see the number as not verified, and other operators' apps do not get it.")))
	r.Fact(s, "Remedy", view.Text(r.T("A member grants a range as the namespace e164:+PREFIX. For a ported number, see docs/guides/operator/numbers.md.")))
	if len(r.KeysWith(record.KeyRoleGovernance)) > 0 {
		s.Links = []view.Cell{link(r, "Grant a number range", "/organisations")}
	}
}
