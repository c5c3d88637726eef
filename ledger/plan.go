package ledger

// OpPlan is the operation number under which governance keys sign a [Plan]. The ledger does not know this operation, so
// a signed plan has no effect as a transaction.
const OpPlan Op = 127

// A Plan says where a channel continues after a quorum has lost its data. A quorum of governance keys signs it, in a
// transaction that names the channel and an expiry.
type Plan struct {
	Start Position `cbor:"1,keyasint"` // the last block that is kept
	Size  uint64   `cbor:"2,keyasint"` // the number of log entries up to the end of that block
	Root  Hash     `cbor:"3,keyasint"` // their tree hash
	Time  Millis   `cbor:"4,keyasint"` // the block's time
	Log   uint64   `cbor:"5,keyasint"` // the log to open; all earlier logs are sealed
	// ResetTo is [ClockReset.To] if the plan repairs wrong clocks, and otherwise 0.
	ResetTo Millis `cbor:"6,keyasint,omitempty"`
}

// ParsePlan returns the plan in an operation body, or nil if the body is anything else.
func ParsePlan(body []byte) *Plan {
	var w struct {
		_    struct{} `cbor:",toarray"`
		Op   Op
		Plan Plan
	}
	if Decode(body, &w) != nil || w.Op != OpPlan {
		return nil
	}
	return &w.Plan
}
