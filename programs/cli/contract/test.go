package contract

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger/contract"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/programs/cli"
)

func newTest() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "test FILE",
		Short: "Run a contract's tests in memory",
		Long: `Run the tests of the contract NAME.star, which are the functions in NAME_test.star whose names start
with test_. Each gets an empty ledger in memory, with a clock that it can set. No node is needed. The exit code is 1
if a file does not load or a test fails.`,
		Example: "  quorate contract test parking.star",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			source, err := input.ReadSmall(args[0], contract.MaxSource)
			if err != nil {
				return input.Usage(err)
			}
			results, err := runTests(args[0], source)
			if err != nil {
				return err
			}
			if !asJSON {
				printTestResults(cmd.OutOrStdout(), results)
			} else if err := cli.PrintJSON(cmd.OutOrStdout(), results); err != nil {
				return err
			}
			if slices.ContainsFunc(results, func(r starlark.TestResult) bool { return r.Failure != "" }) {
				return cli.Exit(cli.ExitNo)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the results as JSON")
	return cmd
}

// runTests runs the tests that are next to a contract's file. Without that file, the error wraps starlark.ErrNoTests.
func runTests(file string, source []byte) ([]starlark.TestResult, error) {
	tests, err := input.ReadSmall(starlark.TestFile(file), 1<<20)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, input.Usage(err)
	}
	return starlark.RunTests(file, source, tests)
}

func printTestResults(w io.Writer, results []starlark.TestResult) {
	var work uint64
	failed := 0
	for _, r := range results {
		verdict := "ok  "
		lines := r.Output
		if r.Failure != "" {
			verdict = "FAIL"
			lines = slices.Concat(lines, strings.Split(r.Failure, "\n"))
			failed++
		}
		cli.PrintLine(w, "%s %s", verdict, r.Name)
		for _, line := range lines {
			cli.PrintLine(w, "     %s", line)
		}
		work = max(work, r.Work)
	}
	fmt.Fprintf(w, "%d passed, %d failed. The most expensive call used %d of %d units of work.\n",
		len(results)-failed, failed, work, contract.MaxCallWork)
}

func newNew() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "new FILE",
		Short: "Write a commented example contract to start from",
		Long: "Write a contract that books parking bays, with comments. Its tests go to a second file, such as parking_test.star\n" +
			"for parking.star. An existing file is never replaced.",
		Example: "  quorate contract new parking.star",
		Args:    cobra.ExactArgs(1),
	}
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		if err := durable.Create(args[0], []byte(starlark.Example), 0o644); err != nil {
			return nil, input.Usage(err)
		}
		tests := starlark.TestFile(args[0])
		if err := durable.Create(tests, []byte(starlark.ExampleTests), 0o644); err != nil {
			return nil, input.Usage(errors.Join(err, os.Remove(args[0])))
		}
		return cli.Summarise(map[string]string{"file": args[0]},
			"Wrote %s. Run its tests with: quorate contract test %[1]s", args[0]), nil
	}, cli.ShowSummary)
}
