// Command quorate-node runs a member's node. It does what "quorate node" does, but links none of the operators'
// services, so that the machine with a member's keys runs less code. modules.txt lists what it links.
package main

import (
	"os"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/node"
)

func main() { os.Exit(cli.Main(cli.NewProgram("quorate-node", node.New(nil)))) }
