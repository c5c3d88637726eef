package gov

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
)

func newMember() *cobra.Command {
	cmd := cli.Noun("member", "List the members, and remove or rekey one",
		newMemberList(), newMemberRemove(), newMemberChange())
	cmd.Long = `List the members, or change the member set by one step. The members vote on each step.

A new member runs quorate join, and a member passes its application to quorate gov propose. See
docs/guides/member/members.md.`
	return cmd
}

func newMemberRemove() *cobra.Command {
	var p proposalFlags
	var quorum uint64
	cmd := &cobra.Command{
		Use:   "remove --node URL --policy FILE --signer KEY [--approve] [--quorum N] [--dry-run] [--json] NAME",
		Short: "Propose to remove a member",
		Long: `Propose the member set without a member. The others vote with quorate gov approve. The change needs a
quorum of both the current and the next set, and takes effect at once. The member's organisation stays registered.`,
		Example: "  quorate gov member remove --node http://127.0.0.1:8440 --policy q/policy " +
			"--signer q/orgs/ca-a/governance.key ca-d",
		Args: cobra.ExactArgs(1),
	}
	p.add(cmd, `title of the proposal (default: "NAME is removed")`)
	p.addApprove(cmd)
	quorumFlag(cmd, &quorum)
	return withSession(cmd, func(s *session, a []string) (*cli.Summary, error) {
		now, err := s.currentMembers()
		if err != nil {
			return nil, err
		}
		body, err := governance.Removal(now, a[0], quorum)
		if err != nil {
			return nil, err
		}
		p.title = cmp.Or(p.title, a[0]+" is removed")
		return p.run(s, func(ledger.Hash) ([][]byte, error) { return [][]byte{body}, nil })
	}, cli.ShowSummary)
}

func quorumFlag(cmd *cobra.Command, quorum *uint64) {
	cmd.Flags().Uint64Var(quorum, "quorum", 0,
		"number of members that must cosign (default: the smallest number above two thirds)")
}

func newMemberChange() *cobra.Command {
	var change governance.MemberChange
	var out string
	cmd := &cobra.Command{
		Use:   "change --node URL --policy FILE [--rotate NAME --keys DIR] [--quorum N] --out FILE [--json]",
		Short: "Write a member set with new keys or another quorum",
		Long: `Verify the current member set, apply one change to it and write the result to a file. Pass that file
to quorate gov propose.

--rotate replaces only the keys that it finds in --keys, which quorate channel keys generates. That member must sign
the file with quorate sign before it is proposed.`,
		Example: "  quorate gov member change --node http://127.0.0.1:8440 --policy q/policy --rotate ca-b " +
			"--keys new-keys --out next",
	}
	cmd.Flags().StringVar(&change.Rotate, "rotate", "", "name of the member that gets new keys")
	cmd.Flags().StringVar(&change.Keys, "keys", "", "directory of public keys: log.pub, cosigning.pub, block.pub, "+
		"tls.pub, responder.pub, governance.pub, mldsa.pub")
	quorumFlag(cmd, &change.Quorum)
	cmd.Flags().StringVar(&out, "out", "", "file to write the member set to")
	return withSession(cli.Require(cmd, "out"), func(s *session, _ []string) (*governance.MemberSet, error) {
		now, err := s.currentMembers()
		if err != nil {
			return nil, err
		}
		next, err := change.Write(now, out)
		if err != nil {
			return nil, err
		}
		printMemberChanges(s.out, now, next)
		return governance.DescribeMemberSet(next), nil
	}, cli.Line((*governance.MemberSet).Summary))
}

func memberNames(set *ledger.MemberSet) string { return strings.Join(set.Names(), ", ") }

// printMemberChanges prints which members join, leave or get new keys.
func printMemberChanges(out io.Writer, now, next *ledger.MemberSet) {
	for _, m := range now.Members {
		if next.ByNumber(m.Number) == nil {
			fmt.Fprintf(out, "- member %d %s\n", m.Number, m.Name)
		}
	}
	for _, m := range next.Members {
		old := now.ByNumber(m.Number)
		if old == nil {
			fmt.Fprintf(out, "+ member %d %s\n", m.Number, m.Name)
			continue
		}
		for p := ledger.KeyLog; p <= ledger.LastKey; p++ {
			if string(old.Keys[p]) != string(m.Keys[p]) {
				fmt.Fprintf(out, "~ member %d %s: new %s key %x\n",
					m.Number, m.Name, describe.PurposeName(p), ledger.Sum(m.Keys[p]))
			}
		}
	}
	if now.Quorum != next.Quorum {
		fmt.Fprintf(out, "~ quorum changes from %d to %d\n", now.Quorum, next.Quorum)
	}
}

func newMemberList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE [--json]",
		Short: "List the current members, their keys and the quorum",
		Long: `List the current members with the first eight digits of each key id. --json prints the full key ids.

The list is verified as of the time shown, starting from the trust policy. It does not say whether a node is online.
The fingerprint is that of a trust policy that is issued now.

A candidate is an organisation that the members have admitted, and whose node is not ready yet. It does not count. The
node reports it, unverified.`,
		Example: "  quorate gov member list --node http://127.0.0.1:8440 --policy q/policy",
	}
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) (*governance.MemberSet, error) {
			set, epoch, err := c.Members().Current(cmd.Context())
			if err != nil {
				return nil, err
			}
			shown := governance.DescribeMemberSet(set)
			shown.AsOf = epoch.AsOf.UTC()
			candidate, err := governance.NewestCandidate(cmd.Context(), c, time.Now())
			if candidate != nil && candidate.Pending() {
				shown.Candidate = candidate
			}
			return shown, err
		}, printMembers)
}

func printMembers(w io.Writer, s *governance.MemberSet) error {
	headers := []string{"NUMBER", "NAME"}
	for p := ledger.KeyLog; p <= ledger.LastKey; p++ {
		headers = append(headers, strings.ToUpper(describe.PurposeName(p)))
	}
	table := cli.NewTable(headers...)
	for _, m := range s.Members {
		row := []any{m.Number, m.Name}
		for _, k := range m.Keys {
			row = append(row, k.ID[:8])
		}
		table.Add(row...)
	}
	if err := table.Print(w); err != nil {
		return err
	}
	fmt.Fprintln(w)
	fmt.Fprintln(w, s.Summary())
	_, err := fmt.Fprintf(w, "Verified as of %s.\n", s.AsOf.Format(time.RFC3339))
	if s.Candidate != nil {
		fmt.Fprintln(w)
		cli.PrintLines(w, s.Candidate.Lines())
	}
	return err
}
