package org

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/signing"
	"github.com/quorate-pki/quorate/ledger"
)

// newCARetire registers a CA's certificate again, for no namespace.
func newCARetire() *cobra.Command {
	var f signing.Flags
	var key caPossession
	cmd := &cobra.Command{
		Use:   "retire --node URL --policy FILE (--key CAKEY | --challenge FILE | --proof FILE) --signer KEY... CACERT",
		Short: "Let a CA vouch for nothing from now on; what it vouched for stays",
		Long: `Register a CA certificate again, for no namespace: it vouches for nothing that is published from then on. What
was published on its word stays, and OCSP knows the CA as before. It can be registered for namespaces again.
Where the CA's key is lost, or somebody else has it, cut it off (quorate ca cutoff): that needs no signature
of the CA's, is for ever, and can revoke what it vouched for.`,
		Example: "  quorate ca retire --node http://127.0.0.1:8440 --policy q/policy --key ca.key --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key ca.pem",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			return registerCA(cmd, &f, a[0], key, nil)
		},
	}
	f.Add(cmd)
	key.flags(cmd)
	return cmd
}

func newCACutOff() *cobra.Command {
	return newCutOff(&cobra.Command{
		Use:   "cutoff --node URL --policy FILE --signer ADMIN... [--from LEAF] [--reason REASON] CA",
		Short: "Cut a CA off: what it vouched for from a leaf on is revoked, and it vouches for no more",
		Long: `Cut a CA off, by its certificate file or the id of its key: with it goes every certificate of its own over
that key. All that it vouched for and that was published in leaf --from or later is revoked at once, however
much it is. What it had issued and nobody had published needs its owner's admins from then on (quorate submit
--ca --countersigner). Nothing undoes it, and the key is never registered again. The owner's admins sign, as
many as its registration demands, or governance keys of a quorum of members; the CA's key does not.

Keep the CA's key until the last certificate that it issued has ended, and go on giving the members responder
certificates by it (quorate ca responders): a member that has none answers stock clients with unauthorized,
and some of them take that for no objection.`,
		Example: "  quorate ca cutoff --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key --from 120 ca.pem",
	}, ledger.ScopeCA, registeredTarget(cli.CANamed))
}

func newCAList() *cobra.Command {
	var r cli.Remote
	var owner string
	cmd := &cobra.Command{
		Use:     "list --node URL --policy FILE [--org NAME]",
		Short:   "List CAs, in what they vouch, and whether they are cut off",
		Long:    "List registered CA certificates, each proved by the leaf that it names, and each cut-off by its own. That there is no other is told by a node.",
		Example: "  quorate ca list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			l := &caList{Holdings: cli.Holdings{Ctx: cmd.Context(), Client: c}, now: time.Now().Unix()}
			if err := l.read(owner); err != nil {
				return err
			}
			for _, line := range l.lines {
				fmt.Fprintln(cmd.OutOrStdout(), line)
			}
			return nil
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&owner, "org", "", "only those of an organisation")
	return cmd
}

// caList tells registered CAs.
type caList struct {
	cli.Holdings
	now   int64 // seconds since 1970
	lines []string
}

func (l *caList) read(owner string) error {
	if _, err := l.Organisations(); err != nil {
		return err
	}
	names := map[ledger.OrgID]string{}
	namespaces, err := l.Client.Namespaces(l.Ctx)
	if err != nil {
		return err
	}
	for _, n := range namespaces {
		names[n.ID] = ledger.NamespaceTypeName(n.Type) + ":" + n.Value
	}
	all, err := l.Client.Authorities(l.Ctx)
	if err != nil {
		return err
	}
	for _, ca := range all {
		if owner != "" && l.Name(ca.Owner) != owner {
			continue
		}
		l.lines = append(l.lines, fmt.Sprintf("%x  %s  key %x  %s  until %s  in leaf %d%s%s", ca.ID, l.Name(ca.Owner), ca.Key, l.vouches(&ca.CARecord, ca.Registered.Cuts, names),
			time.Unix(ca.NotAfter, 0).UTC().Format(time.RFC3339), ca.Leaf, cli.CutNames(ca.Registered.Cuts), l.Countersigning(&ca.Registered)))
	}
	return nil
}

// vouches says in what a CA vouches now.
func (l *caList) vouches(ca *ledger.CARecord, cuts []ledger.Cut, names map[ledger.OrgID]string) string {
	switch {
	case len(cuts) > 0:
		return "vouches for nothing without its owner's admins"
	case l.now > ca.NotAfter:
		return "vouches for nothing: it has ended"
	case len(ca.Namespaces) == 0:
		return "vouches for nothing"
	}
	var in []string
	for _, id := range ca.Namespaces {
		in = append(in, cli.Printable(names[id]))
	}
	slices.Sort(in)
	return "vouches in " + strings.Join(in, ", ")
}
