package govern

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"strings"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/policies"
)

func ruleScope(r *api.Rule) ledger.RuleScope {
	scope := ledger.RuleScope{Profile: r.Profile}
	if id, err := hex.DecodeString(r.Organisation); err == nil && len(id) == len(scope.Organisation) {
		scope.Organisation = ledger.OrgID(id)
	}
	return scope
}

// describeRule says in a line what a proposal does to the members' own rules.
func describeRule(r *api.Rule) string {
	scope, digest := ruleScope(r), ledger.TextHash(r.Text)
	switch {
	case r.Text == "":
		return fmt.Sprintf("admission-rule for %s: removes %s", scopeName(scope), r.Replaces)
	case r.Replaces == "":
		return fmt.Sprintf("admission-rule for %s: new, SHA-256 %x", scopeName(scope), digest)
	}
	return fmt.Sprintf("admission-rule for %s: SHA-256 %x in the place of %s", scopeName(scope), digest, r.Replaces)
}

// ruleChange is what who votes reads: the difference to the text that is replaced, which is proved, or the whole of a
// new one.
func ruleChange(ctx context.Context, c *client.Client, r *api.Rule) string {
	before := ""
	if r.Replaces != "" {
		history, err := c.Rules(ctx)
		if err != nil {
			return fmt.Sprintf("! what it replaces cannot be shown: %s\n%s", cli.Printable(err.Error()), safe(r.Text))
		}
		for _, h := range history {
			if digest := ledger.TextHash(h.Text); hex.EncodeToString(digest[:]) == r.Replaces {
				before = h.Text
			}
		}
		if before == "" {
			return "! what it replaces was never in force\n" + safe(r.Text)
		}
	}
	return ruleDiff(safe(before), "proposed", safe(r.Text))
}

// A proposed rule is tried unasked on the last certificates that were published: what was refused says nothing of whom
// the rule leaves, since the log does not have it. `quorate rule try` takes more, and looks through all of the log.
const (
	lastTried  = 100    // certificates
	reachTried = 10_000 // leaves that are looked through for them: all of a log may be gigabytes
)

// tryRules prints what proposed rules would have done to what was published last, and returns for whom one would have
// refused all of it.
func (g *governed) tryRules(w io.Writer, operations []api.Operation) (closed string) {
	for _, o := range operations {
		if o.Rule == nil || o.Rule.Text == "" {
			continue
		}
		t, err := g.tryRule(o.Rule)
		if err != nil { // who votes may do without it
			cli.PrintLine(w, "! the rule cannot be tried on what was published last: %s", err)
			continue
		}
		if t.out.Judged == 0 {
			fmt.Fprintf(w, "! the rule was tried on nothing: the last %d leaves have no certificate for %s that it would judge; whom it refuses is not known\n", t.back, scopeName(t.scope))
			continue
		}
		refused := t.count("refuse")
		fmt.Fprintf(w, "tried     on what was published last for %s, in the last %d leaves: %d of %d would have been refused\n", scopeName(t.scope), t.back, refused, t.out.Judged)
		t.out.warnOfCost(w)
		if refused == t.out.Judged {
			fmt.Fprintln(w, "! with this rule nobody would have published anything")
			closed = scopeName(t.scope)
		}
	}
	return closed
}

func (g *governed) tryRule(r *api.Rule) (*trial, error) {
	program, err := policies.Compile(r.Text)
	if err != nil {
		return nil, err
	}
	j, err := newJudge(g.cmd.Context(), g.client)
	if err != nil {
		return nil, err
	}
	t := &trial{judge: j, rule: program, last: lastTried, scope: ruleScope(r), published: true, reach: reachTried}
	return t, t.run(g.cmd.Context())
}

// safe keeps what a text that nobody checked says from reaching the terminal as commands.
func safe(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = cli.Printable(lines[i])
	}
	return strings.Join(lines, "\n")
}
