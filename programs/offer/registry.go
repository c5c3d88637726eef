package offer

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
)

// Registry reads the registered organisations and namespaces, and verifies each against the log entry that registered
// it.
type Registry struct {
	Ctx    context.Context
	Client *client.Client
	Orgs   map[ledger.OrgID]*client.Organisation // cached by Organisations
}

// WithAnnounced returns a registry that may also ask the announced nodes; see [client.WithAnnounced]. It has its own
// cache, so that their answers do not reach the users of h.
func (h *Registry) WithAnnounced() *Registry {
	return &Registry{Ctx: client.WithAnnounced(h.Ctx), Client: h.Client}
}

// Organisations returns all organisations by id. It fetches them on the first call.
func (h *Registry) Organisations() (map[ledger.OrgID]*client.Organisation, error) {
	if h.Orgs != nil {
		return h.Orgs, nil
	}
	all, err := h.Client.Registry().Organisations(h.Ctx)
	if err != nil {
		return nil, err
	}
	h.Orgs = map[ledger.OrgID]*client.Organisation{}
	for i, o := range all {
		h.Orgs[o.ID] = &all[i]
	}
	return h.Orgs, nil
}

// Name returns an organisation's short name, or its id if the organisation is not in the cache.
func (h *Registry) Name(id ledger.OrgID) string {
	if o := h.Orgs[id]; o != nil {
		return o.Name
	}
	return id.String()
}

// Organisation finds an organisation by its short name or id.
func (h *Registry) Organisation(name string) (*client.Organisation, error) {
	all, err := h.Organisations()
	if err != nil {
		return nil, err
	}
	for id, o := range all {
		if o.Name == name || id.String() == name {
			return o, nil
		}
	}
	return nil, input.Usage(fmt.Errorf("there is no organisation %q", name))
}

// Namespace finds an active namespace by TYPE:VALUE or by id.
func (h *Registry) Namespace(name string) (*client.Namespace, error) {
	all, err := h.Client.Registry().Namespaces(h.Ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(n client.Namespace) bool {
		return n.Ended != 0 || !IsNamespace(&n, name)
	})
	switch len(all) {
	case 0:
		return nil, input.Usage(fmt.Errorf("there is no active namespace %q; give TYPE:VALUE, such as dns:example.org, or an id", name))
	case 1:
		return &all[0], nil
	}
	return nil, input.Usage(fmt.Errorf("%q matches %d namespaces of different organisations; give the id instead",
		name, len(all)))
}

// IsNamespace reports whether name is the namespace's id or its TYPE:VALUE.
func IsNamespace(n *client.Namespace, name string) bool {
	return n.ID.String() == name || ledger.NamespaceTypeName(n.Type)+":"+n.Value == name
}

// Overlaps describes the existing namespaces that overlap those of an operation or a proposal, with their owners.
func (h *Registry) Overlaps(body []byte) (lines []string, _ error) {
	wanted, err := wantedBy(body)
	if err != nil {
		return nil, err
	}
	if _, err := h.Organisations(); err != nil {
		return nil, err
	}
	all, err := h.Client.Registry().Namespaces(h.Ctx)
	if err != nil {
		return nil, err
	}
	for _, w := range wanted {
		for _, n := range all {
			if n.Ended == 0 && n.Type == w.Type && ledger.Overlap(n.Type, w.Value, n.Value) {
				lines = append(lines, fmt.Sprintf("! namespace %s %s overlaps %s of %s%s",
					ledger.NamespaceTypeName(n.Type), w.Value, n.Value, h.Name(n.Owner), UnverifiedNote(n.Changed)))
			}
		}
	}
	return lines, nil
}

// wantedBy returns the namespaces that an operation registers or proposes.
func wantedBy(body []byte) (out []*ledger.Namespace, err error) {
	_, args, err := ledger.ParseBody(body)
	if err != nil {
		return nil, err
	}
	switch x := args.(type) {
	case *ledger.Namespace:
		out = append(out, x)
	case *ledger.Propose:
		for _, b := range x.Bodies {
			more, err := wantedBy(b)
			if err != nil {
				return nil, err
			}
			out = append(out, more...)
		}
	}
	return out, nil
}

// UnverifiedNote returns a note for a record that has changed since its registration, and "" otherwise. The node
// reports such a change without proof.
func UnverifiedNote(changed bool) string {
	if changed {
		return "  unverified: changed since registration"
	}
	return ""
}
