package contract

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"unicode/utf8"
)

// Limits of every value.
const (
	MaxDepth       = 32      // levels of lists and records inside each other
	MaxEncoded     = 4 << 20 // bytes of the encoding
	MaxIntegerBits = 4096    // of an integer's absolute value
)

// CBOR major types and simple values (RFC 8949, section 3).
const (
	majorUnsigned = 0 << 5
	majorNegative = 1 << 5
	majorBytes    = 2 << 5
	majorString   = 3 << 5
	majorList     = 4 << 5
	majorRecord   = 5 << 5
	majorTag      = 6 << 5

	cborFalse = 0xf4
	cborTrue  = 0xf5
	cborNull  = 0xf6

	tagPositive = 2
	tagNegative = 3
)

var (
	errDepth     = fmt.Errorf("the value is nested more than %d levels deep", MaxDepth)
	errSize      = fmt.Errorf("the value is larger than %d bytes", MaxEncoded)
	errInteger   = fmt.Errorf("an integer has more than %d bits", MaxIntegerBits)
	errUTF8      = errors.New("a string is not valid UTF-8")
	errTruncated = errors.New("the value is truncated")
	errCanonical = errors.New("the value is not canonical CBOR")
)

// EncodeValue returns the deterministic CBOR encoding (RFC 8949, section 4.2.1) of a value: nil, a bool, *big.Int,
// string, []byte, []any or map[string]any. For convenience it also accepts int, int64, uint64 and []string.
func EncodeValue(v any) ([]byte, error) { return appendValue(make([]byte, 0, 64), v, 0) }

func appendValue(b []byte, v any, depth int) (_ []byte, err error) {
	switch v := v.(type) {
	case nil:
		b = append(b, cborNull)
	case bool:
		if v {
			b = append(b, cborTrue)
		} else {
			b = append(b, cborFalse)
		}
	case int:
		b = appendInt64(b, int64(v))
	case int64:
		b = appendInt64(b, v)
	case uint64:
		b = appendHead(b, majorUnsigned, v)
	case *big.Int:
		b, err = appendInteger(b, v)
	case string:
		b, err = appendString(b, v)
	case []byte:
		b = append(appendHead(b, majorBytes, uint64(len(v))), v...)
	case []string:
		b, err = appendList(b, v, depth)
	case []any:
		b, err = appendList(b, v, depth)
	case map[string]any:
		b, err = appendRecord(b, v, depth)
	default:
		err = fmt.Errorf("a %T is not a contract value", v)
	}
	if err != nil {
		return nil, err
	}
	if len(b) > MaxEncoded {
		return nil, errSize
	}
	return b, nil
}

func appendHead(b []byte, major byte, n uint64) []byte {
	switch {
	case n < 24:
		return append(b, major|byte(n))
	case n <= math.MaxUint8:
		return append(b, major|24, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, major|25), uint16(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, major|26), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, major|27), n)
}

func appendInt64(b []byte, n int64) []byte {
	if n < 0 {
		return appendHead(b, majorNegative, uint64(^n))
	}
	return appendHead(b, majorUnsigned, uint64(n))
}

func appendInteger(b []byte, n *big.Int) ([]byte, error) {
	if n == nil {
		return nil, errors.New("a nil *big.Int is not a contract value")
	}
	if n.BitLen() > MaxIntegerBits {
		return nil, errInteger
	}
	major := byte(majorUnsigned)
	tag := uint64(tagPositive)
	if n.Sign() < 0 {
		major = majorNegative
		tag = tagNegative
		n = new(big.Int).Not(n)
	}
	if n.IsUint64() {
		return appendHead(b, major, n.Uint64()), nil
	}
	digits := n.Bytes()
	return append(appendHead(appendHead(b, majorTag, tag), majorBytes, uint64(len(digits))), digits...), nil
}

func appendString(b []byte, s string) ([]byte, error) {
	if !utf8.ValidString(s) {
		return nil, errUTF8
	}
	return append(appendHead(b, majorString, uint64(len(s))), s...), nil
}

