package state

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// activeNamespace returns the namespace with the given id, or nil if it is unknown or has ended.
func (r *registry) activeNamespace(id ledger.OrgID) *record.GrantedNamespace {
	if n := r.namespaces[id]; n != nil && n.Ended == 0 {
		return n
	}
	return nil
}

// namespaceChange checks the transfer or end of a namespace.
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

// changeNamespace writes a change that the entry at log index at decided. The caller must have called cloneRegistry.
func (f *applier) changeNamespace(c *ledger.NamespaceChange, at uint64) {
	rec := *f.st.registry.namespaces[c.Namespace]
	if c.Action == ledger.TransferNamespace {
		rec.Owner, rec.Evidence = *c.Owner, c.Evidence
	} else {
		rec.Ended = at
	}
	f.putNamespace(c.Namespace, &rec)
}

// putNamespace writes a namespace to the registry and the state.
func (f *applier) putNamespace(id ledger.OrgID, rec *record.GrantedNamespace) {
	f.st.registry.add(id, rec)
	f.st.put(record.KindNamespace, id[:], rec)
}

// add adds a namespace to the registry, and updates the index of names.
func (r *registry) add(id ledger.OrgID, rec *record.GrantedNamespace) {
	r.namespaces[id] = rec
	for _, key := range nameKeys(&rec.Namespace) {
		setListed(r.named, key, id, rec.Ended == 0)
	}
}
