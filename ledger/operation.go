package ledger

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger/internal/fastcbor"
	"github.com/quorate-pki/quorate/reason"
)

// Op identifies the type of an operation. The values are part of the wire format and must not be renumbered.
type Op uint64

const (
	OpPublish      Op = 1
	OpStatus       Op = 2
	OpRekey        Op = 3
	OpTransfer     Op = 4
	OpActivate     Op = 5
	OpRetire       Op = 6
	OpReturn       Op = 7
	OpConsortium   Op = 64 // genesis only
	OpOrganisation Op = 65 // only in genesis or in a proposal
	OpNamespace    Op = 66 // only in genesis or in a proposal
	OpLineKey      Op = 67 // in genesis, or signed by the organisation's admins
	OpRule         Op = 76 // only within a proposal
)

// Publish adds a certificate to the log. A line key endorses a self-issued certificate. A registered CA endorses the
// certificates that it issued.
type Publish struct {
	Profile     uint64 `cbor:"1,keyasint"`
	Certificate []byte `cbor:"2,keyasint,omitempty"` // DER
	Commitment  *Hash  `cbor:"3,keyasint,omitempty"` // SHA-256(salt || DER); reserved, and currently rejected
	// CA is the SHA-256 of the endorsing CA's certificate, or nil if a line key endorses the certificate. If CA is set,
	// the certificate's own key or a line key of the CA's owner signs the transaction.
	CA *Hash `cbor:"4,keyasint,omitempty"`
	// Attested is the line key's statement that it verified a certificate request (RFC 2986) which the certificate's
	// key signed. It requires CA. The ledger cannot check the statement, so the key stays unproven.
	Attested bool `cbor:"5,keyasint,omitempty"`
}

func (p *Publish) check() error {
	if (len(p.Certificate) == 0) == (p.Commitment == nil) {
		return errors.New("a publication needs exactly one of a certificate and a commitment")
	}
	if p.CA != nil && p.Commitment != nil {
		return errors.New("a publication by commitment must not name a CA")
	}
	if p.Attested && p.CA == nil {
		return errors.New("a publication that attests possession must name a CA")
	}
	return nil
}

func (p *Publish) weight() uint64 { return profile.CertificateWeight(p.Certificate) }

func (p *Publish) certificate() []byte { return p.Certificate }

func (p *Publish) publication() *Publish { return p }

// Action is the kind of a [StatusChange].
type Action uint64

const (
	Revoke  Action = 1
	Suspend Action = 2
	Resume  Action = 3
)

// Status returns the status that results from the action.
func (a Action) Status() Status {
	switch a {
	case Revoke:
		return Revoked
	case Suspend:
		return Suspended
	}
	return Good
}

// Scope says what a status change covers.
type Scope uint64

const (
	ScopeCertificate Scope = 1
	ScopeKey         Scope = 2
	ScopeCustody     Scope = 3
	ScopeBatch       Scope = 4
	ScopeLineKey     Scope = 5
	ScopeCA          Scope = 6
	// ScopeOrganisation is valid only in bulk revocations.
	ScopeOrganisation Scope = 7
)

// Revocation reason codes (RFC 5280 section 5.3.1).
const (
	Unspecified        = 0
	KeyCompromise      = 1
	CACompromise       = 2
	AffiliationChanged = 3
	Superseded         = 4
	Cessation          = 5
	CertificateHold    = 6
	RemoveFromCRL      = 8
	PrivilegeWithdrawn = 9
	AACompromise       = 10
)

// StatusChange revokes, suspends or resumes certificates or a device's activation.
type StatusChange struct {
	Action   Action  `cbor:"1,keyasint"`
	Scope    Scope   `cbor:"2,keyasint"`
	Target   Hash    `cbor:"3,keyasint"`           // id of a record.Key, or the key id of an operator certificate
	LogIndex *uint64 `cbor:"4,keyasint,omitempty"` // log index of the certificate; only for ScopeCertificate
	// RFC 5280 code; CertificateHold to suspend, RemoveFromCRL to resume
	Reason     uint64  `cbor:"5,keyasint"`
	Invalidity *Millis `cbor:"6,keyasint,omitempty"` // when the signer believes the key was compromised; unverified
	Previous   *uint64 `cbor:"7,keyasint,omitempty"` // log index of the previous status change, for compare-and-swap
	SPKI       []byte  `cbor:"8,keyasint,omitempty"` // the target key, if that key signs the transaction
}

