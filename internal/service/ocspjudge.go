package service

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"math/big"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca/crl"
)

// An ocspJudge tells the relay when to ask another node. The relay stays with the node that answered last, so a node
// that is behind or dishonest could otherwise hide a revocation from all clients, or deny them any valid answer.
type ocspJudge struct {
	ca      *x509.Certificate
	revoked *crl.Tracker
	now     func() time.Time

	responder atomic.Pointer[x509.Certificate] // the last one whose signature by the CA was verified
}

// subject returns the serial number of the first certificate in an OCSP request, or nil unless that names the CA.
func (j *ocspJudge) subject(r *http.Request, der []byte) *big.Int {
	if r.Method == http.MethodGet {
		encoded := strings.TrimLeft(strings.TrimPrefix(r.URL.Path, ocspPath), "/")
		der, _ = base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "=")) // A part of the request does not parse.
	}
	request, err := xocsp.ParseRequest(der)
	if err != nil || !request.HashAlgorithm.Available() {
		return nil
	}
	name := request.HashAlgorithm.New()
	name.Write(j.ca.RawSubject)
	if !bytes.Equal(name.Sum(nil), request.IssuerNameHash) {
		return nil
	}
	return request.SerialNumber
}

// credible reports whether a response about a certificate is current, is signed by a responder of the CA, and omits no
// revocation that the service knows of.
func (j *ocspJudge) credible(response []byte, serial *big.Int) bool {
	answer, err := xocsp.ParseResponseForCert(response, &x509.Certificate{SerialNumber: serial}, nil)
	if err != nil || !j.now().Before(answer.NextUpdate) || !j.authorised(answer.Certificate) {
		return false
	}
	listed, _ := j.revoked.Lists(serial) // If the mirror fails, the nodes know more than the service.
	return !listed || answer.Status == xocsp.Revoked
}

// authorised reports whether a certificate is that of a delegated responder of the CA (RFC 6960 section 4.2.2.2).
func (j *ocspJudge) authorised(responder *x509.Certificate) bool {
	if responder == nil || j.now().After(responder.NotAfter) || !slices.Contains(responder.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning) {
		return false
	}
	if !responder.Equal(j.responder.Load()) && responder.CheckSignatureFrom(j.ca) != nil {
		return false
	}
	j.responder.Store(responder)
	return true
}
