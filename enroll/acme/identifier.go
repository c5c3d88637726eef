package acme

import (
	"crypto/x509"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

const (
	identifierDNS = "dns"
	identifierIP  = "ip"           // RFC 8738
	identifierNF  = "NfInstanceId" // 3GPP TS 33.310 Annex J

	maxIdentifiers = 100
)

type identifier struct {
	Type  string `json:"type"`
	Value string `json:"value"`
}

// normalizeIdentifiers checks the identifiers of a new order. It returns them in lower case and without duplicates.
func normalizeIdentifiers(ids []identifier) ([]identifier, error) {
	if len(ids) == 0 || len(ids) > maxIdentifiers {
		return nil, malformed("an order must have 1 to %d identifiers", maxIdentifiers)
	}
	var out []identifier
	for _, id := range ids {
		var err error
		switch {
		case id.Type == identifierDNS:
			id.Value, err = normalizeDNSName(id.Value)
		case id.Type == identifierIP:
			if addr, _ := netip.ParseAddr(id.Value); !profile.PrivateAddress(addr) || addr.String() != id.Value {
				err = reason.New(reason.NameNotAllowed, "%q is not a private IP address in its canonical form",
					id.Value)
			}
		case strings.EqualFold(id.Type, identifierNF):
			if slices.ContainsFunc(out, func(other identifier) bool { return other.Type == identifierNF }) {
				return nil, malformed("an order can have only one %s", identifierNF)
			}
			id.Type = identifierNF
			id.Value, err = normalizeUUID(id.Value)
		default:
			err = newProblem(http.StatusBadRequest, "unsupportedIdentifier", reason.RequestUnsupported,
				"an identifier must have the type %s, %s or %s, not %q",
				identifierDNS, identifierIP, identifierNF, id.Type)
		}
		if err != nil {
			return nil, err
		}
		if !slices.Contains(out, id) {
			out = append(out, id)
		}
	}
	return out, nil
}

// normalizeDNSName returns a host name or a wildcard name in lower case.
func normalizeDNSName(name string) (string, error) {
	labels := strings.Split(strings.TrimPrefix(name, "*."), ".")
	numeric := strings.Trim(labels[len(labels)-1], "0123456789") == "" // as in an IP address
	if len(name) > 253 || numeric ||
		slices.ContainsFunc(labels, func(label string) bool { return !validLabel(label) }) {
		return "", reason.New(reason.NameNotAllowed, "%q is not a DNS name in ASCII form", name)
	}
	return strings.ToLower(name), nil
}

func validLabel(label string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-"
	return label != "" && len(label) <= 63 && strings.Trim(label, allowed) == "" && strings.Trim(label, "-") == label
}

// normalizeUUID returns a UUID in the form of RFC 9562 section 4, in lower case.
func normalizeUUID(id string) (string, error) {
	lower := strings.ToLower(id)
	var lengths []int
	for group := range strings.SplitSeq(lower, "-") {
		lengths = append(lengths, len(group))
	}
	if !slices.Equal(lengths, []int{8, 4, 4, 4, 12}) || strings.Trim(lower, "0123456789abcdef-") != "" {
		return "", reason.New(reason.NameNotAllowed, "the NF instance id %q is not a UUID", id)
	}
	return lower, nil
}

// checkCSRNames checks that a CSR asks for exactly the names of an order (RFC 8555 section 7.4). The CSR may leave out
// the NF instance id, because few tools can express it. A common name counts only if it looks like a DNS name.
func checkCSRNames(csr *x509.CertificateRequest, names enroll.Names) error {
	if len(csr.EmailAddresses) > 0 {
		return refuse(reason.ACMENamesDiffer, "the CSR has an email address")
	}
	addresses := map[netip.Addr]bool{}
	for _, ip := range csr.IPAddresses {
		addr, _ := netip.AddrFromSlice(ip)
		addresses[addr] = true
	}
	if len(addresses) != len(names.IP) ||
		slices.ContainsFunc(names.IP, func(addr netip.Addr) bool { return !addresses[addr] }) {
		return refuse(reason.ACMENamesDiffer, "the CSR has the IP addresses %v, but the order has %v",
			csr.IPAddresses, names.IP)
	}
	for _, uri := range csr.URIs {
		if names.NFInstanceID == "" || !strings.EqualFold(uri.String(), "urn:uuid:"+names.NFInstanceID) {
			return refuse(reason.ACMENamesDiffer, "the CSR has the URI %q, which the order does not have", uri)
		}
	}
	var got []string
	for _, name := range csr.DNSNames {
		got = append(got, strings.ToLower(name))
	}
	if name, err := normalizeDNSName(csr.Subject.CommonName); err == nil && strings.Contains(name, ".") {
		got = append(got, name)
	}
	slices.Sort(got)
	got = slices.Compact(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(names.DNS))) {
		return refuse(reason.ACMENamesDiffer, "the CSR has the DNS names %q, but the order has %q", got, names.DNS)
	}
	return nil
}
