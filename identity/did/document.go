package did

import (
	"encoding/json"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// Media types of DID Resolution.
const (
	MediaDocument      = "application/did"
	MediaResolution    = "application/did-resolution"
	MediaDereferencing = "application/did-url-dereferencing"
	MediaURIList       = "text/uri-list" // asks for a redirect to the endpoint of a service
)

// A Result is a DID resolution result.
type Result struct {
	Document   *Document          `json:"didDocument"` // nil after an error, and if the DID is deactivated
	Resolution ResolutionMetadata `json:"didResolutionMetadata"`
	Metadata   Metadata           `json:"didDocumentMetadata"`
}

// A Document is a DID document (DID 1.1). Only the document of an active subject has keys and services.
type Document struct {
	Context            []string             `json:"@context"`
	ID                 string               `json:"id"`
	Controller         string               `json:"controller,omitempty"`
	VerificationMethod []VerificationMethod `json:"verificationMethod,omitempty"`
	Authentication     []string             `json:"authentication,omitempty"`
	AssertionMethod    []string             `json:"assertionMethod,omitempty"`
	Service            []Service            `json:"service,omitempty"`
	Commitment         string               `json:"commitment,omitempty"` // of a person, in hexadecimal
}

// A VerificationMethod is a public key.
type VerificationMethod struct {
	ID           string          `json:"id"`
	Type         string          `json:"type"` // always "JsonWebKey"
	Controller   string          `json:"controller"`
	PublicKeyJWK json.RawMessage `json:"publicKeyJwk"` // RFC 7517
}

// A Service is a URL at which an organisation offers something.
type Service struct {
	ID       string `json:"id"`
	Type     string `json:"type"`
	Endpoint string `json:"serviceEndpoint"`
}

// ResolutionMetadata describes the outcome of a resolution.
type ResolutionMetadata struct {
	ContentType string   `json:"contentType,omitempty"`
	Error       *Problem `json:"error,omitempty"`
}

// A Problem is an error in the form of RFC 9457.
type Problem struct {
	Type   string      `json:"type"` // such as https://www.w3.org/ns/did#NOT_FOUND
	Title  string      `json:"title"`
	Status int         `json:"status"`
	Detail string      `json:"detail,omitempty"`
	Code   reason.Code `json:"code"`
	Reason string      `json:"reason"`
}

// A Status says whether a DID's subject is active, or why it is not.
type Status string

// The values of Status. Revoked and Retired subjects are deactivated.
const (
	Active    Status = "active"
	Suspended Status = "suspended"
	Expired   Status = "expired" // no certificate with the status good is within its validity period
	Revoked   Status = "revoked"
	Retired   Status = "retired" // a retired device, an ended organisation or an erased person
)

// Metadata describes one version of a document. Times are in UTC and whole seconds.
type Metadata struct {
	Created       time.Time `json:"created,omitzero"`
	Updated       time.Time `json:"updated,omitzero"`
	VersionID     string    `json:"versionId,omitempty"`
	NextUpdate    time.Time `json:"nextUpdate,omitzero"`
	NextVersionID string    `json:"nextVersionId,omitempty"`
	Deactivated   bool      `json:"deactivated,omitempty"`
	Status        Status    `json:"status,omitempty"`
	AsOf          time.Time `json:"asOf,omitzero"` // the time of the node's newest checkpoint
	Proof         []Proof   `json:"proof,omitempty"`
}

// A Proof proves one log entry that a document is derived from. docs/reference/formats/README.md defines receipts and
// status proofs.
type Proof struct {
	Type        string `json:"type"` // always "QuorateLogEntry"
	Role        string `json:"role"` // what the derivation uses the entry for
	Receipt     string `json:"receipt"`
	Certificate []byte `json:"certificate,omitempty"` // DER; the receipt of a publication leaves it out
	StatusProof string `json:"statusProof,omitempty"`
}

func newDocument(d DID) *Document {
	return &Document{Context: []string{"https://www.w3.org/ns/did/v1.1"}, ID: d.String()}
}

// addKey adds a verification method that may make assertions, and returns its id.
func (d *Document) addKey(fragment string, jwk []byte) string {
	id := d.ID + "#" + fragment
	d.VerificationMethod = append(d.VerificationMethod, VerificationMethod{id, "JsonWebKey", d.ID, jwk})
	d.AssertionMethod = append(d.AssertionMethod, id)
	return id
}
