// Command quorate-bench measures Quorate on this machine. Each benchmark compares its result with a limit or a peer
// from the same run.
package main

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
)

func main() { os.Exit(cli.Main(newBench())) }

func newBench() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "quorate-bench",
		Short:   "Benchmark this build against the limits of this machine",
		Example: "  quorate-bench publish --preload 100000\n  quorate-bench revoke\n  quorate-bench ocsp --certs 1000",
		Args: func(cmd *cobra.Command, args []string) error {
			return input.Usage(errors.New("name a benchmark to run; see quorate-bench --help"))
		},
		RunE:         func(*cobra.Command, []string) error { return nil },
		SilenceUsage: true, SilenceErrors: true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error { return cli.Durations(cmd.Flags()) },
	}
	cmd.SetFlagErrorFunc(cli.FlagError)
	cmd.AddCommand(newBenchPublish(), newBenchBatch(), newBenchRecall(), newStep(), newBenchRevoke(), newBenchOCSP(),
		newBenchContract(), newBenchScenarios(),
		newBenchSlice(), newBenchEnroll(), newBenchGateway(), childCommand("serve", 1, serviceChild))
	cmd.AddCommand(newBenchLogin(), newBenchMatch(), newBenchConsole(), newBenchScale(),
		childCommand("serve-bare", 1, bareChild), childCommand("serve-members", 2, memberChild))
	cmd.AddCommand(newBenchHostile(), newBenchStart(), newBenchUnite(), newBenchDistance(), newBenchSingle())
	return cmd
}

func newBenchPublish() *cobra.Command {
	b := &publishBench{}
	var kind string
	cmd := b.command(b.onConsortium(b.run), &cobra.Command{
		Use:   "publish [--members 4] [--preload 1000000] [--key-type p256] [--json]",
		Short: "Publication throughput and latency",
		Long: `Run a temporary consortium on this machine, and compare it with limits that are measured in the same run:

  throughput  Certificates per second that become final on all members. The limit is
              cores / (members x time to parse and verify one certificate).
  latency     Time from submitting one certificate to an idle consortium until its receipt arrives. The limit is
              one bare Raft commit with the same storage.

Each measurement is repeated in several turns, and the median is reported.

The log is first preloaded with --preload certificates. A million takes about six minutes on two cores, and needs
3 GB of disk and 4 GB of memory.

All members share this machine's CPUs and disk. The result shows the cost of a certificate, not the capacity of a
consortium on separate machines.`,
		Example: "  quorate-bench publish\n  quorate-bench publish --preload 0 --key-type mldsa44 --json",
	})
	cmd.members(&b.members)
	cmd.count(&b.preload, "preload", 1_000_000, 0, 20_000_000, "certificates to load before measuring")
	cmd.Flags().StringVar(&kind, "key-type", "p256", input.KeyKindHelp())
	cmd.count(&b.turns, "turns", 5, 1, 1000, "repetitions of the throughput measurement")
	cmd.count(&b.samples, "samples", 200, 1, 100_000, "repetitions of the latency measurement")
	cmd.Flags().StringVar(&b.profileFile, "cpuprofile", "",
		"write the CPU profile of an extra throughput turn to this file")
	cmd.checks = append(cmd.checks, func() (err error) {
		b.kind, err = input.Named("kind of key", kind, input.KeyKinds())
		return err
	})
	return cmd.Command
}

// publishFigures is the output of "quorate-bench publish --json".
type publishFigures struct {
	Algorithm string `json:"algorithm"` // of the certificates
	Members   int    `json:"members"`
	Cores     int    `json:"cores"`
	Preloaded int    `json:"preloaded"`

	PublishedPerSecond float64   `json:"published_per_second"`
	LimitPerSecond     float64   `json:"limit_per_second"` // cores / (members x seconds to parse and verify one)
	Ratio              float64   `json:"ratio"`            // median over turns of published / limit
	Ratios             []float64 `json:"ratios"`

	// ProcessorRatio is the share of the CPU time that is needed to parse and verify each certificate once per member,
	// or 0 if the CPU time is not available. It ignores idle time, so compare it instead of Ratio on a busy machine.
	ProcessorRatio  float64   `json:"processor_ratio"`
	ProcessorRatios []float64 `json:"processor_ratios"`

	ReceiptLatencyMS    float64 `json:"receipt_latency_ms"`
	ReceiptLatencyP90MS float64 `json:"receipt_latency_p90_ms"`
	RaftCommitMS        float64 `json:"raft_commit_ms"`
	ReceiptLatencyRatio float64 `json:"receipt_latency_ratio"`

	ReceiptBytes    int     `json:"receipt_bytes"`
	ReceiptVerifyUS float64 `json:"receipt_verify_us"`
	ResidentMiB     float64 `json:"resident_mib"`

	PostQuantumBytes int     `json:"post_quantum_receipt_bytes"`
	PostQuantumMS    float64 `json:"post_quantum_delay_ms"` // the longest of five

	Stages []stage `json:"stages"` // from the CPU profile of an extra turn
}

// stage is a part of the work and its share of the CPU time.
type stage struct {
	Name  string  `json:"name"`
	Share float64 `json:"share"`
}

func (r *publishFigures) table(w table) {
	w.row("members, cores, preloaded", "%d, %d, %d", r.Members, r.Cores, r.Preloaded)
	w.row(r.Algorithm+" certificates final at all members", "%.0f/s", r.PublishedPerSecond)
	w.row("limit: cores / (members x parse and verify)", "%.0f/s", r.LimitPerSecond)
	w.row("ratio", "%.2f (turns %.2f)", r.Ratio, r.Ratios)
	w.row("share of CPU time needed to parse and verify", "%.2f (turns %.2f)", r.ProcessorRatio, r.ProcessorRatios)
	w.row("one certificate: submission to receipt", "%.1f ms (p90 %.1f)", r.ReceiptLatencyMS, r.ReceiptLatencyP90MS)
	w.row("one bare Raft commit", "%.1f ms", r.RaftCommitMS)
	w.row("ratio", "%.1f", r.ReceiptLatencyRatio)
	w.row("receipt", "%d bytes, verified in %.0f us", r.ReceiptBytes, r.ReceiptVerifyUS)
	w.row("post-quantum receipt", "%d bytes, at most %.0f ms after finality", r.PostQuantumBytes, r.PostQuantumMS)
	w.row("resident memory", "%.0f MiB", r.ResidentMiB)
	w.row("", "")
	w.row("WHERE THE TIME GOES", "SHARE")
	for _, s := range r.Stages {
		w.row(s.Name, "%.1f %%", 100*s.Share)
	}
}

// residentMiB returns the resident memory of this process, or 0 if the system has no /proc.
func residentMiB() float64 { return memoryMiB(os.Getpid(), "VmRSS") }
