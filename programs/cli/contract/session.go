package contract

import (
	"encoding/json"
	"iter"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// A session is one run of a command that talks to nodes and has any number of results.
type session struct {
	cmd    *cobra.Command
	client *client.Client
	emit   func(*cli.Summary) error
}

// streaming is like [cli.Stream] for a command that needs a session. With --follow, the client renews its trust policy.
func streaming(cmd *cobra.Command, run func(s *session, args []string) error) *cobra.Command {
	var remote cli.Remote
	remote.Flags(cmd)
	return cli.Stream(cmd, func(cmd *cobra.Command, args []string, emit func(*cli.Summary) error) (err error) {
		s := &session{cmd: cmd, emit: emit}
		if follows, _ := cmd.Flags().GetBool("follow"); follows {
			s.client, _, err = remote.RenewingClient("", nil)
		} else {
			s.client, err = remote.Client()
		}
		if err != nil {
			return err
		}
		return run(s, args)
	}, cli.ShowSummary)
}

// function returns a command or query of a contract. find is Declaration.Command or Declaration.Query.
func (s *session) function(
	name, function string, find func(*contract.Declaration, string) *contract.Function,
) (*contract.Function, error) {
	c, err := s.client.Contracts().Contract(s.cmd.Context(), name)
	if err != nil {
		return nil, err
	}
	if f := find(c.Declaration, function); f != nil {
		return f, nil
	}
	return nil, reason.New(reason.UnknownCommand, "%s in contract %s", function, name)
}

// parseWords parses arguments of the form name=value.
func parseWords(words []string, fields []contract.Field) (map[string]any, error) {
	record, err := contract.ParseWords(words, fields)
	if err != nil {
		return nil, reason.New(reason.BadArguments, "%v", err)
	}
	return record, nil
}

// toJSON returns a decoded value as JSON.
func toJSON(v any) json.RawMessage {
	text, _ := contract.ValueToJSON(v) // every decoded value has a JSON form
	return text
}

// collect returns all items of a sequence, or its first error.
func collect[T any](items iter.Seq2[T, error]) ([]T, error) {
	all := []T{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}
