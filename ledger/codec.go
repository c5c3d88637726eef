package ledger

import (
	"bytes"
	"errors"
	"fmt"
	"sync"

	"github.com/fxamacker/cbor/v2"
)

// ErrNotCanonical means that the input is not the canonical encoding of a value of the expected type.
var ErrNotCanonical = errors.New("not canonically encoded")

// maxArray is the length of the longest array that a decoder accepts.
const maxArray = MaxOperations + 1

type codec struct {
	enc cbor.EncMode
	dec cbor.DecMode
}

var newCodec = sync.OnceValue(func() codec {
	opts := cbor.CoreDetEncOptions()
	opts.NilContainers = cbor.NilContainerAsEmpty // never encode null, so that Decode rejects it
	enc, err := opts.EncMode()
	if err != nil {
		panic(fmt.Errorf("the CBOR encoding options are constants: %w", err))
	}
	dec, err := cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		UTF8:              cbor.UTF8RejectInvalid,
		MaxArrayElements:  maxArray,
		MaxMapPairs:       64,
		MaxNestedLevels:   12,
	}.DecMode()
	if err != nil {
		panic(fmt.Errorf("the CBOR decoding options are constants: %w", err))
	}
	return codec{enc, dec}
})

// Encode returns the canonical CBOR encoding of v. It panics if v cannot be encoded, which does not happen for the
// types of this package.
func Encode(v any) []byte {
	b, err := newCodec().enc.Marshal(v)
	if err != nil {
		panic(fmt.Errorf("encoding %T: %w", v, err))
	}
	return b
}

// Decode decodes data into v and checks that v encodes to exactly the same bytes. It therefore rejects missing or
// misordered map keys, integers that are not in their shortest form, and fixed-size byte strings of the wrong length.
//
// The caller must limit the size of data. Byte strings in v may share memory with data.
func Decode(data []byte, v any) error {
	if r, ok := v.(byHand); ok {
		if !r.DecodeCanonical(data) {
			return fmt.Errorf("decoding %T: %w", v, ErrNotCanonical)
		}
		return nil
	}
	if err := newCodec().dec.Unmarshal(data, v); err != nil {
		return fmt.Errorf("decoding %T: %w", v, err)
	}
	again, err := newCodec().enc.Marshal(v)
	if err != nil {
		return fmt.Errorf("decoding %T: %w", v, err)
	}
	if !bytes.Equal(again, data) {
		return fmt.Errorf("decoding %T: %w", v, ErrNotCanonical)
	}
	return nil
}
