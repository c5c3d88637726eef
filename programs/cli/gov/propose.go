package gov

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
)

func newGovPropose() *cobra.Command {
	var p proposalFlags
	var application applicationFlags
	cmd := &cobra.Command{
		Use:   "propose --node URL --policy FILE --signer KEY [--title TEXT] [--approve] [--valid 168h] [--delay 48h] [--dry-run] [--json] FILE",
		Short: "Submit a proposal for the members to vote on",
		Long: `Submit the operations in a proposal file for the members to vote on. Proposing does not count as a
vote, unless you add --approve. With --dry-run, the command writes nothing. It prints what would change and whether the
ledger would accept the proposal now.

While the ledger has one member, the command also approves, and so makes the change. If it is interrupted, run it again.

FILE may also be an application from quorate join, or a member set from quorate gov member rotate. An application can
only register its own organisation and make it a member. By default it gets the shortest activation delay that the
ledger accepts. To approve it without a terminal, you need --confirmed or --yes. A file of any other kind needs --title,
unless its name ends in .json.

An admission rule is first tested on recently published certificates. If it would refuse all of them, you must confirm
that with --refuse-all. docs/guides/member/governance.md describes proposal files.`,
		Example: `  quorate gov propose --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key --title "New Cells joins" new-cells.json`,
		Args:    cobra.ExactArgs(1),
	}
	p.add(cmd, "title of the proposal, at most 200 bytes (default: from the application, or the file's name)")
	refuseAllFlag(cmd)
	p.addApprove(cmd)
	application.add(cmd)
	return withSession(cmd, func(s *session, a []string) (*cli.Summary, error) {
		return application.proposeFile(s, &p, a[0])
	}, cli.ShowSummary)
}

// defaultValidity is how long members can vote on a proposal, unless --valid says otherwise.
const defaultValidity = 7 * 24 * time.Hour

// proposalFlags holds the flags of a command that makes a proposal.
type proposalFlags struct {
	title         string
	valid, delay  time.Duration
	dryRun        bool
	approve       bool
	shortestDelay bool      // add the minimum activation delay if the ledger requires it
	nonce         *[16]byte // nil for a random one
}

func (p *proposalFlags) addApprove(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&p.approve, "approve", false, "also vote for the proposal, as quorate gov approve would")
}

func (p *proposalFlags) add(cmd *cobra.Command, titleHelp string) {
	signerFlag(cmd)
	cmd.Flags().StringVar(&p.title, "title", "", titleHelp)
	cmd.Flags().DurationVar(&p.valid, "valid", defaultValidity, "how long members can vote, at most 2160h")
	cmd.Flags().DurationVar(&p.delay, "delay", 0,
		"activation delay between approval and effect; not allowed for proposals that remove privileges")
	cmd.Flags().BoolVar(&p.dryRun, "dry-run", false, "write nothing, and print what would change")
}

// run proposes the operations that bodies returns. seed determines the ids of the records that they register.
func (p *proposalFlags) run(s *session, bodies func(seed ledger.Hash) ([][]byte, error)) (*cli.Summary, error) {
	// For these two mistakes, the ledger would only report a malformed operation.
	if len(p.title) > ledger.MaxTitle {
		return nil, input.Usage(fmt.Errorf("--title has %d bytes, but the limit is %d", len(p.title), ledger.MaxTitle))
	}
	if most := cli.Milliseconds(uint64(ledger.MaxProposalAhead)); p.delay > most {
		return nil, input.Usage(fmt.Errorf("--delay %s is out of range: use 0s to %s", p.delay, most))
	}
	member, err := s.loadProposer()
	if err != nil {
		return nil, err
	}
	x, err := p.draft(member, bodies)
	if err != nil {
		return nil, err
	}
	if p.shortestDelay {
		if err := s.addRequiredDelay(x); err != nil {
			return nil, err
		}
	}
	switch {
	case p.dryRun:
		return s.dryRun(x.body(), x.operations)
	case s.alone():
		return s.decide(x, nil)
	}
	return s.propose(x, p.approve)
}

// runOne is like run for one operation that registers no record.
func (p *proposalFlags) runOne(s *session, body []byte) (*cli.Summary, error) {
	return p.run(s, func(ledger.Hash) ([][]byte, error) { return [][]byte{body}, nil })
}

// A draft is a proposal that has not been submitted.
type draft struct {
	op         ledger.Propose
	member     uint64                                   // the proposer's number
	bodies     func(seed ledger.Hash) ([][]byte, error) // encodes the operations, also for another proposal's seed
	operations []wire.Operation                         // those of op
}

