package contract

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/contract/contracttest"
)

// A TestResult is the outcome of one test function.
type TestResult struct {
	Name    string   `json:"name"`
	Failure string   `json:"failure,omitempty"` // empty if the test passed; starts with the file and the line
	Output  []string `json:"output,omitempty"`  // what the test and the contract printed
	Work    uint64   `json:"work"`              // of the test's most expensive call
}

// ErrNoTests means that a contract has no tests.
var ErrNoTests = errors.New("no function's name starts with " + testPrefix)

// TestFile returns the name of the file with a contract's tests: parking_test.star for parking.star.
func TestFile(filename string) string { return strings.TrimSuffix(filename, ".star") + "_test.star" }

// RunTests runs the functions in testSource whose names start with test_, in source order, each on a new ledger in
// memory. The tests can use the contract's top-level names. The contract's filename and its [TestFile] appear in
// messages. The error reports a file that does not load, or wraps ErrNoTests.
func RunTests(filename string, source, testSource []byte) ([]TestResult, error) {
	r := newRuntime()
	deployed, err := r.load(sourceName, source)
	if err != nil {
		return nil, errors.New(describe(filename, filename, err))
	}
	names := maps.Clone(r.predeclared)
	m := newMachine(contract.MaxQueryWork, maxCallMemory)
	maps.Copy(names, deployed.globals)
	m.thread.Load = r.loadLibrary
	if err := m.run(func() { names = m.runFile(parse(testsName, testSource), names) }); err != nil {
		return nil, errors.New(describe(filename, TestFile(filename), err))
	}
	var tests []*starlark.Function
	for name, v := range names {
		if fn, ok := v.(*starlark.Function); ok && strings.HasPrefix(name, testPrefix) && fn.Name() == name {
			tests = append(tests, fn)
		}
	}
	if len(tests) == 0 {
		return nil, fmt.Errorf("%s: %w", TestFile(filename), ErrNoTests)
	}
	slices.SortFunc(tests, func(a, b *starlark.Function) int {
		return cmp.Compare(a.Position().Line, b.Position().Line)
	})
	var results []TestResult
	room := maxTestOutput
	for _, fn := range tests {
		results = append(results, runTest(filename, *deployed, fn, &room))
	}
	return results, nil
}

// position formats a line of a contract or of its tests as "file:line".
func position(filename string, line syntax.Position) string {
	if line.Filename() == testsName {
		filename = TestFile(filename)
	}
	return fmt.Sprintf("%s:%d", filename, line.Line)
}

// describe formats an error as "file:line: message", followed by the lines of the calls that led there. An error
// without a call stack belongs to the file current.
func describe(filename, current string, err error) string {
	f, ok := errors.AsType[*failure](err)
	if !ok || len(f.lines) == 0 {
		if rest, ok := strings.CutPrefix(err.Error(), "line "); ok {
			return current + ":" + rest
		}
		return current + ": " + err.Error()
	}
	var lines []string
	for _, line := range f.lines {
		lines = append(lines, position(filename, line))
	}
	lines = slices.Compact(lines)
	lines[0] += ": " + cmp.Or(f.text, f.kind.Error())
	return strings.Join(lines, "\n  called from ")
}

// testedName is the name under which a test deploys its contract.
const testedName = "contract"

// A voter may run tests that a proposer has sent, so whatever a test keeps in memory must be limited.
const (
	maxTestOutput = 1 << 20 // bytes that all tests of a contract may print; the rest is dropped
	testerWork    = 500     // for each use of t, in addition to the work of a call
)

// A tester is the argument t of a test function.
type tester struct {
	ledger    *contracttest.Ledger
	program   *program
	deployed  bool
	business  string
	submitter contracttest.Key
	devices   map[contracttest.Key]*contract.Device
	result    TestResult
}

func runTest(filename string, p program, fn *starlark.Function, room *int) TestResult {
	t := &tester{
		ledger:   contracttest.New(),
		program:  &p,
		business: "test",
		devices:  map[contracttest.Key]*contract.Device{},
	}
	t.result.Name = fn.Name()
	t.submitter = t.ledger.NewServiceKey("submitter")
	p.print = func(line syntax.Position, text string) {
		if *room > 0 {
			text = fmt.Sprintf("%s: %s", position(filename, line), clip(text, *room))
			t.result.Output = append(t.result.Output, text)
			*room -= len(text)
		}
	}
	m := newMachine(contract.MaxQueryWork, maxQueryMemory)
	m.print = p.print
	if fn.NumParams() != 1 {
		t.result.Failure = fmt.Sprintf("%s: a test takes one parameter: def %s(t)",
			position(filename, fn.Position()), fn.Name())
		return t.result
	}
	if err := m.run(func() { m.call(fn, t.module()) }); err != nil {
		t.result.Failure = describe(filename, TestFile(filename), err)
	}
	return t.result
}

