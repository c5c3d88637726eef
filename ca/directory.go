package ca

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"net/url"
)

// DirectoryPath is where an operator's service serves its [Directory] in JSON.
const DirectoryPath = "/ca/issuers.json"

// A Directory lists the current CAs of an operator's service. Everything in it is DER. It is not signed, so a reader
// must check it against a root that it trusts and against the ledger.
type Directory struct {
	// Chains has a chain for each current issuing CA, with that CA first and its root last.
	Chains [][][]byte `json:"chains"`
	// Successors are the certificates by which each root has certified the root that replaces it.
	Successors [][]byte `json:"successors,omitempty"`
	// RootCRLs has the newest CRL of each root that has one.
	RootCRLs [][]byte `json:"root_crls,omitempty"`
}

// ID returns the name of a CA certificate in URLs and commands: the first 8 bytes of its SHA-256, in hex.
func ID(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return hex.EncodeToString(sum[:8])
}

// CRLPath returns the path at which a service serves the CRL shards of an issuing CA. A root's CRL is at this path
// followed by ".crl".
func CRLPath(cert *x509.Certificate) string { return "/crl/" + ID(cert) }

// CheckOCSPURL reports whether clients can use a URL as a certificate's OCSP responder. Many of them, such as nginx,
// ask only over plain HTTP. A certificate is public, so the URL must not have a password either.
func CheckOCSPURL(raw string) error {
	if u, err := url.Parse(raw); err != nil || u.Scheme != "http" || u.Host == "" || u.User != nil {
		return errors.New("an OCSP URL must have the form http://HOST/PATH, without a user or a password")
	}
	return nil
}
