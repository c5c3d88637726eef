package layout

import (
	"bytes"
	"errors"

	"github.com/quorate-pki/quorate/ledger"
)

// OpPlan is the operation number under which governance keys sign a [Plan]. The ledger does not know this operation, so
// a signed plan has no effect as a transaction.
const OpPlan ledger.Op = 127

// A Plan says where a channel continues after a quorum has lost its data. A quorum of governance keys signs it, in a
// transaction that names the channel and an expiry.
type Plan struct {
	Start ledger.Position `cbor:"1,keyasint"` // the last block that is kept
	Size  uint64          `cbor:"2,keyasint"` // the number of log entries up to the end of that block
	Root  ledger.Hash     `cbor:"3,keyasint"` // their tree hash
	Time  ledger.Millis   `cbor:"4,keyasint"` // the block's time
	Log   uint64          `cbor:"5,keyasint"` // the log to open; all earlier logs are sealed
}

// ParsePlan returns the plan in an operation body, or nil if the body is anything else.
func ParsePlan(body []byte) *Plan {
	var w struct {
		_    struct{} `cbor:",toarray"`
		Op   ledger.Op
		Plan Plan
	}
	if ledger.Decode(body, &w) != nil || w.Op != OpPlan {
		return nil
	}
	return &w.Plan
}

// MaxContinued is the maximum size of the Continued file, in bytes.
const MaxContinued = MaxOpened

// AppliedPlan is the content of the Continued file.
type AppliedPlan struct {
	Plan   Plan     `cbor:"1,keyasint"`
	Blocks [][]byte `cbor:"2,keyasint,omitempty"` // the blocks up to the plan's start that were certified but not final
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
