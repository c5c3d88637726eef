package ledger

import (
	"errors"
	"fmt"
	"slices"
)

// Operations by which members, and organisations' admins, change what is registered.
const (
	OpOrganisationChange Op = 71 // within a proposal; admin keys also by the organisation's admins
	OpNamespaceChange    Op = 72 // within a proposal; what was delegated is also taken back by who delegated it
	OpCutOff             Op = 73 // within a proposal; also by the owner's admins
)

// Limits of what admins register without a vote.
const (
	MaxDelegations = 256 // namespaces in force that are delegated from one
	MaxCuts        = 64  // cut-offs of one line key or organisation
	// MaxCutOffs bounds the cut-offs in one transaction, including those in its proposals. Each may revoke all that
	// somebody ever vouched for, and every member does that work before the next block.
	MaxCutOffs = 16
	// MaxOrganisationKeys bounds the line keys and admin keys of one organisation, including those no longer in use,
	// because each stays in every member's memory. The members can still replace the admin keys by vote, and the keys
	// from before that vote no longer count.
	MaxOrganisationKeys = 1024
	// MaxDelegated bounds the namespaces that one organisation has delegated, including those that have ended. They
	// stay in memory as well, and a delegated namespace may be delegable again.
	MaxDelegated = 1024
)

// CutOffs counts the cut-offs among operations, those in proposals too.
func CutOffs(bodies [][]byte) (n int) {
	for _, raw := range bodies {
		switch a := late(raw).(type) {
		case *CutOff:
			n++
		case *Propose:
			for _, inner := range a.Bodies {
				if _, ok := late(inner).(*CutOff); ok {
					n++
				}
			}
		}
	}
	return n
}

// UndoesCutOffs reports whether a transaction may undo a cut-off: it is all or nothing, and has one, or a vote that may
// decide on some, with something else that may be refused.
func UndoesCutOffs(tx *Parsed) bool {
	return tx.Tx.Mode == AllOrNothing && len(tx.Bodies) > 1 && (CutOffs(tx.Bodies) > 0 ||
		slices.ContainsFunc(tx.Bodies, func(raw []byte) bool { return len(raw) > 2 && raw[0] == 0x82 && raw[1] == 0x18 && Op(raw[2]) == OpVote }))
}

// Revokes reports whether a transaction has a revocation or a cut-off: those go before all else, and are held until
// they are decided.
func Revokes(tx *Parsed) bool { return slices.ContainsFunc(tx.Bodies, IsRevocation) }

// IsRevocation reports whether a body is that of a revocation or a cut-off.
func IsRevocation(raw []byte) bool {
	_, args, err := ParseBody(raw)
	if err != nil {
		return false
	}
	if c, ok := args.(*StatusChange); ok {
		return c.Action == Revoke
	}
	_, cutsOff := args.(*CutOff)
	return cutsOff
}

// late parses a body when it begins as a cut-off or a proposal does: nearly none does, and all are asked.
func late(raw []byte) any {
	if len(raw) < 3 || raw[0] != 0x82 || raw[1] != 0x18 || Op(raw[2]) != OpCutOff && Op(raw[2]) != OpPropose {
		return nil
	}
	_, args, err := ParseBody(raw)
	if err != nil {
		return nil
	}
	return args
}

// OrgState is whether an organisation may publish.
type OrgState uint64

