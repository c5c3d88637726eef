package signing

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
)

// wantOnLastScreen checks what a terminal of 24 rows and 80 columns shows above a question.
func wantOnLastScreen(t *testing.T, printed string, wanted ...string) {
	t.Helper()
	var screen []string
	for line := range strings.Lines(printed) {
		for row := range slices.Chunk([]rune(line), 80) {
			screen = append(screen, string(row))
		}
	}
	last := strings.Join(screen[max(0, len(screen)-23):], "")
	for _, want := range wanted {
		if !strings.Contains(last, want) {
			t.Errorf("the last screen lacks %q:\n%s", want, last)
		}
	}
}

func TestLongOfferHidesNoOperation(t *testing.T) {
	key := &ledger.LineKey{Rights: ledger.RightCall}
	for n := range 24 {
		commands := slices.Repeat([]string{"read_daily_usage"}, 16)
		key.Calls = append(key.Calls, ledger.CallRight{Contract: fmt.Sprint("report", n), Commands: commands})
	}
	ca := *describe.Args(&ledger.CA{Coverage: ledger.AllDomains}, describe.Names{})
	for _, r := range []Report{
		{Operations: []describe.Description{ca, *describe.Args(key, describe.Names{})}},
		{Operations: []describe.Description{ca}, Signers: make([]Signer, 30)},
	} {
		var out strings.Builder
		r.printReview(&out)
		wantOnLastScreen(t, out.String(), "register a CA", "that the organisation has, now and later")
	}
}

func TestLongProposalHidesNoField(t *testing.T) {
	padding := strings.Repeat("long ", 40)
	const takeover = "! member ca-b gets new keys"
	for _, notes := range []int{1, 40} {
		operations := []any{&ledger.OrganisationChange{Roles: new(ledger.RoleOperator | ledger.RoleRegulator)}}
		for n := range 14 {
			operations = append(operations, &ledger.OrganisationChange{
				LegalName: new(fmt.Sprint(n, padding)), Roles: new(ledger.RoleVendor), QuotaDay: new(uint64(n)),
			})
		}
		var end Ending
		for _, op := range append(operations, &ledger.Namespace{Type: ledger.NamespaceDNS, Value: padding}) {
			x := describe.Args(op, describe.Names{})
			end.Operations = append(end.Operations, x)
			fmt.Fprintln(&end.Effects, x.Line())
		}
		fmt.Fprintln(&end.Notes, takeover)
		for n := range notes {
			fmt.Fprintln(&end.Notes, "! contract c: a warning", n)
		}
		var out strings.Builder
		end.Print(&out)
		wantOnLastScreen(t, out.String(), "roles: operator, regulator | vendor", "grant namespace", " more", takeover,
			"! contract c: a warning 0", "only an overview")
		if text := out.String(); !strings.HasPrefix(text, end.Effects.String()) ||
			!strings.Contains(text, end.Notes.String()) {
			t.Errorf("the review is incomplete:\n%s", &out)
		}
	}
}

func TestOverviewSaysThatItIsLongerThanTheScreen(t *testing.T) {
	var end Ending
	for n := range 30 {
		end.Operations = append(end.Operations, &describe.Description{Format: fmt.Sprint(n), Summary: "an effect"})
		fmt.Fprintln(&end.Effects, "an effect")
	}
	var out strings.Builder
	end.Print(&out)
	wantOnLastScreen(t, out.String(), "! these 30 lines are only an overview; also read the 30 lines above them")
}
