package cmp

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// cessationOfOperation is the CRLReason of a certificate that its client rejects.
const cessationOfOperation = 5

// A transaction is what the service remembers of a certificate request. It is stored as DER in enroll.Request.State.
type transaction struct {
	// ClientKey is the SubjectPublicKeyInfo that signed the request. It verifies the later messages, which may come
	// without extraCerts (RFC 9483 section 3.3).
	ClientKey []byte
	// Credential is the id of the credential whose secret protects the messages instead, or empty.
	Credential      string `asn1:"utf8"`
	NonceKey        []byte
	ResponseType    int
	CertReqID       int
	ImplicitConfirm bool
}

// nonce returns the 16-byte senderNonce with the given first 8 bytes. The rest is a MAC, so any instance can recognise
// the nonces of a transaction without storing them.
func (t *transaction) nonce(prefix []byte) []byte {
	mac := hmac.New(sha256.New, t.NonceKey)
	mac.Write(prefix)
	return mac.Sum(bytes.Clone(prefix))[:16]
}

func (t *transaction) newNonce() []byte { return t.nonce(randomBytes(8)) }

func (t *transaction) sent(nonce []byte) bool {
	return len(nonce) == 16 && hmac.Equal(nonce, t.nonce(nonce[:8]))
}

func requestID(m *message) string { return "cmp/" + hex.EncodeToString(m.header.TransactionID) }

// begin answers an ir, cr, p10cr or kur from an authenticated client. The signer is nil if the message has a MAC.
func (s *server) begin(ctx context.Context, m *message, signer *x509.Certificate, client *enroll.Client) *reply {
	t := &transaction{Credential: client.Credential, NonceKey: randomBytes(16), ResponseType: bodyCP}
	if signer != nil {
		t.ClientKey = signer.RawSubjectPublicKeyInfo
	}
	switch m.Body.Tag {
	case bodyIR:
		t.ResponseType = bodyIP
	case bodyKUR:
		t.ResponseType = bodyKUP
	}
	_, t.ImplicitConfirm = findType(m.header.GeneralInfo, oidImplicitConfirm)
	asked, err := parseKeyRequest(m)
	t.CertReqID = asked.id // A refusal names the request too.
	if err != nil {
		return s.certReply(ctx, t, &asked, nil, err)
	}
	issued, err := s.issue(ctx, m, &asked, t, client)
	return s.certReply(ctx, t, &asked, issued, err)
}

// issue passes a certificate request to the issuer.
func (s *server) issue(ctx context.Context, m *message, asked *keyRequest, t *transaction,
	client *enroll.Client) (_ *enroll.Issued, err error) {
	if m.Body.Tag == bodyKUR {
		if err := checkUpdate(client.Certificate, asked.oldCert); err != nil {
			return nil, err
		}
	}
	req := enroll.Request{
		ID:        requestID(m),
		Client:    client,
		PublicKey: asked.key,
		NotAfter:  asked.validity.NotAfter,
		Evidence:  m.der,
	}
	if err := req.ReadNames(parseName(asked.subject), asked.extensions); err != nil {
		return nil, err
	}
	if !t.ImplicitConfirm {
		req.ConfirmWithin = s.ConfirmWithin
	}
	if req.State, err = asn1.Marshal(*t); err != nil {
		return nil, err
	}
	return s.Issuer.Issue(ctx, req)
}

// checkUpdate checks that a kur is signed with the operator certificate that it updates (RFC 9483 section 4.1.3).
func checkUpdate(signer *x509.Certificate, old *certID) error {
	if signer == nil {
		return refuse(badCertID, reason.CertificateNotIssued,
			"a kur must be signed with a certificate from this CA; send an ir")
	}
	if old != nil && (!isDirectoryName(old.Issuer, signer.RawIssuer) || old.Serial.Cmp(signer.SerialNumber) != 0) {
		return reason.New(reason.NotOwnCertificate, "oldCertID does not name the certificate that signed the kur")
	}
	return nil
}

// certReply returns the ip, cp or kup for the outcome of a request.
func (s *server) certReply(
	ctx context.Context, t *transaction, asked *keyRequest, issued *enroll.Issued, err error,
) *reply {
	rep := &reply{bodyType: t.ResponseType, nonce: t.newNonce()}
	response := certResponse{CertReqID: t.CertReqID}
	var roots []asn1.RawValue
	switch {
	case errors.Is(err, enroll.ErrPending):
		response.Status.Status = statusWaiting
	case err != nil:
		response.Status = s.rejection(ctx, err)
	default:
		response.KeyPair.Certificate = tagged(0, issued.Certificate.Raw)
		rep.chain = slices.Concat(issued.Chain, issued.Cross)
		if fields := asked.differences(issued.Certificate); len(fields) > 0 {
			text := "the certificate differs from the request in: " + strings.Join(fields, ", ")
			response.Status = statusInfo{Status: statusGrantedWithMods, Text: freeText(text)}
		}
		// A MAC authenticates the root to a client that has no trust anchor yet (RFC 9483 section 4.1.5), and a
		// signature to one that has the previous root. A kup must not have caPubs (section 4.1.3).
		if t.ResponseType != bodyKUP {
			roots = rawCertificates(issued.Chain[len(issued.Chain)-1:])
		}
		if t.ImplicitConfirm {
			rep.info = []typeAndValue{{oidImplicitConfirm, asn1.NullRawValue}}
		}
	}
	rep.body = certRepMessage{CAPubs: roots, Responses: []certResponse{response}}
	return rep
}

