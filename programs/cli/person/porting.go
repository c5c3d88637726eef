package person

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

func newPortIn() *cobra.Command {
	return personCommand(&cobra.Command{
		Use:   "port-in FILE",
		Short: "Take over a subscriber of another operator",
		Long: `Take over a subscriber of another operator. FILE is the request that the person signed with "quorate
phone port". The service fetches their record from the old operator. The person keeps their number, claims, DID and
their sub at every app. After an interruption, run the command again.`,
		Example: `  quorate person port-in alice.port --service "$OP_TWO_SERVICE"`,
	}, func(a personAPI) (*persons.View, error) {
		var r person.Porting
		if err := input.ReadJSON(a.subject, &r); err != nil {
			return nil, err
		}
		return admin.Post[*persons.View](a.ctx, a.client, signin.PortInPath, r)
	})
}

func newPortingLink() *cobra.Command {
	var arrival signin.Arrival
	cmd := &cobra.Command{
		Use:   "porting-link NUMBER (--from OPERATOR | --withdraw)",
		Short: "Create a link with which a person ports with a passkey",
		Long: `Print a link for a subscriber of another operator who has a passkey there. They open it, create a
passkey here, and confirm the move at their operator. The link lasts 24 hours. Check who the person is first, and
give the link only to them. Never send it through the old operator, for example by SMS to the number. A newer link
cancels it.`,
		Example: `  quorate person porting-link +8613800000001 --from op-one --service "$OP_TWO_SERVICE"`,
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&arrival.From, "from", "", "the short name of the person's current operator")
	cmd.Flags().BoolVar(&arrival.Revoke, "withdraw", false, "withdraw the number's link instead of creating one")
	return admincmd.Call(cmd, signin.PortingLinkPath, &arrival, func(args []string) error {
		arrival.Phone = args[0]
		if arrival.Revoke {
			return nil
		}
		return cli.Given(cmd, "from")
	}, cli.Line(func(link oidc.PasskeyLink) string { return cmp.Or(link.URL, "Revoked the porting link.") }))
}
