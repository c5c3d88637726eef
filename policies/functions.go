package policies

import (
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strings"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"
)

// function is a metered built-in. It implements a function, a method or a rewritten operator.
type function struct {
	name     string
	min, max int // number of arguments, including a method's receiver
	run      func(m *meter, args starlark.Tuple) (starlark.Value, error)
}

func (f function) builtin(m *meter) *starlark.Builtin {
	return starlark.NewBuiltin(f.name, func(_ *starlark.Thread, _ *starlark.Builtin, args starlark.Tuple, _ []starlark.Tuple) (starlark.Value, error) {
		if err := m.charge(costCall); err != nil {
			return nil, err
		}
		return f.run(m, args)
	})
}

// takes checks the number of arguments at compile time.
func (f function) takes(pos syntax.Position, n int) error {
	if n < f.min || n > f.max {
		return at(pos, "%s cannot be called with %d arguments", strings.TrimPrefix(f.name, "."), n)
	}
	return nil
}

// builtinFunctions returns all built-ins. The name of a method begins with a dot.
func builtinFunctions() []function {
	return []function{
		// Targets of the rewriting.
		{"#", 1, 1, chargeNodes},
		{"item", 1, 1, item},
		{"+", 2, 2, add},
		{"+=", 2, 2, addTo},
		{"-", 2, 2, arithmetic('-')},
		{"*", 2, 2, arithmetic('*')},
		{"//", 2, 2, arithmetic('/')},
		{"%", 2, 2, arithmetic('%')},
		{"==", 2, 2, compare(syntax.EQL)},
		{"!=", 2, 2, compare(syntax.NEQ)},
		{"<", 2, 2, compare(syntax.LT)},
		{"<=", 2, 2, compare(syntax.LE)},
		{">", 2, 2, compare(syntax.GT)},
		{">=", 2, 2, compare(syntax.GE)},
		{"in", 2, 2, contains},
		{"[]", 2, 2, index},
		{"[:]", 3, 3, slice},

		// Functions and methods that rules can call.
		{"len", 1, 1, length},
		{"any", 1, 1, quantify(true)},
		{"all", 1, 1, quantify(false)},
		{"min", 1, 1, extreme(syntax.LT)},
		{"max", 1, 1, extreme(syntax.GT)},
		{"sorted", 1, 1, sorted},
		{"str", 1, 1, str},
		{"within", 2, 2, within},
		{".startswith", 2, 2, affix(strings.HasPrefix)},
		{".endswith", 2, 2, affix(strings.HasSuffix)},
		{".removeprefix", 2, 2, edit(strings.TrimPrefix)},
		{".removesuffix", 2, 2, edit(strings.TrimSuffix)},
		{".find", 2, 2, counted(find)},
		{".count", 2, 2, counted(count)},
		{".split", 2, 2, split},
		{".join", 2, 2, join},
		{".lower", 1, 1, mapped('A', 'Z', 'a'-'A')},
		{".upper", 1, 1, mapped('a', 'z', 'A'-'a')},
		{".isdigit", 1, 1, isDigit},
		{".get", 2, 3, get},
		{".keys", 1, 1, entries(true, false)},
		{".values", 1, 1, entries(false, true)},
		{".items", 1, 1, entries(true, true)},
	}
}

// chargeNodes charges for the nodes of a body. It returns True, so that it can be used as a comprehension's condition.
func chargeNodes(m *meter, args starlark.Tuple) (starlark.Value, error) {
	n, err := number(args[0])
	if err != nil {
		return nil, err
	}
	return starlark.True, m.charge(int(n))
}

// item returns its argument if it is a scalar, and fails otherwise. It guards computed list elements.
func item(_ *meter, args starlark.Tuple) (starlark.Value, error) {
	if scalar(args[0]) {
		return args[0], nil
	}
	return nil, fmt.Errorf("cannot put a computed %s in a list; only literals can be nested", args[0].Type())
}

func scalar(v starlark.Value) bool {
	switch v.(type) {
	case starlark.NoneType, starlark.Bool, starlark.Int, starlark.String:
		return true
	}
	return false
}

