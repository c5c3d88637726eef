package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
)

// A LifecycleStep is an operation in a device's lifecycle: a rekey, transfer, activation, retirement or return.
//
// Each step names the device's current key and the log index of its previous lifecycle event. If two steps are signed
// concurrently, only one of them can therefore succeed. The first step names the device's first publication instead.
type LifecycleStep interface {
	// Follows returns the id of the device's record.Key and the log index of its previous lifecycle event.
	Follows() (target Hash, previous uint64)
	// Op returns the operation's number.
	Op() Op

	check() error
}

// Rekey replaces a device's key. It publishes a certificate for the new key and revokes the old key's certificates as
// superseded.
type Rekey struct {
	Profile     uint64 `cbor:"1,keyasint"`
	Certificate []byte `cbor:"2,keyasint"` // DER certificate for the new key
	Target      Hash   `cbor:"3,keyasint"` // id of the old key's record.Key
	Previous    uint64 `cbor:"4,keyasint"`
	Alg         int64  `cbor:"5,keyasint,omitempty"` // COSE algorithm of Proof
	// signature by the new key over ProofMessage for the device's owner
	Proof []byte `cbor:"6,keyasint,omitempty"`
	SPKI  []byte `cbor:"7,keyasint,omitempty"` // the old key; set only if that key signs the transaction
	// SHA-256 of the owner's records; required if the old key does not sign.
	Evidence *Hash `cbor:"8,keyasint,omitempty"`
	// CA is the SHA-256 of the certificate of the CA that issued and endorses the new certificate. It is nil if a line
	// key or the owner's admins endorse it.
	CA *Hash `cbor:"9,keyasint,omitempty"`
	// Rework is set if an approved batch replaces the key. Evidence is then the approval's root, and Alg, Proof and
	// SPKI are empty.
	Rework *ReworkProof `cbor:"10,keyasint,omitempty"`
}

func (a *Rekey) weight() uint64 {
	return profile.CertificateWeight(a.Certificate) + proofWeight(a.Alg, a.Proof)
}

func (a *Rekey) certificate() []byte { return a.Certificate }

func (a *Rekey) publication() *Publish {
	return &Publish{Profile: a.Profile, Certificate: a.Certificate, CA: a.CA,
		Attested: a.Rework != nil && a.Rework.Attested}
}

func (a *Rekey) change() *StatusChange {
	return &StatusChange{Action: Revoke, Scope: ScopeKey, Target: a.Target, Reason: Superseded}
}

// Transfer passes a device to another organisation. Both the current holder and the recipient sign.
type Transfer struct {
	Target   Hash   `cbor:"1,keyasint"`
	Previous uint64 `cbor:"2,keyasint"`
	To       OrgID  `cbor:"3,keyasint"`
	Evidence *Hash  `cbor:"4,keyasint,omitempty"` // SHA-256 of a contract or delivery note
}

func (a *Transfer) change() *StatusChange {
	return &StatusChange{Action: Revoke, Scope: ScopeCustody, Target: a.Target, Reason: Cessation}
}

// Activate activates a device. The operator that holds it signs. Either the device proves possession of its key with
// SPKI, Alg and Proof, or the operator attests possession with Attested.
type Activate struct {
	Target   Hash   `cbor:"1,keyasint"`
	Previous uint64 `cbor:"2,keyasint"`
	SPKI     []byte `cbor:"3,keyasint,omitempty"` // the device's public key
	Alg      int64  `cbor:"4,keyasint,omitempty"` // COSE algorithm of Proof
	Proof    []byte `cbor:"5,keyasint,omitempty"` // signature by the device over ProofMessage for the operator
	Attested *Hash  `cbor:"6,keyasint,omitempty"` // SHA-256 of the enrolment message that authenticated the device
	// Independent frees the device's operator certificates from its vendor's decisions and from the expiry of its
	// identity. It has no effect if the operator is also the device's owner.
	Independent bool `cbor:"7,keyasint,omitempty"`
}

func (a *Activate) weight() uint64 { return proofWeight(a.Alg, a.Proof) }

// Frees reports whether the activation, which has the effects e, is independent of the device's vendor.
func (a *Activate) Frees(e *Effects) bool { return a.Independent && e.HolderID != nil }

// Retire takes a device out of service permanently.
type Retire struct {
	Target   Hash   `cbor:"1,keyasint"`
	Previous uint64 `cbor:"2,keyasint"`
	Evidence *Hash  `cbor:"3,keyasint,omitempty"` // SHA-256 of a record of its destruction
}

func (a *Retire) change() *StatusChange {
	return &StatusChange{Action: Revoke, Scope: ScopeKey, Target: a.Target, Reason: Cessation}
}

