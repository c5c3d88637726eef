package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/slice"
	"github.com/quorate-pki/quorate/programs/devnet/roaming"
	"github.com/quorate-pki/quorate/slicing"
)

func newBenchSlice() *cobra.Command {
	b := &sliceBench{}
	cmd := b.command(b.onConsortium(b.run), &cobra.Command{
		Use:   "slice [--members 4] [--links 1000] [--json]",
		Short: "Time until a slice link takes effect, and the gate's rate against a bare proxy",
		Long: `Run a consortium and "quorate slice gate" on this machine. Set up --links links between two operators,
and measure:

  accept  from submitting the accepted offer to the first request that passes the gate
  end     from submitting the end of the link to the first 403
  rate    requests for PDU sessions, each with an access token, spread over all links; in turns with a bare
          httputil.ReverseProxy that also ends mutual TLS
  memory  the gate's peak resident memory

The gate and the bare proxy are processes of their own. The gate follows another member than the one that gets the
calls. Finally all links are ended, and the gate must refuse each.`,
		Example: "  quorate-bench slice\n  quorate-bench slice --links 20 --samples 5 --turns 1 --json",
	})
	cmd.members(&b.members)
	cmd.count(&b.links, "links", 1000, 1, 100_000, "active links during the measurements")
	cmd.count(&b.samples, "samples", 100, 1, 100_000, "further links whose start and end are timed")
	cmd.count(&b.turns, "turns", 7, 1, 1000, "turns of the rate, of one second for each proxy")
	child := &cobra.Command{Use: "child", Short: "The processes that the benchmark starts", Hidden: true}
	child.AddCommand(slice.New(), newBareProxy())
	cmd.AddCommand(child)
	return cmd.Command
}

// sliceFigures is what "quorate-bench slice --json" prints.
type sliceFigures struct {
	Members int `json:"members"`
	Cores   int `json:"cores"`
	Links   int `json:"links"`

	AcceptP50MS float64 `json:"accept_p50_ms"`
	AcceptP99MS float64 `json:"accept_p99_ms"`
	EndP50MS    float64 `json:"end_p50_ms"`
	EndP99MS    float64 `json:"end_p99_ms"`

	GatePerSecond float64 `json:"gate_per_second"`
	BarePerSecond float64 `json:"bare_per_second"`
	Ratio         float64 `json:"ratio"`    // median over turns of gate / bare
	GateMiB       float64 `json:"gate_mib"` // peak resident memory; 0 where the system does not report it

	// These are the CPU time per request of each proxy together with the client and the upstream server. Compare them
	// instead of the rates on a busy machine.
	GateCPUMicroseconds float64 `json:"gate_cpu_us"`
	BareCPUMicroseconds float64 `json:"bare_cpu_us"`

	SetUpSeconds    float64 `json:"set_up_seconds"` // for all links
	TearDownSeconds float64 `json:"tear_down_seconds"`
}

func (r *sliceFigures) table(w table) {
	w.row("members, cores, links", "%d, %d, %d", r.Members, r.Cores, r.Links)
	w.row("link accepted to first request", "%.0f ms (p99 %.0f)", r.AcceptP50MS, r.AcceptP99MS)
	w.row("link ended to 403", "%.0f ms (p99 %.0f)", r.EndP50MS, r.EndP99MS)
	fmt.Fprintf(w, "gate\t%.0f requests/s\nbare proxy\t%.0f requests/s\nratio\t%.2f\n",
		r.GatePerSecond, r.BarePerSecond, r.Ratio)
	w.row("CPU time, including both ends", "%.0f us, bare %.0f us", r.GateCPUMicroseconds, r.BareCPUMicroseconds)
	w.row("gate's peak memory", "%.0f MiB", r.GateMiB)
	w.row("setting up and ending all links", "%.1f s and %.1f s", r.SetUpSeconds, r.TearDownSeconds)
}

type sliceBench struct {
	bench
	links, samples, turns int

	visited, home *roaming.Operator
	gate, bare    *proxyProcess
	transport     *http.Transport
	sessions      []roaming.Session // one for each link
}

// sliceWorkers is the number of concurrent calls or requests.
const sliceWorkers = 32

func sliceNumber(i int) slicing.Slice { return slicing.Slice(fmt.Sprintf("1-%06x", i)) }

func (b *sliceBench) terms(i int) slicing.Terms {
	return slicing.DefaultTerms(b.visited.PLMN, b.home.PLMN, sliceNumber(i))
}

