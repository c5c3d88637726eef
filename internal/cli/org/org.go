package org

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/govern"
	"github.com/quorate-pki/quorate/internal/cli/signing"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
)

func newOrg() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "org",
		Short: "Organisations: list, admin keys, cut off",
		Long: `Organisations come and change by vote of the members (quorate gov propose). Their admin keys they change
themselves, as many admins as they demand signing; when they have lost them, the members put others in their
place.`,
		Example: "  quorate org list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newOrgApply(), newOrgList(), newOrgAgree(), newOrgAdmins(), newOrgCutOff())
	return cmd
}

func newOrgList() *cobra.Command {
	var r cli.Remote
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE",
		Short: "List organisations and what they may do",
		Long: `List organisations, each proved by the leaf that registered it, and each cut-off by its own. What was changed
since a node tells, and the line says so; that nothing else was, whether one is active, and that there is no
other, is told, too.`,
		Example: "  quorate org list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			all, err := c.Organisations(cmd.Context())
			if err != nil {
				return err
			}
			for _, o := range all {
				fmt.Fprintf(cmd.OutOrStdout(), "%s  %s (%s)  %s  %s  %d of %d admins  profiles %s  %d a day, %d in all%s%s\n", o.ID, o.Name, cli.Printable(o.LegalName), o.State,
					strings.Join(ledger.RoleNames(o.Roles), ", "), o.AdminM, len(o.AdminKeys), input.ProfileNames(o.Profiles), o.QuotaDay, o.QuotaTotal, cli.AsTold(o.Changed), cli.CutNames(o.Cuts))
			}
			return nil
		},
	}
	r.Flags(cmd)
	return cmd
}

func newOrgAgree() *cobra.Command {
	var r cli.Remote
	var org, out string
	cmd := &cobra.Command{
		Use:   "agree --node URL --policy FILE --org NAME --out FILE KEY",
		Short: "Agree to become an admin: sign with the new key, for those who register it",
		Long: `Sign with a new admin key that its holder agrees to be an admin of an organisation. The file that is written
holds the public key and the signature; hand it to who changes the admin keys: the organisation's admins
(quorate org admins), or the members (gov propose).`,
		Example: "  quorate org agree --node http://127.0.0.1:8440 --policy q/policy --org acme-cells --out ann.admin ann.key",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, paths []string) error {
			if err := cli.Needs(map[string]string{"org": org, "out": out}); err != nil {
				return err
			}
			c, err := r.Client()
			if err != nil {
				return err
			}
			o, err := (&cli.Holdings{Ctx: cmd.Context(), Client: c}).Organisation(org)
			if err != nil {
				return err
			}
			key, spki, err := input.ReadSigner(paths[0])
			if err != nil {
				return err
			}
			sig, err := key.SignCOSE(ledger.AdminMessage(o.ID, spki))
			if err != nil {
				return input.Usage(err)
			}
			if err := input.WriteNamed(out, govern.Marshal(govern.AdminFile{Organisation: o.ID.String(), SPKI: spki, Alg: key.Alg(), Possession: sig})); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s  key id %x agrees to be an admin of %s, %s\n", out, ledger.Sum(spki), o.Name, o.ID)
			return err
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&org, "org", "", "organisation: short name, or id")
	cmd.Flags().StringVar(&out, "out", "", "file to write")
	return cmd
}