func (t *tester) module() *object {
	functions := map[string]builtinFunc{
		"deploy":        t.deploy,
		"call":          t.call,
		"refused":       t.refused,
		"fails":         t.fails,
		"query":         t.query,
		"get":           t.get,
		"put":           t.put,
		"events":        t.events,
		"business":      t.setBusiness,
		"now":           t.now,
		"set_time":      t.setTime,
		"advance":       t.advance,
		"equal":         assertEqual,
		"true":          assertTrue,
		"organisation":  t.organisation,
		"members":       t.members,
		"own":           t.own,
		"service_key":   t.serviceKey,
		"bare_key":      t.bareKey,
		"device":        t.device,
		"update_device": t.updateDevice,
		"appoint":       t.appoint,
		"dismiss":       t.dismiss,
		"revoke":        t.revoke,
	}
	for name, f := range functions {
		functions[name] = func(m *machine, a arguments) starlark.Value {
			m.charge(testerWork)
			return f(m, a)
		}
	}
	return newModule("t", functions)
}

// record merges dicts and named arguments into a record.
func (m *machine) record(dicts starlark.Tuple, named []starlark.Tuple) map[string]any {
	return m.export(m.updateFrom(m.newDict(), arguments{positional: dicts, named: named}), 0).(map[string]any)
}

func (t *tester) deploy(m *machine, a arguments) starlark.Value {
	if err := t.ledger.Deploy(testedName, t.program, m.record(a.positional, a.named)); err != nil {
		m.failf("t.deploy(name = value, ...) must give the contract's %v", err)
	}
	t.deployed = true
	return starlark.None
}

// functionName removes the first argument, which names a command or query, and deploys the contract if necessary.
func (t *tester) functionName(m *machine, a *arguments) (name string) {
	if !t.deployed {
		t.deploy(m, arguments{})
	}
	a.shift("name", &name)
	return name
}

// shift unpacks the first positional argument and removes it.
func (a *arguments) shift(name string, variable any) {
	n := min(len(a.positional), 1)
	arguments{m: a.m, function: a.function, positional: a.positional[:n]}.unpack(name, variable)
	a.positional = a.positional[n:]
}

// submit runs the call (command, signer, ..., argument = value, ...). A dict among the signers holds more arguments.
func (t *tester) submit(m *machine, a arguments) (command string, result any, err error) {
	c := contracttest.Call{Contract: testedName, Command: t.functionName(m, &a), Business: t.business}
	var dicts starlark.Tuple
	for _, v := range a.positional {
		if _, ok := v.(*dict); ok {
			dicts = append(dicts, v)
			continue
		}
		key := m.testKey(v)
		if len(c.Signers) == 0 && v.(*object).get("kind") != starlark.String(contract.ServiceKey) {
			c.Signers = append(c.Signers, t.submitter)
		}
		c.Signers = append(c.Signers, key)
	}
	if len(c.Signers) == 0 {
		c.Signers = append(c.Signers, t.submitter)
	}
	c.Arguments = m.record(dicts, a.named)
	out, err := t.ledger.Call(c)
	t.result.Work = max(t.result.Work, out.Work)
	m.charge(int(out.Work))
	return c.Command, out.Result, err
}

// succeed fails the test if a call or query has failed. The trace leads from the contract's line to the test's.
func succeed(m *machine, name string, err error) {
	if f, ok := errors.AsType[*failure](err); ok {
		panic(abort{&failure{f.kind, f.text, slices.Concat(f.lines, sourceLines(m.thread.CallStack()))}})
	}
	if err != nil {
		m.failf("%s: %v", name, err)
	}
}

func (t *tester) call(m *machine, a arguments) starlark.Value {
	command, result, err := t.submit(m, a)
	succeed(m, command, err)
	return m.adopt(result)
}

// attempt runs a call, or a query if the contract has one of that name.
func (t *tester) attempt(m *machine, a arguments) (name string, err error) {
	if len(a.positional) > 0 && t.program.declaration.Query(m.str(a.positional[0])) != nil {
		name, _, err = t.ask(m, a)
	} else {
		name, _, err = t.submit(m, a)
	}
	return name, err
}