func (a *StatusChange) check() error {
	if a.Action < Revoke || a.Action > Resume || a.Scope < ScopeCertificate || a.Scope > ScopeCA {
		return fmt.Errorf("invalid action %d or scope %d", a.Action, a.Scope)
	}
	if (a.Scope == ScopeCertificate) != (a.LogIndex != nil) {
		return errors.New("a log index is required for the scope certificate, and not allowed for other scopes")
	}
	if len(a.SPKI) > profile.MaxSPKI {
		return fmt.Errorf("the public key is too large: %d bytes", len(a.SPKI))
	}
	return nil
}

func (a *StatusChange) change() *StatusChange { return a }

// NewestProtocolVersion is the newest protocol version that this build knows. A channel records its protocol version,
// and its members raise it by vote (see Parameters). A build stops before the first block of a version that it does not
// know.
//
// The build tag nextversion adds one version that changes one rule, so that tests can rehearse an upgrade.
const NewestProtocolVersion = newestProtocolVersion

// Consortium is the first operation of a genesis transaction. It names the channel and its initial members.
type Consortium struct {
	Name        string `cbor:"1,keyasint"` // e.g. quorate.example; no '+', no spaces
	Channel     string `cbor:"2,keyasint"` // [a-z0-9-]{1,32}
	RuleVersion uint64 `cbor:"3,keyasint"` // 1..NewestProtocolVersion
	MemberSet   []byte `cbor:"4,keyasint"` // the first MemberSet, encoded
	// Main is the id of the main channel, from which this one imports devices. It is nil if there is none.
	Main *Hash `cbor:"5,keyasint,omitempty"`
	// MainSet is the hash of the main channel's member set, from which this channel verifies proofs. See [Relay].
	MainSet *Hash `cbor:"6,keyasint,omitempty"`
	// Private makes the nodes serve only authenticated readers. See record.ReadReader.
	Private bool `cbor:"7,keyasint,omitempty"`
}

// Roles of an organisation, as bits.
const (
	RoleMember       uint64 = 1
	RoleVendor       uint64 = 2
	RoleOperator     uint64 = 4
	RoleRegulator    uint64 = 8
	RoleRelyingParty uint64 = 16
)

// Organisation registers an organisation.
type Organisation struct {
	Name       string   `cbor:"1,keyasint"` // short name, [a-z0-9-]{1,32}
	LegalName  string   `cbor:"2,keyasint"` // at most 128 bytes
	Roles      uint64   `cbor:"3,keyasint"`
	AdminKeys  [][]byte `cbor:"4,keyasint"` // SPKIs, 1..16
	AdminM     uint64   `cbor:"5,keyasint"` // admin signatures needed
	Profiles   []uint64 `cbor:"6,keyasint"`
	QuotaDay   uint64   `cbor:"7,keyasint"`            // publications per UTC day
	QuotaTotal uint64   `cbor:"8,keyasint"`            // publications in total
	LegacyRSA  bool     `cbor:"9,keyasint,omitempty"`  // may publish RSA 2048
	SM2        bool     `cbor:"10,keyasint,omitempty"` // may publish SM2 keys and signatures
	// AllowanceMiB is the allowance that the members granted, in MiB a day. 0 selects the default.
	AllowanceMiB uint64 `cbor:"11,keyasint,omitempty"`
}

// ObserverRoles are the roles that carry no privileges that others rely on.
const ObserverRoles = RoleRegulator | RoleRelyingParty

// Observer reports whether the organisation has only observer roles, and no profile.
func (o *Organisation) Observer() bool { return o.Roles&^ObserverRoles == 0 && len(o.Profiles) == 0 }

