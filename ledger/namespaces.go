package ledger

import "strings"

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
