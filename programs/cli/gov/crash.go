package gov

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// refuseFlags holds the flags of "quorate gov refuse".
type refuseFlags struct {
	signing.Flags
	members []string
	named   wire.Halt // the block and the transactions, if the user names them
}

func newGovRefuse() *cobra.Command {
	var f refuseFlags
	cmd := &cobra.Command{
		Use:   "refuse --node URL... --policy FILE --offer FILE --member NAME...",
		Short: "Refuse a transaction that crashes the members' nodes",
		Long: `Write a statement that refuses the transaction at which the nodes have halted. A quorum of members
signs it with quorate sign, and anyone submits it to a halted node. The nodes then execute the block without that
transaction, and quarantine its signers until the members vote on a "release" operation.

Pass every member's node. The command stops if one of them has executed the block, or if they name different
transactions. Their reports are unverified, so each member must compare the statement with its own node's /readyz.
With --height, --block and --transaction, the command does not ask the nodes.

Read "A block crashes the nodes" in docs/guides/member/operations.md first.`,
		Example: "  quorate gov refuse --offer crash.offer --member ca-a --member ca-b --member ca-c",
	}
	x := cmd.Flags()
	x.StringArrayVar(&f.members, "member", nil,
		"with --offer: a member whose governance key signs later; repeat it for a quorum")
	x.Uint64Var(&f.named.Height, "height", 0, "height of the block")
	x.StringVar(&f.named.Block, "block", "", "hash of the block, as /readyz shows it")
	x.StringArrayVar(&f.named.Refused, "transaction", nil, "id of a transaction to refuse; may be repeated")
	cmd.MarkFlagsRequiredTogether("height", "block", "transaction")
	return signing.Command(cmd, &f.Flags, f.run)
}

func (f *refuseFlags) run(s *signing.Session, _ []string) (*cli.Summary, error) {
	// The member set is verified.
	set, _, err := s.Client.Members().Latest(client.WithAnnounced(s.Ctx))
	if err != nil {
		return nil, err
	}
	if err := f.chooseSigners(s, set); err != nil {
		return nil, input.Usage(err)
	}
	halt := &f.named
	if halt.Block == "" {
		if halt, err = reportedHalt(f.Cmd, s.Client); err != nil {
			return nil, err
		}
	}
	statement, err := offer.StatementFor(halt)
	if err != nil {
		return nil, input.Usage(err)
	}
	s.Ask("You are about to sign that the transactions %s in block %s at height %d are refused for good, and their signers quarantined.",
		strings.Join(halt.Refused, ", "), halt.Block, halt.Height)
	at, err := s.Operate(ledger.OpCrashStatement, statement)
	if err != nil {
		return nil, err
	}
	return cli.Summarise(object{"height": statement.Height, "log_index": at},
		"resumed  the statement about height %d is at log index %d", statement.Height, at), nil
}

// chooseSigners adds the governance keys of the named members, and checks that a quorum will sign.
func (f *refuseFlags) chooseSigners(s *signing.Session, set *ledger.MemberSet) error {
	for _, name := range f.members {
		m := set.ByName(name)
		if m == nil {
			return fmt.Errorf("%q is not a current member; see quorate gov member list", name)
		}
		s.Cosigners = append(s.Cosigners, ledger.Sum(m.Keys[ledger.KeyGovernance]))
	}
	signers := uint64(0)
	for _, m := range set.Members {
		if s.Signs(ledger.Sum(m.Keys[ledger.KeyGovernance])) {
			signers++
		}
	}
	if signers < set.Quorum {
		return fmt.Errorf("a statement needs the governance keys of %d members, but has %d; add --member",
			set.Quorum, signers)
	}
	return nil
}

// reportedHalt returns the halt that the nodes report, and warns about those that do not answer. It asks the announced
// nodes too, because any member may have executed the block. They can only object, because the halt names the
// transactions whose signers will be quarantined.
func reportedHalt(cmd *cobra.Command, c *client.Client) (*wire.Halt, error) {
	var reports []wire.Health
	confirmed := false
	for _, node := range c.Nodes().All() {
		page, err := cli.FetchHealth(cmd.Context(), c.HTTP(), node.Nodes().URLs()[0], "/"+url.PathEscape(c.Name()))
		if err != nil {
			cli.PrintLine(cmd.ErrOrStderr(), "! %v; ask that member whether its node has executed the block", err)
			continue
		}
		reports = append(reports, *page)
		if page.Halted != nil && len(node.Nodes().Configured()) > 0 {
			confirmed = true
		}
	}
	halt, err := offer.CommonHalt(reports)
	if err != nil {
		return nil, err
	}
	if !confirmed {
		return nil, fmt.Errorf("only nodes that you have not configured report a halt at height %d; name a halted node that you trust with --node", halt.Height)
	}
	return halt, nil
}

// A shownQuarantine is a row of "quorate gov quarantined".
type shownQuarantine struct {
	Organisation string `json:"organisation"`  // name
	Key          string `json:"key,omitempty"` // id; absent in the row of the organisation itself
	LogIndex     uint64 `json:"log_index"`     // log index of the refused transaction
}

func newGovQuarantined() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quarantined --node URL --policy FILE [--json]",
		Short: "List the signers of transactions that crashed the nodes",
		Long: `List the organisations and keys that are quarantined, with the log index of the refused transaction. A
quarantined organisation can neither call contracts nor make proposals. A quarantined key can only revoke. The
members end both with a "release" operation. The list is reported by the node, and is unverified.`,
		Example: "  quorate gov quarantined --node http://127.0.0.1:8440 --policy q/policy",
	}
	return withSession(cmd, (*session).quarantined, cli.Rows([]string{"ORGANISATION", "KEY", "TRANSACTION"},
		func(q shownQuarantine) []any { return []any{q.Organisation, q.Key, q.LogIndex} }))
}

// quarantined returns the quarantines that apply, oldest first.
func (s *session) quarantined([]string) ([]shownQuarantine, error) {
	ctx := s.cmd.Context()
	rows := []shownQuarantine{}
	names := newNamer(ctx, s.client)
	for rec, err := range s.client.Records(ctx, record.KindQuarantine, nil, nil) {
		if err != nil {
			return nil, err
		}
		var q record.Quarantine
		if err := ledger.Decode(rec.Value, &q); err != nil {
			return nil, reason.New(reason.AnswerNotTrusted, "the node returned a malformed quarantine for %x", rec.Key)
		}
		if q.Released != 0 {
			continue
		}
		row := shownQuarantine{LogIndex: q.LogIndex}
		org := fmt.Sprintf("%x", rec.Key)
		if len(rec.Key) == len(ledger.Hash{}) {
			key, err := s.client.Registry().Key(ctx, ledger.Hash(rec.Key))
			if err != nil {
				return nil, err
			}
			row.Key = org
			org = key.Owner.String()
		}
		row.Organisation = names.name(org)
		rows = append(rows, row)
	}
	slices.SortStableFunc(rows, func(a, b shownQuarantine) int { return cmp.Compare(a.LogIndex, b.LogIndex) })
	return rows, names.err
}
