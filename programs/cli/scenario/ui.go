package scenario

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/programs/catalog"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/programs/ui/charts"
	"github.com/quorate-pki/quorate/scenarios"
)

func newUI() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ui [--demo | --keys DIR] [--port N]",
		Short: "Look at equipment, roaming and datasets in a browser",
		Long: `Open read-only pages with charts in a browser on this computer. Each figure links to its log entries. A
roaming month's amounts are sealed, and need --keys.

The pages listen on loopback, and the link to them works once. They end with Ctrl-C, or after 30 minutes without use.
Set BROWSER to choose the browser. See docs/guides/app/scenarios/README.md.`,
		Example: "  quorate-scenarios ui --demo\n  quorate-scenarios ui --keys encryption-keys",
	}
	remote := ui.Flags(cmd)
	keys := cmd.Flags().String("keys", "", "the directory with your organisation's encryption keys")
	demo := cmd.Flags().Bool("demo", false, "show generated data on a temporary consortium")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		cfg := ui.NewConfig(cmd, Program, charts.Areas(sealedvalue.Keyring(*keys)))
		switch {
		case *demo && (*keys != "" || len(cfg.Inherited) > 0):
			return input.Usage(errors.New("--demo has its own ledger and keys; it takes only --port"))
		case *demo:
			return serveDemo(cmd)
		case len(remote.Nodes) == 0:
			return input.Usage(errors.New("there is no context; pass --node and --policy, or try --demo"))
		case *keys != "":
			if _, err := os.ReadDir(*keys); err != nil {
				return input.Usage(fmt.Errorf("--keys: %w", err))
			}
		}
		if cfg.Ledger, _, err = remote.RenewingClient("", cfg.Logger); err != nil {
			return err
		}
		return ui.Serve(cmd, cfg)
	}
	return cmd
}

// serveDemo serves the pages for a temporary consortium, with the encryption keys of op-one.
func serveDemo(cmd *cobra.Command) error {
	fmt.Fprintln(cmd.OutOrStdout(), "Generating half a year of data on a temporary consortium.")
	return catalog.Show(cmd.Context(), func(s *scenarios.Stage, c *scenarios.Consortium) error {
		cfg := ui.NewConfig(cmd, Program, charts.Areas(s.Sealer("op-one").Keys))
		cfg.Name = "demo"
		cfg.Ledger = c.Client
		cfg.Inherited = [][2]string{
			{"node", strings.Join(c.Nodes, ",")}, {"policy", filepath.Join(c.Dir, bootstrap.PolicyName)},
		}
		return ui.Serve(cmd, cfg)
	})
}
