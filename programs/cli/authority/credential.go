package authority

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/cli/clientline"
	"github.com/quorate-pki/quorate/programs/operator"
)

const credentialRoutes = "/admin/enrolment/credentials/"

func newEnrolmentCredential() *cobra.Command {
	return cli.Noun("credential", "Manage the credentials with which servers, gateways and network functions enrol",
		newCredentialAdd(), newCredentialList(),
		credentialByID("show", "Show a credential, without its secret", ""),
		newCredentialUpdate(),
		credentialByID("rotate",
			"Replace a credential's secret",
			`Replace a credential's secret and print the new one. The old one stops working at once.
The credential's ACME accounts, certificates, expiry and count of uses do not change.`),
		newCredentialRevoke())
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func expiryText(c enroll.Credential) string {
	if c.Expires.Equal(enroll.Never()) {
		return "never"
	}
	return timeText(c.Expires)
}

func usesText(c enroll.Credential, separator string) string {
	if c.Uses == enroll.Unlimited {
		return strconv.Itoa(c.Used)
	}
	return fmt.Sprint(c.Used, separator, c.Uses)
}

// An expiryValue is the value of a time flag that also takes the word "never".
type expiryValue struct{ pflag.Value }

func (v expiryValue) Set(text string) error {
	if text == "never" {
		text = timeText(enroll.Never())
	}
	return v.Value.Set(text)
}

// settingsFlags adds the flags for a credential's settings. The function that it returns changes the settings whose
// flags were given. challengeTypes are those that the credential accepts so far if it lists none.
func settingsFlags(cmd *cobra.Command, challengeTypes ...string) func(*enroll.CredentialSettings) error {
	f := cmd.Flags()
	var given enroll.CredentialSettings
	f.StringSlice("allow", nil,
		"DNS name, pattern such as *.example.com, private IP address or network to grant; may be repeated")
	f.StringSlice("challenge-name", nil,
		"DNS name, pattern, private IP address or network to grant after an ACME challenge; may be repeated")
	f.StringSlice("challenge-network", nil,
		"private network, such as 10.20.0.0/16, in which challenges may reach the named hosts; may be repeated")
	f.StringSlice("challenge-type", nil,
		"type of challenge to accept: http-01, dns-01 or tls-alpn-01; may be repeated; default: all")
	f.BoolVar(&given.Disabled, "disabled", false, "switch the credential off; --disabled=false switches it on again")
	f.BoolVar(&given.SelfRenewal, "self-renewal", false,
		"let a certificate from ACME renew itself with its key, as \"step ca renew\" does")
	f.StringSlice("deny", nil, "name, pattern, address or network to refuse in any case; may be repeated")
	file := f.String("name-policy", "",
		"file with one rule on each line, in place of --allow, --challenge-name and --deny")
	f.BoolVar(&given.Wildcards, "wildcards", false, "let a pattern also grant the wildcard certificate")
	f.StringVar(&given.Template, "template", "",
		"template of the certificates; default: server, or nf for a network function")
	f.StringVar(&given.NFInstanceID, "nf-instance-id", "", "UUID of the network function")
	f.StringSlice("nf-type", nil, "type of the network function, such as AMF; may be repeated")
	f.IntVar(&given.Uses, "uses", 0,
		"how often the credential can be used in all, or -1 for no limit; default: once, or no limit if it is open")
	cli.TimeFlag(cmd, &given.Expires, "expires",
		"when the secret stops working, as a date, an RFC 3339 time, a time from now such as 30d, or never")
	f.Lookup("expires").Value = expiryValue{f.Lookup("expires").Value}
	f.StringVar(&given.Label, "label", "", "note for admins")
	return func(s *enroll.CredentialSettings) (err error) {
		if f.Changed("uses") && given.Uses < 1 && given.Uses != enroll.Unlimited {
			return input.BadFlag("uses", "--uses is %d; want at least 1, or -1 for no limit", given.Uses)
		}
		if s.Networks, err = changeNetworks(f, s.Networks); err != nil {
			return err
		}
		if s.Challenges, err = cli.ChangeList(f, "challenge-type", s.Challenges, challengeTypes...); err != nil {
			return err
		}
		if s.NFTypes, err = cli.ChangeList(f, "nf-type", s.NFTypes); err != nil {
			return err
		}
		copyFlag(f, "disabled", &s.Disabled, given.Disabled)
		copyFlag(f, "self-renewal", &s.SelfRenewal, given.SelfRenewal)
		copyFlag(f, "wildcards", &s.Wildcards, given.Wildcards)
		copyFlag(f, "template", &s.Template, given.Template)
		copyFlag(f, "nf-instance-id", &s.NFInstanceID, given.NFInstanceID)
		copyFlag(f, "uses", &s.Uses, given.Uses)
		copyFlag(f, "expires", &s.Expires, given.Expires)
		copyFlag(f, "label", &s.Label, given.Label)
		s.Policy, err = changePolicy(f, *file, s.Policy)
		return err
	}
}

func changeNetworks(f *pflag.FlagSet, old []netip.Prefix) (networks []netip.Prefix, err error) {
	var texts []string
	for _, network := range old {
		texts = append(texts, network.String())
	}
	texts, err = cli.ChangeList(f, "challenge-network", texts)
	if err != nil {
		return nil, err
	}
	for _, text := range texts {
		network, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, input.BadFlag("challenge-network",
				"--challenge-network is %q; want a network such as 10.20.0.0/16", text)
		}
		networks = append(networks, network)
	}
	return networks, nil
}

