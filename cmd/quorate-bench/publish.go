package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/verify"
)

const (
	benchCertificates = 24_000 // per turn with P-256; enough to make ramp-up and ramp-down negligible
	benchInFlight     = 4      // concurrent transactions
)

// publishBench is one run of "quorate-bench publish".
type publishBench struct {
	bench
	turns, samples int
	profileFile    string
}

func (b *publishBench) run() (_ figures, err error) {
	r := &publishFigures{Algorithm: b.kind.String(), Members: b.members, Cores: runtime.NumCPU(), Preloaded: b.preload}
	if err := b.throughput(r); err != nil {
		return nil, fmt.Errorf("measuring throughput: %w", err)
	}
	r.ResidentMiB = residentMiB()
	if err := b.latency(r); err != nil {
		return nil, fmt.Errorf("measuring latency: %w", err)
	}
	if err := b.postQuantum(r); err != nil {
		return nil, fmt.Errorf("measuring post-quantum receipts: %w", err)
	}
	return r, nil
}

// throughput runs a warm-up turn and then the measured turns. It takes the CPU profile in an extra turn, because
// profiling costs time.
func (b *publishBench) throughput(r *publishFigures) error {
	if _, err := b.turn(nil); err != nil {
		return err
	}
	var rates, limits []float64
	for i := range b.turns {
		t, err := b.turn(nil)
		if err != nil {
			return err
		}
		rates, limits, r.Ratios = append(rates, t.rate), append(limits, t.limit), append(r.Ratios, t.rate/t.limit)
		if t.share > 0 {
			r.ProcessorRatios = append(r.ProcessorRatios, t.share)
			r.ProcessorRatio = median(slices.Clone(r.ProcessorRatios))
		}
		b.logf("turn %d of %d: %.0f certificates/s, limit %.0f, ratio %.2f, CPU ratio %.2f",
			i+1, b.turns, t.rate, t.limit, t.rate/t.limit, t.share)
	}
	r.PublishedPerSecond, r.LimitPerSecond, r.Ratio = median(rates), median(limits), median(slices.Clone(r.Ratios))
	var raw bytes.Buffer
	_, err := b.turn(&raw)
	if err == nil {
		r.Stages, err = stagesOf(raw.Bytes())
	}
	if err == nil && b.profileFile != "" {
		err = os.WriteFile(b.profileFile, raw.Bytes(), 0o600)
	}
	return err
}

// turn is the result of one throughput turn.
type turn struct {
	rate, limit float64 // certificates per second
	share       float64 // share of CPU time needed for parsing and verification; 0 if unknown
}

// turn runs one turn. It measures the limit before and after a load of transactions. If profile is not nil, it writes
// the load's CPU profile there.
func (b *publishBench) turn(profile io.Writer) (t turn, err error) {
	ders, loads, err := b.publications(benchCertificates / int(b.kind.Algorithm().Cost))
	if err != nil {
		return t, err
	}
	runtime.GC() // Collect the garbage from preparing the turn.
	before, verifying, err := verifiedPerSecond(ders)
	if err != nil {
		return t, err
	}
	if profile != nil {
		if err := pprof.StartCPUProfile(profile); err != nil {
			return t, err
		}
	}
	begin := processorTime()
	took, err := b.load(loads)
	pprof.StopCPUProfile()
	if err != nil {
		return t, err
	}
	worked := processorTime() - begin
	after, again, err := verifiedPerSecond(ders)
	if worked > 0 {
		// Use the lower value, because members may still be working while the limit is measured.
		t.share = float64(b.members*len(ders)) * min(verifying, again).Seconds() / worked.Seconds()
	}
	t.rate, t.limit = float64(len(ders))/took.Seconds(), (before+after)/2/float64(b.members)
	return t, err
}

// load submits transactions concurrently, round-robin over the members. It returns the time until they are final on all
// members.
func (b *bench) load(loads [][]byte) (time.Duration, error) {
	begin, heights := time.Now(), make([]uint64, len(loads))
	err := inParallel(benchInFlight, len(loads), func(i int) error {
		res, err := b.submit(i, loads[i])
		heights[i] = res.Height
		return err
	})
	if err == nil {
		err = b.awaitHeight(slices.Max(heights))
	}
	return time.Since(begin), err
}

