package audit

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
)

func newEvidence() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "evidence --node URL --policy FILE [--json] FILE",
		Short: "Verify evidence that a member signed conflicting statements",
		Long: `Verify an evidence file, and name the member that signed both of its statements. The statements are two
block headers for the same height and view, two inconsistent checkpoints, or two votes in the same round. A node stores
such files as evidence/two-* in its data directory.

The command exits with 1 if the file proves nothing. To vote the member out, see docs/guides/member/governance.md.`,
		Example: "  quorate audit evidence --node http://127.0.0.1:8440 --policy q/policy two-headers-4-2f0c9d1e",
		Args:    cobra.ExactArgs(1),
	}
	return cli.Query(cmd, new(cli.Remote), checkEvidence, printEvidence)
}

// checkedEvidence is the fact that an evidence file proves.
type checkedEvidence struct {
	Member      string `json:"member"`
	Number      uint64 `json:"number"`
	Kind        string `json:"kind"`
	Description string `json:"description"`
	Key         string `json:"key"` // id of the key that signed both statements
}

func checkEvidence(cmd *cobra.Command, c *client.Client, args []string) (*checkedEvidence, error) {
	data, err := input.ReadSmall(args[0], ledger.MaxContradiction)
	if err != nil {
		return nil, err
	}
	fact, member, err := c.CheckEvidence(cmd.Context(), data)
	if err != nil {
		return nil, err
	}
	return &checkedEvidence{Member: member, Number: fact.Member, Kind: fact.Kind.String(),
		Description: fact.String(), Key: fmt.Sprintf("%x", fact.Key)}, nil
}

func printEvidence(w io.Writer, e *checkedEvidence) error {
	fmt.Fprintf(w, "member    %s, number %d\n", e.Member, e.Number)
	_, err := fmt.Fprintf(w, "evidence  %s: %s; both signed by key %s\n", e.Kind, e.Description, e.Key)
	return err
}
