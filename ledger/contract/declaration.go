package contract

import (
	"fmt"
	"math/big"
	"slices"
	"strconv"
)

// Command returns the command with this name, or nil.
func (d *Declaration) Command(name string) *Function { return findFunction(d.Commands, name) }

// Query returns the query with this name, or nil.
func (d *Declaration) Query(name string) *Function { return findFunction(d.Queries, name) }

func findFunction(functions []Function, name string) *Function {
	for i := range functions {
		if functions[i].Name == name {
			return &functions[i]
		}
	}
	return nil
}

// String returns a short form of the type for help texts, such as "list of int".
func (t Type) String() string {
	if t.Kind == "list" && t.Elem != nil {
		return "list of " + t.Elem.String()
	}
	return t.Kind
}

// elem returns the type of a list's elements.
func (t Type) elem() Type {
	if t.Elem == nil {
		return Type{Kind: "any"}
	}
	return *t.Elem
}

// CheckFields checks that a decoded value is a record with these fields and no others. An optional field may be absent
// or null. The error wraps ErrBadArguments and names the field.
func CheckFields(v any, fields []Field) error {
	return checkType(v, Type{Kind: "record", Fields: fields}, "")
}

// DecodeFields decodes a record and checks it with [CheckFields]. Empty data stands for the empty record. The error
// wraps ErrBadArguments.
func DecodeFields(data []byte, fields []Field) (map[string]any, error) {
	if len(data) == 0 {
		data = []byte{majorRecord}
	}
	v, err := DecodeValue(data)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadArguments, err)
	}
	if err := CheckFields(v, fields); err != nil {
		return nil, err
	}
	return v.(map[string]any), nil
}

func checkType(v any, t Type, path string) error {
	if t.Kind == "any" {
		return nil
	}
	if kind := kindOf(v); kind != t.Kind {
		return badArgument(path, "got %s, want %s", kind, t)
	}
	switch v := v.(type) {
	case []any:
		for i, elem := range v {
			if err := checkType(elem, t.elem(), path+"["+strconv.Itoa(i)+"]"); err != nil {
				return err
			}
		}
	case map[string]any:
		return checkRecord(v, t.Fields, path)
	}
	return nil
}

func checkRecord(record map[string]any, fields []Field, path string) error {
	known := 0
	for _, f := range fields {
		if _, ok := record[f.Name]; ok {
			known++
		}
	}
	if known < len(record) {
		var unknown []string
		for name := range record {
			if findField(fields, name) == nil {
				unknown = append(unknown, name)
			}
		}
		return badArgument(path, "unknown field %.40q", slices.Min(unknown))
	}
	for _, f := range fields {
		v, ok := record[f.Name]
		if v == nil && f.Optional {
			continue
		}
		if !ok {
			return badArgument(fieldPath(path, f.Name), "missing, want %s", f.Type)
		}
		if err := checkType(v, f.Type, fieldPath(path, f.Name)); err != nil {
			return err
		}
	}
	return nil
}

func findField(fields []Field, name string) *Field {
	for i := range fields {
		if fields[i].Name == name {
			return &fields[i]
		}
	}
	return nil
}

func kindOf(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case bool:
		return "bool"
	case *big.Int:
		return "int"
	case string:
		return "string"
	case []byte:
		return "bytes"
	case []any:
		return "list"
	case map[string]any:
		return "record"
	}
	return fmt.Sprintf("Go type %T", v)
}

func fieldPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

func badArgument(path, format string, args ...any) error {
	if path != "" {
		path += ": "
	}
	return fmt.Errorf("%w: %s%s", ErrBadArguments, path, fmt.Sprintf(format, args...))
}
