package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// RunDaemon makes cmd run a daemon, and adds the flags --config and --check. It passes the configuration that read
// returns to run.
func RunDaemon[Config any](cmd *cobra.Command, read func(path string) (Config, error), run func(*cobra.Command, Config) error) {
	file := cmd.Flags().String("config", "", "configuration file; see docs/reference/configuration.md")
	checkOnly := cmd.Flags().Bool("check", false, "only check the configuration file, and exit with 2 if it is invalid")
	cmd.Args = Args(cobra.NoArgs)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := Needs(map[string]string{"config": *file}); err != nil {
			return err
		}
		cfg, err := read(*file)
		if err != nil {
			return err
		}
		if *checkOnly {
			fmt.Fprintf(cmd.OutOrStdout(), "%s is valid\n", *file)
			return nil
		}
		return run(cmd, cfg)
	}
}
