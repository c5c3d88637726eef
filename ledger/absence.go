package ledger

import (
	"bytes"
	"errors"
	"fmt"
)

// AbsenceContext is the domain separation prefix for the signature on an [AbsenceStatement].
const AbsenceContext = "quorate/absence/1\n"

// A CertificateName identifies a certificate that may or may not be published.
type CertificateName struct {
	_           struct{} `cbor:",toarray"`
	Key         Hash     // SHA-256 of the SPKI
	Certificate Hash     // SHA-256 of the DER
}

// Compare orders names by key and then by certificate. It returns -1, 0 or +1.
func (n CertificateName) Compare(o CertificateName) int {
	if c := bytes.Compare(n.Key[:], o.Key[:]); c != 0 {
		return c
	}
	return bytes.Compare(n.Certificate[:], o.Certificate[:])
}

// An Absence is a member's signed statement that some certificates are not published in a given tree. It does not prove
// that they are absent. If a receipt shows one of them at an index below Size, the two together prove that the member
// lied.
type Absence struct {
	_         struct{} `cbor:",toarray"`
	Statement []byte   // an encoded AbsenceStatement
	// Signature is made by the member's responder key over [Absence.Signed]. It has the same form as a transaction's.
	Signature []byte
}

// An AbsenceStatement is the signed content of an [Absence].
type AbsenceStatement struct {
	Version uint64            `cbor:"1,keyasint"`
	Member  uint64            `cbor:"2,keyasint"` // the member's number in the member set
	Size    uint64            `cbor:"3,keyasint"` // size of the tree
	Root    Hash              `cbor:"4,keyasint"`
	Absent  []CertificateName `cbor:"5,keyasint"` // 1 to MaxOperations names, sorted and distinct
}

// Sign sets s.Version, signs the statement and returns the encoded [Absence].
func (s *AbsenceStatement) Sign(by Signer) ([]byte, error) {
	s.Version = 1
	a := Absence{Statement: Encode(s)}
	var err error
	if a.Signature, err = by.SignCOSE(a.Signed()); err != nil {
		return nil, fmt.Errorf("signing a statement of absence: %w", err)
	}
	return Encode(a), nil
}

// Signed returns the bytes that the signature covers: AbsenceContext followed by the statement.
func (a *Absence) Signed() []byte { return append([]byte(AbsenceContext), a.Statement...) }

// ParseAbsence decodes an Absence and its statement. It does not verify the signature.
func ParseAbsence(raw []byte) (*Absence, *AbsenceStatement, error) {
	if len(raw) > MaxAbsence {
		return nil, nil, fmt.Errorf("the input has %d bytes, but the limit is %d", len(raw), MaxAbsence)
	}
	var a Absence
	if err := Decode(raw, &a); err != nil {
		return nil, nil, err
	}
	var s AbsenceStatement
	if err := Decode(a.Statement, &s); err != nil {
		return nil, nil, err
	}
	if s.Version != 1 || len(s.Absent) == 0 || len(s.Absent) > MaxOperations {
		return nil, nil, fmt.Errorf("invalid statement of absence: version %d with %d certificates",
			s.Version, len(s.Absent))
	}
	for i := 1; i < len(s.Absent); i++ {
		if s.Absent[i-1].Compare(s.Absent[i]) >= 0 {
			return nil, nil, errors.New("the certificates are not sorted and distinct")
		}
	}
	return &a, &s, nil
}
