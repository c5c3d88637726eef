package wire

import (
	"encoding/hex"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// Registered describes the object that an operation registers or changes. The operation is a log entry or part of a
// proposal. At most one field is set.
type Registered struct {
	Organisation *Organisation `json:"organisation,omitempty"`
	Namespace    *Namespace    `json:"namespace,omitempty"`
	LineKey      *LineKey      `json:"line_key,omitempty"`
	CA           *CA           `json:"ca,omitempty"`
	Parameters   *Parameters   `json:"parameters,omitempty"`
	Rule         *Rule         `json:"admission_rule,omitempty"`
	Channel      *Channel      `json:"channel,omitempty"`

	OrganisationChange *OrganisationChange `json:"organisation_change,omitempty"`
	NamespaceChange    *NamespaceChange    `json:"namespace_change,omitempty"`
	BulkRevocation     *BulkRevocation     `json:"bulk_revocation,omitempty"`
	MemberSet          *MemberSet          `json:"member_set,omitempty"`
	Withdrawal         *Withdrawal         `json:"withdrawal,omitempty"` // of a proposal
	CrashStatement     *CrashStatement     `json:"crash_statement,omitempty"`
	Release            *Release            `json:"release,omitempty"`

	Deployment  *Deployment      `json:"deployment,omitempty"`
	Source      *SourcePart      `json:"source,omitempty"`
	Appointment *Appointment     `json:"appointment,omitempty"`
	CallRight   *CallRightChange `json:"call_right,omitempty"`
}

// Organisation is a registered organisation.
type Organisation struct {
	ID           string   `json:"id"`
	Name         string   `json:"name"`
	LegalName    string   `json:"legal_name"`
	Roles        []string `json:"roles"`
	Admins       []string `json:"admins"` // key ids
	AdminsNeeded uint64   `json:"admins_needed"`
	Profiles     []uint64 `json:"profiles"`
	QuotaDay     uint64   `json:"quota_day"`   // publications per UTC day
	QuotaTotal   uint64   `json:"quota_total"` // publications in total
	LegacyRSA    bool     `json:"legacy_rsa,omitempty"`
	SM2          bool     `json:"sm2,omitempty"`
	AllowanceMiB uint64   `json:"allowance_mib,omitempty"` // granted for each key and day; absent for the default
}

// Namespace is a registered namespace.
type Namespace struct {
	ID    string `json:"id"`
	Owner string `json:"owner"` // organisation id
	Type  string `json:"type"`  // serial, dns, plmn, hardware
	Value string `json:"value"`

	Evidence *Evidence `json:"evidence,omitempty"` // how control was checked
}

// LineKey describes a registered line key and its permissions.
type LineKey struct {
	ID         string   `json:"id"` // key id
	Owner      string   `json:"owner"`
	Namespaces []string `json:"namespaces"` // ids
	Profiles   []uint64 `json:"profiles"`
	Ranges     []Range  `json:"ranges,omitempty"` // absent: all serials of its namespaces
	Rights     []string `json:"rights"`           // such as publish, or suspend (its own recent publications)
	QuotaDay   uint64   `json:"quota_day"`        // publications per UTC day
	QuotaTotal uint64   `json:"quota_total"`      // publications in total

	NotBefore *time.Time `json:"not_before,omitempty"` // start of validity, in block time
	Expires   *time.Time `json:"expires,omitempty"`    // end of validity, exclusive; nil if there is none

	Calls []CallRight   `json:"calls,omitempty"` // what a service key may call at first
	Roles []InitialRole `json:"roles,omitempty"` // the roles that its owner gives it at first
}

// Range is a range of device serials. Each is Prefix followed by a decimal number from Low to High.
type Range struct {
	Prefix string `json:"prefix"`
	Low    uint64 `json:"low"`
	High   uint64 `json:"high"`
}

// CA is a registered CA certificate.
type CA struct {
	Certificate string    `json:"certificate"` // SHA-256 of the DER, hex
	Key         string    `json:"key"`         // key id
	Owner       string    `json:"owner"`
	Namespaces  []string  `json:"namespaces"` // ids
	Expires     time.Time `json:"expires"`    // notAfter
}

// Parameters has a channel's consortium parameters: the protocol version and the activation delay.
type Parameters struct {
	Version uint64        `json:"version"`
	Delay   ledger.Millis `json:"delay_ms"` // minimum delay for proposals that grant privileges
}

// MemberSet is a member-set document.
type MemberSet struct {
	Number  uint64   `json:"number"`
	Hash    string   `json:"hash"` // SHA-256 of the document
	Quorum  uint64   `json:"quorum"`
	Members []Member `json:"members"`
}

// Member is a row of a member set.
type Member struct {
	Number uint64   `json:"number"`
	Name   string   `json:"name"`
	Keys   []string `json:"keys"` // key ids: log, cosigning, block, TLS, responder, governance
}

func describeMemberSet(document []byte) *MemberSet {
	h := ledger.Sum(document)
	out := &MemberSet{Hash: hex.EncodeToString(h[:]), Members: []Member{}}
	m, err := ledger.ParseMemberSet(document)
	if err != nil {
		return out // the ledger rejects this document; the hash identifies it
	}
	out.Number, out.Quorum = m.Number, m.Quorum
	for _, x := range m.Members {
		row := Member{Number: x.Number, Name: x.Name}
		for p := ledger.KeyLog; p <= ledger.LastKey; p++ {
			row.Keys = append(row.Keys, keyID(x.Keys[p]))
		}
		out.Members = append(out.Members, row)
	}
	return out
}

// Rule describes a change to an admission rule. See docs/guides/member/rules.md.
type Rule struct {
	Profile      uint64 `json:"profile,omitempty"`      // absent: every profile
	Organisation string `json:"organisation,omitempty"` // id; absent: every organisation
	Text         string `json:"text"`                   // empty: the rule is removed
	Replaces     string `json:"replaces,omitempty"`     // SHA-256 of the text that it replaces; absent: there was none
}

// Channel describes an additional channel, as its creation or announcement on the main channel records it.
type Channel struct {
	Name    string   `json:"name"`
	ID      string   `json:"id"`      // hex
	Genesis string   `json:"genesis"` // SHA-256 of its genesis block, hex
	Members []string `json:"members"`
}

// describeRegistration returns the name of an operation and the object that it registers under id.
func describeRegistration(args any, id ledger.OrgID) (kind string, r Registered) {
	switch a := args.(type) {
	case *ledger.Consortium:
		kind = "consortium"
	case *ledger.Organisation:
		kind, r.Organisation = "organisation", describeOrganisation(a, id)
	case *ledger.Namespace:
		kind, r.Namespace = "namespace", &Namespace{ID: id.String(), Owner: a.Owner.String(), Type: ledger.NamespaceTypeName(a.Type), Value: a.Value,
			Evidence: describeEvidence(a.Evidence)}
	case *ledger.LineKey:
		kind, r.LineKey = "line-key", DescribeLineKey(a)
	case *ledger.CA:
		kind, r.CA = "ca", describeCA(a)
	case *ledger.Deploy:
		kind, r.Deployment = "deploy", DescribeDeployment(a)
	case *ledger.Import:
		kind = "import"
	case *ledger.Relay:
		kind = "relay"
	case *ledger.Source:
		kind, r.Source = "source", describeSource(a)
	case *ledger.Appoint:
		kind, r.Appointment = "appoint", DescribeAppointment(a)
	case *ledger.CallRightChange:
		kind, r.CallRight = "call-right", &CallRightChange{hex.EncodeToString(a.Key[:]), CallRight(a.Right), a.Remove}
	case *ledger.Parameters:
		kind, r.Parameters = "parameters", &Parameters{a.Version, a.Delay}
	case *ledger.RuleChange:
		kind, r.Rule = "admission-rule", &Rule{Profile: a.Profile, Text: a.Text}
		if a.Organisation != nil {
			r.Rule.Organisation = a.Organisation.String()
		}
		if a.Replaces != nil {
			r.Rule.Replaces = hex.EncodeToString(a.Replaces[:])
		}
	case *ledger.OrganisationChange:
		kind, r.OrganisationChange = "organisation-change", describeOrganisationChange(a)
	case *ledger.NamespaceChange:
		kind, r.NamespaceChange = "namespace-change", describeNamespaceChange(a)
	case *ledger.BulkRevocation:
		kind, r.BulkRevocation = "bulk-revocation", describeBulkRevocation(a)
	case *ledger.MemberSetChange:
		kind, r.MemberSet = "member-set", describeMemberSet(a.Document)
	case *ledger.CrashStatement:
		kind, r.CrashStatement = "crash-statement", &CrashStatement{a.Height, hex.EncodeToString(a.Block[:]), HexIDs(a.Transactions)}
	case *ledger.Release:
		kind, r.Release = "release", &Release{a.Organisation.String()}
	case *ledger.Withdraw:
		kind, r.Withdrawal = "withdraw", &Withdrawal{Proposal: a.Proposal}
	case *ledger.Channel:
		kind, r.Channel = "channel", &Channel{Name: a.Name, ID: hex.EncodeToString(a.ID[:]), Genesis: hex.EncodeToString(a.Genesis[:]),
			Members: a.Members}
	}
	return kind, r
}

func describeOrganisation(o *ledger.Organisation, id ledger.OrgID) *Organisation {
	out := &Organisation{ID: id.String(), Name: o.Name, LegalName: o.LegalName, Roles: ledger.RoleNames(o.Roles), Admins: []string{},
		AdminsNeeded: o.AdminM, Profiles: append([]uint64{}, o.Profiles...),
		QuotaDay: o.QuotaDay, QuotaTotal: o.QuotaTotal, LegacyRSA: o.LegacyRSA, SM2: o.SM2,
		AllowanceMiB: o.AllowanceMiB}
	for _, spki := range o.AdminKeys {
		out.Admins = append(out.Admins, keyID(spki))
	}
	return out
}

// DescribeLineKey converts a line key's registration to its JSON form.
func DescribeLineKey(l *ledger.LineKey) *LineKey {
	out := &LineKey{ID: keyID(l.SPKI), Owner: l.Owner.String(), Namespaces: []string{}, Profiles: append([]uint64{}, l.Profiles...), Rights: ledger.RightNames(l.Rights),
		QuotaDay: l.QuotaDay, QuotaTotal: l.QuotaTotal}
	for _, n := range l.Namespaces {
		out.Namespaces = append(out.Namespaces, n.String())
	}
	for _, g := range l.Ranges {
		out.Ranges = append(out.Ranges, Range{g.Prefix, g.Low, g.High})
	}
	for _, c := range l.Calls {
		out.Calls = append(out.Calls, CallRight(c))
	}
	for _, r := range l.Roles {
		out.Roles = append(out.Roles, InitialRole{r.Contract, r.Role})
	}
	if l.NotBefore != 0 {
		out.NotBefore = new(jsonTime(l.NotBefore))
	}
	if l.Expires != 0 {
		out.Expires = new(jsonTime(l.Expires))
	}
	return out
}

// describeCA returns nil for a certificate that does not parse. The ledger never registers such a certificate.
func describeCA(a *ledger.CA) *CA {
	cert, err := profile.ParseAuthority(a.Certificate)
	if err != nil {
		return nil
	}
	sum := ledger.Sum(a.Certificate)
	out := &CA{Certificate: hex.EncodeToString(sum[:]), Key: keyID(cert.SPKI), Owner: a.Owner.String(), Namespaces: []string{},
		Expires: time.Unix(cert.NotAfter, 0).UTC()}
	for _, n := range a.Namespaces {
		out.Namespaces = append(out.Namespaces, n.String())
	}
	return out
}

func keyID(spki []byte) string {
	id := ledger.Sum(spki)
	return hex.EncodeToString(id[:])
}

// OrganisationChange describes a change to an organisation. Absent fields are unchanged.
type OrganisationChange struct {
	Organisation string    `json:"organisation"` // its id
	LegalName    *string   `json:"legal_name,omitempty"`
	Roles        *[]string `json:"roles,omitempty"`
	Profiles     *[]uint64 `json:"profiles,omitempty"`
	QuotaDay     *uint64   `json:"quota_day,omitempty"`
	QuotaTotal   *uint64   `json:"quota_total,omitempty"`
	LegacyRSA    *bool     `json:"legacy_rsa,omitempty"`
	SM2          *bool     `json:"sm2,omitempty"`
	AllowanceMiB *uint64   `json:"allowance_mib,omitempty"` // 0 returns to the default
	State        string    `json:"state,omitempty"`         // active, suspended, ended
	Admins       []string  `json:"admins,omitempty"`        // key ids that replace all admin keys
	AdminsNeeded uint64    `json:"admins_needed,omitempty"` // set together with Admins
}

// NamespaceChange is a change of a namespace.
type NamespaceChange struct {
	Namespace string    `json:"namespace"`          // its id
	Action    string    `json:"action"`             // end, transfer
	Owner     string    `json:"owner,omitempty"`    // of a transfer: id of the new owner
	Evidence  *Evidence `json:"evidence,omitempty"` // of a transfer
}

// Evidence records how control of a namespace was checked.
type Evidence struct {
	Method   string    `json:"method"`   // dns, registry, contract
	Document string    `json:"document"` // SHA-256 of the supporting document, hex
	Checked  time.Time `json:"checked"`
}

// BulkRevocation describes a requested bulk revocation.
type BulkRevocation struct {
	Scope  string `json:"scope"`  // line-key, ca, organisation, batch
	Target string `json:"target"` // id of the line key, of the CA's key, of the organisation or of the batch
	From   uint64 `json:"from"`   // first log index to revoke
	Reason string `json:"reason"` // RFC 5280 section 5.3.1
}

// BulkRevocationEffect describes a bulk revocation that took effect.
type BulkRevocationEffect struct {
	BulkRevocation
	By      string    `json:"by"`
	Runs    uint64    `json:"runs"`    // number of ranges of entries that it revoked
	Entries uint64    `json:"entries"` // number of entries in those ranges
	Hash    string    `json:"hash"`    // tree hash over the ranges, hex
	Time    time.Time `json:"time"`    // block time
}

// Covers reports whether the bulk revocation, recorded at the log index at, revoked the publication p at the log index
// leaf.
func (c *BulkRevocationEffect) Covers(at, index uint64, p *Publication) bool {
	return c.From <= index && index < at && (c.Scope == ledger.ScopeLineKey.String() && (c.Target == p.Endorser && p.CA == "" || c.Target == p.ServiceKey) ||
		c.Scope == ledger.ScopeBatch.String() && c.Target == p.Batch ||
		c.Scope == ledger.ScopeCA.String() && c.Target == p.Endorser && p.CA != "" ||
		c.Scope == ledger.ScopeOrganisation.String() && c.Target == p.Owner)
}

func describeOrganisationChange(c *ledger.OrganisationChange) *OrganisationChange {
	out := &OrganisationChange{Organisation: c.Organisation.String(), LegalName: c.LegalName, Profiles: c.Profiles, QuotaDay: c.QuotaDay,
		QuotaTotal: c.QuotaTotal, LegacyRSA: c.LegacyRSA, SM2: c.SM2, AdminsNeeded: c.AdminM,
		AllowanceMiB: c.AllowanceMiB}
	if c.Roles != nil {
		names := ledger.RoleNames(*c.Roles)
		out.Roles = &names
	}
	if c.State != nil {
		out.State = c.State.String()
	}
	for _, a := range c.Admins {
		out.Admins = append(out.Admins, keyID(a.SPKI))
	}
	return out
}

func describeNamespaceChange(c *ledger.NamespaceChange) *NamespaceChange {
	out := &NamespaceChange{Namespace: c.Namespace.String(), Action: c.Action.String(), Evidence: describeEvidence(c.Evidence)}
	if c.Owner != nil {
		out.Owner = c.Owner.String()
	}
	return out
}

func describeEvidence(e *ledger.Evidence) *Evidence {
	if e == nil {
		return nil
	}
	return &Evidence{ledger.MethodName(e.Method), hex.EncodeToString(e.Document[:]), jsonTime(e.Checked)}
}

func describeBulkRevocation(c *ledger.BulkRevocation) *BulkRevocation {
	return &BulkRevocation{c.Scope.String(), hex.EncodeToString(c.Target), c.From, ledger.ReasonName(c.Reason)}
}

// describeBulkRevocationEffects describes the bulk revocations among an entry's effects.
func describeBulkRevocationEffects(e *ledger.Effects) (out []BulkRevocationEffect) {
	for _, c := range e.BulkRevocations {
		out = append(out, BulkRevocationEffect{BulkRevocation: *describeBulkRevocation(&ledger.BulkRevocation{Scope: c.Scope, Target: c.Target, From: c.From, Reason: c.Reason}),
			By: e.Authority.String(), Runs: c.Runs, Entries: c.Entries, Hash: hex.EncodeToString(c.Hash[:]), Time: jsonTime(e.Time)})
	}
	return out
}
