package est

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// repeatWindow is how long after a request a repetition gets the same answer.
const repeatWindow = time.Hour

// parseCSR decodes a PKCS #10 request and verifies its signature. The body is base64 with any white space (RFC 8951
// section 3.1), or PEM.
func parseCSR(body []byte) (*x509.CertificateRequest, error) {
	der, err := base64.StdEncoding.AppendDecode(nil, bytes.Join(bytes.Fields(body), nil))
	if err != nil {
		block, _ := pem.Decode(body)
		if block == nil {
			return nil, reason.New(reason.RequestMalformed, "the request body is not base64")
		}
		der = block.Bytes
	}
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, reason.New(reason.RequestMalformed, "the request body is not a PKCS #10 request")
	}
	if csr.PublicKey == nil {
		return nil, reason.New(reason.KeyNotAccepted, "the public key is not an ECDSA, RSA or Ed25519 key")
	}
	if csr.CheckSignature() != nil {
		return nil, reason.New(reason.BadProofOfPossession, "the signature of the PKCS #10 request is invalid")
	}
	return csr, nil
}

// issueOnce returns the certificate for a request, and signs one only if the request is not a repetition.
//
// EST has no transaction id: a client polls by sending its request again (RFC 7030 section 4.2.3). So the client's
// certificate and the requested key identify a request. A device may also send the same pair much later to renew, so
// the id ends in a counter, and issueOnce skips the ids whose outcome is obsolete.
func (s *server) issueOnce(ctx context.Context, peer *x509.Certificate, client *enroll.Client,
	csr *x509.CertificateRequest) (*x509.Certificate, error) {
	now := s.Now()
	state, err := now.UTC().MarshalBinary()
	if err != nil {
		return nil, err
	}
	pair := sha256.Sum256(slices.Concat(peer.Raw, csr.RawSubjectPublicKeyInfo))
	for n := 0; ctx.Err() == nil; n++ {
		id := fmt.Sprintf("est/%x/%d", pair, n)
		issued, err := s.Issuer.Result(ctx, id)
		if errors.Is(err, enroll.ErrNotFound) {
			req := enroll.Request{ID: id, Client: client, PublicKey: csr.PublicKey, Evidence: csr.Raw, State: state}
			issued, err = s.Issuer.Issue(ctx, req)
			if code, _ := reason.CodeOf(err); code == reason.RequestReplayed {
				return nil, enroll.ErrPending // a concurrent copy of the request came first
			}
		} else if obsolete(issued, err, now) {
			continue
		}
		if err != nil {
			return nil, err
		}
		return issued.Certificate, nil
	}
	return nil, ctx.Err()
}

// obsolete reports whether the outcome of an earlier request, as Result returned it, no longer answers a repetition.
func obsolete(issued *enroll.Issued, outcome error, now time.Time) bool {
	code, refused := reason.CodeOf(outcome)
	if issued == nil || outcome != nil && !refused {
		return false
	}
	var requested time.Time
	if requested.UnmarshalBinary(issued.State) != nil || now.Sub(requested) > repeatWindow {
		return true
	}
	if refused {
		return code == reason.RequestAbandoned
	}
	return issued.Revoked || now.After(issued.Certificate.NotAfter)
}
