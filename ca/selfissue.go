package ca

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"io"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
)

// SelfIssueConfig describes a device's self-issued certificate.
type SelfIssueConfig struct {
	Profile *profile.Profile
	Key     crypto.Signer
	// Serial is the device serial, which becomes the subject's serialNumber. It must be empty for the profile nf.
	Serial string
	// Organisation is the subject's O. The profile nf requires it to be the home domain name. It is optional otherwise.
	Organisation string
	Country      string   // Country is the subject's C, as two capital letters. Only the profile nf requires it.
	DNSNames     []string // DNSNames must not be empty if the profile requires a subject alternative name.
	// HardwareType is the hwType of a hardwareModuleName (RFC 4108) as a dotted OID. It is optional, and only for the
	// profile iot.
	HardwareType string
	Instance     string    // Instance is the instance id for the profile nf, as a lower-case version 4 UUID.
	NFTypes      []string  // NFTypes lists the network function types (RFC 9310) for the profile nf, in any order.
	NotBefore    time.Time // required
	// NotAfter defaults to 99991231235959Z (IEEE 802.1AR) if the profile allows that. Otherwise it defaults to slightly
	// less than the profile's maximum, to allow for clock skew.
	NotAfter time.Time
	Rand     io.Reader // required
	// SkipVerify skips the verification of the new signature. Set it only for a key in this process's memory.
	SkipVerify bool
}

var oidSerialNumber = asn1.ObjectIdentifier{2, 5, 4, 5}

// SelfIssue returns a new self-signed certificate in DER. It fails if the certificate does not satisfy the profile at
// the time cfg.NotBefore.
func SelfIssue(cfg SelfIssueConfig) ([]byte, error) {
	if cfg.NotAfter.IsZero() {
		cfg.NotAfter = latest(cfg.Profile, cfg.NotBefore.UTC())
	}
	serial := make([]byte, 16)
	if _, err := io.ReadFull(cfg.Rand, serial); err != nil {
		return nil, fmt.Errorf("self-issuing: %w", err)
	}
	serial[0] = serial[0]&0x7f | 0x40 // positive, and always 16 octets
	id, err := KeyID(cfg.Key.Public())
	if err != nil {
		return nil, fmt.Errorf("self-issuing: %w", err)
	}
	var subject pkix.Name
	if cfg.Serial != "" || cfg.Profile.DeviceSerial {
		subject.ExtraNames = []pkix.AttributeTypeAndValue{{Type: oidSerialNumber, Value: cfg.Serial}}
	}
	if cfg.Country != "" {
		subject.Country = []string{cfg.Country}
	}
	if cfg.Organisation != "" {
		subject.Organization = []string{cfg.Organisation}
	}
	template := &x509.Certificate{
		SerialNumber:   new(big.Int).SetBytes(serial),
		Subject:        subject,
		NotBefore:      cfg.NotBefore.UTC(),
		NotAfter:       cfg.NotAfter.UTC(),
		KeyUsage:       x509.KeyUsageDigitalSignature,
		DNSNames:       cfg.DNSNames,
		SubjectKeyId:   id[:20],
		AuthorityKeyId: id[:20],
	}
	if template.ExtraExtensions, err = cfg.extensions(); err != nil {
		return nil, fmt.Errorf("self-issuing: %w", err)
	}
	for _, usage := range cfg.Profile.EKUs {
		template.UnknownExtKeyUsage = append(template.UnknownExtKeyUsage, arcs(usage))
	}
	create := CreateCertificate
	if cfg.SkipVerify {
		create = createUnverified
	}
	der, err := create(cfg.Rand, template, template, cfg.Key.Public(), cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("self-issuing: %w", err)
	}
	cert, err := profile.Parse(der)
	if err != nil {
		return nil, fmt.Errorf("self-issuing: %w", err)
	}
	// Validate at notBefore, so that no clock is needed. The ledger checks the grants.
	at := max(cfg.NotBefore.UnixMilli(), 0)
	if err := cfg.Profile.Check(cert, uint64(at), profile.Grant{LegacyRSA2048: true, SM2: true}); err != nil {
		return nil, fmt.Errorf("self-issuing: %w", err)
	}
	return der, nil
}

// latest returns the latest notAfter that the ledger accepts even if the issuer's clock is ahead by the most that the
// profile allows. It subtracts one more day, because the ledger's span of years may contain one leap day fewer.
func latest(p *profile.Profile, notBefore time.Time) time.Time {
	if p.NoEnd {
		return time.Unix(profile.Latest, 0).UTC()
	}
	return notBefore.AddDate(p.MaxYears, 0, -1).Add(-time.Duration(p.Ahead) * time.Second)
}

// arcs converts a profile.OID to an asn1.ObjectIdentifier.
func arcs(o profile.OID) (out asn1.ObjectIdentifier) {
	for arc := range strings.SplitSeq(o.String(), ".") {
		n, _ := strconv.Atoi(arc) // String returns only numbers and dots
		out = append(out, n)
	}
	return out
}

// DefaultName returns a device's default DNS name, which is its lower-case serial followed by suffix. It fails if the
// result is not a valid DNS name.
func DefaultName(serial, suffix string) (string, error) {
	name := strings.ToLower(serial) + "." + suffix
	if !profile.ValidDNSName(name) {
		return "", fmt.Errorf("serial %q and suffix %q do not form a valid DNS name; specify a name", serial, suffix)
	}
	return name, nil
}

// KeyID returns a key's id, which is the SHA-256 hash of its SPKI.
func KeyID(pub crypto.PublicKey) ([32]byte, error) {
	spki, err := SPKI(pub)
	if err != nil {
		return [32]byte{}, err
	}
	k, err := profile.ParseCertifiedKey(spki)
	if err != nil {
		return [32]byte{}, err
	}
	return k.ID(), nil
}

// CheckWithX509 checks that crypto/x509 can parse a certificate and verify its self-signature. It is an advisory check
// for submission and for tests. Consensus must not use it, because the result can change between Go releases. It skips
// the signatures of SM2 keys.
func CheckWithX509(der []byte) error {
	c, err := ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("crypto/x509: %w", err)
	}
	if isSM2(c.RawSubjectPublicKeyInfo) {
		return nil
	}
	if err := c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature); err != nil {
		return fmt.Errorf("crypto/x509: %w", err)
	}
	return nil
}
