package govern

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
)

func newGov() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gov",
		Short: "What the members decide: propose, vote, look",
		Long: `Members decide by vote who is registered, who owns which names, and which rules hold. A proposal carries the
operations that take effect together; each member votes with its governance key, and may vote otherwise until
the proposal is decided. What widens trust may have to wait after the decision; what takes it away never
waits. docs/guides/member/governance.md is the manual of proposal files.`,
		Example: "  quorate gov list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newGovPropose(), newGovVote("approve", ledger.Approve, "Vote for a proposal"),
		newGovVote("reject", ledger.Reject, "Vote against a proposal"), newGovVote("abstain", ledger.Abstain, "Take a vote back"),
		newGovWithdraw(), newGovList(), newGovShow())
	return cmd
}

func newGovPropose() *cobra.Command {
	var p proposing
	cmd := &cobra.Command{
		Use:   "propose --node URL --policy FILE --signer KEY --title TEXT [--expires 168h] [--hold 48h] [--dry-run] FILE",
		Short: "Put operations to the vote of the members",
		Long: `Put the operations of a proposal file to the vote. A member's governance key signs; proposing is no vote. With
--dry-run nothing is written: what would change is printed as a diff, and whether the ledger would take the
proposal now. An admission rule is tried on what was published last first: one that refuses all of it is not
proposed without --refuse-all.`,
		Example: `  quorate gov propose --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key --title "New Cells joins" new-cells.json`,
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			return p.put(cmd, func(c *client.Client, seed ledger.Hash) ([][]byte, error) {
				data, err := input.ReadSmall(a[0], ledger.MaxSubmission)
				if err != nil {
					return nil, err
				}
				f := &Former{ctx: cmd.Context(), client: c, dir: filepath.Dir(a[0]), seed: seed, made: map[string]ledger.OrgID{}}
				return f.bodies(data)
			})
		},
	}
	p.flags(cmd, "at most 200 bytes")
	refuseAllFlag(cmd, &p.refuseAll)
	cmd.Flags().BoolVar(&p.approve, "approve", false, "also vote for the proposal, as quorate gov approve would")
	return cmd
}

// governor makes a client and reads the key of a member.
func governor(r *cli.Remote, signer string) (*client.Client, ledger.Signer, error) {
	if err := cli.Needs(map[string]string{"signer": signer}); err != nil {
		return nil, nil, err
	}
	c, err := r.Client()
	if err != nil {
		return nil, nil, err
	}
	key, _, err := input.ReadSigner(signer)
	return c, key, err
}

// MemberOf finds the member whose governance key this is.
func MemberOf(set *ledger.MemberSet, key ledger.Signer) (uint64, error) {
	for _, m := range set.Members {
		if ledger.Sum(m.Keys[ledger.KeyGovernance]) == key.KeyID() {
			return m.Number, nil
		}
	}
	return 0, reason.New(reason.NotAMember, "the key is no member's governance key")
}

func memberByNumber(set *ledger.MemberSet) map[uint64]string {
	out := map[uint64]string{}
	for _, m := range set.Members {
		out[m.Number] = m.Name
	}
	return out
}

// governed is a verb of gov at work.
type governed struct {
	cmd    *cobra.Command
	client *client.Client
	names  map[uint64]string // of members, by number
	nodes  []string          // that may be asked how members' nodes are
	rules  uint64            // version in force, as told to who looks at a proposal

	refuseAll bool // a rule that refuses everybody is meant to
}

func (g *governed) propose(body []byte, key ledger.Signer, approve bool) error {
	e, err := describeProposal(body, 0)
	if err != nil {
		return err
	}
	out := g.cmd.OutOrStdout()
	var tried bytes.Buffer
	if err := g.open(&tried, e.Operations); err != nil {
		tried.WriteTo(out)
		return err
	}
	v, err := g.operate(body, key)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "proposed  leaf %d  digest %x\n", v.Leaf, ledger.Sum(body))
	if approve {
		vote := ledger.Vote{Proposal: v.Leaf, Choice: ledger.Approve}
		return castVote(g.cmd, g.client, key, g.nodes, vote, fmt.Sprintf("%x", ledger.Sum(body)), g.refuseAll)
	}
	tried.WriteTo(out)
	return g.builds(out, e.Operations)
}

