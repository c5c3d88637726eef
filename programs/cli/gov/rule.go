package gov

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/replay"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
)

func newRule() *cobra.Command {
	cmd := cli.Noun("rule", "Check, test and inspect admission rules",
		newRuleCheck(), newRuleTry(), newRuleShow(), newRuleDiff(), newRuleExplain())
	cmd.Long = `An admission rule is a short Starlark program that accepts a certificate or gives a reason to refuse
it. Members add rules by vote, with quorate gov. docs/guides/member/rules.md describes the language.`
	return cmd
}

func newRuleCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "check [--json] FILE",
		Short:   "Check that a rule compiles",
		Long:    "Compile a rule in the same way as the nodes do. A rule that passes can be proposed. The command works offline.",
		Example: "  quorate gov rule check small-cells.star",
		Args:    cobra.ExactArgs(1),
	}
	return cli.Command(cmd, func(cmd *cobra.Command, a []string) (*cli.Summary, error) {
		f, err := governance.ReadRule(a[0])
		if err != nil {
			return nil, err
		}
		digest := ledger.TextHash(f.Text)
		return cli.Summarise(object{
			"title":  f.Program.Title(),
			"sha256": hex.EncodeToString(digest[:]),
			"size":   len(f.Text),
		}, "rule      %s", cmp.Or(f.Program.Title(), "untitled")).
			Add("SHA-256   %x", digest).Add("size      %d bytes of at most %d", len(f.Text), policies.MaxText), nil
	}, cli.ShowSummary)
}

// scopeFlags select the certificates that a rule applies to.
type scopeFlags struct{ profile, org string }

func (s *scopeFlags) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.profile, "profile", "", "certificate profile that the rule applies to")
	cmd.Flags().StringVar(&s.org, "org", "", "organisation that the rule applies to, as a short name or an id")
}

func newRuleShow() *cobra.Command {
	var s scopeFlags
	var text, all bool
	cmd := &cobra.Command{
		Use:   "show --node URL --policy FILE [--profile P] [--org O] [--text] [--all] [--json]",
		Short: "Show the current admission rules",
		Long: `Show the current admission rules, or the rule for one profile and organisation. Each text is verified
against its proposal and the vote that approved it. The node reports, unverified, the height from which a rule
applies and that no later rule has replaced it.`,
		Example: "  quorate gov rule show --node http://127.0.0.1:8440 --policy q/policy --profile small-cell --text",
	}
	s.flags(cmd)
	f := cmd.Flags()
	f.BoolVar(&text, "text", false, "also print the source of each rule")
	f.BoolVar(&all, "all", false, "include rules that were replaced or removed")
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]shownRule, error) {
		var scopes []ledger.RuleScope
		if s != (scopeFlags{}) {
			scope, err := governance.Scope(cmd.Context(), c, s.profile, s.org)
			if err != nil {
				return nil, err
			}
			scopes = append(scopes, scope)
		}
		history, err := c.Governance().Rules(cmd.Context(), scopes...)
		if err != nil {
			return nil, err
		}
		shown := []shownRule{}
		names := newNamer(cmd.Context(), c)
		for _, h := range history {
			if now, ok := replay.Newest(history, h.Scope); !all && (!ok || now.From != h.From) {
				continue
			}
			shown = append(shown, shownRule{replay.Describe(h), describe.RuleScope(h.Scope, names.lookups())})
		}
		return shown, names.err
	}, func(w io.Writer, rules []shownRule) error {
		for _, r := range rules {
			printRule(w, r, text)
		}
		if len(rules) == 0 {
			fmt.Fprintln(w, "No admission rule is in effect.")
		}
		return nil
	})
}

// A shownRule is a rule with the name of its scope.
type shownRule struct {
	replay.Rule
	scope string
}

func printRule(w io.Writer, s shownRule, text bool) {
	title := cmp.Or(s.Title, "untitled")
	if s.Digest == "" {
		title = "removed"
	}
	fmt.Fprintf(w, "rule      %s: %s\n", s.scope, cli.Printable(title))
	fmt.Fprintf(w, "from      height %d on; proposed at log index %d, approved at log index %d\n",
		s.From, s.Proposal, s.Decision)
	if s.Digest == "" {
		return
	}
	fmt.Fprintf(w, "SHA-256   %s\n", s.Digest)
	if text {
		fmt.Fprintf(w, "\n%s\n", s.Text)
	}
}

func newRuleDiff() *cobra.Command {
	var s scopeFlags
	cmd := &cobra.Command{
		Use:   "diff --node URL --policy FILE [--profile P] [--org O] [--json] RULE",
		Short: "Compare a rule file with the current rule",
		Long: `Compare a rule file with the current rule for the same profile and organisation, which is verified as
by quorate gov rule show. The exit code is 0 if they are identical and 1 if they differ.`,
		Example: "  quorate gov rule diff --node http://127.0.0.1:8440 --policy q/policy --profile small-cell --org acme-cells small-cells.star",
		Args:    cobra.ExactArgs(1),
	}
	s.flags(cmd)
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, a []string) (object, error) {
		f, err := governance.ReadRule(a[0])
		if err != nil {
			return nil, err
		}
		scope, err := governance.Scope(cmd.Context(), c, s.profile, s.org)
		if err != nil {
			return nil, err
		}
		history, err := c.Governance().Rules(cmd.Context(), scope)
		if err != nil {
			return nil, err
		}
		now, _ := replay.Newest(history, scope)
		if now.Text == f.Text {
			return object{"identical": true}, nil
		}
		return object{"identical": false, "diff": ruleDiff(now.Text, filepath.Base(a[0]), f.Text)}, cli.NoIf(true)
	}, func(w io.Writer, o object) error {
		_, err := fmt.Fprint(w, cmp.Or[any](o["diff"], "The rules are identical.\n"))
		return err
	})
}

// ruleDiff returns a unified diff from the current text of a rule to another text with the given name.
func ruleDiff(now, name, text string) string {
	from := "current"
	if now == "" {
		from = os.DevNull
	}
	if text == "" {
		name = os.DevNull
	}
	return string(diff.Diff(from, []byte(now), name, []byte(text)))
}
