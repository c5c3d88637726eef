package ledger

import (
	"errors"
	"fmt"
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
	Device      *Hash  `cbor:"4,keyasint,omitempty"` // id of the device's identity key; nil for the operator's own names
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

// Records of operator certificates. Each such certificate also has a PublicationRecord and a CertIDRecord, but it is in
// no KeyRecord's Certificates, because its key is not an identity.
const (
	RecordOperator    RecordKind = 'O' // u64 leaf -> OperatorCertificate
	RecordOperatorDER RecordKind = 'P' // SHA-256 of the certificate -> CertIDRecord
	RecordAttestedKey RecordKind = 'Q' // SHA-256 of the SPKI -> AttestedKey
)

// OperatorCertificate is the state of an operator certificate.
type OperatorCertificate struct {
	_        struct{} `cbor:",toarray"`
	Leaf     uint64
	Key      Hash   // SHA-256 of its SPKI
	Owner    OrgID  // the operator
	CAKey    Hash   // id of the CA's key
	Issuer   Hash   // id of the service key
	Device   Hash   // device hash; zero for the operator's own names
	NotAfter int64  // seconds since 1970
	Previous uint64 // leaf of the previous operator certificate over the same key; 0 if there is none
	Standing

	// The certificate is suspended while either of these is set.
	SuspendedBy     Authority // who suspended the certificate itself; 0 if nobody did
	DeviceSuspended bool      // its device, or the device's activation, is suspended
}

// AttestedKey is the state of a key that has operator certificates.
type AttestedKey struct {
	// Newest is the leaf of the newest operator certificate over the key that blocklisting has not revoked yet. The
	// others follow by OperatorCertificate.Previous.
	Newest uint64 `cbor:"1,keyasint,omitempty"`
	Barred bool   `cbor:"2,keyasint,omitempty"` // the key is blocklisted
}

// ReadOperatorCertificate returns the operator certificate at a leaf, or nil if the leaf has none. It applies the bulk
// revocations that cuts returns for its service key, its CA's key and its operator.
func ReadOperatorCertificate(get GetRecord, leaf uint64, cuts func(target []byte) ([]Cut, error)) (*OperatorCertificate, error) {
	c := new(OperatorCertificate)
	if found, err := get.Into(RecordOperator, PublicationKey(leaf), c); err != nil || !found {
		return nil, err
	}
	if c.Leaf != leaf {
		return nil, fmt.Errorf("%w: the operator certificate of leaf %d names leaf %d", ErrBadRecord, leaf, c.Leaf)
	}
	if c.Status == Revoked {
		return c, nil
	}
	for _, target := range [][]byte{c.Issuer[:], c.CAKey[:], c.Owner[:]} {
		all, err := cuts(target)
		if err != nil {
			return nil, err
		}
		for _, cut := range all {
			if cut.Covers(leaf) && (c.Status != Revoked || cut.Leaf < c.Cause) {
				c.Standing = Standing{Status: Revoked, Cause: cut.Leaf, Since: cut.Time, Reason: cut.Reason, Authority: cut.Authority}
			}
		}
	}
	return c, nil
}

// FindOperatorCertificate returns the leaf of the operator certificate that has a SHA-256, and false if there is none.
func FindOperatorCertificate(get GetRecord, der Hash) (uint64, bool, error) {
	var r CertIDRecord
	found, err := get.Into(RecordOperatorDER, der[:], &r)
	return r.Leaf, found, err
}

// Cuts returns the bulk revocations of a key or an organisation, by its id.
func (get GetRecord) Cuts(target []byte) ([]Cut, error) { return CutsOf(target, get.Into) }
