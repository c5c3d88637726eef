package contract

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"
)

// ValueFromJSON converts JSON text to a value of a type. An int is a JSON number without fraction or exponent, or a
// string of digits, and stays exact. Bytes are a string of hexadecimal digits. Under the type "any", strings stay
// strings. The error wraps ErrBadArguments.
func ValueFromJSON(data []byte, t Type) (any, error) {
	v, err := parseJSON(data, t, "")
	if err != nil {
		return nil, err
	}
	if err := checkType(v, t, ""); err != nil {
		return nil, err
	}
	return v, nil
}

// FieldsFromJSON converts a JSON object to a record with these fields, like [ValueFromJSON]. Empty data stands for the
// empty object.
func FieldsFromJSON(data []byte, fields []Field) (map[string]any, error) {
	if len(bytes.TrimSpace(data)) == 0 {
		data = []byte("{}")
	}
	v, err := ValueFromJSON(data, Type{Kind: "record", Fields: fields})
	if err != nil {
		return nil, err
	}
	record, _ := v.(map[string]any)
	return record, nil
}

// ParseWords converts words of the form name=value, from a command line or a URL's query, to a record with these
// fields. Strings, integers, booleans and hexadecimal bytes are written bare, and lists and records as JSON. A list
// of bare values may also be separated by commas. A value of type "any" is JSON if it is valid JSON, and otherwise a
// string. The error wraps ErrBadArguments.
func ParseWords(words []string, fields []Field) (map[string]any, error) {
	record := map[string]any{}
	for _, word := range words {
		name, text, ok := strings.Cut(word, "=")
		if !ok {
			return nil, badArgument("", "%.40q does not have the form name=value", word)
		}
		f := findField(fields, name)
		if f == nil {
			return nil, badArgument("", "unknown field %.40q", name)
		}
		if _, ok := record[name]; ok {
			return nil, badArgument(name, "given twice")
		}
		v, err := parseWord(text, f.Type, name)
		if err != nil {
			return nil, err
		}
		record[name] = v
	}
	if err := CheckFields(record, fields); err != nil {
		return nil, err
	}
	return record, nil
}

func parseWord(text string, t Type, path string) (any, error) {
	switch {
	case t.Kind == "bool" && (text == "true" || text == "false"):
		return text == "true", nil
	case t.Kind == "record", t.Kind == "list" && strings.HasPrefix(text, "["), t.Kind == "any" &&
		json.Valid([]byte(text)):
		return parseJSON([]byte(text), t, path)
	case t.Kind == "list":
		list := []any{}
		for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
			v, err := parseWord(part, t.elem(), path)
			if err != nil {
				return nil, err
			}
			list = append(list, v)
		}
		return list, nil
	}
	return fromJSON(text, t, path, 0)
}

func parseJSON(data []byte, t Type, path string) (any, error) {
	if len(data) > MaxEncoded {
		return nil, badArgument(path, "%v", errSize)
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, badArgument(path, "invalid JSON: %v", err)
	}
	if _, err := d.Token(); err != io.EOF {
		return nil, badArgument(path, "text follows the JSON value")
	}
	return fromJSON(v, t, path, 0)
}

// fromJSON converts the integers and bytes in decoded JSON, in place. It leaves other mismatches to checkType.
func fromJSON(v any, t Type, path string, depth int) (_ any, err error) {
	if depth > MaxDepth {
		return nil, badArgument("", "%v", errDepth)
	}
	switch v := v.(type) {
	case json.Number:
		return parseInteger(string(v), path)
	case string:
		switch t.Kind {
		case "int":
			return parseInteger(v, path)
		case "bytes":
			b, err := hex.DecodeString(v)
			if err != nil {
				return nil, badArgument(path, "%.40q is not hexadecimal bytes", v)
			}
			return b, nil
		}
	case []any:
		for i := range v {
			if v[i], err = fromJSON(v[i], t.elem(), path+"["+strconv.Itoa(i)+"]", depth+1); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			fieldType := Type{Kind: "any"}
			if f := findField(t.Fields, name); f != nil {
				fieldType = f.Type
			}
			v[name], err = fromJSON(v[name], fieldType, fieldPath(path, fmt.Sprintf("%.40s", name)), depth+1)
			if err != nil {
				return nil, err
			}
		}
	}
	return v, nil
}

func parseInteger(text, path string) (any, error) {
	if len(text) > MaxIntegerBits/3 {
		return nil, badArgument(path, "%v", errInteger)
	}
	n, ok := new(big.Int).SetString(text, 10)
	if !ok {
		return nil, badArgument(path, "%.40q is not an integer", text)
	}
	if n.BitLen() > MaxIntegerBits {
		return nil, badArgument(path, "%v", errInteger)
	}
	return n, nil
}

// ValueToJSON returns a value as JSON text. Integers become exact numbers, and bytes become hexadecimal strings.
func ValueToJSON(v any) (json.RawMessage, error) { return json.Marshal(toJSON(v)) }

// EncodedToJSON decodes a value and returns it as JSON text, like [ValueToJSON]. Empty data becomes null.
func EncodedToJSON(data []byte) (json.RawMessage, error) {
	if len(data) == 0 {
		return ValueToJSON(nil)
	}
	v, err := DecodeValue(data)
	if err != nil {
		return nil, err
	}
	return ValueToJSON(v)
}

func toJSON(v any) any {
	switch v := v.(type) {
	case []byte:
		return hex.EncodeToString(v)
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = toJSON(v[i])
		}
		return list
	case map[string]any:
		record := make(map[string]any, len(v))
		for name := range v {
			record[name] = toJSON(v[name])
		}
		return record
	}
	return v
}
