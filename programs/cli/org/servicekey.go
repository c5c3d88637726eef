package org

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

func newServiceKey() *cobra.Command {
	cmd := cli.Noun("service-key", "Register, list, update and revoke service keys",
		newServiceKeyRegister(), newServiceKeyList(), newServiceKeyUpdate(), newServiceKeyRevoke())
	cmd.Long = `A service key lets an online service act for its organisation, so that the admin keys can stay offline. The
organisation's admins register it with some of these rights:

  upload    upload a batch that a line key signed
  accept    accept the transfer of a device, or import one from the main channel
  activate  activate a device that the organisation holds
  issue     publish operator certificates, and revoke those that it published
  call      submit and cosign calls of the contracts that the admins name for it
  appoint   appoint bare keys to roles in those contracts, and withdraw bare keys in any contract
  read      read a private channel`
	return cmd
}

func newServiceKeyRegister() *cobra.Command {
	var f keyForm
	var rights, calls []string
	cmd := &cobra.Command{
		Use:   "register --org NAME [--right RIGHT]... [--call CONTRACT[:COMMAND,...]]... (--signer ADMIN... | --offer FILE) KEY",
		Short: "Register a service key of an organisation",
		Long: `Register a service key. KEY is its private key, as a file or a KMS URI. The key signs its own registration and never leaves
this machine. As many admins must sign as the organisation requires. The quotas count operator certificates, and the
organisation's own quotas apply as well.

The key gets only what --right and --call name, and --call implies the right call. Without both flags, it becomes a main
service key, such as the next key of "quorate serve". It then gets all rights that suit the organisation's roles, the
standard contracts for those roles, and the role "identity" in the identity contracts.`,
		Example: `  quorate service-key register --org op-one --right activate,issue --signer admin-1.key --signer admin-2.key service-2.key
  quorate service-key register --org op-one --call home:join,quarantine --signer admin-1.key --signer admin-2.key bridge.key`,
		Args: cobra.ExactArgs(1),
	}
	f.add(cmd, 1_000_000, 100_000_000)
	cmd.Flags().StringSliceVar(&rights, "right", nil, "upload, accept, activate, issue, call, appoint or read; may be repeated")
	cmd.Flags().StringArrayVar(&calls, "call", nil, callHelp)
	return signing.Command(cmd, new(signing.Flags), func(s *signing.Session, args []string) (*cli.Summary, error) {
		key, err := f.begin(s)
		if err != nil {
			return nil, err
		}
		if err := setServiceRights(key, rights, calls, s.Orgs[key.Owner].Roles); err != nil {
			return nil, input.Usage(err)
		}
		if key.Rights&ledger.RightCall != 0 && len(key.Calls) == 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: the key can call no contract until quorate service-key update --call names one")
		}
		if err := warnOfUnknownCalls(s.Ctx, cmd.ErrOrStderr(), s.Client.Contract, calls); err != nil {
			return nil, err
		}
		return registerKey(s, "service key", key, args[0])
	})
}

const callHelp = "a contract that the key may call, as CONTRACT or CONTRACT:COMMAND,COMMAND; may be repeated"

// setServiceRights applies the flags --right and --call to a registration. Without any, it gives the key what suits its
// organisation's roles.
func setServiceRights(key *ledger.LineKey, rights, calls []string, roles uint64) error {
	if len(rights)+len(calls) == 0 {
		key.Rights = ledger.ServiceRights(roles)
		key.Calls, key.Roles = access.Standard(roles)
		return nil
	}
	for _, name := range rights {
		bit, ok := ledger.RightByName(name)
		if !ok || bit == ledger.RightPublish || bit == ledger.RightSuspend {
			return fmt.Errorf("--right %q: use upload, accept, activate, issue, call, appoint or read", name)
		}
		key.Rights |= bit
	}
	for _, text := range calls {
		right, err := ledger.ParseCallRight(text)
		if err != nil {
			return fmt.Errorf("--call: %w", err)
		}
		key.Rights, key.Calls = key.Rights|ledger.RightCall, append(key.Calls, right)
	}
	return key.CheckCalls()
}

