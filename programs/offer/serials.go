package offer

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// serials is a prefix of device serials, with its owner.
type serials struct {
	id, Owner string // ids of the namespace and of the organisation
	Prefix    string
	Comes     bool // the proposal assigns the prefix to Owner
	Changed   bool // changed since its registration, so Owner is unverified
}

// Serials returns the active serial prefixes. It also loads the organisations.
func (h *Registry) Serials() (out []serials, err error) {
	if _, err := h.Organisations(); err != nil {
		return nil, err
	}
	all, err := h.Client.Registry().Namespaces(h.Ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range all {
		if n.Type == ledger.NamespaceSerial && n.Ended == 0 {
			out = append(out, serials{id: n.ID.String(), Owner: n.Owner.String(), Prefix: n.Value, Changed: n.Changed})
		}
	}
	return out, nil
}

// After returns the serial prefixes that will be active once the operations have taken effect. It modifies all.
func After(all []serials, operations []wire.Operation) []serials {
	for _, o := range operations {
		if n := wire.ArgsOf[ledger.Namespace](o); n != nil && n.Type == ledger.NamespaceSerial {
			all = append(all, serials{id: o.ID, Owner: n.Owner.String(), Prefix: n.Value, Comes: true})
		}
		c := wire.ArgsOf[ledger.NamespaceChange](o)
		if c == nil {
			continue
		}
		i := slices.IndexFunc(all, func(s serials) bool { return s.id == c.Namespace.String() })
		switch {
		case i < 0: // not a serial prefix
		case c.Owner == nil:
			all = slices.Delete(all, i, i+1)
		default:
			all[i].Owner = c.Owner.String()
			all[i].Comes = true
			all[i].Changed = false
		}
	}
	return all
}