func copyFlag[T any](f *pflag.FlagSet, name string, to *T, value T) {
	if f.Changed(name) {
		*to = value
	}
}

// changePolicy returns the policy in a file. Without a file, it changes the rules of each action whose flags are given.
func changePolicy(f *pflag.FlagSet, file string, p enroll.Policy) (enroll.Policy, error) {
	for _, action := range []enroll.Action{enroll.Allow, enroll.Challenge, enroll.Deny} {
		flag := string(action)
		if action == enroll.Challenge {
			flag = "challenge-name"
		}
		if !cli.ListGiven(f, flag) {
			continue
		}
		if file != "" {
			return nil, input.Usage(fmt.Errorf("--name-policy and --%s exclude each other", flag))
		}
		var names []string
		for _, r := range p {
			if r.Action == action {
				names = append(names, r.Name)
			}
		}
		names, err := cli.ChangeList(f, flag, names)
		if err != nil {
			return nil, err
		}
		p = append(slices.DeleteFunc(p, func(r enroll.Rule) bool { return r.Action == action }),
			enroll.Rules(action, names...)...)
	}
	if file == "" {
		return p, nil
	}
	text, err := input.ReadSmall(file, 64<<10)
	if err != nil {
		return nil, err
	}
	return enroll.ParsePolicy(file, text)
}

func newCredentialAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add [--allow NAME]... [--template TEMPLATE] [--uses N] [--expires TIME]",
		Short: "Create a credential and print its secret",
		Long: `Create a credential, and print its id and secret. They work as an external account binding in ACME, a
shared secret in CMP, a password in EST and a challenge in SCEP. The secret is not shown again. By default it works
once, within 30 days. What has enrolled with it can renew until you revoke the credential. See
docs/guides/operator/credentials.md.

With --open, the credential has no secret and does not expire. Any ACME client can then use its directory, and gets
the names of --challenge-name by passing challenges. See docs/guides/operator/acme.md.`,
		Example: `  quorate authority credential add --allow www.op-one.example --json
  quorate authority credential add --open --challenge-name '*.op-one.example' --challenge-network 10.0.0.0/8`,
	}
	apply := settingsFlags(cmd)
	settings := new(enroll.CredentialSettings)
	cmd.Flags().BoolVar(&settings.Open, "open", false, "let any ACME client get the names by challenges alone")
	cmd.Flags().StringVar(&settings.Directory, "directory", "",
		"name of the credential's own ACME directory, /acme/NAME/directory; default with --open: open")
	return admincmd.Call(cmd, credentialRoutes+"add", settings, func([]string) error { return apply(settings) },
		printCredential)
}

func newCredentialUpdate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "update ID [--allow NAME]... [--remove-allow NAME]... [--uses N] [--expires TIME]",
		Short: "Change a credential's settings",
		Long: `Change the settings whose flags are given. The change also applies to the credential's ACME accounts
and to renewals. Certificates that are issued already stay valid. The file of --name-policy replaces all rules.

` + cli.ListHelp,
		Example: `  quorate authority credential update "$ID" --uses 2 --expires 7d
  quorate authority credential update "$ID" --remove-allow '*.op-one.example' --allow www.op-one.example`,
		Args: cobra.ExactArgs(1),
	}
	apply := settingsFlags(cmd, enroll.ChallengeTypes()...)
	cli.RemoveFlags(cmd, "allow", "challenge-name", "deny", "challenge-network", "challenge-type", "nf-type")
	return cli.AdminCommand(cmd,
		func(ctx context.Context, api *admin.Client, args []string) (out enroll.Credential, err error) {
			var old enroll.Credential
			if err := api.Call(ctx, http.MethodPost, credentialRoutes+"show", operator.IDRequest{ID: args[0]},
				&old); err != nil {
				return out, err
			}
			api = api.IfUnchanged(old.CredentialSettings)
			in := operator.CredentialUpdate{ID: old.ID, CredentialSettings: old.CredentialSettings}
			if err := apply(&in.CredentialSettings); err != nil {
				return out, err
			}
			return admin.Post[enroll.Credential](ctx, api, credentialRoutes+"update", in)
		}, printCredential)
}