func newOrgAdmins() *cobra.Command {
	var a signing.Flags
	var org string
	var needed, of uint64
	var add, remove []string
	cmd := &cobra.Command{
		Use:   "admins --node URL --policy FILE --signer ADMIN... --org NAME --needed M --of N [--add FILE.admin]... [--remove KEY]...",
		Short: "Change an organisation's admin keys",
		Long: `Change the admin keys of an organisation, and how many of them must sign. Admins of now sign, as many as are
demanded now. What --add names was written by 'quorate org agree'; --remove names a public key file or a key
id. A key that is removed signs nothing any more, and never comes back.

--needed and --of say what comes out: how many admins the organisation has then, and how many of them sign. Who they are now a node tells; it could leave one out,
who would be removed, and the number says so. It can add none: the ledger takes no key whose holder has not
agreed.`,
		Example: `  quorate key public q/orgs/acme-cells/admin-1.key > admin-1.pub
  quorate org admins --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key \
    --org acme-cells --needed 2 --of 3 --add ann.admin --remove admin-1.pub`,
		Args: cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"org": org}); err != nil {
				return err
			}
			if needed == 0 || needed > of {
				return input.Usage(errors.New("--needed M --of N: how many admins must sign then, and how many there are; at least one, and no more than there are"))
			}
			h, err := a.Open(cmd)
			if err != nil {
				return err
			}
			o, err := h.Organisation(org)
			if err != nil {
				return err
			}
			c := ledger.OrganisationChange{Organisation: o.ID, AdminM: needed}
			if c.Admins, err = nextAdmins(o.ID, &o.OrgRecord, add, remove); err != nil {
				return err
			}
			if n := len(c.Admins); uint64(n) != of {
				return input.Usage(fmt.Errorf("%s would have %d admins, by what the node tells of those of now, and not %d", o.Name, n, of))
			}
			index, err := h.Operate(ledger.OpOrganisationChange, c, o.ID)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "changed  %s has %d admins, of whom %d sign, since leaf %d\n", o.Name, len(c.Admins), c.AdminM, index)
			return err
		},
	}
	a.Add(cmd)
	f := cmd.Flags()
	f.StringVar(&org, "org", "", "organisation: short name, or id")
	f.Uint64Var(&needed, "needed", 0, "how many admins must sign from then on")
	f.Uint64Var(&of, "of", 0, "how many admins there are from then on")
	f.StringArrayVar(&add, "add", nil, "file of a new admin, may be repeated")
	f.StringArrayVar(&remove, "remove", nil, "key that is no admin any more, may be repeated")
	return cmd
}

// nextAdmins are an organisation's admin keys after a change.
func nextAdmins(id ledger.OrgID, rec *ledger.OrgRecord, add, remove []string) (out []ledger.Admin, err error) {
	gone := map[ledger.Hash]string{}
	for _, r := range remove {
		key, err := cli.KeyNamed(r)
		if err != nil {
			return nil, err
		}
		gone[key] = r
	}
	for _, spki := range rec.AdminKeys {
		if _, leaves := gone[ledger.Sum(spki)]; leaves {
			delete(gone, ledger.Sum(spki))
			continue
		}
		out = append(out, ledger.Admin{SPKI: spki, Possession: []byte{}})
	}
	for _, r := range gone {
		return nil, input.Usage(fmt.Errorf("%s is no admin key of %s", r, rec.Name))
	}
	for _, path := range add {
		a, err := govern.ReadAdmin(id, path)
		if err != nil {
			return nil, err
		}
		out = append(out, a)
	}
	return slices.Clip(out), nil
}

func newOrgCutOff() *cobra.Command {
	return newCutOff(&cobra.Command{
		Use:   "cutoff --node URL --policy FILE --signer ADMIN... [--from LEAF] [--reason REASON] NAME",
		Short: "Cut an organisation off: what its line keys published from a leaf on is revoked",
		Long: `Cut an organisation off: all that its line keys vouched for in leaf --from or later is revoked at once, and
the organisation is suspended until the members let it publish again. Its own admins sign, or governance keys
of a quorum of members.`,
		Example: "  quorate org cutoff --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/other-cells/admin-1.key --from 120 other-cells",
	}, ledger.ScopeOrganisation, func(h *signing.Session, name string) ([]byte, []ledger.OrgID, error) {
		o, err := h.Organisation(name)
		if err != nil {
			return nil, nil, err
		}
		return o.ID[:], []ledger.OrgID{o.ID}, nil
	})
}