func appendList[T any](b []byte, list []T, depth int) (_ []byte, err error) {
	if depth == MaxDepth {
		return nil, errDepth
	}
	b = appendHead(b, majorList, uint64(len(list)))
	for _, v := range list {
		if b, err = appendValue(b, v, depth+1); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func appendRecord(b []byte, record map[string]any, depth int) (_ []byte, err error) {
	if depth == MaxDepth {
		return nil, errDepth
	}
	b = appendHead(b, majorRecord, uint64(len(record)))
	keys := slices.AppendSeq(make([]string, 0, len(record)), maps.Keys(record))
	slices.SortFunc(keys, CompareKeys)
	for _, key := range keys {
		if b, err = appendString(b, key); err != nil {
			return nil, err
		}
		if b, err = appendValue(b, record[key], depth+1); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// CompareKeys orders the keys of a record as its encoding does: shorter keys first, then by their bytes.
func CompareKeys(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }

// DecodeValue is the inverse of [EncodeValue] and accepts nothing that EncodeValue would not produce. It returns nil,
// a bool, *big.Int, string, []byte, []any or map[string]any. The result shares no memory with data.
func DecodeValue(data []byte) (any, error) {
	if len(data) > MaxEncoded {
		return nil, errSize
	}
	d := decoder{data}
	v, err := d.value(0)
	if err != nil {
		return nil, err
	}
	if len(d.rest) > 0 {
		return nil, errors.New("data follows the value")
	}
	return v, nil
}

type decoder struct{ rest []byte }

// head reads an item's major type and argument. A length is checked against the remaining input.
func (d *decoder) head() (major byte, n uint64, err error) {
	if len(d.rest) == 0 {
		return 0, 0, errTruncated
	}
	major = d.rest[0] & 0xe0
	info := d.rest[0] & 0x1f
	if info > 27 {
		return 0, 0, errCanonical
	}
	size := 0
	n = uint64(info)
	if info >= 24 {
		size = 1 << (info - 24)
		n = 0
	}
	if len(d.rest) <= size {
		return 0, 0, errTruncated
	}
	for _, c := range d.rest[1 : 1+size] {
		n = n<<8 | uint64(c)
	}
	if size > 0 && (n < 24 || n>>(4*size) == 0) {
		return 0, 0, errCanonical
	}
	d.rest = d.rest[1+size:]
	if major >= majorBytes && major <= majorRecord && n > uint64(len(d.rest)) {
		return 0, 0, errTruncated
	}
	return major, n, nil
}

func (d *decoder) take(n uint64) []byte {
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) value(depth int) (any, error) {
	major, n, err := d.head()
	if err != nil {
		return nil, err
	}
	switch major {
	case majorUnsigned:
		return new(big.Int).SetUint64(n), nil
	case majorNegative:
		i := new(big.Int).SetUint64(n)
		return i.Not(i), nil
	case majorBytes:
		return bytes.Clone(d.take(n)), nil
	case majorString:
		return d.string(n)
	case majorList:
		return d.list(n, depth)
	case majorRecord:
		return d.record(n, depth)
	case majorTag:
		return d.bignum(n)
	}
	switch n {
	case cborFalse & 0x1f, cborTrue & 0x1f:
		return n == cborTrue&0x1f, nil
	case cborNull & 0x1f:
		return nil, nil
	}
	return nil, errors.New("floats and other simple values are not contract values")
}

func (d *decoder) string(n uint64) (string, error) {
	b := d.take(n)
	if !utf8.Valid(b) {
		return "", errUTF8
	}
	return string(b), nil
}

func (d *decoder) bignum(tag uint64) (any, error) {
	if tag != tagPositive && tag != tagNegative {
		return nil, fmt.Errorf("CBOR tag %d is not a contract value", tag)
	}
	major, n, err := d.head()
	if err != nil {
		return nil, err
	}
	if major != majorBytes || n <= 8 || d.rest[0] == 0 {
		return nil, errCanonical
	}
	i := new(big.Int).SetBytes(d.take(n))
	if tag == tagNegative {
		i.Not(i)
	}
	if i.BitLen() > MaxIntegerBits {
		return nil, errInteger
	}
	return i, nil
}

func (d *decoder) list(n uint64, depth int) (any, error) {
	if depth == MaxDepth {
		return nil, errDepth
	}
	list := make([]any, 0, min(n, 64))
	for range n {
		v, err := d.value(depth + 1)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}

func (d *decoder) record(n uint64, depth int) (any, error) {
	if depth == MaxDepth {
		return nil, errDepth
	}
	record := make(map[string]any, min(n, 64))
	previous := ""
	for i := range n {
		major, size, err := d.head()
		if err != nil {
			return nil, err
		}
		if major != majorString {
			return nil, errors.New("a record's key is not a string")
		}
		key, err := d.string(size)
		if err != nil {
			return nil, err
		}
		if i > 0 && CompareKeys(previous, key) >= 0 {
			return nil, errCanonical
		}
		if record[key], err = d.value(depth + 1); err != nil {
			return nil, err
		}
		previous = key
	}
	return record, nil
}
