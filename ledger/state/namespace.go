package state

import (
	"fmt"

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

// applyNamespace applies a namespace in genesis.
func applyNamespace(f *applier, op *operation, n *ledger.Namespace) error {
	if len(op.Effects.Namespaces) != 1 {
		return fmt.Errorf("%w: a namespace without an id", ErrBadEntries)
	}
	f.cloneRegistry()
	f.putNamespace(op.Effects.Namespaces[0], &record.GrantedNamespace{Namespace: *n, LogIndex: op.at})
	return nil
}

func namespaceKind(*State, *ledger.Namespace) kind { return kind{quorum, grantsPrivileges} }

func enactNamespace(e *enactment, n *ledger.Namespace) (*reason.Error, error) {
	if refusal := e.st.registry.namespace(e.id, n); refusal != nil {
		return refusal, nil
	}
	e.putNamespace(e.id, &record.GrantedNamespace{Namespace: *n, LogIndex: e.by.logIndex, Decision: e.by.decision})
	return nil, nil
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

func namespaceChangeKind(_ *State, c *ledger.NamespaceChange) kind {
	if c.Action == ledger.EndNamespace {
		return kind{quorum, removesPrivileges}
	}
	return kind{quorum, grantsPrivileges}
}

// enactNamespaceChange transfers or ends a namespace.
func enactNamespaceChange(e *enactment, c *ledger.NamespaceChange) (*reason.Error, error) {
	if refusal := e.st.registry.namespaceChange(c); refusal != nil {
		return refusal, nil
	}
	rec := *e.st.registry.namespaces[c.Namespace]
	if c.Action == ledger.TransferNamespace {
		rec.Owner = *c.Owner
		rec.Evidence = c.Evidence
	} else {
		rec.Ended = e.by.decision
	}
	e.putNamespace(c.Namespace, &rec)
	return nil, nil
}

// putNamespace writes a namespace to the registry and the state.
func (f *applier) putNamespace(id ledger.OrgID, rec *record.GrantedNamespace) {
	f.st.registry.add(id, rec)
	f.st.records.put(record.KindNamespace, id[:], rec)
}

// add adds a namespace to the registry, and updates the index of names.
func (r *registry) add(id ledger.OrgID, rec *record.GrantedNamespace) {
	if old := r.namespaces[id]; old != nil {
		for _, key := range nameKeys(&old.Namespace) {
			setListed(r.named, key, id, false)
		}
	}
	r.namespaces[id] = rec
	for _, key := range nameKeys(&rec.Namespace) {
		setListed(r.named, key, id, rec.Ended == 0)
	}
}
