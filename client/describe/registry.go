package describe

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
)

func organisation(op *ledger.Organisation, id string) *Description {
	x := summary("register organisation %s", op.Name)
	x.settings(&ledger.OrganisationChange{
		LegalName: &op.LegalName, Roles: &op.Roles, Profiles: &op.Profiles,
		QuotaDay: &op.QuotaDay, QuotaTotal: &op.QuotaTotal, AllowanceMiB: unlessZero(op.AllowanceMiB),
		SM2: unlessZero(op.SM2), LegacyRSA: unlessZero(op.LegacyRSA), State: new(ledger.OrgActive),
	})
	x.admins(op.Name, op.AdminM, op.AdminKeys)
	x.Record = "organisation " + id
	if id != "" {
		x.add("id", "%s", id)
	}
	return x
}

func unlessZero[T comparable](v T) *T {
	var zero T
	if v == zero {
		return nil
	}
	return &v
}

func (n Names) organisationChange(op *ledger.OrganisationChange) *Description {
	x := offerable("replace the admin keys of %s", n.orgName(op.Organisation))
	if op.Granted() && len(op.Admins) > 0 {
		x = summary("change organisation %s and replace its admin keys", n.recordName(op.Organisation))
	} else if op.Granted() {
		x = summary("change organisation %s", n.recordName(op.Organisation))
	}
	x.Record = "organisation " + op.Organisation.String()
	x.settings(op)
	if len(op.Admins) == 0 {
		return x
	}
	var spkis [][]byte
	for _, admin := range op.Admins {
		spkis = append(spkis, admin.SPKI)
	}
	x.admins(n.recordName(op.Organisation), op.AdminM, spkis)
	removed := slices.Clone(lookUp(n.Admins, op.Organisation))
	for _, admin := range op.Admins {
		id := ledger.Sum(admin.SPKI)
		label := "new key"
		if len(admin.Possession) == 0 { // The ledger accepts this only for a current admin key.
			label = "kept key"
		}
		x.add(label, "%x", id)
		removed = slices.DeleteFunc(removed, func(old ledger.Hash) bool { return old == id })
	}
	for _, id := range removed {
		x.add("removed key", "%x", id)
	}
	return x
}

// settings adds the settings of an organisation that are present in c, apart from its admins.
func (x *Description) settings(c *ledger.OrganisationChange) {
	setIfPresent(x, "legal name", c.LegalName)
	if c.Roles != nil {
		x.set("roles", "%s", strings.Join(ledger.RoleNames(*c.Roles), ", "))
	}
	if c.Profiles != nil {
		x.set("profiles", "%s", input.ProfileNames(*c.Profiles))
	}
	setIfPresent(x, "certificates per day", c.QuotaDay)
	setIfPresent(x, "certificates in total", c.QuotaTotal)
	if mib := c.AllowanceMiB; mib != nil && *mib == 0 {
		x.set("allowance", "the default")
	} else if mib != nil {
		x.set("allowance", "%d MiB per day", *mib)
	}
	setIfPresent(x, "SM2", c.SM2)
	setIfPresent(x, "legacy RSA", c.LegacyRSA)
	setIfPresent(x, "state", c.State)
}

func setIfPresent[T any](x *Description, label string, value *T) {
	if value != nil {
		x.set(label, "%v", *value)
	}
}

func (x *Description) admins(org string, needed uint64, spkis [][]byte) {
	x.set("signatures", "%d of %d admins", needed, len(spkis))
	for i, spki := range spkis {
		x.Keys = append(x.Keys, newKey(org, fmt.Sprint("admin ", i+1), spki))
	}
}

func (n Names) namespace(op *ledger.Namespace, id string) *Description {
	x := summary("grant namespace %s", ledger.NamespaceTypeName(op.Type)+":"+op.Value)
	x.Record = "namespace " + id
	return x.set("owner", "%s", n.orgName(op.Owner)).set("control", "%s", Control(op.Evidence))
}

func (n Names) namespaceChange(op *ledger.NamespaceChange) *Description {
	x := summary("transfer namespace %s", n.recordName(op.Namespace))
	if op.Action == ledger.EndNamespace {
		x = summary("end namespace %s", n.recordName(op.Namespace))
	}
	x.Record = "namespace " + op.Namespace.String()
	if op.Owner != nil {
		x.set("owner", "%s", n.orgName(*op.Owner)).set("control", "%s", Control(op.Evidence))
	}
	return x
}

