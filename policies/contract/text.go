package contract

import (
	"encoding/hex"
	"strconv"
	"strings"

	"go.starlark.net/starlark"
)

// A printer builds a string and charges for it as it grows.
type printer struct {
	m *machine
	strings.Builder
}

func (p *printer) write(s string) {
	p.m.charge(1)
	p.m.allocate(2 * len(s))
	p.Grow(len(s)) // Grow doubles the buffer, which copies less than append.
	p.WriteString(s)
}

// value writes v as Starlark source. It escapes all that is not ASCII, because Go's Unicode tables change.
func (p *printer) value(v starlark.Value, depth int) {
	p.m.descend(depth)
	switch v := v.(type) {
	case starlark.String:
		p.quote("", string(v))
	case starlark.Bytes:
		p.quote("b", string(v))
	case starlark.Int:
		p.m.chargeDigits(v)
		p.write(v.String())
	case *starlark.List:
		p.sequence("[", "]", v.Len(), func(i int) { p.value(v.Index(i), depth+1) })
	case starlark.Tuple:
		end := ")"
		if len(v) == 1 {
			end = ",)"
		}
		p.sequence("(", end, len(v), func(i int) { p.value(v[i], depth+1) })
	case *dict:
		p.sequence("{", "}", v.Len(), func(i int) {
			p.value(v.entries[i].key, depth+1)
			p.write(": ")
			p.value(v.entries[i].value, depth+1)
		})
	case *object:
		p.sequence(v.kind+"(", ")", len(v.attributes), func(i int) {
			p.write(v.attributes[i].name + " = ")
			p.value(v.attributes[i].value, depth+1)
		})
	case starlark.Bool, starlark.NoneType:
		p.write(v.String())
	default:
		p.write("<" + v.Type() + ">")
	}
}

// quote writes a string literal. An escape sequence takes at most four bytes for each byte of s.
func (p *printer) quote(prefix, s string) {
	size := len(prefix) + 4*len(s) + 2
	p.m.charge(len(s))
	p.m.allocate(size)
	p.write(string(strconv.AppendQuoteToASCII(append(make([]byte, 0, size), prefix...), s)))
}

func (p *printer) sequence(start, end string, n int, element func(int)) {
	p.write(start)
	for i := range n {
		if i > 0 {
			p.write(", ")
		}
		element(i)
	}
	p.write(end)
}

func (m *machine) repr(v starlark.Value) string {
	p := printer{m: m}
	p.value(v, 0)
	return p.String()
}

func (m *machine) str(v starlark.Value) string {
	switch v := v.(type) {
	case starlark.String:
		return string(v)
	case starlark.Bytes:
		return string(v)
	}
	return m.repr(v)
}

// words joins values with spaces.
func (m *machine) words(values starlark.Tuple) string {
	p := printer{m: m}
	for i, v := range values {
		if i > 0 {
			p.write(" ")
		}
		p.write(m.str(v))
	}
	return p.String()
}

// interpolate evaluates format % x. Unlike standard Starlark it accepts a width, as in %05d, for keys that sort.
func (m *machine) interpolate(format string, x starlark.Value) starlark.Value {
	values, ok := x.(starlark.Tuple)
	if !ok {
		values = starlark.Tuple{x}
	}
	m.chargeSearch(len(format), 0)
	p := printer{m: m}
	for {
		text, rest, found := strings.Cut(format, "%")
		p.write(text)
		if !found {
			break
		}
		format = strings.TrimLeft(rest, "0123456789")
		width := rest[:len(rest)-len(format)]
		if format == "" || len(width) > 3 {
			m.failf("incomplete format, or a width of more than three digits")
		}
		verb := format[0]
		format = format[1:]
		if verb == '%' {
			p.write("%")
			continue
		}
		if len(values) == 0 {
			m.failf("not enough arguments for format string")
		}
		p.write(pad(m.convert(verb, values[0]), width))
		values = values[1:]
	}
	if len(values) > 0 {
		m.failf("too many arguments for format string")
	}
	return starlark.String(p.String())
}

