package state

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// organisationEffect returns whether a change grants or removes privileges, compared with the current record.
func organisationEffect(o *record.Org, c *ledger.OrganisationChange) (e effect) {
	side := func(more, less bool) {
		if more {
			e |= grantsPrivileges
		}
		if less {
			e |= removesPrivileges
		}
	}
	if c.Roles != nil {
		side(*c.Roles&^o.Roles&^ledger.ObserverRoles != 0, o.Roles&^*c.Roles&^ledger.ObserverRoles != 0)
	}
	if c.Profiles != nil {
		lacks := func(list []uint64) func(uint64) bool {
			return func(p uint64) bool { return !slices.Contains(list, p) }
		}
		side(slices.ContainsFunc(*c.Profiles, lacks(o.Profiles)), slices.ContainsFunc(o.Profiles, lacks(*c.Profiles)))
	}
	if c.QuotaDay != nil {
		side(*c.QuotaDay > o.QuotaDay, *c.QuotaDay < o.QuotaDay)
	}
	if c.QuotaTotal != nil {
		side(*c.QuotaTotal > o.QuotaTotal, *c.QuotaTotal < o.QuotaTotal)
	}
	if c.AllowanceMiB != nil {
		next := changed(o, c).Allowance()
		side(next > o.Allowance(), next < o.Allowance())
	}
	if c.SM2 != nil {
		side(*c.SM2 && !o.SM2, !*c.SM2 && o.SM2)
	}
	if c.LegacyRSA != nil {
		side(*c.LegacyRSA && !o.LegacyRSA, !*c.LegacyRSA && o.LegacyRSA)
	}
	if c.State != nil {
		side(*c.State < o.State, *c.State > o.State)
	}
	// New admin keys give full control of the organisation. A vote on them is needed only if the old keys are lost.
	side(c.Admins != nil, false)
	return e
}

// organisationChange checks a change of an organisation. It does not check the signers.
func (r *registry) organisationChange(c *ledger.OrganisationChange, member func(ledger.OrgID) bool) *reason.Error {
	o := r.orgs[c.Organisation]
	if o == nil {
		return reason.New(reason.UnknownOrganisation, "%x", c.Organisation)
	}
	next := changed(o, c)
	switch {
	case o.State == ledger.OrgEnded:
		return reason.New(reason.OrganisationEnded, "%s", o.Name)
	case len(next.LegalName) > 128 || next.Roles == 0 || next.Roles > 31 || len(next.Profiles) > 32:
		return reason.New(reason.RegistrationForm, "organisation %q has an invalid legal name, roles or profiles",
			o.Name)
	case member(c.Organisation) && (next.Roles&ledger.RoleMember == 0 || next.State == ledger.OrgEnded):
		return reason.New(reason.MemberRole, "%s", o.Name)
	}
	if refusal := knownProfiles(next.Profiles); refusal != nil {
		return refusal
	}
	if c.Admins != nil {
		if refusal := r.newAdmins(c, o); refusal != nil {
			return refusal
		}
		if refusal := adminsCanSign(o.Name, next.AdminKeys, next.AdminM); refusal != nil {
			return refusal
		}
	}
	if bytes.Equal(ledger.Encode(next), ledger.Encode(o)) {
		return reason.New(reason.NothingChanges, "%s", o.Name)
	}
	return nil
}

// changed returns a copy of an organisation's record with a change applied.
func changed(o *record.Org, c *ledger.OrganisationChange) *record.Org {
	next := *o
	set(&next.LegalName, c.LegalName)
	set(&next.Roles, c.Roles)
	set(&next.Profiles, c.Profiles)
	set(&next.QuotaDay, c.QuotaDay)
	set(&next.QuotaTotal, c.QuotaTotal)
	set(&next.AllowanceMiB, c.AllowanceMiB)
	set(&next.SM2, c.SM2)
	set(&next.LegacyRSA, c.LegacyRSA)
	set(&next.State, c.State)
	if c.Admins != nil {
		next.AdminM = c.AdminM
		next.AdminKeys = nil
		for _, a := range c.Admins {
			next.AdminKeys = append(next.AdminKeys, a.SPKI)
		}
	}
	return &next
}

func set[T any](field, to *T) {
	if to != nil {
		*field = *to
	}
}

