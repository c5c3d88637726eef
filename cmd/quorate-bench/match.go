package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	//lint:ignore SA1019 The format uses RFC 9497, which has no post-quantum suite.
	"github.com/cloudflare/circl/oprf"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/operator/matching"
)

// matchBench measures checks of op-one against the blocklist of op-two. Its perTurn counts requests of batch numbers.
type matchBench struct {
	serviceBench
	numbers, batch int
	next           atomic.Int64 // counts the numbers that were checked
}

func newBenchMatch() *cobra.Command {
	b := &matchBench{}
	b.members, b.concurrency = 1, 2*runtime.NumCPU()
	cmd := b.command(b.onConsortium(b.run), &cobra.Command{
		Use:   "match [--numbers 1000000] [--json]",
		Short: "Numbers checked per second against another operator's blocklist, beside the bare OPRF",
		Long: `Run two operators' services, each in a process of its own. Fill the blocklist of one, and have the
other check numbers against it. In turns, measure the bare OPRF library, which blinds, evaluates and finalises as
many numbers in one process. Each rate is the median of its turns. A million numbers take a few minutes to set up on
two cores.`,
		Example: "  quorate-bench match\n  quorate-bench match --numbers 10000 --turns 1 --json",
	})
	cmd.count(&b.numbers, "numbers", 1_000_000, 1, 10_000_000, "numbers on the blocklist")
	cmd.count(&b.batch, "batch", match.MaxQueries, 1, match.MaxQueries, "numbers in each request")
	cmd.count(&b.perTurn, "requests", 24, 1, 100_000, "requests in each turn")
	cmd.count(&b.turns, "turns", 5, 1, 20, "turns of each measurement")
	return cmd.Command
}

// matchFigures is what "quorate-bench match --json" prints. Memory figures are 0 where the system has no /proc.
type matchFigures struct {
	Cores            int       `json:"cores"`
	Numbers          int       `json:"numbers"` // on the blocklist
	Batch            int       `json:"batch"`
	ImportSeconds    float64   `json:"import_seconds"`
	BuildSeconds     float64   `json:"build_seconds"` // of the tag list
	PerSecond        float64   `json:"per_second"`    // numbers checked
	BarePerSecond    float64   `json:"bare_per_second"`
	Ratio            float64   `json:"ratio"` // the median of Ratios
	Ratios           []float64 `json:"ratios"`
	OwnerPeakMiB     float64   `json:"owner_peak_mib"` // including the import and the build
	RequesterPeakMiB float64   `json:"requester_peak_mib"`
}

func (r *matchFigures) table(w table) {
	w.row("cores, numbers on the list, batch", "%d, %d, %d", r.Cores, r.Numbers, r.Batch)
	w.row("importing the list, building its tags", "%.1f s, %.1f s", r.ImportSeconds, r.BuildSeconds)
	w.row("numbers checked", "%.0f/s", r.PerSecond)
	w.row("bare OPRF", "%.0f/s", r.BarePerSecond)
	w.row("ratio", "%.2f (turns %.2f)", r.Ratio, r.Ratios)
	w.row("peak memory of the list's owner", "%.0f MiB", r.OwnerPeakMiB)
	w.row("peak memory of the requesting operator", "%.0f MiB", r.RequesterPeakMiB)
}

func (b *matchBench) run() (_ figures, err error) {
	services, err := b.startServices(2)
	if err != nil {
		return nil, fmt.Errorf("starting the services: %w", err)
	}
	defer services[0].stop()
	defer services[1].stop()
	requester, err1 := admin.Open(services[0].adminFile)
	owner, err2 := admin.Open(services[1].adminFile)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	r := &matchFigures{Cores: runtime.NumCPU(), Numbers: b.numbers, Batch: b.batch}
	if err := b.prepare(requester, owner, r); err != nil {
		return nil, err
	}
	if err := b.compare(requester, r); err != nil {
		return nil, err
	}
	r.RequesterPeakMiB, r.OwnerPeakMiB = services[0].peakMiB(), services[1].peakMiB()
	return r, nil
}

