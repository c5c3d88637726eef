package gov

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/replay"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/reason"
)

func newRuleTry() *cobra.Command {
	var s scopeFlags
	var last int
	var certificates []string
	cmd := &cobra.Command{
		Use:   "try --node URL --policy FILE [--profile P] [--org O] [--last 1000] [--certificate CERT]... [--json] RULE",
		Short: "Test a rule on recent submissions and list what would change",
		Long: `Run a rule on the most recent submissions, in place of the current rule for a profile and
organisation. The command lists published certificates that the rule would refuse, and certificates refused by a rule
that it would accept.

Submissions are certificates from line keys, registered CAs and rekeys. They are verified against the log. The
registrations of organisations and line keys are today's, as the node reports them. The log has only a digest of a
refused certificate, so such certificates are only counted unless you give them with --certificate.

` + cli.DeviceNameHelp + `

The exit code is 0 if nothing would change and 1 otherwise.`,
		Example: "  quorate gov rule try --node http://127.0.0.1:8440 --policy q/policy --profile small-cell --org acme-cells --last 1000 small-cells.star",
		Args:    cobra.ExactArgs(1),
	}
	s.flags(cmd)
	f := cmd.Flags()
	f.IntVar(&last, "last", 1000, fmt.Sprintf("number of recent submissions to test, at most %d", maxTried))
	f.StringArrayVar(&certificates, "certificate", nil,
		"a certificate that was refused, as a file, ORG/SERIAL or DID; may be repeated")
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, a []string) (*trial, error) {
		if last < 1 || last > maxTried {
			return nil, input.Usage(fmt.Errorf("--last %d is out of range: use 1 to %d", last, maxTried))
		}
		f, err := governance.ReadRule(a[0])
		if err != nil {
			return nil, err
		}
		t := replay.Config{Rule: f.Program, Last: last}
		if t.Scope, err = governance.Scope(cmd.Context(), c, s.profile, s.org); err != nil {
			return nil, err
		}
		for _, name := range certificates {
			der, err := (&cli.Resolver{Client: c, Notes: cmd.ErrOrStderr()}).Certificate(cmd.Context(), name)
			if err != nil {
				return nil, err
			}
			t.Refused = append(t.Refused, der)
		}
		result, err := replay.Try(cmd.Context(), c, t)
		if err != nil {
			return nil, err
		}
		names := newNamer(cmd.Context(), c)
		scope := describe.RuleScope(t.Scope, names.lookups())
		if names.err != nil {
			return nil, names.err
		}
		title := cmp.Or(cli.Printable(t.Rule.Title()), "untitled")
		return &trial{result, title + ", for " + scope}, cli.NoIf(len(result.Changes) > 0)
	}, printTrial)
}

// maxTried limits the submissions in one run, because they are kept in memory with their certificates.
const maxTried = 100_000

// A trial is the result of "quorate gov rule try".
type trial struct {
	*replay.Result
	rule string // its title and scope
}

func printTrial(w io.Writer, o *trial) error {
	if len(o.Changes) > 0 {
		table := cli.NewTable("WOULD", "INDEX", "TIME", "PROFILE", "DEVICE", "REASON")
		for _, x := range o.Changes {
			why := "was " + x.Was
			if x.Would == "refuse" {
				why = x.Reason + ": " + x.Sentence
			}
			table.Add(x.Would, x.LogIndex, x.Time.Format(time.RFC3339), input.ProfileName(x.Profile),
				x.Owner+"/"+x.Device, why)
		}
		if err := table.Print(w); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintf(w, "rule      %s\n", o.rule)
	fmt.Fprintf(w, "tested    %d of the last %d submissions: %d would be refused, %d would be accepted, %d unchanged\n",
		o.Validated, o.Submissions, o.Count("refuse"),
		o.Count("accept"), o.Validated-len(o.Changes))
	if len(o.Passed) > 0 {
		fmt.Fprintf(w, "skipped   %s: refused by checks that run before the rules\n", counts(o.Passed))
	}
	if len(o.NotValidated) > 0 {
		fmt.Fprintf(w, "unknown   %s: refused certificates are not on the log; give them with --certificate\n",
			counts(o.NotValidated))
	}
	if o.Validated > 0 {
		fmt.Fprintf(w, "cost      %.1f us each; at most %d of %d units of work, %d of %d bytes\n",
			o.Micros, o.MostWork, policies.MaxWork, o.MostSize, policies.MaxSize)
	}
	warnOfCost(w, o.Result)
	fmt.Fprintf(w, "as of     %s, %d log entries\n", o.AsOf.Format(time.RFC3339), o.Size)
	return nil
}

// warnOfCost prints a warning if the rule is expensive, because every member runs it for each publication.
func warnOfCost(w io.Writer, o *replay.Result) {
	if o.MostWork > policies.UsualWork {
		fmt.Fprintf(w, "! the rule is costly: up to %d units of work per certificate, where at most %d are usual; every member runs it for each publication\n",
			o.MostWork, policies.UsualWork)
	}
}

// counts formats the number of occurrences of each reason.
func counts(m map[string]int) string {
	var out []string
	for _, slug := range slices.Sorted(maps.Keys(m)) {
		out = append(out, fmt.Sprintf("%d %s", m[slug], slug))
	}
	return strings.Join(out, ", ")
}

func newRuleExplain() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain --node URL --policy FILE [--json] CERT",
		Short: "Show which rule refused a certificate, and why",
		Long: `Show which admission rule refused a certificate, and the rule's message. The log stores only a reason
code, so the command runs the rules of that time again. It verifies the refusal and the rules against the trust
policy.

The rules also see the registrations of the organisation and its line key. The command uses the current ones, which the
node reports without proof. If they have changed since the refusal, the result can differ from the original one.

` + cli.DeviceNameHelp + `
A device name selects a published certificate. To ask about one that was never published, give its file.

The exit code is 0 if no rule refused the certificate and 1 if one did.`,
		Example: "  quorate gov rule explain --node http://127.0.0.1:8440 --policy q/policy dev1/cert.pem",
		Args:    cobra.ExactArgs(1),
	}
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, a []string) ([]replay.Refusal, error) {
			der, err := (&cli.Resolver{Client: c, Notes: cmd.ErrOrStderr()}).Certificate(cmd.Context(), a[0])
			if err != nil {
				return nil, err
			}
			found, err := replay.Why(cmd.Context(), c, der)
			if err != nil {
				return nil, err
			}
			return found, cli.NoIf(len(found) > 0)
		}, printRefusals)
}

