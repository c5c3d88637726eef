package start

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/joining"
)

// One member can open many proposals, and so push an earlier one off the screen.
func TestLongTermsHideNoEffect(t *testing.T) {
	proposal := func(op any) joining.Term {
		return joining.Term{Kind: "proposal", Operations: []*describe.Description{describe.Args(op, describe.Names{})}}
	}
	terms := []joining.Term{
		{Kind: "members", Text: "ca-a"}, proposal(&ledger.OrganisationChange{Roles: new(ledger.RoleRegulator)}),
	}
	for n := range 40 {
		terms = append(terms, proposal(&ledger.Namespace{Type: ledger.NamespaceDNS, Value: fmt.Sprint(n, ".example")}))
	}
	var j joinFlags
	var out strings.Builder
	j.Cmd = new(cobra.Command)
	j.Cmd.SetOut(&out)
	j.Cmd.SetErr(&out)
	j.printTerms("You would inherit:", terms)
	lines := strings.Split(out.String(), "\n")
	last := strings.Join(lines[len(lines)-12:], "\n")
	if !strings.Contains(last, "members ca-a") || !strings.Contains(last, "roles: regulator") {
		t.Errorf("the terms end with:\n%s", last)
	}
}