// newAdmins checks an organisation's new list of admin keys. Each added key needs a proof of possession.
func (r *registry) newAdmins(c *ledger.OrganisationChange, o *record.Org) *reason.Error {
	if c.AdminM > uint64(len(c.Admins)) {
		return reason.New(reason.RegistrationForm, "organisation %q cannot require %d of %d admin keys",
			o.Name, c.AdminM, len(c.Admins))
	}
	for i, a := range c.Admins {
		// Each key counts once, so a duplicate could make the threshold unreachable.
		if slices.ContainsFunc(c.Admins[:i], func(x ledger.Admin) bool { return bytes.Equal(x.SPKI, a.SPKI) }) {
			return reason.New(reason.KeyTaken, "organisation %q lists the same admin key twice", o.Name)
		}
		if slices.ContainsFunc(o.AdminKeys, func(spki []byte) bool { return bytes.Equal(spki, a.SPKI) }) {
			if a.Alg != 0 || len(a.Possession) > 0 {
				return reason.New(reason.RegistrationForm,
					"organisation %q: an existing admin key must not have a proof of possession", o.Name)
			}
			continue
		}
		if refusal := r.newKey(a.SPKI, c.Organisation, true); refusal != nil {
			return refusal
		}
		key, err := profile.ParseSPKI(a.SPKI)
		if err != nil || !key.VerifyCOSE(a.Alg, ledger.AdminMessage(c.Organisation, a.SPKI), a.Possession) {
			return reason.New(reason.AdminKeyPossession, "")
		}
	}
	return nil
}

// addedAdmins returns the admin keys that a change would add.
func addedAdmins(o *record.Org, c *ledger.OrganisationChange) (out [][]byte) {
	for _, a := range c.Admins {
		if !slices.ContainsFunc(o.AdminKeys, func(spki []byte) bool { return bytes.Equal(spki, a.SPKI) }) {
			out = append(out, a.SPKI)
		}
	}
	return out
}

// checkOrganisationChange checks a change by an organisation's own admins against the current state.
func checkOrganisationChange(s *State, c *ledger.OrganisationChange) (*reason.Error, error) {
	if refusal := s.registry.organisationChange(c, s.registry.isMember); refusal != nil {
		return refusal, nil
	}
	return s.checkUnpublished(c.Organisation, addedAdmins(s.registry.orgs[c.Organisation], c)...)
}

// isMember reports whether an organisation is a member, or will be from the next height on.
func (r *registry) isMember(org ledger.OrgID) bool {
	of := func(x ledger.Member) bool { return x.Org == org }
	return slices.ContainsFunc(r.newestSet().Members, of) || r.next != nil && slices.ContainsFunc(r.next.Members, of)
}

// validateOrganisationChange validates an operation in which an organisation's admins change its admin keys.
func validateOrganisationChange(val *validator, op *operation, c *ledger.OrganisationChange) (*outcome, error) {
	s := val.fold.st
	e := &op.Effects
	o := s.registry.orgs[c.Organisation]
	switch {
	case c.Granted():
		return refuse(reason.New(reason.ByVoteOnly, "")), nil
	case o == nil:
		return refuse(reason.New(reason.UnknownOrganisation, "")), nil
	case !s.registry.enoughAdmins(c.Organisation, op.tx.Tx.Signers):
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	case o.State == ledger.OrgSuspended: // its admin keys may have been stolen
		return refuse(reason.New(reason.OrganisationState, "")), nil
	}
	if refusal, err := checkOrganisationChange(s, c); refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	if refusal := s.registry.checkKeyLimit(c.Organisation, len(addedAdmins(o, c))); refusal != nil {
		return refuse(refusal), nil
	}
	owner := c.Organisation
	e.Owner = &owner
	e.Authority = ledger.ByOwner
	return nil, nil
}

// checkKeyLimit checks that an organisation may register the given number of additional keys.
func (r *registry) checkKeyLimit(org ledger.OrgID, more int) *reason.Error {
	if more == 0 {
		return nil
	}
	since := r.lastAdminReset(org)
	for _, k := range r.keys {
		if k.Owner == org && k.Role != record.KeyRoleGovernance && max(k.LogIndex, k.Decision) >= since {
			more++
		}
	}
	if more > ledger.MaxOrganisationKeys {
		return reason.New(reason.TooManyKeys, "%d", ledger.MaxOrganisationKeys)
	}
	return nil
}