func (x *draft) body() []byte { return ledger.EncodeBody(ledger.OpPropose, x.op) }

// draft returns a member's proposal of the operations that bodies returns.
func (p *proposalFlags) draft(
	member *ledger.Member, bodies func(seed ledger.Hash) ([][]byte, error),
) (_ *draft, err error) {
	op := ledger.Propose{
		Title:   p.title,
		Expires: ledger.MillisOf(time.Now().Add(p.valid)),
		Delay:   ledger.Millis(p.delay.Milliseconds()),
	}
	if p.nonce != nil {
		op.Nonce = *p.nonce
	} else {
		rand.Read(op.Nonce[:])
	}
	if op.Bodies, err = bodies(ledger.ProposalSeed(op.Nonce, member.Number)); err != nil {
		return nil, err
	}
	body := ledger.EncodeBody(ledger.OpPropose, op)
	if len(body) > ledger.MaxBody {
		return nil, input.Usage(fmt.Errorf("the proposal has %d bytes, but the limit is %d; split it into several proposals", len(body), ledger.MaxBody))
	}
	// Decode the proposal in the same way as when it is read from the log.
	e, err := wire.Describe(0, (&ledger.OpEntry{
		Body:    body,
		Effects: ledger.Effects{Members: []uint64{member.Number}},
	}).Encode())
	if err != nil {
		return nil, err
	}
	return &draft{op: op, member: member.Number, bodies: bodies, operations: e.Proposal.Operations}, nil
}

// propose submits a proposal, and votes for it if approve is set.
func (s *session) propose(x *draft, approve bool) (*cli.Summary, error) {
	body := x.body()
	operations := x.operations
	var warnings bytes.Buffer
	if err := s.checkConsequences(&warnings, operations); err != nil {
		warnings.WriteTo(s.out)
		return nil, err
	}
	if cli.WillAsk(s.cmd) {
		if err := s.review(x, "This proposes the change above to the members."); err != nil {
			return nil, err
		}
	}
	index, err := s.submit(body)
	if err != nil {
		return nil, err
	}
	digest := fmt.Sprintf("%x", ledger.Sum(body))
	proposed := cli.Summarise(object{"proposal": index, "digest": digest}, "proposed  log index %d  digest %s",
		index, digest)
	if m := s.set.ApprovedInAdvance(x.op.Bodies); m != nil && m.Number == x.member {
		approve = false // The proposal has the proposer's approval already.
	}
	if !approve { // Otherwise the vote prints the warnings.
		s.printReadiness(&warnings, operations)
		for line := range strings.Lines(warnings.String()) {
			proposed.Add("%s", strings.TrimSuffix(line, "\n"))
		}
		if cli.WantsJSON(s.cmd) {
			warnings.WriteTo(s.out)
		}
		return proposed, nil
	}
	_ = cli.ShowSummary(s.out, proposed) // The frame notices an output that fails.
	voted, err := s.vote(index, ledger.Approve, digest)
	if err != nil && voted == nil {
		fmt.Fprintf(s.cmd.ErrOrStderr(),
			"Proposal %d was submitted, but the vote failed. Retry with quorate gov approve %d.\n", index, index)
	}
	return voted, err
}

// dryRun prints what a proposal would change, and whether the ledger would accept it now.
func (s *session) dryRun(body []byte, operations []wire.Operation) (*cli.Summary, error) {
	var changes strings.Builder
	end, err := s.showChanges(io.MultiWriter(s.out, &changes), operations)
	if err != nil {
		return nil, err
	}
	changes.WriteString(end.Effects.String() + end.Notes.String())
	if err := s.checkConsequences(&end.Notes, operations); err != nil {
		end.Print(s.out) // It shows what the check has refused.
		return nil, err
	}
	s.printReadiness(&end.Notes, operations)
	end.Print(s.out)
	results, err := s.client.TryOperations(s.cmd.Context(), [][]byte{body}, ledger.EachAlone, time.Now(), s.key)
	if err != nil {
		return nil, err
	}
	if code := results[0].Code; !code.OK() {
		return nil, s.refused(body, code)
	}
	keys := keysOf(end.Operations)
	what := "proposal"
	if s.alone() {
		what = "change"
	}
	return cli.Summarise(object{"dry_run": true, "changes": changes.String(), "keys": keys},
		"dry run: the ledger would accept this %s; nothing was written", what), nil
}
