package ledger

import (
	"errors"

	"github.com/quorate-pki/quorate/ca/profile"
)

// OpIssue publishes an operator certificate.
const OpIssue Op = 9

// Issue publishes an operator certificate: an ordinary certificate that an operator's registered CA signed for a device
// that the operator holds, or for the operator's own names. A service key with RightIssue signs the transaction, and so
// attests that it checked the enrolment protocol's proof of possession.
type Issue struct {
	CA          Hash   `cbor:"1,keyasint"`           // SHA-256 of the registered CA certificate
	Certificate []byte `cbor:"2,keyasint"`           // DER
	Evidence    Hash   `cbor:"3,keyasint"`           // SHA-256 of the protocol message that proved possession
	Device      *Hash  `cbor:"4,keyasint,omitempty"` // id of the device's record.Key; nil for the operator's own names
}

func (a *Issue) weight() uint64 { return profile.CertificateWeight(a.Certificate) }

func (a *Issue) certificate() []byte { return a.Certificate }

func (a *Issue) publication() *Publish {
	return &Publish{Profile: OperatorProfile, Certificate: a.Certificate, CA: &a.CA}
}

func (a *Issue) change() *StatusChange {
	if a.Device != nil {
		return &StatusChange{Action: Revoke, Scope: ScopeCertificate, Target: *a.Device, Reason: Superseded}
	}
	return nil
}

func (a *Issue) check() error {
	if len(a.Certificate) == 0 {
		return errors.New("no certificate")
	}
	return nil
}

// OperatorProfile is the profile id in the effects of an operator certificate's publication, and of a status change
// that is aimed at operator certificates.
const OperatorProfile = 64

// MaxOperatorCertificates bounds the operator certificates of one device that are neither expired nor revoked. One more
// revokes the oldest as superseded.
const MaxOperatorCertificates = 16

// MaxPrivateNames bounds the DNS names of one operator certificate that lie in no namespace.
const MaxPrivateNames = 100
