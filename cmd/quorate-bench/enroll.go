package main

import (
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
)

func newBenchEnroll() *cobra.Command {
	b := &serviceBench{}
	cmd := b.command(b.onSeparateNodes(b.enrolments), &cobra.Command{
		Use:   "enroll [--members 4] [--clients 64] [--sync-delay 10ms] [--json]",
		Short: "ACME orders and CMP enrolments per second, beside step-ca",
		Long: `Run a consortium and an operator's service, each in a process of its own, and request certificates by
ACME and CMP. If step-ca is on the PATH, measure its ACME orders and its /1.0/sign in the same run, in turns. All
keys are P-256. Quorate's CPU time is that of the service and all members.

With --sync-delay, the members, the service and step-ca all get a slow disk, and the benchmark counts their syncs.
With --clients 1, it shows how long one client waits.

Quorate's ACME names are bound to a credential and need no challenge. step-ca validates one http-01 challenge for each
order, which this process answers on the loopback interface. Each CMP enrolment is the first one of a new device.
Each rate is the median of its turns. docs/reference/performance.md has the details.`,
		Example: "  quorate-bench enroll\n  quorate-bench enroll --members 1 --clients 1 --certs 20 --sync-delay 10ms",
	})
	cmd.members(&b.members)
	cmd.count(&b.concurrency, "clients", 64, 1, 1000, "clients that request certificates at the same time")
	cmd.count(&b.perTurn, "certs", 1024, 1, 20_000, "certificates for each protocol in each turn")
	cmd.count(&b.turns, "turns", 3, 1, 20, "turns of each protocol")
	return cmd.Command
}

// enrollFigures is what "quorate-bench enroll --json" prints. Memory and CPU times are 0 where the system has no /proc.
type enrollFigures struct {
	Members        int            `json:"members"`
	Cores          int            `json:"cores"`
	Clients        int            `json:"clients"`
	ACME           issuance       `json:"acme"`
	CMP            issuance       `json:"cmp"`
	ServicePeakMiB float64        `json:"service_peak_mib"`
	StepCA         *stepCAFigures `json:"step_ca"` // nil if step-ca is not on the PATH
}

type stepCAFigures struct {
	Version   string   `json:"version"`
	ACME      issuance `json:"acme"`
	Sign      issuance `json:"sign"`
	PeakMiB   float64  `json:"peak_mib"`
	ACMERatio float64  `json:"acme_ratio"` // Quorate's ACME rate / step-ca's ACME rate
	CMPRatio  float64  `json:"cmp_ratio"`  // Quorate's CMP rate / step-ca's /1.0/sign rate
	// The same for the CPU time for one certificate, with Quorate's nodes. They are 0 if step-ca's time is unknown.
	ACMECPURatio float64 `json:"acme_cpu_ratio"`
	CMPCPURatio  float64 `json:"cmp_cpu_ratio"`
}

// An issuance is the result for one protocol of one server. CPU times and syncs are per certificate or login.
type issuance struct {
	PerSecond float64   `json:"per_second"` // the median of Turns
	Turns     []float64 `json:"turns"`
	WaitMS    float64   `json:"wait_ms"` // the median time that a client waits
	Server    expense   `json:"server"`
	Nodes     expense   `json:"nodes"`          // of all members; a peer needs none
	ClientMS  float64   `json:"clients_cpu_ms"` // of this process

	waits []time.Duration
}

// An expense is what a process spends. Syncs are counted only with --sync-delay.
type expense struct {
	CPUMS float64 `json:"cpu_ms"`
	Syncs float64 `json:"syncs"`
}

// meter returns a function that adds one n-th of what a process has spent in the meantime. The process may be nil.
func (e *expense) meter(p *process, n int) (stop func()) {
	if p == nil {
		return func() {}
	}
	cpu, syncs := p.cpuTime(), p.syncs()
	return func() {
		e.CPUMS += (p.cpuTime() - cpu).Seconds() * 1000 / float64(n)
		e.Syncs += float64(p.syncs()-syncs) / float64(n)
	}
}

// cpuMS returns the CPU time of the server and the nodes.
func (i issuance) cpuMS() float64 { return i.Server.CPUMS + i.Nodes.CPUMS }

func (i issuance) rows(w table, what string) {
	w.row(what, "%.1f/s (turns %.1f); a client waits %.0f ms", i.PerSecond, i.Turns, i.WaitMS)
	w.row("  CPU time for each", "%.2f ms in the server, %.2f in the nodes, %.2f in the clients",
		i.Server.CPUMS, i.Nodes.CPUMS, i.ClientMS)
	if i.Server.Syncs > 0 {
		w.row("  syncs for each", "%.2f in the server, %.2f in the nodes", i.Server.Syncs, i.Nodes.Syncs)
	}
}

