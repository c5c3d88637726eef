package wire

import (
	"encoding/json"
	"time"
)

// Command is a call in JSON, for clients without a CBOR library. A client posts it to the command's prepare route,
// signs ToBeSigned of the answer with its service key, and posts the answer with Signature to the command's route.
type Command struct {
	Arguments json.RawMessage `json:"arguments,omitempty"`
	Business  string          `json:"business,omitempty"`
	CallFile  string          `json:"call_file,omitempty"` // a call with detached signatures, in place of the two above
	Key       string          `json:"key"`                 // the service key's id, in hexadecimal
	// ES256 (the default), ES384, EdDSA, or a name such as ML-DSA-44
	Algorithm string `json:"algorithm,omitempty"`
	Work      uint64 `json:"work,omitempty"` // the work limit; by default the highest

	Nonce      []byte    `json:"nonce,omitempty"`
	Expires    time.Time `json:"expires,omitzero"`
	ToBeSigned []byte    `json:"to_be_signed,omitempty"`
	Signature  []byte    `json:"signature,omitempty"` // ECDSA signatures are r||s (RFC 9053, section 2.1)
}

// CommandResult is the answer to a command that was executed.
type CommandResult struct {
	Transaction string `json:"transaction"` // id
	LogIndex    uint64 `json:"log_index"`   // the index of the call's entry
	*CallOutcome
}
