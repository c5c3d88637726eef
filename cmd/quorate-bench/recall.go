package main

import (
	"fmt"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

func newBenchRecall() *cobra.Command {
	b := &recallBench{}
	cmd := b.command(b.run, &cobra.Command{
		Use:   "recall [--devices 100000] [--members 4] [--json]",
		Short: "Speed of recalling a lot, against that of submitting it",
		Long: `Submit two batches to a consortium on this machine. Recall the first by its serials, and the second as a
whole. Each recall ends when every node has shown each device as stopped. The target is at least the rate of
"quorate batch submit" for the same batch.`,
		Example: "  quorate-bench recall\n  quorate-bench recall --devices 10000 --json",
	})
	cmd.count(&b.count, "devices", 100_000, 1, 1_000_000, "devices in each batch")
	cmd.members(&b.members)
	return cmd.Command
}

// recallFigures is what "recall --json" prints.
type recallFigures struct {
	Devices int `json:"devices"`
	Members int `json:"members"`
	Cores   int `json:"cores"`

	BySerials recallRates `json:"by_serials"`
	Whole     recallRates `json:"whole"`
}

// recallRates describes the recall of one batch.
type recallRates struct {
	SubmitPerSecond float64 `json:"submit_per_second"`
	RecallPerSecond float64 `json:"recall_per_second"`
	Ratio           float64 `json:"ratio"`
	PeakMiB         float64 `json:"peak_mib"`
}

func (r *recallFigures) table(w table) {
	w.row("devices, members, cores", "%d, %d, %d", r.Devices, r.Members, r.Cores)
	r.BySerials.rows(w, "batch revoke --range")
	r.Whole.rows(w, "batch revoke, the whole batch")
}

func (r recallRates) rows(w table, name string) {
	w.row(name, "%.0f/s, at most %.0f MiB", r.RecallPerSecond, r.PeakMiB)
	w.row("batch submit", "%.0f/s", r.SubmitPerSecond)
	w.row("ratio", "%.2f", r.Ratio)
}

// recallBench is one run of "recall".
type recallBench struct {
	bench
	count int
}

func (b *recallBench) run() (_ figures, err error) {
	r := &recallFigures{Devices: b.count, Members: b.members, Cores: runtime.NumCPU()}
	if err := b.establish(); err != nil {
		return nil, err
	}
	r.BySerials, err = b.recall("first", 1, fmt.Sprintf("--range=ACME-B%08d..%d", 1, b.count))
	if err != nil {
		return nil, err
	}
	r.Whole, err = b.recall("second", b.count+1)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// recall generates a batch from the number first on, submits it, and recalls it with further flags.
func (b *recallBench) recall(name string, first int, flags ...string) (recallRates, error) {
	if _, err := newBatch(&b.bench, name, first, b.count); err != nil {
		return recallRates{}, err
	}
	submitted, err := submitBatch(&b.bench, name, b.urls()...)
	if err != nil {
		return recallRates{}, err
	}
	args := []string{
		"batch", "revoke", "--node", strings.Join(b.urls(), ","),
		"--policy", b.path("consortium", bootstrap.PolicyName),
		"--signer", b.path("consortium", "orgs", "acme-cells", "admin-1.key"),
		"--signer", b.path("consortium", "orgs", "acme-cells", "admin-2.key"),
		"--report", b.path(name + "-recall.csv"), b.path(name + ".batch"),
	}
	recalled, err := b.step(append(args, flags...)...)
	if err != nil {
		return recallRates{}, err
	}
	return recallRates{
		SubmitPerSecond: float64(b.count) / submitted.Seconds,
		RecallPerSecond: float64(b.count) / recalled.Seconds,
		Ratio:           submitted.Seconds / recalled.Seconds,
		PeakMiB:         recalled.MiB,
	}, nil
}
