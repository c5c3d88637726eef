package gov

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/reason"
)

func newMember() *cobra.Command {
	cmd := cli.Noun("member", "List the members, and remove or rekey one",
		newMemberList(), newMemberRemove(), newMemberRotate(), newMemberChange())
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
		Example: "  quorate gov member remove --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key ca-d",
		Args:    cobra.ExactArgs(1),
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
		return p.runOne(s, body)
	}, cli.ShowSummary)
}

func quorumFlag(cmd *cobra.Command, quorum *uint64) {
	cmd.Flags().Uint64Var(quorum, "quorum", 0,
		"number of members that must cosign (default: the smallest number above two thirds)")
}

func newMemberChange() *cobra.Command {
	var p proposalFlags
	var quorum uint64
	cmd := &cobra.Command{
		Use:   "change --node URL --policy FILE --signer KEY [--quorum N] [--approve] [--dry-run] [--json]",
		Short: "Propose another quorum",
		Long: `Propose the same members with another quorum, which must be above two thirds of them. The others vote
with quorate gov approve. A lower quorum grants privileges, so it needs --delay.`,
		Example: "  quorate gov member change --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key --quorum 4",
	}
	p.add(cmd, `title of the proposal (default: "the quorum changes")`)
	p.addApprove(cmd)
	quorumFlag(cmd, &quorum)
	return withSession(cmd, func(s *session, _ []string) (*cli.Summary, error) {
		now, err := s.currentMembers()
		if err != nil {
			return nil, err
		}
		change, err := governance.ChangeTo(now, now.Successor(), quorum)
		if err != nil {
			return nil, err
		}
		p.title = cmp.Or(p.title, "the quorum changes")
		return p.runOne(s, ledger.EncodeBody(ledger.OpMemberSet, change))
	}, cli.ShowSummary)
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

If the trust policy has expired, the command shows what a node reports, marked as unverified. A member can therefore
always read the fingerprint from its own node. If a valid policy does not accept the node's members, the command shows
them in the same way, and fails.

A candidate is an organisation that the members have admitted, and whose node is not ready yet. It does not count. The
node reports it, unverified.`,
		Example: "  quorate gov member list --node http://127.0.0.1:8440 --policy q/policy",
	}
	var r cli.Remote
	r.Flags(cmd)
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*governance.MemberSet, error) {
		shown, failure := verifiedMembers(cmd.Context(), &r)
		code, _ := reason.CodeOf(failure)
		switch code {
		case reason.PolicyExpired:
			return reportedMembers(cmd)
		case reason.MemberSetUnknown, reason.MemberSetNotCurrent, reason.QuorumNotReached, reason.NoLogSignature:
			if reported, err := reportedMembers(cmd); err == nil {
				return reported, cli.AfterResult(failure)
			}
		}
		return shown, failure
	}, printMembers)
}

// verifiedMembers returns the current members, as the trust policy proves them.
func verifiedMembers(ctx context.Context, r *cli.Remote) (*governance.MemberSet, error) {
	c, err := r.Client()
	if err != nil {
		return nil, err
	}
	set, epoch, err := c.Members().Current(ctx)
	if err != nil {
		return nil, err
	}
	shown := governance.DescribeMemberSet(set)
	shown.AsOf = epoch.AsOf.UTC()
	candidate, err := governance.NewestCandidate(ctx, c, time.Now())
	if err != nil {
		return nil, err
	}
	if candidate != nil && candidate.Pending() {
		shown.Candidate = candidate
	}
	return shown, nil
}

// reportedMembers returns the members as one node reports them, and warns about each node that differs.
//
// It prefers a node on this machine. The context of a member that has joined starts with the founder's node, but a
// member must confirm to others only what its own node says.
func reportedMembers(cmd *cobra.Command) (*governance.MemberSet, error) {
	keeper, err := cli.PolicyOf(cmd)
	if err != nil {
		return nil, err
	}
	reports, err := keeper.Reports(cmd.Context())
	if err != nil {
		return nil, err
	}
	chosen := reports[0] // The configured nodes come first.
	if !chosen.Configured {
		return nil, fmt.Errorf("%w: only %s answers, which you have not configured; name your own node with --node",
			client.ErrNoNode, chosen.URL)
	}
	for _, r := range reports {
		if r.Configured && isLoopback(r.URL) {
			chosen = r
		}
	}
	for _, r := range reports {
		if r.Set.Fingerprint() != chosen.Set.Fingerprint() {
			cli.PrintLine(cmd.ErrOrStderr(), "quorate: warning: %s reports other members, in member set %d",
				client.RedactURL(r.URL), r.Set.Number)
		}
	}
	if err := keeper.CheckExpiry(cmd.Context()); err != nil {
		cli.PrintLine(cmd.ErrOrStderr(), "quorate: warning: %v", err)
	}
	shown := governance.DescribeMemberSet(chosen.Set)
	shown.AsOf = chosen.AsOf.UTC()
	shown.Unverified = true
	shown.ReportedBy = client.RedactURL(chosen.URL)
	return shown, nil
}

// isLoopback reports whether a node's URL names this machine.
func isLoopback(node string) bool {
	u, err := url.Parse(node)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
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
	age := fmt.Sprintf("The checkpoint is %s old.", time.Since(s.AsOf).Round(time.Second))
	if s.AsOf.IsZero() {
		age = "These members have not cosigned the checkpoint."
	}
	if s.Unverified {
		cli.PrintLine(w, "Reported by %s, unverified. %s", s.ReportedBy, age)
		cli.PrintLine(w, "Confirm this only if that is your own node, it is a member, and the checkpoint is recent.")
		return nil
	}
	_, err := fmt.Fprintf(w, "Verified as of %s. %s\n", s.AsOf.Format(time.RFC3339), age)
	if err != nil {
		return err
	}
	if s.Candidate != nil {
		fmt.Fprintln(w)
		cli.PrintLines(w, s.Candidate.Lines())
	}
	return nil
}
