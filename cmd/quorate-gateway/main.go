// Command quorate-gateway runs a gateway or a slice gate. It does what "quorate gateway" and "quorate slice gate" do,
// but links neither a node nor the operators' services, so that an exposed machine runs less code. modules.txt lists
// what it links.
package main

import (
	"os"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/gateway"
	"github.com/quorate-pki/quorate/programs/cli/slice"
)

func main() {
	os.Exit(cli.Main(cli.NewProgram("quorate-gateway", gateway.New(), slice.GateOnly())))
}
