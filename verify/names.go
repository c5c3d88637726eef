package verify

import (
	"crypto/sha256"
	"crypto/x509"
	"net"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Names are the host names and addresses of a published certificate. DNS names are in lower case, and may be wildcards.
type Names struct {
	// Owner is the organisation that published the certificate.
	Owner ledger.OrgID
	// Endorsed has the DNS names that were in Owner's namespaces when it did so.
	Endorsed []string
	// Private has the other DNS names, such as "nas" or "db.internal", and then the IP addresses. Any operator can
	// publish a certificate for them, so they identify a host only together with Owner.
	Private []string
	// ChallengeOnly is set if the holder has only passed ACME challenges for the names, and has shown no credential.
	ChallengeOnly bool
}

// NamesOf sorts the names of a certificate by the effects of its publication. It verifies nothing.
func NamesOf(cert *profile.Certificate, e *ledger.Effects) Names {
	n := Names{Private: slices.Concat(e.PrivateNames, cert.Addresses()), ChallengeOnly: e.ChallengeOnly}
	if e.Owner != nil {
		n.Owner = *e.Owner
	}
	for _, name := range cert.DNSNames {
		if !slices.Contains(e.PrivateNames, name) {
			n.Endorsed = append(n.Endorsed, name)
		}
	}
	return n
}

// Names returns the names of the published certificate, whose DER the caller supplies. The error has the code
// reason.WrongCertificate or reason.BadCertificateFile.
func (p *Published) Names(der []byte) (Names, error) {
	if p.DER != sha256.Sum256(der) {
		return Names{}, reason.New(reason.WrongCertificate, "")
	}
	cert, err := profile.Read(der)
	if err != nil {
		return Names{}, reason.New(reason.BadCertificateFile, "%v", err)
	}
	return NamesOf(cert, &p.Effects), nil
}

// Match checks that the certificate is for a host name or an IP address (RFC 9525 section 6). If operator is zero, only
// the endorsed names count. Otherwise that organisation must have published the certificate, and the private names
// count too. The error has the code reason.PeerName.
func (n Names) Match(host string, operator ledger.OrgID) error {
	switch named := operator != (ledger.OrgID{}); {
	case named && operator != n.Owner:
		return reason.New(reason.PeerName, "the certificate belongs to the organisation %s, not to %s",
			n.Owner, operator)
	case matches(n.Endorsed, host):
		return nil
	case !matches(n.Private, host):
		return reason.New(reason.PeerName, "%q", host)
	case !named:
		return reason.New(reason.PeerName, "%q is private, so it matches only if you name the operator", host)
	}
	return nil
}

// matches reports whether one of some DNS names and addresses is valid for a host.
func matches(names []string, host string) bool {
	var cert x509.Certificate
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			cert.IPAddresses = append(cert.IPAddresses, ip)
		} else {
			cert.DNSNames = append(cert.DNSNames, name)
		}
	}
	return cert.VerifyHostname(host) == nil
}