// Allowance returns how many bytes each of the organisation's keys may add to the log in a day, besides certificates
// and revocations. The default is 16 MiB, plus 1 KiB for each certificate of the daily quota unless the organisation is
// an observer. The result is at most 1 TiB and 16 MiB.
func (o *Organisation) Allowance() uint64 {
	const base, perCertificate = 16 << 20, 1 << 10
	switch {
	case o.AllowanceMiB > 0:
		return min(o.AllowanceMiB, 1<<20) << 20
	case o.Observer():
		return base
	}
	return base + perCertificate*min(o.QuotaDay, 1<<30)
}

// Namespace types.
const (
	NamespaceSerial uint64 = 1 // value is a prefix of device serials
	NamespaceDNS    uint64 = 2 // value is a DNS suffix, lower-case A-labels
	NamespacePLMN   uint64 = 4 // value is MCC and MNC, six digits, the MNC padded (15 is 015)
	// Types 3 and 5 are reserved for URI authorities and network identifiers (NIDs).
	NamespaceHardware uint64 = 6 // value is a dotted OID: the hwTypes (RFC 4108) at or below it
	NamespaceE164     uint64 = 7 // value is + and up to MaxRangeDigits digits: the phone numbers with this prefix
)

// MaxRangeDigits is the length limit of a range of phone numbers. It keeps single numbers off the log.
const MaxRangeDigits = 9

// Namespace grants an organisation the right to use a set of names.
type Namespace struct {
	Owner    OrgID     `cbor:"1,keyasint"`
	Type     uint64    `cbor:"2,keyasint"`
	Value    string    `cbor:"3,keyasint"`           // at most 253 bytes
	Evidence *Evidence `cbor:"6,keyasint,omitempty"` // how control was checked
}

func (a *Namespace) check() error { return a.Evidence.check() }

// A Range is a range of device serial numbers. Each consists of Prefix followed by a decimal number from Low to High.
type Range struct {
	_      struct{} `cbor:",toarray"`
	Prefix string   // at most 32 bytes
	Low    uint64
	High   uint64
}

// Rights of a line key, as bits.
const (
	RightPublish uint64 = 1
	RightSuspend uint64 = 2 // suspend the key's own recent publications
)

// LineKey registers a line key, which is a factory's signing key, or a service key (see [LineKey.IsService]).
type LineKey struct {
	Owner      OrgID    `cbor:"1,keyasint"`
	SPKI       []byte   `cbor:"2,keyasint"`           // P-256, P-384, Ed25519 or ML-DSA
	Alg        int64    `cbor:"3,keyasint"`           // COSE algorithm of Possession
	Possession []byte   `cbor:"4,keyasint"`           // signature over PossessionMessage
	Namespaces []OrgID  `cbor:"5,keyasint"`           // at most 16; see Coverage
	Profiles   []uint64 `cbor:"6,keyasint"`           // at most 32; if empty, all that the owner has
	Ranges     []Range  `cbor:"7,keyasint,omitempty"` // if empty, all serial numbers in its namespaces
	Rights     uint64   `cbor:"8,keyasint"`
	QuotaDay   uint64   `cbor:"9,keyasint"`            // publications per UTC day, or OwnerQuota
	QuotaTotal uint64   `cbor:"10,keyasint"`           // publications in total, or OwnerQuota
	NotBefore  Millis   `cbor:"11,keyasint,omitempty"` // block time from which the key is active
	Expires    Millis   `cbor:"12,keyasint,omitempty"` // block time from which the key is inactive; 0 means never

	// These are what a service key starts with. [CallRightChange] and [Appoint] change them later.
	Calls []CallRight   `cbor:"13,keyasint,omitempty"`
	Roles []InitialRole `cbor:"14,keyasint,omitempty"` // at most one for each contract

	Coverage Coverage `cbor:"15,keyasint,omitempty"` // with RightPublish, it must include a namespace or follow all
}

// OwnerQuota is the quota of a key that has no limit of its own. Such a key follows its owner's quota.
const OwnerQuota = math.MaxInt64

// Quotas returns how many certificates the key may publish per UTC day and in total, given its owner's current record.
// The owner's quotas apply as well.
func (l *LineKey) Quotas(owner *Organisation) (day, total uint64) {
	day = l.QuotaDay
	total = l.QuotaTotal
	if day == OwnerQuota {
		day = owner.QuotaDay
	}
	if total == OwnerQuota {
		total = owner.QuotaTotal
	}
	return day, total
}

