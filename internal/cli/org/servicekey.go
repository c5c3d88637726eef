package org

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
)

func newServiceKey() *cobra.Command {
	return parent(&cobra.Command{
		Use:   "service-key",
		Short: "Register, list and revoke service keys",
		Long: `A service key lets an online service act for its organisation, so that the admin keys can stay offline. The
organisation's admins register it with some of these rights:

  upload    upload a batch that a line key signed
  accept    accept the transfer of a device
  activate  activate a device that the organisation holds
  issue     publish operator certificates, and revoke those that it published
  call      call contracts
  appoint   appoint keys to contract roles`,
		Example: "  quorate service-key list",
	}, newServiceKeyRegister(), newServiceKeyList(), newServiceKeyRevoke())
}

func newServiceKeyRegister() *cobra.Command {
	var f keyForm
	var rights []string
	cmd := &cobra.Command{
		Use:   "register --org NAME [--right RIGHT]... (--signer ADMIN... | --offer FILE) KEY",
		Short: "Register a service key of an organisation",
		Long: `Register a service key. KEY is its private key, as a file or a KMS URI. The key signs its own registration and never leaves
this machine. As many admins must sign as the organisation requires. Without --right, the key gets all rights that suit
the organisation's roles. The quotas count operator certificates, and the organisation's own quotas apply as well.`,
		Example: "  quorate service-key register --org op-one --right activate,issue --signer admin-1.key --signer admin-2.key service-2.key",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, key, err := f.begin(cmd)
			if err != nil {
				return err
			}
			if key.Rights, err = serviceRights(rights, s.Orgs[key.Owner].Roles); err != nil {
				return err
			}
			return registerKey(cmd, s, "service key", key, args[0])
		},
	}
	f.add(cmd, 1_000_000, 100_000_000)
	cmd.Flags().StringSliceVar(&rights, "right", nil, "upload, accept, activate, issue, call or appoint; may be repeated")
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

func newServiceKeyRevoke() *cobra.Command {
	return newCutOff(&cobra.Command{
		Use:   "revoke [--from INDEX] [--reason REASON] (--signer ADMIN... | --offer FILE) KEY",
		Short: "Revoke a service key and the certificates that it issued",
		Long: `Revoke a service key permanently. KEY is its id or its public key file. Every operator certificate that it
published at log index --from or later is revoked with it; the default is all of them. To replace a key that
was not stolen and keep its certificates, pass an index beyond the end of the log. The organisation's admins
sign, or the governance keys of a quorum of members.`,
		Example: `  quorate key public service.key > service.pub
  quorate service-key revoke --from 120 --signer admin-1.key --signer admin-2.key service.pub`,
	}, ledger.ScopeLineKey, registeredTarget(cli.KeyNamed))
}
