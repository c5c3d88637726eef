package step

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"math/big"
	"net/http"
	"strings"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// renew issues a certificate for the same key. The client proves that key in the TLS handshake, or with a token.
func (s *server) renew(_ http.ResponseWriter, r *http.Request) (any, error) {
	cert, err := peer(r)
	if err == nil {
		// A handshake leaves no message to keep, so the certificate is the evidence.
		req := enroll.Request{ID: "step/" + rand.Text(), PublicKey: cert.PublicKey, Evidence: cert.Raw}
		return s.issue(r.Context(), cert, req)
	}
	text, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !ok {
		return nil, err
	}
	t, err := parseToken(text, s.Hosts, s.Now())
	if err != nil {
		return nil, err
	}
	req := enroll.Request{ID: "step/" + t.id, PublicKey: t.certificate.PublicKey, Evidence: []byte(text)}
	return s.issue(r.Context(), t.certificate, req)
}

// rekey is like renew for the key in a PKCS #10 request, whose names it ignores.
func (s *server) rekey(w http.ResponseWriter, r *http.Request) (any, error) {
	var body struct {
		CSR string `json:"csr"`
	}
	if err := readJSON(w, r, &body); err != nil {
		return nil, err
	}
	cert, err := peer(r)
	if err != nil {
		return nil, err
	}
	csr, err := enroll.ParseCSR([]byte(body.CSR))
	if err != nil {
		return nil, err
	}
	return s.issue(r.Context(), cert,
		enroll.Request{ID: "step/" + rand.Text(), PublicKey: csr.PublicKey, Evidence: csr.Raw})
}

// issue completes a request from the holder of a certificate's key, and returns the new certificate with its chain.
func (s *server) issue(ctx context.Context, old *x509.Certificate, req enroll.Request) (_ any, err error) {
	if req.Client, err = s.Issuer.Authenticate(ctx, old); err != nil {
		return nil, err
	}
	issued, err := s.Issuer.Issue(ctx, req)
	if err != nil {
		return nil, err
	}
	chain := append(encode(issued.Certificate), encode(issued.Intermediates()...)...)
	return map[string]any{"crt": chain[0], "ca": chain[1], "certChain": chain}, nil
}

// revoke revokes the client's own certificate. That needs no right to renew it.
func (s *server) revoke(w http.ResponseWriter, r *http.Request) (any, error) {
	var body struct {
		Serial     string `json:"serial"` // in decimal, or in hex after "0x"
		Token      string `json:"ott"`
		ReasonCode int    `json:"reasonCode"`
	}
	if err := readJSON(w, r, &body); err != nil {
		return nil, err
	}
	if body.Token != "" {
		return refuseToken(w, r)
	}
	cert, err := peer(r)
	if err != nil {
		return nil, err
	}
	if serial, ok := new(big.Int).SetString(body.Serial, 0); !ok || serial.Cmp(cert.SerialNumber) != 0 {
		return nil, reason.New(reason.NotOwnCertificate, "the client's certificate has the serial number %d, not %.64q",
			cert.SerialNumber, body.Serial)
	}
	known, err := s.Issuer.Certificate(r.Context(), cert.SerialNumber)
	missing := errors.Is(err, enroll.ErrNotFound)
	if err != nil && !missing {
		return nil, err
	}
	if missing || !cert.Equal(known.Certificate) {
		return nil, reason.New(reason.ClientNotPublished, "this CA does not know the client's certificate")
	}
	client := &enroll.Client{KeyID: ledger.Sum(cert.RawSubjectPublicKeyInfo), Certificate: cert}
	if err := s.Issuer.Revoke(r.Context(), client, cert.SerialNumber, body.ReasonCode); err != nil {
		return nil, err
	}
	return map[string]string{"status": "ok"}, nil
}

// peer returns the certificate whose key the client has proven in the TLS handshake.
func peer(r *http.Request) (*x509.Certificate, error) {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return nil, reason.New(reason.ClientUnauthenticated, "the request needs a TLS client certificate")
	}
	return r.TLS.PeerCertificates[0], nil
}

func readJSON(w http.ResponseWriter, r *http.Request, into any) error {
	body, err := enroll.ReadBody(w, r.Body, maxRequestSize)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, into); err != nil {
		return reason.New(reason.RequestMalformed, "the request body is not the expected JSON")
	}
	return nil
}
