package crl

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"
)

// The extensions that this package reads (RFC 5280 sections 5.2 and 5.3).
const (
	oidNumber            = "2.5.29.20"
	oidReasonCode        = "2.5.29.21"
	oidInvalidityDate    = "2.5.29.24"
	oidCertificateIssuer = "2.5.29.29"
)

// removeFromCRL is the CRLReason with which a delta CRL ends a suspension.
const removeFromCRL = 8

// A List is another CA software's CRL whose signature has been verified.
type List struct {
	Signer                 *x509.Certificate
	Number                 *big.Int // nil if it has none
	ThisUpdate, NextUpdate time.Time
	Entries                []Entry // without Index and NotAfter, and without those that end a suspension
}

// Read parses a CRL of version 1 or 2 in DER or PEM (RFC 5280 section 5), and verifies that one of the signers has
// signed it. It refuses an indirect CRL, and does not check the dates.
func Read(raw []byte, signers []*x509.Certificate) (*List, error) {
	//lint:ignore SA1019 ParseRevocationList refuses version 1, which "openssl ca" writes unless it has a CRL number.
	parsed, err := x509.ParseCRL(raw)
	if err != nil {
		return nil, fmt.Errorf("it is not a CRL: %.200v", err)
	}
	tbs := &parsed.TBSCertList
	i := slices.IndexFunc(signers, func(c *x509.Certificate) bool {
		//lint:ignore SA1019 It goes with ParseCRL.
		return (c.KeyUsage == 0 || c.KeyUsage&x509.KeyUsageCRLSign != 0) && c.CheckCRLSignature(parsed) == nil
	})
	if i < 0 {
		return nil, fmt.Errorf("no certificate of the CA verifies the signature of %.200q", tbs.Issuer.String())
	}
	list := &List{Signer: signers[i], ThisUpdate: tbs.ThisUpdate, NextUpdate: tbs.NextUpdate}
	if err := decodeExtension(tbs.Extensions, oidNumber, &list.Number); err != nil {
		return nil, err
	}
	for _, revoked := range tbs.RevokedCertificates {
		e, err := readEntry(revoked.SerialNumber, revoked.RevocationTime, revoked.Extensions)
		if err != nil {
			return nil, fmt.Errorf("entry %.64s: %w", revoked.SerialNumber.Text(16), err)
		}
		if e.Reason != removeFromCRL {
			list.Entries = append(list.Entries, e)
		}
	}
	return list, nil
}

func readEntry(serial *big.Int, since time.Time, extensions []pkix.Extension) (Entry, error) {
	e := Entry{Serial: serial, Since: since}
	if slices.ContainsFunc(extensions, func(x pkix.Extension) bool { return x.Id.String() == oidCertificateIssuer }) {
		return e, errors.New("it has another issuer, and indirect CRLs are not supported")
	}
	var code asn1.Enumerated
	if err := decodeExtension(extensions, oidReasonCode, &code); err != nil {
		return e, err
	}
	e.Reason = int(code)
	if err := decodeExtension(extensions, oidInvalidityDate, &e.InvalidSince); err != nil {
		return e, err
	}
	return e, nil
}

// decodeExtension decodes the value of an extension, if the list has it.
func decodeExtension(extensions []pkix.Extension, oid string, into any) error {
	for _, x := range extensions {
		if x.Id.String() != oid {
			continue
		}
		if rest, err := asn1.Unmarshal(x.Value, into); err != nil || len(rest) > 0 {
			return fmt.Errorf("the extension %s is malformed", oid)
		}
	}
	return nil
}
