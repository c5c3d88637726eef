package cmp

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// The ASN.1 types in this file are those of CRMF (RFC 4211), whose tags are implicit.

type certReqMsg struct {
	Request asn1.RawValue // a certRequest, kept as it was signed
	Proof   asn1.RawValue `asn1:"optional"`
}

type certRequest struct {
	ID       int
	Template certTemplate
	Controls []typeAndValue `asn1:"optional"`
}

type certTemplate struct {
	Version    asn1.RawValue    `asn1:"optional,tag:0"`
	Serial     *big.Int         `asn1:"optional,tag:1"`
	SigningAlg asn1.RawValue    `asn1:"optional,tag:2"`
	Issuer     asn1.RawValue    `asn1:"optional,tag:3"`
	Validity   asn1.RawValue    `asn1:"optional,tag:4"`
	Subject    asn1.RawValue    `asn1:"optional,tag:5"`
	PublicKey  asn1.RawValue    `asn1:"optional,tag:6"`
	IssuerUID  asn1.RawValue    `asn1:"optional,tag:7"`
	SubjectUID asn1.RawValue    `asn1:"optional,tag:8"`
	Extensions []pkix.Extension `asn1:"optional,tag:9"`
}

type optionalValidity struct {
	NotBefore time.Time `asn1:"optional,explicit,tag:0"`
	NotAfter  time.Time `asn1:"optional,explicit,tag:1"`
}

const tagSignatureProof = 1 // in ProofOfPossession

type popoSigningKey struct {
	Input     asn1.RawValue `asn1:"optional,tag:0"`
	Algorithm pkix.AlgorithmIdentifier
	Signature asn1.BitString
}

type popoSigningKeyInput struct {
	Sender    asn1.RawValue `asn1:"tag:0"`
	PublicKey asn1.RawValue
}

type certID struct {
	Issuer asn1.RawValue
	Serial *big.Int
}

// p10CertReqID is the certReqId in the response to a p10cr, which has none itself (RFC 9810 section 5.3.4).
const p10CertReqID = -1

// A keyRequest is the content of an ir, cr, kur or p10cr.
type keyRequest struct {
	id      int
	key     crypto.PublicKey
	oldCert *certID // the certificate that a kur updates, if it names one

	// The client may leave out any of the following.
	issuer, subject []byte // DER
	validity        optionalValidity
	extensions      []pkix.Extension
}

// parseKeyRequest decodes a certificate request and verifies its proof of possession. The id is set even on error.
func parseKeyRequest(m *message) (keyRequest, error) {
	if m.Body.Tag == bodyP10CR {
		return parseCSR(m.Body.Bytes)
	}
	msg, err := unmarshalOne[certReqMsg](m.Body.Bytes, "CertReqMessages")
	if err != nil {
		return keyRequest{}, err
	}
	var req certRequest
	if err := unmarshal(msg.Request.FullBytes, &req, "CertRequest"); err != nil {
		return keyRequest{}, err
	}
	t := req.Template
	out := keyRequest{id: req.ID, issuer: t.Issuer.Bytes, subject: t.Subject.Bytes, extensions: t.Extensions}
	if der := asSequence(t.Validity); der != nil {
		if err := unmarshal(der, &out.validity, "OptionalValidity"); err != nil {
			return out, err
		}
	}
	if value, ok := findType(req.Controls, oidOldCertID); ok {
		out.oldCert = new(certID)
		if err := unmarshal(value.FullBytes, out.oldCert, "oldCertID"); err != nil {
			return out, err
		}
	}
	spki := asSequence(t.PublicKey)
	if spki == nil {
		return out, refuse(badCertTemplate, reason.RequestUnsupported,
			"the request has no public key; the CA generates none")
	}
	key, err := parseKey(spki)
	if err != nil {
		return out, err
	}
	out.key = key.Public()
	return out, msg.verifyProof(key, m.header.Sender)
}

// verifyProof checks the proof of possession of a key (RFC 4211 section 4.1). Only a signature is accepted.
func (msg *certReqMsg) verifyProof(key *profile.PublicKey, sender asn1.RawValue) error {
	if msg.Proof.Class != asn1.ClassContextSpecific || msg.Proof.Tag != tagSignatureProof {
		return reason.New(reason.BadProofOfPossession, "the proof of possession must be a signature by the new key")
	}
	var proof popoSigningKey
	if err := unmarshal(asSequence(msg.Proof), &proof, "POPOSigningKey"); err != nil {
		return err
	}
	signed := msg.Request.FullBytes
	if der := asSequence(proof.Input); der != nil {
		// A base station that does not know its name signs this instead (TS 33.310 clause 9.5.4.2).
		var input popoSigningKeyInput
		if unmarshal(der, &input, "POPOSigningKeyInput") != nil ||
			!bytes.Equal(input.Sender.Bytes, sender.FullBytes) || !bytes.Equal(input.PublicKey.FullBytes, key.SPKI) {
			return reason.New(reason.BadProofOfPossession, "poposkInput must have the message's sender and the new key")
		}
		signed = der
	}
	alg, err := findAlgorithm(proof.Algorithm)
	if err != nil {
		return err
	}
	if !alg.verify(key, signed, proof.Signature) {
		return reason.New(reason.BadProofOfPossession, "the request's signature by the new key is invalid")
	}
	return nil
}

