package govern

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/ledger"
)

func newMemberList() *cobra.Command {
	var r cli.Remote
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE [--json]",
		Short: "List the current members, their keys and the quorum",
		Long: `List the current members with their status and the first eight digits of each key id. --json prints the full key ids.

The list is verified as of the time shown, starting from the trust policy. A member is active or suspended; the status
does not say whether its node is online. The fingerprint is that of a trust policy that is issued now.`,
		Example: "  quorate member list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
	}
	withJSON(cmd, func(cmd *cobra.Command, _ []string) (any, error) {
		c, err := r.Client()
		if err != nil {
			return nil, err
		}
		set, epoch, err := c.CurrentMembers(cmd.Context())
		if err != nil {
			return nil, err
		}
		shown := describeMemberSet(set)
		shown.AsOf = epoch.AsOf.UTC()
		shown.Fingerprint = fmt.Sprintf("%x", set.PolicyUntil(0, 0).Without(set.Suspension(epoch.Suspended)).Fingerprint())
		for i, m := range shown.Members {
			if shown.Members[i].Status = "active"; epoch.Suspended != nil && slices.Contains(epoch.Suspended.Members, m.Number) {
				shown.Members[i].Status = "suspended"
			}
		}
		return shown, shown.printTable(cmd.OutOrStdout())
	})
	r.Flags(cmd)
	return cmd
}

// A shownMemberSet is a member set in the output of a command.
type shownMemberSet struct {
	Number      uint64        `json:"member_set"`
	Fingerprint string        `json:"fingerprint"` // of the set's trust policy, in hex
	Quorum      uint64        `json:"quorum"`
	Members     []shownMember `json:"members"`
	AsOf        time.Time     `json:"as_of,omitzero"` // zero for a set that is not yet in effect
}

type shownMember struct {
	Number uint64     `json:"number"`
	Name   string     `json:"name"`
	Status string     `json:"status,omitempty"` // "active" or "suspended"
	Keys   []shownKey `json:"keys"`
}

func describeMemberSet(set *ledger.MemberSet) *shownMemberSet {
	shown := &shownMemberSet{Number: set.Number, Fingerprint: fmt.Sprintf("%x", set.Fingerprint()), Quorum: set.Quorum}
	for _, m := range set.Members {
		shown.Members = append(shown.Members, shownMember{Number: m.Number, Name: m.Name, Keys: memberKeys(m)})
	}
	return shown
}

// printSummary prints a line with the set's number, quorum and fingerprint.
func (s *shownMemberSet) printSummary(w io.Writer) {
	fmt.Fprintf(w, "member set %d  quorum %d of %d  fingerprint %s\n", s.Number, s.Quorum, len(s.Members), s.Fingerprint)
}

func (s *shownMemberSet) printTable(w io.Writer) error {
	headers := []string{"NUMBER", "NAME", "STATUS"}
	for p := ledger.KeyLog; p <= ledger.LastKey; p++ {
		headers = append(headers, strings.ToUpper(purposeName(p)))
	}
	table := cli.NewTable(headers...)
	for _, m := range s.Members {
		row := []any{m.Number, m.Name, m.Status}
		for _, k := range m.Keys {
			row = append(row, k.ID[:8])
		}
		table.Add(row...)
	}
	if err := table.Print(w); err != nil {
		return err
	}
	fmt.Fprintln(w)
	s.printSummary(w)
	_, err := fmt.Fprintf(w, "Verified as of %s.\n", s.AsOf.Format(time.RFC3339))
	return err
}
