// Package wire defines the JSON messages of a node's HTTP API, and the functions that describe log entries in them.
// The server in ledger/api and the client in client share it.
package wire

import (
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Head describes the newest final checkpoint.
type Head struct {
	Channel string    `json:"channel"` // id, hex
	Origin  string    `json:"origin"`
	Height  uint64    `json:"height"`
	Size    uint64    `json:"size"`
	Root    string    `json:"root"` // hex
	Time    time.Time `json:"time"`
}

// Verdict is the result of one operation.
type Verdict struct {
	Code     reason.Code  `json:"code"`
	Reason   string       `json:"reason"`
	LogIndex *uint64      `json:"log_index,omitempty"`
	Call     *CallOutcome `json:"call,omitempty"`
}

// Verdicts is the response to a dry run.
type Verdicts struct {
	Verdicts []Verdict `json:"verdicts"`
}

// Result is the outcome of a final transaction.
type Result struct {
	ID       string    `json:"id"` // hex
	LogIndex uint64    `json:"log_index"`
	Height   uint64    `json:"height"`
	Verdicts []Verdict `json:"verdicts"`
}

func DescribeVerdicts(in []ledger.Verdict) []Verdict {
	out := []Verdict{}
	for _, v := range in {
		j := Verdict{Code: v.Code, Reason: v.Code.String(), Call: DescribeOutcome(v.Call)}
		if v.Code.OK() && v.LogIndex != 0 {
			j.LogIndex = &v.LogIndex
		}
		out = append(out, j)
	}
	return out
}

// Record is one key and value of the ledger's state.
type Record struct {
	Key   string `json:"key"`   // hex
	Value string `json:"value"` // hex of the record's canonical CBOR
}

// Records is a page of records.
type Records struct {
	Records []Record `json:"records"`
	More    bool     `json:"more"` // request the next page with ?after=<last key>
}

// A request with the header HeaderProofs and the value ProofsPostQuantum gets proofs with ML-DSA cosignatures.
const (
	HeaderProofs      = "Quorate-Proofs"
	ProofsPostQuantum = "post-quantum"
)
