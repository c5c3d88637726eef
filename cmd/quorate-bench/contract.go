package main

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

//go:embed contract.star
var benchContract []byte

func newBenchContract() *cobra.Command {
	b := &contractBench{}
	cmd := b.command(b.onConsortium(b.run), &cobra.Command{
		Use:   "contract [--members 4] [--json]",
		Short: "Contract calls and DID resolutions per second, and revocations under contract load",
		Long: `Runs a consortium on this machine, in a temporary directory, and measures three things:

  calls        calls with one read and one write that are final at all members, against published certificates
  resolutions  cached DID resolutions of random devices at one member, with proofs, against cached OCSP answers
  revocations  the time until every member reports a revocation as final, while all blocks are full of calls
               that use their whole work limit, alternately by computing and by writing

Rates and ratios are medians over turns, in each of which both sides are measured.`,
		Example: "  quorate-bench contract\n  quorate-bench contract --operations 24000 --samples 300 --json",
	})
	cmd.members(&b.members)
	cmd.count(&b.operations, "operations", 8000, 1, 1_000_000, "calls in each turn, and as many certificates")
	cmd.count(&b.turns, "turns", 3, 1, 1000, "turns of each rate")
	cmd.count(&b.samples, "samples", 100, 1, 10_000, "certificates that are revoked")
	return cmd.Command
}

// contractFigures is what "quorate-bench contract --json" prints.
type contractFigures struct {
	Members int `json:"members"`
	Cores   int `json:"cores"`

	CallsPerSecond     float64 `json:"calls_per_second"`
	PublishedPerSecond float64 `json:"published_per_second"`
	CallRatio          float64 `json:"call_ratio"`

	ResolutionsPerSecond float64 `json:"resolutions_per_second"`
	OCSPPerSecond        float64 `json:"ocsp_per_second"`
	ResolutionRatio      float64 `json:"resolution_ratio"`

	Revocation          distribution `json:"revocation"` // until it is final at every member
	FullBlocksPerSecond float64      `json:"full_blocks_per_second"`
}

func (r *contractFigures) table(w table) {
	w.row("members, cores", "%d, %d", r.Members, r.Cores)
	w.row("calls with one read and one write", "%.0f/s", r.CallsPerSecond)
	w.row("published certificates", "%.0f/s", r.PublishedPerSecond)
	w.row("ratio", "%.2f", r.CallRatio)
	w.row("cached DID resolutions", "%.0f/s", r.ResolutionsPerSecond)
	w.row("cached OCSP answers", "%.0f/s", r.OCSPPerSecond)
	w.row("ratio", "%.2f", r.ResolutionRatio)
	w.row("revocation final, with full blocks", "median %.0f ms, p99 %.0f ms", r.Revocation.Median, r.Revocation.P99)
	w.row("full blocks meanwhile", "%.1f/s", r.FullBlocksPerSecond)
}

// contractBench is one run of "quorate-bench contract".
type contractBench struct {
	revokeBench
	operations, turns int

	service ledger.Signer
}

func (b *contractBench) run() (_ figures, err error) {
	if err := b.deploy(); err != nil {
		return nil, fmt.Errorf("deploying the contract: %w", err)
	}
	r := &contractFigures{Members: b.members, Cores: runtime.NumCPU()}
	if err := b.calls(r); err != nil {
		return nil, fmt.Errorf("measuring calls: %w", err)
	}
	if err := b.resolutions(r); err != nil {
		return nil, fmt.Errorf("measuring DID resolution: %w", err)
	}
	if err := b.revocations(r); err != nil {
		return nil, fmt.Errorf("measuring revocations: %w", err)
	}
	return r, nil
}