// number converts v to an int64. Larger integers are rejected, because their size is unbounded.
func number(v starlark.Value) (int64, error) {
	if i, ok := v.(starlark.Int); ok {
		if n, ok := i.Int64(); ok {
			return n, nil
		}
	}
	return 0, fmt.Errorf("a %s where a whole number is needed", v.Type())
}

func text(v starlark.Value) (string, error) {
	if s, ok := starlark.AsString(v); ok {
		return s, nil
	}
	return "", fmt.Errorf("a %s where a string is needed", v.Type())
}

// list returns v if it is a list or tuple.
func list(v starlark.Value) (starlark.Indexable, error) {
	switch v := v.(type) {
	case *starlark.List:
		return v, nil
	case starlark.Tuple:
		return v, nil
	}
	return nil, fmt.Errorf("a %s where a list is needed", v.Type())
}

// elements returns a copy of a list's elements and charges for it.
func elements(m *meter, v starlark.Value) ([]starlark.Value, error) {
	l, err := list(v)
	if err != nil {
		return nil, err
	}
	if err := m.grow(l.Len() * sizeItem); err != nil {
		return nil, err
	}
	out := make([]starlark.Value, l.Len())
	for i := range out {
		out[i] = l.Index(i)
	}
	return out, nil
}

// add implements + for numbers, strings and lists.
func add(m *meter, args starlark.Tuple) (starlark.Value, error) {
	switch x := args[0].(type) {
	case starlark.Int:
		return plus(args)
	case starlark.String:
		y, err := text(args[1])
		if err != nil {
			return nil, err
		}
		if err := m.grow(len(x) + len(y)); err != nil {
			return nil, err
		}
		return x + starlark.String(y), nil
	}
	// Charge for nested content too, because every later traversal of the result visits it again.
	for _, v := range args {
		if _, err := list(v); err != nil {
			return nil, err
		}
		if err := m.deep(v); err != nil {
			return nil, err
		}
	}
	x, err := elements(m, args[0])
	if err != nil {
		return nil, err
	}
	y, err := elements(m, args[1])
	if err != nil {
		return nil, err
	}
	if _, tuple := args[0].(starlark.Tuple); tuple {
		return append(starlark.Tuple(x), y...), nil
	}
	return starlark.NewList(append(x, y...)), nil
}

// addTo implements +=. It rejects lists, which Starlark would modify in place.
func addTo(m *meter, args starlark.Tuple) (starlark.Value, error) {
	if _, ok := args[0].(*starlark.List); ok {
		return nil, fmt.Errorf("lists are immutable; use x = x + y to create a new one")
	}
	return add(m, args)
}

func plus(args starlark.Tuple) (starlark.Value, error) { return arithmetic('+')(nil, args) }

// arithmetic implements an operator on 64-bit integers. Overflow is an error. As in Starlark, division rounds down and
// a remainder has the sign of the divisor.
func arithmetic(op byte) func(*meter, starlark.Tuple) (starlark.Value, error) {
	return func(_ *meter, args starlark.Tuple) (starlark.Value, error) {
		x, err := number(args[0])
		if err != nil {
			return nil, err
		}
		y, err := number(args[1])
		if err != nil {
			return nil, err
		}
		n, ok := int64(0), true
		switch op {
		case '+':
			n = x + y
			ok = (n > x) == (y > 0)
		case '-':
			n = x - y
			ok = (n < x) == (y > 0)
		case '*':
			n, ok = times(x, y)
		default:
			if y == 0 {
				return nil, fmt.Errorf("division by zero")
			}
			if ok = x != math.MinInt64 || y != -1; !ok {
				break
			}
			q, r := x/y, x%y
			if r != 0 && (r < 0) != (y < 0) {
				q, r = q-1, r+y
			}
			if n = q; op == '%' {
				n = r
			}
		}
		if !ok {
			return nil, fmt.Errorf("a number beyond 64 bits")
		}
		return starlark.MakeInt64(n), nil
	}
}

