package operator

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/service"
)

func newServe() *cobra.Command {
	var file string
	var verbose bool
	cmd := &cobra.Command{
		Use:   "serve --config FILE",
		Short: "Run an operator's CA with ACME, CMP and EST",
		Long: `Run an operator's service until Ctrl-C. It issues certificates by ACME, CMP and EST, publishes each on the ledger
before it returns it, and serves CRLs and OCSP. Create the configuration with "quorate serve init".
docs/guides/operator/README.md describes it.

The command prints "listening" once it accepts connections, and "ready" once all checks of /healthz pass. It starts
even if no node is reachable.`,
		Example: "  quorate serve --config svc/service.json",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"config": file}); err != nil {
				return err
			}
			level := slog.LevelInfo
			if verbose {
				level = slog.LevelDebug
			}
			return serve(cmd, file, slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: level})))
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "configuration file")
	cmd.Flags().BoolVar(&verbose, "verbose", false, "also log the CMP and EST requests that are refused")
	cmd.AddCommand(newInit())
	return cmd
}

func serve(cmd *cobra.Command, file string, log *slog.Logger) error {
	ctx := cmd.Context()
	cfg, err := service.ReadConfig(file)
	if err != nil {
		return err
	}
	s, err := service.Start(ctx, cfg, service.Options{Logger: log})
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "listening %s %s\n", cfg.HTTPS.URL, cfg.HTTP.URL)
	if s.WaitReady(ctx) == nil {
		fmt.Fprintf(cmd.OutOrStdout(), "ready %s operator %s\n", cfg.HTTPS.URL, cfg.Organisation.Name)
	}
	select {
	case <-ctx.Done():
	case err = <-s.Failed:
	}
	return errors.Join(err, s.Stop())
}
