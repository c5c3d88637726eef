package record

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// An Org is a registered organisation.
type Org struct {
	ledger.Organisation
	LogIndex uint64 `cbor:"20,keyasint"`           // log index of the operation or proposal that registered it
	Decision uint64 `cbor:"21,keyasint,omitempty"` // log index of the deciding vote, if there was a proposal

	State           ledger.OrgState  `cbor:"22,keyasint,omitempty"`
	BulkRevocations []BulkRevocation `cbor:"23,keyasint,omitempty"` // bulk revocations, oldest first

	// Repairing is set while the organisation is suspended, once the members have replaced its admins after all its
	// other keys were disabled. It can then remove a thief's token keys before anybody trusts it again.
	Repairing bool `cbor:"24,keyasint,omitempty"`
}

// A GrantedNamespace is a granted namespace.
type GrantedNamespace struct {
	ledger.Namespace
	LogIndex uint64 `cbor:"20,keyasint"` // log index of the operation or proposal that granted it
	Decision uint64 `cbor:"21,keyasint,omitempty"`
	Ended    uint64 `cbor:"22,keyasint,omitempty"` // log index of the entry that ended it; 0 while it is active
}

// Roles of a registered key.
const (
	KeyRoleLine       uint64 = 1
	KeyRoleAdmin      uint64 = 2
	KeyRoleGovernance uint64 = 3
	KeyRoleRetired    uint64 = 4 // a former admin key, which can neither sign nor be registered again
	KeyRoleCA         uint64 = 5 // a registered CA's key, which signs certificates but not transactions
)

// A RegisteredKey is a key that may sign transactions, or the key of a registered CA.
type RegisteredKey struct {
	Role   uint64          `cbor:"1,keyasint"`
	Owner  ledger.OrgID    `cbor:"2,keyasint"`
	SPKI   []byte          `cbor:"3,keyasint"`
	Line   *ledger.LineKey `cbor:"4,keyasint,omitempty"` // set for KeyRoleLine
	Member uint64          `cbor:"5,keyasint,omitempty"` // the member's number, for KeyRoleGovernance
	// log index of the operation or proposal that registered it
	LogIndex        uint64           `cbor:"6,keyasint"`
	Decision        uint64           `cbor:"7,keyasint,omitempty"`
	BulkRevocations []BulkRevocation `cbor:"8,keyasint,omitempty"` // bulk revocations of a line key or CA, oldest first

	// Unproven is set for an admin key that an organisation named when it was admitted, without proof of possession.
	// Another organisation can take the key over by proving possession.
	Unproven bool `cbor:"12,keyasint,omitempty"`
}

// Usage holds the counters of a key, organisation or batch that quotas are checked against.
type Usage struct {
	Day uint32 `cbor:"1,keyasint"` // UTC day of the daily counts
	// publications on that day; for a governance key, proposals and parts of sources
	Published uint64 `cbor:"2,keyasint"`
	Suspended uint64 `cbor:"3,keyasint"` // suspensions on that day
	Total     uint64 `cbor:"4,keyasint"`
	Work      uint64 `cbor:"12,keyasint,omitempty"` // work that an organisation declared for contract calls on that day

	Bytes ByteCount `cbor:"13,keyasint,omitzero"` // what an account or a key's reserve has added to the log

	// These fields list the endorsed entries for bulk revocation. Runs is the number of completed runs, which are
	// stored under RunKey. First and Count describe the latest run.
	Runs  uint64 `cbor:"5,keyasint,omitempty"`
	First uint64 `cbor:"6,keyasint,omitempty"`
	Count uint64 `cbor:"7,keyasint,omitempty"`
}

// A ByteCount is a leaky bucket of the bytes that a party has added to the log. It falls by the party's allowance in a
// day.
type ByteCount struct {
	_      struct{} `cbor:",toarray"`
	Used   uint64   // may exceed the allowance
	Second uint64   // the Unix time at which Used was computed
}

// At returns the count at a time, given the daily allowance in bytes.
func (c ByteCount) At(now ledger.Millis, allowance uint64) uint64 {
	const day = 24 * 60 * 60
	elapsed := max(uint64(now/1000), c.Second) - min(uint64(now/1000), c.Second) // A clock reset takes now back.
	return c.Used - min(c.Used, allowance/day*elapsed+allowance%day*elapsed/day)
}