// Covers reports whether the key may endorse names in a namespace of its owner that has this type and id.
func (l *LineKey) Covers(kind uint64, id OrgID) bool {
	return l.Coverage.Includes(l.Namespaces, kind, id)
}

func (l *LineKey) weight() uint64 { return profile.COSEWeight(l.Alg, l.Possession) }

// InForce reports whether the key is active in a block whose time is now.
func (l *LineKey) InForce(now Millis) bool {
	return now >= l.NotBefore && (l.Expires == 0 || now < l.Expires)
}

// PossessionContext is the domain separation prefix of [PossessionMessage].
const PossessionContext = "quorate/line-key/1\n"

// PossessionMessage returns the message that a new line key signs as its proof of possession.
func PossessionMessage(owner OrgID, spki []byte) []byte {
	b := append([]byte(PossessionContext), owner[:]...)
	return append(b, spki...)
}

type bodyWire struct {
	_         struct{} `cbor:",toarray"`
	Op        Op
	Arguments cbor.RawMessage
}

// EncodeBody returns the encoded body of an operation with the given arguments.
func EncodeBody(op Op, arguments any) []byte {
	return Encode(bodyWire{Op: op, Arguments: Encode(arguments)})
}

// operations lists every operation with a constructor of its arguments and its name. CONTRIBUTING.md explains how to
// add one.
var operations = map[Op]struct {
	newArgs func() any
	name    string
}{
	OpPublish:            {newArgs[Publish], "publish"},
	OpStatus:             {newArgs[StatusChange], "status"},
	OpAdvanceStatus:      {newArgs[AdvanceStatus], "advance-status"},
	OpRekey:              {newArgs[Rekey], "rekey"},
	OpTransfer:           {newArgs[Transfer], "transfer"},
	OpActivate:           {newArgs[Activate], "activate"},
	OpRetire:             {newArgs[Retire], "retire"},
	OpReturn:             {newArgs[Return], "return"},
	OpBatch:              {newArgs[Manifest], "batch"},
	OpRework:             {newArgs[Rework], "rework"},
	OpKeepStopped:        {newArgs[KeepStopped], "keep-stopped"},
	OpForeign:            {newArgs[Foreign], "foreign"},
	OpIssue:              {newArgs[Issue], "issue"},
	OpConsortium:         {newArgs[Consortium], "consortium"},
	OpOrganisation:       {newArgs[Organisation], "organisation"},
	OpNamespace:          {newArgs[Namespace], "namespace"},
	OpLineKey:            {newArgs[LineKey], "line-key"},
	OpPropose:            {newArgs[Propose], "propose"},
	OpVote:               {newArgs[Vote], "vote"},
	OpWithdraw:           {newArgs[Withdraw], "withdraw"},
	OpParameters:         {newArgs[Parameters], "parameters"},
	OpRule:               {newArgs[RuleChange], "admission-rule"},
	OpOrganisationChange: {newArgs[OrganisationChange], "organisation-change"},
	OpNamespaceChange:    {newArgs[NamespaceChange], "namespace-change"},
	OpBulkRevocation:     {newArgs[BulkRevocation], "bulk-revocation"},
	OpMemberSet:          {newArgs[MemberSetChange], "member-set"},
	OpReady:              {newArgs[Ready], "ready"},
	OpCA:                 {newArgs[CA], "ca"},
	OpCall:               {newArgs[Call], "call"},
	OpAppoint:            {newArgs[Appoint], "appoint"},
	OpImport:             {newArgs[Import], "import"},
	OpRelay:              {newArgs[Relay], "relay"},
	OpCallRight:          {newArgs[CallRightChange], "call-right"},
	OpDeploy:             {newArgs[Deploy], "deploy"},
	OpSource:             {newArgs[Source], "source"},
	OpCrashStatement:     {newArgs[CrashStatement], "crash-statement"},
	OpRelease:            {newArgs[Release], "release"},
}