func (b *contractBench) deploy() error {
	orgs := filepath.Join(b.consortium.Dir, "orgs")
	files := []string{filepath.Join(orgs, "op-one", "service.key")}
	for _, m := range b.running {
		files = append(files, filepath.Join(orgs, m.Name, bootstrap.MemberKeys[ledger.KeyGovernance]))
	}
	keys, err := input.ReadSigners(files)
	if err != nil {
		return err
	}
	b.service = keys[0]
	if _, err := b.clients[0].Contracts().Deploy(b.ctx, "bench", benchContract, nil, keys[1:]...); err != nil {
		return err
	}
	admins, err := b.adminKeys("op-one")
	if err != nil {
		return err
	}
	return b.clients[0].Contracts().AllowCalls(b.ctx, b.service.KeyID(), ledger.CallRight{Contract: "bench"}, admins...)
}

// callTransaction returns a transaction that calls a command once for each key. An empty key means no argument.
func (b *contractBench) callTransaction(command string, work uint64, keys []string) ([]byte, error) {
	var bodies [][]byte
	for _, key := range keys {
		arguments := map[string]any{}
		if key != "" {
			arguments["key"] = key
		}
		call, err := client.NewCall("bench", command, "", arguments)
		if err != nil {
			return nil, err
		}
		bodies = append(bodies, ledger.EncodeBody(ledger.OpCall, call))
	}
	return b.signedWork(work, bodies, b.service)
}

func randomKeys(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = rand.Text()
	}
	return keys
}

// countWork is the work limit of a call of count. It is about what client.Caller would choose.
const countWork = 2000

// calls measures calls and publications in turns. The first turn is not counted, and writes the values that later ones
// read.
func (b *contractBench) calls(r *contractFigures) error {
	keys := randomKeys(b.operations)
	turns, err := compare(b.turns, func(side int) (float64, error) {
		if side == 1 {
			return b.publishRate(b.operations)
		}
		var txs [][]byte
		for part := range slices.Chunk(keys, contract.MaxBlockWork/countWork) {
			raw, err := b.callTransaction("count", countWork, part)
			if err != nil {
				return 0, err
			}
			txs = append(txs, raw)
		}
		return b.rate("calls", b.operations, txs)
	})
	if err == nil {
		r.CallsPerSecond, r.PublishedPerSecond, r.CallRatio = turns.medians()
	}
	return err
}

// revocations revokes certificates one after the other, while other goroutines keep the blocks full.
func (b *contractBench) revocations(r *contractFigures) (err error) {
	if err := b.readKeys(); err != nil {
		return err
	}
	ders, indexes, err := b.publish(b.samples + 1)
	if err != nil {
		return err
	}
	var blocks atomic.Int64
	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(b.ctx)
	errs := make([]error, benchInFlight)
	for i := range errs {
		wg.Go(func() { errs[i] = b.flood(ctx, i, &blocks) })
	}
	defer func() {
		stop()
		wg.Wait()
		err = errors.Join(append(errs, err)...)
	}()
	var final []time.Duration
	begin := time.Now()
	for i, der := range ders {
		raw, err := b.revocation(der, indexes[i])
		if err != nil {
			return err
		}
		took, err := b.revoke(i, der, raw)
		if err != nil {
			return err
		}
		final = append(final, slices.Max(took))
	}
	// The first revocation may arrive before the calls.
	r.Revocation, r.FullBlocksPerSecond = distribute(final[1:]), float64(blocks.Load())/time.Since(begin).Seconds()
	return nil
}

// flood submits transactions that each use the work of a whole block, and counts them, until ctx ends.
func (b *contractBench) flood(ctx context.Context, at int, blocks *atomic.Int64) error {
	const calls = contract.MaxBlockWork / contract.MaxCallWork
	for i := at; ctx.Err() == nil; i++ {
		command, keys, want := "spin", make([]string, calls), reason.OutOfWork
		if i%2 == 1 {
			command, keys, want = "fill", randomKeys(calls), reason.Accepted
		}
		raw, err := b.callTransaction(command, contract.MaxCallWork, keys)
		if err != nil {
			return err
		}
		if _, err := b.submitExpecting(want, at, raw); err != nil {
			return fmt.Errorf("calling %s: %w", command, err)
		}
		blocks.Add(1)
	}
	return nil
}
