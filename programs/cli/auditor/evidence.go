package auditor

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

func newEvidence() *cobra.Command {
	cmd := cli.Noun("evidence", "Report and inspect misbehaviour by members",
		newEvidenceSubmit(), newEvidenceList(), newEvidenceShow())
	cmd.Long = `Evidence of misbehaviour is a pair of conflicting statements that one member signed: two block headers for the same height
and view, two inconsistent checkpoints, or two votes in the same round. Anyone can verify and submit it. The log records
it as a misbehaviour report, with a proposal to suspend the member. See docs/guides/member/governance.md.`
	return cmd
}

func newEvidenceSubmit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "submit --node URL --policy FILE [--json] FILE",
		Short: "Submit evidence of misbehaviour",
		Long: `Check an evidence file, submit it, and verify the misbehaviour report that the log records. You need no key, because the
node's member signs the transaction. Each node submits the evidence in its own directory automatically.

If the evidence is already on the log, the command prints the earlier report and exits with 1.`,
		Example: "  quorate evidence submit --node http://127.0.0.1:8440 --policy q/policy q/nodes/ca-a/evidence/two-headers-4-2f0c9d1e77aa3b04",
		Args:    cobra.ExactArgs(1),
	}
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, a []string) (*client.Misbehaviour, error) {
		data, err := input.ReadSmall(a[0], ledger.MaxContradiction)
		if err != nil {
			return nil, err
		}
		f, err := c.Accuse(cmd.Context(), data)
		if code, _ := reason.CodeOf(err); code != reason.EvidenceKnown || f == nil {
			return f, err
		}
		if !cli.WantsJSON(cmd) {
			_ = cli.Refused(cmd, reason.EvidenceKnown) // The result is only the exit code.
		}
		return f, cli.NoIf(true)
	}, printReport)
}

func newEvidenceList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE [--json]",
		Short: "List the misbehaviour reports on the log",
		Long: `List the misbehaviour reports in log order. The command verifies each report as quorate evidence show does. It cannot
verify that the node's list is complete.`,
		Example: "  quorate evidence list --node http://127.0.0.1:8440 --policy q/policy",
	}
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]listedReport, error) {
		found, err := c.MisbehaviourReports(cmd.Context())
		rows := []listedReport{}
		for _, f := range found {
			x := f.Event.Misbehaviour
			rows = append(rows, listedReport{f.LogIndex, x.Member, x.Kind, f.Fact.String(), x.Time, x.Suspends, f.Member})
		}
		return rows, err
	}, cli.Rows([]string{"LOG INDEX", "TIME", "MEMBER", "PROPOSAL", "EVIDENCE"}, func(r listedReport) []any {
		return []any{r.LogIndex, r.Time.Format(time.RFC3339), r.name, map[bool]string{true: "suspend"}[r.Suspends], r.What}
	}))
}

// listedReport is the JSON form of a misbehaviour report in a list.
type listedReport struct {
	LogIndex uint64    `json:"log_index"`
	Member   uint64    `json:"member"`
	Kind     string    `json:"kind"`
	What     string    `json:"description"`
	Time     time.Time `json:"time"`
	Suspends bool      `json:"suspends"`
	name     string    // of the member
}

func newEvidenceShow() *cobra.Command {
	var evidence, receipt string
	cmd := &cobra.Command{
		Use:   "show --node URL --policy FILE [--out FILE] [--receipt FILE] [--json] INDEX",
		Short: "Show and verify a misbehaviour report",
		Long: `Show the misbehaviour report at a log index. The command verifies its receipt, and verifies the evidence again with the
member's keys. --out and --receipt save both to files that anyone can verify.`,
		Example: "  quorate evidence show --node http://127.0.0.1:8440 --policy q/policy --out two-headers.cbor 14",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&evidence, "out", "", "file to write the evidence to")
	cmd.Flags().StringVar(&receipt, "receipt", "", "file to write the report's receipt to (C2SP tlog-proof)")
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, a []string) (*client.Misbehaviour, error) {
		index, err := strconv.ParseUint(a[0], 10, 64)
		if err != nil {
			return nil, input.Usage(fmt.Errorf("%q is not a log index; see quorate evidence list", a[0]))
		}
		f, err := c.Misbehaviour(cmd.Context(), index)
		if err != nil {
			return nil, err
		}
		return f, input.WriteEach(map[string][]byte{evidence: f.Event.Misbehaviour.Evidence, receipt: f.Receipt})
	}, printReport)
}

func printReport(w io.Writer, f *client.Misbehaviour) error {
	x := f.Event.Misbehaviour
	fmt.Fprintf(w, "report    log index %d, %s: %s, member %d\n", f.LogIndex, x.Time.Format(time.RFC3339), f.Member, f.Fact.Member)
	fmt.Fprintf(w, "evidence  %s: %v; both signed by key %x\n", x.Kind, &f.Fact, f.Fact.Key)
	if x.Suspends {
		fmt.Fprintf(w, "proposal  %d proposes to suspend the member; see quorate gov show %d\n", f.LogIndex, f.LogIndex)
	}
	return nil
}
