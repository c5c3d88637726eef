package org

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/governance"
)

func newNamespace() *cobra.Command {
	cmd := cli.Noun("namespace", "List, delegate and withdraw namespaces",
		newNamespaceList(), newNamespaceDelegate(), newNamespaceWithdraw())
	cmd.Long = `A namespace is a set of serials, DNS names or other names that belongs to one organisation. The members assign namespaces
by vote; see "quorate gov propose". The owner of a delegable namespace can give parts of it to other organisations
without a vote, and take them back. A name belongs to the most specific namespace that contains it.`
	return cmd
}

func newNamespaceList() *cobra.Command {
	return listCommand(&cobra.Command{
		Use:   "list [--org NAME]",
		Short: "List the active namespaces and their owners",
		Long: `List the active namespaces. Registrations are verified against the log. A later change of owner, whether a namespace is
still active, and the completeness of the list are reported by the node and are not verified. --json includes the ids.`,
		Example: "  quorate namespace list",
	}, []string{"NAMESPACE", "OWNER", "DELEGABLE", "DELEGATED FROM", "NOTES"}, listNamespaces)
}

// A listedNamespace is an active namespace.
type listedNamespace struct {
	wire.Namespace
	OwnerName string `json:"owner_name"`
	Changed   bool   `json:"changed,omitempty"` // since its registration, as reported by the node
}

func listNamespaces(l *selection) (rows []row, _ error) {
	all, err := l.Client.Namespaces(l.Ctx)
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
		x := listedNamespace{OwnerName: l.Name(n.Owner), Changed: n.Changed, Namespace: wire.Namespace{ID: n.ID.String(),
			Owner: n.Owner.String(), Type: ledger.NamespaceTypeName(n.Type), Value: n.Value, Delegable: n.Delegable}}
		delegable, from := "no", ""
		if n.Delegable {
			delegable = "yes"
		}
		if n.Parent != nil {
			x.Parent, from = n.Parent.String(), namespaceNames([]ledger.OrgID{*n.Parent}, all)[0]
		}
		rows = append(rows, rowOf(x, namespaceName(&n.Namespace), x.OwnerName, delegable, from, strings.Join(changedNotes(n.Changed), "")))
	}
	return rows, nil
}

func newNamespaceDelegate() *cobra.Command {
	var parent, method, document, checked string
	var delegable bool
	cmd := &cobra.Command{
		Use:   "delegate --parent TYPE:VALUE (--signer ADMIN... | --offer FILE) VALUE ORG",
		Short: "Give a part of a namespace to another organisation",
		Long: `Give the names under VALUE to the organisation ORG. From then on, only ORG can use them. VALUE must be within the parent
namespace, which must be delegable. The admins of the parent's owner sign. The parts of a PLMN namespace are DNS names:
those of plmn:234015 are below mnc015.mcc234.3gppnetwork.org.

To record on the log how you checked that ORG controls the names, give --checked-by, --evidence and --checked together.`,
		Example: `  quorate namespace delegate --parent dns:group.example --signer admin-1.key --signer admin-2.key \
    sub.group.example other-cells`,
		Args: cobra.ExactArgs(2),
	}
	f := cmd.Flags()
	f.StringVar(&parent, "parent", "", "the namespace to delegate from, as TYPE:VALUE or an id")
	f.StringVar(&method, "checked-by", "", "how control was checked: dns, registry or contract")
	f.StringVar(&document, "evidence", "", "a file that documents the check; its SHA-256 is recorded on the log")
	f.StringVar(&checked, "checked", "", "time of the check, as YYYY-MM-DD or RFC 3339")
	f.BoolVar(&delegable, "delegable", false, "allow ORG to delegate parts of the new namespace")
	return signing.Command(cmd, new(signing.Flags), func(h *signing.Session, names []string) (*cli.Summary, error) {
		evidence, err := controlEvidence(method, document, checked)
		if err != nil {
			return nil, err
		}
		from, err := h.Namespace(parent)
		if err != nil {
			return nil, err
		}
		to, err := h.Organisation(names[1])
		if err != nil {
			return nil, err
		}
		n := ledger.Namespace{Owner: to.ID, Type: from.Type, Value: names[0], Parent: &from.ID, Delegable: delegable, Evidence: evidence}
		if n.Type == ledger.NamespacePLMN { // The parts of a PLMN are DNS names.
			n.Type = ledger.NamespaceDNS
		}
		index, err := h.Operate(ledger.OpNamespace, n, from.Owner)
		if err != nil {
			return nil, err
		}
		name := namespaceName(&n)
		return cli.Summarise(map[string]any{"log_index": index, "namespace": name, "owner_name": to.Name},
			"delegated  %s to %s at log index %d", name, to.Name, index), nil
	})
}

// controlEvidence returns the evidence that the three flags describe, or nil if none of them is set.
func controlEvidence(method, document, checked string) (*ledger.Evidence, error) {
	if method == "" && document == "" && checked == "" {
		return nil, nil
	}
	if method == "" || document == "" || checked == "" {
		return nil, input.Usage(errors.New("--checked-by, --evidence and --checked go together; give all three or none"))
	}
	return new(governance.Encoder).Evidence(&governance.EvidenceForm{Method: method, Document: document, Checked: checked})
}

func newNamespaceWithdraw() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "withdraw (--signer ADMIN... | --offer FILE) TYPE:VALUE",
		Short: "Take a delegated namespace back",
		Long: `End a delegated namespace and everything that was delegated from it. Its names return to the organisation that delegated
it, whose admins must sign.`,
		Example: "  quorate namespace withdraw --signer admin-1.key --signer admin-2.key dns:sub.group.example",
		Args:    cobra.ExactArgs(1),
	}
	return signing.Command(cli.YesFlag(cmd), new(signing.Flags), func(h *signing.Session, names []string) (*cli.Summary, error) {
		n, err := h.Namespace(names[0])
		if err != nil {
			return nil, err
		}
		var owners []ledger.OrgID
		if n.Parent != nil {
			parent, err := h.Namespace(n.Parent.String())
			if err != nil {
				return nil, err
			}
			owners = append(owners, parent.Owner)
		}
		if err := h.Confirm("This ends the namespace %s, and all that was delegated from it.", namespaceName(&n.Namespace)); err != nil {
			return nil, err
		}
		index, err := h.Operate(ledger.OpNamespaceChange, ledger.NamespaceChange{Namespace: n.ID, Action: ledger.EndNamespace}, owners...)
		if err != nil {
			return nil, err
		}
		name := namespaceName(&n.Namespace)
		return cli.Summarise(map[string]any{"log_index": index, "namespace": name}, "withdrawn  %s at log index %d", name, index), nil
	})
}
