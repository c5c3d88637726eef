package layout

import (
	"bytes"
	"errors"

	"github.com/quorate-pki/quorate/ledger"
)

// MaxContinued is the maximum size of the Continued file, in bytes.
const MaxContinued = MaxOpened

// AppliedPlan is the content of the Continued file.
type AppliedPlan struct {
	Plan   ledger.Plan `cbor:"1,keyasint"`
	Blocks [][]byte    `cbor:"2,keyasint,omitempty"` // the blocks up to the plan's start that were certified but not final
	// Reset goes into the opening that starts at the plan's start. It is nil unless the plan repairs a wrong clock.
	Reset *ledger.ClockReset `cbor:"4,keyasint,omitempty"`
	// Sum is the SHA-256 of the record's encoding without this field.
	Sum []byte `cbor:"3,keyasint,omitempty"`
}

// Encode returns the file's bytes.
func (a AppliedPlan) Encode() []byte {
	a.Sum = nil
	a.Sum = sumOf(a)
	return ledger.Encode(a)
}

// ParseContinued decodes the Continued file.
func ParseContinued(raw []byte) (*AppliedPlan, error) {
	var a AppliedPlan
	if err := ledger.Decode(raw, &a); err != nil {
		return nil, err
	}
	if !bytes.Equal(a.Encode(), raw) {
		return nil, errors.New("the file is damaged: checksum mismatch")
	}
	return &a, nil
}
