package scep

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"

	"github.com/smallstep/pkcs7"
	smallscep "github.com/smallstep/scep"

	"github.com/quorate-pki/quorate/reason"
)

// smallstep's library decrypts and checks requests. It cannot read a CertPoll or write PENDING or failInfoText, and it
// takes the cipher of a response from a global variable that defaults to DES. This file does those things itself.

// The attributes of a message (RFC 8894 section 3.2.1).
var (
	oidMessageType    = asn1.ObjectIdentifier{2, 16, 840, 1, 113733, 1, 9, 2}
	oidStatus         = asn1.ObjectIdentifier{2, 16, 840, 1, 113733, 1, 9, 3}
	oidFailInfo       = asn1.ObjectIdentifier{2, 16, 840, 1, 113733, 1, 9, 4}
	oidSenderNonce    = asn1.ObjectIdentifier{2, 16, 840, 1, 113733, 1, 9, 5}
	oidRecipientNonce = asn1.ObjectIdentifier{2, 16, 840, 1, 113733, 1, 9, 6}
	oidTransactionID  = asn1.ObjectIdentifier{2, 16, 840, 1, 113733, 1, 9, 7}
	oidFailInfoText   = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 24, 1}
)

// The upper limit bounds the cost of verifying a stranger's signature.
const minKeyBits, maxKeyBits = 2048, 8192

// A message is a request whose signature has been verified. Nothing is known yet about its signer.
type message struct {
	der           []byte
	messageType   smallscep.MessageType
	transactionID string
	nonce         []byte
	signer        *x509.Certificate // has an RSA key
	certificates  []*x509.Certificate
	envelope      []byte
}

func parseMessage(der []byte) (*message, error) {
	signed, err := pkcs7.Parse(der)
	if err != nil || len(signed.Signers) != 1 || signed.GetOnlySigner() == nil {
		return nil, reason.New(reason.RequestMalformed,
			"the message is not a CMS SignedData with one signer and its certificate")
	}
	m := &message{der: der, signer: signed.GetOnlySigner(), certificates: signed.Certificates, envelope: signed.Content}
	key, ok := m.signer.PublicKey.(*rsa.PublicKey)
	if !ok || key.N.BitLen() < minKeyBits || key.N.BitLen() > maxKeyBits {
		return nil, reason.New(reason.KeyNotAccepted, "SCEP needs a signer with an RSA key of %d to %d bits",
			minKeyBits, maxKeyBits)
	}
	if err := signed.Verify(); err != nil {
		return nil, reason.New(reason.ClientUnauthenticated, "the signature of the message is invalid: %v", err)
	}
	if err := m.readAttributes(signed); err != nil {
		return nil, reason.New(reason.RequestMalformed,
			"the message needs a messageType, a transactionID and a senderNonce")
	}
	return m, nil
}

// readAttributes reads the signed attributes that every message must have (RFC 8894 section 3.2.1).
func (m *message) readAttributes(signed *pkcs7.PKCS7) error {
	if err := signed.UnmarshalSignedAttribute(oidMessageType, &m.messageType); err != nil {
		return err
	}
	if err := signed.UnmarshalSignedAttribute(oidTransactionID, &m.transactionID); err != nil {
		return err
	}
	return signed.UnmarshalSignedAttribute(oidSenderNonce, &m.nonce)
}

func (m *message) selfIssued() bool { return bytes.Equal(m.signer.RawIssuer, m.signer.RawSubject) }

// decrypt returns the PKCS #10 request in the envelope, whose signature it has verified, and its challenge password. It
// does not say why it fails, so that no caller can reveal that. Bad RSA padding continues with a random key.
func (m *message) decrypt(ra RA) (csr *x509.CertificateRequest, challenge string, ok bool) {
	request, err := smallscep.ParsePKIMessage(m.der)
	if err != nil {
		return nil, "", false
	}
	if err := request.DecryptPKIEnvelope(ra.Certificate, ra.Key); err != nil {
		return nil, "", false
	}
	return request.CSR, request.ChallengePassword, true
}

// success returns a CertRep with a certificate (RFC 8894 section 3.3.2.1).
func (m *message) success(ra RA, cert *x509.Certificate) ([]byte, error) {
	content, err := pkcs7.DegenerateCertificate(cert.Raw)
	if err != nil {
		return nil, err
	}
	envelope, err := encrypt(content, m.signer)
	if err != nil {
		return nil, err
	}
	return m.reply(ra, smallscep.SUCCESS, envelope)
}

