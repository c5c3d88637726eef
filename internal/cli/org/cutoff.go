package org

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
)

// newCutOff completes a command that cuts something off; target is what its argument names.
func newCutOff(cmd *cobra.Command, scope ledger.Scope, target func(h *cli.Holdings, name string) ([]byte, error)) *cobra.Command {
	var a cli.Administered
	var from uint64
	var why string
	cmd.Args = cli.Args(cobra.ExactArgs(1))
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		h, keys, err := a.Open(cmd)
		if err != nil {
			return err
		}
		reason, err := input.Named("reason", why, input.CutReasons)
		if err != nil {
			return err
		}
		id, err := target(h, names[0])
		if err != nil {
			return err
		}
		return h.CutOff(cmd, ledger.CutOff{Scope: scope, Target: id, From: from, Reason: reason}, keys)
	}
	a.Flags(cmd)
	cmd.Flags().Uint64Var(&from, "from", 0, "first leaf: what was published before it stays; 0 cuts off all")
	cmd.Flags().StringVar(&why, "reason", "privilegeWithdrawn", "RFC 5280 reason: unspecified, affiliationChanged, superseded, cessationOfOperation, privilegeWithdrawn")
	return cmd
}