func (m *machine) convert(verb byte, v starlark.Value) string {
	i, isInt := v.(starlark.Int)
	switch {
	case verb == 's':
		return m.str(v)
	case verb == 'r', verb == 'd' && isInt:
		return m.repr(v)
	case verb == 'x' && isInt:
		m.chargeDigits(i)
		return i.BigInt().Text(16)
	}
	m.failf("cannot format %s with %%%c", v.Type(), verb)
	return ""
}

// pad fills text on the left, with zeros if the width starts with one.
func pad(text, width string) string {
	if width == "" {
		return text
	}
	n, _ := strconv.Atoi(width)
	missing := max(n-len(text), 0)
	if width[0] != '0' {
		return strings.Repeat(" ", missing) + text
	}
	digits := strings.TrimPrefix(text, "-")
	return text[:len(text)-len(digits)] + strings.Repeat("0", missing) + digits
}

// formatString is the method format, with the fields {}, {0} and {name}.
func formatString(m *machine, a arguments) starlark.Value {
	format := string(a.receiver.(starlark.String))
	next := 0
	m.chargeSearch(len(format), 0)
	p := printer{m: m}
	for {
		i := strings.IndexAny(format, "{}")
		if i < 0 {
			p.write(format)
			return starlark.String(p.String())
		}
		p.write(format[:i])
		format = format[i:]
		if len(format) > 1 && format[1] == format[0] {
			p.write(format[:1])
			format = format[2:]
			continue
		}
		field, rest, closed := strings.Cut(format[1:], "}")
		if format[0] == '}' || !closed {
			m.failf("format: unmatched brace")
		}
		format = rest
		if field == "" {
			field = strconv.Itoa(next)
			next++
		}
		p.write(m.str(formatField(m, a, field)))
	}
}

func formatField(m *machine, a arguments, field string) starlark.Value {
	m.charge(builtinWork + len(a.named)/4)
	if i, err := strconv.Atoi(field); err == nil && i >= 0 && i < len(a.positional) {
		return a.positional[i]
	}
	for _, pair := range a.named {
		if pair[0] == starlark.String(field) {
			return pair[1]
		}
	}
	m.failf("format: no argument for {%s}", clip(field, maxIdentifier))
	return nil
}

func stringMethods() map[string]builtinFunc {
	return map[string]builtinFunc{
		"startswith":   matchAffix,
		"endswith":     matchAffix,
		"removeprefix": matchAffix,
		"removesuffix": matchAffix,
		"count":        searchString,
		"find":         searchString,
		"rfind":        searchString,
		"index":        searchString,
		"rindex":       searchString,
		"partition":    searchString,
		"rpartition":   searchString,
		"split":        splitString,
		"rsplit":       splitString,
		"splitlines":   splitString,
		"strip":        stripString,
		"lstrip":       stripString,
		"rstrip":       stripString,
		"isalnum":      classifyString,
		"isalpha":      classifyString,
		"isdigit":      classifyString,
		"lower":        changeCase,
		"upper":        changeCase,
		"elems":        elems,
		"format":       formatString,
		"join":         join,
		"replace":      replace,
	}
}

// delegateString calls a string method of the library. The caller has charged for it.
func (m *machine) delegateString(a arguments) starlark.Value {
	return m.delegate(m.must(a.receiver.(starlark.String).Attr(a.function)), a)
}

// matchAffix implements the methods that compare one end of a string with a string or a tuple of strings.
func matchAffix(m *machine, a arguments) starlark.Value {
	for _, v := range a.all() {
		alternatives, ok := v.(starlark.Tuple)
		if !ok {
			alternatives = starlark.Tuple{v}
		}
		for _, x := range alternatives {
			affix, _ := x.(starlark.String)
			m.read(len(affix))
		}
	}
	return m.delegateString(a)
}

