package ledger

import (
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
)

// OpCA registers an organisation's own CA, which then endorses the certificates that it issues. Registering the same
// certificate again replaces the CA's namespaces and its Identifier. A CA that covers no namespace is retired: it no
// longer endorses certificates.
const OpCA Op = 78

// Limits of registered CAs.
const (
	MaxCAs          = 1024 // CA certificates per organisation that are not retired, expired or bulk-revoked
	MaxCARecords    = 4096 // all CA certificates per organisation, because each stays in every member's memory
	MaxCANamespaces = 16   // namespaces per CA
)

// CA registers an organisation's CA certificate. The organisation's admins sign the transaction. The CA's key signs a
// proof of possession, so that an organisation cannot register a CA that it does not control.
type CA struct {
	Owner       OrgID  `cbor:"1,keyasint"`
	Certificate []byte `cbor:"2,keyasint"` // DER, 1 to MaxCertificate bytes (profile.ParseAuthority)
	// COSE algorithm of the possession signature, or profile.NativeSignature
	Alg        int64    `cbor:"3,keyasint"`
	Possession []byte   `cbor:"4,keyasint"`           // signature by the CA's key over CAMessage
	Namespaces []OrgID  `cbor:"5,keyasint,omitempty"` // the owner's namespaces in which the CA may endorse names
	Coverage   Coverage `cbor:"6,keyasint,omitempty"` // if it is not ListedNamespaces, Namespaces is empty

	Identifier Identifier `cbor:"10,keyasint,omitzero"` // what identifies the CA's devices
}

// Retired reports whether the registration lets the CA endorse no names.
func (a *CA) Retired() bool { return a.Coverage == ListedNamespaces && len(a.Namespaces) == 0 }

func (a *CA) weight() uint64 { return profile.PossessionWeight(a.Alg, a.Possession) }

func (a *CA) certificate() []byte { return a.Certificate }

// CAContext is the domain separation prefix of [CAMessage].
const CAContext = "quorate/ca/1\n"

// CAMessage returns the message that a CA's key signs to agree to its registration.
func CAMessage(owner OrgID, certificate []byte) []byte {
	b := append([]byte(CAContext), owner[:]...)
	return append(b, certificate...)
}

func (a *CA) check() error {
	switch {
	case len(a.Certificate) == 0 || len(a.Certificate) > MaxCertificate:
		return fmt.Errorf("invalid CA certificate size: %d bytes", len(a.Certificate))
	case len(a.Possession) < 64 || len(a.Possession) > profile.MaxSignature:
		return fmt.Errorf("invalid signature size: %d bytes", len(a.Possession))
	case len(a.Namespaces) > MaxCANamespaces:
		return fmt.Errorf("too many namespaces: %d", len(a.Namespaces))
	}
	if err := a.Coverage.Check(a.Namespaces); err != nil {
		return err
	}
	return a.Identifier.Check()
}
