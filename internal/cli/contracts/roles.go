package contracts

import (
	"cmp"
	"errors"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

func newRoles() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "roles CONTRACT [KEY]",
		Short: "List the roles that organisations have given in a contract",
		Long: `List the appointments in a contract, or those of one key. KEY has the forms of "quorate contract appoint". The list is
reported by the node and is not verified.`,
		Example: "  quorate contract roles persons service.pub",
		Args:    cli.Args(cobra.RangeArgs(1, 2)),
	}
	return online(cmd, func(s *session, args []string) error {
		ctx := cmd.Context()
		var key *ledger.Hash
		if len(args) == 2 {
			id, err := keyID(ctx, &cli.Resolver{Client: s.client, Notes: cmd.ErrOrStderr()}, args[1])
			if err != nil {
				return err
			}
			key = &id
		}
		if _, err := s.client.Contract(ctx, args[0]); err != nil {
			return err
		}
		list, err := s.client.Appointments(ctx, args[0], key)
		if err != nil {
			return err
		}
		orgs, err := s.client.Organisations(ctx)
		if err != nil {
			return err
		}
		names := map[ledger.OrgID]string{}
		for _, o := range orgs {
			names[o.ID] = o.Name
		}
		s.table = cli.NewTable("KEY", "ROLE", "SCOPE", "GIVEN BY")
		for _, a := range list {
			x := wire.DescribeAppointment(&a)
			err = errors.Join(err, s.row(x, x.Key, x.Role, x.Scope, names[a.Organisation]))
		}
		return cmp.Or(err, s.printTable())
	})
}
