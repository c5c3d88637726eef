package policies

import (
	"errors"
	"strings"
	"unicode/utf8"

	"go.starlark.net/starlark"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/reason"
)

// Program is a compiled rule. It is immutable and safe for concurrent use.
type Program struct {
	rule  *contract.Rule
	title string
}

var _ ledger.Rule = (*Program)(nil)

// Title returns the first line of the rule's docstring, or "" if it has none.
func (p *Program) Title() string { return p.title }

// Compile compiles a rule. The error is a *reason.Error with code 351, 352, 353 or 355, and includes the line number
// where one applies.
func Compile(text string) (*Program, error) {
	if len(text) == 0 || len(text) > MaxText {
		return nil, reason.New(reason.RuleNotCompiled, "the rule has %d bytes; it must have 1 to %d", len(text),
			MaxText)
	}
	rule, err := contract.LoadRule(text, Facts())
	if err != nil {
		v := failed(err)
		return nil, reason.New(v.Code, "%s", v.Text)
	}
	title, _, _ := strings.Cut(strings.TrimSpace(rule.Doc()), "\n")
	if visible(title) != title {
		return nil, reason.New(reason.RuleNotCompiled, "the title %+.80q has an invisible character", title)
	}
	return &Program{rule: rule, title: title}, nil
}

// visible replaces hidden characters and invalid UTF-8 with U+FFFD. A rule can produce both, for example with escapes.
func visible(s string) string {
	return strings.Map(func(r rune) rune {
		if hidden(r) {
			return utf8.RuneError
		}
		return r
	}, s)
}

// hidden reports whether a character could hide or reorder the text around it in a rule's message. The characters are
// listed explicitly, because Go's Unicode tables change between releases.
func hidden(r rune) bool {
	for _, span := range [...][2]rune{
		{0, 0x1f}, {0x7f, 0x9f}, // controls
		{0xad, 0xad}, {0x61c, 0x61c}, {0x180e, 0x180e}, // soft hyphen, marks
		{0x200b, 0x200f}, {0x2028, 0x202e}, {0x2060, 0x206f}, // zero width, separators, direction
		{0xfe00, 0xfe0f}, {0xfeff, 0xfeff}, {0xfff0, 0xfffb}, // variation, byte order, annotation
		{0xe0000, 0xe0fff}, // tags
	} {
		if r >= span[0] && r <= span[1] {
			return true
		}
	}
	return false
}

// Evaluate implements ledger.Rule. If the rule fails at run time, the certificate is rejected.
func (p *Program) Evaluate(c *ledger.Candidate) ledger.RuleVerdict {
	v, _ := p.Measure(c)
	return v
}

// Cost is the cost of one evaluation, in the units of MaxWork and MaxSize.
type Cost = contract.Cost

// Measure is like Evaluate, but also returns the cost.
func (p *Program) Measure(c *ledger.Candidate) (ledger.RuleVerdict, Cost) {
	v, cost, err := p.rule.Call(workLimit(c), func(name string) starlark.Value { return factOf(c, name) })
	if err != nil {
		return failed(err), cost
	}
	return verdictOf(v), cost
}

// verdictOf converts a rule's return value to a verdict.
func verdictOf(v starlark.Value) ledger.RuleVerdict {
	switch v := v.(type) {
	case starlark.Bool:
		if v {
			return ledger.RuleVerdict{Code: reason.Accepted}
		}
	case starlark.String:
		if s := string(v); s != "" && len(s) <= MaxReason && visible(s) == s {
			return ledger.RuleVerdict{Code: reason.RuleRefused, Text: s}
		}
		return failed(reason.New(reason.RuleResult, "the rule returned an invalid message of %d bytes; it must be 1 to %d bytes of UTF-8 on one line", len(v), MaxReason))
	}
	return failed(reason.New(reason.RuleResult, "%s returned %s; True accepts, a string refuses",
		contract.RuleEntry, v.Type()))
}

// failed converts an error of a rule to a verdict whose text is safe to print.
func failed(err error) ledger.RuleVerdict {
	code, ok := reason.CodeOf(err)
	if !ok {
		code = reason.RuleFailed
	}
	v := ledger.RuleVerdict{Code: code, Text: err.Error()}
	if e, ok := errors.AsType[*reason.Error](err); ok {
		v.Text = visible(e.Detail)
	}
	return v
}
