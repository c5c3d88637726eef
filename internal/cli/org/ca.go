package org

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/signing"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

func newCA() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ca",
		Short:   "CAs of organisations",
		Example: "  quorate ca register --node http://127.0.0.1:8440 --policy q/policy --key ca.key --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key ca.pem",
		Args: func(cmd *cobra.Command, args []string) error {
			return input.Usage(errors.New("a verb is missing; see quorate ca --help"))
		},
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	cmd.AddCommand(newCARegister(), newCARetire(), newCACutOff(), newCAResponders(), newCAList())
	return cmd
}

func newCARegister() *cobra.Command {
	var f signing.Flags
	var key caPossession
	var namespaces []string
	cmd := &cobra.Command{
		Use:   "register --node URL --policy FILE (--key CAKEY | --challenge FILE | --proof FILE) --signer KEY... [--namespace NAMESPACE]... CACERT",
		Short: "Register an organisation's own CA",
		Long: `Register a CA certificate on the ledger. The organisation is the one whose admin keys sign, as many as its
registration asks for; no vote is needed. The CA's own key signs, too, so that nobody registers somebody
else's CA. What a CA certificate must be is in docs/reference/profiles.md.

From then on every node answers "unauthorized" by OCSP about this CA's certificates until the CA gave it a
responder certificate (docs/guides/gateway/ocsp.md), where it answered "unknown" before. With --namespace the CA vouches in
those namespaces of its organisation, named by value, type:value or id: what it issues there is published with
quorate submit --ca. Without, it vouches in none. Registering the
same certificate again with other namespaces puts these in the place of the old ones.

If the command cannot open the CA's key, run it with --challenge, sign that file where the key is, and run it
again with --proof. See docs/guides/factory/existing-devices.md.`,
		Example: "  quorate ca register --node http://127.0.0.1:8440 --policy q/policy --key ca.key --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key ca.pem",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			return registerCA(cmd, &f, a[0], key, namespaces)
		},
	}
	f.Add(cmd)
	key.flags(cmd)
	cmd.Flags().StringArrayVar(&namespaces, "namespace", nil, "namespace of the organisation that the CA vouches in: value, type:value or id; may be repeated")
	return cmd
}

// registerCA registers the CA certificate in the file name for the given namespaces.
func registerCA(cmd *cobra.Command, f *signing.Flags, name string, key caPossession, namespaces []string) error {
	if err := cmp.Or(f.Check(), key.check()); err != nil {
		return err
	}
	s, err := f.Open(cmd)
	if err != nil {
		return err
	}
	der, err := input.ReadCertificate(name)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	cert, err := profile.ParseAuthority(der)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	owner, err := s.Owner()
	if err != nil {
		return err
	}
	a := ledger.CA{Owner: owner, Certificate: der}
	if len(namespaces) > 0 {
		all, err := s.Client.Namespaces(s.Ctx)
		if err != nil {
			return err
		}
		if a.Namespaces, err = namespacesOf(all, owner, namespaces); err != nil {
			return err
		}
	}
	message := ledger.CAMessage(owner, der)
	if key.challenge != "" {
		if err := input.WriteNamed(key.challenge, message); err != nil {
			return err
		}
		fmt.Fprintf(out, "challenge  %s\n", key.challenge)
		return nil
	}
	if a.Alg, a.Possession, err = key.sign(cert, name, message); err != nil {
		return err
	}
	verdicts, err := s.Transact([][]byte{ledger.EncodeBody(ledger.OpCA, a)}, ledger.EachAlone, owner)
	if err != nil {
		return err
	}
	v := verdicts[0]
	if v.Code != reason.Accepted {
		fmt.Fprintf(out, "refused  %s  %s (%d): %s%s\n", name, v.Code, v.Code, s.Explain(v.Code, owner), caRefusal(cert, v.Code))
		return cli.Exit(cli.ExitNo)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "registered\tleaf %d\t%s\n", v.Leaf, name)
	fmt.Fprintf(w, "owner\t%s\n", owner)
	fmt.Fprintf(w, "key\t%x\n", cert.Key.ID())
	fmt.Fprintf(w, "until\t%s\n", time.Unix(cert.NotAfter, 0).UTC().Format(time.RFC3339))
	if cert.PathLen >= 0 {
		fmt.Fprintf(w, "path length\t%d\n", cert.PathLen)
	}
	if cert.Constrained {
		fmt.Fprintf(w, "constraints\tthe certificate has name constraints; relying parties apply them\n")
	}
	if len(namespaces) > 0 {
		fmt.Fprintf(w, "namespaces\t%s\n", strings.Join(namespaces, ", "))
	}
	return w.Flush()
}

// caRefusal returns the offending value of a refused CA certificate, to follow the sentence of the code.
func caRefusal(cert *profile.Authority, code reason.Code) string {
	if code == reason.TooManyCAs {
		return fmt.Sprintf(" Detail: the limit is %d", ledger.MaxCAs)
	}
	for _, err := range []error{cert.Check(uint64(time.Now().UnixMilli())), cert.CheckGrant(profile.Grant{})} {
		if no, ok := errors.AsType[*reason.Error](err); ok && no.Code == code {
			return " Detail: " + no.Detail
		}
	}
	return ""
}

// namespacesOf finds namespaces in force of an organisation, each by its value, by type:value or by its id. They come
// in the order of their ids: who names the same ones again registers the same.
func namespacesOf(all []client.Namespace, owner ledger.OrgID, names []string) (out []ledger.OrgID, err error) {
	for _, name := range names {
		var found []ledger.OrgID
		for _, n := range all {
			if n.Ended == 0 && n.Owner == owner && (name == n.Value || cli.IsNamespace(&n, name)) {
				found = append(found, n.ID)
			}
		}
		switch len(found) {
		case 0:
			return nil, reason.New(reason.UnknownNamespace, "%s", name)
		case 1:
			out = append(out, found[0])
		default:
			return nil, input.Usage(fmt.Errorf("%q are %d namespaces: name its type, as in dns:example.org, or its id", name, len(found)))
		}
	}
	slices.SortFunc(out, func(a, b ledger.OrgID) int { return bytes.Compare(a[:], b[:]) })
	return out, nil
}