// rate submits transactions that have n operations in all, and returns the operations per second.
func (b *bench) rate(what string, n int, txs [][]byte) (float64, error) {
	runtime.GC() // Collect the garbage from preparing them.
	took, err := b.load(txs)
	b.logf("%.0f %s/s", float64(n)/took.Seconds(), what)
	return float64(n) / took.Seconds(), err
}

// publishRate publishes n new certificates, and returns their number per second.
func (b *bench) publishRate(n int) (float64, error) {
	_, txs, err := b.publications(n)
	if err != nil {
		return 0, err
	}
	return b.rate("certificates", n, txs)
}

// verifiedPerSecond returns how many certificates all cores parse and verify per second, and the CPU time for one. It
// uses all certificates of a turn, because a CPU can be faster in a short burst than under sustained load.
func verifiedPerSecond(ders [][]byte) (float64, time.Duration, error) {
	done, err := onAllCores(len(ders), func(i int) error {
		cert, err := profile.Parse(ders[i])
		if err != nil {
			return err
		}
		return cert.CheckSelfSignature()
	})
	return done.perSecond(), done.cpu / time.Duration(len(ders)), err
}

// postQuantum measures the longest time from a certificate's finality to its verified post-quantum receipt.
func (b *publishBench) postQuantum(r *publishFigures) error {
	c, err := client.New(client.Config{
		Nodes:  []string{b.running[0].URL},
		Policy: b.consortium.Set.PolicyOfKind(true, 0, 0),
	})
	if err != nil {
		return err
	}
	ders, err := b.devices(5)
	if err != nil {
		return err
	}
	for _, der := range ders {
		raw, err := b.transaction([][]byte{der})
		if err != nil {
			return err
		}
		res, err := b.submit(0, raw)
		if err != nil {
			return err
		}
		begin := time.Now()
		found, err := c.Receipts(b.ctx, []uint64{res.Verdicts[0].LogIndex}, [][]byte{der})
		if err != nil {
			return err
		}
		r.PostQuantumMS, r.PostQuantumBytes = max(r.PostQuantumMS, 1000*time.Since(begin).Seconds()),
			len(found[0].Receipt)
	}
	return nil
}

// latency alternates between one bare Raft commit and one publication on the idle consortium. It also times the
// verification of each receipt.
func (b *publishBench) latency(r *publishFigures) error {
	bare, err := newRaftBaseline(b.path("raft"), b.members, nil)
	if err != nil {
		return err
	}
	defer bare.Close()
	ders, err := b.devices(b.samples + 1)
	if err != nil {
		return err
	}
	policy := b.consortium.Set.Policy(0)
	var commits, receipts, checks []time.Duration
	for i, der := range ders {
		raw, err := b.transaction([][]byte{der})
		if err != nil {
			return err
		}
		begin := time.Now()
		if err := bare.Commit(raw); err != nil {
			return err
		}
		commit := time.Since(begin)
		begin = time.Now()
		res, receipt, err := submitForReceipt(&b.bench, b.clients[i%len(b.clients)], raw)
		if err != nil {
			return err
		}
		whole := time.Since(begin)
		begin = time.Now()
		if _, err := verify.Receipt(policy, receipt, der); err != nil {
			return err
		}
		check := time.Since(begin)
		if err := b.awaitHeight(res.Height); err != nil {
			return err
		}
		if i > 0 {
			commits, receipts, checks = append(commits, commit), append(receipts, whole), append(checks, check)
			r.ReceiptBytes = len(receipt)
		}
	}
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	r.ReceiptLatencyMS, r.RaftCommitMS, r.ReceiptVerifyUS = ms(median(receipts)), ms(median(commits)),
		ms(median(checks))*1000
	r.ReceiptLatencyP90MS = ms(receipts[len(receipts)*9/10])
	r.ReceiptLatencyRatio = r.ReceiptLatencyMS / r.RaftCommitMS
	return nil
}
