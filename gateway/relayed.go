package gateway

import (
	"crypto/sha1"
	"crypto/x509"
	"errors"
	"maps"
	"math/big"
	"sync"

	"golang.org/x/crypto/ocsp"
)

// relayed remembers the answers that the statusProxy has passed to charon since one flush. A server that is cut off
// from the ledger sends answers that are valid, but lack new revocations. charon then accepts a revoked certificate,
// and the gateway would take the tunnel for that of the cell's good one. relayed is safe for concurrent use.
type relayed struct {
	mu     sync.Mutex
	good   map[string]bool            // the certificates that OCSP may have called good; see certID
	listed map[string]map[string]bool // by issuerID, the serial numbers that all of the issuer's CRLs have listed
}

func newRelayed() *relayed {
	return &relayed{good: map[string]bool{}, listed: map[string]map[string]bool{}}
}

// issuerID returns the SHA-1 of a CA's name, which charon puts into its OCSP requests, followed by its key identifier.
func issuerID(name, keyID []byte) []byte {
	hash := sha1.Sum(name)
	return append(hash[:], keyID...)
}

func certID(nameHash []byte, serial *big.Int) string { return string(nameHash) + serial.Text(16) }

// add records the answer to a request. It verifies no signature, because a false answer can only end tunnels of cells
// that have a revoked certificate.
func (r *relayed) add(request, answer []byte) {
	if asked, err := ocsp.ParseRequest(request); err == nil {
		if mayBeGood(answer) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.good[certID(asked.IssuerNameHash, asked.SerialNumber)] = true
		}
		return
	}
	list, err := x509.ParseRevocationList(answer)
	if err != nil {
		return
	}
	serials := map[string]bool{}
	for _, entry := range list.RevokedCertificateEntries {
		serials[entry.SerialNumber.Text(16)] = true
	}
	issuer := string(issuerID(list.RawIssuer, list.AuthorityKeyId))
	r.mu.Lock()
	defer r.mu.Unlock()
	if earlier := r.listed[issuer]; earlier != nil {
		maps.DeleteFunc(serials, func(serial string, _ bool) bool { return !earlier[serial] })
	}
	r.listed[issuer] = serials
}

// mayBeGood reports whether charon could read an OCSP response as "good". It knows more forms than Go does.
func mayBeGood(answer []byte) bool {
	response, err := ocsp.ParseResponse(answer, nil)
	if err != nil {
		_, hasNoStatus := errors.AsType[ocsp.ResponseError](err)
		return !hasNoStatus
	}
	return response.Status == ocsp.Good
}

// admits reports whether an answer has let a certificate pass. issuer is from issuerID.
func (r *relayed) admits(issuer []byte, serial *big.Int) bool {
	if len(issuer) < sha1.Size {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	listed := r.listed[string(issuer)]
	return r.good[certID(issuer[:sha1.Size], serial)] || listed != nil && !listed[serial.Text(16)]
}
