package offer

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/reason"
)

// A Description explains one operation to the person who is asked to sign it. Its texts may contain control characters.
type Description struct {
	Summary string   `json:"summary"`
	Details []Detail `json:"details"`
}

// A Detail is one labelled value of an operation.
type Detail struct {
	Label string `json:"label"`
	Value string `json:"value"`
}

// Describe returns a description of each operation of the offer, with the names that d knows.
func (f *File) Describe(d *Directory) []Description {
	out := make([]Description, len(f.Operations))
	for i, op := range f.Operations {
		x, _ := d.describe(op) // Parse has refused what cannot be described.
		if err := d.CheckCurrent(op); err != nil {
			x.add("warning", "%v", err)
		}
		out[i] = *x
	}
	return out
}

func summary(format string, args ...any) *Description {
	return &Description{Summary: fmt.Sprintf(format, args...), Details: []Detail{}}
}

func (x *Description) add(label, format string, args ...any) {
	x.Details = append(x.Details, Detail{label, fmt.Sprintf(format, args...)})
}

// describe describes an operation. Whether it fails does not depend on d.
func (d *Directory) describe(op any) (*Description, error) {
	switch op := op.(type) {
	case *ledger.StatusChange:
		return d.statusChange(op), nil
	case *ledger.Transfer:
		return d.device(summary("transfer %s to %s", d.DeviceName(op.Target), d.orgName(op.To)), op.Target, op.Evidence), nil
	case *ledger.Return:
		return d.device(summary("return %s to its owner", d.DeviceName(op.Target)), op.Target, op.Evidence), nil
	case *ledger.Retire:
		return d.device(summary("retire %s permanently", d.DeviceName(op.Target)), op.Target, op.Evidence), nil
	case *ledger.Activate:
		how := map[bool]string{true: " independently of its vendor"}[op.Independent]
		return d.device(summary("activate %s%s", d.DeviceName(op.Target), how), op.Target, op.Attested), nil
	case *ledger.Rekey:
		x := d.device(summary("replace the key of %s", d.DeviceName(op.Target)), op.Target, op.Evidence)
		return x, x.publication(op.Certificate, op.Profile, op.CA)
	case *ledger.Publish:
		x := summary("publish a certificate")
		return x, x.publication(op.Certificate, op.Profile, op.CA)
	case *ledger.Manifest:
		x := summary("upload the following certificates as part of batch %s", op.Batch())
		x.add("signed by", "%s %x", d.KeyName(op.LineKey), op.LineKey)
		return x, nil
	case *ledger.Rework:
		x := summary("let batch %s replace the keys of existing devices, which ends their activations", op.Batch())
		x.add("signed by", "%s %x", d.KeyName(op.LineKey), op.LineKey)
		x.add("contents", "%x (compare with quorate batch check)", op.Root)
		x.add("covers", "devices that have not changed since log index %d", op.Before)
		return x, nil
	case *ledger.LineKey:
		return d.lineKey(op), nil
	case *ledger.CA:
		return d.authority(op)
	case *ledger.BulkRevocation:
		return d.bulkRevocation(op), nil
	case *ledger.CallRightChange:
		return d.callRight(op), nil
	case *ledger.CrashStatement:
		return describeCrash(op), nil
	case *layout.Plan:
		return describePlan(op), nil
	case *ledger.Appoint:
		return d.appointment(op), nil
	case *ledger.Source:
		x := summary("store %d bytes of a contract's source", len(op.Text))
		x.add("part", "%x", ledger.Sum(op.Text))
		for line := range strings.Lines(string(op.Text)) {
			x.add("|", "%s", strings.TrimSuffix(line, "\n"))
		}
		return x, nil
	case *ledger.Propose:
		if x := describeDeployment(op); x != nil {
			return x, nil
		}
	case *ledger.Withdraw:
		return summary("withdraw proposal %d", op.Proposal), nil
	case *ledger.OrganisationChange:
		if !op.Granted() {
			return d.admins(op), nil
		}
	}
	return nil, reason.New(reason.OfferUnsupported, "an operation of type %s", strings.TrimPrefix(fmt.Sprintf("%T", op), "*ledger."))
}

