package ledger

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
)

// OpAdvanceStatus revokes or suspends a key or a certificate before its organisation publishes it.
const OpAdvanceStatus Op = 15

// AdvanceStatus revokes or suspends a key or a certificate that the organisation has not published. Its admins sign
// it. If the organisation publishes the target later, the publication starts with that status, so it is never good. No
// other organisation is affected.
//
// Repeating the operation gives reason.AlreadyRevoked or reason.AlreadySuspended. A target that the organisation has
// published gives reason.TargetPublished, and needs a [StatusChange] instead.
type AdvanceStatus struct {
	Owner  OrgID  `cbor:"1,keyasint"`
	Action Action `cbor:"2,keyasint"` // Revoke or Suspend
	Scope  Scope  `cbor:"3,keyasint"` // ScopeCertificate or ScopeKey
	// Target is the key id, or the SHA-256 of the TBSCertificate. The hash of the whole certificate would not do,
	// because anybody can turn an ECDSA signature into another valid one.
	Target Hash `cbor:"4,keyasint"`
	// Reason is an RFC 5280 code, and CertificateHold to suspend. In ScopeCertificate, not even KeyCompromise affects
	// the key's other certificates.
	Reason     uint64  `cbor:"5,keyasint"`
	Invalidity *Millis `cbor:"6,keyasint,omitempty"` // when the signer believes the key was compromised; unverified
	// Listing puts the certificate on its CA's CRLs. It is optional, and only for ScopeCertificate.
	Listing *CRLListing `cbor:"7,keyasint,omitempty"`
}

// A CRLListing says how a CRL names an unpublished certificate (RFC 5280 section 5.1.2.6). A relying party that checks
// only the CRL would otherwise accept that certificate.
//
// It counts only if the CA belongs to the operation's organisation, and only until that CA publishes a certificate with
// this serial number. The members refuse it with reason.CertIDTaken if the CA has done so already.
type CRLListing struct {
	_        struct{} `cbor:",toarray"`
	CAKey    Hash     // SHA-256 of the CA's SubjectPublicKeyInfo
	Serial   []byte   // the content octets of the serial number, 1 to 64 bytes
	NotAfter Millis
}

const maxListedSerial = 64

// CRLListingOf returns the listing of a certificate on the CRLs of the CA with a SubjectPublicKeyInfo. It returns nil
// if that CA has not signed the certificate, or if the serial number cannot name it.
func CRLListingOf(cert *profile.Certificate, caSPKI []byte) *CRLListing {
	if cert.SharesSerialNumber() || len(cert.Serial) == 0 || len(cert.Serial) > maxListedSerial {
		return nil
	}
	key, err := profile.ParseCertifiedKey(caSPKI)
	if err != nil || !cert.IssuedBy(key) {
		return nil
	}
	return &CRLListing{CAKey: Sum(caSPKI), Serial: cert.Serial, NotAfter: Millis(max(cert.NotAfter, 0) * 1000)}
}

func (a *AdvanceStatus) check() error {
	if a.Action != Revoke && a.Action != Suspend || a.Scope != ScopeCertificate && a.Scope != ScopeKey {
		return fmt.Errorf("invalid action %d or scope %d for a status in advance", a.Action, a.Scope)
	}
	if a.Listing == nil {
		return nil
	}
	if a.Scope != ScopeCertificate {
		return errors.New("a CRL cannot list a key")
	}
	if n := len(a.Listing.Serial); n == 0 || n > maxListedSerial {
		return fmt.Errorf("the serial number has %d bytes, and must have 1 to %d", n, maxListedSerial)
	}
	return nil
}

// Change returns the operation in the form of a status change, for code that describes the cause of a status. The
// result has no LogIndex, so it cannot be submitted.
func (a *AdvanceStatus) Change() *StatusChange {
	return &StatusChange{Action: a.Action, Scope: a.Scope, Target: a.Target, Reason: a.Reason, Invalidity: a.Invalidity}
}

// An AdvanceEffect describes the [AdvanceStatus] that gave a publication its first status. That status is in the
// publication's own [Run].
type AdvanceEffect struct {
	_        struct{} `cbor:",toarray"`
	LogIndex uint64
	Time     Millis // its block time
	Reason   uint64
}

// FirstStatus returns the status with which the publication that has these effects started.
func (e *Effects) FirstStatus() Status {
	switch {
	case e.Advance == nil:
		return Good
	case e.Advance.Reason == CertificateHold:
		return Suspended
	}
	return Revoked
}

// AdvanceContext is the domain separation prefix of [AdvanceID].
const AdvanceContext = "quorate/advance/1\n"

// AdvanceID returns the id of an organisation's record.Advance for the target of an [AdvanceStatus]:
//
//	SHA-256(AdvanceContext || owner (16 bytes) || scope (1) || target (32))
func AdvanceID(owner OrgID, scope Scope, target Hash) Hash {
	b := make([]byte, 0, 96) // A constant size avoids an allocation for each publication.
	b = append(append(b, AdvanceContext...), owner[:]...)
	return sha256.Sum256(append(append(b, byte(scope)), target[:]...))
}
