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
	cmd := b.command(b.onConsortium(b.enrolments), &cobra.Command{
		Use:   "enroll [--members 4] [--clients 64] [--json]",
		Short: "ACME orders and CMP enrolments per second, beside step-ca",
		Long: `Run a consortium in this process and an operator's service in another, and request certificates by
ACME and CMP. If step-ca is on the PATH, measure its ACME orders and its /1.0/sign in the same run, in turns. All
keys are P-256.

Quorate's ACME names are bound to a credential and need no challenge. step-ca validates one http-01 challenge for each
order, which this process answers on the loopback interface. Each CMP enrolment is the first one of a new device.
Each rate is the median of its turns. docs/reference/performance.md has the details.`,
		Example: "  quorate-bench enroll\n  quorate-bench enroll --turns 1 --json",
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
	// The same for the CAs' CPU time for one certificate. They are 0 if step-ca's time is unknown.
	ACMECPURatio float64 `json:"acme_cpu_ratio"`
	CMPCPURatio  float64 `json:"cmp_cpu_ratio"`
}

// An issuance is the result for one protocol of one CA. The CPU times are per certificate.
type issuance struct {
	PerSecond float64   `json:"per_second"` // the median of Turns
	Turns     []float64 `json:"turns"`
	ServerMS  float64   `json:"ca_cpu_ms"`    // of the CA's process
	OtherMS   float64   `json:"other_cpu_ms"` // of this process, which runs the clients and the nodes
}

func (r *enrollFigures) table(w table) {
	rate := func(what string, i issuance) {
		w.row(what, "%.0f/s (turns %.0f); CPU for each: %.2f ms in the CA, %.2f ms in clients and nodes",
			i.PerSecond, i.Turns, i.ServerMS, i.OtherMS)
	}
	w.row("members, cores, clients", "%d, %d, %d", r.Members, r.Cores, r.Clients)
	rate("ACME orders", r.ACME)
	rate("CMP enrolments", r.CMP)
	w.row("peak memory of the service", "%.0f MiB", r.ServicePeakMiB)
	s := r.StepCA
	if s == nil {
		w.row("step-ca", "not on the PATH")
		return
	}
	w.row("step-ca", "%s", s.Version)
	rate("step-ca: ACME orders, with http-01", s.ACME)
	rate("step-ca: /1.0/sign", s.Sign)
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
	var step *stepCA
	if program, err := exec.LookPath("step-ca"); err == nil {
		if step, err = b.startStepCA(program, b.path("step-ca"), b.concurrency); err != nil {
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
		if s.ACME.ServerMS > 0 && s.Sign.ServerMS > 0 {
			s.ACMECPURatio, s.CMPCPURatio = r.ACME.ServerMS/s.ACME.ServerMS, r.CMP.ServerMS/s.Sign.ServerMS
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
	each := func(cpu time.Duration) float64 { return cpu.Seconds() * 1000 / float64(b.turns*b.perTurn) }
	for turn := range b.turns {
		for _, w := range workloads {
			begin, ca, other := time.Now(), w.ca.cpuTime(), processorTime()
			if err := b.issue(w, b.perTurn); err != nil {
				return err
			}
			r, rate := w.result, float64(b.perTurn)/time.Since(begin).Seconds()
			r.ServerMS += each(w.ca.cpuTime() - ca)
			r.OtherMS += each(processorTime() - other)
			r.Turns = append(r.Turns, rate)
			r.PerSecond = median(slices.Clone(r.Turns))
			b.logf("turn %d, %s: %.0f/s", turn+1, w.name, rate)
		}
	}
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