// prepare puts the even ones among the first 2 * b.numbers phone numbers on the owner's blocklist, and has both join.
func (b *matchBench) prepare(requester, owner *admin.Client, r *matchFigures) error {
	b.logf("importing %s", cli.Count(b.numbers, "number"))
	begin := time.Now()
	for first := 0; first < b.numbers; first += match.MaxChanges {
		var change matching.Change
		for i := first; i < min(first+match.MaxChanges, b.numbers); i++ {
			change.Entries = append(change.Entries, match.Block{
				Phone:   phoneNumber(2 * i),
				Reason:  "fraud",
				Expires: begin.AddDate(0, 0, 1),
			})
		}
		if _, err := matching.Call[matching.Changed](b.ctx, owner, "add", change); err != nil {
			return err
		}
	}
	r.ImportSeconds = time.Since(begin).Seconds()

	b.logf("building the tag list")
	begin = time.Now()
	status, err := matching.Build(b.ctx, owner, "join")
	if err != nil {
		return err
	}
	if r.BuildSeconds = time.Since(begin).Seconds(); status.Entries != int64(b.numbers) {
		return fmt.Errorf("the tag list has %d entries, not %d", status.Entries, b.numbers)
	}
	if _, err := matching.Call[match.Quota](b.ctx, owner, "quota", match.Quota{Elements: 1 << 40}); err != nil {
		return err
	}
	_, err = matching.Build(b.ctx, requester, "join")
	return err
}

// compare measures the services and the bare library in turns, after one request of each client that is not counted.
func (b *matchBench) compare(requester *admin.Client, r *matchFigures) error {
	key, err := oprf.GenerateKey(oprf.SuiteRistretto255, rand.Reader)
	if err != nil {
		return err
	}
	workloads := []workload{
		{name: "check", request: func(ctx context.Context, _ int) error { return b.check(ctx, requester) }},
		{name: "bare OPRF", request: func(context.Context, int) error { return b.bare(key) }}}
	var rates [2][]float64
	for _, w := range workloads {
		if err := b.issue(w, b.concurrency); err != nil {
			return err
		}
	}
	for turn := range b.turns {
		for i, w := range workloads {
			begin := time.Now()
			if err := b.issue(w, b.perTurn); err != nil {
				return err
			}
			rates[i] = append(rates[i], float64(b.perTurn*b.batch)/time.Since(begin).Seconds())
			b.logf("turn %d: %s: %.0f/s", turn+1, w.name, rates[i][turn])
		}
		r.Ratios = append(r.Ratios, rates[0][turn]/rates[1][turn])
	}
	r.PerSecond, r.BarePerSecond, r.Ratio = median(rates[0]), median(rates[1]), median(slices.Clone(r.Ratios))
	return nil
}

// nextBatch returns the indexes of the next numbers to check. They are spread over the list, and every other one is on
// it.
func (b *matchBench) nextBatch() []int {
	const stride = 7919 // a prime
	indexes := make([]int, b.batch)
	for i := range indexes {
		indexes[i] = int(b.next.Add(1) * stride % int64(2*b.numbers))
	}
	return indexes
}

// check sends one batch through both services, and fails unless every result is right.
func (b *matchBench) check(ctx context.Context, requester *admin.Client) error {
	indexes := b.nextBatch()
	var request match.Request
	for _, i := range indexes {
		request.Queries = append(request.Queries, match.Query{Phone: phoneNumber(i)})
	}
	report, err := matching.Call[match.Report](ctx, requester, "check", request)
	if err != nil {
		return err
	}
	if len(report.Failures) > 0 || len(report.Results) != len(indexes) {
		return fmt.Errorf("got %d results and the failures %v", len(report.Results), report.Failures)
	}
	for n, result := range report.Results {
		if blocked := indexes[n]%2 == 0; blocked != (len(result.Warnings) == 1) {
			return fmt.Errorf("%s has the warnings %v", result.Phone, result.Warnings)
		}
	}
	return nil
}

// bare runs the three steps of the OPRF for one batch, without encoding, network, quota or lookup.
func (b *matchBench) bare(key *oprf.PrivateKey) error {
	var inputs [][]byte
	for _, i := range b.nextBatch() {
		inputs = append(inputs, []byte(phoneNumber(i)))
	}
	client := oprf.NewClient(oprf.SuiteRistretto255)
	secrets, request, err := client.Blind(inputs)
	if err != nil {
		return err
	}
	evaluation, err := oprf.NewServer(oprf.SuiteRistretto255, key).Evaluate(request)
	if err == nil {
		_, err = client.Finalize(secrets, evaluation)
	}
	return err
}
