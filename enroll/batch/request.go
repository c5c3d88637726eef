package batch

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A Request is what a certificate may take from a certificate request (CSR, RFC 2986) whose signature is valid.
type Request struct {
	Serial     string // the subject's serialNumber, or ""
	CommonName string // the subject's last commonName, or ""
	DNSNames   []string
	SPKI       []byte

	key crypto.PublicKey
}

// pkcs10 is a CertificationRequest (RFC 2986 section 4). Some secure elements leave out the attributes.
type pkcs10 struct {
	Info struct {
		Raw           asn1.RawContent
		Version       int
		Subject, SPKI asn1.RawValue
		Attributes    asn1.RawValue `asn1:"optional,tag:0"`
	}
	Algorithm pkix.AlgorithmIdentifier
	Signature asn1.BitString
}

// ParseRequest reads a certificate request in DER or PEM, and verifies its signature. It accepts any subject, and the
// padding of a fixed-size buffer after the DER. Every error is a *reason.Error.
func ParseRequest(data []byte) (*Request, error) {
	if block, _ := pem.Decode(bytes.TrimPrefix(data, []byte("\ufeff"))); block != nil {
		data = block.Bytes
	}
	var outer pkcs10
	rest, err := asn1.Unmarshal(data, &outer)
	if err != nil || bytes.Count(rest, []byte{0})+bytes.Count(rest, []byte{0xff}) != len(rest) {
		return nil, reason.New(reason.RequestMalformed, "the %d bytes are not one PKCS #10 request", len(data))
	}
	// crypto/x509 refuses subjects that OpenSSL accepts, so it reads a copy that has none.
	subject := &profile.Certificate{Subject: outer.Info.Subject.FullBytes}
	outer.Info.Raw = nil
	outer.Info.Subject = asn1.RawValue{FullBytes: []byte{0x30, 0}}
	outer.Info.Attributes = asn1.RawValue{
		Class:      asn1.ClassContextSpecific,
		IsCompound: true,
		Bytes:      outer.Info.Attributes.Bytes,
	}
	plain, _ := asn1.Marshal(outer) // After an error, the next step fails.
	csr, err := ca.ParseCertificateRequest(plain)
	if err != nil {
		return nil, reason.New(reason.RequestMalformed, "%v", err)
	}
	if _, err := profile.ParseCertifiedKey(csr.RawSubjectPublicKeyInfo); err != nil {
		return nil, err
	}
	if !ca.SignedBy(data, csr.RawSubjectPublicKeyInfo) {
		return nil, reason.New(reason.BadProofOfPossession, "the signature (%s) of the request for %q is invalid",
			outer.Algorithm.Algorithm, profile.FormatName(subject.Subject))
	}
	r := &Request{SPKI: csr.RawSubjectPublicKeyInfo, key: csr.PublicKey}
	for _, name := range csr.DNSNames {
		r.DNSNames = append(r.DNSNames, strings.ToLower(name))
	}
	for _, name := range subject.AttributeValues("CN") {
		r.CommonName = name
	}
	if serials := subject.AttributeValues("serialNumber"); len(serials) > 1 {
		return nil, reason.New(reason.DeviceSerialTwice, "%q and %q", serials[0], serials[1])
	} else if len(serials) == 1 {
		r.Serial = serials[0]
	}
	return r, nil
}

// IssuerConfig describes the certificates that a vendor's CA issues.
type IssuerConfig struct {
	Profile *profile.Profile
	// DNSSuffix is the domain in which requests may ask for names. A device that asks for none gets <serial>.<suffix>
	// if the profile requires a name. Without a suffix, certificates have no DNS names.
	DNSSuffix string
	// OCSPURL is the responder that each certificate names. It is required, because a device keeps its certificate for
	// life, and stock software cannot learn of a revocation without it.
	OCSPURL string
}

// An Issuer signs certificates for requests with a vendor's CA. It is safe for concurrent use.
type Issuer struct {
	cfg    IssuerConfig
	parent *x509.Certificate
	key    crypto.Signer
	usages []asn1.ObjectIdentifier
}

// OpenIssuer returns the Issuer for a CA's certificate file and its key, which is a file or a KMS URI.
func OpenIssuer(certificateFile, keyName string, cfg IssuerConfig) (*Issuer, error) {
	if err := ca.CheckOCSPURL(cfg.OCSPURL); err != nil {
		return nil, err
	}
	der, err := input.ImportCertificate(certificateFile)
	if err != nil {
		return nil, err
	}
	parent, err := ca.ParseIssuer(der)
	if err != nil {
		return nil, err
	}
	key, err := keystore.Open(keyName)
	if err != nil {
		return nil, err
	}

	spki, _ := ca.SPKI(key.Public()) // A key that has no encoding matches no certificate.
	switch {
	case !parent.IsCA || !bytes.Equal(spki, parent.RawSubjectPublicKeyInfo):
		return nil, fmt.Errorf("%s is not the certificate of a CA with this key", parent.Subject)
	case cfg.Profile.Instance:
		return nil, errors.New("network functions get no certificates from a production line")
	case cfg.Profile.SANRequired && cfg.DNSSuffix == "":
		return nil, fmt.Errorf("the profile %s needs a DNS suffix", cfg.Profile.Name)
	}
	is := &Issuer{cfg: cfg, parent: parent, key: key, usages: make([]asn1.ObjectIdentifier, len(cfg.Profile.EKUs))}
	for i, oid := range cfg.Profile.EKUs {
		if _, err := asn1.Unmarshal(append([]byte{asn1.TagOID, byte(len(oid))}, oid...), &is.usages[i]); err != nil {
			return nil, err
		}
	}
	return is, nil
}

