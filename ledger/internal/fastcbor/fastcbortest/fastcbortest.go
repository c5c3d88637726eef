// Package fastcbortest generates the inputs on which tests compare hand-written CBOR code with the general codec.
package fastcbortest

import (
	"encoding/binary"
	"math/rand/v2"
	"reflect"
)

// Fill fills a value recursively with random data, and leaves some pointers and slices nil. Every field is
// eventually set, which exposes a new field that the hand-written encoder lacks.
func Fill(v reflect.Value, r *rand.Rand) {
	empty := r.IntN(3) == 0
	switch v.Kind() {
	case reflect.Pointer:
		if !empty {
			v.Set(reflect.New(v.Type().Elem()))
			Fill(v.Elem(), r)
		}
	case reflect.Slice:
		if !empty {
			v.Set(reflect.MakeSlice(v.Type(), r.IntN(300), 300))
		}
		fallthrough
	case reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			for b := v.Bytes(); len(b) > 0 && r.IntN(20) > 0; b = b[min(8, len(b)):] {
				copy(b, binary.LittleEndian.AppendUint64(nil, r.Uint64()>>r.IntN(64)))
			}
			return
		}
		for i := range v.Len() {
			if r.IntN(20) > 0 || v.Len() < 20 {
				Fill(v.Index(i), r)
			}
		}
	case reflect.String:
		v.SetString("text"[:r.IntN(5)])
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				Fill(v.Field(i), r)
			}
		}
	case reflect.Bool:
		v.SetBool(!empty)
	default:
		if !empty {
			v.SetUint(r.Uint64() >> r.IntN(64) & (1<<v.Type().Bits() - 1))
		}
	}
}

// Corrupt changes random bytes of an encoding, mostly near its start, or changes its length.
func Corrupt(raw []byte, r *rand.Rand) []byte {
	for range 1 + r.IntN(2) {
		if len(raw) == 0 {
			break
		}
		at := r.IntN(len(raw))
		if r.IntN(2) == 0 {
			at %= 20
		}
		switch r.IntN(4) {
		case 0:
			raw[at] = byte(r.Uint32())
		case 1:
			raw[at] ^= 1 << r.IntN(8)
		case 2:
			raw = append(raw[:at], append([]byte{byte(r.Uint32())}, raw[at:]...)...)
		case 3:
			raw = raw[:len(raw)-r.IntN(2)]
		}
	}
	return raw
}
