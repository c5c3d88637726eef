package verify

import (
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"time"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// MaxOCSPAnswer is the maximum size of an OCSP response for one certificate, including its two proofs, in bytes.
const MaxOCSPAnswer = 256 << 10

// OCSPStatus is the certificate status in an OCSP response (RFC 6960 section 2.2).
type OCSPStatus uint8

// The values of OCSPStatus. The zero value is not a valid status.
const (
	OCSPGood OCSPStatus = iota + 1
	OCSPRevoked
	OCSPUnknown
)

// An OCSPAnswer is a parsed but unverified OCSP response for one certificate. [OCSPAnswer.Signer] verifies the
// responder's signature, and the functions [Receipt] and [Status] verify the proofs.
type OCSPAnswer struct {
	// Reported is the status that the responder reported.
	Reported   OCSPStatus
	Since      time.Time // revocation time, if Reported is OCSPRevoked
	ThisUpdate time.Time
	Nonce      []byte // nil when there is none

	// Receipt and Status come from the proofs extension (docs/guides/gateway/ocsp.md). They are nil if the response
	// lacks it.
	Receipt []byte
	Status  []byte

	responder []byte // ResponderID byKey: the SHA-1 of the responder's public key
	signed    []byte // DER of ResponseData
	algorithm profile.SigAlg
	signature []byte
}

// Object identifiers, as DER content octets. docs/guides/gateway/ocsp.md defines oidProofs.
const (
	oidBasicResponse = "\x2b\x06\x01\x05\x05\x07\x30\x01\x01"
	oidNonce         = "\x2b\x06\x01\x05\x05\x07\x30\x01\x02"
	oidProofs        = "\x2b\x06\x01\x04\x01\x81\xfd\x59\x01\x01"

	oidSHA1   = "\x2b\x0e\x03\x02\x1a"
	oidSHA256 = "\x60\x86\x48\x01\x65\x03\x04\x02\x01"
	oidSHA384 = "\x60\x86\x48\x01\x65\x03\x04\x02\x02"
)

func badOCSP(format string, args ...any) *reason.Error {
	return reason.New(reason.BadOCSPAnswer, format, args...)
}

// ParseOCSP parses a DER OCSP response (RFC 6960 section 4.2.1) and checks that it is about exactly the certificate
// der. issuer is the DER certificate of the issuing CA, or nil if der is self-issued.
//
// ParseOCSP verifies neither the response's signature nor its proofs. It ignores certificates in the response, because
// responders are identified by their keys. An OCSP error response gives the code reason.OCSPNotAnswered, and a
// malformed response gives reason.BadOCSPAnswer.
func ParseOCSP(response, der, issuer []byte) (*OCSPAnswer, error) {
	if len(response) > MaxOCSPAnswer {
		return nil, badOCSP("the input has %d bytes, but the limit is %d", len(response), MaxOCSPAnswer)
	}
	about, err := certIDFieldsOf(der, issuer)
	if err != nil {
		return nil, reason.New(reason.BadCertificateFile, "%v", err)
	}
	var outer, wrapped, basic cryptobyte.String
	var status int
	in := cryptobyte.String(response)
	if !in.ReadASN1(&outer, asn1.SEQUENCE) || !in.Empty() || !outer.ReadASN1Enum(&status) {
		return nil, badOCSP("not an OCSPResponse")
	}
	if status != 0 {
		if !outer.Empty() {
			return nil, badOCSP("an error response must not have a body")
		}
		return nil, reason.New(reason.OCSPNotAnswered, "%s", ocspError(status))
	}
	var kind cryptobyte.String
	if !readWhole(&outer, tag(0), &wrapped) || !outer.Empty() || !readWhole(&wrapped, asn1.SEQUENCE, &wrapped) ||
		!wrapped.ReadASN1(&kind, asn1.OBJECT_IDENTIFIER) || string(kind) != oidBasicResponse ||
		!wrapped.ReadASN1(&basic, asn1.OCTET_STRING) || !wrapped.Empty() || !readWhole(&basic, asn1.SEQUENCE, &basic) {
		return nil, badOCSP("not a basic response")
	}
	a := new(OCSPAnswer)
	var data, algorithm cryptobyte.String
	if !basic.ReadASN1Element(&data, asn1.SEQUENCE) || !basic.ReadASN1Element(&algorithm, asn1.SEQUENCE) ||
		!basic.ReadASN1BitStringAsBytes(&a.signature) || !basic.SkipOptionalASN1(tag(0)) || !basic.Empty() {
		return nil, badOCSP("not a BasicOCSPResponse")
	}
	a.signed = data
	a.algorithm = profile.ParseSigAlg(algorithm)
	return a, a.data(data, about)
}

// Unauthorized reports whether response is the OCSP error "unauthorized" (RFC 6960 section 2.3). A node returns it if
// the certificate's CA has not authorised the node as a responder.
func Unauthorized(response []byte) bool { return string(response) == "\x30\x03\x0a\x01\x06" }

// readWhole reads the content of an element with tag t into out, and reports whether that element was all of in.
func readWhole(in *cryptobyte.String, t asn1.Tag, out *cryptobyte.String) bool {
	var content cryptobyte.String
	if !in.ReadASN1(&content, t) || !in.Empty() {
		return false
	}
	*out = content
	return true
}

// tag returns the ASN.1 tag [n] EXPLICIT.
func tag(n uint8) asn1.Tag { return asn1.Tag(n).ContextSpecific().Constructed() }

func ocspError(status int) string {
	switch status {
	case 1:
		return "malformedRequest"
	case 2:
		return "internalError"
	case 3:
		return "tryLater"
	case 5:
		return "sigRequired"
	case 6:
		return "unauthorized"
	}
	return "an unknown response status"
}

// data parses ResponseData. The version field must be absent, because DER omits its default value v1.
func (a *OCSPAnswer) data(whole cryptobyte.String, about *certIDFields) error {
	var in, responder, responses, single cryptobyte.String
	var produced time.Time
	if !whole.ReadASN1(&in, asn1.SEQUENCE) || !in.ReadASN1(&responder, tag(2)) ||
		!responder.ReadASN1Bytes(&a.responder, asn1.OCTET_STRING) || !responder.Empty() ||
		len(a.responder) != sha1.Size {
		return badOCSP("the responder is not identified by its key hash")
	}
	if !in.ReadASN1GeneralizedTime(&produced) || !in.ReadASN1(&responses, asn1.SEQUENCE) ||
		!readWhole(&responses, asn1.SEQUENCE, &single) {
		return badOCSP("the response must contain exactly one SingleResponse")
	}
	if err := a.single(single, about); err != nil {
		return err
	}
	return eachExtension(&in, 1, func(oid string, critical bool, value cryptobyte.String) error {
		switch {
		case oid == oidNonce:
			if !value.ReadASN1Bytes(&a.Nonce, asn1.OCTET_STRING) || !value.Empty() {
				return badOCSP("malformed nonce extension")
			}
		case critical:
			return badOCSP("unknown critical extension")
		}
		return nil
	})
}

// single parses the SingleResponse and checks that it is about the expected certificate.
func (a *OCSPAnswer) single(in cryptobyte.String, about *certIDFields) error {
	var id, status cryptobyte.String
	var kind asn1.Tag
	if !in.ReadASN1(&id, asn1.SEQUENCE) || !about.matches(id) {
		return badOCSP("the response is about another certificate")
	}
	if !in.ReadAnyASN1(&status, &kind) {
		return badOCSP("no status")
	}
	switch {
	case kind == asn1.Tag(0).ContextSpecific() && status.Empty():
		a.Reported = OCSPGood
	case kind == tag(1):
		a.Reported = OCSPRevoked
		if !status.ReadASN1GeneralizedTime(&a.Since) || !status.SkipOptionalASN1(tag(0)) || !status.Empty() {
			return badOCSP("not a RevokedInfo")
		}
	case kind == asn1.Tag(2).ContextSpecific() && status.Empty():
		a.Reported = OCSPUnknown
	default:
		return badOCSP("invalid certificate status")
	}
	// NextUpdate is skipped: only caches use it.
	if !in.ReadASN1GeneralizedTime(&a.ThisUpdate) || !in.SkipOptionalASN1(tag(0)) {
		return badOCSP("malformed thisUpdate or nextUpdate")
	}
	return eachExtension(&in, 1, func(oid string, critical bool, value cryptobyte.String) error {
		var proofs cryptobyte.String
		switch {
		case oid == oidProofs:
			if !readWhole(&value, asn1.SEQUENCE, &proofs) || !proofs.ReadASN1Bytes(&a.Receipt, asn1.OCTET_STRING) ||
				!proofs.ReadASN1Bytes(&a.Status, asn1.OCTET_STRING) || !proofs.Empty() {
				return badOCSP("malformed proofs extension")
			}
		case critical:
			return badOCSP("unknown critical extension")
		}
		return nil
	})
}

// certIDFields holds the fields of a certificate from which its OCSP CertID is computed.
type certIDFields struct {
	issuer  []byte // DER of the issuer's name
	keyBits []byte // the issuer's public key, which is the certificate's own if it is self-issued
	serial  []byte // content of the INTEGER
}

// certIDFieldsOf returns the CertID fields of the certificate der. If issuer is not nil, it checks that this CA issued
// the certificate.
func certIDFieldsOf(der, issuer []byte) (*certIDFields, error) {
	if issuer == nil {
		cert, err := profile.Parse(der)
		if err != nil {
			return nil, err
		}
		return &certIDFields{cert.Issuer, cert.KeyBits, cert.Serial}, nil
	}
	ca, err := profile.ParseAuthority(issuer)
	if err != nil {
		return nil, fmt.Errorf("the CA certificate: %w", err)
	}
	cert, err := profile.ParseOperator(der) // It accepts all that ParseIssued accepts.
	if err != nil {
		return nil, err
	}
	if refusal := cert.NamesIssuer(ca.Subject, ca.KeyID()); refusal != nil {
		return nil, refusal
	}
	if !cert.IssuedBy(ca.Key) {
		return nil, reason.New(reason.IssuerSignature, "")
	}
	return &certIDFields{cert.Issuer, ca.KeyBits, cert.Serial}, nil
}

// matches reports whether the CertID id matches the certificate.
func (a *certIDFields) matches(id cryptobyte.String) bool {
	var algorithm, oid cryptobyte.String
	var name, key []byte
	var serial cryptobyte.String
	if !id.ReadASN1(&algorithm, asn1.SEQUENCE) || !algorithm.ReadASN1(&oid, asn1.OBJECT_IDENTIFIER) ||
		!id.ReadASN1Bytes(&name, asn1.OCTET_STRING) || !id.ReadASN1Bytes(&key, asn1.OCTET_STRING) ||
		!id.ReadASN1(&serial, asn1.INTEGER) || !id.Empty() {
		return false
	}
	var sum func([]byte) []byte
	switch string(oid) {
	case oidSHA1:
		sum = func(b []byte) []byte {
			h := sha1.Sum(b)
			return h[:]
		}
	case oidSHA256:
		sum = func(b []byte) []byte {
			h := sha256.Sum256(b)
			return h[:]
		}
	case oidSHA384:
		sum = func(b []byte) []byte {
			h := sha512.Sum384(b)
			return h[:]
		}
	default:
		return false
	}
	return bytes.Equal(name, sum(a.issuer)) && bytes.Equal(key, sum(a.keyBits)) && bytes.Equal(serial, a.serial)
}

// eachExtension calls read for each extension in the optional Extensions field with tag [n] EXPLICIT. That field must
// be the last one in in. Duplicate extensions are an error.
func eachExtension(
	in *cryptobyte.String, n uint8, read func(oid string, critical bool, value cryptobyte.String) error,
) error {
	var list cryptobyte.String
	var present bool
	if !in.ReadOptionalASN1(&list, &present, tag(n)) || !in.Empty() ||
		present && !readWhole(&list, asn1.SEQUENCE, &list) {
		return badOCSP("malformed extensions")
	}
	seen := map[string]bool{}
	for !list.Empty() {
		var item, oid, value cryptobyte.String
		var critical bool
		if !list.ReadASN1(&item, asn1.SEQUENCE) || !item.ReadASN1(&oid, asn1.OBJECT_IDENTIFIER) ||
			item.PeekASN1Tag(asn1.BOOLEAN) && !item.ReadASN1Boolean(&critical) ||
			!item.ReadASN1(&value, asn1.OCTET_STRING) || !item.Empty() || seen[string(oid)] {
			return badOCSP("malformed or duplicate extension")
		}
		seen[string(oid)] = true
		if err := read(string(oid), critical, value); err != nil {
			return err
		}
	}
	return nil
}

// Signer verifies the response's signature and returns the member whose responder key made it. The caller must have
// verified that set is the current member set, for example with [VerifiedStatus.Members] on the response's own status
// proof. The error has the code reason.NotAResponder.
func (a *OCSPAnswer) Signer(set *ledger.MemberSet) (*ledger.Member, error) {
	for i := range set.Members {
		key, err := profile.ParseSPKI(set.Members[i].Keys[ledger.KeyResponder])
		if err != nil {
			continue
		}
		id := sha1.Sum(key.Raw)
		if bytes.Equal(id[:], a.responder) && a.algorithm != 0 && key.Verify(a.algorithm, a.signed, a.signature) {
			return &set.Members[i], nil
		}
	}
	return nil, reason.New(reason.NotAResponder, "")
}
