package wire

import (
	"time"
)

// History is a device's lifecycle: its certificates across all its keys, its holders and its activations. Each [Proved]
// entry carries its receipt. Each lifecycle event names the previous one, so a node cannot omit an event between two
// others. The node does not prove that the last event is the newest.
type History struct {
	Device string    `json:"device"` // device hash, hex
	AsOf   time.Time `json:"as_of"`  // time of the state that was read
	Size   uint64    `json:"size"`   // tree size of that state

	// Organisations has the registrations of the owner and of every holder. Each is one entry, or a proposal followed
	// by its deciding vote.
	Organisations []Proved `json:"organisations"`
	Lifecycle     []Proved `json:"lifecycle"`      // rekey, transfer, claim, retire, return; oldest first
	MoreLifecycle bool     `json:"more_lifecycle"` // older events are omitted

	Certificates     []PublicationHistory `json:"certificates"` // across all its keys, oldest first
	MoreCertificates bool                 `json:"more_certificates"`
	Activations      []ActivationHistory  `json:"activations"` // the activations in Lifecycle, oldest first
	MoreActivations  bool                 `json:"more_activations"`

	// OperatorCertificates are the newest operator certificates, oldest first. All that are live are among them.
	OperatorCertificates []PublicationHistory `json:"operator_certificates,omitempty"`
}

// PublicationHistory is a device's certificate with its status history.
type PublicationHistory struct {
	Publication Proved `json:"publication"`
	Course
}

// ActivationHistory is the status history of an activation. The activation's own entry is in History.Lifecycle.
type ActivationHistory struct {
	LogIndex uint64 `json:"log_index"`
	Course
}

// CertificateHistory is what the log records about one certificate, whether or not it is published. The [History] of
// its device has the rest. Each [Proved] entry carries its receipt. The node does not prove that the lists are
// complete.
type CertificateHistory struct {
	Certificate string    `json:"certificate"` // SHA-256 of the DER, hex
	Key         string    `json:"key"`         // key id, hex; empty when the certificate does not parse
	AsOf        time.Time `json:"as_of"`       // time of the state that was read
	Size        uint64    `json:"size"`        // tree size of that state

	Publication *Proved  `json:"publication,omitempty"` // nil if the certificate is not published
	Grants      []Proved `json:"grants"`                // registrations of the owner, the endorser and the namespaces
	Course
	Blocklisted bool `json:"blocklisted"` // the key is blocklisted

	Refusals     []Refused `json:"refusals"` // rejected attempts to publish it, oldest first
	MoreRefusals bool      `json:"more_refusals"`

	Expect Expectation `json:"expect"`
}

// Course is the status history of a publication or an activation.
type Course struct {
	Changes     []Proved `json:"changes"`                // oldest first
	MoreChanges bool     `json:"more_changes"`           // older changes are omitted; request them with ?before=
	Status      string   `json:"status"`                 // good, suspended, revoked; "no status" when not published
	StatusProof string   `json:"status_proof,omitempty"` // in the format of /status
}

// Proved is a log entry with its receipt.
type Proved struct {
	Event
	Receipt string `json:"receipt"` // a C2SP tlog-proof
}
