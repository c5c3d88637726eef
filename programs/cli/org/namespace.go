package org

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
)

func newNamespaces() *cobra.Command {
	return listCommand(&cobra.Command{
		Use:   "namespaces [--org NAME]",
		Short: "List the active namespaces and their owners",
		Long: `List the active namespaces. Registrations are verified against the log. A later change of owner,
whether a namespace is still active, and the completeness of the list are reported by the node and are not verified.
--json includes the ids.`,
		Example: "  quorate org namespaces",
	}, []string{"NAMESPACE", "OWNER", "NOTES"}, listNamespaces)
}

// A listedNamespace is an active namespace.
type listedNamespace struct {
	ID        string `json:"id"`
	Owner     string `json:"owner"` // organisation id
	Type      string `json:"type"`
	Value     string `json:"value"`
	OwnerName string `json:"owner_name"`
	Changed   bool   `json:"changed,omitempty"` // since its registration, as reported by the node
}

func listNamespaces(l *selection) (rows []row, _ error) {
	all, err := l.Client.Registry().Namespaces(l.Ctx)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b client.Namespace) int {
		return strings.Compare(namespaceName(&a.Namespace), namespaceName(&b.Namespace))
	})
	for _, n := range all {
		if n.Ended != 0 || !l.includes(n.Owner) {
			continue
		}
		x := listedNamespace{OwnerName: l.Name(n.Owner), Changed: n.Changed, ID: n.ID.String(),
			Owner: n.Owner.String(), Type: ledger.NamespaceTypeName(n.Type), Value: n.Value}
		rows = append(rows,
			rowOf(x, namespaceName(&n.Namespace), x.OwnerName, strings.Join(changedNotes(n.Changed), "")))
	}
	return rows, nil
}
