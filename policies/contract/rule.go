package contract

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

// A Rule is a loaded admission rule. It is written in the contract language, without the functions that touch the
// ledger. Its globals are frozen, so it keeps no state between calls and is safe for concurrent use.
type Rule struct {
	admit *starlark.Function
	doc   string
}

// RuleEntry is the name of the function that every rule defines.
const RuleEntry = "admit"

// A Cost is the work and the bytes of memory that an evaluation was charged.
type Cost struct{ Work, Size int }

// LoadRule compiles an admission rule and runs its top level. The fields are the names of a certificate's attributes.
// The error is a *reason.Error.
func LoadRule(text string, fields []string) (*Rule, error) {
	if err := contract.CheckText(text); err != nil {
		return nil, reason.New(reason.RuleNotCompiled, "%v", err)
	}
	r := new(Rule)
	m := newMachine(contract.MaxRuleWork, contract.MaxRuleMemory)
	err := m.run(func() {
		file := parse(sourceName, []byte(text))
		checkRule(file, fields)
		r.doc, _ = docstring(file.Stmts)
		r.admit, _ = m.runFile(file, ruleNames())[RuleEntry].(*starlark.Function)
	})
	if err != nil {
		return nil, ruleError(err, contract.MaxRuleWork)
	}
	if f := r.admit; f == nil || f.NumParams() != 1 || f.HasVarargs() || f.NumKwonlyParams() > 0 {
		return nil, reason.New(reason.RuleNotCompiled,
			"a rule must define a function %s with one parameter, the certificate", RuleEntry)
	}
	return r, nil
}

// checkRule rejects load statements and misspelt fields. A misspelt field would otherwise be found only after the vote,
// when it rejects a certificate. It also rejects redefined built-in names, which would mislead the voters.
func checkRule(file *syntax.File, fields []string) {
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.LoadStmt:
			rejectf(n.Load, "a rule cannot load a library")
		case *syntax.AssignStmt:
			keepBuiltins(n.LHS)
		case *syntax.ForStmt:
			keepBuiltins(n.Vars)
		case *syntax.ForClause:
			keepBuiltins(n.Vars)
		case *syntax.DefStmt:
			keepBuiltins(n.Name)
			keepBuiltins(n.Params...)
		case *syntax.LambdaExpr:
			keepBuiltins(n.Params...)
		case *syntax.DotExpr:
			if name := n.Name.Name; !slices.Contains(fields, name) && !isMethod(name) {
				rejectf(n.Name.NamePos, "a certificate has no field %s, and no value has such a method", name)
			}
		}
		return true
	})
}

// keepBuiltins rejects a parameter or the target of an assignment if it has a built-in name.
func keepBuiltins(targets ...syntax.Expr) {
	for _, target := range targets {
		switch e := target.(type) {
		case *syntax.Ident:
			if ruleNames().Has(e.Name) {
				rejectf(e.NamePos, "%s is a built-in name; choose another", e.Name)
			}
		case *syntax.TupleExpr:
			keepBuiltins(e.List...)
		case *syntax.ListExpr:
			keepBuiltins(e.List...)
		case *syntax.ParenExpr:
			keepBuiltins(e.X)
		case *syntax.BinaryExpr: // name=default
			keepBuiltins(e.X)
		case *syntax.UnaryExpr: // *name
			keepBuiltins(e.X)
		}
	}
}

// isMethod reports whether any type has a method with this name.
func isMethod(name string) bool {
	for _, ofType := range methods {
		if ofType[name] != nil {
			return true
		}
	}
	return false
}

// Doc returns the rule's docstring, or "" if it has none.
func (r *Rule) Doc() string { return r.doc }

// Call calls the rule with a certificate. The function facts returns a new value for an attribute of the certificate,
// or nil if there is none. The call may use at most the given work. The error is a *reason.Error.
func (r *Rule) Call(work int, facts func(name string) starlark.Value) (result starlark.Value, c Cost, err error) {
	m := newMachine(work, contract.MaxRuleMemory)
	if err = m.run(func() { result = m.call(r.admit, &certificate{facts: facts}) }); err != nil {
		err = ruleError(err, work)
	}
	return result, Cost{work - max(m.work, 0), contract.MaxRuleMemory - m.memory}, err
}

// ruleError gives an error of the machine the reason code that it has in a rule. work is the limit that applied.
func ruleError(err error, work int) *reason.Error {
	if err == errInterpreter {
		return reason.New(reason.RuleFailed, "the interpreter failed")
	}
	f, ok := errors.AsType[*failure](err)
	if !ok {
		return reason.New(reason.RuleNotCompiled, "%v", err)
	}
	var line string
	if len(f.lines) > 0 {
		line = fmt.Sprintf("line %d: ", f.lines[0].Line)
	}
	switch f.kind {
	case contract.ErrOutOfWork:
		return reason.New(reason.RuleWorkLimit, "%smore than %d units of work", line, work)
	case errOutOfMemory:
		return reason.New(reason.RuleSizeLimit, "%smore than %d bytes of strings and lists",
			line, contract.MaxRuleMemory)
	}
	return reason.New(reason.RuleFailed, "%s%s", line, f.text)
}

// ruleNames returns the names that are predeclared in a rule. All rules share the result, and must not change it.
var ruleNames = sync.OnceValue(func() starlark.StringDict {
	functions := operators()
	maps.Copy(functions, languageFunctions())
	functions["within"] = within
	names := starlark.StringDict{"None": starlark.None, "$none": starlark.None, "True": starlark.True,
		"False": starlark.False, "DAY": starlark.MakeInt(24 * 60 * 60 * 1000)}
	for name, f := range functions {
		names[name] = &builtin{name: name, f: f}
	}
	return names
})

// within reports whether a DNS name equals a suffix or is a subdomain of it.
func within(m *machine, a arguments) starlark.Value {
	var name, suffix string
	a.unpack("name", &name, "suffix", &suffix)
	m.read(len(suffix))
	rest, ok := strings.CutSuffix(name, suffix)
	return starlark.Bool(ok && (rest == "" || suffix != "" && strings.HasSuffix(rest, ".")))
}

// A certificate is the argument of a rule. It belongs to one evaluation.
type certificate struct {
	facts  func(name string) starlark.Value
	cached object // the lists and dicts that the rule has read
}

func (*certificate) String() string        { return "<certificate>" }
func (*certificate) Type() string          { return "certificate" }
func (*certificate) Truth() starlark.Bool  { return true }
func (*certificate) Hash() (uint32, error) { return 0, errUnhashable }
func (*certificate) Freeze()               {}

// fact returns an attribute of a certificate. It charges for a list or dict once, after it was made: the size of a
// certificate bounds that work.
func (m *machine) fact(c *certificate, name string) starlark.Value {
	v := c.cached.get(name)
	if v != nil {
		return v
	}
	v = c.facts(name)
	switch x := v.(type) {
	case nil:
		m.failf("a certificate has no field %s", name)
	case *starlark.List:
		m.allocateList(x.Len())
	case *starlark.Dict:
		d := m.newDict()
		for key, value := range x.Entries() {
			m.insert(d, key, value)
		}
		v = d
	default:
		return m.checkInteger(v)
	}
	v.Freeze()
	c.cached.attributes = append(c.cached.attributes, attribute{name, v})
	return v
}
