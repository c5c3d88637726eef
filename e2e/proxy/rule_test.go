//go:build e2e

package proxy

import (
	"encoding/hex"
	"encoding/json"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
)

// ruleCases returns the cases for the commands that inspect admission rules.
func ruleCases() []commandCase {
	return []commandCase{
		{"gov rule show", "gov rule show", (*world).activeRuleFile, noArgs, []string{"records", "receipts"},
			false, func(w *world, _, out string) bool {
				// The command's help says that the height is unverified.
				unverified := regexp.MustCompile(`from      height [0-9]+`)
				return unverified.ReplaceAllString(out, "") == unverified.ReplaceAllString(w.must("gov rule show"), "")
			}},
		{"gov rule diff", "gov rule diff", (*world).activeRuleFile, plain, []string{"records", "receipts"}, true, nil},
		{"gov rule try", "gov rule try", (*world).activeRuleFile, plain,
			[]string{"checkpoint", "events", "records", "receipts"}, true, nil},
		{"gov rule explain", "gov rule explain", (*world).published, plain,
			[]string{"certificate history", "records", "receipts"}, true, nil},
	}
}

// activeRuleFile returns the file of the only active rule, which admits everything.
func (w *world) activeRuleFile() string {
	w.t.Helper()
	if w.rule == "" {
		w.enactRule("", "def admit(c):\n    return True\n")
		w.rule = filepath.Join(w.dir, "rule.star")
	}
	return w.rule
}

// enactRule proposes and approves a rule, and returns the log index of the proposal.
func (w *world) enactRule(profile, text string) string {
	w.t.Helper()
	w.write("rule.star", text)
	return w.enact(`{"admission-rule": {"file": "rule.star"` + profile + `}}`)
}

// rewriteRecord returns an alteration that changes the first record of a page.
func rewriteRecord[T any](change func(key *string, r *T)) func(*answer) {
	return func(a *answer) {
		var page wire.Records
		if json.Unmarshal(a.body, &page) != nil || len(page.Records) == 0 {
			return
		}
		var r T
		raw, _ := hex.DecodeString(page.Records[0].Value)
		if ledger.Decode(raw, &r) != nil {
			return
		}
		change(&page.Records[0].Key, &r)
		page.Records[0].Value = hex.EncodeToString(ledger.Encode(r))
		a.body, _ = json.Marshal(page)
	}
}

// TestProxyLiesAboutRules checks that the commands show and evaluate only a rule that the members approved for that
// scope.
func TestProxyLiesAboutRules(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4)
	undecided := w.newProposal()
	other := w.enactRule(`, "profile": "server"`, "def admit(c):\n    return \"no server\"\n")
	w.enactRule("", "def admit(c):\n    return True if len(c.dns_names) < 2 else \"two names\"\n")
	history := w.rules()
	if len(history) != 2 || history[1].LogIndex == 0 {
		t.Fatalf("got %d rules, want 2", len(history))
	}
	lies := []struct {
		name string
		lie  func(key *string, r *record.Rule)
	}{
		{"altered text", func(_ *string, r *record.Rule) { r.Text = "def admit(c):\n    return True\n" }},
		{"removed", func(_ *string, r *record.Rule) { r.Text = "" }},
		{"proposal of another rule", func(_ *string, r *record.Rule) { r.LogIndex = history[1].LogIndex }},
		{"approval of another rule", func(_ *string, r *record.Rule) { r.Decision = history[1].Decision }},
		{"record of another rule", func(_ *string, r *record.Rule) { *r = history[1] }},
		{"vote that was not the deciding one", func(_ *string, r *record.Rule) { r.Decision -= 3 }},
		{"entry that is not a proposal", func(_ *string, r *record.Rule) { r.LogIndex = 1 }},
		{"index beyond the log", func(_ *string, r *record.Rule) { r.LogIndex = 1 << 40 }},
		{"scope of another profile", func(key *string, _ *record.Rule) { *key = "0000000000000001" + (*key)[16:] }},
		{"scope of an organisation", func(key *string, _ *record.Rule) {
			*key = (*key)[:16] + strings.Repeat("01", 16) + (*key)[48:]
		}},
		{"truncated scope", func(key *string, _ *record.Rule) { *key = (*key)[:16] }},
	}
	cert := w.device()
	for _, c := range lies {
		w.traffic.withHook(func(kind string, body []byte, a *answer) []byte {
			if kind == "records" && a != nil {
				rewriteRecord(c.lie)(a)
			}
			return body
		}, func() {
			for _, v := range [][]string{
				{"gov rule show"},
				{"gov rule try", filepath.Join(w.dir, "rule.star")},
				{"gov rule explain", cert},
				{"gov rule diff", filepath.Join(w.dir, "rule.star")},
			} {
				if code, out := w.run(w.proxy, v[0], v[1:]...); code != cli.ExitNo {
					t.Errorf("%s: %s: exit %d\n%s", c.name, v[0], code, out)
				}
			}
		})
	}
	// "gov rule try" must use only submissions that are in the log.
	w.must("cert submit", w.line(cert)...)
	w.traffic.withHook(func(kind string, body []byte, a *answer) []byte {
		if kind == "events" && a != nil {
			a.body = []byte(strings.Replace(string(a.body), `"entry":"g`, `"entry":"h`, 1))
		}
		return body
	}, func() {
		code, out := w.run(w.proxy, "gov rule try", filepath.Join(w.dir, "rule.star"))
		if code != cli.ExitNo || !strings.Contains(out, "not-trusted") {
			t.Errorf("altered submissions: exit %d\n%s", code, out)
		}
	})
	for _, logIndex := range []string{undecided, other} {
		if code, out := w.run(w.node, "gov show", logIndex); code != cli.ExitYes {
			t.Errorf("gov show: exit %d\n%s", code, out)
		}
	}
	if code, out := w.run(w.node, "gov rule show"); code != cli.ExitYes || strings.Count(out, "rule  ") != 2 {
		t.Errorf("gov rule show with the honest node: exit %d\n%s", code, out)
	}
}

// rules returns the honest node's rule records.
func (w *world) rules() (out []record.Rule) {
	w.t.Helper()
	var page wire.Records
	if err := json.Unmarshal(w.get("/v1/main/records/a"), &page); err != nil {
		w.t.Fatal(err)
	}
	for _, rec := range page.Records {
		raw, err := hex.DecodeString(rec.Value)
		var r record.Rule
		if err == nil {
			err = ledger.Decode(raw, &r)
		}
		if err != nil {
			w.t.Fatal(err)
		}
		out = append(out, r)
	}
	return out
}
