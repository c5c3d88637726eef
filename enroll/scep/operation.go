package scep

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	smallscep "github.com/smallstep/scep"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// answer returns the CertRep for a message. It fails only if the message is not fit for one, or if there is no RA.
func (s *server) answer(ctx context.Context, der []byte) ([]byte, error) {
	m, err := parseMessage(der)
	if err != nil {
		return nil, err
	}
	ras, err := s.RAs(ctx)
	if err != nil {
		return nil, err
	}
	// The client expects a response from the RA that it knows. The envelope names that RA by its random serial number.
	ra := ras[max(0, slices.IndexFunc(ras, func(ra RA) bool {
		return bytes.Contains(m.envelope, ra.Certificate.SerialNumber.Bytes())
	}))]
	var issued *enroll.Issued
	switch m.messageType {
	case smallscep.PKCSReq, smallscep.RenewalReq, smallscep.UpdateReq:
		issued, err = s.issue(ctx, m, ra)
	case smallscep.CertPoll:
		if issued, err = s.series(m).Latest(ctx); errors.Is(err, enroll.ErrNotFound) {
			err = reason.New(reason.TransactionUnknown,
				"the signer has no open request with this transactionID; send a new request")
		}
	default:
		err = reason.New(reason.RequestUnsupported, "messageType %.8q is not supported", string(m.messageType))
	}
	switch {
	case err == nil:
		return m.success(ra, issued.Certificate)
	case errors.Is(err, enroll.ErrPending):
		return m.reply(ra, smallscep.PENDING, nil)
	}
	code, text := enroll.Explain(ctx, s.Logger, err)
	info, status := failureOf(code)
	if status >= 500 {
		// Clients take a FAILURE as final, but they retry after an HTTP error.
		return nil, reason.New(code, "")
	}
	return m.failure(ra, info, text)
}

// series returns the requests of a message's signer with its transactionID. A new client may generate another
// self-signed certificate for each message, so only the key of such a certificate counts.
func (s *server) series(m *message) enroll.Series {
	signer := m.signer.Raw
	if m.selfIssued() {
		signer = m.signer.RawSubjectPublicKeyInfo
	}
	name := fmt.Sprintf("scep/%x", sha256.Sum256(slices.Concat(signer, []byte(m.transactionID))))
	return enroll.Series{Issuer: s.Issuer, Name: name, Now: s.Now(), UniqueEvidence: true}
}

// issue processes a PKCSReq or a RenewalReq. Clients choose between the two in different ways, so only the signer
// counts. A good certificate comes before the challenge, because clients keep sending their first challenge when they
// renew.
//
// Anyone can sign a changed copy of another client's envelope, and the answers must not reveal its content (RFC 8894
// section 7.6). The refusal is therefore the same until the content has proved to be a valid request, and, unless the
// signer is authenticated, one for the signer's own key.
func (s *server) issue(ctx context.Context, m *message, ra RA) (*enroll.Issued, error) {
	client, refusal := s.Issuer.Authenticate(ctx, m.signer, m.certificates...)
	if _, refused := reason.CodeOf(refusal); refusal != nil && !refused {
		return nil, refusal
	}
	csr, challenge, ok := m.decrypt(ra)
	ownKey := ok && bytes.Equal(csr.RawSubjectPublicKeyInfo, m.signer.RawSubjectPublicKeyInfo)
	switch {
	case refusal == nil && ok:
	case ownKey && challenge != "":
		id, password, _ := strings.Cut(challenge, ":")
		client, refusal = s.Issuer.AuthenticateCredential(ctx, id, enroll.Password(password))
		if refusal != nil {
			return nil, refusal
		}
	case refusal != nil && !m.selfIssued():
		return nil, refusal
	default:
		return nil, reason.New(reason.ClientUnauthenticated,
			"the envelope must be for the RA from GetCACert, and a new client's must have a PKCS #10 request for the signer's key with a challenge password")
	}
	// The journal keeps only a hash of the request, because the request has the challenge.
	evidence := sha256.Sum256(slices.Concat(csr.Raw, m.nonce))
	req := enroll.Request{Client: client, PublicKey: csr.PublicKey, Evidence: evidence[:]}
	if err := req.ReadNames(csr.Subject, csr.Extensions); err != nil {
		return nil, err
	}
	return s.series(m).Issue(ctx, req)
}
