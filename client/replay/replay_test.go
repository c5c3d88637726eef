package replay

import (
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

func TestTry(t *testing.T) {
	t.Parallel()
	net := devnettest.Start(t, 1)
	net.Publish(t, "ACME-1")
	net.Publish(t, "ACME-2")
	rule, err := policies.Compile("def admit(c):\n    return \"no\"\n")
	if err != nil {
		t.Fatal(err)
	}
	for name, x := range map[string]struct {
		cfg     Config
		refused int
	}{
		"the whole log":                           {Config{Last: 100}, 2},
		"only the last submission":                {Config{Last: 1}, 1},
		"only the last entry, which ends a block": {Config{Last: 100, Reach: 1}, 0},
		"another organisation": {Config{
			Last:  100,
			Scope: ledger.RuleScope{Organisation: ledger.OrgID{1}},
		}, 0},
	} {
		x.cfg.Rule = rule
		got, err := Try(t.Context(), net.Client, x.cfg)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got.Count("refuse") != x.refused || x.cfg.Reach != 0 && got.Searched != x.cfg.Reach {
			t.Errorf("%s: got %+v, want %d refusals", name, got, x.refused)
		}
	}
}

func TestRuleAt(t *testing.T) {
	rule := func(from, profile uint64, text string) (r client.RuleText) {
		r.From, r.Scope.Profile, r.Text = from, profile, text
		return r
	}
	history := []client.RuleText{rule(9, 0, ""), rule(7, 1, "other"), rule(5, 0, "second"), rule(2, 0, "first")}
	for height, want := range map[uint64]string{1: "", 2: "first", 5: "second", 8: "second", 9: ""} {
		if got, ok := ruleAt(history, ledger.RuleScope{}, height); got.Text != want || ok != (want != "") {
			t.Errorf("at height %d: got %q, %t, want %q", height, got.Text, ok, want)
		}
	}
}
