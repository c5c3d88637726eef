package govern

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/reason"
)

func newMemberList() *cobra.Command {
	var r cli.Remote
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE [--json]",
		Short: "List the current members, their keys and the quorum",
		Long: `List the current members with their status and the first eight digits of each key id. --json prints the full key ids.

The members, their keys and the quorum are verified as of the time shown, starting from the trust policy. The node
reports, unverified, whether a member is active or suspended. The status does not say whether its node is online.`,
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
		suspended, err := suspendedMembers(cmd.Context(), c)
		if err != nil {
			return nil, err
		}
		shown := describeMemberSet(set)
		shown.AsOf = epoch.AsOf.UTC()
		for i, m := range shown.Members {
			if shown.Members[i].Status = "active"; suspended[m.Number] {
				shown.Members[i].Status = "suspended"
			}
		}
		return shown, shown.printTable(cmd.OutOrStdout())
	})
	r.Flags(cmd)
	return cmd
}

// suspendedMembers returns the numbers of the members that a node reports as suspended. The result is unverified.
func suspendedMembers(ctx context.Context, c *client.Client) (map[uint64]bool, error) {
	suspended := map[uint64]bool{}
	for rec, err := range c.Records(ctx, ledger.RecordStanding, nil, nil) {
		if err != nil {
			return nil, err
		}
		var status ledger.MemberStanding
		if err := ledger.Decode(rec.Value, &status); err != nil || len(rec.Key) != 8 {
			return nil, reason.New(reason.AnswerNotTrusted, "the node returned a malformed member status for key %x", rec.Key)
		}
		suspended[binary.BigEndian.Uint64(rec.Key)] = status.Suspended
	}
	return suspended, nil
}

// A shownMemberSet is a member set in the output of a command.
type shownMemberSet struct {
	Number      uint64        `json:"member_set"`
	Fingerprint string        `json:"fingerprint"` // SHA-256 of the member set, in hex
	Quorum      uint64        `json:"quorum"`
	Members     []shownMember `json:"members"`
	AsOf        time.Time     `json:"as_of,omitzero"` // zero for a set that is not yet in effect
}

type shownMember struct {
	Number uint64     `json:"number"`
	Name   string     `json:"name"`
	Status string     `json:"status,omitempty"` // "active" or "suspended"; unverified
	Keys   []shownKey `json:"keys"`
}

func describeMemberSet(set *ledger.MemberSet) *shownMemberSet {
	shown := &shownMemberSet{Number: set.Number, Fingerprint: fmt.Sprintf("%x", ledger.Sum(ledger.Encode(set))), Quorum: set.Quorum}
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
	for p := ledger.KeyLog; p <= ledger.KeyGovernance; p++ {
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
	_, err := fmt.Fprintf(w, "Verified as of %s, except for the status.\n", s.AsOf.Format(time.RFC3339))
	return err
}