// lastAdminReset returns the log index of the last vote by which the members gave an organisation an admin key, or 0. A
// thief of the earlier admin keys may have used up the limits on keys and CAs, so registrations before
// that index do not count against them.
func (r *registry) lastAdminReset(org ledger.OrgID) (index uint64) {
	for _, k := range r.keys {
		if k.Owner == org && (k.Role == record.KeyRoleAdmin || k.Role == record.KeyRoleRetired) {
			index = max(index, k.Decision)
		}
	}
	return index
}

func orRefuse(refusal *reason.Error, err error) (*outcome, error) {
	if err != nil {
		return nil, err
	}
	return refuse(refusal), nil
}

// applyOrganisationChange applies a change of admin keys that is not part of a proposal.
func applyOrganisationChange(f *applier, op *operation, c *ledger.OrganisationChange) error {
	e := &op.Effects
	if c.Granted() || e.Owner == nil || *e.Owner != c.Organisation || e.Authority != ledger.ByOwner {
		return fmt.Errorf("%w: the effects do not match the change of admin keys", ErrBadEntries)
	}
	if refusal, err := checkOrganisationChange(f.st, c); refusal != nil || err != nil {
		return orBadEntries(refusal, err)
	}
	f.cloneRegistry()
	f.changeOrganisation(c, provenance{logIndex: op.at})
	return nil
}

func organisationChangeKind(s *State, c *ledger.OrganisationChange) kind {
	if o := s.registry.orgs[c.Organisation]; o != nil {
		return kind{quorum, organisationEffect(o, c)}
	}
	return kind{quorum, grantsPrivileges} // The same proposal creates the organisation.
}

// enactOrganisationChange applies a change that the members have voted for. It ignores statuses in advance, because a
// thief of the old admin keys reads the new ones in the proposal, and could otherwise make every such vote fail.
func enactOrganisationChange(e *enactment, c *ledger.OrganisationChange) (*reason.Error, error) {
	r := e.st.registry
	if refusal := r.organisationChange(c, r.isMember); refusal != nil {
		return refusal, nil
	}
	for _, spki := range addedAdmins(r.orgs[c.Organisation], c) {
		if refusal, err := e.st.checkNoIdentity(c.Organisation, ledger.Sum(spki)); refusal != nil || err != nil {
			return refusal, err
		}
	}
	e.changeOrganisation(c, e.by)
	if c.AllowanceMiB == nil {
		return nil, nil
	}
	// No vote can raise the limit on daily work. A thief that has used it up could otherwise keep the owner from
	// removing its token keys until the next day.
	u, err := e.st.records.usage(c.Organisation[:], e.head.Time.Day())
	if err != nil {
		return nil, err
	}
	if u.Work > 0 {
		u.Work = 0
		e.st.records.setUsage(c.Organisation[:], u)
	}
	return nil, nil
}

// changeOrganisation writes a change of an organisation. Removed admin keys stay in the registry, so that they cannot
// be registered again. The caller must have called cloneRegistry.
func (f *applier) changeOrganisation(c *ledger.OrganisationChange, by provenance) {
	old := f.st.registry.orgs[c.Organisation]
	next := changed(old, c)
	switch {
	case next.State != ledger.OrgSuspended:
		next.Repairing = false
	case c.Admins != nil && len(old.BulkRevocations) > 0 && !f.st.registry.hasRecovered(c.Organisation):
		next.Repairing = true // Only a vote changes the admins of a suspended organisation.
	}
	if c.Admins != nil {
		for _, spki := range old.AdminKeys {
			k := *f.st.registry.keys[ledger.Sum(spki)] // another organisation may have taken an unproven key over
			if k.Owner == c.Organisation &&
				!slices.ContainsFunc(next.AdminKeys, func(k []byte) bool { return bytes.Equal(k, spki) }) {
				k.Role = record.KeyRoleRetired
				f.addKey(&k)
			}
		}
		for _, spki := range addedAdmins(old, c) {
			f.addKey(&record.RegisteredKey{
				Role:     record.KeyRoleAdmin,
				Owner:    c.Organisation,
				SPKI:     spki,
				LogIndex: by.logIndex,
				Decision: by.decision,
			})
		}
	}
	f.putOrganisation(c.Organisation, next)
}

func (f *applier) putOrganisation(id ledger.OrgID, rec *record.Org) {
	f.st.registry.orgs[id] = rec
	f.st.records.put(record.KindOrg, id[:], rec)
}
