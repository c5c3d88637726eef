//go:build e2e

package catalog

import (
	"crypto"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/roaming"
)

// TestRoamingCommands settles a month on a real node. The two operators share no file.
func TestRoamingCommands(t *testing.T) {
	t.Parallel()
	const file = `{"discounts": {"op-one": {"condition": {"kind": "Deal Revenue Commitment", "commitment": {"value": 50, "currency": "EUR"}},
		"serviceGroups": [{"homeTadigs": ["B"], "visitorTadigs": ["A"], "services": [{"service": "GPRS", "includedInCommitment": true,
		"usagePricing": {"unit": "MB", "ratingPlan": {"rate": {"linearPrice": "0.01"}}}}]}]}},
		"usage": {"inbound": [{"homeTadig": "B", "visitorTadig": "A", "service": "GPRS", "usage": 2, "units": "GB"}]}}`
	err := Play(t.Context(), t.Output(), func(s *scenarios.Stage) {
		d := &desk{Stage: s, t: t, dir: t.TempDir()}
		scenario := roaming.Scenario()
		start := s.NextMonth().AddDate(0, 1, 0)
		partner := map[string]string{"op-one": "op-two", "op-two": "op-one"}
		run := func(want string, args ...string) string {
			var out strings.Builder
			s.Check(d.run(s.Ctx, scenario, &out, args...))
			s.Equal(out.String()+" has "+want, strings.Contains(out.String(), want), true)
			return out.String()
		}
		as := func(org string, args ...string) []string {
			return append(args, "--party", org, "--partner", partner[org], "--month", start.Format("2006-01"),
				"--signer", filepath.Join(s.World.(*scenarios.Consortium).Dir, "orgs", org, "service.key"))
		}
		ours := d.write("ours.json", file)
		theirs := d.write("theirs.json", strings.Replace(file, "inbound", "outbound", 1))
		run(`"shortfall against 50"`, "rate", ours)
		run("than 100 bp: 0", "compare", ours, theirs)

		s.Deploy("roaming", scenario.Contracts["roaming"], nil)
		one := string(s.Sealer("op-one").Keys)
		two := string(s.Sealer("op-two").Keys)
		signatory := map[string]crypto.Signer{}
		for org := range partner {
			signatory[org] = s.NewKey()
			s.Appoint(org, "roaming", "signatory", "", s.ServiceKey(org), signatory[org])
		}
		// The tariff ends its year after one month, so the whole commitment is due with that month.
		month := start.Format("2006-01")
		terms := []string{"--arbiter", "regulator", "--year-start", month, "--last-month", month}
		words := strings.Fields(run("version 1", append(as("op-one", "propose", ours), terms...)...))
		tariff, err := sealedvalue.ParseRef(words[len(words)-1])
		s.Check(err)
		s.Equal("the sealed tariff has usage",
			strings.Contains(string(s.Open("op-two", "op-one", tariff.Commitment[:])), "inbound"), false)
		run("Version 1 needs more", append(as("op-one", "sign", "--keys", one, "1", tariff.String()), terms...)...)
		for org := range partner {
			s.Call(org, "roaming", "sign", scenarios.Args{
				"party": org, "partner": partner[org], "version": 1, "sealed": tariff.Commitment[:],
				"month": month, "arbiter": "regulator", "year": month, "until": month,
			}, signatory[org])
		}

		s.SetTime(start.AddDate(0, 1, 0))
		run("op-one/", as("op-one", "report", ours)...)
		run("op-two/", as("op-two", "report", theirs)...)
		run("net 50.00 EUR", as("op-one", "settle", "--keys", one)...)
		run("op-two/", as("op-two", "dispute", d.write("evidence.txt", "Please check again."))...)
		run("net -50.00 EUR", as("op-two", "settle", "--keys", two)...)
		run("you owe is -50.00 EUR", as("op-one", "accept", "--keys", one)...)
	})
	if err != nil {
		t.Fatal(err)
	}
}
