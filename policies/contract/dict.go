package contract

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.starlark.net/starlark"
)

var errUnhashable = errors.New("a dict's key must be None, a bool, int, string, bytes or a tuple of these")

// A dict is Starlark's dict. The library's own has hash functions that a contract can make collide, which would make
// the cost of a lookup unbounded. This one uses Go's map. Callers charge for keys and entries.
type dict struct {
	entries   []entry         // in order of insertion
	index     map[dictKey]int // only when there are more than smallDict entries
	iterators int
	frozen    bool
}

const smallDict = 8

type entry struct {
	id         dictKey
	key, value starlark.Value
}

// A dictKey identifies a key: equal values have equal dictKeys.
type dictKey struct {
	kind byte
	text string
}

func keyOf(v starlark.Value) (dictKey, error) {
	switch v := v.(type) {
	case starlark.String:
		return dictKey{'s', string(v)}, nil
	case starlark.Bytes:
		return dictKey{'b', string(v)}, nil
	case starlark.Int, starlark.Bool, starlark.NoneType:
		return dictKey{'v', v.String()}, nil
	case starlark.Tuple:
		text, err := appendTupleKey(nil, v)
		return dictKey{'t', string(text)}, err
	}
	return dictKey{}, errUnhashable
}

func appendTupleKey(b []byte, t starlark.Tuple) (_ []byte, err error) {
	for _, v := range t {
		if inner, ok := v.(starlark.Tuple); ok {
			if b, err = appendTupleKey(append(b, '('), inner); err != nil {
				return nil, err
			}
			continue
		}
		k, err := keyOf(v)
		if err != nil {
			return nil, err
		}
		b = append(append(strconv.AppendInt(b, int64(len(k.text)), 10), k.kind), k.text...)
	}
	return append(b, ')'), nil
}

// chargeKey charges for using v as a key or an index, and returns it.
func (m *machine) chargeKey(v starlark.Value, depth int) starlark.Value {
	m.descend(depth)
	size := 0
	switch v := v.(type) {
	case starlark.String, starlark.Bytes:
		size = starlark.Len(v)
		m.charge(size / 8)
	case starlark.Int:
		m.chargeDigits(v)
	case starlark.Tuple:
		for _, x := range v {
			m.chargeKey(x, depth+1)
		}
	}
	if depth > 0 {
		m.allocate(elementSize + 2*size) // The parts of a tuple are copied into a buffer, and then into its dictKey.
	}
	return v
}

func (d *dict) find(id dictKey) int {
	if d.index == nil {
		return slices.IndexFunc(d.entries, func(e entry) bool { return e.id == id })
	}
	if i, ok := d.index[id]; ok {
		return i
	}
	return -1
}

func (d *dict) reindex() {
	d.index = nil
	if len(d.entries) > smallDict {
		d.index = make(map[dictKey]int, len(d.entries))
		for i, e := range d.entries {
			d.index[e.id] = i
		}
	}
}

func (d *dict) checkMutable() error {
	if d.frozen {
		return errors.New("cannot change a frozen dict")
	}
	if d.iterators > 0 {
		return errors.New("cannot change a dict during iteration")
	}
	return nil
}

// maxShownKey is the size of the largest key that an error message shows.
const maxShownKey = 128

// Get evaluates d[key]. It returns an error for a missing key, because the interpreter's own message would format the
// whole key without a charge.
func (d *dict) Get(key starlark.Value) (starlark.Value, bool, error) {
	id, err := keyOf(key)
	if err != nil {
		return nil, false, err
	}
	if i := d.find(id); i >= 0 {
		return d.entries[i].value, true, nil
	}
	if len(id.text) > maxShownKey {
		return nil, false, fmt.Errorf("key of %d bytes not in dict", len(id.text))
	}
	return nil, false, fmt.Errorf("key %s not in dict", key)
}

func (d *dict) SetKey(key, value starlark.Value) error {
	if err := d.checkMutable(); err != nil {
		return err
	}
	id, err := keyOf(key)
	if err != nil {
		return err
	}
	if i := d.find(id); i >= 0 {
		d.entries[i].value = value
		return nil
	}
	d.entries = append(d.entries, entry{id, key, value})
	if d.index != nil {
		d.index[id] = len(d.entries) - 1
	} else {
		d.reindex()
	}
	return nil
}

func (d *dict) Len() int { return len(d.entries) }

// Only the machine formats values, because that must be metered.
func (d *dict) String() string        { return "{...}" }
func (d *dict) Type() string          { return "dict" }
func (d *dict) Truth() starlark.Bool  { return len(d.entries) > 0 }
func (d *dict) Hash() (uint32, error) { return 0, errUnhashable }

func (d *dict) Freeze() {
	if !d.frozen {
		d.frozen = true
		for _, e := range d.entries {
			e.value.Freeze()
		}
	}
}

func (d *dict) Iterate() starlark.Iterator {
	if d.frozen { // Concurrent calls share it.
		return &dictIterator{rest: d.entries}
	}
	d.iterators++
	return &dictIterator{d.entries, d}
}

