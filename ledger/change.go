package ledger

import (
	"errors"
	"fmt"
	"slices"
)

// Operations that change existing registrations.
const (
	OpOrganisationChange Op = 71 // in a proposal; an organisation's admins may also change their own keys
	OpNamespaceChange    Op = 72 // only in a proposal
	OpBulkRevocation     Op = 73 // in a proposal, or signed by the owner's admins
)

// Limits on the changes that admins can make without a vote.
const (
	MaxBulkRevocationsPerTarget = 64 // bulk revocations per line key or organisation
	// MaxBulkRevocationsPerTx bounds the bulk revocations in one transaction, including those in its proposals. Each
	// may revoke every certificate that a key has endorsed, and every member must do that before the next block.
	MaxBulkRevocationsPerTx = 16
	// MaxOrganisationKeys bounds the line keys and admin keys of one organisation, including those no longer in use,
	// because each stays in every member's memory. The members can still replace the admin keys by vote, and the keys
	// from before that vote no longer count.
	MaxOrganisationKeys = 1024
)

// CountBulkRevocations counts the bulk revocations among the operation bodies, including those inside proposals.
func CountBulkRevocations(bodies [][]byte) (n int) {
	for _, raw := range bodies {
		switch a := parseBulkRevocationOrProposal(raw).(type) {
		case *BulkRevocation:
			n++
		case *Propose:
			for _, inner := range a.Bodies {
				if _, ok := parseBulkRevocationOrProposal(inner).(*BulkRevocation); ok {
					n++
				}
			}
		}
	}
	return n
}

// UndoesBulkRevocations reports whether executing tx might require rolling back a bulk revocation. This can happen in
// an all-or-nothing transaction with several operations, if one of them is a bulk revocation or a vote that might enact
// one.
func UndoesBulkRevocations(tx *Parsed) bool {
	return tx.Tx.Mode == AllOrNothing && len(tx.Bodies) > 1 && (CountBulkRevocations(tx.Bodies) > 0 ||
		slices.ContainsFunc(tx.Bodies, func(raw []byte) bool {
			return len(raw) > 2 && raw[0] == 0x82 && raw[1] == 0x18 && Op(raw[2]) == OpVote
		}))
}

// Revokes reports whether tx contains a revocation or a bulk revocation. A queue puts such a transaction before the
// others of the same key.
func Revokes(tx *Parsed) bool { return slices.ContainsFunc(tx.Bodies, IsRevocation) }

// IsRevocation reports whether raw is the body of a revocation or a bulk revocation.
func IsRevocation(raw []byte) bool {
	if !Announces(raw, OpStatus) && !Announces(raw, OpBulkRevocation) {
		return false
	}
	_, args, err := ParseBody(raw)
	if err != nil {
		return false
	}
	if c, ok := args.(*StatusChange); ok {
		return c.Action == Revoke
	}
	_, bulkRevokes := args.(*BulkRevocation)
	return bulkRevokes
}

// parseBulkRevocationOrProposal parses raw if it is the body of a bulk revocation or a proposal, and returns nil
// otherwise. It checks the first bytes before parsing, because it is called for every body and few bodies match.
func parseBulkRevocationOrProposal(raw []byte) any {
	if len(raw) < 3 || raw[0] != 0x82 || raw[1] != 0x18 || Op(raw[2]) != OpBulkRevocation && Op(raw[2]) != OpPropose {
		return nil
	}
	_, args, err := ParseBody(raw)
	if err != nil {
		return nil
	}
	return args
}

// OrgState says whether an organisation may publish certificates.
type OrgState uint64

const (
	OrgActive    OrgState = 0
	OrgSuspended OrgState = 1 // may revoke, but not publish or register, until the members reinstate it
	OrgEnded     OrgState = 2 // like OrgSuspended, but permanent
)

func (s OrgState) String() string {
	switch s {
	case OrgActive:
		return "active"
	case OrgSuspended:
		return "suspended"
	case OrgEnded:
		return "ended"
	}
	return fmt.Sprintf("state-%d", uint64(s))
}

