// Package contract defines the boundary between the ledger and the contracts that run on it.
//
// The ledger implements the hosts, and package policies/contract implements [Runtime] for Starlark. A contract reads
// the PKI and never writes it. It writes its own key space and may read that of any other contract. A contract is
// identified by its name.
//
// Arguments, results, events, parameters and stored values are values: null, booleans, integers of any size, strings,
// byte strings, lists, and records with string keys. They cross this boundary as canonical CBOR; see [EncodeValue].
package contract

import (
	"errors"
	"fmt"
	"iter"
	"time"
)

// Limits of contracts and calls. Sizes are in bytes.
const (
	MaxName      = 32       // of a contract, command, query, role or event
	MaxSource    = 64_000   // of a contract's source text
	MaxBusiness  = 64       // of a business id
	MaxArguments = 12 << 10 // of a call's encoded arguments
	MaxKey       = 128
	MaxValue     = 16 << 10
	MaxWrites    = 32 // keys that one call writes
	MaxEvents    = 8  // events of one call
	MaxEvent     = 1 << 10
	MaxResult    = 1 << 10 // of a command's encoded result
	MaxMessage   = 256     // of a refusal's message
)

// Work is measured in units of roughly 50 ns. The host charges for its own methods, and the runtime for the rest.
const (
	MaxCallWork  = 200_000
	MaxBlockWork = 2_000_000
	MaxQueryWork = 50_000_000

	ReadWork      = 200 // for each key or PKI record that is read
	WriteWork     = 500 // for each key that is written and each event
	WriteByteWork = 4   // for each byte of those
	SignatureWork = 2_000

	SourceByteWork = 20 // for compiling each byte of a proposed contract or admission rule
)

// Limits of an admission rule. They apply to its top level, and to each evaluation.
const (
	MaxRuleWork   = 60_000
	MaxRuleMemory = 512 << 10 // bytes

	// RuleByteWork further limits an evaluation to this much work for each byte of the certificate. The size of a block
	// therefore bounds the work of its admission rules, whatever certificates a vendor chooses.
	RuleByteWork = 10
)

// Errors of a call or query. Each is a deterministic outcome, and changes nothing.
var (
	ErrUnknownFunction = errors.New("the contract has no such command or query")
	ErrBadArguments    = errors.New("the arguments do not match the declaration")
	ErrOutOfWork       = errors.New("the work limit is exhausted")
	ErrFailed          = errors.New("the contract failed") // a run-time error, or an exceeded limit
)

// A Refusal is a contract's own decision to reject a call or query.
type Refusal struct {
	Code    uint8 // chosen by the contract, 1 to 255
	Message string
}

func (r *Refusal) Error() string { return fmt.Sprintf("refused with code %d: %s", r.Code, r.Message) }

// A Runtime compiles contracts. It is safe for concurrent use.
type Runtime interface {
	// Load compiles a source text, with at most SourceByteWork for each byte and MaxCallWork for its top level. The
	// outcome depends on nothing but the text.
	Load(source []byte) (Contract, error)
}

// A Contract is compiled code without state of its own. It is safe for concurrent use. Its errors are a *Refusal or
// wrap one of the errors above.
type Contract interface {
	Declaration() *Declaration
	// Call runs a command. The outcome and the work charged are a pure function of the arguments and the host's
	// answers.
	Call(h CommandHost, command string, args []byte) (result []byte, err error)
	// Query runs a read-only function. The cursor next is empty on the last page and for queries without pages.
	Query(h QueryHost, query string, args []byte, page Page) (result []byte, next string, err error)
}

// A Query asks a node to run a query.
type Query struct {
	Contract, Name string
	Arguments      []byte // an encoded record
	Page           Page
}

// A Page selects part of a paged query's result.
type Page struct {
	After string // the cursor that the previous page returned; empty for the first page
	Limit int    // the most items to return; at least 1
}

// A Declaration describes a contract. The HTTP routes, their OpenAPI description and the command line derive from it.
type Declaration struct {
	Doc        string     `json:"doc,omitempty"`
	Parameters []Field    `json:"parameters,omitempty"` // given at deployment
	Commands   []Function `json:"commands"`
	Queries    []Function `json:"queries"`
}

// A Function is a command or a query. Its arguments are one record.
type Function struct {
	Name      string  `json:"name"`
	Doc       string  `json:"doc,omitempty"`
	Arguments []Field `json:"arguments,omitempty"`
	Paged     bool    `json:"paged,omitempty"` // only for queries; the result is a list
}