func (r *enrollFigures) table(w table) {
	w.row("members, cores, clients", "%d, %d, %d", r.Members, r.Cores, r.Clients)
	r.ACME.rows(w, "ACME orders")
	r.CMP.rows(w, "CMP enrolments")
	w.row("peak memory of the service", "%.0f MiB", r.ServicePeakMiB)
	s := r.StepCA
	if s == nil {
		w.row("step-ca", "not on the PATH")
		return
	}
	w.row("step-ca", "%s", s.Version)
	s.ACME.rows(w, "step-ca: ACME orders, with http-01")
	s.Sign.rows(w, "step-ca: /1.0/sign")
	w.row("step-ca: peak memory", "%.0f MiB", s.PeakMiB)
	w.row("ratio of ACME to step-ca's ACME", "rate %.2f, CPU time %.2f", s.ACMERatio, s.ACMECPURatio)
	w.row("ratio of CMP to step-ca's /1.0/sign", "rate %.2f, CPU time %.2f", s.CMPRatio, s.CMPCPURatio)
}

// A requestFunc obtains one certificate or completes one login. Concurrent calls have different client numbers.
type requestFunc func(ctx context.Context, client int) error

// A workload is one protocol of one server.
type workload struct {
	name    string
	ca      *process
	request requestFunc
	result  *issuance
}

// enrolments measures an operator's service, and step-ca if it is installed.
func (b *serviceBench) enrolments() (_ figures, err error) {
	r := &enrollFigures{Members: b.members, Cores: runtime.NumCPU(), Clients: b.concurrency}

	service, err := b.startService()
	if err != nil {
		return nil, fmt.Errorf("starting the service: %w", err)
	}
	defer service.stop()
	workloads, err := b.serviceWorkloads(service, r)
	if err != nil {
		return nil, err
	}
	step := new(stepCA)
	if program, err := exec.LookPath("step-ca"); err == nil {
		if err := step.start(&b.bench, program, b.path("step-ca"), b.concurrency, step.configure); err != nil {
			return nil, fmt.Errorf("starting step-ca: %w", err)
		}
		defer step.stop()
		r.StepCA = &stepCAFigures{Version: versionOf(program)}
		orders, err := step.orders(b.ctx, b.concurrency)
		if err != nil {
			return nil, fmt.Errorf("creating accounts at step-ca: %w", err)
		}
		workloads = append(workloads, workload{"step-ca's ACME", step.process, orders, &r.StepCA.ACME},
			workload{"step-ca's /1.0/sign", step.process, step.sign, &r.StepCA.Sign})
	}

	if err := b.measure(workloads); err != nil {
		return nil, err
	}
	r.ServicePeakMiB = service.peakMiB()
	if s := r.StepCA; s != nil {
		s.PeakMiB, s.ACMERatio, s.CMPRatio = step.peakMiB(), r.ACME.PerSecond/s.ACME.PerSecond,
			r.CMP.PerSecond/s.Sign.PerSecond
		if s.ACME.cpuMS() > 0 && s.Sign.cpuMS() > 0 {
			s.ACMECPURatio, s.CMPCPURatio = r.ACME.cpuMS()/s.ACME.cpuMS(), r.CMP.cpuMS()/s.Sign.cpuMS()
		}
	}
	return r, nil
}

// measure runs the workloads in turns. A short turn that is not counted opens the connections first.
func (b *serviceBench) measure(workloads []workload) error {
	for _, w := range workloads {
		if err := b.issue(w, b.concurrency); err != nil {
			return err
		}
	}
	for turn := range b.turns {
		for _, w := range workloads {
			if err := b.measureTurn(w); err != nil {
				return err
			}
			b.logf("turn %d, %s: %.1f/s", turn+1, w.name, w.result.Turns[turn])
		}
	}
	return nil
}

// measureTurn adds one turn to a workload's result.
func (b *serviceBench) measureTurn(w workload) error {
	r, all, request, waits := w.result, b.turns*b.perTurn, w.request, make([][]time.Duration, b.concurrency)
	w.request = func(ctx context.Context, client int) error {
		begin := time.Now()
		err := request(ctx, client)
		waits[client] = append(waits[client], time.Since(begin))
		return err
	}
	defer r.Server.meter(w.ca, all)()
	defer r.Nodes.meter(w.ca.nodes, all)()
	begin, cpu := time.Now(), processorTime()
	if err := b.issue(w, b.perTurn); err != nil {
		return err
	}
	r.Turns = append(r.Turns, float64(b.perTurn)/time.Since(begin).Seconds())
	r.ClientMS += (processorTime() - cpu).Seconds() * 1000 / float64(all)
	r.waits = append(r.waits, slices.Concat(waits...)...)
	r.PerSecond, r.WaitMS = median(slices.Clone(r.Turns)), median(r.waits).Seconds()*1000
	return nil
}

// issue has the clients make n requests between them. It stops at the first failure.
func (b *serviceBench) issue(w workload, n int) error {
	ctx, cancel := context.WithCancelCause(b.ctx)
	defer cancel(nil)
	var started atomic.Int64
	var wg sync.WaitGroup
	for client := range b.concurrency {
		wg.Go(func() {
			for ctx.Err() == nil && started.Add(1) <= int64(n) {
				if err := w.request(ctx, client); err != nil {
					cancel(fmt.Errorf("%s: %w", w.name, err))
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}
