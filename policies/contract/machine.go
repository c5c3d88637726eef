package contract

import (
	"errors"
	"fmt"
	"strings"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// Limits of the runtime. Memory is the total number of bytes allocated, by the runtime's own estimate.
const (
	maxCallMemory  = 8 << 20
	maxQueryMemory = 128 << 20
	maxCallDepth   = 64
	maxValueDepth  = contract.MaxDepth
)

// Costs in units of work, and sizes in bytes. They decide the outcome of calls, so all members must use the same.
const (
	builtinWork  = 4  // calling an operator or a built-in function
	elementWork  = 2  // visiting or copying an element of a list
	entryWork    = 6  // inserting an entry into a dict
	bytesPerWork = 32 // reading or allocating bytes

	elementSize = 32
	entrySize   = 160
	objectSize  = 64
)

// A machine is one execution of a contract or an admission rule, with its meter.
//
// Built-in functions charge before they act. They end the execution by panicking with an abort, which run recovers.
// Starlark cannot catch errors, so returning one would have the same effect.
type machine struct {
	thread starlark.Thread
	memory int // bytes left
	work   int // units left, when there is no host

	host    contract.Host        // nil outside calls and queries
	command contract.CommandHost // only in a call
	query   contract.QueryHost   // only in a query
	inHost  bool                 // a method of the host is running

	parameters *dict     // decoded on first use
	declarer   *declarer // only while the top level runs
	print      func(line syntax.Position, text string)
}

type abort struct{ err error }

const machineKey = "machine"

func newMachine(work, memory int) *machine {
	m := &machine{work: work, memory: memory}
	m.thread.SetLocal(machineKey, m)
	return m
}

// run calls f and returns the error that ended it, if any.
func (m *machine) run(f func()) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case abort:
			err = p.err
		default:
			if m.inHost {
				panic(p) // A defect of the node must not become a contract's outcome.
			}
			err = errInterpreter // Every member runs the same interpreter, and a defect in it must not stop them all.
		}
	}()
	f()
	return nil
}

var (
	errInterpreter = fmt.Errorf("%w: internal error in the interpreter", contract.ErrFailed)
	errOutOfMemory = fmt.Errorf("%w", contract.ErrFailed) // The ledger reports it like any other failure.
)

// A failure is a run-time error at a line of the contract.
type failure struct {
	kind  error // ErrFailed, ErrOutOfWork or errOutOfMemory
	text  string
	lines []syntax.Position // the innermost call first
}

func (f *failure) Unwrap() error { return f.kind }

func (f *failure) Error() string {
	text := f.kind.Error()
	if len(f.lines) > 0 {
		text += fmt.Sprintf(": line %d", f.lines[0].Line)
	}
	if f.text != "" {
		text += ": " + f.text
	}
	return text
}

// sourceLines returns the lines of the contract and of its tests in a call stack, the innermost first.
func sourceLines(stack starlark.CallStack) (lines []syntax.Position) {
	for i := range stack {
		if pos := stack.At(i).Pos; pos.Line > 0 && (pos.Filename() == sourceName || pos.Filename() == testsName) {
			lines = append(lines, pos)
		}
	}
	return lines
}

// clip returns at most n bytes of valid UTF-8.
func clip(s string, n int) string { return strings.ToValidUTF8(s[:min(len(s), n)], "") }

// failf ends the execution with ErrFailed.
func (m *machine) failf(format string, args ...any) {
	text := clip(fmt.Sprintf(format, args...), 2048)
	panic(abort{&failure{contract.ErrFailed, text, sourceLines(m.thread.CallStack())}})
}

// check ends the execution if err is not nil.
func (m *machine) check(err error) {
	if err == nil {
		return
	}
	if e, ok := errors.AsType[*starlark.EvalError](err); ok {
		panic(abort{&failure{contract.ErrFailed, clip(e.Msg, contract.MaxMessage), sourceLines(e.CallStack)}})
	}
	m.failf("%s", clip(strings.TrimPrefix(err.Error(), contract.ErrFailed.Error()+": "), contract.MaxMessage))
}

// must returns v, or ends the execution if err is not nil.
func (m *machine) must(v starlark.Value, err error) starlark.Value {
	m.check(err)
	return v
}

// charge uses up work.
func (m *machine) charge(units int) {
	if m.host != nil {
		if m.host.Charge(uint64(units)) {
			return
		}
	} else {
		m.work -= units
		if m.work >= 0 {
			return
		}
	}
	panic(abort{&failure{contract.ErrOutOfWork, "", sourceLines(m.thread.CallStack())}})
}

// read charges for reading n bytes.
func (m *machine) read(n int) { m.charge(1 + n/bytesPerWork) }

// allocate charges for n bytes of new memory.
func (m *machine) allocate(n int) {
	if n < 0 || n > m.memory {
		panic(abort{&failure{errOutOfMemory, "the memory limit is exhausted", sourceLines(m.thread.CallStack())}})
	}
	m.memory -= n
	m.charge(n / bytesPerWork)
}

// allocateList charges for making a list of n elements.
func (m *machine) allocateList(n int) {
	m.allocate(objectSize + n*elementSize)
	m.charge(n)
}

// descend charges for one step of a walk through a value. Its limit also ends the walk through a cyclic value.
func (m *machine) descend(depth int) {
	if depth > maxValueDepth {
		m.failf("a value is nested more than %d levels deep, or contains itself", maxValueDepth)
	}
	m.charge(elementWork)
}

func (m *machine) call(f starlark.Value, args ...starlark.Value) starlark.Value {
	return m.must(starlark.Call(&m.thread, f, args, nil))
}

// arguments are the arguments of a call to a built-in function.
type arguments struct {
	m          *machine
	function   string
	receiver   starlark.Value // of a method
	positional starlark.Tuple
	named      []starlark.Tuple
}

// unpack assigns the arguments to variables, as [starlark.UnpackArgs] does.
func (a arguments) unpack(pairs ...any) {
	a.m.check(starlark.UnpackArgs(a.function, a.positional, a.named, pairs...))
}

// one returns the only argument.
func (a arguments) one() starlark.Value {
	if len(a.positional) != 1 || len(a.named) != 0 {
		a.m.failf("%s takes one argument", a.function)
	}
	return a.positional[0]
}

// all returns the arguments of a function that takes no named ones.
func (a arguments) all() starlark.Tuple {
	if len(a.named) != 0 {
		a.m.failf("%s takes no named arguments", a.function)
	}
	return a.positional
}

type builtinFunc func(m *machine, a arguments) starlark.Value

// A builtin is a metered function, or a method bound to its receiver.
type builtin struct {
	name     string
	receiver starlark.Value
	f        builtinFunc
}

func (b *builtin) Name() string          { return b.name }
func (b *builtin) String() string        { return "<function " + b.name + ">" }
func (b *builtin) Type() string          { return "function" }
func (b *builtin) Truth() starlark.Bool  { return true }
func (b *builtin) Hash() (uint32, error) { return 0, errUnhashable }

func (b *builtin) Freeze() {
	if b.receiver != nil {
		b.receiver.Freeze()
	}
}

func (b *builtin) CallInternal(
	t *starlark.Thread, args starlark.Tuple, named []starlark.Tuple,
) (starlark.Value, error) {
	m := t.Local(machineKey).(*machine)
	m.charge(builtinWork)
	return b.f(m, arguments{m, b.name, b.receiver, args, named}), nil
}
