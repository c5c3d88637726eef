package contract

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

// A Rule is a loaded admission rule. It runs like a contract without a ledger, but has fewer functions and only 64-bit
// integers. It is immutable and safe for concurrent use.
type Rule struct{ globals starlark.StringDict }

// A Cost is the work and the bytes of memory that an evaluation was charged.
type Cost struct{ Work, Size int }

// maxRuleDepth lets a rule have any chain of elif branches that fits in its text. Package policies limits other
// nesting.
const maxRuleDepth = 2000

// LoadRule compiles an admission rule and runs its top level. The function check must reject all syntax that is not
// part of the rule language, such as assignments to elements. The error is a *reason.Error.
func LoadRule(text string, check func(*syntax.File) error) (*Rule, error) {
	if err := contract.CheckText(text); err != nil {
		return nil, reason.New(reason.RuleNotCompiled, "%v", err)
	}
	r := new(Rule)
	m := newMachine(contract.MaxRuleWork, contract.MaxRuleMemory)
	err := m.run(func() {
		file := parse(sourceName, []byte(text))
		rejectError(check(file))
		r.globals = m.runFile(file, ruleNames(), maxRuleDepth)
	})
	if err != nil {
		return nil, ruleError(err, contract.MaxRuleWork)
	}
	return r, nil
}

// Call calls one of the rule's functions with a certificate. The function facts returns an attribute of the
// certificate, or nil if there is none. The call may use at most the given work. The error is a *reason.Error.
func (r *Rule) Call(function string, work int, facts func(name string) starlark.Value) (result starlark.Value, c Cost, err error) {
	m := newMachine(work, contract.MaxRuleMemory)
	if err = m.run(func() { result = m.call(r.globals[function], &certificate{facts: facts}) }); err != nil {
		err = ruleError(err, work)
	}
	return result, Cost{work - max(m.work, 0), contract.MaxRuleMemory - m.memory}, err
}

// ruleError gives an error of the machine the reason code that it has in a rule. work is the limit that applied.
func ruleError(err error, work int) *reason.Error {
	if e, ok := errors.AsType[*reason.Error](err); ok {
		return e
	}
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
		return reason.New(reason.RuleSizeLimit, "%smore than %d bytes of strings and lists", line, contract.MaxRuleMemory)
	}
	return reason.New(reason.RuleFailed, "%s%s", line, f.text)
}

// ruleNames returns the names that are predeclared in a rule. All rules share the result, and must not change it.
var ruleNames = sync.OnceValue(func() starlark.StringDict {
	functions, language := operators(), languageFunctions()
	for _, name := range []string{"all", "any", "len", "max", "min", "sorted", "str"} {
		functions[name] = language[name]
	}
	functions["within"] = within
	for _, name := range []string{"$+", "$+=", "$-", "$*", "$//", "$%", "$unary-"} {
		functions[name] = ruleArithmetic(functions[name])
	}
	names := starlark.StringDict{"None": starlark.None, "$none": starlark.None, "True": starlark.True,
		"False": starlark.False, "DAY": starlark.MakeInt(24 * 60 * 60 * 1000)}
	for name, f := range functions {
		names[name] = &builtin{name: name, f: f}
	}
	return names
})

// ruleArithmetic restricts an operator to what rules may do: it changes no list, repeats and formats nothing, and
// returns no integer beyond 64 bits.
func ruleArithmetic(operator builtinFunc) builtinFunc {
	return func(m *machine, a arguments) starlark.Value {
		for i, v := range a.positional {
			_, isInt := v.(starlark.Int)
			_, isList := v.(*starlark.List)
			_, isTuple := v.(starlark.Tuple)
			switch {
			case isInt:
			case a.function != "$+" && a.function != "$+=":
				m.failf("a %s where a whole number is needed", v.Type())
			case isList && i == 0 && a.function == "$+=":
				m.failf("lists are immutable; use x = x + y to create a new one")
			case isList || isTuple:
				m.charge(2 * elementWork * starlark.Len(v)) // A list that keeps growing runs out of work, not of memory.
			}
		}
		result := operator(m, a)
		if i, ok := result.(starlark.Int); ok {
			if _, ok := i.Int64(); !ok {
				m.failf("a number beyond 64 bits")
			}
		}
		return result
	}
}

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
	c.cached.attributes = append(c.cached.attributes, attribute{name, v})
	return v
}
