package state

import (
	"bytes"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// The methods in this file check registrations, whether they come from genesis, a proposal or an organisation's admins.
// They change nothing.

// organisation checks a new organisation that would have the given id.
func (r *registry) organisation(id ledger.OrgID, o *ledger.Organisation) *reason.Error {
	switch {
	case r.orgs[id] != nil:
		return reason.New(reason.RecordTaken, "organisation %x", id)
	case !ledger.ValidName(o.Name) || strings.HasPrefix(o.Name, ledger.ForeignPrefix) ||
		len(o.LegalName) > 128 || o.Roles == 0 || o.Roles > 31:
		return reason.New(reason.RegistrationForm, "organisation %q has an invalid name, legal name or roles", o.Name)
	case len(o.AdminKeys) == 0 || len(o.AdminKeys) > 16 || o.AdminM == 0 || o.AdminM > uint64(len(o.AdminKeys)):
		return reason.New(reason.RegistrationForm, "organisation %q cannot require %d of %d admin keys",
			o.Name, o.AdminM, len(o.AdminKeys))
	case len(o.Profiles) > 32:
		return reason.New(reason.RegistrationForm, "organisation %q has too many profiles (%d)",
			o.Name, len(o.Profiles))
	}
	for _, other := range r.orgs {
		if other.Name == o.Name {
			return reason.New(reason.NameTaken, "organisation %q already exists", o.Name)
		}
	}
	for i, spki := range o.AdminKeys {
		if refusal := r.newKey(spki, id, false); refusal != nil {
			return refusal
		}
		// Each key counts once, so a duplicate could make the threshold unreachable.
		if slices.ContainsFunc(o.AdminKeys[:i], func(k []byte) bool { return bytes.Equal(k, spki) }) {
			return reason.New(reason.KeyTaken, "organisation %q lists the same admin key twice", o.Name)
		}
	}
	if refusal := adminsCanSign(o.Name, o.AdminKeys, o.AdminM); refusal != nil {
		return refusal
	}
	return knownProfiles(o.Profiles)
}

// adminsCanSign checks that the signatures of any m of an organisation's admin keys fit into one transaction. The
// admins could otherwise not even lower m again. m must not exceed the number of keys.
func adminsCanSign(name string, keys [][]byte, m uint64) *reason.Error {
	const fixed, perSigner = 512, 80 // bytes of an envelope with a few operations, and of each signer's id and header
	sizes := make([]int, len(keys))
	total := fixed
	for i, spki := range keys {
		if key, err := profile.ParseSPKI(spki); err == nil {
			sizes[i] = perSigner + key.Kind.Algorithm().SignatureSize
		}
	}
	slices.Sort(sizes)
	for _, size := range sizes[len(sizes)-int(m):] {
		total += size
	}
	if total > ledger.MaxEnvelope {
		return reason.New(reason.RegistrationForm, "organisation %q cannot require %d admins, because their signatures would not fit into a transaction", name, m)
	}
	return nil
}

func knownProfiles(ids []uint64) *reason.Error {
	for _, id := range ids {
		if _, ok := knownProfile(id); !ok {
			return reason.New(reason.UnknownProfile, "profile %d is not known", id)
		}
	}
	return nil
}

// newKey checks that a key that an organisation registers parses and has no other purpose. If the caller requires a
// proof of possession, another organisation's unproven registration does not count.
func (r *registry) newKey(spki []byte, owner ledger.OrgID, proven bool) *reason.Error {
	k, err := profile.ParseSPKI(spki)
	if err != nil {
		return reason.New(reason.RegistrationForm, "invalid key: %v", err)
	}
	if r.reserves(k.ID(), owner) || !proven && r.keys[k.ID()] != nil {
		return reason.New(reason.KeyTaken, "key %x", k.ID())
	}
	return nil
}

// reservedSuffixes cannot be registered as DNS namespaces. Only the owner of a PLMN has names within them.
var reservedSuffixes = []string{"3gppnetwork.org"}

// namespace checks a new namespace that would have the given id.
func (r *registry) namespace(id ledger.OrgID, n *ledger.Namespace) *reason.Error {
	switch {
	case r.namespaces[id] != nil:
		return reason.New(reason.RecordTaken, "namespace %x", id)
	case r.orgs[n.Owner] == nil:
		return reason.New(reason.UnknownOrganisation, "the owner of namespace %q", n.Value)
	case r.orgs[n.Owner].State == ledger.OrgEnded:
		return reason.New(reason.RegistrationForm, "the owner of namespace %q, %s, has ended",
			n.Value, r.orgs[n.Owner].Name)
	case !ledger.ValidNamespace(n.Type, n.Value):
		return reason.New(reason.RegistrationForm, "%s namespace %q", ledger.NamespaceTypeName(n.Type), n.Value)
	}
	switch n.Type {
	case ledger.NamespaceSerial:
		// Serials are unique per organisation, so two vendors may use the same prefix. Their certificates must then
		// have other names too; see ambiguousOwner.
		return nil
	case ledger.NamespaceDNS:
		if slices.Contains(profile.PrivateSuffixes(), n.Value) {
			return reason.New(reason.NamespaceReserved, "anybody may use %q; register a domain below it", n.Value)
		}
		for _, s := range reservedSuffixes {
			if ledger.Overlap(n.Type, n.Value, s) {
				return reason.New(reason.NamespaceReserved, "%q", n.Value)
			}
		}
	case ledger.NamespaceHardware:
		if ledger.WithinArc(enterprises, n.Value) {
			return reason.New(reason.NamespaceReserved, "%q includes the arcs of all enterprises", n.Value)
		}
	}
	return r.checkNoOverlap(n)
}

// enterprises is the OID arc under which IANA assigns private enterprise numbers.
const enterprises = "1.3.6.1.4.1"

// checkNoOverlap checks that a new namespace overlaps no active namespace of its type.
func (r *registry) checkNoOverlap(n *ledger.Namespace) *reason.Error {
	for _, other := range r.namespaces {
		if other.Type == n.Type && other.Ended == 0 && ledger.Overlap(n.Type, n.Value, other.Value) {
			return reason.New(reason.NamespaceOverlap, "%q overlaps %q of %s",
				n.Value, other.Value, r.orgs[other.Owner].Name)
		}
	}
	return nil
}

// lineKey checks a new line key. It does not check the signers.
func (r *registry) lineKey(l *ledger.LineKey) *reason.Error {
	if refusal := r.newKey(l.SPKI, l.Owner, true); refusal != nil {
		return refusal
	}
	key, err := profile.ParseSPKI(l.SPKI)
	if err != nil {
		return reason.New(reason.RegistrationForm, "invalid line key: %v", err)
	}
	needsNamespace := l.Rights&ledger.RightPublish != 0 && l.Coverage == ledger.ListedNamespaces
	switch {
	case key.Kind == profile.RSA:
		return reason.New(reason.RegistrationForm, "a line key must be P-256, P-384, Ed25519 or ML-DSA")
	case !key.VerifyCOSE(l.Alg, ledger.PossessionMessage(l.Owner, l.SPKI), l.Possession):
		return reason.New(reason.LineKeyPossession, "")
	case r.orgs[l.Owner] == nil:
		return reason.New(reason.UnknownOrganisation, "the owner of the line key")
	case !r.mayGrant(l.Owner):
		return reason.New(reason.OrganisationState, "%s", r.orgs[l.Owner].Name)
	case needsNamespace && len(l.Namespaces) == 0 || len(l.Namespaces) > 16 || len(l.Profiles) > 32 ||
		len(l.Ranges) > 16:
		return reason.New(reason.RegistrationForm, "a line key cannot have %d namespaces, %d profiles and %d ranges",
			len(l.Namespaces), len(l.Profiles), len(l.Ranges))
	case l.Rights == 0 || l.Rights > ledger.AllRights || (l.Expires != 0 && l.Expires <= l.NotBefore):
		return reason.New(reason.RegistrationForm, "the line key has invalid rights or dates")
	}
	if err := l.Coverage.Check(l.Namespaces); err != nil {
		return reason.New(reason.RegistrationForm, "%v", err)
	}
	if err := l.CheckCalls(); err != nil {
		return reason.New(reason.RegistrationForm, "%v", err)
	}
	for _, id := range l.Namespaces {
		if ns := r.activeNamespace(id); ns == nil || ns.Owner != l.Owner {
			return reason.New(reason.UnknownNamespace, "%x is not an active namespace of the line key's owner", id)
		}
	}
	for _, g := range l.Ranges {
		if len(g.Prefix) > 32 || g.Low > g.High {
			return reason.New(reason.RegistrationForm, "the line key's range %q %d-%d is invalid",
				g.Prefix, g.Low, g.High)
		}
	}
	return knownProfiles(l.Profiles)
}
