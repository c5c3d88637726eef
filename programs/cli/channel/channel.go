// Package channel holds the command "channel", for the readers and the imported devices of a further channel.
package channel

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
)

// New returns the command "channel".
func New() *cobra.Command {
	cmd := cli.Noun("channel", "Read a private channel, and import devices into a further channel",
		newReaders(), newConsole(), newImport(), newDevices())
	cmd.Long = `A further channel is a ledger with its own members, nodes, keys and trust policy. It can import devices
from the main channel, and it can be private. One organisation founds it with "quorate init --channel", and the others
apply with "quorate join --channel". See docs/guides/member/channels.md.`
	return cmd
}

// object is a result that is too small to need a type of its own.
type object = map[string]any
