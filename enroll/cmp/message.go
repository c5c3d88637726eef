package cmp

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

const contentType = "application/pkixcmp"

// maxMessageSize limits a request and, in the client, a response.
const maxMessageSize = 64 << 10

// Protocol versions (RFC 9810 section 7).
const (
	cmp2000 = 2
	cmp2021 = 3
)

// Tags of the PKIBody choice (RFC 9810 section 5.1.2).
const (
	bodyIR       = 0
	bodyIP       = 1
	bodyCR       = 2
	bodyCP       = 3
	bodyP10CR    = 4
	bodyKUR      = 7
	bodyKUP      = 8
	bodyRR       = 11
	bodyRP       = 12
	bodyPKIConf  = 19
	bodyNested   = 20
	bodyGenM     = 21
	bodyGenP     = 22
	bodyError    = 23
	bodyCertConf = 24
	bodyPollReq  = 25
	bodyPollRep  = 26
)

const tagDirectoryName = 4 // in GeneralName

var (
	oidImplicitConfirm = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 4, 13}
	oidOldCertID       = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 5, 1, 5}
	oidSubjectAltName  = asn1.ObjectIdentifier{2, 5, 29, 17}
	oidCRLReason       = asn1.ObjectIdentifier{2, 5, 29, 21}
)

// The types in this file follow the ASN.1 module of RFC 9810 appendix F. They omit trailing fields that this package
// does not use, which encoding/asn1 skips.

type pkiMessage struct {
	Header     asn1.RawValue
	Body       asn1.RawValue
	Protection asn1.BitString  `asn1:"optional,explicit,tag:0"`
	ExtraCerts []asn1.RawValue `asn1:"optional,explicit,tag:1"`
}

type header struct {
	Version       int
	Sender        asn1.RawValue
	Recipient     asn1.RawValue
	MessageTime   time.Time                `asn1:"optional,explicit,tag:0,generalized"`
	ProtectionAlg pkix.AlgorithmIdentifier `asn1:"optional,explicit,tag:1"`
	SenderKID     []byte                   `asn1:"optional,explicit,tag:2"`
	RecipKID      []byte                   `asn1:"optional,explicit,tag:3"`
	TransactionID []byte                   `asn1:"optional,explicit,tag:4"`
	SenderNonce   []byte                   `asn1:"optional,explicit,tag:5"`
	RecipNonce    []byte                   `asn1:"optional,explicit,tag:6"`
	FreeText      asn1.RawValue            `asn1:"optional,tag:7"`
	GeneralInfo   []typeAndValue           `asn1:"optional,explicit,tag:8"`
}

// typeAndValue is an InfoTypeAndValue, or a control of a certificate request.
type typeAndValue struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue `asn1:"optional"`
}

type certRepMessage struct {
	CAPubs    []asn1.RawValue `asn1:"optional,explicit,tag:1"`
	Responses []certResponse
}

type certResponse struct {
	CertReqID int
	Status    statusInfo
	KeyPair   certifiedKeyPair `asn1:"optional"`
}

type certifiedKeyPair struct {
	Certificate asn1.RawValue // explicit tag 0
}

type certStatus struct {
	CertHash  []byte
	CertReqID int
	Status    statusInfo               `asn1:"optional"`
	HashAlg   pkix.AlgorithmIdentifier `asn1:"optional,explicit,tag:0"`
}

type pollRequest struct{ CertReqID int }

type pollResponse struct {
	CertReqID  int
	CheckAfter int // seconds
}

type revDetails struct {
	Template   certTemplate
	Extensions []pkix.Extension `asn1:"optional"`
}

type revRepContent struct{ Statuses []statusInfo }

type errorContent struct{ Status statusInfo }

// A message is a PKIMessage with its header decoded.
type message struct {
	pkiMessage
	header header
	der    []byte
	// mac is set once a MAC has been verified. It then protects the response.
	mac *macKey
	// signerIssuer is the issuer's name in the certificate that has signed a transaction's first message.
	signerIssuer []byte
}

func parseMessage(der []byte) (*message, error) {
	m := &message{der: der}
	if err := unmarshal(der, &m.pkiMessage, "PKIMessage"); err != nil {
		return nil, err
	}
	if err := unmarshal(m.Header.FullBytes, &m.header, "PKIHeader"); err != nil {
		return nil, err
	}
	if m.Body.Class != asn1.ClassContextSpecific || !m.Body.IsCompound {
		return nil, reason.New(reason.RequestMalformed, "the PKIBody has no context-specific tag")
	}
	return m, nil
}

// unmarshal decodes exactly one DER value. The error names the value's ASN.1 type.
func unmarshal(der []byte, v any, typeName string) error {
	if rest, err := asn1.Unmarshal(der, v); err != nil || len(rest) > 0 {
		return reason.New(reason.RequestMalformed, "the %s is not valid DER", typeName)
	}
	return nil
}

// unmarshalOne decodes a sequence that must have one element, as RFC 9483 requires of most bodies.
func unmarshalOne[T any](der []byte, typeName string) (*T, error) {
	var list []T
	if err := unmarshal(der, &list, typeName); err != nil {
		return nil, err
	}
	if len(list) != 1 {
		return nil, reason.New(reason.RequestUnsupported, "the %s has %d elements; send exactly one",
			typeName, len(list))
	}
	return &list[0], nil
}

// tagged returns a constructed, context-specific value.
func tagged(tag int, content []byte) asn1.RawValue {
	return asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, IsCompound: true, Bytes: content}
}

// asSequence returns the DER of a SEQUENCE that was encoded with an implicit tag.
func asSequence(v asn1.RawValue) []byte {
	if len(v.FullBytes) == 0 {
		return nil
	}
	return append([]byte{0x30}, v.FullBytes[1:]...)
}

// nullDN is the GeneralName of an unknown recipient.
func nullDN() asn1.RawValue { return tagged(tagDirectoryName, []byte{0x30, 0}) }

func rawCertificates(certs []*x509.Certificate) []asn1.RawValue {
	var raw []asn1.RawValue
	for i, cert := range certs {
		if !slices.ContainsFunc(certs[:i], cert.Equal) {
			raw = append(raw, asn1.RawValue{FullBytes: cert.Raw})
		}
	}
	return raw
}

func findType(list []typeAndValue, oid asn1.ObjectIdentifier) (asn1.RawValue, bool) {
	for _, item := range list {
		if item.Type.Equal(oid) {
			return item.Value, true
		}
	}
	return asn1.RawValue{}, false
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}
