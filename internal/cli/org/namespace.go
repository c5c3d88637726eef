package org

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/govern"
	"github.com/quorate-pki/quorate/internal/cli/signing"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
)

func newNamespace() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "namespace",
		Short: "Namespaces: list, delegate a part, take it back",
		Long: `Who owns which names is decided by vote of the members (quorate gov propose). The owner of a namespace that is
delegable gives parts of it to other organisations without one, and takes them back. The most specific
namespace decides about a name.`,
		Example: "  quorate namespace list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newNamespaceList(), newNamespaceDelegate(), newNamespaceTakeBack())
	return cmd
}

func newNamespaceList() *cobra.Command {
	var r cli.Remote
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE",
		Short: "List namespaces in force and their owners",
		Long: `List namespaces, each proved by the leaf that registered it. Whose one is by now, when it was handed on, a
node tells, and the line says so; that there is no other, and that none has ended, is told, too.`,
		Example: "  quorate namespace list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			h := &cli.Holdings{Ctx: cmd.Context(), Client: c}
			if _, err := h.Organisations(); err != nil {
				return err
			}
			all, err := c.Namespaces(cmd.Context())
			if err != nil {
				return err
			}
			for _, n := range all {
				if n.Ended != 0 {
					continue
				}
				more := ""
				if n.Parent != nil {
					more = "  delegated from " + n.Parent.String()
				}
				if n.Delegable {
					more += "  delegable"
				}
				fmt.Fprintf(cmd.OutOrStdout(), "%s  %s:%s  %s%s%s\n", n.ID, ledger.NamespaceTypeName(n.Type), cli.Printable(n.Value), h.Name(n.Owner), more, cli.AsTold(n.Changed))
			}
			return nil
		},
	}
	r.Flags(cmd)
	return cmd
}

func newNamespaceDelegate() *cobra.Command {
	var a signing.Flags
	var parent, method, document, checked string
	var delegable bool
	cmd := &cobra.Command{
		Use:   "delegate --node URL --policy FILE --signer ADMIN... --parent TYPE:VALUE [--method METHOD --document FILE --checked DATE] VALUE ORG",
		Short: "Give a part of a namespace to another organisation",
		Long: `Register a namespace below one of an organisation's own, for another organisation: from then on its names are
the other's alone. Admins of the parent's owner sign. The parent's grant must say that it is delegable. Parts
of plmn:234015 are DNS names below mnc015.mcc234.3gppnetwork.org.

How control of the names was checked goes on the log with them: --method, --document and --checked
go together.`,
		Example: `  quorate namespace delegate --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key \
    --parent dns:group.example sub.group.example other-cells`,
		Args: cli.Args(cobra.ExactArgs(2)),
		RunE: func(cmd *cobra.Command, names []string) error {
			evidence, err := seen(method, document, checked)
			if err != nil {
				return err
			}
			h, err := a.Open(cmd)
			if err != nil {
				return err
			}
			from, err := h.Namespace(parent)
			if err != nil {
				return err
			}
			to, err := h.Organisation(names[1])
			if err != nil {
				return err
			}
			n := ledger.Namespace{Owner: to.ID, Type: from.Type, Value: names[0], Parent: &from.ID, Delegable: delegable, Evidence: evidence}
			if n.Type == ledger.NamespacePLMN { // below one are DNS names
				n.Type = ledger.NamespaceDNS
			}
			index, err := h.Operate(ledger.OpNamespace, n, from.Owner)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "delegated  %s:%s to %s in leaf %d\n", ledger.NamespaceTypeName(n.Type), cli.Printable(n.Value), to.Name, index)
			return err
		},
	}
	a.Add(cmd)
	f := cmd.Flags()
	f.StringVar(&parent, "parent", "", "namespace that it is a part of, type:value or id")
	f.StringVar(&method, "method", "", "how control was checked: dns, registry or contract")
	f.StringVar(&document, "document", "", "file of what was seen then; its SHA-256 goes on the log")
	f.StringVar(&checked, "checked", "", "when that was, YYYY-MM-DD or a moment")
	f.BoolVar(&delegable, "delegable", false, "the other organisation may delegate parts of it on")
	return cmd
}

// seen is how control was checked, by flags that go together; nil without them.
func seen(method, document, checked string) (*ledger.Evidence, error) {
	if method == "" && document == "" && checked == "" {
		return nil, nil
	}
	if method == "" || document == "" || checked == "" {
		return nil, input.Usage(errors.New("--method, --document and --checked go together: how control was checked, what was seen, and when"))
	}
	return new(govern.Former).Evidence(&govern.EvidenceForm{Method: method, Document: document, Checked: checked})
}

func newNamespaceTakeBack() *cobra.Command {
	var a signing.Flags
	cmd := &cobra.Command{
		Use:     "takeback --node URL --policy FILE --signer ADMIN... TYPE:VALUE",
		Short:   "Take a delegated namespace back",
		Long:    "End a namespace that was delegated, and all that was delegated from it. Admins of the organisation that delegated it sign; its names are theirs again.",
		Example: "  quorate namespace takeback --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key dns:sub.group.example",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, names []string) error {
			h, err := a.Open(cmd)
			if err != nil {
				return err
			}
			n, err := h.Namespace(names[0])
			if err != nil {
				return err
			}
			var owners []ledger.OrgID
			if n.Parent != nil {
				parent, err := h.Namespace(n.Parent.String())
				if err != nil {
					return err
				}
				owners = append(owners, parent.Owner)
			}
			index, err := h.Operate(ledger.OpNamespaceChange, ledger.NamespaceChange{Namespace: n.ID, Action: ledger.EndNamespace}, owners...)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "taken back  %s in leaf %d\n", cli.Printable(names[0]), index)
			return err
		},
	}
	a.Add(cmd)
	return cmd
}