func (m *message) failure(ra RA, info smallscep.FailInfo, text string) ([]byte, error) {
	return m.reply(ra, smallscep.FAILURE, nil, pkcs7.Attribute{Type: oidFailInfo, Value: info},
		pkcs7.Attribute{Type: oidFailInfoText, Value: asn1.RawValue{Tag: asn1.TagUTF8String, Bytes: []byte(text)}})
}

// reply returns a signed CertRep.
func (m *message) reply(ra RA, status smallscep.PKIStatus, envelope []byte, more ...pkcs7.Attribute) ([]byte, error) {
	signed, err := pkcs7.NewSignedData(envelope)
	if err != nil {
		return nil, err
	}
	signed.SetDigestAlgorithm(pkcs7.OIDDigestAlgorithmSHA256)
	attributes := append([]pkcs7.Attribute{
		{Type: oidMessageType, Value: smallscep.CertRep}, {Type: oidStatus, Value: status},
		{Type: oidTransactionID, Value: m.transactionID},
		{Type: oidSenderNonce, Value: randomBytes(16)}, {Type: oidRecipientNonce, Value: m.nonce},
	}, more...)
	if err := signed.AddSigner(ra.Certificate, ra.Key,
		pkcs7.SignerInfoConfig{ExtraSignedAttributes: attributes}); err != nil {
		return nil, err
	}
	// Every CMS implementation knows this name of the signature (RFC 3370 section 3.2), and strongSwan knows no other.
	signed.GetSignedData().SignerInfos[0].DigestEncryptionAlgorithm = rsaEncryption()
	return signed.Finish()
}

func rsaEncryption() pkix.AlgorithmIdentifier {
	return pkix.AlgorithmIdentifier{Algorithm: pkcs7.OIDEncryptionAlgorithmRSA, Parameters: asn1.NullRawValue}
}

// The following types are those of RFC 5652 section 6.

type envelope struct {
	Type asn1.ObjectIdentifier
	Data envelopedData `asn1:"explicit,tag:0"`
}

type envelopedData struct {
	Version    int
	Recipients []recipientInfo `asn1:"set"`
	Content    encryptedContent
}

type recipientInfo struct {
	Version   int
	Recipient issuerAndSerial
	Algorithm pkix.AlgorithmIdentifier
	Key       []byte
}

type issuerAndSerial struct {
	Issuer asn1.RawValue
	Serial *big.Int
}

type encryptedContent struct {
	Type      asn1.ObjectIdentifier
	Algorithm pkix.AlgorithmIdentifier
	Data      []byte `asn1:"tag:0"`
}

// encrypt returns an EnvelopedData with AES-128-CBC, which every client must support (RFC 8894 section 2.9).
func encrypt(content []byte, to *x509.Certificate) ([]byte, error) {
	key := randomBytes(16)
	iv := randomBytes(aes.BlockSize)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	padding := aes.BlockSize - len(content)%aes.BlockSize
	data := append(bytes.Clone(content), bytes.Repeat([]byte{byte(padding)}, padding)...)
	cipher.NewCBCEncrypter(block, iv).CryptBlocks(data, data)
	//lint:ignore SA1019 SCEP clients know no other key transport.
	encryptedKey, err := rsa.EncryptPKCS1v15(rand.Reader, to.PublicKey.(*rsa.PublicKey), key)
	if err != nil {
		return nil, reason.New(reason.KeyNotAccepted, "cannot encrypt to the signer's key: %v", err)
	}
	return asn1.Marshal(envelope{pkcs7.OIDEnvelopedData, envelopedData{
		Recipients: []recipientInfo{
			{Recipient: issuerAndSerial{asn1.RawValue{FullBytes: to.RawIssuer}, to.SerialNumber},
				Algorithm: rsaEncryption(), Key: encryptedKey},
		},
		Content: encryptedContent{pkcs7.OIDData, pkix.AlgorithmIdentifier{
			Algorithm:  pkcs7.OIDEncryptionAlgorithmAES128CBC,
			Parameters: asn1.RawValue{Tag: asn1.TagOctetString, Bytes: iv},
		}, data},
	}})
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}
