package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// validateCA validates the registration of a CA certificate by an organisation's admins. It needs no vote, because a CA
// can endorse names only in its owner's namespaces.
func validateCA(val *validator, op *operation, a *ledger.CA) (*outcome, error) {
	s := val.fold.st
	e := &op.Effects
	if !s.registry.enoughAdmins(a.Owner, op.tx.Tx.Signers) {
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	}
	if s.registry.orgs[a.Owner].State != ledger.OrgActive {
		return refuse(reason.New(reason.OrganisationState, "")), nil
	}
	ca, err := profile.ParseAuthority(a.Certificate)
	if err != nil {
		return refuseError(err), nil
	}
	if err := ca.Check(uint64(val.header.Time)); err != nil {
		return refuseError(err), nil
	}
	if err := ca.CheckGrant(grantOf(s.registry.orgs[a.Owner])); err != nil {
		return refuseError(err), nil
	}
	if refusal := s.registry.newCA(a, ca, val.header.Time); refusal != nil {
		return refuse(refusal), nil
	}
	if refusal, err := s.checkUnpublished(a.Owner, ca.SPKI); refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	owner := a.Owner
	e.Owner = &owner
	e.Authority = ledger.ByOwner
	return nil, nil
}

// newCA checks the registration of a CA against the existing ones. A renewed certificate for the same key is registered
// in addition to the old one. Registering the same certificate again changes the CA's namespaces and its
// identifier.
func (r *registry) newCA(a *ledger.CA, ca *profile.Authority, now ledger.Millis) *reason.Error {
	id := ca.Key.ID()
	old := r.cas[ledger.Sum(a.Certificate)]
	owner, known := r.caKeys[id]
	switch {
	case old != nil && slices.Equal(old.Namespaces, a.Namespaces) && old.Coverage == a.Coverage &&
		old.Identifier == a.Identifier && old.Owner == a.Owner:
		return reason.New(reason.CARegistered, "")
	case known && owner != a.Owner:
		return reason.New(reason.CAOfAnotherOwner, "key %x", id)
	case !known && r.reserves(id, a.Owner):
		return reason.New(reason.KeyTaken, "key %x", id)
	case r.needsCountersignature(r.keys[id]):
		return reason.New(reason.CARevoked, "")
	case !ca.Key.VerifyPossession(a.Alg, ledger.CAMessage(a.Owner, a.Certificate), a.Possession):
		return reason.New(reason.CAPossession, "")
	}
	if refusal := r.roomForCA(a, old, now); refusal != nil {
		return refusal
	}
	for i, ns := range a.Namespaces {
		if n := r.namespaces[ns]; n == nil || n.Owner != a.Owner || n.Ended != 0 {
			return reason.New(reason.UnknownNamespace, "%x is not an active namespace of the CA's owner", ns)
		}
		for _, before := range a.Namespaces[:i] {
			if before == ns {
				return reason.New(reason.RegistrationForm, "namespace %x is listed twice", ns)
			}
		}
	}
	// Each publication checks its serial too. This check only reports a useless registration early.
	rule := a.Identifier
	serials := func(ns ledger.OrgID) bool {
		n := r.namespaces[ns]
		return n.Type == ledger.NamespaceSerial && strings.HasPrefix(a.Identifier.Prefix, n.Value)
	}
	if (rule.Prefix != "" || rule.Source > ledger.FromAttribute) && len(a.Namespaces) > 0 &&
		!slices.ContainsFunc(a.Namespaces, serials) {
		return reason.New(reason.SerialNotOwned, "the prefix %q lies in none of the CA's serial namespaces",
			rule.Prefix)
	}
	return nil
}

// roomForCA checks a registration against its owner's limits. old is the record that it replaces, or nil. The CAs from
// before the members last replaced the owner's admin keys do not count.
func (r *registry) roomForCA(a *ledger.CA, old *record.CA, now ledger.Millis) *reason.Error {
	inUse := func(ca *record.CA) bool {
		return ca != nil && !ca.Retired() && ca.NotAfter >= int64(now/1000) &&
			!r.needsCountersignature(r.keys[ca.Key])
	}
	all := 0
	active := 0
	since := r.lastAdminReset(a.Owner)
	for _, other := range r.cas {
		if other.Owner == a.Owner && other.LogIndex >= since {
			all++
			if inUse(other) {
				active++
			}
		}
	}
	switch {
	case active >= ledger.MaxCAs && !a.Retired() && !inUse(old):
		return reason.New(reason.TooManyCAs, "%d are in use", active)
	case all >= ledger.MaxCARecords && old == nil:
		return reason.New(reason.TooManyCAs, "%d, including retired ones", all)
	}
	return nil
}

// applyCA writes a CA's records.
func applyCA(f *applier, op *operation, a *ledger.CA) error {
	at := op.at
	ca, err := profile.ParseAuthority(a.Certificate)
	if err != nil {
		return fmt.Errorf("%w: a CA certificate: %w", ErrBadEntries, err)
	}
	f.cloneRegistry()
	id := ledger.Sum(a.Certificate)
	rec := &record.CA{
		Owner:      a.Owner,
		Key:        ca.Key.ID(),
		Name:       ca.Subject,
		KeyBits:    ca.KeyBits,
		Namespaces: a.Namespaces,
		Coverage:   a.Coverage,
		SPKI:       ca.SPKI,
		KeyID:      ca.KeyID(),
		Identifier: a.Identifier,
		NotBefore:  ca.NotBefore,
		NotAfter:   ca.NotAfter,
		LogIndex:   at,
	}
	if k := f.st.registry.keys[rec.Key]; k == nil || k.Unproven {
		f.addKey(&record.RegisteredKey{Role: record.KeyRoleCA, Owner: a.Owner, SPKI: ca.SPKI, LogIndex: at})
	}
	f.proveAdmins(a.Owner)
	f.st.registry.putCA(id, rec)
	f.st.records.put(record.KindCA, id[:], rec)
	return nil
}

func (r *registry) putCA(id ledger.Hash, rec *record.CA) {
	r.cas[id] = rec
	r.caKeys[rec.Key] = rec.Owner
}