// describeDeployment describes a proposal that installs one contract. It returns nil for any other proposal.
func describeDeployment(p *ledger.Propose) *Description {
	_, args, _ := ledger.ParseBody(p.Bodies[0])
	d, ok := args.(*ledger.Deploy)
	if !ok || len(p.Bodies) > 1 || len(d.Parts) == 0 {
		return nil
	}
	x := summary("propose version %d of contract %s to the members", d.Version, d.Name)
	x.add("title", "%s", p.Title)
	x.add("parts", "%x", d.Parts)
	parameters, _ := contract.EncodedToJSON(d.Parameters) // The ledger refuses parameters that do not decode.
	x.add("parameters", "%s", contract.LegibleJSON(parameters))
	return x
}

// device adds the details of the device that an operation acts on.
func (d *Directory) device(x *Description, key ledger.Hash, evidence *ledger.Hash) *Description {
	if device := d.devices[key]; device != nil {
		x.add("key", "%x", key)
		x.add("owner", "%s", d.orgName(device.Owner))
		x.add("holder", "%s", d.orgName(device.Holder))
	}
	if evidence != nil {
		x.add("evidence", "SHA-256 %x", *evidence)
	}
	return x
}

func (d *Directory) statusChange(op *ledger.StatusChange) *Description {
	name := d.DeviceName(op.Target)
	x := summary("%s %s %x", op.Action, op.Scope, op.Target)
	switch op.Scope {
	case ledger.ScopeCertificate:
		x = summary("%s the certificate of %s at log index %d", op.Action, name, *op.LogIndex)
	case ledger.ScopeKey:
		x = summary("%s all certificates of %s", op.Action, name)
	case ledger.ScopeCustody:
		x = summary("%s the activation of %s", op.Action, name)
	}
	if op.Action == ledger.Revoke {
		x.add("reason", "%s", ledger.ReasonName(op.Reason))
	}
	if Blocklists(op) {
		x.add("effect", "every certificate of the key is revoked, and the key is blocklisted")
		if device := d.devices[op.Target]; device != nil && device.Status == ledger.Revoked {
			x.add("warning", "this key is already revoked or replaced; a newer key of the device is not affected")
		}
	}
	if op.Invalidity != nil {
		x.add("invalid since", "%s", timestamp(op.Invalidity.Time()))
	}
	if op.Previous != nil {
		x.add("only after", "the status change at log index %d", *op.Previous)
	}
	return d.device(x, op.Target, nil)
}

// Blocklists reports whether a change blocklists the certificate's key permanently.
func Blocklists(c *ledger.StatusChange) bool {
	return c.Action == ledger.Revoke && (c.Scope == ledger.ScopeKey || c.Scope == ledger.ScopeCertificate && c.Reason == ledger.KeyCompromise)
}

// publication adds the details of a device certificate that an operation publishes.
func (x *Description) publication(der []byte, profileID uint64, ca *ledger.Hash) error {
	cert, err := profile.Read(der)
	if err != nil {
		return err
	}
	x.certificate(cert)
	x.add("profile", "%s", input.ProfileName(profileID))
	if ca != nil {
		x.add("endorsed by", "the CA certificate with SHA-256 %x", *ca)
	}
	return nil
}

func (x *Description) certificate(cert *profile.Certificate) {
	var subject pkix.RDNSequence
	if _, err := asn1.Unmarshal(cert.Subject, &subject); err != nil {
		x.add("subject", "DER %x", cert.Subject)
	} else {
		x.add("subject", "%s", subject)
	}
	for _, name := range cert.DNSNames {
		x.add("DNS name", "%s", name)
	}
	x.add("valid", "%s to %s", timestamp(time.Unix(cert.NotBefore, 0)), timestamp(time.Unix(cert.NotAfter, 0)))
	x.add("certified key", "%x", ledger.Sum(cert.SPKI))
	x.add("certificate", "SHA-256 %x", ledger.Sum(cert.Raw))
}

