package contract

import (
	"flag"
	"fmt"
	"maps"
	"os"
	goruntime "runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"

	"go.starlark.net/starlark"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/contract/contracttest"
)

var update = flag.Bool("update", false, "rewrite the results and costs in testdata/vectors.txt")

// A spy holds every name that a contract or a rule can reach, and records which operations have been called.
type spy struct {
	names  starlark.StringDict
	called map[string]bool // has a key for every operator, function and method
}

func newSpy() *spy {
	s := &spy{names: starlark.StringDict{}, called: map[string]bool{}}
	all := maps.Clone(ruleNames())
	maps.Copy(all, newRuntime().predeclared)
	for name, v := range all {
		s.names[name] = s.watch(v)
	}
	for receiver, table := range methods {
		for name := range table {
			s.called[receiver+"."+name] = false
		}
	}
	return s
}

func (s *spy) watch(v starlark.Value) starlark.Value {
	switch v := v.(type) {
	case *builtin:
		s.called[v.name] = false
		return &builtin{name: v.name, f: func(m *machine, a arguments) starlark.Value {
			s.called[v.name] = true
			result := v.f(m, a)
			if method, ok := result.(*builtin); ok && method.receiver != nil {
				s.called[method.receiver.Type()+"."+method.name] = true
			}
			return result
		}}
	case *object:
		for i, a := range v.attributes {
			v.attributes[i].value = s.watch(a.value)
		}
	case starlark.NoneType, starlark.Bool, starlark.Int:
	default:
		panic("a predeclared " + v.Type() + " is not metered")
	}
	return v
}

func (s *spy) requireAllCalled(t *testing.T, advice string) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(s.called)) {
		if !s.called[name] {
			t.Errorf("%s was never called: %s", name, advice)
		}
	}
}

// function compiles "def f(parameters): body". A semicolon in the body starts a new line.
func (s *spy) function(t testing.TB, parameters, body string) (f starlark.Value) {
	t.Helper()
	source := "def f(" + parameters + "):\n  " + strings.ReplaceAll(body, "; ", "\n  ")
	m := newMachine(contract.MaxCallWork, maxCallMemory)
	if err := m.run(func() { f = m.runFile(parse(sourceName, []byte(source)), s.names)["f"] }); err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	return f
}

// returningLast turns the last statement of a body into a return statement.
func returningLast(body string) string {
	last := strings.LastIndex("; "+body, "; ")
	return body[:last] + "return " + body[last:]
}

// A bench runs Go code as the command of a contract, on a machine that may also query and declare.
type bench struct {
	contract.Contract
	ledger *contracttest.Ledger
	signer contracttest.Key
	run    func(*machine)
}

func newBench(t testing.TB) *bench {
	b := &bench{ledger: contracttest.New()}
	if err := b.ledger.Deploy("c", b, nil); err != nil {
		t.Fatal(err)
	}
	b.signer = b.ledger.NewServiceKey("op")
	if err := b.ledger.Set("c", "key", map[string]any{"n": 1}); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *bench) Declaration() *contract.Declaration { return &contract.Declaration{} }

func (b *bench) Call(h contract.CommandHost, _ string, _ []byte) ([]byte, error) {
	m := newMachine(0, maxCallMemory)
	m.host, m.command, m.query = h, h, h.(contract.QueryHost)
	m.declarer = &declarer{functions: map[string]*starlark.Function{}, optionals: map[*object]starlark.Value{}}
	b.run(m)
	return nil, contract.ErrFailed // The ledger keeps its state.
}

// call runs f with this much work left, and returns what it was charged.
func (b *bench) call(work int, f func(*machine)) (c Cost) {
	spent := contract.MaxCallWork - work
	b.run = func(m *machine) {
		m.charge(spent)
		f(m)
		c.Size = maxCallMemory - m.memory
	}
	out, _ := b.ledger.Call(contracttest.Call{
		Contract: "c", Command: "f", Business: "order", Signers: []contracttest.Key{b.signer},
	})
	c.Work = int(out.Work) - spent
	return c
}

