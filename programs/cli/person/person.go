// Package person holds the command "person", which manages an operator's subscribers, their numbers and their
// credentials.
package person

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/cli/phone"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/programs/operator/signin"
	"github.com/quorate-pki/quorate/verify/login"
)

// New returns the command "person".
func New() *cobra.Command {
	cmd := cli.Noun("person", "Enrol subscribers and manage their keys",
		newPersonEnrol(), newPersonImport(), newPersonList(), newPersonUpdate(), newPersonReport(), newPortIn(),
		newPortingLink(),
		newPersonRoute("show", "Show a person's status, claims, groups, keys and pseudonyms"),
		newPersonRoute("suspend", "Stop a person's logins and pseudonyms"),
		newPersonRoute("resume", "End a suspension"),
		cli.Irreversible(newPersonRoute("erase",
			"Suspend a person, and after a day delete their data and deactivate their DID"),
			"This suspends ARGS now. After a day, it deletes their data and deactivates their DID for good."),
		newPersonRoute("cancel-erasure", "Cancel an erasure or a termination within a day"),
		newAddKey(), newPasskeyLink(), newRemoveKey(), newPseudonym(),
		newNumber(), newCredential(), newMatch())
	cmd.Long = `Manage the operator's subscribers. PERSON is a phone number such as +8613800000001, a DID, or id:ID
for a person without a number. See docs/guides/operator/persons.md.`
	return cmd
}

// A personAPI sends requests about one person.
type personAPI struct {
	ctx     context.Context
	client  *admin.Client
	subject string
}

func (a personAPI) call(route string, r persons.Request) (*persons.View, error) {
	r.Person = a.subject
	return admin.Post[*persons.View](a.ctx, a.client, persons.Path+route, r)
}

// personCommand completes a command that takes one argument and prints the person that run returns.
func personCommand(cmd *cobra.Command, run func(personAPI) (*persons.View, error)) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (*persons.View, error) {
		return run(personAPI{ctx, api, args[0]})
	}, printPerson)
}

func printPerson(w io.Writer, v *persons.View) error {
	line := func(label, format string, args ...any) {
		cli.PrintLine(w, "%-13s %s", label, fmt.Sprintf(format, args...))
	}
	line("did", "%s", v.DID)
	line("status", "%s", v.Status)
	if !v.EraseAt.IsZero() {
		line("erased at", "%s, unless you run quorate person cancel-erasure", v.EraseAt.Format(time.RFC3339))
	}
	if v.Record == nil {
		return nil
	}
	if v.ID != "" {
		line("id", "%s", v.ID)
	} else {
		line("phone", "%s", v.Phone)
	}
	if v.Unverified != "" {
		line("unverified", "%s", v.Unverified)
	}
	if !v.SIMChangedAt.IsZero() {
		line("SIM changed", "%s", v.SIMChangedAt.Format(time.RFC3339))
	}
	for _, name := range slices.Sorted(maps.Keys(v.Claims)) {
		line("claim", "%s=%v", name, v.Claims[name])
	}
	for _, name := range v.Groups {
		line("group", "%s", name)
	}
	for _, k := range v.Keys {
		notes := ""
		if k.Name != "" {
			notes = fmt.Sprintf(" %q", k.Name)
		}
		if k.CoolingOff(time.Now()) {
			notes += ", cooling off until " + time.Unix(k.CoolingOffUntil, 0).UTC().Format(time.RFC3339)
		}
		line("key", "%s %s%s", k.ID(), k.Kind, notes)
	}
	line("keys changed", "%s", v.KeyChangedAt.Format(time.RFC3339))
	for _, p := range v.Pseudonyms {
		where := p.Contract
		if p.Provider != "" {
			where += " for " + p.Provider
		}
		line("pseudonym", "%s in %s", p.Key, where)
	}
	return nil
}

// newPersonRoute returns a command that calls the route with its name.
func newPersonRoute(name, short string) *cobra.Command {
	return personCommand(&cobra.Command{
		Use:     name + " PERSON",
		Short:   short,
		Example: "  quorate person " + name + " +8613800000001",
	},
		func(a personAPI) (*persons.View, error) { return a.call(name, persons.Request{}) })
}

// endorsement has the key on a card endorse a new key.
func endorsement(name string, of *persons.View, added login.Key) (*login.Endorsement, error) {
	key, err := esim.Open(name)
	if err != nil {
		return nil, err
	}
	return login.Endorse(key, of.DID, of.Version, added)
}

