package org

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/signing"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
)

func newServiceKey() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "service-key",
		Short: "Service keys: register, list, revoke",
		Long: `A service key lets an online service act for its organisation, so that the admin keys can stay offline. The
organisation's admins register it with some of these rights:

  upload    upload a batch that a line key signed
  accept    accept the transfer of a device
  activate  activate a device that the organisation holds
  issue     publish operator certificates, and revoke those that it published
  call      call contracts
  appoint   appoint keys to contract roles`,
		Example: "  quorate service-key list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newServiceKeyRegister(), newServiceKeyList(), newServiceKeyRevoke())
	return cmd
}

func newServiceKeyRegister() *cobra.Command {
	var a signing.Flags
	var f lineForm
	var rights []string
	cmd := &cobra.Command{
		Use:   "register --node URL --policy FILE --signer ADMIN... --org NAME [--right RIGHT...] KEY",
		Short: "Register a service key of an organisation",
		Long: `Register a service key. KEY is its private key file, which signs its consent and never leaves this machine.
As many admins must sign as the organisation requires. Without --right, the key gets all rights that suit the
organisation's roles. The quotas count operator certificates, and the organisation's own quotas apply as well.`,
		Example: `  quorate service-key register --node http://127.0.0.1:8440 --policy q/policy --org op-one --right activate,issue \
    --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key service-2.key`,
		Args: cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, paths []string) error {
			if err := cli.Needs(map[string]string{"org": f.owner}); err != nil {
				return err
			}
			h, err := a.Open(cmd)
			if err != nil {
				return err
			}
			owner, err := h.Organisation(f.owner)
			if err != nil {
				return err
			}
			key, err := f.record(h.Holdings)
			if err != nil {
				return err
			}
			if key.Rights, err = serviceRights(rights, owner.Roles); err != nil {
				return err
			}
			return registerKey(cmd, h, "service key", key, paths[0])
		},
	}
	a.Add(cmd)
	x := cmd.Flags()
	x.StringVar(&f.owner, "org", "", "organisation: short name, or id")
	x.StringSliceVar(&rights, "right", nil, "upload, accept, activate, issue, call or appoint; may be repeated")
	x.Uint64Var(&f.day, "quota-day", 1_000_000, "certificates per UTC day")
	x.Uint64Var(&f.total, "quota-total", 100_000_000, "certificates in total")
	x.StringVar(&f.from, "from", "", "start of validity, as YYYY-MM-DD or RFC 3339; default: now")
	x.StringVar(&f.until, "until", "", "end of validity (exclusive), as YYYY-MM-DD or RFC 3339; default: no end")
	return cmd
}

// serviceRights parses the --right flags. Without any, it returns the rights that suit the roles.
func serviceRights(names []string, roles uint64) (rights uint64, err error) {
	if len(names) == 0 {
		return ledger.ServiceRights(roles), nil
	}
	for _, name := range names {
		bit, ok := ledger.RightByName(name)
		if !ok || bit == ledger.RightPublish || bit == ledger.RightSuspend {
			return 0, input.Usage(fmt.Errorf("--right %q: use upload, accept, activate, issue, call or appoint", name))
		}
		rights |= bit
	}
	return rights, nil
}

func newServiceKeyList() *cobra.Command {
	var r cli.Remote
	var owner string
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE [--org NAME]",
		Short: "List service keys with their rights, quotas and dates",
		Long: `List service keys. Each registration and revocation is verified against the log. The node reports that the
list is complete, and that is not verified.`,
		Example: "  quorate service-key list --node http://127.0.0.1:8440 --policy q/policy --org op-one",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			h := &cli.Holdings{Ctx: cmd.Context(), Client: c}
			if _, err := h.Organisations(); err != nil {
				return err
			}
			all, err := c.LineKeys(cmd.Context())
			if err != nil {
				return err
			}
			for _, k := range all {
				if !k.Line.IsService() || owner != "" && h.Name(k.Owner) != owner {
					continue
				}
				x := api.DescribeLineKey(k.Line)
				notes := validity(x)
				if o := h.Orgs[k.Owner]; o != nil && k.Countersigned(&o.OrgRecord) {
					notes = append(notes, "revoked")
				}
				quota := fmt.Sprintf("%d a day, %d in all", x.QuotaDay, x.QuotaTotal)
				cli.PrintLine(cmd.OutOrStdout(), "%s  %s  %s  %s", x.ID, h.Name(k.Owner), strings.Join(x.Rights, ","),
					strings.Join(append([]string{quota}, notes...), "; "))
			}
			return nil
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&owner, "org", "", "list only the keys of this organisation")
	return cmd
}

func newServiceKeyRevoke() *cobra.Command {
	return newCutOff(&cobra.Command{
		Use:   "revoke --node URL --policy FILE --signer ADMIN... [--from LEAF] [--reason REASON] KEY",
		Short: "Revoke a service key and the certificates that it issued",
		Long: `Revoke a service key for ever. KEY is its id or its public key file. Every operator certificate that it
published at log index --from or later is revoked with it; the default is all of them. To replace a key that
was not stolen and keep its certificates, pass an index beyond the end of the log. The organisation's admins
sign, or the governance keys of a quorum of members.`,
		Example: `  quorate key public q/orgs/op-one/service.key > service.pub
  quorate service-key revoke --node http://127.0.0.1:8440 --policy q/policy --from 120 \
    --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key service.pub`,
	}, ledger.ScopeLineKey, registeredTarget(cli.KeyNamed))
}