// Add returns the count after adding bytes at a time.
func (c ByteCount) Add(bytes uint64, now ledger.Millis, allowance uint64) ByteCount {
	return ByteCount{Used: c.At(now, allowance) + bytes, Second: uint64(now / 1000)}
}

// A CA describes a registered CA. Its key is the SHA-256 of the CA certificate, which is itself stored only in
// the log entry.
type CA struct {
	Owner      ledger.OrgID   `cbor:"1,keyasint"`
	Key        ledger.Hash    `cbor:"2,keyasint"` // SHA-256 of its SPKI
	Name       []byte         `cbor:"3,keyasint"` // DER of the CA's subject name
	KeyBits    []byte         `cbor:"4,keyasint"` // content of the key's BIT STRING, which an OCSP CertID hashes
	Namespaces []ledger.OrgID `cbor:"5,keyasint,omitempty"`
	NotAfter   int64          `cbor:"6,keyasint"` // seconds since 1970
	LogIndex   uint64         `cbor:"7,keyasint"` // log index of the latest registration
	SPKI       []byte         `cbor:"8,keyasint,omitempty"`
	KeyID      []byte         `cbor:"9,keyasint,omitempty"`  // content of its subjectKeyIdentifier
	NotBefore  int64          `cbor:"10,keyasint,omitempty"` // seconds since 1970

	Coverage   ledger.Coverage   `cbor:"11,keyasint,omitempty"`
	Identifier ledger.Identifier `cbor:"15,keyasint,omitzero"`
}

// Retired reports whether the CA endorses no names.
func (ca *CA) Retired() bool {
	return ca.Coverage == ledger.ListedNamespaces && len(ca.Namespaces) == 0
}

// Line returns a line key that has only the CA's owner and namespaces.
func (ca *CA) Line() *ledger.LineKey {
	return &ledger.LineKey{Owner: ca.Owner, Namespaces: ca.Namespaces, Coverage: ca.Coverage}
}

// Countersigned reports whether certificates endorsed by this line key or CA also need the signatures of the owner's
// admins. They do if the key was bulk-revoked, or if its owner was bulk-revoked after the key was registered. owner may
// be nil if the owner's record is not available.
func (k *RegisteredKey) Countersigned(owner *Org) bool {
	if k.Role != KeyRoleLine && k.Role != KeyRoleCA {
		return false
	}
	return len(k.BulkRevocations) > 0 ||
		owner != nil &&
			slices.ContainsFunc(owner.BulkRevocations, func(c BulkRevocation) bool { return k.LogIndex < c.LogIndex })
}

// A ReaderKey is a key that may read a private channel.
type ReaderKey struct {
	RegisteredKey
	Organisation string // the name of its owner
}

// ReadReader returns the key with an id if it may read a private channel, and nil otherwise. An active organisation
// reads with its admin keys, its valid service keys with RightRead, and its governance key in the current member set.
// One that is repairing reads with the first two kinds, which are all new.
func ReadReader(get Getter, id ledger.Hash, now ledger.Millis) (*ReaderKey, error) {
	var k RegisteredKey
	var owner Org
	found, err := get.Into(KindRegistry, id[:], &k)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	found, err = get.Into(KindOrg, k.Owner[:], &owner)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	repairs := owner.Repairing && k.Role != KeyRoleGovernance
	if owner.State != ledger.OrgActive && !repairs {
		return nil, nil
	}
	reads := k.Role == KeyRoleAdmin ||
		k.Line != nil && k.Line.Rights&ledger.RightRead != 0 && k.Line.InForce(now) && !k.Countersigned(&owner)
	if k.Role == KeyRoleGovernance {
		var channel Channel
		var members ledger.MemberSet
		if _, err := get.Into(KindChannel, nil, &channel); err != nil {
			return nil, err
		}
		reads = ledger.Decode(channel.MemberSet, &members) == nil && members.GovernanceKey(id) != nil
	}
	if !reads {
		return nil, nil
	}
	return &ReaderKey{k, owner.Name}, nil
}