func printRefusals(w io.Writer, found []replay.Refusal) error {
	for _, x := range found {
		fmt.Fprintf(w, "refused   log index %d, %s, height %d: %s (%d)\n",
			x.LogIndex, x.Time.Format(time.RFC3339), x.Height, reason.Code(x.Code), x.Code)
		if x.Sentence == "" {
			fmt.Fprintf(w, "message   unknown: %s\n", x.Unknown)
			continue
		}
		fmt.Fprintf(w, "rule      SHA-256 %s, proposed at log index %d: %s\n",
			x.Rule.Digest, x.Rule.Proposal, cli.Printable(x.Rule.Title))
		fmt.Fprintf(w, "message   %s\n", cli.Printable(x.Sentence))
	}
	if len(found) == 0 {
		fmt.Fprintln(w, "No rule refused this certificate.")
	}
	return nil
}

// printRuleChange prints a diff from the verified text of the replaced rule to the proposed text. For a new rule, the
// diff contains the whole text. It writes warnings to notes.
func (s *session) printRuleChange(w, notes io.Writer, r *ledger.RuleChange) {
	before, err := replacedRule(s.cmd.Context(), s.client, r)
	if err != nil {
		cli.PrintLine(notes, "! cannot show the rule that it replaces: %s", err)
	} else if before == "" && r.Replaces != nil {
		fmt.Fprintln(notes, "! the rule that it replaces was never in effect")
	}
	cli.PrintLine(w, "rule      for %s", describe.RuleScope(r.Scope(), newNamer(s.cmd.Context(), s.client).lookups()))
	cli.PrintCode(w, "", ruleDiff(before, "proposed", r.Text))
}

// A proposed rule is tested automatically on the most recently published certificates. Refused certificates are not on
// the log and cannot be used. `quorate gov rule try` tests more certificates and searches the whole log.
const (
	lastTried  = 100    // certificates
	reachTried = 10_000 // log entries to search for them; a whole log can be gigabytes
)

// tryRules prints what the proposed rules would have done to recently published certificates. If a rule would have
// refused all of them, it returns the name of that rule's scope.
func (s *session) tryRules(w io.Writer, operations []wire.Operation) (blocked string) {
	names := newNamer(s.cmd.Context(), s.client, operations...)
	for _, o := range operations {
		rule := wire.ArgsOf[ledger.RuleChange](o)
		if rule == nil || rule.Text == "" {
			continue
		}
		t, err := s.tryRule(rule)
		if err != nil {
			cli.PrintLine(w, "! cannot test the rule on recent certificates: %s", err)
			continue
		}
		scope := describe.RuleScope(rule.Scope(), names.lookups())
		if t.Validated == 0 {
			fmt.Fprintf(w, "! the rule is untested: the last %d log entries contain no certificate for %s\n",
				t.Searched, scope)
			continue
		}
		refused := t.Count("refuse")
		fmt.Fprintf(w, "tested    on recent certificates for %s, in the last %d log entries: %d of %d would have been refused\n", scope, t.Searched, refused, t.Validated)
		warnOfCost(w, t)
		if refused == t.Validated {
			fmt.Fprintln(w, "! this rule would have refused every one of them")
			blocked = scope
		}
	}
	return blocked
}

func (s *session) tryRule(r *ledger.RuleChange) (*replay.Result, error) {
	program, err := policies.Compile(r.Text)
	if err != nil {
		return nil, err
	}
	return replay.Try(s.cmd.Context(), s.client, replay.Config{
		Rule:          program,
		Scope:         r.Scope(),
		Last:          lastTried,
		PublishedOnly: true,
		Reach:         reachTried,
	})
}
