// Package batch holds the command "batch", which makes, submits, revokes and transfers production lots.
package batch

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/programs/cli"
)

// New returns the command "batch".
func New() *cobra.Command {
	cmd := cli.Noun("batch", "Make, submit, revoke and transfer a production lot",
		newNew(), newImport(), newCheck(), newSubmit(), newReceipt(), newRemove(), newRework(), newRevoke(),
		newTransfer(), newAccept(),
		newStation())
	cmd.Long = `A batch is one file with the certificates of a production lot. The line key signs it offline, and it
can be submitted at any later time. See docs/guides/factory/README.md.`
	return cmd
}

// withBatch opens and verifies a batch file, and keeps it open while use runs.
func withBatch(path string, use func(*batch.File) error) error {
	f, err := os.Open(path)
	if err != nil {
		return input.Usage(err)
	}
	defer f.Close()
	b, err := batch.Open(f)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return use(b)
}