// OrganisationChange changes an organisation's registration. Fields that are not set keep their values. The short name
// cannot be changed.
type OrganisationChange struct {
	Organisation OrgID     `cbor:"1,keyasint"`
	LegalName    *string   `cbor:"2,keyasint,omitempty"`
	Roles        *uint64   `cbor:"3,keyasint,omitempty"`
	Profiles     *[]uint64 `cbor:"4,keyasint,omitempty"`
	QuotaDay     *uint64   `cbor:"5,keyasint,omitempty"`
	QuotaTotal   *uint64   `cbor:"6,keyasint,omitempty"`
	LegacyRSA    *bool     `cbor:"7,keyasint,omitempty"`
	State        *OrgState `cbor:"8,keyasint,omitempty"`
	Admins       []Admin   `cbor:"9,keyasint,omitempty"`  // the complete new list of admin keys; requires AdminM
	AdminM       uint64    `cbor:"10,keyasint,omitempty"` // the new number of admin signatures required
	SM2          *bool     `cbor:"11,keyasint,omitempty"`
	AllowanceMiB *uint64   `cbor:"12,keyasint,omitempty"` // 0 returns to the default
}

func (c *OrganisationChange) weight() (weight uint64) {
	for _, admin := range c.Admins {
		weight += twice * proofWeight(admin.Alg, admin.Possession)
	}
	return weight
}

// Granted reports whether c changes anything other than the admin keys. Such changes need a vote.
func (c *OrganisationChange) Granted() bool {
	return c.LegalName != nil || c.Roles != nil || c.Profiles != nil || c.QuotaDay != nil || c.QuotaTotal != nil ||
		c.LegacyRSA != nil ||
		c.SM2 != nil || c.State != nil || c.AllowanceMiB != nil
}

// An Admin is an admin key in an [OrganisationChange]. A key that is new to the organisation needs a proof of
// possession. An existing key needs only its SPKI.
type Admin struct {
	_          struct{} `cbor:",toarray"`
	SPKI       []byte
	Alg        int64  // COSE algorithm of Possession; 0 for an existing key
	Possession []byte // signature over AdminMessage; empty for an existing key
}

// AdminMessage returns the message that a new admin key signs as its proof of possession.
func AdminMessage(org OrgID, spki []byte) []byte {
	return append(append([]byte("quorate/admin-key/1\n"), org[:]...), spki...)
}

// NamespaceAction is the kind of a [NamespaceChange].
type NamespaceAction uint64

const (
	EndNamespace      NamespaceAction = 1 // frees its names
	TransferNamespace NamespaceAction = 2 // changes the owner; published certificates keep their endorser
)

// NamespaceChange ends a namespace or transfers it to another organisation.
type NamespaceChange struct {
	Namespace OrgID           `cbor:"1,keyasint"`
	Action    NamespaceAction `cbor:"2,keyasint"`
	Owner     *OrgID          `cbor:"3,keyasint,omitempty"` // transfers only: the new owner
	Evidence  *Evidence       `cbor:"4,keyasint,omitempty"` // transfers only: how the new owner's control was checked
}

// Methods of checking that an organisation controls a name.
const (
	MethodDNS      uint64 = 1 // a TXT record
	MethodRegistry uint64 = 2 // an entry of a public registry
	MethodContract uint64 = 3 // a document between the parties
)

// Evidence describes how an organisation's control of a namespace was checked. The registrant supplies it, and the
// members vote on it with the registration.
type Evidence struct {
	Method   uint64 `cbor:"1,keyasint"`
	Document Hash   `cbor:"2,keyasint"` // SHA-256 of the record or document that was checked
	Checked  Millis `cbor:"3,keyasint"`
}

func (e *Evidence) check() error {
	if e != nil && (e.Method < MethodDNS || e.Method > MethodContract) {
		return fmt.Errorf("unknown method %d for checking control of a namespace", e.Method)
	}
	return nil
}