func newArgs[T any]() any { return new(T) }

// The arguments of an operation implement those of these interfaces that apply to it.
type (
	// A checker has a form that decoding alone does not enforce. Its method is named Check if clients need it too.
	checker interface{ check() error }
	// A weigher carries signatures that a node verifies. See [Weight].
	weigher interface{ weight() uint64 }
	// A certificateCarrier carries a DER certificate. See [CheckCertificates].
	certificateCarrier interface{ certificate() []byte }
	// A publisher publishes a certificate. See [PublicationOf].
	publisher interface{ publication() *Publish }
	// A statusChanger may change the status of earlier log entries. See [ChangeOf].
	statusChanger interface{ change() *StatusChange }
)

// Operations returns every operation that this build knows, in ascending order.
func Operations() []Op { return slices.Sorted(maps.Keys(operations)) }

// NewArguments returns a pointer to zero arguments of the operation, such as a *Publish for OpPublish. It returns nil
// for an unknown operation.
func (o Op) NewArguments() any {
	if op, known := operations[o]; known {
		return op.newArgs()
	}
	return nil
}

// ParseBody decodes an operation body and checks its form. It returns the operation's number and a pointer to its
// arguments, such as *Publish for OpPublish. The arguments may share memory with raw. An error has the code
// reason.BadBody or reason.UnknownOperation.
func ParseBody(raw []byte) (Op, any, error) {
	if p := parsePublish(raw); p != nil {
		return OpPublish, p, nil
	}
	var w bodyWire
	if err := Decode(raw, &w); err != nil {
		return 0, nil, reason.New(reason.BadBody, "%v", err)
	}
	op, known := operations[w.Op]
	if !known {
		return w.Op, nil, reason.New(reason.UnknownOperation, "%d", w.Op)
	}
	args := op.newArgs()
	if err := Decode(w.Arguments, args); err != nil {
		return w.Op, nil, reason.New(reason.BadBody, "%v", err)
	}
	if err := checkBody(args); err != nil {
		return w.Op, nil, reason.New(reason.BadBody, "%v", err)
	}
	return w.Op, args, nil
}

// Announces reports whether raw begins like a body of the operation op. It decodes nothing, so the body may be invalid.
func Announces(raw []byte, op Op) bool {
	r := fastcbor.Reader{Rest: raw}
	r.Expect(fastcbor.Array | 2)
	return Op(r.Uint()) == op && !r.Bad
}

// MayAuthenticate reports whether raw could be a body that authenticates an unregistered key: a publication, a status
// change or a rekey. It decodes nothing, and ParseBody is cheap for a body that passes. An anonymous sender therefore
// cannot make a node do much work.
func MayAuthenticate(raw []byte) bool {
	const items = 32 // Those operations have at most ten fields.
	return (Announces(raw, OpPublish) || Announces(raw, OpStatus) || Announces(raw, OpRekey)) &&
		fastcbor.AtMost(raw, items)
}

// parsePublish is the fast path of ParseBody for a publication with a certificate and, optionally, a CA. It returns nil
// for any other input, which the general codec then decodes or rejects. The certificate shares memory with raw.
func parsePublish(raw []byte) *Publish {
	r := fastcbor.Reader{Rest: raw}
	r.Expect(fastcbor.Array | 2)
	r.Expect(byte(OpPublish))
	pairs := r.Head(fastcbor.Map)
	r.Expect(1)
	p := &Publish{Profile: r.Uint()}
	r.Expect(2)
	p.Certificate = r.Bytes()
	if pairs >= 3 {
		r.Expect(4)
		p.CA = new(Hash)
		r.Fixed(p.CA[:])
	}
	p.Attested = pairs == 4
	if p.Attested {
		r.Expect(5)
		r.Expect(0xf5) // true
	}
	if !r.Done() || len(p.Certificate) == 0 || pairs < 2 || pairs > 4 {
		return nil
	}
	return p
}

// checkBody checks the form of an operation's arguments, without any access to the state.
func checkBody(args any) error {
	switch a := args.(type) {
	case checker:
		return a.check()
	case interface{ Check() error }:
		return a.Check()
	}
	return nil
}
