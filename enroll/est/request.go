package est

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// parseCSR decodes a PKCS #10 request and verifies its signature. The body is base64 with any white space (RFC 8951
// section 3.1), or PEM.
func parseCSR(body []byte) (*x509.CertificateRequest, error) {
	if der, err := base64.StdEncoding.AppendDecode(nil, bytes.Join(bytes.Fields(body), nil)); err == nil {
		body = der
	}
	return enroll.ParseCSR(body)
}

// issue returns the certificate for a request. The client's certificate or credential and the requested key identify a
// request, because EST has no transaction id.
func (s *server) issue(ctx context.Context, r *http.Request, body []byte) (*x509.Certificate, error) {
	client, identity, err := s.authenticate(ctx, r)
	if err != nil {
		return nil, err
	}
	csr, err := parseCSR(body)
	if err != nil {
		return nil, err
	}
	req := enroll.Request{Client: client, PublicKey: csr.PublicKey, Evidence: csr.Raw}
	if err := req.ReadNames(csr.Subject, csr.Extensions); err != nil {
		return nil, err
	}
	name := fmt.Sprintf("est/%x", sha256.Sum256(slices.Concat(identity, csr.RawSubjectPublicKeyInfo)))
	issued, err := enroll.Series{Issuer: s.Issuer, Name: name, Now: s.Now()}.Issue(ctx, req)
	if err != nil {
		return nil, err
	}
	return issued.Certificate, nil
}

// authenticate returns the client, and the certificate or the credential's id that identifies it. A good certificate
// comes first, because clients keep sending their first password when they renew.
func (s *server) authenticate(ctx context.Context, r *http.Request) (*enroll.Client, []byte, error) {
	id, password, hasPassword := r.BasicAuth()
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		peer := r.TLS.PeerCertificates[0]
		client, err := s.Issuer.Authenticate(ctx, peer, r.TLS.PeerCertificates[1:]...)
		if _, refused := reason.CodeOf(err); !refused || !hasPassword {
			return client, peer.Raw, err
		}
	}
	if !hasPassword {
		return nil, nil, reason.New(reason.ClientUnauthenticated,
			"the request needs a TLS client certificate or a password")
	}
	client, err := s.Issuer.AuthenticateCredential(ctx, id, enroll.Password(password))
	return client, []byte(id), err
}