// TestVectors pins the result and the cost of every operation. Members whose builds differ in a line would disagree.
func TestVectors(t *testing.T) {
	const path = "testdata/vectors.txt"
	s, b := newSpy(), newBench(t)
	lines := strings.Split(string(readFile(t, path)), "\n")
	for i, want := range lines {
		if want == "" || want[0] == '#' {
			continue
		}
		code, _, _ := strings.Cut(want, "  =>  ")
		f := s.function(t, "", returningLast(code))
		var result string
		cost := b.call(contract.MaxCallWork, func(m *machine) {
			if err := m.run(func() { result = newMachine(1<<30, 1<<30).repr(m.call(f)) }); err != nil {
				result = "error: " + err.Error()
			}
		})
		lines[i] = fmt.Sprintf("%s  =>  %s  work %d memory %d", code, result, cost.Work, cost.Size)
		if lines[i] != want && !*update {
			t.Errorf("%s:%d:\ngot  %s\nwant %s", path, i+1, lines[i], want)
		}
	}
	s.requireAllCalled(t, "add a line to "+path+" and run the test with -update")
	if *update {
		if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// extremes returns the arguments of TestAllocationIsCharged. Calls with many arguments use only the first few.
func extremes() []string {
	return []string{
		`1 << 22`, `"a"`, `"a \n" * 2000`, `None`, `1 << 40`, `["ab"] * 1000`,
		`0`, `-1`, `-(1 << 62)`, `(1 << 63) - 1`, `int("9" * 1200)`, `""`, `"é"[:1] * 1000000`, `"{0}%999s" * 500`,
		`"\x00" * 3000`,
		`b"\xff" * 1000000`, `("b" * 100000,) * 20`, `[(0, 0)] * 2000`, `{str(i): i for i in range(500)}`,
		`range(1 << 50)`, `range(1 << 40, (1 << 40) + 2000)`, `lambda x = 0, y = 0: x`,
		`x = 0; for _ in range(30): x = (x, x); x`, `x = 0; for _ in range(50000): x = (x,); x`,
		`x = []; x.append(x); x`,
	}
}

// syntaxForms returns code for each form of syntax that works on values, by its number of operands a, b and c.
func syntaxForms() [][]string {
	forms := [][]string{
		1: {"+a", "-a", "~a", "not a", "x, y = a", "for x in a: pass", "[x for x in a]",
			"{x: x for x in a}", "a()", "a.x",
			"(lambda *x: x)(*a)", "max(*a)", "zip(*a)", "dict(*a)", "fail(*a)", "dict(x = a)", "emit('e', x = a)",
			"'{x}{x}'.format(x = a)", "'%s%r' % (a, a)", "'%x' % a", "'%999d' % a", "a[::-1]", "a[:]",
			"parameters(x = a)", "command(lambda x: 0, x = a)"},
		2: {"a[b]", "a[b] = b", "a[b] += b", "{a: b}", "a(b)", "sorted(a, key = b)", "min(a, key = b)"},
		3: {"a[b:c]", "a[b::c]", "a[:b:c]"},
	}
	for _, op := range strings.Fields("+ - * // % & | ^ << >>") {
		forms[2] = append(forms[2], "a "+op+" b", "a "+op+"= b")
	}
	for _, op := range []string{"==", "!=", "<", "<=", ">", ">=", "in", "not in"} {
		forms[2] = append(forms[2], "a "+op+" b")
	}
	return forms
}

// An allocationTest calls operations with extreme arguments.
type allocationTest struct {
	*testing.T
	bench  *bench
	values []starlark.Value // of extremes
}

// TestAllocationIsCharged finds every operation by itself, and checks that none allocates much more than it is charged.
func TestAllocationIsCharged(t *testing.T) {
	testtier.Slow(t)
	s, at := newSpy(), allocationTest{T: t, bench: newBench(t)}
	for _, code := range extremes() {
		at.values = append(at.values, newMachine(1<<30, 1<<30).call(s.function(t, "", returningLast(code))))
	}
	for n, forms := range syntaxForms() {
		for _, code := range forms {
			at.combine(code, s.function(t, "a, b, c"[:3*n-2], code), nil, n)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.called)) {
		receiver, _, _ := strings.Cut(name, ".")
		for n := range 5 {
			operands := strings.Join([]string{"a", "b", "c", "d"}[:n], ", ")
			if methods[receiver] == nil || receiver == name {
				if name[0] != '$' {
					code := name + "(" + operands + ")"
					at.combine(code, s.function(t, operands, code), nil, n)
				}
				continue
			}
			code := "x" + name[len(receiver):] + "(" + operands + ")"
			f := s.function(t, "x, "+operands, code)
			for i, v := range at.values {
				if v.Type() == receiver {
					at.combine(code, f, []int{i}, n)
				}
			}
		}
	}
	s.requireAllCalled(t, "add its syntax to syntaxForms, or a receiver to extremes")
}

// combine calls f with the values at these indexes, followed by every combination of n more.
func (t allocationTest) combine(code string, f starlark.Value, indexes []int, n int) {
	choices := []int{0, len(t.values), len(t.values), 6, 3}[n]
	var extend func(indexes []int, n int)
	extend = func(indexes []int, n int) {
		if n == 0 {
			// With little work left, this exposes an operation that acts before it charges.
			if t.check(code, f, indexes, 500) {
				t.check(code, f, indexes, 20_000)
			}
			return
		}
		for i := range choices {
			extend(append(indexes, i), n-1)
		}
	}
	extend(indexes, n)
}

// check calls f with a work limit and compares its allocation with its charge. It reports whether the work ran out.
func (t allocationTest) check(code string, f starlark.Value, indexes []int, work int) (exhausted bool) {
	var allocated int
	var cost Cost
	for _, counter := range []func() int{roughAllocation, exactAllocation} {
		cost = t.bench.call(work, func(m *machine) {
			var args starlark.Tuple
			for _, i := range indexes {
				args = append(args, t.values[i])
			}
			if len(args) > 0 {
				args[0] = fresh(args[0]) // An operation can change only its first operand.
			}
			before := counter()
			err := m.run(func() { m.call(f, args...) })
			if allocated = counter() - before; err == errInterpreter {
				t.Errorf("%s with the extremes %v: %v", code, indexes, err)
			}
		})
		// Growing a slice allocates up to five times its size. Work pays for garbage, such as the frames of calls.
		if allocated <= 5*cost.Size+32*cost.Work+16<<10 {
			return cost.Work == work
		}
	}
	t.Errorf("%s with the extremes %v allocated %d bytes, but was charged %+v", code, indexes, allocated, cost)
	return false
}

// fresh returns a copy of a list or dict, so that one call's changes do not reach the next. The copy has room to grow,
// because the charge for its elements has already paid for moving them.
func fresh(v starlark.Value) starlark.Value {
	switch v := v.(type) {
	case *starlark.List:
		return starlark.NewList(slices.AppendSeq(make([]starlark.Value, 0, 2*v.Len()), v.Elements()))
	case *dict:
		return &dict{entries: append(make([]entry, 0, 2*v.Len()), v.entries...), index: maps.Clone(v.index)}
	}
	return v
}

// roughAllocation returns the bytes allocated so far. It is fast, but counts small objects only in batches.
func roughAllocation() int {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}

func exactAllocation() int {
	var stats goruntime.MemStats
	goruntime.ReadMemStats(&stats)
	return int(stats.TotalAlloc)
}

// hostileSources returns sources of the greatest size that are costly to parse, resolve or compile.
func hostileSources() map[string]string {
	fill := func(head, unit, tail string) string {
		return head + strings.Repeat(unit, (contract.MaxSource-len(head)-len(tail))/len(unit)) + tail
	}
	var names []string
	for i := range 5000 {
		names = append(names, fmt.Sprintf("v%x", i))
	}
	list := "[" + strings.Join(names, ",") + "]"
	sources := map[string]string{
		"free variables": "def f():\n " + list + " = 0\n return " + strings.Repeat("lambda:", maxScopeDepth-1) + list,
		"many scopes":    "def f():\n " + list + " = 0\n return " + strings.Repeat("lambda:", 190) + list,
		"long line":      fill("x = "+strings.Repeat("-(", 90), " ", "None"+strings.Repeat(")", 90)),
		"digits":         fill("x = ", "9", ""),
		"reassignments":  fill("", "x=1\n", ""),
		"branches":       fill("def f(x):\n if x:pass\n", " elif x:pass\n", ""),
	}
	for _, unit := range []string{
		"(", "[", "-", "not ", "lambda:", "x if x else ", "x.", "x+", "x or ", "x[0]", "x()",
	} {
		sources["nested "+unit] = fill("x = ", unit, "x")
	}
	for _, unit := range []string{
		"x", "{}", "-x", "--------x", "x+x+x+x+x+x", "x[:][:][:]", "x.x.x.x", "x[x]", "lambda:x", "[x for x in x]",
		"x or x",
	} {
		sources["list of "+unit] = fill("def f(x):\n return [", unit+",", "]")
	}
	for _, unit := range []string{"x[x]+=x", "if x:pass", "while x:pass", "for x in x:break", "return", "def g():x"} {
		sources["lines of "+unit] = fill("def f(x):\n", " "+unit+"\n", "")
	}
	return sources
}

// TestLoadingIsCharged checks that no source allocates much more than the work that a proposal pays for it.
func TestLoadingIsCharged(t *testing.T) {
	testtier.Slow(t)
	for name, source := range hostileSources() {
		before := exactAllocation()
		_, err := testRuntime.Load([]byte(source))
		allocated, work := exactAllocation()-before, len(source)*contract.SourceByteWork
		if err == errInterpreter || len(source) > contract.MaxSource || allocated > 2*bytesPerWork*work {
			t.Errorf("%s: %d bytes of source allocated %d bytes: %v", name, len(source), allocated, err)
		}
	}
}

// BenchmarkLoad shows whether contract.SourceByteWork is right: a load should take about 65 ms at most.
func BenchmarkLoad(b *testing.B) {
	for name, source := range hostileSources() {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				testRuntime.Load([]byte(source))
			}
		})
	}
}
