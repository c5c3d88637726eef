package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/state"
)

// Holdings reads what is registered, proved by the leaves that registered it.
type Holdings struct {
	Ctx    context.Context
	Client *client.Client
	Orgs   map[ledger.OrgID]*client.Organisation // read once
}

func (h *Holdings) Organisations() (map[ledger.OrgID]*client.Organisation, error) {
	if h.Orgs != nil {
		return h.Orgs, nil
	}
	all, err := h.Client.Organisations(h.Ctx)
	if err != nil {
		return nil, err
	}
	h.Orgs = map[ledger.OrgID]*client.Organisation{}
	for i, o := range all {
		h.Orgs[o.ID] = &all[i]
	}
	return h.Orgs, nil
}

// Name is an organisation's short name; its id when the node tells none.
func (h *Holdings) Name(id ledger.OrgID) string {
	if o := h.Orgs[id]; o != nil {
		return o.Name
	}
	return id.String()
}

// Countersigning says of a line key, or a CA's, that what it vouches for needs its owner's admins, and since when;
// empty: it does not.
func (h *Holdings) Countersigning(k *ledger.RegisteredKey) string {
	var o *ledger.OrgRecord
	if known := h.Orgs[k.Owner]; known != nil {
		o = &known.OrgRecord
	}
	if !k.Countersigned(o) {
		return ""
	}
	cuts := k.Cuts // oldest first
	if len(cuts) == 0 {
		cuts = slices.DeleteFunc(slices.Clone(o.Cuts), func(c ledger.Cut) bool { return k.Leaf >= c.Leaf })
	}
	return fmt.Sprintf("  since leaf %d its owner's admins must countersign", cuts[0].Leaf)
}

// Organisation finds one by short name or id.
func (h *Holdings) Organisation(name string) (*client.Organisation, error) {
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

// Namespace finds one in force by type:value, or by id.
func (h *Holdings) Namespace(name string) (*client.Namespace, error) {
	all, err := h.Client.Namespaces(h.Ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(n client.Namespace) bool {
		return n.Ended != 0 || !IsNamespace(&n, name)
	})
	switch len(all) {
	case 0:
		return nil, input.Usage(fmt.Errorf("there is no namespace %q in force; dns:example.org is the form, or an id", name))
	case 1:
		return &all[0], nil
	}
	return nil, input.Usage(fmt.Errorf("%q are %d namespaces, of several organisations: name its id", name, len(all)))
}

// IsNamespace says whether a namespace is meant by its id or by type:value.
func IsNamespace(n *client.Namespace, name string) bool {
	return n.ID.String() == name || ledger.NamespaceTypeName(n.Type)+":"+n.Value == name
}

// overlaps names the owners of what the namespaces of an operation, or of a proposal's, overlap.
func (h *Holdings) overlaps(out io.Writer, body []byte) error {
	wanted, err := wantedBy(body)
	if err != nil {
		return err
	}
	if _, err := h.Organisations(); err != nil {
		return err
	}
	all, err := h.Client.Namespaces(h.Ctx)
	if err != nil {
		return err
	}
	parents := map[ledger.OrgID]*ledger.OrgID{}
	for _, n := range all {
		parents[n.ID] = n.Parent
	}
	for _, w := range wanted {
		from := map[ledger.OrgID]bool{} // what it would be delegated from is around it, and in nobody's way
		for id := w.Parent; id != nil && !from[*id]; id = parents[*id] {
			from[*id] = true
		}
		for _, n := range all {
			if n.Ended == 0 && !from[n.ID] && n.Type == w.Type && state.Overlap(n.Type, w.Value, n.Value) {
				PrintLine(out, "! namespace %s %s overlaps %s of %s%s", ledger.NamespaceTypeName(n.Type), w.Value, n.Value, h.Name(n.Owner), AsTold(n.Changed))
			}
		}
	}
	return nil
}

// wantedBy are the namespaces that an operation would register: itself, or those that it proposes.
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

// AsTold marks what a node says of something that has changed since it was registered.
func AsTold(changed bool) string {
	if changed {
		return "  as told: changed since it was registered"
	}
	return ""
}

func CutNames(cuts []ledger.Cut) string {
	if len(cuts) == 0 {
		return ""
	}
	last := cuts[len(cuts)-1]
	from := slices.MinFunc(cuts, func(a, b ledger.Cut) int { return int(a.From) - int(b.From) }).From
	return fmt.Sprintf("  cut off from leaf %d on in leaf %d by %s, reason %s", from, last.Leaf, last.Authority, ledger.ReasonName(last.Reason))
}

// DescribeControl says how control of a namespace was checked. The ledger accepts a namespace without evidence, so
// members are told when there is none.
func DescribeControl(e *api.Evidence) string {
	if e == nil {
		return "not stated"
	}
	return fmt.Sprintf("%s, checked %s, document SHA-256 %s", e.Method, e.Checked.Format(time.RFC3339), e.Document)
}
