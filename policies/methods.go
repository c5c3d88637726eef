package policies

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"
)

// length implements len. The length of a string is in bytes.
func length(_ *meter, args starlark.Tuple) (starlark.Value, error) {
	switch v := args[0].(type) {
	case starlark.String:
		return starlark.MakeInt(len(v)), nil
	case *starlark.Dict:
		return starlark.MakeInt(v.Len()), nil
	}
	l, err := list(args[0])
	if err != nil {
		return nil, err
	}
	return starlark.MakeInt(l.Len()), nil
}

// quantify implements any (target is true) and all (target is false).
func quantify(target bool) func(*meter, starlark.Tuple) (starlark.Value, error) {
	return func(m *meter, args starlark.Tuple) (starlark.Value, error) {
		l, err := list(args[0])
		if err != nil {
			return nil, err
		}
		if err := m.charge(l.Len()); err != nil {
			return nil, err
		}
		for i := range l.Len() {
			if bool(l.Index(i).Truth()) == target {
				return starlark.Bool(target), nil
			}
		}
		return starlark.Bool(!target), nil
	}
}

// extreme implements min and max. The list must not be empty.
func extreme(op syntax.Token) func(*meter, starlark.Tuple) (starlark.Value, error) {
	return func(m *meter, args starlark.Tuple) (starlark.Value, error) {
		l, err := list(args[0])
		if err != nil {
			return nil, err
		}
		if l.Len() == 0 {
			return nil, fmt.Errorf("min and max need a list that is not empty")
		}
		best := l.Index(0)
		for i := 1; i < l.Len(); i++ {
			better, err := compared(m, op, l.Index(i), best)
			if err != nil {
				return nil, err
			}
			if better {
				best = l.Index(i)
			}
		}
		return best, nil
	}
}

// sorted returns a new list in ascending order.
func sorted(m *meter, args starlark.Tuple) (starlark.Value, error) {
	all, err := elements(m, args[0])
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b starlark.Value) int {
		if err != nil {
			return 0
		}
		var less, more bool
		if less, err = compared(m, syntax.LT, a, b); err == nil && !less {
			more, err = compared(m, syntax.GT, a, b)
		}
		switch {
		case less:
			return -1
		case more:
			return 1
		}
		return 0
	})
	return starlark.NewList(all), err
}

// str formats a number in decimal. It returns a string unchanged.
func str(m *meter, args starlark.Tuple) (starlark.Value, error) {
	if s, ok := args[0].(starlark.String); ok {
		return s, nil
	}
	n, err := number(args[0])
	if err != nil {
		return nil, err
	}
	s := strconv.FormatInt(n, 10)
	return starlark.String(s), m.grow(len(s))
}

// within reports whether a DNS name equals the suffix or is a subdomain of it.
func within(m *meter, args starlark.Tuple) (starlark.Value, error) {
	name, suffix, err := twoStrings(m, args)
	return starlark.Bool(name == suffix || suffix != "" && strings.HasSuffix(name, "."+suffix)), err
}

// twoStrings returns the first two arguments as strings and charges for reading them.
func twoStrings(m *meter, args starlark.Tuple) (x, y string, err error) {
	if x, err = text(args[0]); err != nil {
		return "", "", err
	}
	if y, err = text(args[1]); err != nil {
		return "", "", err
	}
	return x, y, m.bytes(len(x) + len(y))
}

// affix implements startswith and endswith. The argument is a string or a tuple of alternatives.
func affix(has func(s, affix string) bool) func(*meter, starlark.Tuple) (starlark.Value, error) {
	return func(m *meter, args starlark.Tuple) (starlark.Value, error) {
		any, ok := args[1].(starlark.Tuple)
		if !ok {
			any = args[1:]
		}
		for _, v := range any {
			x, y, err := twoStrings(m, starlark.Tuple{args[0], v})
			if err != nil || has(x, y) {
				return starlark.Bool(err == nil), err
			}
		}
		return starlark.False, nil
	}
}

