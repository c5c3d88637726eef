// Package contract runs contracts that are written in Starlark. docs/reference/contract-language.md describes the
// language.
//
// The Starlark library counts steps, but one step can take any amount of time and memory. So this package rewrites each
// contract to call built-in functions that charge for an operation before they perform it. The charges depend only on
// the source text and the values, never on the library's compiler or on the machine. The charges and the library in
// lib.star decide the outcome of a call, so all members need the same ones.
//
// [New] returns the runtime for the ledger. [RunTests] runs a contract's tests. [LoadRule] runs an admission rule on
// the same meter.
//
// A new operator, function or method needs a line in testdata/vectors.txt, which pins its result and its cost. The
// tests find it by themselves, and call it with extreme arguments.
package contract

import (
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.starlark.net/resolve"
	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger/contract"
)

const (
	sourceName  = "contract"
	testsName   = "tests"
	libraryName = "lib.star"
	testPrefix  = "test_"
)

// librarySource is part of the ledger's rules: a change to it changes the outcome of calls.
//
//go:embed lib.star
var librarySource []byte

type runtime struct {
	predeclared starlark.StringDict
	library     starlark.StringDict
}

// New returns the Starlark runtime.
func New() contract.Runtime { return newRuntime() }

func newRuntime() *runtime {
	r := &runtime{predeclared: starlark.StringDict{
		"None": starlark.None, "$none": starlark.None, "True": starlark.True, "False": starlark.False,
		"state": stateModule(), "pki": pkiModule(),
	}}
	for _, functions := range []map[string]builtinFunc{
		operators(), languageFunctions(), declarationFunctions(), ledgerFunctions(),
	} {
		for name, f := range functions {
			r.predeclared[name] = &builtin{name: name, f: f}
		}
	}
	library, err := r.load(libraryName, librarySource)
	if err != nil {
		panic("the embedded contract library does not load: " + err.Error())
	}
	r.library = library.globals
	return r
}

// Load compiles a contract and runs its top level, with the limits of one call.
func (r *runtime) Load(source []byte) (contract.Contract, error) {
	p, err := r.load(sourceName, source)
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (r *runtime) load(filename string, source []byte) (*program, error) {
	if len(source) > contract.MaxSource {
		return nil, fmt.Errorf("the source is larger than %d bytes", contract.MaxSource)
	}
	if err := contract.CheckText(string(source)); err != nil {
		return nil, err
	}
	d := &declarer{functions: map[string]*starlark.Function{}, optionals: map[*object]starlark.Value{}}
	d.declaration.Commands = []contract.Function{}
	d.declaration.Queries = []contract.Function{}
	p := &program{functions: d.functions}
	m := newMachine(contract.MaxCallWork, maxCallMemory)
	m.declarer = d
	m.thread.Load = r.loadLibrary
	err := m.run(func() {
		file := parse(filename, source)
		doc, _ := docstring(file.Stmts)
		globals := m.runFile(file, r.predeclared)
		functions := starlark.StringDict{}
		for name, f := range d.functions {
			functions[name] = f
		}
		m.freeze(functions)
		p.globals = globals
		p.declaration = d.declaration
		p.declaration.Doc = cleanDoc(doc)
	})
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (r *runtime) loadLibrary(_ *starlark.Thread, module string) (starlark.StringDict, error) {
	if module != libraryName {
		return nil, fmt.Errorf("only %q can be loaded", libraryName)
	}
	return r.library, nil
}

// freeze makes values immutable, so that calls can share them and leave nothing behind in them.
func (m *machine) freeze(values starlark.StringDict) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		m.chargeFreeze(values[name], 0)
	}
	values.Freeze()
}

// parse returns the syntax tree of a source text. It aborts if the text is not Starlark.
func parse(filename string, source []byte) *syntax.File {
	if source == nil {
		source = []byte{} // Without a source, the parser would read the named file.
	}
	file, err := (&syntax.FileOptions{While: true}).Parse(filename, source, 0)
	rejectError(err)
	return file
}

// runFile rewrites a file so that it meters itself, compiles it and runs its top level. It returns the frozen globals.
//
// The machine charges only for running. The time to compile is linear in the size of the source, and the ledger charges
// contract.SourceByteWork for it.
func (m *machine) runFile(file *syntax.File, predeclared starlark.StringDict) starlark.StringDict {
	w := rewriter{firstUse: map[string]syntax.Position{}}
	file.Stmts = w.block(file.Stmts) // The top level runs once, so the size of the source bounds its constant cost.

	// Rejecting an unknown name here keeps out the library's own functions, which are not metered.
	compiled, err := starlark.FileProgram(file, func(name string) bool {
		if !predeclared.Has(name) {
			rejectf(w.firstUse[name], "undefined: %s", name)
		}
		return true
	})
	rejectError(err)
	globals, err := compiled.Init(&m.thread, predeclared)
	m.check(err)
	m.freeze(globals)
	return globals
}

func rejectError(err error) {
	if e, ok := errors.AsType[syntax.Error](err); ok {
		rejectf(e.Pos, "%s", e.Msg)
	}
	if list, ok := errors.AsType[resolve.ErrorList](err); ok {
		rejectf(list[0].Pos, "%s", list[0].Msg)
	}
	if err != nil {
		panic(abort{err})
	}
}

// Example is the source of a small, commented contract. It books parking bays.
//
//go:embed example.star
var Example string

// ExampleTests is the source of the tests of [Example].
//
//go:embed example_test.star
var ExampleTests string