func (d *Directory) lineKey(op *ledger.LineKey) *Description {
	x := summary("register a line key of %s", d.orgName(op.Owner))
	if op.IsService() {
		x = summary("register a service key of %s", d.orgName(op.Owner))
	}
	x.add("key", "%x", ledger.Sum(op.SPKI))
	x.add("rights", "%s", strings.Join(ledger.RightNames(op.Rights), ", "))
	for _, r := range op.Calls {
		x.add("may call", "%s", r)
	}
	for _, r := range op.Roles {
		x.add("role", "%s in contract %s", r.Role, r.Contract)
	}
	for _, id := range op.Namespaces {
		x.add("namespace", "%s", d.namespaceName(id))
	}
	for _, id := range op.Profiles {
		x.add("profile", "%s", input.ProfileName(id))
	}
	for _, r := range op.Ranges {
		x.add("serials", "%s:%d-%d", r.Prefix, r.Low, r.High)
	}
	x.add("quota", "%d per day, %d in total", op.QuotaDay, op.QuotaTotal)
	if op.NotBefore != 0 {
		x.add("valid from", "%s", timestamp(op.NotBefore.Time()))
	}
	if op.Expires != 0 {
		x.add("valid until", "%s", timestamp(op.Expires.Time()))
	}
	return x
}

func (d *Directory) authority(op *ledger.CA) (*Description, error) {
	cert, err := profile.ParseAuthority(op.Certificate)
	if err != nil {
		return nil, err
	}
	x := summary("register a CA of %s", d.orgName(op.Owner))
	x.certificate(&cert.Certificate)
	for _, id := range op.Namespaces {
		x.add("namespace", "%s", d.namespaceName(id))
	}
	if len(op.Namespaces) == 0 {
		x.add("namespace", "none; the CA endorses no new certificates")
	}
	if id := op.Identifier; id.Source != ledger.FromNames {
		x.add("device id", "%s, with the serial prefix %q", id, id.Prefix)
	}
	return x, nil
}

func (d *Directory) bulkRevocation(op *ledger.BulkRevocation) *Description {
	x := summary("bulk-revoke %s %x", op.Scope, op.Target)
	switch len(op.Target) {
	case len(ledger.OrgID{}):
		x = summary("bulk-revoke and suspend %s", d.orgName(ledger.OrgID(op.Target)))
	case len(ledger.Hash{}):
		if id := ledger.Hash(op.Target); d.keys[id] != nil {
			x.add("key", "%s", d.KeyName(id))
		}
	}
	x.add("revokes", "its certificates at log index %d or later", op.From)
	x.add("reason", "%s", ledger.ReasonName(op.Reason))
	return x
}

func (d *Directory) admins(op *ledger.OrganisationChange) *Description {
	x := summary("replace the admin keys of %s", d.orgName(op.Organisation))
	x.add("signatures", "%d of %d admins will be required", op.AdminM, len(op.Admins))
	var removed []ledger.Hash
	if o := d.org(op.Organisation); o != nil {
		removed = adminIDs(o)
	}
	for _, admin := range op.Admins {
		id, label := ledger.Sum(admin.SPKI), "new key"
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

func (d *Directory) appointment(op *ledger.Appoint) *Description {
	role := "role " + op.Role
	if op.Role == "" {
		role = "all roles"
	}
	x := summary("grant %s in contract %s", role, op.Contract)
	if op.Withdraw {
		x = summary("withdraw %s in contract %s", role, op.Contract)
	}
	x.add("appointee", "%s %x", d.KeyName(op.Key), op.Key)
	x.add("on behalf of", "%s", d.orgName(op.Organisation))
	if op.Scope != "" {
		x.add("scope", "%s", op.Scope)
	}
	return x
}

func (d *Directory) callRight(op *ledger.CallRightChange) *Description {
	x := summary("let a service key call all commands of contract %s", op.Right.Contract)
	if op.Remove {
		x = summary("remove a service key's right to call contract %s", op.Right.Contract)
	} else if len(op.Right.Commands) > 0 {
		x = summary("let a service key call only %s in contract %s", strings.Join(op.Right.Commands, ", "), op.Right.Contract)
	}
	x.add("key", "%s %x", d.KeyName(op.Key), op.Key)
	return x
}
