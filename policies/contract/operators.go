package contract

import (
	"cmp"
	"slices"
	"strings"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// operators returns the functions that the rewriter inserts. It always passes the right number of arguments.
func operators() map[string]builtinFunc {
	functions := map[string]builtinFunc{
		"$toll":      payToll,
		"$slice":     slice,
		"$attribute": getAttribute,
		"$key":       func(m *machine, a arguments) starlark.Value { return m.chargeKey(a.one(), 0) },
		"$dict":      func(m *machine, a arguments) starlark.Value { return m.update(m.newDict(), a.one()) },
		"$spread":    func(m *machine, a arguments) starlark.Value { return m.elements(a.one()) },
	}
	for _, op := range []syntax.Token{syntax.PLUS, syntax.MINUS, syntax.STAR, syntax.SLASHSLASH, syntax.PERCENT,
		syntax.AMP, syntax.PIPE, syntax.CIRCUMFLEX, syntax.LTLT, syntax.GTGT, syntax.PLUS_EQ, syntax.PIPE_EQ} {
		functions["$"+op.String()] = func(m *machine, a arguments) starlark.Value {
			return m.binary(op, a.positional[0], a.positional[1])
		}
	}
	for _, op := range []syntax.Token{
		syntax.EQL, syntax.NEQ, syntax.LT, syntax.LE, syntax.GT, syntax.GE, syntax.IN, syntax.NOT_IN,
	} {
		functions["$"+op.String()] = func(m *machine, a arguments) starlark.Value {
			return starlark.Bool(m.relation(op, a.positional[0], a.positional[1]))
		}
	}
	for _, op := range []syntax.Token{syntax.PLUS, syntax.MINUS, syntax.TILDE} {
		functions["$unary"+op.String()] = func(m *machine, a arguments) starlark.Value {
			return m.checkInteger(m.must(starlark.Unary(op, a.one())))
		}
	}
	return functions
}

func payToll(m *machine, a arguments) starlark.Value {
	work, _ := starlark.AsInt32(a.positional[0])
	memory, _ := starlark.AsInt32(a.positional[1])
	m.charge(work)
	m.allocate(memory)
	if m.thread.CallStackDepth() > maxCallDepth {
		m.failf("calls are nested more than %d levels deep", maxCallDepth)
	}
	return starlark.True
}

// words returns the size of an integer in 64-bit words, or 0 if it fits in 32 bits.
func words(i starlark.Int) int {
	n, ok := i.Int64()
	switch {
	case !ok:
		return (i.BigInt().BitLen() + 63) / 64
	case n != int64(int32(n)):
		return 1
	}
	return 0
}

// chargeDigits charges for converting an integer to decimal.
func (m *machine) chargeDigits(i starlark.Int) {
	w := words(i)
	m.charge(1 + 4*w + w*w/16)
	m.allocate(20 * w)
}

// checkInteger charges for an integer result and checks its size. Its operands were bounded, so making it was cheap.
func (m *machine) checkInteger(v starlark.Value) starlark.Value {
	if i, ok := v.(starlark.Int); ok {
		if w := words(i); w > contract.MaxIntegerBits/64 {
			m.failf("an integer has more than %d bits", contract.MaxIntegerBits)
		} else if w > 0 {
			m.allocate(objectSize + 16*w)
		}
	}
	return v
}

func (m *machine) binary(op syntax.Token, x, y starlark.Value) starlark.Value {
	list, isList := x.(*starlark.List)
	d, isDict := x.(*dict)
	_, bothDicts := y.(*dict)
	bothDicts = bothDicts && isDict
	switch {
	case op == syntax.PLUS_EQ && isList:
		m.extend(list, y)
		return list
	case op == syntax.PLUS_EQ:
		op = syntax.PLUS
	case op == syntax.PIPE_EQ && bothDicts:
		return m.update(d, y)
	case op == syntax.PIPE && bothDicts:
		return m.update(m.update(m.newDict(), x), y)
	case op == syntax.PIPE_EQ:
		op = syntax.PIPE
	}
	i, xIsInt := x.(starlark.Int)
	j, yIsInt := y.(starlark.Int)
	format, isString := x.(starlark.String)
	switch {
	case xIsInt && yIsInt:
		wi := words(i)
		wj := words(j)
		m.charge(2*(wi+wj) + wi*wj/16)
		return m.checkInteger(m.must(starlark.Binary(op, x, y)))
	case op == syntax.PERCENT && isString:
		return m.interpolate(string(format), y)
	case op == syntax.PLUS && isSequence(x) && x.Type() == y.Type():
		m.allocateLike(x, starlark.Len(x)+starlark.Len(y))
		if b, ok := x.(starlark.Bytes); ok {
			return b + y.(starlark.Bytes)
		}
		return m.must(starlark.Binary(op, x, y))
	case op == syntax.STAR && isSequence(x) && yIsInt:
		return m.repeat(x, j)
	case op == syntax.STAR && isSequence(y) && xIsInt:
		return m.repeat(y, i)
	}
	m.failf("unknown binary op: %s %s %s", x.Type(), op, y.Type())
	return nil
}

func isSequence(v starlark.Value) bool {
	switch v.(type) {
	case starlark.String, starlark.Bytes, starlark.Tuple, *starlark.List:
		return true
	}
	return false
}

// allocateLike charges for a sequence of v's type with n elements.
func (m *machine) allocateLike(v starlark.Value, n int) {
	switch v.(type) {
	case starlark.String, starlark.Bytes:
		m.allocate(elementSize + n)
	default:
		m.allocateList(n)
	}
}

func (m *machine) repeat(v starlark.Value, times starlark.Int) starlark.Value {
	n, err := starlark.AsInt32(times)
	if err != nil {
		m.failf("the repeat count is out of range")
	}
	m.allocateLike(v, starlark.Len(v)*max(n, 0))
	return m.must(starlark.Binary(syntax.STAR, v, times))
}

func (m *machine) relation(op syntax.Token, x, y starlark.Value) bool {
	switch op {
	case syntax.EQL, syntax.NEQ:
		return m.equal(x, y, 0) == (op == syntax.EQL)
	case syntax.IN, syntax.NOT_IN:
		return m.contains(y, x) == (op == syntax.IN)
	}
	order := m.compare(x, y, 0)
	return order < 0 && (op == syntax.LT || op == syntax.LE) || order > 0 && (op == syntax.GT || op == syntax.GE) ||
		order == 0 && (op == syntax.LE || op == syntax.GE)
}

func (m *machine) equal(x, y starlark.Value, depth int) bool {
	if x.Type() != y.Type() {
		m.charge(1)
		return false
	}
	switch x := x.(type) {
	case starlark.Int, starlark.String, starlark.Bytes:
		return m.compare(x, y, depth) == 0
	case *starlark.List, starlark.Tuple:
		m.descend(depth)
		a := x.(starlark.Indexable)
		b := y.(starlark.Indexable)
		same := a.Len() == b.Len()
		for i := 0; same && i < a.Len(); i++ {
			same = m.equal(a.Index(i), b.Index(i), depth+1)
		}
		return same
	case *dict:
		m.descend(depth)
		return x.Len() == y.(*dict).Len() && !slices.ContainsFunc(x.entries, func(e entry) bool {
			v, found := m.lookup(y.(*dict), e.key)
			return !found || !m.equal(e.value, v, depth+1)
		})
	case *object:
		m.descend(depth)
		other, ok := y.(*object)
		return ok && slices.EqualFunc(x.attributes, other.attributes, func(a, b attribute) bool {
			return m.equal(a.value, b.value, depth+1)
		})
	}
	m.charge(1)
	same, err := starlark.Equal(x, y)
	m.check(err)
	return same
}

// compare orders two values of the same type.
func (m *machine) compare(x, y starlark.Value, depth int) int {
	m.descend(depth)
	if x.Type() == y.Type() {
		switch x := x.(type) {
		case starlark.Int:
			m.charge((words(x) + words(y.(starlark.Int))) / 2)
			order, _ := x.Cmp(y, 1)
			return order
		case starlark.String:
			m.charge(min(len(x), starlark.Len(y)) / bytesPerWork)
			return cmp.Compare(x, y.(starlark.String))
		case starlark.Bytes:
			m.charge(min(len(x), starlark.Len(y)) / bytesPerWork)
			return cmp.Compare(x, y.(starlark.Bytes))
		case starlark.Bool:
			return cmp.Compare(x.String(), y.String())
		case *starlark.List, starlark.Tuple:
			a := x.(starlark.Indexable)
			b := y.(starlark.Indexable)
			for i := range min(a.Len(), b.Len()) {
				if !m.equal(a.Index(i), b.Index(i), depth+1) {
					return m.compare(a.Index(i), b.Index(i), depth+1)
				}
			}
			return cmp.Compare(a.Len(), b.Len())
		}
	}
	m.failf("cannot order %s and %s", x.Type(), y.Type())
	return 0
}

func (m *machine) contains(container, v starlark.Value) bool {
	switch c := container.(type) {
	case *dict:
		_, found := m.lookup(c, v)
		return found
	case *starlark.List, starlark.Tuple:
		return m.indexOf(c.(starlark.Indexable), v) >= 0
	case starlark.String, starlark.Bytes:
		m.chargeSearch(starlark.Len(c), max(starlark.Len(v), 0))
	}
	return bool(m.must(starlark.Binary(syntax.IN, v, container)).Truth())
}

// chargeSearch charges for the worst case of searching n bytes for a pattern.
func (m *machine) chargeSearch(n, pattern int) { m.charge((1 + n/4) * (1 + pattern/bytesPerWork)) }

func (m *machine) indexOf(list starlark.Indexable, v starlark.Value) int {
	for i := range list.Len() {
		if m.equal(list.Index(i), v, 0) {
			return i
		}
	}
	return -1
}

// slice evaluates x[start:end:step].
func slice(m *machine, a arguments) starlark.Value {
	x := a.positional[0]
	if !isSequence(x) {
		m.failf("cannot slice a value of type %s", x.Type())
	}
	bound := func(v starlark.Value) int {
		i, err := starlark.AsInt32(v)
		m.check(err)
		return i
	}
	n := starlark.Len(x)
	step := 1
	if v := a.positional[3]; v != starlark.None {
		step = bound(v)
		if step == 0 {
			m.failf("zero is not a valid slice step")
		}
	}
	ends := [2]int{0, n}
	lowest := 0
	highest := n
	if step < 0 {
		ends = [2]int{n - 1, -1}
		lowest = -1
		highest = n - 1
	}
	for k, v := range a.positional[1:3] {
		if v != starlark.None {
			i := bound(v)
			if i < 0 {
				i += n
			}
			ends[k] = min(max(i, lowest), highest)
		}
	}
	if (ends[1]-ends[0])*step < 0 {
		ends[1] = ends[0]
	}
	length := (ends[1]-ends[0])/step + 1
	m.allocateLike(x, length)
	if step != 1 {
		m.allocateLike(x, length) // The library grows the result step by step.
		m.charge(length / 4)
	}
	return x.(starlark.Sliceable).Slice(ends[0], ends[1], step)
}

// methods lists the methods of each type by name. Nothing else of a value's attributes is reachable. It is read-only.
var methods = map[string]map[string]builtinFunc{
	"string": stringMethods(), "bytes": bytesMethods(), "list": listMethods(), "dict": dictMethods(),
}

func getAttribute(m *machine, a arguments) starlark.Value {
	x := a.positional[0]
	name := string(a.positional[1].(starlark.String))
	switch x := x.(type) {
	case *certificate:
		return m.fact(x, name)
	case *object:
		if x.kind == parametersKind {
			return m.parameter(x, name)
		}
		if v := x.get(name); v != nil {
			return v
		}
		var names []string
		for _, a := range x.attributes {
			names = append(names, a.name)
		}
		m.failf("%s has no attribute %s; it has %s", x.kind, name, strings.Join(names, ", "))
	}
	method := methods[x.Type()][name]
	if method == nil {
		if _, ok := x.(*dict); ok {
			m.failf("dict has no method %s; write [%q] to read an entry", name, name)
		}
		m.failf("%s has no attribute %s", x.Type(), name)
	}
	m.allocate(objectSize)
	return &builtin{name, x, method}
}
