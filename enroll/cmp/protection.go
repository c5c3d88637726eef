package cmp

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

const maxExtraCerts = 10

// An algorithm signs messages and proofs of possession.
type algorithm struct{ profile.SigAlg }

// algorithmFor returns the algorithm with which this package signs by a key.
func algorithmFor(key crypto.PublicKey) (algorithm, error) {
	alg, err := ca.SignatureAlgorithm(key)
	return algorithm{alg}, err
}

// findAlgorithm returns the accepted signature algorithm that a peer names. It ignores the parameters, so it finds no
// PSS.
func findAlgorithm(id pkix.AlgorithmIdentifier) (algorithm, error) {
	der, _ := asn1.Marshal(pkix.AlgorithmIdentifier{Algorithm: id.Algorithm}) // After an error, no algorithm is found.
	if alg := profile.ParseAnySigAlg(der); alg != 0 {
		return algorithm{alg}, nil
	}
	return algorithm{}, refuse(badAlg, reason.RequestUnsupported,
		"algorithm %v is not supported; sign with Ed25519, ML-DSA, SM2 and SM3, or ECDSA or RSA PKCS #1 v1.5 and SHA-2",
		id.Algorithm)
}

func (a algorithm) identifier() (id pkix.AlgorithmIdentifier) {
	_, _ = asn1.Unmarshal(a.Identifier(), &id) // It is a constant.
	return id
}

func (a algorithm) sign(key crypto.Signer, data []byte) (asn1.BitString, error) {
	signature, err := a.Sign(key, data)
	return asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}, err
}

func (a algorithm) verify(key *profile.PublicKey, data []byte, signature asn1.BitString) bool {
	return key.Verify(a.SigAlg, data, signature.RightAlign())
}

// parseKey reads a client's key. The ledger's limits on keys also bound the cost of verifying a stranger's signature.
func parseKey(spki []byte) (*profile.PublicKey, error) {
	key, err := profile.ParseCertifiedKey(spki)
	if err != nil {
		return nil, reason.New(reason.KeyNotAccepted, "%v", err)
	}
	return key, nil
}

// protectedPart returns the bytes that the protection covers (RFC 9810 section 5.1.3).
func (m *pkiMessage) protectedPart() ([]byte, error) {
	return asn1.Marshal([]asn1.RawValue{m.Header, m.Body})
}

// protect encodes and signs a message. The first certificate belongs to key, and all of them go into extraCerts.
func protect(h header, bodyType int, body any, key crypto.Signer, certs []*x509.Certificate) ([]byte, error) {
	alg, err := algorithmFor(key.Public())
	if err != nil {
		return nil, err
	}
	h.Sender = tagged(tagDirectoryName, certs[0].RawSubject)
	h.SenderKID = certs[0].SubjectKeyId
	h.ProtectionAlg = alg.identifier()
	return encodeMessage(h, bodyType, body, certs, func(data []byte) (asn1.BitString, error) {
		return alg.sign(key, data)
	})
}

// encodeMessage encodes a message with the protection that a function computes from its protected part.
func encodeMessage(h header, bodyType int, body any, certs []*x509.Certificate,
	protection func([]byte) (asn1.BitString, error)) (der []byte, err error) {
	m := pkiMessage{ExtraCerts: rawCertificates(certs)}
	if m.Header.FullBytes, err = asn1.Marshal(h); err != nil {
		return nil, err
	}
	content, err := asn1.Marshal(body)
	if err != nil {
		return nil, err
	}
	m.Body = tagged(bodyType, content)
	signed, err := m.protectedPart()
	if err != nil {
		return nil, err
	}
	if m.Protection, err = protection(signed); err != nil {
		return nil, err
	}
	return asn1.Marshal(m)
}

// protectionAlgorithm returns the algorithm that signed the message.
func (m *message) protectionAlgorithm() (algorithm, error) {
	if m.Protection.BitLength == 0 {
		return algorithm{}, reason.New(reason.ClientUnauthenticated, "the message has no protection")
	}
	if m.hasMAC() {
		return algorithm{}, refuse(wrongIntegrity, reason.ClientUnauthenticated,
			"this message must be signed with a certificate's key; a credential is not enough")
	}
	return findAlgorithm(m.header.ProtectionAlg)
}

// verify checks that the message is signed by the key with the given SubjectPublicKeyInfo.
func (m *message) verify(spki []byte) error {
	alg, err := m.protectionAlgorithm()
	if err != nil {
		return err
	}
	key, err := parseKey(spki)
	if err != nil {
		return err
	}
	signed, err := m.protectedPart()
	if err != nil {
		return err
	}
	if !alg.verify(key, signed, m.Protection) {
		return reason.New(reason.ClientUnauthenticated, "the signature of the message is invalid")
	}
	return nil
}

// signer returns the certificate in extraCerts whose key has signed the message. It does not decide whether that
// certificate is trusted. RFC 9483 puts the certificate first, but TS 33.310 fixes no order, so signer goes by the
// header's sender and senderKID.
func (m *message) signer() (*x509.Certificate, error) {
	if _, err := m.protectionAlgorithm(); err != nil {
		return nil, err
	}
	if len(m.ExtraCerts) > maxExtraCerts {
		return nil, reason.New(reason.RequestTooLarge, "extraCerts has more than %d certificates", maxExtraCerts)
	}
	kid := m.header.SenderKID
	for _, raw := range m.ExtraCerts {
		cert, err := ca.ParsePublished(raw.FullBytes)
		if err != nil || !isDirectoryName(m.header.Sender, cert.RawSubject) {
			continue
		}
		if len(kid) == 0 || len(cert.SubjectKeyId) == 0 || bytes.Equal(kid, cert.SubjectKeyId) {
			return cert, m.verify(cert.RawSubjectPublicKeyInfo)
		}
	}
	return nil, reason.New(reason.ClientUnauthenticated,
		"extraCerts has no certificate that matches sender and senderKID; with openssl, add -extracerts")
}

func isDirectoryName(name asn1.RawValue, dn []byte) bool {
	return name.Class == asn1.ClassContextSpecific && name.Tag == tagDirectoryName && bytes.Equal(name.Bytes, dn)
}

// certHash returns the hash by which a certConf names a certificate (RFC 9810 section 5.3.18). Without hashAlg, it
// uses the hash function of the certificate's signature, and SHA-512 for Ed25519 (RFC 9481 section 3.3).
func certHash(cert *x509.Certificate, hashAlg asn1.ObjectIdentifier) ([]byte, error) {
	hash := crypto.SHA256
	switch hashAlg.String() {
	case "":
		switch cert.SignatureAlgorithm {
		case x509.ECDSAWithSHA384, x509.SHA384WithRSA, x509.SHA384WithRSAPSS:
			hash = crypto.SHA384
		case x509.ECDSAWithSHA512, x509.SHA512WithRSA, x509.SHA512WithRSAPSS, x509.PureEd25519:
			hash = crypto.SHA512
		}
	case "2.16.840.1.101.3.4.2.1":
	case "2.16.840.1.101.3.4.2.2":
		hash = crypto.SHA384
	case "2.16.840.1.101.3.4.2.3":
		hash = crypto.SHA512
	default:
		return nil, refuse(badAlg, reason.RequestUnsupported, "hash algorithm %v is not supported", hashAlg)
	}
	h := hash.New()
	h.Write(cert.Raw)
	return h.Sum(nil), nil
}