// warnOfUnknownCalls warns of each value of --call that names no deployed contract or command. The ledger accepts such a
// right, because admins may give it ahead of a deployment, but it is more often a typing error.
func warnOfUnknownCalls(ctx context.Context, out io.Writer, lookUp func(context.Context, string) (*wire.Contract, error), calls []string) error {
	for _, text := range calls {
		right, err := ledger.ParseCallRight(text)
		if err != nil {
			return input.Usage(err)
		}
		deployed, err := lookUp(ctx, right.Contract)
		if code, _ := reason.CodeOf(err); code == reason.UnknownContract {
			cli.PrintLine(out, "warning: no contract %s is deployed; see quorate contract list", right.Contract)
			continue
		}
		if err != nil {
			return err
		}
		for _, command := range right.Commands {
			if deployed.Declaration.Command(command) == nil {
				cli.PrintLine(out, "warning: contract %s has no command %s; see quorate contract show", right.Contract, command)
			}
		}
	}
	return nil
}

func newServiceKeyUpdate() *cobra.Command {
	var calls, removed []string
	cmd := &cobra.Command{
		Use:   "update [--call CONTRACT[:COMMAND,...]]... [--remove-call CONTRACT]... (--signer ADMIN... | --offer FILE) KEY",
		Short: "Change which contracts and commands a service key may call",
		Long: `Change what a service key with the right call may submit and cosign. KEY is its id or its public key file. --call replaces
the key's right to that contract, and its rights to other contracts stay. The organisation's admins sign.

A contract may also require a role, which "quorate contract appoint" gives. The identity contracts require the role
"identity".`,
		Example: "  quorate service-key update --call parking:book,leave --signer admin-1.key --signer admin-2.key service.pub",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringArrayVar(&calls, "call", nil, callHelp)
	cmd.Flags().StringArrayVar(&removed, "remove-call", nil, "a contract that the key may no longer call; may be repeated")
	return signing.Command(cmd, new(signing.Flags), func(s *signing.Session, args []string) (*cli.Summary, error) {
		key, err := input.KeyNamed(args[0])
		if err != nil {
			return nil, err
		}
		changes, err := callRightChanges(key, calls, removed)
		if err != nil {
			return nil, input.Usage(err)
		}
		if err := warnOfUnknownCalls(s.Ctx, cmd.ErrOrStderr(), s.Client.Contract, calls); err != nil {
			return nil, err
		}
		return changeCallRights(s, key, changes)
	})
}

// callRightChanges returns the operations for the flags --call and --remove-call.
func callRightChanges(key ledger.Hash, calls, removed []string) (bodies [][]byte, _ error) {
	named := map[string]bool{}
	for i, text := range slices.Concat(calls, removed) {
		right, err := ledger.ParseCallRight(text)
		change := ledger.CallRightChange{Key: key, Right: right, Remove: i >= len(calls)}
		if err := cmp.Or(err, change.Check()); err != nil {
			return nil, err
		}
		if named[right.Contract] {
			return nil, fmt.Errorf("contract %s is named twice", right.Contract)
		}
		named[right.Contract] = true
		bodies = append(bodies, ledger.EncodeBody(ledger.OpCallRight, change))
	}
	if len(bodies) == 0 {
		return nil, errors.New("give --call or --remove-call")
	}
	return bodies, nil
}

// changeCallRights submits changes of a key's rights, all or none.
func changeCallRights(s *signing.Session, key ledger.Hash, bodies [][]byte) (*cli.Summary, error) {
	owner, _, err := s.Client.KeyOwner(s.Ctx, key)
	if err != nil {
		return nil, err
	}
	verdicts, err := s.Transact(bodies, ledger.AllOrNothing, owner)
	if err != nil {
		return nil, err
	}
	for _, v := range verdicts {
		if !v.Code.OK() && v.Code != reason.NotApplied {
			return nil, s.Refuse(v.Code, s.Explain(v.Code, owner))
		}
	}
	index := verdicts[0].LogIndex
	return cli.Summarise(map[string]any{"log_index": index}, "updated  service key %x at log index %d", key, index), nil
}

func newServiceKeyRevoke() *cobra.Command {
	return revokeCommand(&cobra.Command{
		Use:   "revoke [--from-index INDEX] [--reason REASON] (--signer ADMIN... | --offer FILE) KEY",
		Short: "Revoke a service key and the certificates that it issued",
		Long: `Revoke a service key permanently. KEY is its id or its public key file. Every operator certificate that it
published at log index --from-index or later is revoked with it; the default is all of them. To replace a key that
was not stolen and keep its certificates, pass an index beyond the end of the log. The organisation's admins
sign, or the governance keys of a quorum of members.`,
		Example: `  quorate key public service.key > service.pub
  quorate service-key revoke --from-index 120 --signer admin-1.key --signer admin-2.key service.pub`,
	}, ledger.ScopeLineKey, registeredTarget(input.KeyNamed))
}
