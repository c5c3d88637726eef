// Package batch holds the command "batch", which generates, submits, revokes and transfers production lots.
package batch

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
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

// A pinning holds the flag --digest.
type pinning struct{ digest string }

func (p *pinning) digestFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.digest, "digest", "",
		`refuse the batch file unless "quorate batch check" prints this SHA-256 digest for it`)
}

// withPinned is like withBatch, but refuses a file that does not have the digest.
func (p *pinning) withPinned(path string, use func(*batch.File) error) error {
	return withBatch(path, func(f *batch.File) error {
		if got := fmt.Sprintf("%x", f.Digest()); p.digest != "" && !strings.EqualFold(got, p.digest) {
			return reason.New(reason.BadBatchFile, "%s has changed: it now has %s of batch %s, and the digest %s; review it again", path, cli.Count(f.Len(), "certificate"), f.ID(), got)
		}
		return use(f)
	})
}

// introduce says what the open file has, if the command is going to ask about it.
func introduce(cmd *cobra.Command, f *batch.File) {
	if cli.WillAsk(cmd) {
		cli.PrintLine(cmd.ErrOrStderr(), "batch %s  %s", f.ID(), cli.Count(f.Len(), "certificate"))
	}
}
