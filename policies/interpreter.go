package policies

import (
	"errors"

	"go.starlark.net/starlark"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// interpreter evaluates one rule for one certificate at a time. It has its own globals and built-ins, which are bound
// to its meter. These are expensive to create, so interpreters are reused. It is not safe for concurrent use.
type interpreter struct {
	thread      starlark.Thread
	meter       meter
	admit       *starlark.Function
	certificate candidate // the certificate being evaluated
	broken      bool      // Starlark panicked, so the interpreter must not be reused
}

// newInterpreter evaluates the top level of a rule, which defines its constants and functions.
func newInterpreter(p *starlark.Program) (*interpreter, error) {
	j := &interpreter{thread: starlark.Thread{Name: "rule", Print: func(*starlark.Thread, string) {}}}
	j.thread.SetMaxExecutionSteps(backstop)
	globals, err := run(j, func(t *starlark.Thread) (starlark.StringDict, error) { return p.Init(t, predeclared(&j.meter)) })
	if err != nil {
		return nil, err
	}
	globals.Freeze()
	admit, ok := globals[entry].(*starlark.Function)
	if !ok {
		return nil, reason.New(reason.RuleNotCompiled, "the text defines no function %s", entry)
	}
	j.admit = admit
	return j, nil
}

// judge calls the rule's admit function.
func (j *interpreter) judge(c *ledger.Candidate) (starlark.Value, error) {
	j.certificate.facts = c
	defer j.certificate.reset()
	return run(j, func(t *starlark.Thread) (starlark.Value, error) {
		return starlark.Call(t, j.admit, starlark.Tuple{&j.certificate}, nil)
	})
}

// run makes one call into Starlark and converts any failure to an error with a reason code. It recovers from panics,
// because a bug in the library would otherwise stop every node on the same input.
func run[T any](j *interpreter, call func(*starlark.Thread) (T, error)) (out T, err error) {
	t := &j.thread
	t.Steps, j.meter = 0, meter{} // each call starts with the full limits
	t.Uncancel()                  // Starlark cancels a thread that exceeds its step limit
	defer func() {
		j.meter.steps = t.ExecutionSteps()
		if p := recover(); p != nil {
			j.broken = true
			err = reason.New(reason.RuleFailed, "the interpreter failed")
		}
	}()
	if out, err = call(t); err != nil && t.ExecutionSteps() >= backstop {
		return out, reason.New(reason.RuleWorkLimit, "more than %d of the interpreter's own steps", backstop)
	}
	return out, located(err)
}

// located converts err to a *reason.Error that includes the line number in the rule.
func located(err error) error {
	if err == nil {
		return nil
	}
	code, detail := reason.RuleFailed, err.Error()
	if e, ok := errors.AsType[*reason.Error](err); ok {
		code, detail = e.Code, e.Detail
	}
	if e, ok := errors.AsType[*starlark.EvalError](err); ok {
		for i := len(e.CallStack) - 1; i >= 0; i-- {
			if pos := e.CallStack[i].Pos; pos.Line > 0 {
				return reason.New(code, "line %d: %s", pos.Line, detail)
			}
		}
	}
	return reason.New(code, "%s", detail)
}
