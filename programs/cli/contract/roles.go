package contract

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// A role is a row of "quorate contract roles".
type role struct {
	Contract     string `json:"contract"`
	Organisation string `json:"organisation"` // id
	Key          string `json:"key"`          // id
	Role         string `json:"role"`
	Scope        string `json:"scope,omitempty"`
	givenBy      string
}

func newRoles() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "roles CONTRACT [KEY]",
		Short: "List the roles that organisations have given in a contract",
		Long: `List the appointments in a contract, or those of one key. KEY has the forms of "quorate contract
appoint". The list is reported by the node and is not verified.`,
		Example: "  quorate contract roles persons service.pub",
		Args:    cobra.RangeArgs(1, 2),
	}
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, args []string) ([]role, error) {
		ctx := cmd.Context()
		var key *ledger.Hash
		if len(args) == 2 {
			id, err := keyID(ctx, &cli.Resolver{Client: c, Notes: cmd.ErrOrStderr()}, args[1])
			if err != nil {
				return nil, err
			}
			key = &id
		}
		if _, err := c.Contracts().Contract(ctx, args[0]); err != nil {
			return nil, err
		}
		list, err := c.Contracts().Appointments(ctx, args[0], key)
		if err != nil {
			return nil, err
		}
		orgs := &offer.Registry{Ctx: ctx, Client: c}
		if _, err := orgs.Organisations(); err != nil {
			return nil, err
		}
		roles := []role{}
		for _, a := range list {
			roles = append(roles, role{Contract: a.Contract, Organisation: a.Organisation.String(),
				Key: fmt.Sprintf("%x", a.Key), Role: a.Role, Scope: a.Scope, givenBy: orgs.Name(a.Organisation)})
		}
		return roles, nil
	}, cli.Rows([]string{"KEY", "ROLE", "SCOPE", "GIVEN BY"}, func(r role) []any {
		return []any{r.Key, r.Role, r.Scope, r.givenBy}
	}))
}

func newAppoint() *cobra.Command {
	return roleCommand(false, &cobra.Command{
		Use:   "appoint --signer KEY... --role ROLE [--role-scope SCOPE] CONTRACT KEY...",
		Short: "Give keys a role in a contract",
		Long: `Give service keys, devices or bare public keys a role in a contract, in the name of the signers'
organisation. Each KEY is a key id, a public key file, a device's certificate, or a device as ORG/SERIAL or as a DID.
The organisation's admins sign. For bare keys, a service key that may call the contract and has the right appoint may
sign instead.`,
		Example: "  quorate contract appoint parking sensor.pem --role sensor --role-scope bay-12 --signer admin-1.key --signer admin-2.key",
	})
}

func newWithdraw() *cobra.Command {
	return roleCommand(true, cli.YesFlag(&cobra.Command{
		Use:   "withdraw --signer KEY... [--role ROLE] [--role-scope SCOPE] CONTRACT KEY...",
		Short: "Take roles in a contract away from keys",
		Long: `Withdraw roles that the signers' organisation has given. Without --role, all of them end. Without
--role-scope, the role ends in every scope. Keys and signers are those of "quorate contract appoint". The
organisation's own service keys need --role.`,
		Example: "  quorate contract withdraw parking sensor.pem --role sensor --signer admin-1.key --signer admin-2.key",
	}))
}

func roleCommand(withdraw bool, cmd *cobra.Command) *cobra.Command {
	a := ledger.Appoint{Withdraw: withdraw}
	cmd.Args = cobra.RangeArgs(2, 1+ledger.MaxOperations)
	cmd.Flags().StringVar(&a.Role, "role", "", "the role's name")
	cmd.Flags().StringVar(&a.Scope, "role-scope", "", "what the role is limited to; the contract gives it its meaning")
	return signing.Command(cmd, new(signing.Flags), func(admins *signing.Session, args []string) (*cli.Summary, error) {
		a.Contract = args[0]
		if err := a.Check(); err != nil {
			return nil, input.Usage(err)
		}
		if err := appoint(admins, a, args[1:], cmd.ErrOrStderr()); err != nil {
			return nil, err
		}
		done := "appointed"
		if withdraw {
			done = "withdrawn"
		}
		return cli.Summarise(map[string]int{done: len(args[1:])}, "%s %s", cli.Count(len(args[1:]), "key"), done), nil
	})
}

// appoint submits a copy of a for each named key, on behalf of the signers' organisation.
func appoint(s *signing.Session, a ledger.Appoint, names []string, notes io.Writer) error {
	first, err := s.FirstKey()
	if err != nil {
		return err
	}
	if a.Organisation, _, err = s.Client.Registry().KeyOwner(s.Ctx, first); err != nil {
		return err
	}
	var bodies [][]byte
	devices := &cli.Resolver{Client: s.Client, Notes: notes}
	for _, name := range names {
		if a.Key, err = keyID(s.Ctx, devices, name); err != nil {
			return err
		}
		if a.Withdraw && a.Role == "" {
			if err := checkNotOwnService(s, a); err != nil {
				return err
			}
		}
		bodies = append(bodies, ledger.EncodeBody(ledger.OpAppoint, a))
	}
	verdicts, err := s.Transact(bodies, ledger.AllOrNothing)
	if err != nil {
		return err
	}
	for _, v := range verdicts {
		if v.Code != reason.Accepted && v.Code != reason.NotApplied {
			return &reason.Error{Code: v.Code, Detail: s.Shortfall(v.Code, a.Organisation)}
		}
	}
	return nil
}

// checkNotOwnService refuses to withdraw all roles of the organisation's own service key. That would also take away a
// role that the key got with its registration, which the admins may not know of, and stop their service.
func checkNotOwnService(s *signing.Session, a ledger.Appoint) error {
	var k record.RegisteredKey
	found, err := record.GetterOf(s.Ctx, s.Client).Into(record.KindRegistry, a.Key[:], &k)
	if err != nil {
		return err
	}
	if found && k.Owner == a.Organisation && k.Line != nil {
		return input.Usage(fmt.Errorf("key %x is your own service key, which may need its roles; name one with --role (see quorate contract roles)", a.Key))
	}
	return nil
}

// keyID returns the id of a key that is given by its id, a public key file, a certificate file or a device name.
func keyID(ctx context.Context, devices *cli.Resolver, name string) (ledger.Hash, error) {
	der, err := devices.Certificate(ctx, name)
	if err != nil && cli.IsDeviceName(ctx, name) {
		return ledger.Hash{}, err
	}
	if err != nil {
		return input.KeyNamed(name)
	}
	if _, err := profile.Read(der); err != nil {
		return input.KeyNamed(name)
	}
	return devices.Client.TargetOf(ctx, der)
}
