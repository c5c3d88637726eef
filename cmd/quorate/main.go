// Command quorate runs a member's node or a development consortium, and is the client of both.
package main

//go:generate go run ../../programs/gendocs reference ../../docs/reference/commands.md

import (
	"os"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
)

func main() { os.Exit(cli.Main(tree.New())) }
