package contracts

import (
	"errors"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	starlark "github.com/quorate-pki/quorate/policies/contract"
)

func newNew() *cobra.Command {
	return &cobra.Command{
		Use:     "new FILE",
		Short:   "Write a commented example contract to start from",
		Long:    "Write a contract that books parking bays, with comments and tests. An existing file is never replaced.",
		Example: "  quorate contract new parking.star",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
			if err != nil {
				return input.Usage(err)
			}
			_, err = io.WriteString(f, starlark.Example)
			if err = errors.Join(err, f.Close()); err != nil {
				return errors.Join(err, os.Remove(args[0]))
			}
			cli.PrintLine(cmd.OutOrStdout(), "Wrote %s. Run its tests with: quorate contract test %[1]s", args[0])
			return nil
		},
	}
}