// CA returns the certificate of the CA.
func (is *Issuer) CA() *x509.Certificate { return is.parent }

// Issue returns a DER certificate for a device. Only the key and the DNS names come from the request. A refusal is a
// *reason.Error.
//
// A line's clock is often wrong, and a device keeps its certificate for as long as it is in service. The validity
// therefore begins with that of the CA, and has no end (IEEE 802.1AR) unless the profile needs one.
func (is *Issuer) Issue(r *Request, serial string, now time.Time) ([]byte, error) {
	p := is.cfg.Profile
	keyID := ledger.Sum(r.SPKI)
	switch {
	case serial == "":
		return nil, reason.New(reason.DeviceSerialMissing, "the request has neither a serialNumber nor a commonName")
	case !profile.ValidSerial(serial):
		return nil, reason.New(reason.DeviceSerialForm, "%q", serial)
	case r.key == nil:
		return nil, reason.New(reason.KeyNotAccepted, "the key %x is of an unsupported type", keyID)
	case now.Before(is.parent.NotBefore) || now.After(is.parent.NotAfter):
		return nil, reason.New(reason.CANotActive, "%s is valid from %s to %s, and the clock says %s",
			is.parent.Subject,
			is.parent.NotBefore.Format(time.RFC3339), is.parent.NotAfter.Format(time.RFC3339),
			now.UTC().Format(time.RFC3339))
	}
	t := &x509.Certificate{Subject: pkix.Name{Organization: is.parent.Subject.Organization, SerialNumber: serial},
		NotBefore: is.parent.NotBefore, NotAfter: time.Unix(profile.Latest, 0), SubjectKeyId: keyID[:20],
		KeyUsage: x509.KeyUsageDigitalSignature, UnknownExtKeyUsage: is.usages, BasicConstraintsValid: true,
		OCSPServer: []string{is.cfg.OCSPURL}}
	if !strings.ContainsAny(serial, ".:") { // Clients would take such a commonName for a host.
		t.Subject.CommonName = serial
	}
	if !p.NoEnd {
		t.NotAfter = now.AddDate(p.MaxYears, 0, 0)
	}
	if is.cfg.DNSSuffix != "" {
		t.DNSNames = r.DNSNames
	}
	if len(t.DNSNames) == 0 && p.SANRequired {
		t.DNSNames = []string{strings.ToLower(serial) + "." + is.cfg.DNSSuffix}
	}
	if err := CheckDNSNames(t.DNSNames, is.cfg.DNSSuffix); err != nil {
		return nil, err
	}
	der, err := ca.CreateCertificate(rand.Reader, t, is.parent, r.key, is.key)
	if err != nil {
		return nil, fmt.Errorf("signing the certificate: %w", err)
	}
	cert, err := profile.ParseIssued(der)
	if err != nil {
		return nil, err
	}
	return der, p.Check(cert, uint64(ledger.MillisOf(now)), profile.Grant{LegacyRSA2048: true, SM2: true})
}

// CheckDNSNames refuses a name that is invalid, or that is not below suffix. An empty suffix allows every domain.
func CheckDNSNames(names []string, suffix string) error {
	for _, name := range names {
		if !profile.ValidDNSName(name) {
			return reason.New(reason.DNSName, "%q", name)
		}
		if suffix != "" && !strings.HasSuffix(name, "."+suffix) {
			return reason.New(reason.NameNotOwned, "%q is not below %s", name, suffix)
		}
	}
	return nil
}

// requestLabel returns the PEM label of the requests in the head of a file. It reports false for another kind of file.
func requestLabel(head []byte) (label string, ok bool) {
	for _, label := range []string{"CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST"} {
		if bytes.Contains(head, []byte("-----BEGIN "+label)) {
			return label, true
		}
	}
	_, err := asn1.Unmarshal(head, new(pkcs10))
	return "", err == nil
}

// addRequest adds a certificate for a request, unless the batch has one for the same serial and key.
func (im *Importer) addRequest(name string, data []byte) error {
	if im.issuer == nil {
		return im.sink(failure(name, reason.New(reason.NoIssuingKey, "pass --ca and --ca-key")))
	}
	r, err := ParseRequest(data)
	if err != nil {
		return im.sink(failure(name, err))
	}
	serial := cmp.Or(r.Serial, r.CommonName)
	if !im.isNew(deviceName(serial, r.SPKI)) {
		im.Repeated++
		return nil
	}
	der, err := im.issuer.Issue(r, serial, im.now)
	if _, refused := reason.CodeOf(err); refused {
		sum := ledger.Sum(deviceName(serial, r.SPKI))
		delete(im.seen, [16]byte(sum[:])) // A corrected request may follow.
		return im.sink(failure(name, err))
	} else if err != nil {
		return err
	}
	if err := im.w.AddAttested(Item{Serial: serial, DER: der}, im.profile, im.issuer.parent.Raw); err != nil {
		return err
	}
	return im.sink(Result{Serial: serial})
}

// deviceName identifies a serial together with a key.
func deviceName(serial string, spki []byte) []byte { return append([]byte(serial+"\x00"), spki...) }