// times returns x*y and reports whether it fits in an int64.
func times(x, y int64) (int64, bool) {
	magnitude := func(n int64) uint64 {
		if n < 0 {
			return -uint64(n)
		}
		return uint64(n)
	}
	high, low := bits.Mul64(magnitude(x), magnitude(y))
	negative := (x < 0) != (y < 0)
	switch {
	case high != 0 || low > 1<<63 || low == 1<<63 && !negative:
		return 0, false
	case negative:
		return -int64(low), true
	}
	return int64(low), true
}

// compare implements a comparison operator. Lists, tuples and dicts can only be tested for equality.
func compare(op syntax.Token) func(*meter, starlark.Tuple) (starlark.Value, error) {
	return func(m *meter, args starlark.Tuple) (starlark.Value, error) {
		ok, err := compared(m, op, args[0], args[1])
		return starlark.Bool(ok), err
	}
}

func compared(m *meter, op syntax.Token, x, y starlark.Value) (bool, error) {
	if err := m.deep(x); err != nil {
		return false, err
	}
	if err := m.deep(y); err != nil {
		return false, err
	}
	if op != syntax.EQL && op != syntax.NEQ && (!scalar(x) || !scalar(y)) {
		return false, fmt.Errorf("%s and %s have no order", x.Type(), y.Type())
	}
	return starlark.Compare(op, x, y)
}

// contains implements the in operator for lists, dict keys and strings.
func contains(m *meter, args starlark.Tuple) (starlark.Value, error) {
	x := args[0]
	switch y := args[1].(type) {
	case starlark.String:
		part, err := text(x)
		if err != nil {
			return nil, err
		}
		if err := m.bytes(len(y) + len(part)); err != nil {
			return nil, err
		}
		return starlark.Bool(find(string(y), part) >= 0), nil
	case *starlark.Dict:
		_, found, err := lookup(m, y, x)
		return starlark.Bool(found), err
	}
	l, err := list(args[1])
	if err != nil {
		return nil, err
	}
	for i := range l.Len() {
		if ok, err := compared(m, syntax.EQL, x, l.Index(i)); ok || err != nil {
			return starlark.Bool(ok), err
		}
	}
	return starlark.False, nil
}

// lookup looks up a scalar key in a dict.
func lookup(m *meter, d *starlark.Dict, key starlark.Value) (starlark.Value, bool, error) {
	if !scalar(key) {
		return nil, false, fmt.Errorf("a %s cannot be a dict key", key.Type())
	}
	if err := m.deep(key); err != nil {
		return nil, false, err
	}
	return d.Get(key)
}

func index(m *meter, args starlark.Tuple) (starlark.Value, error) {
	if d, ok := args[0].(*starlark.Dict); ok {
		v, found, err := lookup(m, d, args[1])
		if err == nil && !found {
			err = fmt.Errorf("the dict has no such key")
		}
		return v, err
	}
	l, err := list(args[0])
	if err != nil {
		return nil, err
	}
	i, err := number(args[1])
	if err != nil {
		return nil, err
	}
	if i < 0 {
		i += int64(l.Len())
	}
	if i < 0 || i >= int64(l.Len()) {
		return nil, fmt.Errorf("the list has no such index")
	}
	return l.Index(int(i)), nil
}

// slice implements x[lo:hi] for lists and strings. Strings are indexed by byte.
func slice(m *meter, args starlark.Tuple) (starlark.Value, error) {
	s, isString := args[0].(starlark.String)
	n := len(s)
	if !isString {
		l, err := list(args[0])
		if err != nil {
			return nil, err
		}
		n = l.Len()
	}
	bound := func(v starlark.Value, none int) (int, error) {
		if v == starlark.None {
			return none, nil
		}
		i, err := number(v)
		if i < 0 {
			i += int64(n)
		}
		return int(max(0, min(i, int64(n)))), err
	}
	lo, err := bound(args[1], 0)
	if err != nil {
		return nil, err
	}
	hi, err := bound(args[2], n)
	if err != nil {
		return nil, err
	}
	hi = max(lo, hi)
	if isString {
		return s[lo:hi], nil
	}
	all, err := elements(m, args[0])
	if err != nil {
		return nil, err
	}
	if _, tuple := args[0].(starlark.Tuple); tuple {
		return starlark.Tuple(all[lo:hi]), nil
	}
	return starlark.NewList(slices.Clip(all[lo:hi])), nil
}