// Control describes how control of a namespace was checked. The ledger accepts a namespace without evidence, so the
// result says explicitly if there is none.
func Control(e *ledger.Evidence) string {
	if e == nil {
		return "not stated"
	}
	return fmt.Sprintf("%s, checked %s, document SHA-256 %x",
		ledger.MethodName(e.Method), timestamp(e.Checked.Time()), e.Document)
}

func (n Names) lineKey(op *ledger.LineKey) *Description {
	x := offerable("register a line key of %s", n.orgName(op.Owner))
	if op.IsService() {
		x = offerable("register a service key of %s", n.orgName(op.Owner))
	}
	x.Keys = []Key{newKey(n.recordName(op.Owner), "line", op.SPKI)}
	x.add("key", "%x", ledger.Sum(op.SPKI))
	x.add("rights", "%s", strings.Join(ledger.RightNames(op.Rights), ", "))
	for _, r := range op.Calls {
		x.add("may call", "%s", r)
	}
	for _, r := range op.Roles {
		x.add("role", "%s in contract %s", r.Role, r.Contract)
	}
	for _, id := range op.Namespaces {
		x.add("namespace", "%s", n.recordName(id))
	}
	x.coverage(op.Coverage)
	for _, id := range op.Profiles {
		x.add("profile", "%s", input.ProfileName(id))
	}
	if len(op.Profiles) == 0 && op.Rights&ledger.RightPublish != 0 {
		x.add("profile", "all that the organisation has, now and later")
	}
	for _, r := range op.Ranges {
		x.add("serials", "%s:%d-%d", r.Prefix, r.Low, r.High)
	}
	x.add("quota", "%s per day, %s in total", keyQuota(op.QuotaDay), keyQuota(op.QuotaTotal))
	if op.NotBefore != 0 {
		x.add("valid from", "%s", timestamp(op.NotBefore.Time()))
	}
	if op.Expires != 0 {
		x.add("valid until", "%s", timestamp(op.Expires.Time()))
	}
	return x
}

func keyQuota(n uint64) string {
	if n == ledger.OwnerQuota {
		return "the organisation's"
	}
	return fmt.Sprint(n)
}

// coverage adds a line for a key or a CA that follows its owner's namespaces.
func (x *Description) coverage(c ledger.Coverage) {
	if c != ledger.ListedNamespaces {
		x.add("namespace", "%s that the organisation has, now and later", c)
	}
}

func (n Names) authority(op *ledger.CA) *Description {
	x := offerable("register a CA of %s", n.orgName(op.Owner))
	if cert, err := profile.ParseAuthority(op.Certificate); err != nil {
		x.fail(err)
	} else {
		x.Keys = []Key{newKey(n.recordName(op.Owner), "CA", cert.SPKI)}
		x.certificate(&cert.Certificate)
	}
	x.add("certificate", "SHA-256 %x", ledger.Sum(op.Certificate))
	for _, id := range op.Namespaces {
		x.add("namespace", "%s", n.recordName(id))
	}
	x.coverage(op.Coverage)
	if op.Retired() {
		x.add("namespace", "none; the CA endorses no new certificates")
	}
	if id := op.Identifier; id.Source != ledger.FromNames {
		x.add("device id", "%s, with the serial prefix %q", id, id.Prefix)
	}
	return x
}

func (n Names) bulkRevocation(op *ledger.BulkRevocation) *Description {
	x := offerable("bulk-revoke %s %x", op.Scope, op.Target)
	switch len(op.Target) {
	case len(ledger.OrgID{}):
		x = offerable("bulk-revoke and suspend %s", n.orgName(ledger.OrgID(op.Target)))
	case len(ledger.Hash{}):
		if name := lookUp(n.Key, ledger.Hash(op.Target)); name != "" {
			x.add("key", "%s", name)
		}
	}
	x.add("revokes", "its certificates at log index %d or later", op.From)
	return x.add("reason", "%s", ledger.ReasonName(op.Reason))
}
