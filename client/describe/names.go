package describe

import (
	"cmp"
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
)

// Names looks up the ids in an operation. Each function is optional, and returns its zero value for an id that it does
// not know. The description then shows the id in hexadecimal.
type Names struct {
	// Record returns the short name of the organisation, or the TYPE:VALUE of the namespace, with a hexadecimal id.
	Record func(id string) string
	// Key returns the role and owner of a key, such as "line key of acme-cells".
	Key func(id ledger.Hash) string
	// Device returns the device that has or had a key.
	Device func(key ledger.Hash) *client.Device
	// Admins returns the ids of an organisation's current admin keys.
	Admins func(org ledger.OrgID) []ledger.Hash
}

func lookUp[K, V any](f func(K) V, id K) (v V) {
	if f != nil {
		v = f(id)
	}
	return v
}

func (n Names) orgName(id ledger.OrgID) string {
	return cmp.Or(lookUp(n.Record, id.String()), "organisation "+id.String())
}

func (n Names) recordName(id ledger.OrgID) string {
	return cmp.Or(lookUp(n.Record, id.String()), id.String())
}

func (n Names) keyName(id ledger.Hash) string {
	return fmt.Sprintf("%s %x", cmp.Or(lookUp(n.Key, id), "key"), id)
}

// DeviceName returns the serial of the device with the given key, or else the key's id.
func (n Names) DeviceName(key ledger.Hash) string {
	if device := lookUp(n.Device, key); device != nil && device.Serial != "" {
		return device.Serial
	}
	return fmt.Sprintf("key %x", key)
}

// A Key describes a public key, so that a member can compare it with the key that its owner generated.
type Key struct {
	Owner     string `json:"owner"` // name of the organisation or member
	Role      string `json:"role"`  // "admin 1", "line", "CA", or the purpose of a member's key
	Algorithm string `json:"algorithm"`
	ID        string `json:"key_id"` // SHA-256 of the SubjectPublicKeyInfo, in hex
}

func newKey(owner, role string, spki []byte) Key {
	algorithm := "invalid key"
	if key, err := profile.ParseCertifiedKey(spki); err == nil {
		algorithm = key.Kind.String()
		if key.Kind == profile.RSA {
			algorithm = fmt.Sprintf("RSA-%d", key.Bits)
		}
	}
	return Key{Owner: owner, Role: role, Algorithm: algorithm, ID: fmt.Sprintf("%x", ledger.Sum(spki))}
}

// String returns the key's role, owner, algorithm and id.
func (k Key) String() string {
	return fmt.Sprintf("%s of %s: %s, key id %s", k.Role, k.Owner, k.Algorithm, k.ID)
}

// PurposeName returns the name of a member key's purpose, such as "cosigning".
func PurposeName(purpose uint64) string {
	return map[uint64]string{
		ledger.KeyLog: "log", ledger.KeyCosigning: "cosigning", ledger.KeyBlock: "block", ledger.KeyTLS: "tls",
		ledger.KeyResponder: "responder", ledger.KeyGovernance: "governance", ledger.KeyMLDSA: "mldsa",
	}[purpose]
}

// MemberKeys returns all keys of the members, in the order of their purposes.
func MemberKeys(members ...ledger.Member) (keys []Key) {
	for _, m := range members {
		for p := ledger.KeyLog; p <= ledger.LastKey; p++ {
			keys = append(keys, newKey(m.Name, PurposeName(p), m.Keys[p]))
		}
	}
	return keys
}
