package layout

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"path"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ledger"
)

// MaxDelegation is the maximum size of a Delegation file, in bytes.
const MaxDelegation = 2*ledger.MaxCertificate + 1<<10

// A Delegation is a file that stores the OCSP responder certificate that a registered CA issued to this member.
type Delegation struct {
	Version   uint64 `cbor:"1,keyasint"` // 1
	CA        []byte `cbor:"2,keyasint"` // the CA certificate, DER
	Responder []byte `cbor:"3,keyasint"` // the certificate for the member's responder key, DER
	// Sum is the SHA-256 of the record's encoding without this field.
	Sum []byte `cbor:"4,keyasint,omitempty"`
}

// DelegationOf returns the path of a CA's Delegation file, relative to the data directory. CA certificates with the
// same subject and key share one file.
func DelegationOf(ca *x509.Certificate) string {
	return path.Join(Delegations,
		fmt.Sprintf("%x", ledger.Sum(append(bytes.Clone(ca.RawSubject), ca.RawSubjectPublicKeyInfo...))))
}

// Encode returns the file's bytes.
func (d Delegation) Encode() []byte {
	d.Version = 1
	d.Sum = d.sum()
	return ledger.Encode(d)
}

func (d Delegation) sum() []byte {
	d.Version = 1
	d.Sum = nil
	return sumOf(d)
}

// ParseDelegation decodes a Delegation file, whose path relative to the data directory is name. It also returns the
// responder certificate, and checks that the CA signed it. It does not check that the CA is registered, which was done
// before the file was written.
func ParseDelegation(name string, raw []byte) (*Delegation, *x509.Certificate, error) {
	var d Delegation
	if err := ledger.Decode(raw, &d); err != nil {
		return nil, nil, err
	}
	if d.Version != 1 || !bytes.Equal(d.Sum, d.sum()) {
		return nil, nil, errors.New("the file is damaged or has an unsupported version")
	}
	issuer, err := ca.ParseIssuer(d.CA)
	if err != nil {
		return nil, nil, err
	}
	responder, err := x509.ParseCertificate(d.Responder)
	if err != nil {
		return nil, nil, fmt.Errorf("the responder certificate: %w", err)
	}
	if name != DelegationOf(issuer) {
		return nil, nil, errors.New("the file name does not match the CA in the file")
	}
	return &d, responder, ca.CheckSignatureFrom(responder, issuer)
}
