package contract

import (
	"slices"
	"strings"

	"go.starlark.net/starlark"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// Limits of a declaration.
const (
	maxTypes     = 2000 // in all arguments and parameters together
	maxTypeDepth = 8
	maxFunctions = 128
)

// Kinds of the objects that optional and parameters return.
const (
	optionalKind   = "optional"
	parametersKind = "parameters"
)

// A declarer collects the declaration while a contract's top level runs.
type declarer struct {
	declaration contract.Declaration
	functions   map[string]*starlark.Function
	optionals   map[*object]starlark.Value // the type that each result of optional stands for
	types       int
}

func declarationFunctions() map[string]builtinFunc {
	return map[string]builtinFunc{
		"command": declareFunction, "query": declareFunction, "paged_query": declareFunction,
		"parameters": declareParameters, "optional": declareOptional,
	}
}

func (m *machine) declaring(a arguments) *declarer {
	if m.declarer == nil {
		m.failf("%s is available only at the top level", a.function)
	}
	return m.declarer
}

// validName reports whether a name can be used in a URL and on a command line as it is.
func validName(name string) bool {
	return name != "" && len(name) <= contract.MaxName && name[0] >= 'a' &&
		strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == ""
}

// declareFunction implements command([name,] function, argument = type, ...), query and paged_query.
func declareFunction(m *machine, a arguments) starlark.Value {
	d := m.declaring(a)
	var fn *starlark.Function
	if n := len(a.positional); n == 1 || n == 2 {
		fn, _ = a.positional[n-1].(*starlark.Function)
	}
	if fn == nil || fn.HasVarargs() {
		m.failf("%s takes a function without *args, then the type of each argument by name", a.function)
	}
	name := fn.Name()
	if len(a.positional) == 2 {
		name, _ = starlark.AsString(a.positional[0])
	}
	switch {
	case !validName(name):
		m.failf("%.40q is not a valid name: use at most %d lower-case letters, digits and underscores",
			name, contract.MaxName)
	case d.functions[name] != nil:
		m.failf("%s is declared twice", name)
	case len(d.functions) == maxFunctions:
		m.failf("a contract has at most %d commands and queries", maxFunctions)
	}
	d.functions[name] = fn
	m.allocate(16 * len(fn.Doc()))
	f := contract.Function{Name: name, Doc: cleanDoc(fn.Doc()), Paged: a.function == "paged_query"}
	f.Arguments = m.argumentFields(fn, m.fields(a.named, 0))
	if a.function == "command" {
		d.declaration.Commands = append(d.declaration.Commands, f)
	} else {
		d.declaration.Queries = append(d.declaration.Queries, f)
	}
	return starlark.None
}

// argumentFields matches declared types with a function's parameters. A parameter with a default is optional.
func (m *machine) argumentFields(fn *starlark.Function, declared []contract.Field) (fields []contract.Field) {
	for i := range fn.NumParams() {
		name, _ := fn.Param(i)
		j := slices.IndexFunc(declared, func(f contract.Field) bool { return f.Name == name })
		if j < 0 {
			m.failf("the argument %s of %s has no type; add %s = int, or another type", name, fn.Name(), name)
		}
		f := declared[j]
		f.Optional = f.Optional || fn.ParamDefault(i) != nil
		fields = append(fields, f)
		declared = slices.Delete(declared, j, j+1)
	}
	if len(declared) > 0 {
		m.failf("%s has no parameter %s", fn.Name(), declared[0].Name)
	}
	return fields
}

// declareParameters implements parameters(name = type, ...). The result's attributes are read during calls.
func declareParameters(m *machine, a arguments) starlark.Value {
	d := m.declaring(a)
	if len(a.positional) > 0 || len(a.named) == 0 || d.declaration.Parameters != nil {
		m.failf("parameters is called once, with the type of each parameter by name")
	}
	d.declaration.Parameters = m.fields(a.named, 0)
	o := &object{kind: parametersKind}
	for _, f := range d.declaration.Parameters {
		o.attributes = append(o.attributes, attribute{f.Name, starlark.String(f.Type.Kind)})
	}
	return o
}

func declareOptional(m *machine, a arguments) starlark.Value {
	m.allocate(entrySize)
	o := &object{kind: optionalKind}
	m.declaring(a).optionals[o] = a.one()
	return o
}

// fields converts pairs of a name and a type.
func (m *machine) fields(pairs []starlark.Tuple, depth int) (fields []contract.Field) {
	if len(pairs) > maxParameters {
		m.failf("a record has at most %d fields", maxParameters)
	}
	for _, pair := range pairs {
		name, _ := starlark.AsString(pair[0])
		if name == "" || len(name) > maxIdentifier || clip(name, len(name)) != name {
			m.failf("a field's name is a string of 1 to %d bytes", maxIdentifier)
		}
		f := contract.Field{Name: name}
		t := pair[1]
		if o, ok := t.(*object); ok && o.kind == optionalKind {
			f.Optional = true
			t = m.declarer.optionals[o]
		}
		f.Type = m.typeOf(name, t, depth)
		fields = append(fields, f)
	}
	return fields
}

func (m *machine) typeOf(field string, v starlark.Value, depth int) contract.Type {
	m.declarer.types++
	if m.declarer.types > maxTypes || depth > maxTypeDepth {
		m.failf("the declared types are too large or too deeply nested")
	}
	switch v := v.(type) {
	case *builtin:
		switch v.name {
		case "int", "bool", "bytes", "any":
			return contract.Type{Kind: v.name}
		case "str":
			return contract.Type{Kind: "string"}
		}
	case *starlark.List:
		if v.Len() == 1 {
			return contract.Type{Kind: "list", Elem: new(m.typeOf(field, v.Index(0), depth+1))}
		}
	case *dict:
		var pairs []starlark.Tuple
		for _, e := range v.entries {
			pairs = append(pairs, m.pair(e.key, e.value))
		}
		return contract.Type{Kind: "record", Fields: m.fields(pairs, depth+1)}
	}
	m.failf(`the type of %s must be int, bool, str, bytes, any, [type] or {"field": type}`, field)
	return contract.Type{}
}

// cleanDoc removes a docstring's indentation.
func cleanDoc(doc string) string {
	lines := strings.Split(clip(doc, len(doc)), "\n")
	indent := len(doc)
	for _, line := range lines[1:] {
		if text := strings.TrimLeft(line, " \t"); text != "" {
			indent = min(indent, len(line)-len(text))
		}
	}
	for i, line := range lines[1:] {
		lines[i+1] = line[min(indent, len(line)):]
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}
