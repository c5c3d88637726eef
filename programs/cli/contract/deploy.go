package contract

import (
	"cmp"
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
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/gov"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

const governanceKeysHelp = "a member's governance key; the first proposes, and each one approves (repeatable)"

func newDeploy() *cobra.Command {
	var name string
	var ignoreTests bool
	cmd := &cobra.Command{
		Use:   "deploy --signer KEY... (FILE | NAME) [PARAMETER=VALUE...]",
		Short: "Install or upgrade a contract, or propose that",
		Long: `Run the tests of NAME.star, which are in NAME_test.star. Then store the contract's source on the
ledger, without the tests, and propose its deployment. The members read the source with "quorate gov show" and vote.
If a contract with this name exists, it is upgraded and keeps its values and roles. In place of a file, give the name of
a standard contract, such as "audit", to deploy the version that this program contains.

The signers are either members' governance keys, which also approve the proposal, or the admins of any organisation.
Only admins can use --offer. While the ledger has one member, its governance key installs the contract in one step.`,
		Example: "  quorate contract deploy parking.star --signer orgs/ca-a/governance.key",
		Args:    cobra.MinimumNArgs(1),
	}
	cmd.Flags().StringVar(&name, "name", "", "the contract's name (default: the file's name without its extension)")
	cmd.Flags().BoolVar(&ignoreTests, "ignore-tests", false, "propose the contract although a test fails")
	return signing.Command(cmd,
		new(signing.Flags), func(signers *signing.Session, args []string) (*cli.Summary, error) {
			source, isStandard, err := readSource(args[0])
			if err != nil {
				return nil, err
			}
			code, err := starlark.New().Load(source)
			if err != nil {
				return nil, reason.New(reason.BadContract, "%s: %v", args[0], err)
			}
			parameters, err := parseWords(args[1:], code.Declaration().Parameters)
			if err != nil {
				return nil, err
			}
			if !isStandard {
				if err := checkTests(cmd.ErrOrStderr(), args[0], source); err != nil && !ignoreTests {
					return nil, err
				}
			}
			name = cmp.Or(name, strings.TrimSuffix(filepath.Base(args[0]), filepath.Ext(args[0])))
			return deploy(cmd, signers, name, source, parameters)
		})
}

// readSource returns the source of the standard contract with this name, or else reads a file.
func readSource(name string) (source []byte, isStandard bool, err error) {
	for _, c := range standard.All() {
		if c.Name == name {
			return []byte(c.Source), true, nil
		}
	}
	if source, err = input.ReadSmall(name, contract.MaxSource); err != nil {
		return nil, false, input.Usage(err)
	}
	return source, false, nil
}

// checkTests runs a contract's tests, and prints the results if one fails. A contract without tests gets a warning.
func checkTests(notes io.Writer, file string, source []byte) error {
	results, err := runTests(file, source)
	if errors.Is(err, starlark.ErrNoTests) {
		cli.PrintLine(notes, "warning: %s has no tests in %s", file, starlark.TestFile(file))
		return nil
	}
	if err != nil {
		return reason.New(reason.BadContract, "%v; correct it, or pass --ignore-tests", err)
	}
	if slices.ContainsFunc(results, func(r starlark.TestResult) bool { return r.Failure != "" }) {
		printTestResults(notes, results)
		return reason.New(reason.BadContract, "a test fails; correct it, or pass --ignore-tests")
	}
	return nil
}

// deploy proposes a contract as a member, or as the organisation whose admins sign.
func deploy(
	cmd *cobra.Command, s *signing.Session, name string, source []byte, parameters map[string]any,
) (*cli.Summary, error) {
	parts, proposal, err := s.Client.Contracts().Deployment(s.Ctx, name, source, parameters)
	if err != nil {
		return nil, err
	}
	org, err := s.Owner()
	code, _ := reason.CodeOf(err)
	if code == reason.NotAuthorised && !s.Offering() {
		return deployAsMember(cmd, s, parts, proposal)
	}
	if err != nil {
		return nil, err
	}
	// The admins of the only member would propose to themselves, so the error names the governance key.
	if !s.Offering() && isOnlyMember(s, org) {
		return deployAsMember(cmd, s, parts, proposal)
	}
	transactions := [][][]byte{parts, {proposal}}
	if s.Offering() {
		return nil, s.WriteTransactions(transactions, ledger.EachAlone, org)
	}
	if err := s.ApproveAll(slices.Concat(transactions...)); err != nil {
		return nil, err
	}
	var verdicts []ledger.Verdict
	for _, bodies := range transactions {
		if verdicts, err = s.Transact(bodies, ledger.EachAlone, org); err != nil {
			return nil, err
		}
		if code := verdicts[len(verdicts)-1].Code; !code.OK() {
			return nil, &reason.Error{Code: code, Detail: s.Shortfall(code, org)}
		}
	}
	return gov.DescribeProposal(cmd, s.Client, verdicts[0].LogIndex)
}

func isOnlyMember(s *signing.Session, org ledger.OrgID) bool {
	set, _, err := s.Client.Members().Latest(s.Ctx)
	return err == nil && len(set.Members) == 1 && set.Members[0].Org == org
}

// deployAsMember proposes and approves the results of [client.Contracts.Deployment].
func deployAsMember(cmd *cobra.Command, s *signing.Session, parts [][]byte, proposal []byte) (*cli.Summary, error) {
	decision, err := gov.NewDecision(cmd, s.Client, s.Keys, s.Files())
	if err != nil {
		return nil, err
	}
	_, args, err := ledger.ParseBody(proposal)
	if err != nil {
		return nil, err
	}
	p := args.(*ledger.Propose)
	return decision.Submit(p.Title, p.Bodies, parts)
}

func newPause() *cobra.Command {
	var resume bool
	var signers []string
	cmd := &cobra.Command{
		Use:   "pause --signer KEY... [--resume] CONTRACT",
		Short: "Pause or resume a contract, or propose that",
		Long: `Pause a contract. It then refuses all calls, and still answers queries. If the ledger has several
members, the command proposes the pause.`,
		Example: "  quorate contract pause parking --signer orgs/ca-a/governance.key",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().BoolVar(&resume, "resume", false, "end the pause")
	cmd.Flags().StringArrayVar(&signers, "signer", nil, governanceKeysHelp)
	return cli.Query(cli.YesFlag(cli.Require(cmd, "signer")),
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, args []string) (*cli.Summary, error) {
			keys, err := input.ReadSigners(signers)
			if err != nil {
				return nil, err
			}
			decision, err := gov.NewDecision(cmd, c, keys, signers)
			if err != nil {
				return nil, err
			}
			title := "Pause contract " + args[0]
			if resume {
				title = "Resume contract " + args[0]
			}
			body := ledger.EncodeBody(ledger.OpDeploy, &ledger.Deploy{Name: args[0], Paused: !resume})
			return decision.Submit(title, [][]byte{body}, nil)
		}, cli.ShowSummary)
}