func (b *sliceBench) run() (_ figures, err error) {
	if b.visited, b.home, err = roaming.Pair(b.ctx, b.path("consortium"), b.clients[0]); err != nil {
		return nil, err
	}
	stop, err := b.startProxies()
	defer stop()
	if err != nil {
		return nil, err
	}
	b.transport = &http.Transport{Protocols: roaming.HTTP2(), TLSClientConfig: &tls.Config{
		Certificates: []tls.Certificate{*b.visited.Certificate}, RootCAs: b.home.Roots(), ServerName: b.home.Host()}}
	defer b.transport.CloseIdleConnections()

	r := &sliceFigures{Members: b.members, Cores: runtime.NumCPU(), Links: b.links}
	b.logf("setting up %s", cli.Count(b.links, "link"))
	ids := make([]slicing.ID, b.links)
	b.sessions = make([]roaming.Session, b.links)
	if r.SetUpSeconds, err = b.eachLink(http.StatusCreated, func(i int) (err error) {
		b.sessions[i] = roaming.NewSession(sliceNumber(i))
		ids[i], err = b.visited.Link(b.ctx, b.home, b.terms(i))
		return err
	}); err != nil {
		return nil, err
	}
	if err := b.latencies(r); err != nil {
		return nil, err
	}
	if err := b.rates(r); err != nil {
		return nil, err
	}
	b.logf("ending the links")
	r.TearDownSeconds, err = b.eachLink(http.StatusForbidden, func(i int) error {
		return b.visited.Change(b.ctx, slicing.End, ids[i])
	})
	r.GateMiB = memoryMiB(b.gate.cmd.Process.Pid, "VmHWM")
	return r, err
}

// eachLink changes every link, and returns the seconds until the gate answers a request for each with the status.
func (b *sliceBench) eachLink(status int, change func(i int) error) (float64, error) {
	begin := time.Now()
	await := func(i int) error {
		_, err := b.sessions[i].Await(b.ctx, b.transport, b.gate.url, status)
		return err
	}
	for _, step := range []func(int) error{change, await} {
		if err := inParallel(sliceWorkers, b.links, step); err != nil {
			return 0, err
		}
	}
	return time.Since(begin).Seconds(), nil
}

func (b *sliceBench) latencies(r *sliceFigures) error {
	b.logf("timing the start and the end of %s", cli.Count(b.samples, "link"))
	var accepts, ends []time.Duration
	for i := b.links; i < b.links+b.samples; i++ {
		offer, err := b.visited.Offer(b.ctx, b.terms(i), b.home.Name, slicing.ID{}, time.Now().Add(time.Hour))
		if err != nil {
			return err
		}
		timed := func(times *[]time.Duration, status int, change func() error) error {
			begin := time.Now()
			if err := change(); err != nil {
				return err
			}
			_, err := roaming.NewSession(sliceNumber(i)).Await(b.ctx, b.transport, b.gate.url, status)
			*times = append(*times, time.Since(begin))
			return err
		}
		if err := timed(&accepts, http.StatusCreated, func() error { return b.home.Accept(b.ctx, offer) }); err != nil {
			return err
		}
		if err := timed(&ends, http.StatusForbidden, func() error {
			return b.visited.Change(b.ctx, slicing.End, offer.ID)
		}); err != nil {
			return err
		}
	}
	accept, end := distribute(accepts), distribute(ends)
	r.AcceptP50MS, r.AcceptP99MS, r.EndP50MS, r.EndP99MS = accept.Median, accept.P99, end.Median, end.P99
	return nil
}

// rates loads the two proxies in turns. The first turn is not counted.
func (b *sliceBench) rates(r *sliceFigures) error {
	b.logf("loading the gate and the bare proxy")
	proxies := []*proxyProcess{b.gate, b.bare}
	var total [2]loaded
	turns, err := compare(b.turns, func(side int) (float64, error) {
		var sent atomic.Int64
		url, pid := proxies[side].url, proxies[side].cmd.Process.Pid
		begin, cpu := time.Now(), processorTime()+cpuTimeOf(pid)
		err := inParallel(sliceWorkers, sliceWorkers, func(int) error {
			for time.Since(begin) < time.Second {
				status, cause, err := b.sessions[int(sent.Add(1))%b.links].Post(b.ctx, b.transport, url)
				if status != http.StatusCreated {
					return errors.Join(fmt.Errorf("a request failed with status %d %s", status, cause), err)
				}
			}
			return nil
		})
		done := loaded{int(sent.Load()), time.Since(begin), processorTime() + cpuTimeOf(pid) - cpu}
		total[side].add(done)
		return done.perSecond(), err
	})
	if err == nil {
		r.GatePerSecond, r.BarePerSecond, r.Ratio = turns.medians()
		r.GateCPUMicroseconds, r.BareCPUMicroseconds = total[0].cpuMicroseconds(), total[1].cpuMicroseconds()
	}
	return err
}
