package org

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/gov"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/governance"
)

const updateHelp = `Change what an organisation may do, or who its admins are.

A governance key signs a change of namespaces, profiles, roles or limits. It takes effect at once if the ledger has one
member. Otherwise the command proposes it, and votes for it. --add and --remove take these items:

  dns:example.org             a domain, with all names below it
  serial:ACME-                the device serials with this prefix
  plmn:234-15                 a mobile network, with its 3GPP domains
  e164:+4477009               the phone numbers with this prefix, for login
  hardware:1.3.6.1.4.1.32473  the hardware types below this OID
  profile:server              a certificate profile
  role:vendor                 a role: vendor, operator, regulator, relying-party or member

Keys, CAs and running services follow the change, unless they were registered with limits of their own. Published
certificates stay valid. "quorate org list" and "quorate org namespaces" show the result.

The current admins sign a change of admin keys. Each new admin first runs "quorate org agree", and --add names that
file. --remove names a key id or a public key file. A removed key can never be added again. --needed and --of state the
result that you expect. The node reports the current keys without proof, and a key that it left out would be removed.
The command therefore stops if the new number of admins differs from --of.`

// updateForm holds the flags of "org update".
type updateForm struct {
	governance.Update
	org        string
	needed, of uint64
}

func newOrgUpdate() *cobra.Command {
	var form updateForm
	cmd := &cobra.Command{
		Use:   "update [--org NAME] [--add ITEM]... [--remove ITEM]... [--quota-day N] [--needed M --of N] (--signer KEY... | --offer FILE)",
		Short: "Change an organisation's namespaces, profiles, roles, limits or admins",
		Long:  updateHelp,
		Example: `  quorate org update --add dns:lab.example --quota-day 500000 --signer corp/offline/governance.key
  quorate org update --org acme-cells --needed 2 --of 3 --add ann.admin --remove admin-3.pub \
    --signer admin-1.key --signer admin-2.key`,
	}
	f := cmd.Flags()
	f.StringVar(&form.org, "org", "", "the organisation, by its short name or id (default: that of the first signer)")
	f.StringArrayVar(&form.Add, "add", nil, "a namespace, profile, role or admin to add; may be repeated")
	f.StringArrayVar(&form.Remove, "remove", nil, "a namespace, profile, role or admin to remove; may be repeated")
	day := f.Uint64("quota-day", 0, "how many certificates it may publish per UTC day (default: unchanged)")
	total := f.Uint64("quota-total", 0, "how many certificates it may publish in total (default: unchanged)")
	allowance := f.Uint64("allowance-mib", 0,
		"how many MiB each of its keys may add to the log in a day, besides certificates; 0 follows the daily quota")
	f.Uint64Var(&form.needed, "needed", 0, "how many admins must sign after the change")
	f.Uint64Var(&form.of, "of", 0, "how many admins there are after the change")
	given := func(name string, value *uint64) *uint64 {
		if !f.Changed(name) {
			return nil
		}
		return value
	}
	run := func(s *signing.Session, _ []string) (*cli.Summary, error) {
		form.QuotaDay = given("quota-day", day)
		form.QuotaTotal = given("quota-total", total)
		form.AllowanceMiB = given("allowance-mib", allowance)
		return form.run(cmd, s)
	}
	return signing.Command(cmd, new(signing.Flags), run)
}

// run makes the change that the flags describe. The two kinds of change have different signers, so they cannot be
// mixed.
func (f *updateForm) run(cmd *cobra.Command, s *signing.Session) (*cli.Summary, error) {
	items := slices.Concat(f.Add, f.Remove)
	ofGrants := slices.ContainsFunc(items, governance.IsGrant) ||
		f.QuotaDay != nil || f.QuotaTotal != nil || f.AllowanceMiB != nil
	ofAdmins := cmd.Flags().Changed("needed") || cmd.Flags().Changed("of")
	other := slices.IndexFunc(items, func(item string) bool { return !governance.IsGrant(item) })
	switch {
	case ofAdmins && ofGrants:
		return nil, input.Usage(errors.New("admins sign a change of admin keys, and a governance key signs any other change; run the command once for each"))
	case ofAdmins:
		return f.changeAdmins(s)
	case other >= 0:
		flag := "add"
		if other >= len(f.Add) {
			flag = "remove"
		}
		return nil, input.BadFlag(flag, "%q does not begin with dns:, serial:, plmn:, e164:, hardware:, profile: or role:; if it is an admin, add --needed and --of", items[other])
	case !ofGrants:
		return nil, input.Usage(errors.New("there is nothing to change; give --add, --remove or a limit"))
	case s.Offering():
		return nil, input.Usage(errors.New("--offer applies only to a change of admin keys; pass a governance key with --signer"))
	}
	return f.changeGrants(cmd, s)
}

