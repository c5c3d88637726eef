package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file implements the delegation of namespaces. If the members have made a namespace delegable, its owner's admins
// can assign a part of it to another organisation without a vote. The most specific namespace decides who owns a name,
// so the delegated part belongs only to the delegate until the delegation ends.

// activeNamespace returns the namespace with the given id, or nil if it is unknown or has ended.
func (r *registry) activeNamespace(id ledger.OrgID) *record.GrantedNamespace {
	if n := r.namespaces[id]; n != nil && n.Ended == 0 {
		return n
	}
	return nil
}

// delegable reports whether namespaces of a type can be delegated. Serial prefixes cannot, because two organisations
// may own the same one. The owner of a PLMN delegates the DNS names of its domain. Only a vote grants phone numbers.
func delegable(kind uint64) bool {
	return kind != ledger.NamespaceSerial && kind != ledger.NamespaceE164
}

// below reports whether n lies strictly within parent.
func below(n, parent *ledger.Namespace) bool {
	switch {
	case n.Type == ledger.NamespaceDNS && (parent.Type == ledger.NamespaceDNS || parent.Type == ledger.NamespacePLMN):
		return inDomain(n.Value, parent) && !slices.Contains(domains(parent), n.Value)
	case n.Type == ledger.NamespaceHardware && parent.Type == ledger.NamespaceHardware:
		return n.Value != parent.Value && ledger.WithinArc(n.Value, parent.Value)
	}
	return false
}

// delegation checks a new namespace against its parent. It does not check the signers.
func (r *registry) delegation(n *ledger.Namespace) *reason.Error {
	parent := r.activeNamespace(*n.Parent)
	switch {
	case parent == nil:
		return reason.New(reason.UnknownNamespace, "parent namespace %x", *n.Parent)
	case !parent.Delegable || n.Type == ledger.NamespaceSerial || n.Type == ledger.NamespacePLMN:
		return reason.New(reason.NotDelegable, "%q", parent.Value)
	case !below(n, &parent.Namespace):
		return reason.New(reason.NotWithinParent, "%q is not within %q", n.Value, parent.Value)
	case len(r.delegated[*n.Parent]) >= ledger.MaxDelegations:
		return reason.New(reason.TooManyDelegations, "%q", parent.Value)
	}
	return nil
}

// delegate validates a namespace that the admins of its parent's owner register.
func (val *validator) delegate(tx *ledger.Parsed, n *ledger.Namespace, position uint16, e *ledger.Effects) (*outcome, error) {
	r := val.fold.st.registry
	if n.Parent == nil {
		return refuse(reason.New(reason.NotGenesis, "%T must be part of a proposal", n)), nil
	}
	if refused := val.checkNamespaceOwner(tx, *n.Parent); refused != nil {
		return refused, nil
	}
	id := ledger.RecordID(tx.ID, position)
	if refusal := r.namespace(id, n); refusal != nil {
		return refuse(refusal), nil
	}
	if refusal := val.fold.st.checkDelegationLimit(r.namespaces[*n.Parent].Owner); refusal != nil {
		return refuse(refusal), nil
	}
	owner := n.Owner
	e.Owner, e.Namespaces, e.Authority = &owner, []ledger.OrgID{id}, ledger.ByOwner
	return nil, nil
}

// checkDelegationLimit checks that an organisation may delegate another namespace.
func (s *State) checkDelegationLimit(org ledger.OrgID) *reason.Error {
	ever, since := 0, s.registry.lastAdminReset(org)
	for _, n := range s.registry.namespaces {
		if n.Delegator != nil && n.LogIndex >= since && *n.Delegator == org {
			ever++
		}
	}
	if ever >= ledger.MaxDelegated {
		return reason.New(reason.TooManyDelegations, "%d delegations, including those that have ended", ever)
	}
	return nil
}

// checkNamespaceOwner checks that the admins of a namespace's owner have signed and that the owner is active.
func (val *validator) checkNamespaceOwner(tx *ledger.Parsed, id ledger.OrgID) *outcome {
	s := val.fold.st
	n := s.registry.activeNamespace(id)
	switch {
	case n == nil:
		return refuse(reason.New(reason.UnknownNamespace, "%x", id))
	case !s.enoughAdmins(n.Owner, tx.Tx.Signers):
		return refuse(reason.New(reason.NotAuthorised, ""))
	case s.registry.orgs[n.Owner].State != ledger.OrgActive:
		return refuse(reason.New(reason.OrganisationState, ""))
	}
	return nil
}