// operate submits one operation and tells a refusal.
func (g *governed) operate(body []byte, key ledger.Signer) (ledger.Verdict, error) {
	return cli.Operate(g.cmd, g.client, body, key)
}

// dryRun tells what a proposal would change, and what the ledger would say to it now.
func (g *governed) dryRun(body []byte, member uint64, channel *ledger.ChannelRecord, key ledger.Signer) error {
	out := g.cmd.OutOrStdout()
	p, err := describeProposal(body, member)
	if err != nil {
		return err
	}
	d := &differ{ctx: g.cmd.Context(), client: g.client, channel: channel, out: out}
	if err := d.proposal(p); err != nil {
		return err
	}
	if err := g.open(out, p.Operations); err != nil {
		return err
	}
	if err := g.builds(out, p.Operations); err != nil {
		return err
	}
	verdicts, err := g.client.TryOperations(g.cmd.Context(), [][]byte{body}, ledger.EachAlone, time.Now(), key)
	if err != nil {
		return err
	}
	if code := verdicts[0].Code; !code.OK() {
		return cli.RefusedOperation(g.cmd, g.client, body, code)
	}
	_, err = fmt.Fprintln(out, "dry run: the ledger would take this proposal; nothing was written")
	return err
}

// describeProposal reads an operation that is to be submitted as it will be shown.
func describeProposal(body []byte, member uint64) (*api.Proposal, error) {
	e, err := api.Describe(0, (&ledger.OpLeaf{Body: body, Effects: ledger.Effects{Members: []uint64{member}}}).Encode())
	if err != nil {
		return nil, err
	}
	return e.Proposal, nil
}

// ProposalLeaf reads a command line's leaf.
func ProposalLeaf(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, 63)
	if err != nil {
		return 0, input.Usage(fmt.Errorf("%q is no leaf of a proposal", s))
	}
	return n, nil
}

func newGovVote(verb string, choice ledger.Choice, short string) *cobra.Command {
	var r cli.Remote
	var signer, digest string
	var refuseAll bool
	cmd := &cobra.Command{
		Use:   verb + " --node URL --policy FILE --signer KEY [--digest HEX] LEAF",
		Short: short,
		Long: short + `, by the leaf of the proposal. What the proposal says is fetched, proved and printed before the vote is cast, and the vote names its digest:
it cannot count for anything else. --digest demands that it is the proposal you have seen before.`,
		Example: "  quorate gov " + verb + " --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-b/governance.key 10",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			leaf, err := ProposalLeaf(a[0])
			if err != nil {
				return err
			}
			c, key, err := governor(&r, signer)
			if err != nil {
				return err
			}
			return castVote(cmd, c, key, r.Nodes, ledger.Vote{Proposal: leaf, Choice: choice}, digest, refuseAll)
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&signer, "signer", "", "governance key file of the member that votes")
	cmd.Flags().StringVar(&digest, "digest", "", "SHA-256 of the proposal, as propose and list print it")
	if choice == ledger.Approve {
		refuseAllFlag(cmd, &refuseAll)
	}
	return cmd
}

