// Command quorate-scenarios offers the ready-made applications: the demo, the contracts and the adapter of each.
package main

import (
	"os"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/scenario"
)

func main() { os.Exit(cli.Main(scenario.Program())) }