// A Field is a named, typed part of a record.
type Field struct {
	Name     string `json:"name"`
	Type     Type   `json:"type"`
	Optional bool   `json:"optional,omitempty"`
}

// A Type is the declared type of a value.
type Type struct {
	Kind   string  `json:"kind"`             // "int", "bool", "string", "bytes", "list", "record" or "any"
	Elem   *Type   `json:"elem,omitempty"`   // of a list
	Fields []Field `json:"fields,omitempty"` // of a record
}

// Host is the part of the ledger that both commands and queries see.
//
// A host never passes a storage error to a contract. It keeps the error, makes every later Charge fail so that the
// contract stops, and its owner checks for the error before it looks at the contract's outcome.
type Host interface {
	Context() Context
	// Charge uses up work. Once it has returned false, the outcome is ErrOutOfWork whatever the contract returns.
	Charge(units uint64) bool
	// Get returns the value of a contract's key, or nil. It sees the writes of the current call.
	Get(contract, key string) []byte
	// Organisation returns an organisation by its short name, or nil.
	Organisation(name string) *Organisation
	// Device returns the device that has or had the key with this id, or nil. Operator certificates name no device
	// here.
	Device(keyID [32]byte) *Device
	// Certificate returns the device that a published certificate (DER) belongs to, or nil. Device.Good is then also
	// false if that certificate is not good or not within its validity.
	Certificate(der []byte) *Device
	// Roles returns the roles with a name that the organisation by has given a key in this contract, oldest first. They
	// differ in their scopes. There are none while that organisation is not active.
	Roles(keyID [32]byte, name, by string) []Role
	// Owns reports whether a name is in a namespace of an organisation. The kind is "serial", "dns", "plmn" or "e164".
	Owns(organisation, kind, name string) bool
	// CanHalt reports whether an organisation could halt the channel alone at any time from start until end, which is
	// excluded. It can while it is a member and the others are fewer than a quorum. Times are seconds since 1970, and
	// the current member set stands for the future.
	CanHalt(organisation string, start, end int64) bool
}

// CommandHost is the ledger as a command sees it. Its writes and events take effect only if the command succeeds.
type CommandHost interface {
	Host
	// Signers returns the verified signers. The first is the service key that submitted the call.
	Signers() []Signer
	// Put sets a key of the contract's own key space; nil deletes it. The error wraps ErrFailed if a limit is exceeded.
	Put(key string, value []byte) error
	// Emit records an event. The error wraps ErrFailed if a limit is exceeded.
	Emit(name string, value []byte) error
}

// QueryHost is the final state as a query sees it.
type QueryHost interface {
	Host
	// Scan yields the contract's own keys that start with prefix and sort after the key after, in order, with their
	// values.
	Scan(prefix, after string) iter.Seq2[string, []byte]
}

// Context describes the circumstances of a call or query.
type Context struct {
	Contract   string
	Parameters []byte    // the record given at deployment
	Business   string    // the call's business id; empty in a query
	Time       time.Time // the block's time; in a query, the node's
}

// Kinds of signers.
const (
	ServiceKey = "service" // an organisation's service key
	DeviceKey  = "device"  // the identity key of a device whose status is good
	BareKey    = "key"     // any other key, such as a person's pseudonym; anybody can generate one
)

// A Signer is a key that has signed a call and is valid at the block's time.
type Signer struct {
	Kind         string
	KeyID        [32]byte // SHA-256 of its SubjectPublicKeyInfo
	Organisation string   // a service key's owner or a device's holder; empty for a bare key
	Device       *Device  // only for DeviceKey
}

// A Role is an appointment of a key by an organisation, for one contract.
type Role struct {
	Name         string
	Scope        string // empty if the role has none
	Organisation string // the organisation that made the appointment
}

// An Organisation is a registered organisation.
type Organisation struct {
	Name   string
	Kinds  []string // its roles in the consortium, such as "member", "vendor", "operator" or "regulator"
	Active bool
}

// A Device is what the ledger knows about a device.
type Device struct {
	ID     [32]byte // the ledger's device hash, which a rekey does not change
	KeyID  [32]byte
	Vendor string
	Holder string
	User   string // the operator that has activated it, or empty
	Good   bool   // it has a certificate over this key that is not revoked, suspended or expired, and it is not retired
}