// foldDelegation applies the registration of a delegated namespace.
func (f *applier) foldDelegation(l *ledger.OpEntry, n *ledger.Namespace, at uint64) error {
	e := &l.Effects
	id := ledger.RecordID(f.tx.ID, uint16(l.Position))
	if n.Parent == nil || !slices.Equal(e.Namespaces, []ledger.OrgID{id}) || e.Owner == nil || *e.Owner != n.Owner || e.Authority != ledger.ByOwner {
		return fmt.Errorf("%w: the effects do not match the delegation", ErrBadEntries)
	}
	if refusal := f.st.registry.namespace(id, n); refusal != nil {
		return orBadEntries(refusal, nil)
	}
	f.cloneRegistry()
	by := f.st.registry.namespaces[*n.Parent].Owner
	f.putNamespace(id, &record.GrantedNamespace{Namespace: *n, LogIndex: at, Delegator: &by})
	return nil
}

// namespaceChange checks the transfer or end of a namespace. It does not check the signers.
func (r *registry) namespaceChange(c *ledger.NamespaceChange) *reason.Error {
	n := r.activeNamespace(c.Namespace)
	if n == nil {
		return reason.New(reason.UnknownNamespace, "%x", c.Namespace)
	}
	if c.Action == ledger.EndNamespace {
		return nil
	}
	o := r.orgs[*c.Owner]
	switch {
	case o == nil:
		return reason.New(reason.UnknownOrganisation, "%x, the proposed owner of %q", *c.Owner, n.Value)
	case o.State == ledger.OrgEnded:
		return reason.New(reason.OrganisationEnded, "%s", o.Name)
	case *c.Owner == n.Owner:
		return reason.New(reason.NothingChanges, "%q already belongs to %s", n.Value, o.Name)
	}
	return nil
}

// endDelegation validates an operation in which the admins of the parent's owner end a delegated namespace.
func (val *validator) endDelegation(tx *ledger.Parsed, c *ledger.NamespaceChange, e *ledger.Effects) (*outcome, error) {
	n := val.fold.st.registry.activeNamespace(c.Namespace)
	switch {
	case n == nil:
		return refuse(reason.New(reason.UnknownNamespace, "%x", c.Namespace)), nil
	case c.Action != ledger.EndNamespace || n.Parent == nil:
		return refuse(reason.New(reason.ByVoteOnly, "")), nil
	}
	if refused := val.checkNamespaceOwner(tx, *n.Parent); refused != nil {
		return refused, nil
	}
	owner := n.Owner
	e.Owner, e.Namespaces, e.Authority = &owner, []ledger.OrgID{c.Namespace}, ledger.ByOwner
	return nil, nil
}

// foldEndDelegation applies the end of a delegated namespace.
func (f *applier) foldEndDelegation(l *ledger.OpEntry, c *ledger.NamespaceChange, at uint64) error {
	e, n := &l.Effects, f.st.registry.activeNamespace(c.Namespace)
	if n == nil || n.Parent == nil || c.Action != ledger.EndNamespace || e.Owner == nil || *e.Owner != n.Owner ||
		!slices.Equal(e.Namespaces, []ledger.OrgID{c.Namespace}) || e.Authority != ledger.ByOwner {
		return fmt.Errorf("%w: the effects do not match the end of the delegation", ErrBadEntries)
	}
	f.cloneRegistry()
	f.changeNamespace(c, at)
	return nil
}

// changeNamespace writes a change that the entry at log index at decided. The caller must have called cloneRegistry.
func (f *applier) changeNamespace(c *ledger.NamespaceChange, at uint64) {
	r := f.st.registry
	if c.Action == ledger.TransferNamespace {
		rec := *r.namespaces[c.Namespace]
		rec.Owner, rec.Evidence = *c.Owner, c.Evidence
		f.putNamespace(c.Namespace, &rec)
		return
	}
	// Ending a namespace also ends all namespaces that were delegated from it.
	for ending := []ledger.OrgID{c.Namespace}; len(ending) > 0; ending = ending[1:] {
		id := ending[0]
		ending = append(ending, r.delegated[id]...)
		rec := *r.namespaces[id]
		rec.Ended = at
		f.putNamespace(id, &rec)
	}
}

// putNamespace writes a namespace to the registry and the state.
func (f *applier) putNamespace(id ledger.OrgID, rec *record.GrantedNamespace) {
	f.st.registry.add(id, rec)
	f.st.put(record.KindNamespace, id[:], rec)
}

// add adds a namespace to the registry, and updates the index of names and its parent's list of delegations.
func (r *registry) add(id ledger.OrgID, rec *record.GrantedNamespace) {
	r.namespaces[id] = rec
	for _, key := range nameKeys(&rec.Namespace) {
		setListed(r.named, key, id, rec.Ended == 0)
	}
	if rec.Parent != nil {
		setListed(r.delegated, *rec.Parent, id, rec.Ended == 0)
	}
}

// delegatedAway reports whether covers is true for a namespace that is delegated from the namespace id.
func (r *registry) delegatedAway(id ledger.OrgID, covers func(*ledger.Namespace) bool) bool {
	if len(r.delegated) == 0 {
		return false // fast path, because this runs for every name
	}
	return slices.ContainsFunc(r.delegated[id], func(child ledger.OrgID) bool { return covers(&r.namespaces[child].Namespace) })
}