// castVote fetches and prints a proposal, and then votes on it. If digest is not empty, the proposal must have it.
func castVote(cmd *cobra.Command, c *client.Client, key ledger.Signer, nodes []string, vote ledger.Vote, digest string, refuseAll bool) error {
	leaf, choice := vote.Proposal, vote.Choice
	g, p, err := look(cmd, c, leaf)
	if err != nil {
		return err
	}
	if digest != "" && digest != p.Proposal.Proposal.Digest {
		return reason.New(reason.ProposalDiffers, "leaf %d has the digest %s", leaf, p.Proposal.Proposal.Digest)
	}
	g.nodes, g.refuseAll = nodes, refuseAll
	if choice == ledger.Approve {
		if err := g.approvable(p, key); err != nil {
			return err
		}
	}
	if err := g.show(cmd.OutOrStdout(), p); err != nil {
		return err
	}
	if choice == ledger.Approve {
		if err := g.open(cmd.OutOrStdout(), p.Proposal.Proposal.Operations); err != nil {
			return err
		}
	}
	sum, err := hex.DecodeString(p.Proposal.Proposal.Digest)
	if err != nil {
		return err
	}
	vote.Digest = ledger.Hash(sum)
	if choice == ledger.Approve && p.Standing.State == ledger.ProposalOpen.String() { // else the ledger says what became of it
		inForce := func() (*ledger.MemberSet, error) {
			now, _, err := c.MembersInForce(cmd.Context())
			return now, err
		}
		if vote.Signatures, err = signMembers(p, key, inForce); err != nil {
			return err
		}
	}
	v, err := g.operate(ledger.EncodeBody(ledger.OpVote, vote), key)
	if err != nil {
		return err
	}
	if p, err = c.Proposal(cmd.Context(), leaf); err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "voted     %s in leaf %d\n", choice, v.Leaf)
	g.standing(cmd.OutOrStdout(), p)
	return nil
}

// signMembers signs the member set that a proposal has, if it has one: whoever votes for it says so to those who check
// it without the log. So one that cannot follow the set in force any more is never signed: with a quorum's signatures
// it would lead them to members that there never were.
func signMembers(p *api.ProposalPage, key ledger.Signer, inForce func() (*ledger.MemberSet, error)) (out []ledger.MemberSignature, err error) {
	for _, o := range p.Proposal.Proposal.Operations {
		_, args, err := ledger.ParseBody(o.Body)
		if err != nil {
			return nil, err
		}
		if c, ok := args.(*ledger.MemberSetChange); ok {
			now, err := inForce()
			if err != nil {
				return nil, err
			}
			next, no := ledger.ParseMemberSetStrict(c.Document)
			if no != nil {
				return nil, no
			}
			if next.Number != now.Number+1 || next.Previous != ledger.Sum(ledger.Encode(now)) {
				return nil, reason.New(reason.MemberSetNotNext, "number %d after %x; number %d is in force: the change must be proposed anew", next.Number, next.Previous[:8], now.Number)
			}
			s, err := ledger.SignMemberSet(c.Document, key)
			if err != nil {
				return nil, err
			}
			out = append(out, s)
		}
	}
	return out, nil
}

// look fetches a proposal with its proofs.
func look(cmd *cobra.Command, c *client.Client, leaf uint64) (*governed, *api.ProposalPage, error) {
	p, err := c.Proposal(cmd.Context(), leaf)
	if errors.Is(err, ledger.ErrNotFound) {
		return nil, nil, reason.New(reason.UnknownProposal, "leaf %d; a node that lags has the newest proposals a moment later, or ask another", leaf)
	}
	if err != nil {
		return nil, nil, err
	}
	set, channel, err := c.Members(cmd.Context())
	if err != nil {
		return nil, nil, err
	}
	return &governed{cmd: cmd, client: c, names: memberByNumber(set), rules: channel.Rules}, p, nil
}

func newGovWithdraw() *cobra.Command {
	var r cli.Remote
	var signer string
	cmd := &cobra.Command{
		Use:     "withdraw --node URL --policy FILE --signer KEY LEAF",
		Short:   "Withdraw an own proposal that is open, or waits for its time",
		Example: "  quorate gov withdraw --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key 10",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			leaf, err := ProposalLeaf(a[0])
			if err != nil {
				return err
			}
			c, key, err := governor(&r, signer)
			if err != nil {
				return err
			}
			g := &governed{cmd: cmd, client: c}
			v, err := g.operate(ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: leaf}), key)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "withdrawn  proposal %d in leaf %d\n", leaf, v.Leaf)
			return err
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&signer, "signer", "", "governance key file of the member that proposed")
	return cmd
}

