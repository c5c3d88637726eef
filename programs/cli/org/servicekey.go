package org

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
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
		key.Rights, key.Calls = key.Rights|ledger.RightCall, append(key.Calls, right)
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
		Use: "update [--call CONTRACT[:COMMAND,...]]... [--remove-call CONTRACT[:COMMAND,...]]... " +
			"(--signer ADMIN... | --offer FILE) KEY",
		Short: "Change which contracts and commands a service key may call",
		Long: `Change what a service key with the right call may submit and cosign. KEY is its id or its public key
file. The organisation's admins sign. A contract without commands stands for all of its commands. To narrow such a
right, remove the contract and add the commands to keep.

` + cli.ListHelp + `

The node reports the key's current commands without proof, and the admins sign those again. The command therefore
shows the result, and asks.

A contract may also require a role, which "quorate contract appoint" gives. The identity contracts require the role
"identity".`,
		Example: "  quorate org key update --call parking:book,leave --signer admin-1.key " +
			"--signer admin-2.key service.pub",
		Args: cobra.ExactArgs(1),
	}
	cmd.Flags().StringArrayVar(&calls, "call", nil, callHelp)
	cmd.Flags().StringArrayVar(&removed, "remove-call", nil,
		"a contract, or some of its commands, that the key may no longer call; may be repeated")
	return signing.Command(cmd, new(signing.Flags), func(s *signing.Session, args []string) (*cli.Summary, error) {
		key, err := input.KeyNamed(args[0])
		if err != nil {
			return nil, err
		}
		current, err := s.Client.Contracts().CallRights(s.Ctx, key)
		if err != nil {
			return nil, err
		}
		rights := callRights{}
		for _, r := range current {
			rights[r.Contract] = r
		}
		changes, err := rights.change(key, calls, removed)
		if err != nil {
			return nil, input.Usage(err)
		}
		if err := warnOfUnknownCalls(s.Ctx, cmd.ErrOrStderr(), s.Client.Contracts().Contract, calls); err != nil {
			return nil, err
		}
		return changeCallRights(s, key, changes, rights.list())
	})
}

// callRights are what a service key may call, by contract.
type callRights map[string]ledger.CallRight

// change applies the flags --remove-call and then --call, and returns an operation for each contract that they name.
func (rights callRights) change(key ledger.Hash, calls, removed []string) (bodies [][]byte, _ error) {
	named := map[string]bool{}
	for i, text := range slices.Concat(removed, calls) {
		right, err := ledger.ParseCallRight(text)
		if err == nil && i < len(removed) {
			err = rights.remove(right)
		} else if err == nil {
			err = rights.add(right)
		}
		if err != nil {
			return nil, err
		}
		named[right.Contract] = true
	}
	for _, name := range slices.Sorted(maps.Keys(named)) {
		right, kept := rights[name]
		right.Contract = name
		bodies = append(bodies,
			ledger.EncodeBody(ledger.OpCallRight, ledger.CallRightChange{Key: key, Right: right, Remove: !kept}))
	}
	if len(bodies) == 0 {
		return nil, errors.New("give --call or --remove-call")
	}
	return bodies, nil
}

func (rights callRights) add(r ledger.CallRight) error {
	old, known := rights[r.Contract]
	if known && len(old.Commands) == 0 {
		r = old // It has every command already.
	} else if len(r.Commands) > 0 {
		r.Commands = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Commands, r.Commands))))
	}
	rights[r.Contract] = r
	return r.Check()
}

// remove removes a whole contract even if the node has not reported it, so that a node cannot prevent a removal.
func (rights callRights) remove(r ledger.CallRight) error {
	left := rights[r.Contract]
	for _, command := range r.Commands {
		if !slices.Contains(left.Commands, command) {
			return fmt.Errorf("--remove-call %s:%s is not on the list, which has: %s",
				r.Contract, command, strings.Join(rights.list(), " "))
		}
	}
	left.Commands = slices.DeleteFunc(left.Commands, func(c string) bool { return slices.Contains(r.Commands, c) })
	if rights[r.Contract] = left; len(r.Commands) == 0 || len(left.Commands) == 0 {
		delete(rights, r.Contract)
	}
	return nil
}

func (rights callRights) list() (texts []string) {
	for _, name := range slices.Sorted(maps.Keys(rights)) {
		texts = append(texts, rights[name].String())
	}
	return texts
}

// changeCallRights submits changes of a key's rights, all or none. calls are the resulting rights.
func changeCallRights(s *signing.Session, key ledger.Hash, bodies [][]byte, calls []string) (*cli.Summary, error) {
	list := cmp.Or(strings.Join(calls, " "), "nothing")
	s.Ask("The key %x will be able to call %s.", key, list)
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
	return cli.Summarise(map[string]any{"log_index": index, "calls": calls},
		"updated  service key %x at log index %d; it may call %s", key, index, list), nil
}