func credentialByID(verb, short, long string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     verb + " ID",
		Short:   short,
		Long:    long,
		Example: "  quorate authority credential " + verb + ` "$ID"`,
		Args:    cobra.ExactArgs(1),
	}
	var in operator.IDRequest
	return admincmd.Call(cmd, credentialRoutes+verb, &in, admincmd.FirstArgument(&in.ID), printCredential)
}

func newCredentialRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke ID [--certificates]",
		Short: "Revoke a credential and deactivate its ACME accounts",
		Long: `Revoke a credential permanently. Its ACME accounts are deactivated, and its certificates can no longer
be renewed. They stay valid unless you give --certificates, which you can also do later. The service then revokes
them in the background. "quorate authority certificate list --credential ID" shows the progress.`,
		Example: `  quorate authority credential revoke "$ID" --certificates`,
		Args:    cobra.ExactArgs(1),
	}
	var in operator.CredentialRevocation
	cmd.Flags().BoolVar(&in.Certificates, "certificates", false,
		"also revoke all certificates that go back to the credential")
	cli.Irreversible(cmd,
		"This revokes the credential ARGS permanently, and with --certificates also its certificates.")
	return admincmd.Call(cmd, credentialRoutes+"revoke", &in, admincmd.FirstArgument(&in.ID),
		func(w io.Writer, r operator.RevokedCredential) error {
			cli.PrintLine(w, "revoked  %s", r.ID)
			if in.Certificates {
				cli.PrintLine(w, "revoking %s", cli.Count(int(r.Scheduled), "certificate"))
			}
			return nil
		})
}

func newCredentialList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [--status STATUS] [--name NAME] [--expires-before TIME]",
		Short:   "List and search credentials",
		Example: "  quorate authority credential list --status active --expires-before 7d",
	}
	var in operator.CredentialQuery
	f := cmd.Flags()
	f.StringVar(&in.Status, "status", "", "active, used, expired, disabled or revoked")
	f.StringVar(&in.Name, "name", "", "DNS name, IP address or NF instance id that the credential lists exactly")
	f.StringVar(&in.Label, "label", "", "part of the label")
	f.StringVar(&in.Template, "template", "", "template that the credential names")
	cli.TimeFlag(cmd, &in.ExpiresBefore, "expires-before",
		"latest expiry, as a date, an RFC 3339 time, or a time from now such as 30d")
	return admincmd.List(cmd, credentialRoutes+"list", &in, []string{
		"ID", "STATUS", "USED", "EXPIRES", "TEMPLATE", "NAMES", "DIRECTORY", "LABEL",
	},
		func(c enroll.Credential) []any {
			var names []string
			for _, r := range c.Policy {
				if r.Action != enroll.Deny {
					names = append(names, r.Name)
				}
			}
			directory := c.Directory
			if c.Open && directory != enroll.DefaultOpenDirectory {
				directory += " (open)"
			}
			return []any{
				c.ID, c.Status, usesText(c, "/"), expiryText(c), c.Template, abridge(names), directory, c.Label,
			}
		})
}

// abridge returns the first of some names, and the number of the others.
func abridge(names []string) string {
	if len(names) > 1 {
		return fmt.Sprintf("%s +%d", names[0], len(names)-1)
	}
	return strings.Join(names, "")
}

func printCredential(w io.Writer, c enroll.Credential) error {
	admincmd.PrintFields(w, "id", c.ID, "secret", c.Secret, "label", c.Label, "status", c.Status, "used",
		usesText(c, " of "), "created", timeText(c.Created), "expires", expiryText(c), "template", c.Template,
		"nf instance", c.NFInstanceID, "nf types", strings.Join(c.NFTypes, " "), "directory", c.DirectoryURL,
		"challenges", strings.Join(c.Challenges, " "))
	for _, network := range c.Networks {
		admincmd.PrintFields(w, "network", network.String())
	}
	for _, r := range c.Policy {
		admincmd.PrintFields(w, string(r.Action), r.Name)
	}
	if c.Wildcards {
		admincmd.PrintFields(w, "wildcards", "yes")
	}
	if c.SelfRenewal {
		admincmd.PrintFields(w, "self-renewal", "yes")
	}
	if c.RenewalOnly {
		admincmd.PrintFields(w, "renewal only", "yes")
	}
	if c.Open {
		admincmd.PrintFields(w, "open", "yes")
	}
	if c.Open && c.Status == enroll.CredentialActive {
		cli.PrintLines(w, []string{"", "On a host that has one of these names and your root certificate, run:", "",
			"  " + clientline.For(&c).Lego()})
	}
	if c.Warning != "" {
		cli.PrintLines(w, []string{"", "Warning: " + c.Warning})
	}
	return nil
}
