package org

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

// grantService adds the rights of a service key to its registration.
func (f *keyForm) grantService(s *signing.Session, key *ledger.LineKey, warnings io.Writer) error {
	if err := setServiceRights(key, f.rights, f.calls, s.Orgs[key.Owner].Roles); err != nil {
		return input.Usage(err)
	}
	if key.Rights&ledger.RightCall != 0 && len(key.Calls) == 0 {
		fmt.Fprintln(warnings, "warning: the key can call no contract until quorate org key update --call names one")
	}
	return warnOfUnknownCalls(s.Ctx, warnings, s.Client.Contracts().Contract, f.calls)
}

const callHelp = "a contract that a service key may call, as CONTRACT or CONTRACT:COMMAND,COMMAND; may be repeated"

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
		key.Rights |= ledger.RightCall
		key.Calls = append(key.Calls, right)
	}
	return key.CheckCalls()
}

// warnOfUnknownCalls warns of each value of --call that names no deployed contract or command. The ledger accepts such
// a right, because admins may give it ahead of a deployment, but it is more often a typing error.
func warnOfUnknownCalls(
	ctx context.Context, out io.Writer, lookUp func(context.Context, string) (*wire.Contract, error), calls []string,
) error {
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
				cli.PrintLine(out, "warning: contract %s has no command %s; see quorate contract show",
					right.Contract, command)
			}
		}
	}
	return nil
}

func newServiceKeyUpdate() *cobra.Command {
	var calls, removed []string
	cmd := &cobra.Command{
		Use:   "update [--call CONTRACT[:COMMAND,...]]... [--remove-call CONTRACT[:COMMAND,...]]... (--signer ADMIN... | --offer FILE) KEY",
		Short: "Change which contracts and commands a service key may call",
		Long: `Change what a service key with the right call may submit and cosign. KEY is its id or its public key
file. The organisation's admins sign. A contract without commands stands for all of its commands. To narrow such a
right, remove the contract and add the commands to keep.

` + cli.ListHelp + `

The admins sign only what the flags name. The node reports the resulting list without proof.

A contract may also require a role, which "quorate contract appoint" gives. The identity contracts require the role
"identity".`,
		Example: "  quorate org key update --call parking:book,leave --signer admin-1.key --signer admin-2.key service.pub",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringArrayVar(&calls, "call", nil, callHelp)
	cmd.Flags().StringArrayVar(&removed, "remove-call", nil,
		"a contract, or some of its commands, that the key may no longer call; may be repeated")
	return signing.Command(cmd, new(signing.Flags), func(s *signing.Session, args []string) (*cli.Summary, error) {
		key, err := input.KeyNamed(args[0])
		if err != nil {
			return nil, err
		}
		bodies, err := callRightChanges(key, calls, removed)
		if err != nil {
			return nil, input.Usage(err)
		}
		if err := warnOfUnknownCalls(s.Ctx, cmd.ErrOrStderr(), s.Client.Contracts().Contract, calls); err != nil {
			return nil, err
		}
		return changeCallRights(s, key, bodies)
	})
}

// callRightChanges returns an operation for each value of --remove-call, and then for each value of --call.
func callRightChanges(key ledger.Hash, calls, removed []string) (bodies [][]byte, _ error) {
	for i, text := range slices.Concat(removed, calls) {
		right, err := ledger.ParseCallRight(text)
		if err != nil {
			return nil, err
		}
		change := ledger.CallRightChange{Key: key, Right: right, Remove: i < len(removed)}
		bodies = append(bodies, ledger.EncodeBody(ledger.OpCallRight, change))
	}
	if len(bodies) == 0 {
		return nil, errors.New("give --call or --remove-call")
	}
	return bodies, nil
}

// changeCallRights submits changes of a key's rights, all or none, and reports the resulting rights.
func changeCallRights(s *signing.Session, key ledger.Hash, bodies [][]byte) (*cli.Summary, error) {
	owner, _, err := s.Client.Registry().KeyOwner(s.Ctx, key)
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
	rights, err := s.Client.Contracts().CallRights(s.Ctx, key)
	if err != nil {
		return nil, fmt.Errorf("the change is at log index %d, but reading the key's rights failed: %w", index, err)
	}
	var calls []string
	for _, r := range rights {
		calls = append(calls, r.String())
	}
	list := cmp.Or(strings.Join(calls, " "), "nothing")
	return cli.Summarise(map[string]any{"log_index": index, "calls": calls},
		"updated  service key %x at log index %d; it may call %s", key, index, list), nil
}