func newAddKey() *cobra.Command {
	var card, endorser, name string
	cmd := personCommand(&cobra.Command{
		Use:   "add-key PERSON --card CARD [--endorse-with CARD] [--name NAME]",
		Short: "Add the key of another card",
		Long: `Add the key of another card, which generates one if it has none. If a card that the person already has
endorses the new key, it is trusted at once. Otherwise it starts a cooling-off period, and apps that pin keys report
the change.`,
		Example: "  quorate person add-key +8613800000001 --card new.card --endorse-with alice.card",
	}, func(a personAPI) (*persons.View, error) {
		before, err := a.call("show", persons.Request{})
		if err != nil {
			return nil, err
		}
		proof, err := phone.Possession(card, before.Phone)
		if err != nil {
			return nil, err
		}
		key := &person.NewKey{Card: &proof, Name: name}
		if endorser != "" {
			if key.Endorsement, err = endorsement(endorser, before, proof.Key()); err != nil {
				return nil, err
			}
		}
		return a.call("add-key", persons.Request{NewKey: key})
	})
	cmd.Flags().StringVar(&card, "card", "", "the new card: "+esim.NameHelp)
	cmd.Flags().StringVar(&endorser, "endorse-with", "", "a card that the person already has")
	cmd.Flags().StringVar(&name, "name", "", "a name for the key, for display")
	cli.Require(cmd, "card")
	return cmd
}

func newPasskeyLink() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "passkey-link PERSON",
		Short: "Print a link with which a person creates a passkey",
		Long: `Print a link that invites a new person, or lets back in one who has lost every key.
Anyone who opens it can add a passkey and sign in as the person, so first identify them by more than their number.
The link works once, for 24 hours, and replaces any earlier one.
The passkey starts a cooling-off period, unless the person has never had a key.`,
		Example: "  quorate person passkey-link +8613800000001",
		Args:    cobra.ExactArgs(1),
	}
	var in persons.Request
	return admincmd.Call(cmd, signin.LinksPath, &in, admincmd.FirstArgument(&in.Person),
		cli.Line(func(link oidc.PasskeyLink) string { return link.URL }))
}

func newRemoveKey() *cobra.Command {
	var id string
	cmd := personCommand(&cobra.Command{
		Use:     "remove-key PERSON --id ID",
		Short:   "Remove a card key or a passkey",
		Example: "  quorate person remove-key +8613800000001 --id \"$KEY_ID\"",
	}, func(a personAPI) (*persons.View, error) {
		return a.call("remove-key", persons.Request{KeyID: id})
	})
	cmd.Flags().StringVar(&id, "id", "", "the key's id, as quorate person show prints it")
	cli.Require(cmd, "id")
	cli.Irreversible(cmd, "This removes a key of ARGS permanently.")
	return cmd
}

func newPseudonym() *cobra.Command {
	var contract, provider, keyName string
	var withdraw bool
	var cmd *cobra.Command
	cmd = personCommand(&cobra.Command{
		Use:   "pseudonym PERSON --contract NAME [--provider ORG] (--key KEY | --withdraw)",
		Short: "Register the key under which a person acts in a contract",
		Long: `Appoint a key to the role "person" in one contract. The ledger learns that the key belongs to a
subscriber of this operator, but not to which one. A person has one pseudonym for each contract and provider.`,
		Example: "  quorate person pseudonym +8613800000001 --contract consent --provider op-two --key alice-two.key",
	}, func(a personAPI) (*persons.View, error) {
		if withdraw {
			return a.call("remove-pseudonym", persons.Request{Contract: contract, Provider: provider})
		}
		before, err := a.call("show", persons.Request{})
		if err != nil {
			return nil, err
		}
		key, err := cli.EnsureKey(cmd, keyName)
		if err != nil {
			return nil, err
		}
		proof, err := person.ProvePossession(key, before.Phone)
		if err != nil {
			return nil, err
		}
		return a.call("add-pseudonym", persons.Request{Contract: contract, Provider: provider, Pseudonym: &proof})
	})
	cmd.Flags().StringVar(&contract, "contract", "", "the contract's name")
	cmd.Flags().StringVar(&provider, "provider", "", "the one provider of data that will know whose pseudonym this is")
	cmd.Flags().StringVar(&keyName, "key", "", "file or KMS URI of a P-256 key, which is generated if it is missing")
	cmd.Flags().BoolVar(&withdraw, "withdraw", false, "withdraw the person's pseudonym in the contract")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return cli.ExactlyOne(cmd, "key", "withdraw") }
	cli.Require(cmd, "contract")
	return cmd
}
