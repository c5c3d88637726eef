package contract

import (
	"cmp"
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

const governanceKeysHelp = "a member's governance key; the first proposes, and each one approves (repeatable)"

func newDeploy() *cobra.Command {
	var name string
	var ignoreTests bool
	cmd := &cobra.Command{
		Use:   "deploy --signer KEY... FILE [PARAMETER=VALUE...]",
		Short: "Propose to install or upgrade a contract",
		Long: `Run the tests of NAME.star, which are in NAME_test.star. Then store the contract's source on the
ledger, without the tests, and propose its deployment. The members read the source with "quorate gov show" and vote.
If a contract with this name exists, it is upgraded and keeps its values and roles.

The signers are either members' governance keys, which also approve the proposal, or the admins of any organisation.
Only admins can use --offer.`,
		Example: "  quorate contract deploy parking.star --signer orgs/ca-a/governance.key",
		Args:    cobra.MinimumNArgs(1),
	}
	cmd.Flags().StringVar(&name, "name", "", "the contract's name (default: the file's name without its extension)")
	cmd.Flags().BoolVar(&ignoreTests, "ignore-tests", false, "propose the contract although a test fails")
	return signing.Command(cmd,
		new(signing.Flags), func(signers *signing.Session, args []string) (*cli.Summary, error) {
			source, err := input.ReadSmall(args[0], contract.MaxSource)
			if err != nil {
				return nil, input.Usage(err)
			}
			code, err := starlark.New().Load(source)
			if err != nil {
				return nil, reason.New(reason.BadContract, "%s: %v", args[0], err)
			}
			parameters, err := parseWords(args[1:], code.Declaration().Parameters)
			if err != nil {
				return nil, err
			}
			if err := checkTests(cmd.ErrOrStderr(), args[0], source); err != nil && !ignoreTests {
				return nil, err
			}
			name = cmp.Or(name, strings.TrimSuffix(filepath.Base(args[0]), filepath.Ext(args[0])))
			proposal, err := propose(signers, name, source, parameters)
			if err != nil {
				return nil, err
			}
			return describeProposal(signers.Ctx, signers.Client, proposal)
		})
}

// checkTests runs a contract's tests, and prints the results if one fails. A contract without tests gets a warning.
func checkTests(notes io.Writer, file string, source []byte) error {
	results, err := runTests(file, source)
	if errors.Is(err, starlark.ErrNoTests) {
		cli.PrintLine(notes, "warning: %s has no tests in %s", file, starlark.TestFile(file))
		return nil
	}
	if err == nil && slices.ContainsFunc(results, func(r starlark.TestResult) bool { return r.Failure != "" }) {
		printTestResults(notes, results)
		err = errors.New("a test fails")
	}
	if err != nil {
		return reason.New(reason.BadContract, "%v; correct it, or pass --ignore-tests", err)
	}
	return nil
}

// propose proposes a contract as a member, or as the organisation whose admins sign.
func propose(s *signing.Session, name string, source []byte, parameters map[string]any) (uint64, error) {
	org, err := s.Owner()
	if code, _ := reason.CodeOf(err); code == reason.NotAuthorised && !s.Offering() {
		return s.Client.Contracts().Deploy(s.Ctx, name, source, parameters, s.Keys...)
	}
	if err != nil {
		return 0, err
	}
	parts, proposal, err := s.Client.Contracts().Deployment(s.Ctx, name, source, parameters)
	if err != nil {
		return 0, err
	}
	transactions := [][][]byte{parts, {proposal}}
	if s.Offering() {
		return 0, s.WriteTransactions(transactions, ledger.EachAlone, org)
	}
	var verdicts []ledger.Verdict
	for _, bodies := range transactions {
		if verdicts, err = s.Transact(bodies, ledger.EachAlone, org); err != nil {
			return 0, err
		}
		if code := verdicts[len(verdicts)-1].Code; !code.OK() {
			return 0, &reason.Error{Code: code, Detail: s.Shortfall(code, org)}
		}
	}
	return verdicts[0].LogIndex, nil
}

func newPause() *cobra.Command {
	var resume bool
	var signers []string
	cmd := &cobra.Command{
		Use:     "pause --signer KEY... [--resume] CONTRACT",
		Short:   "Propose to pause or resume a contract",
		Long:    "Propose to pause a contract. A paused contract refuses all calls, and still answers queries.",
		Example: "  quorate contract pause parking --signer orgs/ca-a/governance.key",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().BoolVar(&resume, "resume", false, "propose to end the pause")
	cmd.Flags().StringArrayVar(&signers, "signer", nil, governanceKeysHelp)
	return cli.Query(cli.Require(cmd, "signer"),
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, args []string) (*cli.Summary, error) {
			keys, err := input.ReadSigners(signers)
			if err != nil {
				return nil, err
			}
			proposal, err := c.Contracts().Pause(cmd.Context(), args[0], !resume, keys...)
			if err != nil {
				return nil, err
			}
			return describeProposal(cmd.Context(), c, proposal)
		}, cli.ShowSummary)
}

// describeProposal says how far a proposal has come, and what the members do next.
func describeProposal(ctx context.Context, c *client.Client, index uint64) (*cli.Summary, error) {
	page, err := c.Governance().Proposal(ctx, index)
	if err != nil {
		return nil, err
	}
	p := page.Row()
	shown := cli.Summarise(p, "Proposal %d (%s) is %s, with %d of %d approvals.",
		index, p.Title, p.Status.State, len(p.Approve), p.Status.Needed)
	if p.Status.State == ledger.ProposalOpen.String() {
		shown.Add("Members read it with: quorate gov show %d", index)
		shown.Add("They approve it with: quorate gov approve --signer KEY --digest %s %d", p.Digest, index)
	}
	return shown, nil
}