func newGovShow() *cobra.Command {
	var r cli.Remote
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "show --node URL --policy FILE [--json] LEAF",
		Short: "Show a proposal, its votes and where it stands, with proof",
		Long: `Show a proposal, every member's last vote, and where it stands. The proposal, the votes and the decision are
proved by receipts; told are that nobody voted otherwise since, and whether what was approved waits, is in
force, or could not take effect.`,
		Example: "  quorate gov show --node http://127.0.0.1:8440 --policy q/policy 10",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			leaf, err := ProposalLeaf(a[0])
			if err != nil {
				return err
			}
			c, err := r.Client()
			if err != nil {
				return err
			}
			g, p, err := look(cmd, c, leaf)
			if err != nil {
				return err
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), p)
			}
			if err := g.show(cmd.OutOrStdout(), p); err != nil {
				return err
			}
			g.standing(cmd.OutOrStdout(), p)
			if !pending(p.Standing) {
				return nil
			}
			g.nodes = r.Nodes
			g.outlook(cmd.OutOrStdout(), p.Proposal.Proposal.Operations)
			return g.builds(cmd.OutOrStdout(), p.Proposal.Proposal.Operations)
		},
	}
	r.Flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print it as JSON, proofs included")
	return cmd
}

// governed is what shows what members decide, by their names.
func newGoverned(r *cli.Remote, cmd *cobra.Command) (*governed, error) {
	c, err := r.Client()
	if err != nil {
		return nil, err
	}
	set, _, err := c.Members(cmd.Context())
	if err != nil {
		return nil, err
	}
	return &governed{cmd: cmd, client: c, names: memberByNumber(set), nodes: r.Nodes}, nil
}

func newGovList() *cobra.Command {
	var r cli.Remote
	var asJSON, all bool
	cmd := &cobra.Command{
		Use:     "list --node URL --policy FILE [--all] [--json]",
		Short:   "List proposals, newest first",
		Long:    "List the newest proposals that may still take effect, or with --all the ended ones, too, each proved as by gov show. That there is no other is told by a node.",
		Example: "  quorate gov list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			g, err := newGoverned(&r, cmd)
			if err != nil {
				return err
			}
			return g.list(cmd.OutOrStdout(), all, asJSON)
		},
	}
	r.Flags(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "also those that are decided, expired or withdrawn")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print them as JSON, one a line")
	return cmd
}

// sharedSerials prints with whom the owners of prefixes that a proposal gives would share serials. The ledger takes
// such prefixes: serials are unique for each organisation. But a certificate that has no other name is then nobody's to
// publish on a line key's word (state.anybodys), not even of whom had the prefix alone.
func (g *governed) sharedSerials(w io.Writer, operations []api.Operation) error {
	if !slices.ContainsFunc(operations, func(o api.Operation) bool {
		return o.Namespace != nil && o.Namespace.Type == ledger.NamespaceTypeName(ledger.NamespaceSerial) || o.NamespaceChange != nil && o.NamespaceChange.Owner != ""
	}) {
		return nil
	}
	h := &cli.Holdings{Ctx: g.cmd.Context(), Client: g.client}
	all, err := h.Serials()
	if err != nil {
		return err
	}
	names := map[string]string{}
	for id, o := range h.Orgs {
		names[id.String()] = o.Name
	}
	for _, o := range operations {
		if o.Organisation != nil {
			names[o.Organisation.ID] = o.Organisation.Name
		}
	}
	all = cli.After(all, operations)
	for i, a := range all {
		for j, b := range all {
			if !a.Comes || a.Owner == b.Owner || b.Comes && j < i {
				continue // of two that come, the first says it
			}
			how, common := "are those", a.Prefix
			switch {
			case a.Prefix == b.Prefix:
			case strings.HasPrefix(a.Prefix, b.Prefix):
				how = "are within those"
			case strings.HasPrefix(b.Prefix, a.Prefix):
				how, common = "are around those", b.Prefix
			default:
				continue
			}
			cli.PrintLine(w, "! serials %s of %s %s of %s, %s%s: neither can then publish a certificate whose only name is a serial that begins with %s, "+
				"unless a CA vouches for it (serial-not-owned)", a.Prefix, names[a.Owner], how, names[b.Owner], b.Prefix, cli.AsTold(b.Changed), common)
		}
	}
	return nil
}