// A BulkRevocation revokes the certificates of a line key, a CA, an organisation or a batch that were published at or
// after a log index, and stops further publications.
type BulkRevocation struct {
	Scope Scope `cbor:"1,keyasint"` // ScopeBatch, ScopeLineKey, ScopeCA or ScopeOrganisation
	// Target is the id of the line key or CA key (32 bytes), the batch (20 bytes) or the organisation (16 bytes).
	Target []byte `cbor:"2,keyasint"`
	From   uint64 `cbor:"3,keyasint"` // first log index to revoke
	Reason uint64 `cbor:"4,keyasint"` // RFC 5280 reason code
}

// A BulkRevocationEffect describes a bulk revocation in the log entry that enacted it.
type BulkRevocationEffect struct {
	_       struct{} `cbor:",toarray"`
	Scope   Scope
	Target  []byte
	From    uint64
	Reason  uint64
	Runs    uint64 // number of runs of revoked entries
	Entries uint64 // total number of entries in those runs
	Hash    Hash   // RFC 6962 tree hash over the encoded runs, in order
}

// Covers reports whether this bulk revocation, enacted at log index at, revokes the publication at the given log index.
// p holds the publication's effects. The index must be in range, and the target must be the publication's endorser,
// service key, batch or owner, as the scope requires.
func (c *BulkRevocationEffect) Covers(index, at uint64, p *Effects) bool {
	if !c.spans(index, at) {
		return false
	}
	switch c.Scope {
	case ScopeLineKey, ScopeCA:
		if c.Scope == ScopeLineKey && p.ServiceKey != nil {
			return string(p.ServiceKey[:]) == string(c.Target)
		}
		return p.Endorser != nil && string(p.Endorser[:]) == string(c.Target) &&
			(p.Evidence == EvidenceChain) == (c.Scope == ScopeCA)
	case ScopeBatch:
		return p.Batch != nil && string(p.Batch[:]) == string(c.Target)
	case ScopeOrganisation:
		return p.Owner != nil && string(p.Owner[:]) == string(c.Target)
	}
	return false
}

func (c *BulkRevocationEffect) spans(index, at uint64) bool { return c.From <= index && index < at }

// BulkRevocationSpanning returns the first bulk revocation in e whose range includes the given log index, or nil. at is
// the index of the entry that e belongs to.
func (e *Effects) BulkRevocationSpanning(index, at uint64) *BulkRevocationEffect {
	for i := range e.BulkRevocations {
		if e.BulkRevocations[i].spans(index, at) {
			return &e.BulkRevocations[i]
		}
	}
	return nil
}

func (c *OrganisationChange) check() error {
	switch {
	case !c.Granted() && c.Admins == nil && c.AdminM == 0:
		return errors.New("nothing to change")
	case (len(c.Admins) == 0) != (c.AdminM == 0):
		return errors.New("the admin keys and the number of required signatures must be set together")
	case len(c.Admins) > 16:
		return fmt.Errorf("too many admin keys: %d", len(c.Admins))
	case c.State != nil && *c.State > OrgEnded:
		return fmt.Errorf("%v", *c.State)
	}
	return nil
}

func (c *NamespaceChange) check() error {
	if c.Action != EndNamespace && c.Action != TransferNamespace {
		return fmt.Errorf("unknown namespace action %d", c.Action)
	}
	if (c.Action == TransferNamespace) != (c.Owner != nil) || c.Action == EndNamespace && c.Evidence != nil {
		return errors.New("a transfer requires a new owner, and only a transfer may have a new owner or evidence")
	}
	return c.Evidence.check()
}

func (c *BulkRevocation) check() error {
	size := len(Hash{})
	switch c.Scope {
	case ScopeLineKey, ScopeCA:
	case ScopeBatch:
		size = len(BatchID{})
	case ScopeOrganisation:
		size = len(OrgID{})
	default:
		return fmt.Errorf("scope %d is not valid for a bulk revocation", c.Scope)
	}
	if len(c.Target) != size {
		return fmt.Errorf("a target of %d bytes does not match the scope", len(c.Target))
	}
	return nil
}
