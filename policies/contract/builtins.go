package contract

import (
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"slices"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// languageFunctions returns the built-in functions that do not touch the ledger.
func languageFunctions() map[string]builtinFunc {
	return map[string]builtinFunc{
		"abs": standard, "bool": standard, "chr": standard, "len": standard, "type": standard,
		"all": anyOrAll, "any": anyOrAll, "max": extreme, "min": extreme,
		"list": listOrTuple, "tuple": listOrTuple, "reversed": listOrTuple,
		"bytes": toBytes, "enumerate": enumerate, "fail": fail, "int": toInt, "ord": ord, "print": printLine,
		"range": makeRange, "sha256": digest, "sorted": sorted, "sum": sum, "unhex": unhex, "zip": zip,
		"dict": func(m *machine, a arguments) starlark.Value { return m.updateFrom(m.newDict(), a) },
		"repr": func(m *machine, a arguments) starlark.Value { return starlark.String(m.repr(a.one())) },
		"str":  func(m *machine, a arguments) starlark.Value { return starlark.String(m.str(a.one())) },
	}
}

// delegate calls a function or method of the Starlark library. The caller has charged for it.
func (m *machine) delegate(f starlark.Value, a arguments) starlark.Value {
	return m.must(f.(*starlark.Builtin).CallInternal(&m.thread, a.positional, a.named))
}

// standard calls the library's function of the same name, whose cost is constant.
func standard(m *machine, a arguments) starlark.Value {
	return m.checkInteger(m.delegate(starlark.Universe[a.function], a))
}

func ord(m *machine, a arguments) starlark.Value {
	if starlark.Len(a.one()) > 4 {
		m.failf("ord takes one character")
	}
	return standard(m, a)
}

func toInt(m *machine, a arguments) starlark.Value {
	var x starlark.Value
	var base int
	a.unpack("x", &x, "base?", &base)
	if s, ok := x.(starlark.String); ok {
		if len(s) > contract.MaxIntegerBits {
			m.failf("int: the text is too long")
		}
		m.charge(8 + len(s))
	}
	return standard(m, a)
}

func makeRange(m *machine, a arguments) starlark.Value {
	for _, v := range a.all() {
		var n int64
		if starlark.AsInt(v, &n) != nil || n > 1<<53 || n < -1<<53 {
			m.failf("range takes integers of at most 53 bits")
		}
	}
	m.allocate(objectSize)
	return standard(m, a)
}

// elements returns a copy of the elements of a list, tuple or range, or of the keys of a dict.
func (m *machine) elements(v starlark.Value) starlark.Tuple {
	sequence, ok := v.(starlark.Sequence)
	if !ok {
		m.failf("%s is not iterable", v.Type())
	}
	m.allocateList(sequence.Len())
	if v.Type() == "range" {
		m.allocateList(sequence.Len()) // Its integers do not exist yet.
	}
	out := make(starlark.Tuple, sequence.Len())
	it := sequence.Iterate()
	defer it.Done()
	for i := range out {
		it.Next(&out[i])
	}
	return out
}

func (m *machine) pair(x, y starlark.Value) starlark.Tuple {
	m.allocateList(2)
	return starlark.Tuple{x, y}
}

func listOrTuple(m *machine, a arguments) starlark.Value {
	var x starlark.Value = starlark.Tuple{}
	a.unpack("x?", &x)
	elements := m.elements(x)
	switch a.function {
	case "tuple":
		return elements
	case "reversed":
		slices.Reverse(elements)
	}
	return starlark.NewList(elements)
}

// iterate yields the elements of a list, tuple or range, or the keys of a dict, and charges for each.
func (m *machine) iterate(v starlark.Value) iter.Seq[starlark.Value] {
	iterable, ok := v.(starlark.Iterable)
	if !ok {
		m.failf("%s is not iterable", v.Type())
	}
	return func(yield func(starlark.Value) bool) {
		it := iterable.Iterate()
		defer it.Done()
		for x := starlark.Value(nil); it.Next(&x); {
			m.charge(elementWork)
			if !yield(x) {
				return
			}
		}
	}
}

func anyOrAll(m *machine, a arguments) starlark.Value {
	decisive := starlark.Bool(a.function == "any")
	for v := range m.iterate(a.one()) {
		if v.Truth() == decisive {
			return decisive
		}
	}
	return !decisive
}

func enumerate(m *machine, a arguments) starlark.Value {
	var x starlark.Value
	var start int32
	a.unpack("x", &x, "start?", &start)
	elements := m.elements(x)
	for i, v := range elements {
		elements[i] = m.pair(starlark.MakeInt(int(start)+i), v)
	}
	return starlark.NewList(elements)
}

func zip(m *machine, a arguments) starlark.Value {
	var columns []starlark.Tuple
	n := 0
	for i, v := range a.all() {
		columns = append(columns, m.elements(v))
		if i == 0 || len(columns[i]) < n {
			n = len(columns[i])
		}
	}
	rows := make([]starlark.Value, n)
	for i := range rows {
		m.allocateList(len(columns))
		row := make(starlark.Tuple, len(columns))
		for j := range row {
			row[j] = columns[j][i]
		}
		rows[i] = row
	}
	return starlark.NewList(rows)
}

func sum(m *machine, a arguments) starlark.Value {
	var x, total starlark.Value = nil, starlark.MakeInt(0)
	a.unpack("x", &x, "start?", &total)
	for _, v := range m.elements(x) {
		total = m.binary(syntax.PLUS, total, v)
	}
	return total
}

type keyed struct{ key, value starlark.Value }

// withKey pairs v with the result of the function key, or with itself if key is None.
func (m *machine) withKey(v, key starlark.Value) keyed {
	if key == starlark.None {
		return keyed{v, v}
	}
	return keyed{m.call(key, v), v}
}

func extreme(m *machine, a arguments) starlark.Value {
	var x starlark.Value = a.positional
	var key starlark.Value = starlark.None
	var fallback starlark.Value
	if len(a.positional) == 1 {
		x = a.positional[0]
	}
	a.positional = nil
	a.unpack("key?", &key, "default?", &fallback)
	best := keyed{value: fallback}
	for v := range m.iterate(x) {
		item := m.withKey(v, key)
		if best.key == nil {
			best = item
			continue
		}
		order := m.compare(item.key, best.key, 0)
		if order != 0 && (order > 0) == (a.function == "max") {
			best = item
		}
	}
	if best.value == nil {
		m.failf("%s of an empty sequence", a.function)
	}
	return best.value
}

// sorted is a stable merge sort. It does not use Go's sort, whose number of comparisons may change between releases.
func sorted(m *machine, a arguments) starlark.Value {
	var x starlark.Value
	var key starlark.Value = starlark.None
	var reverse bool
	a.unpack("x", &x, "key?", &key, "reverse?", &reverse)
	elements := m.elements(x)
	m.allocateList(3 * len(elements))
	items := make([]keyed, len(elements))
	merged := make([]keyed, len(elements))
	for i, v := range elements {
		items[i] = m.withKey(v, key)
	}
	outOfOrder := func(left, right keyed) bool {
		order := m.compare(left.key, right.key, 0)
		return order != 0 && (order > 0) != reverse
	}
	for width := 1; width < len(items); width *= 2 {
		for start := 0; start < len(items); start += 2 * width {
			middle := min(start+width, len(items))
			end := min(start+2*width, len(items))
			for i, j, k := start, middle, start; k < end; k++ {
				if i == middle || j < end && outOfOrder(items[i], items[j]) {
					merged[k] = items[j]
					j++
				} else {
					merged[k] = items[i]
					i++
				}
			}
		}
		items, merged = merged, items
	}
	out := make([]starlark.Value, len(items))
	for i := range items {
		out[i] = items[i].value
	}
	return starlark.NewList(out)
}

func toBytes(m *machine, a arguments) starlark.Value {
	switch x := a.one().(type) {
	case starlark.Bytes:
		return x
	case starlark.String:
		return starlark.Bytes(x)
	}
	elements := m.elements(a.one())
	out := make([]byte, len(elements))
	for i, v := range elements {
		m.check(starlark.AsInt(v, &out[i]))
	}
	return starlark.Bytes(out)
}

func unhex(m *machine, a arguments) starlark.Value {
	var text string
	a.unpack("text", &text)
	m.allocate(elementSize + 2*len(text))
	b, err := hex.DecodeString(text)
	if err != nil {
		return starlark.None
	}
	return starlark.Bytes(b)
}

func digest(m *machine, a arguments) starlark.Value {
	data := toBytes(m, a).(starlark.Bytes)
	m.charge(10 + len(data)/8)
	m.allocate(objectSize)
	sum := sha256.Sum256([]byte(data))
	return starlark.Bytes(sum[:])
}

func fail(m *machine, a arguments) starlark.Value {
	m.failf("%s", clip(m.words(a.all()), contract.MaxMessage))
	return nil
}

// printLine does nothing on the ledger. In tests it formats on a meter of its own, so a call costs the same in both.
func printLine(m *machine, a arguments) starlark.Value {
	values := a.all() // The ledger checks the arguments too.
	if m.print != nil {
		line := append(sourceLines(m.thread.CallStack()), syntax.Position{})[0]
		m.print(line, newMachine(contract.MaxQueryWork, maxCallMemory).words(values))
	}
	return starlark.None
}

func (m *machine) extend(list *starlark.List, from starlark.Value) {
	for _, v := range m.elements(from) {
		m.check(list.Append(v))
	}
}

func listMethods() map[string]builtinFunc {
	return map[string]builtinFunc{
		"index": findInList, "remove": findInList, "clear": shiftList, "insert": shiftList, "pop": shiftList,
		"append": func(m *machine, a arguments) starlark.Value {
			m.allocate(elementSize)
			m.check(a.receiver.(*starlark.List).Append(a.one()))
			return starlark.None
		},
		"extend": func(m *machine, a arguments) starlark.Value {
			m.extend(a.receiver.(*starlark.List), a.one())
			return starlark.None
		},
	}
}

// shiftList calls a method of the library that may move all elements of a list.
func shiftList(m *machine, a arguments) starlark.Value {
	list := a.receiver.(*starlark.List)
	m.allocate(elementSize)
	if a.function != "pop" || len(a.positional) > 0 {
		m.charge(list.Len() / 4)
	}
	return m.delegate(m.must(list.Attr(a.function)), a)
}

func findInList(m *machine, a arguments) starlark.Value {
	i := m.indexOf(a.receiver.(*starlark.List), a.one())
	if i < 0 {
		m.failf("%s: value not in list", a.function)
	}
	if a.function == "index" {
		return starlark.MakeInt(i)
	}
	a.function = "pop"
	a.positional = starlark.Tuple{starlark.MakeInt(i)}
	shiftList(m, a)
	return starlark.None
}