const (
	OrgActive    OrgState = 0
	OrgSuspended OrgState = 1 // publishes and registers nothing; still revokes. The members end it
	OrgEnded     OrgState = 2 // as suspended, for ever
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

// OrganisationChange changes what an organisation is, or may do; what is not named stays. Its name never changes.
type OrganisationChange struct {
	Organisation OrgID     `cbor:"1,keyasint"`
	LegalName    *string   `cbor:"2,keyasint,omitempty"`
	Roles        *uint64   `cbor:"3,keyasint,omitempty"`
	Profiles     *[]uint64 `cbor:"4,keyasint,omitempty"`
	QuotaDay     *uint64   `cbor:"5,keyasint,omitempty"`
	QuotaTotal   *uint64   `cbor:"6,keyasint,omitempty"`
	LegacyRSA    *bool     `cbor:"7,keyasint,omitempty"`
	State        *OrgState `cbor:"8,keyasint,omitempty"`
	Admins       []Admin   `cbor:"9,keyasint,omitempty"`  // all admin keys from then on; with AdminM
	AdminM       uint64    `cbor:"10,keyasint,omitempty"` // admin signatures needed from then on
	SM2          *bool     `cbor:"11,keyasint,omitempty"`
}

// Granted reports whether anything but the admin keys changes: what the organisation was given by vote.
func (c *OrganisationChange) Granted() bool {
	return c.LegalName != nil || c.Roles != nil || c.Profiles != nil || c.QuotaDay != nil || c.QuotaTotal != nil || c.LegacyRSA != nil ||
		c.SM2 != nil || c.State != nil
}

// Admin is an admin key. One that is new to the organisation shows that its holder agreed; one that stays says no more
// than its SPKI.
type Admin struct {
	_          struct{} `cbor:",toarray"`
	SPKI       []byte
	Alg        int64  // of the possession signature; 0 when there is none
	Possession []byte // over AdminMessage; empty for a key that stays
}

// AdminMessage is what the possession signature of a new admin key covers.
func AdminMessage(org OrgID, spki []byte) []byte {
	return append(append([]byte("quorate/admin-key/1\n"), org[:]...), spki...)
}

// NamespaceAction is what becomes of a namespace.
type NamespaceAction uint64

const (
	EndNamespace      NamespaceAction = 1 // with all that is delegated from it
	TransferNamespace NamespaceAction = 2 // to another owner; what is published keeps its voucher
)

// NamespaceChange ends a namespace or gives it to another organisation. The names of one that was delegated fall back
// to where they were delegated from.
type NamespaceChange struct {
	Namespace OrgID           `cbor:"1,keyasint"`
	Action    NamespaceAction `cbor:"2,keyasint"`
	Owner     *OrgID          `cbor:"3,keyasint,omitempty"` // of a transfer: the new one
	Evidence  *Evidence       `cbor:"4,keyasint,omitempty"` // of a transfer: how the new owner's control was checked
}

// Methods of checking that an organisation controls a name.
const (
	MethodDNS      uint64 = 1 // a TXT record
	MethodRegistry uint64 = 2 // an entry of a public registry
	MethodContract uint64 = 3 // a document between the parties
)

// Evidence is how control of a namespace was checked: claimed by who registers it, and voted on with it.
type Evidence struct {
	Method   uint64 `cbor:"1,keyasint"`
	Document Hash   `cbor:"2,keyasint"` // SHA-256 of what was seen
	Checked  Millis `cbor:"3,keyasint"`
}

func (e *Evidence) check() error {
	if e != nil && (e.Method < MethodDNS || e.Method > MethodContract) {
		return fmt.Errorf("control checked by method %d", e.Method)
	}
	return nil
}

// CutOff is a bulk revocation. It revokes the certificates of a line key, a CA, an organisation or a batch from a leaf on,
// and stops further publications.
type CutOff struct {
	Scope  Scope  `cbor:"1,keyasint"` // ScopeBatch, ScopeLineKey, ScopeCA or ScopeOrganisation
	Target []byte `cbor:"2,keyasint"` // id of the line key or of the CA's key (32 bytes), of the batch (20) or of the organisation (16)
	From   uint64 `cbor:"3,keyasint"` // first leaf
	Reason uint64 `cbor:"4,keyasint"` // RFC 5280
}

// CutEffect is a cut-off as it took effect, in the leaf that brought it.
type CutEffect struct {
	_      struct{} `cbor:",toarray"`
	Scope  Scope
	Target []byte
	From   uint64
	Reason uint64
	Runs   uint64 // runs of leaves that are revoked
	Leaves uint64 // leaves in them
	Hash   Hash   // RFC 6962 tree hash over the encoded runs, in order
}

// Covers reports whether a publication at a leaf, of these effects, is revoked by this cut-off, which the leaf at
// brought: who vouched for it is cut off, a line key as a line key and a CA as a CA, or its owner.
func (c *CutEffect) Covers(leaf, at uint64, p *Effects) bool {
	if !c.spans(leaf, at) {
		return false
	}
	switch c.Scope {
	case ScopeLineKey, ScopeCA:
		if c.Scope == ScopeLineKey && p.ServiceKey != nil {
			return string(p.ServiceKey[:]) == string(c.Target)
		}
		return p.Voucher != nil && string(p.Voucher[:]) == string(c.Target) && (p.Evidence == EvidenceChain) == (c.Scope == ScopeCA)
	case ScopeBatch:
		return p.Batch != nil && string(p.Batch[:]) == string(c.Target)
	case ScopeOrganisation:
		return p.Owner != nil && string(p.Owner[:]) == string(c.Target)
	}
	return false
}

func (c *CutEffect) spans(leaf, at uint64) bool { return c.From <= leaf && leaf < at }

// CutSpanning is the first of a leaf's cut-offs whose leaves span one; nil when there is none.
func (e *Effects) CutSpanning(leaf, at uint64) *CutEffect {
	for i := range e.Cuts {
		if e.Cuts[i].spans(leaf, at) {
			return &e.Cuts[i]
		}
	}
	return nil
}

// Cut is a cut-off in the record of a line key, CA's key or organisation. What it vouched for at leaves from From on
// and before Leaf is revoked.
type Cut struct {
	_         struct{} `cbor:",toarray"`
	From      uint64
	Leaf      uint64 // that brought it: the cut-off, or the vote that decided
	Time      Millis // block time
	Reason    uint64 // RFC 5280
	Authority Authority
}

// Covers reports whether the cut-off revoked a leaf that its line key or organisation vouched for.
func (c *Cut) Covers(leaf uint64) bool { return c.From <= leaf && leaf < c.Leaf }

// CutOff gives the certificates of a key the status they have: a KeyRecord says nothing of the cut-offs of who vouched.
// cuts finds those of a line key, a CA's key, an organisation or a batch, by its id. What was revoked by itself
// keeps its own date, because it was so before: nothing that is cut off is revoked again. Else the first cut-off that
// covers a certificate is its cause. Whoever reads the status of a KeyRecord reads it after this.
func (k *KeyRecord) CutOff(cuts func(target []byte) ([]Cut, error)) error {
	owners, err := cuts(k.Owner[:])
	if err != nil {
		return err
	}
	for i := range k.Certificates {
		t := &k.Certificates[i]
		if t.Status == Revoked {
			continue
		}
		lines, err := cuts(t.Voucher[:])
		if err != nil {
			return err
		}
		var batch []Cut
		if t.Batch != (BatchID{}) {
			if batch, err = cuts(t.Batch[:]); err != nil {
				return err
			}
		}
		var first *Cut
		for _, list := range [][]Cut{lines, owners, batch} {
			for j := range list {
				if c := &list[j]; c.Covers(t.Leaf) && (first == nil || c.Leaf < first.Leaf) {
					first = c
				}
			}
		}
		if first != nil {
			t.Status, t.Cause, t.Since, t.Reason, t.Authority = Revoked, first.Leaf, first.Time, first.Reason, first.Authority
		}
	}
	return nil
}

// CutsOf reads the cut-offs of a line key, CA's key, organisation or batch, by its id. get reads one record, and returns
// false if there is none.
func CutsOf(target []byte, get func(kind RecordKind, key []byte, into any) (bool, error)) ([]Cut, error) {
	if len(target) == len(BatchID{}) {
		var b BatchRecord
		_, err := get(RecordBatch, target, &b)
		return b.Cuts, err
	}
	if len(target) == len(OrgID{}) {
		var o OrgRecord
		_, err := get(RecordOrg, target, &o)
		return o.Cuts, err
	}
	var k RegisteredKey
	_, err := get(RecordRegistry, target, &k)
	return k.Cuts, err
}

// Countersigned reports whether what a line key or a CA vouches for needs the signatures of its owner's admins. It does
// if the key was cut off, or if its owner was cut off after the key was registered. owner is the owner's record, or nil
// if that is not known.
func (k *RegisteredKey) Countersigned(owner *OrgRecord) bool {
	if k.Role != KeyRoleLine && k.Role != KeyRoleCA {
		return false
	}
	return len(k.Cuts) > 0 || owner != nil && slices.ContainsFunc(owner.Cuts, func(c Cut) bool { return k.Leaf < c.Leaf })
}

// VouchedRun is consecutive leaves of one transaction that one line key, or CA, vouched for.
type VouchedRun struct {
	_     struct{} `cbor:",toarray"`
	First uint64
	Count uint64
}

func checkOrganisationChange(c *OrganisationChange) error {
	switch {
	case !c.Granted() && c.Admins == nil && c.AdminM == 0:
		return errors.New("nothing to change")
	case (len(c.Admins) == 0) != (c.AdminM == 0):
		return errors.New("admin keys and their number needed go together")
	case len(c.Admins) > 16:
		return fmt.Errorf("%d admin keys", len(c.Admins))
	case c.State != nil && *c.State > OrgEnded:
		return fmt.Errorf("%v", *c.State)
	}
	return nil
}

func checkNamespaceChange(c *NamespaceChange) error {
	if c.Action != EndNamespace && c.Action != TransferNamespace {
		return fmt.Errorf("namespace action %d", c.Action)
	}
	if (c.Action == TransferNamespace) != (c.Owner != nil) || c.Action == EndNamespace && c.Evidence != nil {
		return errors.New("a new owner and evidence go with a transfer, and only with it")
	}
	return c.Evidence.check()
}

func checkCutOff(c *CutOff) error {
	size := len(Hash{})
	switch c.Scope {
	case ScopeLineKey, ScopeCA:
	case ScopeBatch:
		size = len(BatchID{})
	case ScopeOrganisation:
		size = len(OrgID{})
	default:
		return fmt.Errorf("a cut-off of scope %d", c.Scope)
	}
	if len(c.Target) != size {
		return fmt.Errorf("a target of %d bytes", len(c.Target))
	}
	return nil
}