// chargePattern charges for searching a method's receiver for its first argument, and for a small result. It returns
// the lengths of both.
func (m *machine) chargePattern(a arguments) (text, pattern int) {
	text = len(a.receiver.(starlark.String))
	if args := a.all(); len(args) > 0 {
		s, _ := args[0].(starlark.String)
		pattern = len(s)
	}
	m.read(pattern)
	m.chargeSearch(2*text, pattern) // Some methods count the matches before they search for them.
	m.allocate(2 * objectSize)
	return text, pattern
}

func searchString(m *machine, a arguments) starlark.Value {
	m.chargePattern(a)
	return m.delegateString(a)
}

// splitString lowers maxsplit to the length of the text, because the library reserves room for that many parts.
func splitString(m *machine, a arguments) starlark.Value {
	n, _ := m.chargePattern(a)
	m.allocateList(n + 1)
	if len(a.positional) == 2 {
		var limit int
		m.check(starlark.AsInt(a.positional[1], &limit))
		a.positional = starlark.Tuple{a.positional[0], starlark.MakeInt(max(min(limit, n), -1))}
	}
	return m.delegateString(a)
}

// stripString charges for looking up every byte of the text in the set of characters.
func stripString(m *machine, a arguments) starlark.Value {
	text, characters := m.chargePattern(a)
	m.charge(text * characters / 8)
	return m.delegateString(a)
}

func replace(m *machine, a arguments) starlark.Value {
	var from, to string
	var limit int
	m.chargePattern(a)
	a.unpack("old", &from, "new", &to, "count?", &limit)
	s := string(a.receiver.(starlark.String))
	m.allocate(len(s) + strings.Count(s, from)*len(to))
	return m.delegateString(a)
}

// classifyString and changeCase know only ASCII, because Go's Unicode tables change between releases.
func classifyString(m *machine, a arguments) starlark.Value {
	a.unpack()
	s := a.receiver.(starlark.String)
	m.chargeSearch(len(s), 0)
	return starlark.Bool(s != "" && !strings.ContainsFunc(string(s), func(c rune) bool {
		digit := '0' <= c && c <= '9'
		letter := 'a' <= c|0x20 && c|0x20 <= 'z'
		return !(digit && a.function != "isalpha" || letter && a.function != "isdigit")
	}))
}

func changeCase(m *machine, a arguments) starlark.Value {
	a.unpack()
	s := a.receiver.(starlark.String)
	first := byte('a')
	if a.function == "lower" {
		first = 'A'
	}
	m.allocate(elementSize + 2*len(s))
	out := []byte(s)
	for i, c := range out {
		if c-first < 26 {
			out[i] ^= 0x20
		}
	}
	return starlark.String(out)
}

func join(m *machine, a arguments) starlark.Value {
	p := printer{m: m}
	for i, v := range m.elements(a.one()) {
		s, ok := v.(starlark.String)
		if !ok {
			m.failf("join: got %s, want string", v.Type())
		}
		if i > 0 {
			p.write(string(a.receiver.(starlark.String)))
		}
		p.write(string(s))
	}
	return starlark.String(p.String())
}

// elems lists the bytes of a string as strings, and those of a byte string as integers.
func elems(m *machine, a arguments) starlark.Value {
	a.unpack()
	s := m.str(a.receiver)
	_, isBytes := a.receiver.(starlark.Bytes)
	m.allocateList(len(s))
	out := make([]starlark.Value, len(s))
	for i := range out {
		if isBytes {
			out[i] = starlark.MakeInt(int(s[i]))
		} else {
			out[i] = starlark.String(s[i : i+1])
		}
	}
	return starlark.NewList(out)
}

func bytesMethods() map[string]builtinFunc {
	return map[string]builtinFunc{
		"elems": elems,
		"hex": func(m *machine, a arguments) starlark.Value {
			a.unpack()
			b := a.receiver.(starlark.Bytes)
			m.allocate(elementSize + 4*len(b))
			return starlark.String(hex.EncodeToString([]byte(b)))
		},
	}
}
