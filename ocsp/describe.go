package ocsp

import (
	"context"
	"crypto"
	"fmt"

	certs "github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ledger"
)

// DescribeStatus describes the answer that the responder would now give for a DER certificate. The result is "good",
// "unknown", "revoked" with the reason, or the name of an OCSP error such as "tryLater". Says signs nothing and is not
// counted as a request. It looks for the certificate's issuer among the registered CAs.
func (r *Responder) DescribeStatus(ctx context.Context, certificate []byte) (string, error) {
	description, err := r.describe(ctx, certificate)
	if description == unknownText && r.cfg.NoUnknown {
		err = errNoAuthority
	}
	if status := statusOf(err); status != successful && status != internalError {
		return status.String(), nil
	}
	return description, err
}

func (r *Responder) describe(ctx context.Context, certificate []byte) (string, error) {
	parts, err := readCertificate(certificate)
	if err != nil {
		return unknownText, nil // no CertID can identify it
	}
	m, err := r.snapshot(ctx)
	if err != nil {
		return "", err
	}
	description := unknownText
	for _, bits := range r.issuerKeys(certificate, parts) {
		id := CertID{
			Hash:           crypto.SHA256,
			IssuerNameHash: digest(crypto.SHA256, parts.issuer),
			IssuerKeyHash:  digest(crypto.SHA256, bits),
			Serial:         parts.serial,
		}
		status, err := r.readStatus(ctx, &id, noIndex)
		if err != nil {
			return "", err
		}
		_, wrong := r.responderChain(&id, m)
		switch {
		case status.Known && wrong != nil:
			return "", wrong
		case status.Known && status.State == Good:
			return "good", nil
		case status.Known:
			return revokedText(status.Reason), nil
		case wrong != nil: // another CA with the same name may still have published it
			description = statusOf(wrong).String()
		case r.cfg.ExtendedRevoke && m.issuers.of(&id) != nil:
			description = revokedText(reasonCertificateHold)
		}
	}
	return description, nil
}

const unknownText = "unknown"

func revokedText(reason int) string {
	return fmt.Sprintf("revoked, %s", ledger.ReasonName(uint64(reason)))
}

// issuerKeys returns the issuer keys to try for a certificate. If a registered CA signed it, the result is that CA's
// key alone, because another CA with the same name may have used the same serial number. Otherwise the result is the
// certificate's own key and the keys of all CAs that have its issuer's name.
func (r *Responder) issuerKeys(certificate []byte, parts certificateParts) [][]byte {
	keys := [][]byte{parts.keyBits}
	if on := r.registered.Load(); on != nil {
		for _, ca := range on.cas {
			if string(ca.Name) != string(parts.issuer) {
				continue
			}
			if certs.SignedBy(certificate, ca.SPKI) {
				return [][]byte{ca.KeyBits}
			}
			keys = append(keys, ca.KeyBits)
		}
	}
	return keys
}