type dictIterator struct {
	rest   []entry
	locked *dict
}

func (it *dictIterator) Next(key *starlark.Value) bool {
	if len(it.rest) == 0 {
		return false
	}
	*key = it.rest[0].key
	it.rest = it.rest[1:]
	return true
}

func (it *dictIterator) Done() {
	if it.locked != nil {
		it.locked.iterators--
	}
}

func (m *machine) newDict() *dict {
	m.allocate(objectSize)
	return &dict{}
}

func (m *machine) lookup(d *dict, key starlark.Value) (starlark.Value, bool) {
	id, err := keyOf(m.chargeKey(key, 0))
	m.check(err)
	if i := d.find(id); i >= 0 {
		return d.entries[i].value, true
	}
	return starlark.None, false
}

func (m *machine) insert(d *dict, key, value starlark.Value) {
	m.charge(entryWork)
	m.allocate(entrySize)
	m.check(d.SetKey(m.chargeKey(key, 0), value))
}

// update inserts the entries of a dict or a list of pairs.
func (m *machine) update(d *dict, from starlark.Value) *dict {
	if other, ok := from.(*dict); ok {
		for _, e := range other.entries {
			m.insert(d, e.key, e.value)
		}
		return d
	}
	for _, item := range m.elements(from) {
		pair, ok := item.(starlark.Tuple)
		if !ok {
			pair = m.elements(item)
		}
		if len(pair) != 2 {
			m.failf("a dict is made of pairs, not of %d elements", len(pair))
		}
		m.insert(d, pair[0], pair[1])
	}
	return d
}

// updateFrom inserts the arguments of dict(...) or d.update(...).
func (m *machine) updateFrom(d *dict, a arguments) *dict {
	for _, from := range a.positional {
		m.update(d, from)
	}
	for _, pair := range a.named {
		m.insert(d, pair[0], pair[1])
	}
	return d
}

func dictMethods() map[string]builtinFunc {
	return map[string]builtinFunc{
		"get": dictAccess, "setdefault": dictAccess, "pop": dictAccess,
		"keys": dictList, "values": dictList, "items": dictList,
		"update": func(m *machine, a arguments) starlark.Value {
			m.updateFrom(a.receiver.(*dict), a)
			return starlark.None
		},
		"clear": func(m *machine, a arguments) starlark.Value {
			a.unpack()
			d := a.receiver.(*dict)
			m.check(d.checkMutable())
			*d = dict{}
			return starlark.None
		},
	}
}

func dictAccess(m *machine, a arguments) starlark.Value {
	var key, fallback starlark.Value
	a.unpack("key", &key, "default?", &fallback)
	d := a.receiver.(*dict)
	v, found := m.lookup(d, key)
	if !found && fallback != nil {
		v = fallback
	}
	switch {
	case a.function == "setdefault" && !found:
		m.insert(d, key, v)
	case a.function == "pop" && found:
		m.check(d.checkMutable())
		for _, e := range d.entries {
			m.read(2*bytesPerWork + len(e.id.text))
		}
		id, _ := keyOf(key)
		i := d.find(id)
		d.entries = slices.Delete(d.entries, i, i+1)
		d.reindex()
	case a.function == "pop" && fallback == nil:
		m.failf("key %s not in dict", m.repr(key))
	}
	return v
}

func dictList(m *machine, a arguments) starlark.Value {
	a.unpack()
	d := a.receiver.(*dict)
	m.allocateList(d.Len())
	list := make([]starlark.Value, d.Len())
	for i, e := range d.entries {
		switch a.function {
		case "keys":
			list[i] = e.key
		case "values":
			list[i] = e.value
		default:
			list[i] = m.pair(e.key, e.value)
		}
	}
	return starlark.NewList(list)
}

// An object is an immutable value with named attributes, such as a signer or the module "state".
type object struct {
	kind       string
	attributes []attribute
}

type attribute struct {
	name  string
	value starlark.Value
}

func (o *object) String() string        { return fmt.Sprintf("<%s>", o.kind) }
func (o *object) Type() string          { return o.kind }
func (o *object) Truth() starlark.Bool  { return true }
func (o *object) Hash() (uint32, error) { return 0, errUnhashable }
func (o *object) Freeze()               {} // A global cannot reach an object with mutable attributes.

// get returns an attribute, or nil.
func (o *object) get(name string) starlark.Value {
	for _, a := range o.attributes {
		if a.name == name {
			return a.value
		}
	}
	return nil
}

// newModule returns an object whose attributes are functions.
func newModule(name string, functions map[string]builtinFunc) *object {
	o := &object{kind: name}
	for short, f := range functions {
		o.attributes = append(o.attributes, attribute{short, &builtin{name: name + "." + short, f: f}})
	}
	slices.SortFunc(o.attributes, func(a, b attribute) int { return strings.Compare(a.name, b.name) })
	return o
}