// parseCSR decodes a PKCS #10 request and verifies its signature.
func parseCSR(der []byte) (keyRequest, error) {
	out := keyRequest{id: p10CertReqID}
	csr, err := ca.ParseCertificateRequest(der)
	if err != nil {
		return out, reason.New(reason.RequestMalformed, "the PKCS #10 request is not valid DER")
	}
	out.subject = csr.RawSubject
	out.extensions = csr.Extensions
	out.key = csr.PublicKey
	if _, err := parseKey(csr.RawSubjectPublicKeyInfo); err != nil {
		return out, err
	}
	if !ca.SignedBy(der, csr.RawSubjectPublicKeyInfo) {
		return out, reason.New(reason.BadProofOfPossession, "the signature of the PKCS #10 request is invalid")
	}
	return out, nil
}

// parseName decodes a DER Name. It returns the empty name if der is empty or malformed.
func parseName(der []byte) (name pkix.Name) {
	var sequence pkix.RDNSequence
	if unmarshal(der, &sequence, "Name") == nil {
		name.FillFromRDNSequence(&sequence)
	}
	return name
}

// differences lists what the client asked for and the certificate does not have. A field that the CA adds to a request
// is not a difference, except within the subject or an extension.
func (r *keyRequest) differences(cert *x509.Certificate) (fields []string) {
	note := func(field string, differs bool) {
		if differs {
			fields = append(fields, field)
		}
	}
	otherName := func(der []byte, got pkix.Name) bool {
		asked := parseName(der)
		return len(asked.Names) > 0 && asked.String() != got.String()
	}
	otherTime := func(asked, got time.Time) bool { return !asked.IsZero() && !asked.Equal(got) }
	note("issuer", otherName(r.issuer, cert.Issuer))
	note("validity", otherTime(r.validity.NotBefore, cert.NotBefore) || otherTime(r.validity.NotAfter, cert.NotAfter))
	note("subject", otherName(r.subject, cert.Subject))
	for _, asked := range r.extensions {
		granted := slices.ContainsFunc(cert.Extensions, func(got pkix.Extension) bool {
			return got.Id.Equal(asked.Id) && (got.Critical || !asked.Critical) && sameValue(asked, got)
		})
		if asked.Id.Equal(oidSubjectAltName) {
			note("subjectAltName", !granted)
		} else {
			note("extension "+asked.Id.String(), !granted)
		}
	}
	return fields
}

// sameValue compares two extensions of one type. The order of alternative names does not count.
func sameValue(a, b pkix.Extension) bool {
	var x, y []asn1.RawValue
	if !a.Id.Equal(oidSubjectAltName) || unmarshal(a.Value, &x, "") != nil || unmarshal(b.Value, &y, "") != nil {
		return bytes.Equal(a.Value, b.Value)
	}
	order := func(p, q asn1.RawValue) int { return bytes.Compare(p.FullBytes, q.FullBytes) }
	slices.SortFunc(x, order)
	slices.SortFunc(y, order)
	return slices.CompareFunc(x, y, order) == 0
}

// newCertReqMsg returns a request for a key, with proof of possession. The subject is a DER Name.
func newCertReqMsg(subject []byte, key crypto.Signer) (*certReqMsg, error) {
	alg, err := algorithmFor(key.Public())
	if err != nil {
		return nil, err
	}
	spki, err := ca.SPKI(key.Public())
	if err != nil {
		return nil, err
	}
	spki[0] = 0xa6 // the implicit tag of publicKey replaces that of SEQUENCE
	template := certTemplate{Subject: tagged(5, subject), PublicKey: asn1.RawValue{FullBytes: spki}}
	var msg certReqMsg
	if msg.Request.FullBytes, err = asn1.Marshal(certRequest{Template: template}); err != nil {
		return nil, err
	}
	proof := popoSigningKey{Algorithm: alg.identifier()}
	if proof.Signature, err = alg.sign(key, msg.Request.FullBytes); err != nil {
		return nil, err
	}
	msg.Proof.FullBytes, err = asn1.MarshalWithParams(proof, "tag:1")
	return &msg, err
}
