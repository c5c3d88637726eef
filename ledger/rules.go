package ledger

import (
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/reason"
)

// This file defines admission rules, which members write to restrict the certificates that may be published. The source
// text of each rule is on the log. Package policies compiles and runs it, and the validator uses that package through
// RuleEngine.

// MaxRules is the maximum number of active rules in a channel. Every node keeps all of them in memory.
const MaxRules = 256

// MaxRule is the maximum size of a rule's text, in bytes. A text of this size fits in one operation body.
const MaxRule = 16_000

// A RuleScope selects the certificates that a rule applies to. Each scope has at most one rule. A certificate must pass
// the rules of all four scopes that it is in (see [Scopes]).
type RuleScope struct {
	Profile      uint64 // 0: every profile
	Organisation OrgID  // zero: every organisation
}

// RuleChange sets, replaces or removes the rule of a scope.
type RuleChange struct {
	Profile      uint64 `cbor:"1,keyasint,omitempty"` // 0: every profile
	Organisation *OrgID `cbor:"2,keyasint,omitempty"` // nil: every organisation
	Text         string `cbor:"3,keyasint,omitempty"` // at most MaxRule bytes; empty to remove the rule
	Replaces     *Hash  `cbor:"4,keyasint,omitempty"` // TextHash of the scope's current rule; nil if it has none
}

// Scope returns the scope of the rule that is changed.
func (a *RuleChange) Scope() RuleScope {
	s := RuleScope{Profile: a.Profile}
	if a.Organisation != nil {
		s.Organisation = *a.Organisation
	}
	return s
}

// Narrows reports whether the change can only restrict what the ledger accepts. That is the case if it adds a rule to a
// scope that had none.
func (a *RuleChange) Narrows() bool { return a.Replaces == nil }

func (a *RuleChange) check() error {
	switch {
	case len(a.Text) > MaxRule:
		return fmt.Errorf("the rule is too large: %d bytes", len(a.Text))
	case a.Text == "" && a.Replaces == nil:
		return errors.New("the change neither sets a rule nor removes one")
	case a.Organisation != nil && a.Organisation.IsZero():
		return errors.New("the organisation id must not be zero")
	}
	return nil
}

// RuleKeySize is the length of a record.RuleKey, in bytes.
const RuleKeySize = 8 + len(OrgID{}) + 8

// Scopes returns the scopes that a certificate is in, in the order in which their rules run. The first rule that
// rejects the certificate determines the result.
func Scopes(profile uint64, organisation OrgID) [4]RuleScope {
	return [4]RuleScope{
		{},
		{Profile: profile},
		{Organisation: organisation},
		{Profile: profile, Organisation: organisation},
	}
}

// TextHash returns the SHA-256 of a rule's text, which identifies the rule.
func TextHash(text string) Hash { return Sum([]byte(text)) }

// A RuleEngine compiles admission rules. Its results must depend only on the text, and it must be safe for concurrent
// use.
type RuleEngine interface {
	// Compile compiles text, whose TextHash is digest. An error is a *reason.Error that explains why the text is
	// invalid.
	Compile(digest Hash, text string) (Rule, error)
	// Check returns the error that Compile would return. It caches nothing, so a proposal cannot displace active rules.
	Check(text string) error
}

// A Rule is a compiled admission rule. It must be a pure function of the candidate, so that all members get the same
// result, and it must be safe for concurrent use.
type Rule interface {
	// Evaluate runs the rule. If the rule fails at run time, the verdict rejects the candidate with the failure's code.
	Evaluate(c *Candidate) RuleVerdict
}

// A RuleVerdict is the result of running a rule. Only the code is stored on the log. Anyone who has the rule and the
// certificate can reproduce the text.
type RuleVerdict struct {
	Code reason.Code // Accepted, RuleRefused, or why the rule failed
	Text string      // the rule's message for RuleRefused; otherwise the error and its line number
}

// BrokenRule is a Rule that rejects every candidate. It replaces an active rule that does not compile, which can happen
// only if a different build accepted the rule.
type BrokenRule struct{ Why RuleVerdict }

// Evaluate implements Rule.
func (b BrokenRule) Evaluate(*Candidate) RuleVerdict { return b.Why }

// A Candidate is the input of a rule: the contents of a certificate that is about to be published, its endorser and the
// block time. docs/guides/member/rules.md describes each field.
type Candidate struct {
	Kind string // kind of operation, such as "publish" or "rekey"
	Time Millis // block time
	Size int    // bytes of the certificate, which limit a rule's work; zero means the largest size

	Profile        string
	Organisation   string // short name of the owner
	OrganisationID string // hex
	Roles          []string
	Endorser       string   // key id of the line key, hex
	Namespaces     []string // the namespaces of its names, each as type:value
	NameEvidence   string
	Possession     string
	Protection     string

	Subject          []Attribute
	Serial           string // certificate serial number, hex
	DeviceSerial     string
	DNSNames         []string
	Instance         string // UUID of a network function; empty when there is none
	HardwareType     string // dotted OID; empty when there is none
	NFTypes          []string
	KeyKind          string
	KeyBits          int
	Signature        string
	NotBefore        int64 // milliseconds since 1970, like all times in rules
	NotAfter         int64
	NeverExpires     bool // notAfter is 99991231235959Z
	KeyUsage         []string
	ExtendedKeyUsage []string
	Extensions       []string // dotted OIDs, in order
}

// Attribute is an attribute of a subject.
type Attribute struct{ Type, Value string }
