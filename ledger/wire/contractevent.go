package wire

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// Call describes the entry of an accepted contract call. Its values have the form of contract.ValueToJSON.
type Call struct {
	Contract    string          `json:"contract"`
	Version     uint64          `json:"version"`
	Command     string          `json:"command"`
	Business    string          `json:"business,omitempty"`
	Arguments   json.RawMessage `json:"arguments"`
	Submitter   string          `json:"submitter"`         // the organisation that paid
	Signers     []string        `json:"signers,omitempty"` // the key ids of the detached signatures
	Result      json.RawMessage `json:"result"`
	Events      []CallEvent     `json:"events,omitempty"`
	Writes      uint16          `json:"writes"` // the number of write entries that follow
	Work        uint64          `json:"work"`
	Time        time.Time       `json:"time"`
	Transaction uint64          `json:"transaction"`
}

// CallEvent is an event that a command emitted.
type CallEvent struct {
	Name  string          `json:"name"`
	Value json.RawMessage `json:"value"`
}

// Write describes the entry that sets or deletes a contract's key.
type Write struct {
	Contract string          `json:"contract"`
	Key      string          `json:"key"`
	Value    json.RawMessage `json:"value"`              // null if the key is deleted
	Call     uint64          `json:"call"`               // the index of the call's entry
	Previous uint64          `json:"previous,omitempty"` // the index of the write that this one replaces
	Time     time.Time       `json:"time"`
}

// Deployment describes the installation or upgrade of a contract. Without parts, it is a pause or a resumption.
type Deployment struct {
	Name       string          `json:"name"`
	Version    uint64          `json:"version,omitempty"`
	Parts      []string        `json:"parts,omitempty"` // SHA-256 of each part of the source
	Parameters json.RawMessage `json:"parameters,omitempty"`
	Paused     bool            `json:"paused"`
}

// ValueJSON returns an encoded value as JSON. It returns null for bytes that are not a value.
func ValueJSON(encoded []byte) json.RawMessage {
	text, err := contract.EncodedToJSON(encoded)
	if err != nil {
		return json.RawMessage("null")
	}
	return text
}

func describeCall(c *ledger.Call, op *ledger.OpEntry) *Call {
	out := &Call{Contract: c.Contract, Command: c.Command, Business: c.Business, Arguments: ValueJSON(c.Arguments),
		Time: JSONTime(op.Effects.Time), Transaction: op.Tx}
	if c.Signed != nil {
		for _, s := range c.Signed.Signatures {
			out.Signers = append(out.Signers, fmt.Sprintf("%x", ledger.Sum(s.SPKI)))
		}
	}
	if e := op.Effects.Call; e != nil {
		out.Version = e.Version
		out.Submitter = e.Submitter
		out.Result = ValueJSON(e.Result)
		out.Writes = e.Writes
		out.Work = e.Work
		for _, event := range e.Events {
			out.Events = append(out.Events, CallEvent{event.Name, ValueJSON(event.Value)})
		}
	}
	return out
}

func describeWrite(w *ledger.WriteEntry) *Write {
	return &Write{w.Contract, string(w.Key), ValueJSON(w.Value), w.Call, w.Previous, JSONTime(w.Time)}
}

func DescribeDeployment(d *ledger.Deploy) *Deployment {
	out := &Deployment{Name: d.Name, Version: d.Version, Paused: d.Paused}
	for _, part := range d.Parts {
		out.Parts = append(out.Parts, hex.EncodeToString(part[:]))
	}
	if len(d.Parameters) > 0 {
		out.Parameters = contract.LegibleJSON(ValueJSON(d.Parameters)) // Voters read them.
	}
	return out
}

// CallOutcome is the part of a verdict that only contract calls have. The node reports it without a proof.
type CallOutcome struct {
	Work    uint64          `json:"work"`
	Writes  uint16          `json:"writes,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"`
	Encoded []byte          `json:"result_cbor,omitempty"` // the result with its exact types
	Message string          `json:"message,omitempty"`     // explains a refusal
}

func DescribeOutcome(c *ledger.CallOutcome) *CallOutcome {
	if c == nil {
		return nil
	}
	out := &CallOutcome{Work: c.Work, Writes: c.Writes, Encoded: c.Result, Message: c.Message}
	if len(c.Result) > 0 {
		out.Result = ValueJSON(c.Result)
	}
	return out
}
