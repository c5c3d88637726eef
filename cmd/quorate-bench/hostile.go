package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
)

func newBenchHostile() *cobra.Command {
	b := &hostileBench{}
	cmd := b.command(b.onConsortium(b.run), &cobra.Command{
		Use:   "hostile [--members 4] [--samples 100] [--json]",
		Short: "Latency of an honest publication and revocation during each kind of attack",
		Long: `Run a temporary consortium on this machine. One vendor publishes single certificates and revokes them,
each over a new connection, while another party loads every member:

  honest load        another vendor publishes full batches as fast as the ledger takes them
  anonymous flood    60 requests at a time, with large operations and a key that nobody knows
  dry runs           a registered vendor tries P-521 certificates with wrong signatures
  costly signatures  that vendor submits them
  contract calls     an operator fills the blocks with calls that use their whole work limit
  idle connections   4,096 silent connections from 64 addresses to the first member, which gets all honest requests

A latency is the time until the member answers that the transaction is final. A ratio compares an attack's p99 with that
of the honest load. The attackers share this machine's CPUs with the members, and need Linux's loopback addresses.`,
		Example: "  quorate-bench hostile\n  quorate-bench hostile --members 1 --samples 20 --json",
	})
	cmd.members(&b.members)
	cmd.count(&b.samples, "samples", 100, 1, 10_000, "publications and revocations during each load")
	return cmd.Command
}

// hostileFigures is the output of "quorate-bench hostile --json".
type hostileFigures struct {
	Members int `json:"members"`
	Cores   int `json:"cores"`
	Samples int `json:"samples"`

	Loads []loadFigures `json:"loads"` // The first is the honest load.
}

// loadFigures describes the honest vendor's latencies during one load.
type loadFigures struct {
	Name        string       `json:"name"`
	Requests    int64        `json:"requests"` // or connections, of the load
	Publication distribution `json:"publication"`
	Revocation  distribution `json:"revocation"`

	PublicationRatio float64 `json:"publication_ratio"` // p99 / p99 during the honest load
	RevocationRatio  float64 `json:"revocation_ratio"`
}

func (r *hostileFigures) table(w table) {
	fmt.Fprintf(w, "%d members, %d cores, %d samples: ms\t", r.Members, r.Cores, r.Samples)
	fmt.Fprintln(w, "PUBLISH\tP99\tRATIO\tREVOKE\tP99\tRATIO\tREQUESTS")
	for _, l := range r.Loads {
		w.row(l.Name, "%.0f\t%.0f\t%.2f\t%.0f\t%.0f\t%.2f\t%d", l.Publication.Median, l.Publication.P99,
			l.PublicationRatio, l.Revocation.Median, l.Revocation.P99, l.RevocationRatio, l.Requests)
	}
}

// hostileBench is one run of "quorate-bench hostile".
type hostileBench struct {
	contractBench
	rival rival
}

// A background is a load that runs while the honest vendor is measured.
type background struct {
	name    string
	workers int
	// work runs until ctx ends, and counts its requests. The load is at full strength after one for each worker.
	work        func(ctx context.Context, worker int, requests *atomic.Int64) error
	firstMember bool // Only the first member is loaded.
}

func (b *hostileBench) run() (figures, error) {
	if err := errors.Join(b.readKeys(), b.deploy(), b.prepareRival()); err != nil {
		return nil, err
	}
	for i, m := range b.running { // A new connection for each request has to get past the idle ones.
		var err error
		web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		b.clients[i], err = client.New(client.Config{Nodes: []string{m.URL}, HTTP: web})
		if err != nil {
			return nil, err
		}
	}
	r := &hostileFigures{Members: b.members, Cores: runtime.NumCPU(), Samples: b.samples}
	for _, load := range []background{
		{name: "honest load", workers: benchInFlight, work: b.publishBatches},
		{name: "anonymous flood", workers: 60, work: b.floodAnonymously},
		{name: "dry runs", workers: 4 * b.members, work: b.tryCostly},
		{name: "costly signatures", workers: benchInFlight, work: b.submitCostly},
		{name: "contract calls", workers: benchInFlight, work: b.flood},
		{name: "idle connections", workers: 4096, work: b.holdConnection, firstMember: true},
	} {
		b.logf("measuring during the %s", load.name)
		l, err := b.during(load)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", load.name, err)
		}
		r.Loads = append(r.Loads, l)
	}
	for i := range r.Loads {
		l, honest := &r.Loads[i], r.Loads[0]
		l.PublicationRatio = l.Publication.P99 / honest.Publication.P99
		l.RevocationRatio = l.Revocation.P99 / honest.Revocation.P99
	}
	return r, nil
}

// during measures the honest vendor while a load runs.
func (b *hostileBench) during(load background) (l loadFigures, err error) {
	var requests atomic.Int64
	var workers sync.WaitGroup
	ctx, stop := context.WithCancelCause(b.ctx)
	defer workers.Wait()
	defer stop(nil)
	for i := range load.workers {
		workers.Go(func() { stop(load.work(ctx, i, &requests)) })
	}
	_ = poll(ctx, 10*time.Millisecond, func() (bool, error) { // The loop below notices that ctx has ended.
		return requests.Load() >= int64(load.workers), nil
	})
	var publications, revocations []time.Duration
	for i := 0; i < b.samples && ctx.Err() == nil; i++ {
		at := i
		if load.firstMember {
			at = 0
		}
		publication, revocation, err := b.sample(at)
		if err != nil {
			return l, err
		}
		publications, revocations = append(publications, publication), append(revocations, revocation)
	}
	if ctx.Err() != nil {
		return l, context.Cause(ctx)
	}
	return loadFigures{Name: load.name, Requests: requests.Load(),
		Publication: distribute(publications), Revocation: distribute(revocations)}, nil
}

// sample publishes a certificate at a member and revokes it there, and returns the time of each.
func (b *hostileBench) sample(at int) (publication, revocation time.Duration, _ error) {
	ders, txs, err := b.publications(1)
	if err != nil {
		return 0, 0, err
	}
	begin := time.Now()
	res, err := b.submit(at, txs[0])
	if err != nil {
		return 0, 0, fmt.Errorf("the honest publication: %w", err)
	}
	publication = time.Since(begin)
	raw, err := b.revocation(ders[0], res.Verdicts[0].LogIndex)
	if err != nil {
		return 0, 0, err
	}
	begin = time.Now()
	if _, err := b.submit(at, raw); err != nil {
		return 0, 0, fmt.Errorf("the honest revocation: %w", err)
	}
	return publication, time.Since(begin), nil
}
