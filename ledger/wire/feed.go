package wire

import (
	"encoding/json"
)

// Proven links the entries that a follower has received to a cosigned checkpoint.
type Proven struct {
	Next       uint64 `json:"next"`       // number of entries so far, which is the next index to request
	Checkpoint string `json:"checkpoint"` // the newest checkpoint, cosigned by a quorum
	// consistency proof (RFC 6962 section 2.1.2) from size Next to the checkpoint; base64
	Path []string `json:"path"`
}

// Events is a page of the change feed.
type Events struct {
	From   uint64            `json:"from"`
	Events []json.RawMessage `json:"events"` // each an Event
	Proven
}
