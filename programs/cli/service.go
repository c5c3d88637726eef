package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon/admin"
)

// Service is the --service flag of a command that calls the admin API of an operator's service.
type Service struct{ file string }

// Flags adds the flag to a command.
func (s *Service) Flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.file, "service", "", serviceHelp)
}

// Client returns a client for the service that the flag names.
func (s *Service) Client() (*admin.Client, error) {
	if err := Needs(map[string]string{"service": s.file}); err != nil {
		return nil, err
	}
	return admin.Open(s.file)
}

// AdminCommand is like [Command] for a command that calls the admin API. It adds --service, and passes the client to
// run. If run has to wait for a ledger without a quorum, the command names the unreachable members.
func AdminCommand[T any](cmd *cobra.Command, run func(ctx context.Context, api *admin.Client, args []string) (T, error),
	show func(io.Writer, T) error) *cobra.Command {
	var s Service
	s.Flags(cmd)
	return Command(cmd, func(cmd *cobra.Command, args []string) (result T, err error) {
		api, err := s.Client()
		if err != nil {
			return result, err
		}
		defer ReportUnreachable(cmd)()
		return run(cmd.Context(), api, args)
	}, show)
}
