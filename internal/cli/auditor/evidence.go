package auditor

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/govern"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

func newEvidence() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "evidence",
		Short: "Contradicting signatures of members: bring them, list them, look",
		Long: `Two statements by one key of a member that no honest member makes both of are evidence that proves itself,
whoever brings it: two block headers for one height and view, two cosigned checkpoints that no one log has,
two votes in one place. On the log it is a finding, and a proposal to suspend the member, on which the others
vote. docs/guides/member/governance.md says what can be proved and what a suspension does.`,
		Example: "  quorate evidence list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newEvidenceSubmit(), newEvidenceList(), newEvidenceShow())
	return cmd
}

func newEvidenceSubmit() *cobra.Command {
	var r cli.Remote
	cmd := &cobra.Command{
		Use:   "submit --node URL --policy FILE FILE",
		Short: "Have evidence recorded; no key is needed",
		Long: `Check a file of evidence, give it to a node, and prove the finding that it becomes. Anybody may: the node's
own member signs the transaction. A node reports the evidence in its own directory by itself; what another has
kept may be brought to any. What is known already is refused, and the earlier finding named, proved.`,
		Example: "  quorate evidence submit --node http://127.0.0.1:8440 --policy q/policy q/nodes/ca-a/evidence/two-headers-4-2f0c9d1e77aa3b04",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			data, err := input.ReadSmall(a[0], ledger.MaxContradiction)
			if err != nil {
				return err
			}
			f, err := c.Accuse(cmd.Context(), data)
			if code, _ := reason.CodeOf(err); code == reason.EvidenceKnown && f != nil {
				_ = cli.Refused(cmd, code)
				showFinding(cmd.OutOrStdout(), f)
				return cli.Exit(cli.ExitNo)
			}
			if err != nil {
				return err
			}
			showFinding(cmd.OutOrStdout(), f)
			return nil
		},
	}
	r.Flags(cmd)
	return cmd
}

func newEvidenceList() *cobra.Command {
	var r cli.Remote
	var asJSON bool
	cmd := &cobra.Command{
		Use:     "list --node URL --policy FILE [--json]",
		Short:   "List the findings on the log",
		Long:    "List the findings on the log, in order of their leaves, each proved as by evidence show. That there is no other is told by a node.",
		Example: "  quorate evidence list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			found, err := c.Findings(cmd.Context())
			if err != nil {
				return err
			}
			for _, f := range found {
				x := f.Event.Finding
				if asJSON {
					err = cli.PrintJSON(cmd.OutOrStdout(), findingLine{f.Leaf, x.Member, x.Kind, f.Fact.String(), x.Time, x.Suspends})
				} else {
					_, err = fmt.Fprintf(cmd.OutOrStdout(), "leaf %-8d %s  %s: %v%s\n", f.Leaf, x.Time.Format(time.RFC3339), f.Member, &f.Fact, proposes(x.Suspends))
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
	r.Flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print them as JSON")
	return cmd
}

// findingLine is a finding in the list.
type findingLine struct {
	Leaf     uint64    `json:"leaf"`
	Member   uint64    `json:"member"`
	Kind     string    `json:"kind"`
	What     string    `json:"what"`
	Time     time.Time `json:"time"`
	Suspends bool      `json:"suspends"`
}

func proposes(yes bool) string {
	if yes {
		return "; the leaf proposes to suspend it"
	}
	return ""
}

func newEvidenceShow() *cobra.Command {
	var r cli.Remote
	var asJSON bool
	var evidence, receipt string
	cmd := &cobra.Command{
		Use:   "show --node URL --policy FILE [--evidence FILE] [--receipt FILE] [--json] LEAF",
		Short: "Show a finding, with proof",
		Long: `Show a finding. Its receipt proves that the quorum recorded it; its evidence is checked here once more, by the
keys that the member set gives or gave the member. --evidence and --receipt write both to files: they prove
themselves to anybody.`,
		Example: "  quorate evidence show --node http://127.0.0.1:8440 --policy q/policy --evidence two-headers.cbor 14",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			leaf, err := govern.ProposalLeaf(a[0])
			if err != nil {
				return err
			}
			c, err := r.Client()
			if err != nil {
				return err
			}
			f, err := c.Finding(cmd.Context(), leaf)
			if err != nil {
				return err
			}
			for path, data := range map[string][]byte{evidence: f.Event.Finding.Evidence, receipt: f.Receipt} {
				if path == "" {
					continue
				}
				if err := input.WriteNamed(path, data); err != nil {
					return err
				}
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), f)
			}
			showFinding(cmd.OutOrStdout(), f)
			return nil
		},
	}
	r.Flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print it as JSON, proofs included")
	cmd.Flags().StringVar(&evidence, "evidence", "", "file to write the evidence to")
	cmd.Flags().StringVar(&receipt, "receipt", "", "file to write the receipt of the finding to (C2SP tlog-proof)")
	return cmd
}

func showFinding(w io.Writer, f *client.Finding) {
	x := f.Event.Finding
	fmt.Fprintf(w, "finding   leaf %d, %s: %s, member %d\n", f.Leaf, x.Time.Format(time.RFC3339), f.Member, f.Fact.Member)
	fmt.Fprintf(w, "evidence  %s: %v; both signed by key %x\n", x.Kind, &f.Fact, f.Fact.Key)
	if x.Suspends {
		fmt.Fprintf(w, "proposal  leaf %d proposes to suspend it: quorate gov show %d\n", f.Leaf, f.Leaf)
	}
}
