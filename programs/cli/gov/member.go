package gov

import (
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
	cmd := cli.Noun("member", "List the members, and add, remove or rekey one",
		newMemberList(), newMemberChange())
	cmd.Long = `List the members, or change the member set by one step: add, remove or replace a member, or rotate
its keys.

  1. quorate channel keys generates the new keys.
  2. quorate gov member change writes the next member set to a file, here called "next".
  3. quorate sign signs that file. The member that is new or has new keys runs it.
  4. The members vote on the proposal {"operations": [{"member-set": {"file": "next"}}]}.

See docs/guides/member/members.md.`
	return cmd
}

func newMemberChange() *cobra.Command {
	var change governance.MemberChange
	var out string
	cmd := &cobra.Command{
		Use: "change --node URL --policy FILE (--add NAME --keys DIR [--remove NAME] | --remove NAME | " +
			"--rotate NAME --keys DIR) [--quorum N] --out FILE [--json]",
		Short: "Write the next member set, for a proposal",
		Long: `Verify the current member set, apply one change to it and write the result to a file.

--add reads all seven public keys from --keys. The organisation must already be registered with the member role.
Together with --remove, it replaces a member. --rotate replaces only the keys that it finds in --keys. The member
that is new or has new keys must then sign the file with quorate sign.`,
		Example: `  quorate gov member change --node http://127.0.0.1:8440 --policy q/policy --add ca-e \
    --keys ca-e-keys --out next
  quorate gov member change --node http://127.0.0.1:8440 --policy q/policy --rotate ca-b --keys new-keys --out next`,
	}
	cmd.Flags().StringVar(&change.Add, "add", "", "name of the member to add")
	cmd.Flags().StringVar(&change.Remove, "remove", "", "name of the member to remove")
	cmd.Flags().StringVar(&change.Rotate, "rotate", "", "name of the member that gets new keys")
	cmd.Flags().StringVar(&change.Keys, "keys", "", "directory of public keys: log.pub, cosigning.pub, block.pub, "+
		"tls.pub, responder.pub, governance.pub, mldsa.pub")
	cmd.Flags().Uint64Var(&change.Quorum, "quorum", 0,
		"number of members that must cosign (default: the smallest number above two thirds)")
	cmd.Flags().StringVar(&out, "out", "", "file to write the member set to")
	return withSession(cli.Require(cmd, "out"), func(s *session, _ []string) (*governance.MemberSet, error) {
		now, err := s.currentMembers()
		if err != nil {
			return nil, err
		}
		next, err := change.Write(cmd.Context(), s.client, now, out)
		if err != nil {
			return nil, err
		}
		printMemberChanges(s.out, now, next)
		if next.Quorum == uint64(len(next.Members)) {
			fmt.Fprintln(s.out, "! the quorum includes every member: the ledger halts if one is offline")
		}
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
The fingerprint is that of a trust policy that is issued now.`,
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
			shown.Fingerprint = fmt.Sprintf("%x", set.Fingerprint())
			return shown, nil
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
	return err
}
