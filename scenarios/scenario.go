// Package scenarios is the framework that the application scenarios share. Each scenario is a package below this one,
// with a contract, an adapter to a real interface of its field, and a story, which is a scripted worked example.
// Package catalog lists them.
//
// An adapter reaches the ledger through a Ledger. A story runs on a Stage, which is backed by real nodes in the demo
// and by a ledger in memory in package scenariotest. Neither imports the node's code. The demo's nodes have a clock
// that the story can move.
package scenarios

import (
	"crypto"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
)

// A Scenario describes one application to the commands that offer it.
type Scenario struct {
	Name    string
	Summary string // one line for the help, without a full stop
	// Contracts maps the name under which a contract must be deployed to its source.
	Contracts map[string]string
	// Commands returns the adapter's subcommands of "quorate-scenarios NAME".
	Commands func(CLI) []*cobra.Command
	// Story deploys the contracts and runs the worked example with generated data. It checks every number that it
	// prints, and ends by showing that a revoked signer is stopped. It is both the demo and the end-to-end test.
	Story func(*Stage)
	// Load deploys the contracts and prepares n calls of the busiest command, which op-one then submits. The calls
	// must be accepted in any order, and none may need much more work than the first.
	Load func(s *Stage, n int) []Call
	// Sample deploys the contracts, and returns a function that adds one month's generated data. Its caller moves the
	// clock to each of the following months, which it counts from 1. Only a scenario with pages has a Sample.
	Sample func(*Stage) (addMonth func(n int))
}

// SampleMonths is the number of months of a scenario's sample data. They fit into the lifetime of a trust policy.
const SampleMonths = 6

// A CLI builds an adapter's commands.
type CLI struct {
	// Connect adds the flags for reaching nodes to a command. It returns a function that connects by those flags.
	// The Keeper renews the client's trust policy; it may be nil.
	Connect func(*cobra.Command) func() (*client.Client, *trustpolicy.Keeper, error)
}

// A Session is one run of an adapter's command.
type Session struct {
	Cmd    *cobra.Command
	Client *client.Client      // nil in an offline command
	Ledger Ledger              // nil in an offline command; only a submitting command can call Submit
	Sealer *sealedvalue.Client // nil unless the action is wrapped by Sealing
	JSON   bool                // whether --json is set

	policy *trustpolicy.Keeper // may be nil
}

// An Action is what a command does.
type Action func(s *Session, args []string) error

// Offline gives a command the flag --json and makes run its action. Errors of cmd.Args become usage errors.
func (CLI) Offline(cmd *cobra.Command, run Action) *cobra.Command {
	s := &Session{Cmd: cmd}
	cmd.Flags().BoolVar(&s.JSON, "json", false, "print the result as JSON")
	check := cmd.Args
	if check == nil {
		check = cobra.NoArgs
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if err := check(cmd, args); err != nil {
			return input.Usage(fmt.Errorf("%w; see %s --help", err, cmd.CommandPath()))
		}
		return nil
	}
	cmd.RunE = func(_ *cobra.Command, args []string) error { return run(s, args) }
	return cmd
}

// Reading is like Offline, for a command that queries the ledger.
func (c CLI) Reading(cmd *cobra.Command, run Action) *cobra.Command {
	connect := c.Connect(cmd)
	return c.Offline(cmd, func(s *Session, args []string) (err error) {
		if s.Client, s.policy, err = connect(); err != nil {
			return err
		}
		s.Ledger = &Remote{Caller: client.Caller{Client: s.Client}}
		return run(s, args)
	})
}

// Submitting is like Reading, for a command that also submits calls. It adds the flags --signer and --cosigner.
func (c CLI) Submitting(cmd *cobra.Command, run Action) *cobra.Command {
	signer := cmd.Flags().String("signer", "", "the service key that submits the calls")
	cosigners := cmd.Flags().StringArray("cosigner", nil, "a key that also signs every call (repeatable)")
	return c.Reading(cmd, func(s *Session, args []string) (err error) {
		if *signer == "" {
			return input.Usage(errors.New("--signer is missing"))
		}
		remote := &Remote{Caller: client.Caller{Client: s.Client}}
		if remote.Caller.Signer, _, err = input.ReadSigner(*signer); err != nil {
			return err
		}
		for _, name := range *cosigners {
			key, err := OpenKey(name)
			if err != nil {
				return err
			}
			remote.Cosigners = append(remote.Cosigners, key)
		}
		s.Ledger = remote
		return run(s, args)
	})
}

// OpenKey opens the private key that a file path or a KMS URI names. Its error is a usage error.
func OpenKey(name string) (crypto.Signer, error) {
	key, err := keystore.Open(name)
	if err != nil {
		return nil, input.Usage(err)
	}
	return key, nil
}

// Print writes v as one line of JSON if --json is set, and otherwise the formatted text and a newline. Format text
// that comes from the ledger or from a file with %q.
func (s *Session) Print(v any, format string, args ...any) error {
	if s.JSON {
		return json.NewEncoder(s.Cmd.OutOrStdout()).Encode(v)
	}
	_, err := fmt.Fprintf(s.Cmd.OutOrStdout(), format+"\n", args...)
	return err
}
