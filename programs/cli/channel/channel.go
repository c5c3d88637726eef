// Package channel holds the command "channel", which creates a consortium and its additional channels.
package channel

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/gov"
)

// New returns the command "channel".
func New() *cobra.Command {
	cmd := cli.Noun("channel", "Create a consortium, and create and use further channels",
		newKeys(), newDraft(), newCreate(), gov.NewChannelPropose(), gov.NewChannelAnnounce(), newConfigure(),
		newList(), newProof(), newReaders(), newConsole(), newImport(), newDevices())
	cmd.Long = `A channel is a ledger with its own members, nodes, keys and log. A consortium begins with its main
channel (docs/guides/member/README.md). The members create a channel together, so no private key leaves its machine:

  keys       each member generates its keys
  draft      one member describes the channel, and the others sign that draft with "quorate sign"
  create     the member that drafted combines the signatures into a genesis block

An additional channel is for some of the consortium's organisations (docs/guides/member/channels.md). The others learn
only its name, id and members. Give --main to draft and create, and then continue:

  propose    one member proposes the channel, and the main channel's members vote
  announce   any member records on the main channel that the channel exists
  configure  each member of the channel writes the configuration of its node`
	return cmd
}

// object is a result that is too small to need a type of its own.
type object = map[string]any