// Return gives a device back to its owner.
type Return struct {
	Target   Hash   `cbor:"1,keyasint"`
	Previous uint64 `cbor:"2,keyasint"`
	Evidence *Hash  `cbor:"3,keyasint,omitempty"`
}

func (a *Return) change() *StatusChange {
	return &StatusChange{Action: Revoke, Scope: ScopeCustody, Target: a.Target, Reason: Cessation}
}

// Follows implements LifecycleStep.
func (a *Rekey) Follows() (Hash, uint64) { return a.Target, a.Previous }

// Follows implements LifecycleStep.
func (a *Transfer) Follows() (Hash, uint64) { return a.Target, a.Previous }

// Follows implements LifecycleStep.
func (a *Activate) Follows() (Hash, uint64) { return a.Target, a.Previous }

// Follows implements LifecycleStep.
func (a *Retire) Follows() (Hash, uint64) { return a.Target, a.Previous }

// Follows implements LifecycleStep.
func (a *Return) Follows() (Hash, uint64) { return a.Target, a.Previous }

// Op implements LifecycleStep.
func (*Rekey) Op() Op { return OpRekey }

// Op implements LifecycleStep.
func (*Transfer) Op() Op { return OpTransfer }

// Op implements LifecycleStep.
func (*Activate) Op() Op { return OpActivate }

// Op implements LifecycleStep.
func (*Retire) Op() Op { return OpRetire }

// Op implements LifecycleStep.
func (*Return) Op() Op { return OpReturn }

func (a *Rekey) check() error {
	if len(a.Certificate) == 0 {
		return errors.New("no certificate")
	}
	if len(a.SPKI) > profile.MaxSPKI {
		return fmt.Errorf("the public key is too large: %d bytes", len(a.SPKI))
	}
	switch r := a.Rework; {
	case r == nil && a.Alg == 0:
		return errors.New("the proof of possession has no algorithm")
	case r == nil:
		return checkProof(a.Proof)
	case a.Alg != 0 || len(a.Proof)+len(a.SPKI) > 0 || a.Evidence == nil || len(r.Path) > maxReworkPath ||
		r.Attested && a.CA == nil:
		return errors.New("the fields of the rekey do not fit a rework batch")
	}
	return nil
}

func (a *Activate) check() error {
	if a.Attested != nil {
		if len(a.SPKI) > 0 || a.Alg != 0 || len(a.Proof) > 0 {
			return errors.New("an activation must not have both an attestation and a proof of possession")
		}
		return nil
	}
	if a.Alg == 0 {
		return errors.New("the proof of possession has no algorithm")
	}
	if len(a.SPKI) == 0 || len(a.SPKI) > profile.MaxSPKI {
		return fmt.Errorf("invalid size of the public key: %d bytes", len(a.SPKI))
	}
	return checkProof(a.Proof)
}

func (*Transfer) check() error { return nil }
func (*Retire) check() error   { return nil }
func (*Return) check() error   { return nil }

func checkProof(sig []byte) error {
	if n := len(sig); n < 64 || n > profile.MaxSignature {
		return fmt.Errorf("invalid size of the proof of possession: %d bytes", n)
	}
	return nil
}

// ProofContext is the domain separation prefix of [ProofMessage].
const ProofContext = "quorate/possession/1\n"

// ProofMessage returns the message that a device signs to prove possession of its key:
//
//	ProofContext || channel (32 bytes) || operation (1) || org (16) || target (32) || previous (u64)
//
// The message is bound to one organisation and one point in the device's history, so the proof cannot be replayed.
func ProofMessage(channel Hash, org OrgID, step LifecycleStep) []byte {
	target, previous := step.Follows()
	b := append([]byte(ProofContext), channel[:]...)
	b = append(b, byte(step.Op()))
	b = append(b, org[:]...)
	b = append(b, target[:]...)
	return binary.BigEndian.AppendUint64(b, previous)
}

// PublicationOf returns the publication that a Publish, Rekey or Issue operation makes, or nil for any other operation.
// args is a result of [ParseBody].
func PublicationOf(args any) *Publish {
	if a, ok := args.(publisher); ok {
		return a.publication()
	}
	return nil
}

// ChangeOf returns the status change that an operation implies for earlier log entries, or nil if it implies none.
// Besides a StatusChange itself, lifecycle steps revoke entries, and an Issue may supersede a device's oldest operator
// certificate. args is a result of [ParseBody].
func ChangeOf(args any) *StatusChange {
	if a, ok := args.(statusChanger); ok {
		return a.change()
	}
	return nil
}
