package govern

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/reason"
)

// object is the JSON result of a command.
type object = map[string]any

// withJSON sets a command's RunE and adds --json. run prints text and returns the same result as a value. With --json,
// only that value or a [refusal] goes to standard output, and the warnings in the text go to standard error.
func withJSON(cmd *cobra.Command, run func(cmd *cobra.Command, args []string) (any, error)) {
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*asJSON {
			_, err := run(cmd, args)
			return err
		}
		var text strings.Builder
		cmd.SetOut(&text)
		result, err := run(cmd, args)
		cmd.SetOut(nil) // The command inherits its parent's output again.
		for line := range strings.Lines(text.String()) {
			if strings.HasPrefix(line, "! ") {
				fmt.Fprint(cmd.ErrOrStderr(), line)
			}
		}
		if r, ok := errors.AsType[*refusal](err); ok {
			result = r
		} else if _, answered := errors.AsType[cli.Exit](err); err != nil && !answered {
			return err
		}
		if failed := cli.PrintJSON(cmd.OutOrStdout(), result); failed != nil {
			return failed
		}
		return err
	}
}

// A refusal is the error for an operation that the ledger refused. Its text form has already been printed.
type refusal struct {
	Reason string      `json:"reason"`
	Code   reason.Code `json:"code"`
	Detail string      `json:"detail"`
}

func (r *refusal) Error() string { return fmt.Sprintf("%s (%d): %s", r.Reason, r.Code, r.Detail) }

// Unwrap returns the exit code, which also keeps the error from being printed again.
func (r *refusal) Unwrap() error { return cli.Exit(cli.ExitNo) }
