package ocsp

import (
	"context"
	"crypto"
	"crypto/x509"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
)

// Says is what an answer about a certificate, in DER, says now: good, unknown, or revoked and the reason; else the name
// of the error that is answered, such as tryLater. Nothing is signed, and it counts as no request. The issuer of a
// certificate that is not its own is looked for among the registered CAs.
func (r *Responder) Says(ctx context.Context, certificate []byte) (string, error) {
	said, err := r.says(ctx, certificate)
	if status := statusOf(err); status != successful && status != internalError {
		return status.String(), nil
	}
	return said, err
}

func (r *Responder) says(ctx context.Context, certificate []byte) (string, error) {
	parts, err := readCertificate(certificate)
	if err != nil {
		return unknownWord, nil // no request names it
	}
	m, err := r.moment(ctx)
	if err != nil {
		return "", err
	}
	said := unknownWord
	for _, bits := range r.issuerKeys(certificate, parts) {
		id := CertID{Hash: crypto.SHA256, IssuerNameHash: digest(crypto.SHA256, parts.issuer), IssuerKeyHash: digest(crypto.SHA256, bits), Serial: parts.serial}
		standing, m, err := r.standing(ctx, &id, nowhere, m)
		if err != nil {
			return "", err
		}
		_, wrong := r.right(&id, m)
		switch {
		case standing.Known && wrong != nil:
			return "", wrong
		case standing.Known && standing.State == Good:
			return "good", nil
		case standing.Known:
			return revokedWord(standing.Reason), nil
		case wrong != nil: // until another CA of the name knows it
			said = statusOf(wrong).String()
		case r.cfg.ExtendedRevoke && m.issuers.of(&id) != nil:
			said = revokedWord(reasonCertificateHold)
		}
	}
	return said, nil
}

const unknownWord = "unknown"

func revokedWord(reason int) string {
	return fmt.Sprintf("revoked, %s", ledger.ReasonName(uint64(reason)))
}

// issuerKeys are the keys that a request about a certificate may name: that of the registered CA which signed it, since
// another of its name may have used the same serial number. Else its own, and those of all CAs of its issuer's name.
func (r *Responder) issuerKeys(certificate []byte, parts certificateParts) [][]byte {
	keys := [][]byte{parts.keyBits}
	if on := r.registered.Load(); on != nil {
		for _, ca := range on.on {
			if string(ca.Name) != string(parts.issuer) {
				continue
			}
			if ca.signed(certificate) {
				return [][]byte{ca.KeyBits}
			}
			keys = append(keys, ca.KeyBits)
		}
	}
	return keys
}

// signed says whether a stock client would take the CA for a certificate's issuer. No verdict depends on it.
func (ca RegisteredCA) signed(certificate []byte) bool {
	c, err := x509.ParseCertificate(certificate)
	if err != nil {
		return false
	}
	key, err := x509.ParsePKIXPublicKey(ca.SPKI)
	return err == nil && (&x509.Certificate{PublicKey: key}).CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}
