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

// MaxDelegation bounds the file of a delegation, in bytes.
const MaxDelegation = 2*ledger.MaxCertificate + 1<<10

// Delegation is the file of a responder certificate that a registered CA gave this member.
type Delegation struct {
	Version   uint64 `cbor:"1,keyasint"` // 1
	CA        []byte `cbor:"2,keyasint"` // its certificate, DER
	Responder []byte `cbor:"3,keyasint"` // what it issued over the member's responder key, DER
	// Sum is SHA-256 of the record without this key.
	Sum []byte `cbor:"4,keyasint,omitempty"`
}

// DelegationOf is the name of the file of what a CA gave, within the node's directory. All certificates of a CA's name
// and key have one.
func DelegationOf(ca *x509.Certificate) string {
	return path.Join(Delegations, fmt.Sprintf("%x", ledger.Sum(append(bytes.Clone(ca.RawSubject), ca.RawSubjectPublicKeyInfo...))))
}

// Encode returns the file's bytes.
func (d Delegation) Encode() []byte {
	d.Version, d.Sum = 1, d.sum()
	return ledger.Encode(d)
}

func (d Delegation) sum() []byte {
	d.Version, d.Sum = 1, nil
	return sumOf(d)
}

// ParseDelegation decodes the file of that name within the node's directory, and returns what the CA issued. That the
// CA is registered was found out before it was written.
func ParseDelegation(name string, raw []byte) (*Delegation, *x509.Certificate, error) {
	var d Delegation
	if err := ledger.Decode(raw, &d); err != nil {
		return nil, nil, err
	}
	if d.Version != 1 || !bytes.Equal(d.Sum, d.sum()) {
		return nil, nil, errors.New("its bytes are damaged, or of another version")
	}
	issuer, err := ca.ParseIssuer(d.CA)
	if err != nil {
		return nil, nil, err
	}
	responder, err := x509.ParseCertificate(d.Responder)
	if err != nil {
		return nil, nil, err
	}
	if name != DelegationOf(issuer) {
		return nil, nil, errors.New("it is of another CA than its name says")
	}
	return &d, responder, responder.CheckSignatureFrom(issuer)
}