// resume answers a pollReq, certConf or error message, each of which continues a transaction.
func (s *server) resume(ctx context.Context, m *message) (*reply, error) {
	issued, outcome := s.Issuer.Result(ctx, requestID(m))
	if errors.Is(outcome, enroll.ErrNotFound) {
		return nil, reason.New(reason.TransactionUnknown, "there is no transaction %x", m.header.TransactionID)
	} else if issued == nil {
		return nil, outcome
	}
	t := new(transaction)
	if _, err := asn1.Unmarshal(issued.State, t); err != nil {
		return nil, fmt.Errorf("decoding the state of %s: %w", requestID(m), err)
	}
	if err := s.verifyContinuation(ctx, m, t); err != nil {
		return nil, err
	}
	if !t.sent(m.header.RecipNonce) {
		return nil, refuse(badRecipientNonce, reason.RequestMalformed,
			"recipNonce is not from a response in this transaction")
	}
	err := s.repeats.admit(m)
	switch {
	case err != nil:
	case m.Body.Tag == bodyPollReq:
		return s.poll(ctx, m, t, issued, outcome)
	case m.Body.Tag == bodyError:
		// The client gives up, which rejects a certificate that awaits confirmation (RFC 9483 section 3.6.1).
		if issued.Unconfirmed {
			err = s.withdraw(ctx, issued)
		}
	case outcome != nil:
		err = refuse(badRequest, reason.RequestMalformed, "the transaction has no certificate to confirm")
	default:
		err = s.confirm(ctx, m, t, issued)
	}
	if err != nil {
		return nil, err
	}
	return &reply{bodyType: bodyPKIConf, body: asn1.NullRawValue}, nil
}

// verifyContinuation checks that a message has the same protection as the first message of its transaction.
func (s *server) verifyContinuation(ctx context.Context, m *message, t *transaction) error {
	if t.Credential == "" {
		return m.verify(t.ClientKey)
	}
	_, err := s.verifyMAC(ctx, m, t.Credential)
	return err
}

// poll answers a pollReq (RFC 9483 section 4.4), given what Result returned.
func (s *server) poll(
	ctx context.Context, m *message, t *transaction, issued *enroll.Issued, outcome error,
) (*reply, error) {
	asked, err := unmarshalOne[pollRequest](m.Body.Bytes, "PollReqContent")
	if err != nil {
		return nil, err
	}
	if errors.Is(outcome, enroll.ErrPending) {
		body := []pollResponse{{asked.CertReqID, max(1, int(s.PollInterval/time.Second))}}
		return &reply{bodyType: bodyPollRep, body: body, nonce: t.newNonce()}, nil
	}
	if issued.Revoked {
		outcome = errRevokedMeanwhile()
	}
	var request keyRequest
	if outcome == nil {
		first, err := parseMessage(issued.Evidence)
		if err != nil {
			return nil, fmt.Errorf("decoding the request of %s: %v", requestID(m), err)
		}
		request, err = parseKeyRequest(first)
		if err != nil {
			return nil, fmt.Errorf("decoding the request of %s: %v", requestID(m), err)
		}
	}
	return s.certReply(ctx, t, &request, issued, outcome), nil
}

// confirm processes a certConf. One without a CertStatus rejects the certificate (RFC 9810 section 5.3.18).
func (s *server) confirm(ctx context.Context, m *message, t *transaction, issued *enroll.Issued) error {
	if bytes.Equal(m.Body.Bytes, []byte{0x30, 0}) {
		return s.withdraw(ctx, issued)
	}
	status, err := unmarshalOne[certStatus](m.Body.Bytes, "CertConfirmContent")
	if err != nil {
		return err
	}
	hash, err := certHash(issued.Certificate, status.HashAlg.Algorithm)
	if err != nil {
		return err
	}
	// Clients disagree about the certReqId that follows a p10cr, so there the hash alone names the certificate.
	sameID := status.CertReqID == t.CertReqID || t.CertReqID == p10CertReqID
	switch {
	case !sameID || !bytes.Equal(hash, status.CertHash):
		return reason.New(reason.CertificateNotIssued,
			"certReqId and certHash do not name this transaction's certificate")
	case !status.Status.granted():
		return s.withdraw(ctx, issued)
	case issued.Revoked:
		return errRevokedMeanwhile()
	}
	return s.Issuer.Confirm(ctx, requestID(m))
}

// withdraw revokes a certificate that its client has rejected. That is possible only until the confirmation, because
// the transaction's key may be stolen later, and other systems may have its secret.
func (s *server) withdraw(ctx context.Context, issued *enroll.Issued) error {
	if !issued.Unconfirmed && !issued.Revoked {
		return refuse(badRequest, reason.RequestMalformed, "the certificate is confirmed; send an rr to revoke it")
	}
	err := s.Issuer.Revoke(ctx, nil, issued.Certificate.SerialNumber, cessationOfOperation)
	if code, _ := reason.CodeOf(err); code == reason.CertificateAlreadyRevoked {
		return nil
	}
	return err
}

func errRevokedMeanwhile() error {
	return reason.New(reason.CertificateAlreadyRevoked, "this transaction's certificate is revoked; send a new request")
}
