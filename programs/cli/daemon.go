package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
)

// A daemonConfig is a configuration that embeds daemon.Settings.
type daemonConfig interface {
	Probe(context.Context) error
	CheckFiles() error
	LogsJSON() bool
	Logger(io.Writer) *slog.Logger
}

// RunDaemon makes cmd run a daemon, and adds the flags --config, --check and --probe. It passes the configuration
// that read returns to run.
//
// The daemon survives SIGHUP. It exits with [ExitUsage] only if a restart would not help.
func RunDaemon[Config daemonConfig](
	cmd *cobra.Command, read func(path string) (Config, error), run func(*cobra.Command, Config) error,
) {
	file := cmd.Flags().String("config", "", "configuration file; see docs/reference/configuration.md")
	checkOnly := cmd.Flags().Bool("check", false, "only check the configuration file, and exit with 2 if it is invalid")
	probe := cmd.Flags().Bool("probe", false,
		"only ask the running daemon's monitor for /readyz, and exit with 0 if it is ready")
	cmd.Args = Args(cobra.NoArgs)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := Needs(map[string]string{"config": *file}); err != nil {
			return err
		}
		if !*probe && !*checkOnly {
			AbortOnPanic()
			daemon.UnblockOutput(cmd.Root())
		}
		cfg, err := read(*file)
		if err != nil {
			return err
		}
		if *probe {
			return cfg.Probe(cmd.Context())
		}
		if *checkOnly {
			if err := cfg.CheckFiles(); err != nil {
				return input.Usage(fmt.Errorf("%s: %w", *file, err))
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s is valid\n", *file)
			return nil
		}
		stop := daemon.SurviveHangups(cfg.Logger(cmd.ErrOrStderr()))
		defer stop()
		err = run(cmd, cfg)
		if errors.Is(err, fs.ErrPermission) {
			err = input.Usage(err) // A restart would not help.
		}
		code, text := exitStatus(err, cmd.Context().Err() != nil)
		if text == "" || !cfg.LogsJSON() {
			return err
		}
		// A log collector would drop a last line that is not JSON.
		cfg.Logger(cmd.ErrOrStderr()).Error("exiting", "error", text, "exit_code", code)
		return Exit(code)
	}
}