// changeGrants changes the organisation's namespaces, profiles, roles and limits.
func (f *updateForm) changeGrants(cmd *cobra.Command, s *signing.Session) (*cli.Summary, error) {
	decision, err := gov.NewDecision(cmd, s.Client, s.Keys, s.Files())
	if err != nil {
		return nil, err
	}
	if f.org == "" {
		f.org = decision.Member.Org.String()
	}
	o, err := s.Organisation(f.org)
	if err != nil {
		return nil, err
	}
	namespaces, err := s.Client.Registry().Namespaces(s.Ctx)
	if err != nil {
		return nil, err
	}
	bodies, err := f.Operations(o, namespaces)
	if err != nil {
		return nil, err
	}
	if len(bodies) == 0 {
		return cli.Summarise(map[string]any{"organisation": o.ID.String(), "unchanged": true},
			"Nothing to do. %s already has these settings.", o.Name), nil
	}
	summary, err := decision.Submit("Update organisation "+o.Name, bodies, nil)
	if err != nil {
		return summary, err
	}
	if len(f.Add)+len(f.Remove) > 0 {
		summary.Add("With this change, %s has: %s", o.Name, strings.Join(f.Grants(o, namespaces), " "))
	}
	return summary, nil
}

// changeAdmins changes the organisation's admin keys, and how many of them must sign.
func (f *updateForm) changeAdmins(s *signing.Session) (*cli.Summary, error) {
	if f.needed == 0 || f.needed > f.of {
		return nil, input.BadFlag("needed", "--needed %d --of %d is invalid; --needed must be at least 1 and at most --of", f.needed, f.of)
	}
	o, err := s.OrganisationOrOwner(f.org)
	if err != nil {
		return nil, err
	}
	c := ledger.OrganisationChange{Organisation: o.ID, AdminM: f.needed}
	if c.Admins, err = nextAdmins(o.ID, &o.Org, f.Add, f.Remove); err != nil {
		return nil, err
	}
	if n := len(c.Admins); uint64(n) != f.of {
		return nil, input.BadFlag("of", "%s would have %d admins, but --of is %d; check the current keys with quorate org list --json", o.Name, n, f.of)
	}
	s.Ask("%s will require %d of %d admins. A removed key can never be added again.",
		o.Name, f.needed, f.of)
	index, err := s.Operate(ledger.OpOrganisationChange, c, o.ID)
	if err != nil {
		return nil, err
	}
	result := map[string]any{
		"log_index": index, "organisation": o.ID.String(), "admins": f.of, "admins_needed": f.needed,
	}
	summary := cli.Summarise(result, "changed  %s requires %d of %d admins from log index %d",
		o.Name, f.needed, f.of, index)
	for _, a := range c.Admins {
		summary.Add("admin    %x", ledger.Sum(a.SPKI))
	}
	return summary, nil
}

// nextAdmins returns an organisation's admin keys after a change.
func nextAdmins(id ledger.OrgID, rec *record.Org, add, remove []string) (out []ledger.Admin, err error) {
	gone := map[ledger.Hash]string{}
	for _, r := range remove {
		key, err := input.KeyNamed(r)
		if err != nil {
			return nil, err
		}
		gone[key] = r
	}
	for _, spki := range rec.AdminKeys {
		if _, removed := gone[ledger.Sum(spki)]; removed {
			delete(gone, ledger.Sum(spki))
			continue
		}
		out = append(out, ledger.Admin{SPKI: spki, Possession: []byte{}})
	}
	for _, r := range gone {
		return nil, input.BadFlag("remove", "%s is not an admin key of %s", r, rec.Name)
	}
	for _, path := range add {
		a, err := governance.ReadAdmin(id, path)
		if err != nil {
			return nil, err
		}
		out = append(out, a)
	}
	return slices.Clip(out), nil
}
