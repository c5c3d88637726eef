package ledger

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
)

// WithinDNS reports whether a DNS name equals a suffix or is a subdomain of it.
func WithinDNS(name, suffix string) bool {
	return name == suffix || strings.HasSuffix(name, "."+suffix)
}

// WithinArc reports whether a dotted OID equals an arc or lies below it.
func WithinArc(oid, arc string) bool { return oid == arc || strings.HasPrefix(oid, arc+".") }

// Overlap reports whether two namespaces of the same type have a name in common. Serial prefixes never overlap, because
// serials are unique per organisation.
func Overlap(kind uint64, a, b string) bool {
	switch kind {
	case NamespaceDNS:
		return WithinDNS(a, b) || WithinDNS(b, a)
	case NamespaceHardware:
		return WithinArc(a, b) || WithinArc(b, a)
	case NamespacePLMN:
		return a == b
	case NamespaceE164:
		return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
	}
	return false
}

// Coverage says in which of its owner's namespaces a line key or a CA may endorse names.
type Coverage uint64

// The kinds of coverage. All but the first follow the owner's namespaces as the members grant and end them.
const (
	ListedNamespaces Coverage = iota // those that the registration lists
	AllDomains                       // all DNS and PLMN namespaces, which suits the CA of an online service
	AllNamespaces
)

// Includes reports whether the coverage includes a namespace of its owner that has this type and id. listed is the
// list in the registration.
func (c Coverage) Includes(listed []OrgID, kind uint64, id OrgID) bool {
	switch c {
	case AllDomains:
		return kind == NamespaceDNS || kind == NamespacePLMN
	case AllNamespaces:
		return kind != NamespaceE164 // No certificate names a phone number.
	}
	return slices.Contains(listed, id)
}

// Check checks that the coverage is known, and that only ListedNamespaces comes with a list.
func (c Coverage) Check(listed []OrgID) error {
	if c > AllNamespaces || c != ListedNamespaces && len(listed) > 0 {
		return fmt.Errorf("invalid coverage %d with %d listed namespaces", uint64(c), len(listed))
	}
	return nil
}

// String returns "listed", "all domains" or "all".
func (c Coverage) String() string {
	switch c {
	case AllDomains:
		return "all domains"
	case AllNamespaces:
		return "all"
	}
	return "listed"
}

// MaxSerialPrefix is the maximum length of a serial namespace, in bytes.
const MaxSerialPrefix = 32

// ValidNamespace reports whether a value has the form that a type of namespace requires.
func ValidNamespace(kind uint64, value string) bool {
	const decimal = "0123456789"
	switch kind {
	case NamespaceSerial:
		return value != "" && len(value) <= MaxSerialPrefix && profile.ValidSerial(value)
	case NamespaceDNS:
		return profile.ValidDNSName(value)
	case NamespacePLMN:
		return len(value) == 6 && strings.Trim(value, decimal) == ""
	case NamespaceE164:
		digits, plus := strings.CutPrefix(value, "+")
		return plus && digits != "" && digits[0] != '0' && len(digits) <= MaxRangeDigits &&
			strings.Trim(digits, decimal) == ""
	case NamespaceHardware:
		_, ok := profile.ParseOID(value)
		return ok
	}
	return false
}