func (t *tester) refused(m *machine, a arguments) starlark.Value {
	var code int
	a.shift("code", &code)
	name, err := t.attempt(m, a)
	refusal, ok := errors.AsType[*contract.Refusal](err)
	if !ok {
		succeed(m, name, err)
		m.failf("%s succeeded, want a refusal with code %d", name, code)
	}
	if int(refusal.Code) != code {
		m.failf("%s: %v; want code %d", name, refusal, code)
	}
	return starlark.String(refusal.Message)
}

func (t *tester) fails(m *machine, a arguments) starlark.Value {
	var text string
	a.shift("text", &text)
	name, err := t.attempt(m, a)
	if err == nil {
		m.failf("%s succeeded, want an error with %q", name, text)
	} else if !strings.Contains(err.Error(), text) {
		m.failf("%s: %v; want an error with %q", name, err, text)
	}
	return starlark.None
}

// ask runs the query (name, argument = value, ...), and joins all pages of a paged one.
func (t *tester) ask(m *machine, a arguments) (name string, result any, err error) {
	name = t.functionName(m, &a)
	args := m.record(a.positional, a.named)
	items := []any{}
	for page := (contract.Page{Limit: 100}); ; {
		out, err := t.ledger.Query(testedName, name, args, page)
		if err != nil {
			return name, out.Result, err
		}
		if !t.program.declaration.Query(name).Paged {
			return name, out.Result, nil
		}
		items = append(items, out.Result.([]any)...)
		if out.Next == "" {
			return name, items, nil
		}
		page.After = out.Next
	}
}

func (t *tester) query(m *machine, a arguments) starlark.Value {
	name, result, err := t.ask(m, a)
	succeed(m, name, err)
	return m.adopt(result)
}

func (t *tester) get(m *machine, a arguments) starlark.Value {
	var key string
	a.unpack("key", &key)
	return m.adopt(t.ledger.Get(testedName, key))
}

func (t *tester) put(m *machine, a arguments) starlark.Value {
	var key string
	var value starlark.Value
	name := testedName
	a.unpack("key", &key, "value", &value, "contract?", &name)
	m.check(t.ledger.Set(name, key, m.export(value, 0)))
	return starlark.None
}

func (t *tester) events(m *machine, a arguments) starlark.Value {
	a.unpack()
	var list []starlark.Value
	for _, e := range t.ledger.Events {
		list = append(list, m.pair(m.adopt(e.Name), m.adopt(e.Value)))
	}
	return starlark.NewList(list)
}

func (t *tester) setBusiness(_ *machine, a arguments) starlark.Value {
	a.unpack("id", &t.business)
	return starlark.None
}

func (t *tester) now(_ *machine, a arguments) starlark.Value {
	a.unpack()
	return starlark.MakeInt64(t.ledger.Time.Unix())
}

func (t *tester) setTime(m *machine, a arguments) starlark.Value {
	var seconds int64
	if text, ok := a.one().(starlark.String); ok {
		parsed, err := time.Parse(time.RFC3339, string(text))
		if err != nil {
			m.failf("t.set_time takes seconds, or a time such as 2030-01-31T12:00:00Z")
		}
		seconds = parsed.Unix()
	} else {
		a.unpack("time", &seconds)
	}
	t.ledger.Time = time.Unix(seconds, 0).UTC()
	return starlark.MakeInt64(seconds)
}

func (t *tester) advance(_ *machine, a arguments) starlark.Value {
	var seconds int64
	a.unpack("seconds", &seconds)
	t.ledger.Time = time.Unix(t.ledger.Time.Unix()+seconds, 0).UTC()
	return starlark.MakeInt64(t.ledger.Time.Unix())
}

func assertEqual(m *machine, a arguments) starlark.Value {
	var got, want starlark.Value
	a.unpack("got", &got, "want", &want)
	if !m.equal(got, want, 0) {
		m.failf("got %s, want %s", m.repr(got), m.repr(want))
	}
	return starlark.None
}

func assertTrue(m *machine, a arguments) starlark.Value {
	var condition starlark.Value
	message := "the condition is false"
	a.unpack("condition", &condition, "message?", &message)
	if !condition.Truth() {
		m.failf("%s", message)
	}
	return starlark.None
}
