package ledger

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// Limits of deployments and roles.
const (
	MaxSourcePart = 16_000 // bytes
	MaxParameters = 8_192  // bytes
	MaxRoleScope  = 128    // bytes
	MaxOwnRoles   = 32     // roles that one organisation gives one key in one contract
)

// Source stores a part of a contract's source text under its SHA-256. A whole text may not fit in one operation.
type Source struct {
	Text []byte `cbor:"1,keyasint"`
}

func (a *Source) check() error {
	if len(a.Text) == 0 || len(a.Text) > MaxSourcePart {
		return fmt.Errorf("a part of a source has 1 to %d bytes", MaxSourcePart)
	}
	return nil
}

// Deploy installs or upgrades a contract. An upgrade keeps the contract's values and roles. Without parts, Deploy only
// pauses or resumes the contract.
type Deploy struct {
	Name       string `cbor:"1,keyasint"`
	Version    uint64 `cbor:"2,keyasint,omitempty"` // 1 for a new contract, and one more with each upgrade
	Parts      []Hash `cbor:"3,keyasint,omitempty"` // the source text is the concatenation of these
	Parameters []byte `cbor:"4,keyasint,omitempty"` // a record; see contract.EncodeValue
	Paused     bool   `cbor:"5,keyasint,omitempty"`
}

// Check checks the sizes of the deployment's fields.
func (d *Deploy) Check() error {
	switch {
	case !ValidName(d.Name):
		return fmt.Errorf("%.40q is not a contract name: use 1 to 32 lower-case letters, digits and hyphens", d.Name)
	case len(d.Parts) > contract.MaxSource/MaxSourcePart:
		return fmt.Errorf("the source is larger than %d bytes", contract.MaxSource)
	case len(d.Parameters) > MaxParameters:
		return fmt.Errorf("the parameters are larger than %d bytes", MaxParameters)
	case (len(d.Parts) == 0) != (d.Version == 0), len(d.Parts) == 0 && len(d.Parameters) > 0:
		return errors.New("a source and a version go together, and parameters need both")
	}
	return nil
}

// SplitSource returns the bodies of the operations that store a source text, and the parts that a Deploy then names.
func SplitSource(source []byte) (bodies [][]byte, parts []Hash) {
	for part := range slices.Chunk(source, MaxSourcePart) {
		bodies = append(bodies, EncodeBody(OpSource, Source{Text: part}))
		parts = append(parts, Sum(part))
	}
	return bodies, parts
}

// Appoint gives a key a role in a contract, or withdraws it. The organisation's admins sign it. For a bare key, the
// organisation's service key with RightAppoint may sign instead. That key needs a CallRight for the contract. To
// withdraw a role, a right that has ended is enough.
type Appoint struct {
	Contract     string `cbor:"1,keyasint"`
	Organisation OrgID  `cbor:"2,keyasint"`
	Key          Hash   `cbor:"3,keyasint"`           // SHA-256 of the SubjectPublicKeyInfo
	Role         string `cbor:"4,keyasint,omitempty"` // if empty, a withdrawal ends all roles from this organisation
	Scope        string `cbor:"5,keyasint,omitempty"` // a withdrawal without a scope ends the role in every scope
	Withdraw     bool   `cbor:"6,keyasint,omitempty"`
}

// Check checks the sizes of the appointment's fields.
func (a *Appoint) Check() error {
	switch {
	case !ValidName(a.Contract):
		return fmt.Errorf("%.40q is not the name of a contract", a.Contract)
	case !shortText(a.Role, 0, contract.MaxName) || a.Role == "" && !a.Withdraw:
		return fmt.Errorf("a role's name has 1 to %d bytes of UTF-8", contract.MaxName)
	case !shortText(a.Scope, 0, MaxRoleScope):
		return fmt.Errorf("a scope has at most %d bytes of UTF-8", MaxRoleScope)
	}
	return nil
}