func edit(f func(s, affix string) string) func(*meter, starlark.Tuple) (starlark.Value, error) {
	return func(m *meter, args starlark.Tuple) (starlark.Value, error) {
		x, y, err := twoStrings(m, args)
		return starlark.String(f(x, y)), err
	}
}

func counted(f func(s, part string) int) func(*meter, starlark.Tuple) (starlark.Value, error) {
	return func(m *meter, args starlark.Tuple) (starlark.Value, error) {
		x, y, err := twoStrings(m, args)
		if err == nil && y == "" {
			err = fmt.Errorf("the string to search for is empty")
		}
		if err != nil {
			return nil, err
		}
		return starlark.MakeInt(f(x, y)), nil
	}
}

// split splits a string at every separator.
func split(m *meter, args starlark.Tuple) (starlark.Value, error) {
	s, sep, err := twoStrings(m, args)
	if err == nil && sep == "" {
		err = fmt.Errorf("an empty separator")
	}
	if err != nil {
		return nil, err
	}
	if err := m.grow((count(s, sep) + 1) * sizeItem); err != nil {
		return nil, err
	}
	var out []starlark.Value
	for _, part := range cut(s, sep) {
		out = append(out, starlark.String(part))
	}
	return starlark.NewList(out), nil
}

// join concatenates a list of strings with a separator.
func join(m *meter, args starlark.Tuple) (starlark.Value, error) {
	sep, err := text(args[0])
	if err != nil {
		return nil, err
	}
	l, err := list(args[1])
	if err != nil {
		return nil, err
	}
	var b strings.Builder
	for i := range l.Len() {
		part, err := text(l.Index(i))
		if err != nil {
			return nil, err
		}
		if err := m.grow(sizeItem + len(sep) + len(part)); err != nil {
			return nil, err
		}
		if i > 0 {
			b.WriteString(sep)
		}
		b.WriteString(part)
	}
	return starlark.String(b.String()), nil
}

// mapped implements lower and upper by shifting a range of bytes. It handles only ASCII, because Unicode tables change
// between Go releases.
func mapped(from, to byte, by int) func(*meter, starlark.Tuple) (starlark.Value, error) {
	return func(m *meter, args starlark.Tuple) (starlark.Value, error) {
		s, err := text(args[0])
		if err != nil {
			return nil, err
		}
		if err := m.grow(len(s)); err != nil {
			return nil, err
		}
		out := []byte(s)
		for i, b := range out {
			if b >= from && b <= to {
				out[i] = byte(int(b) + by)
			}
		}
		return starlark.String(out), nil
	}
}

// isDigit reports whether a string consists of one or more ASCII digits.
func isDigit(m *meter, args starlark.Tuple) (starlark.Value, error) {
	s, err := text(args[0])
	if err != nil {
		return nil, err
	}
	return starlark.Bool(s != "" && strings.Trim(s, "0123456789") == ""), m.bytes(len(s))
}

// get returns a dict's value for a key. If the key is absent, it returns the default argument or None.
func get(m *meter, args starlark.Tuple) (starlark.Value, error) {
	d, ok := args[0].(*starlark.Dict)
	if !ok {
		return nil, fmt.Errorf("a %s where a dict is needed", args[0].Type())
	}
	v, found, err := lookup(m, d, args[1])
	switch {
	case err != nil || found:
		return v, err
	case len(args) == 3:
		return args[2], nil
	}
	return starlark.None, nil
}

// entries implements a dict's keys, values and items methods, in source order.
func entries(keys, values bool) func(*meter, starlark.Tuple) (starlark.Value, error) {
	return func(m *meter, args starlark.Tuple) (starlark.Value, error) {
		d, ok := args[0].(*starlark.Dict)
		if !ok {
			return nil, fmt.Errorf("a %s where a dict is needed", args[0].Type())
		}
		if err := m.grow(d.Len() * 4 * sizeItem); err != nil {
			return nil, err
		}
		var out []starlark.Value
		for k, v := range d.Entries() {
			switch {
			case keys && values:
				out = append(out, starlark.Tuple{k, v})
			case keys:
				out = append(out, k)
			default:
				out = append(out, v)
			}
		}
		return starlark.NewList(out), nil
	}
}
