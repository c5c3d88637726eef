package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/reason"
)

const (
	firstStep    = 10_000     // devices
	maxFleet     = 50_000_000 // the devices of single measurements have the numbers above
	maxAlone     = 500_000    // devices at the end of a step that the member publishes without followers
	maxChunk     = 50_000     // certificates that are generated and published at once
	scaleTimeout = 10 * time.Minute
)

func newBenchScale() *cobra.Command {
	b := &scaleBench{}
	b.members = 1
	cmd := b.command(b.run, &cobra.Command{
		Use:   "scale [--devices 10000000] [--dir DIR] [--json] [--plot FILE.svg]",
		Short: "Rates, memory, disk and restart times as the log grows",
		Long: `Publish devices through one member and revoke 1% of them at random. A replica, an operator's service,
a full gateway and a light gateway follow, each in a process of its own. At each power of ten from 10,000, measure
every party.

The member publishes the last half of a step, or its last 500,000 devices, without followers. Each follower then catches
up alone. OCSP is measured once a node is idle and has answered about other certificates. A restart follows a SIGKILL.
If the machine has other load, compare the CPU times and not the rates.

A measurement that fails is recorded, and the run continues. With --dir, the data stays, and the same command resumes
the run. It first repeats the last step's measurements if one of them failed. Each million devices needs 2 GB of
disk.`,
		Example: "  quorate-bench scale --devices 100000\n  quorate-bench scale --dir scale --plot scale.svg",
	})
	cmd.count(&b.target, "devices", 10_000_000, 1000, maxFleet, "devices to publish")
	cmd.Flags().StringVar(&b.keep, "dir", "", "keep the data in this directory, and resume from it")
	cmd.Flags().StringVar(&b.plotFile, "plot", "", "write a plot to this SVG file")
	cmd.AddCommand(childCommand("member", 2, memberChild), childCommand("replica", 2, replicaChild))
	return cmd.Command
}

// scaleState is what a run stores in its directory.
type scaleState struct {
	scaleFigures
	NotBefore time.Time // of the fleet's certificates
	Addresses []string  // for the parties' listeners
	Published int       // devices of the fleet
	Others    int       // numbers above maxFleet that have been used
}

// scaleBench is one run of "quorate-bench scale".
type scaleBench struct {
	revokeBench
	target         int
	keep, plotFile string // from the flags; may be empty
	state          scaleState
	step           *scaleStep // the last of state.Steps
	fleet          *fleet

	member, replica, service, gateway, light *party
	bare                                     string // address of the bare HTTP handler in the full gateway's process
}

func (b *scaleBench) stateFile() string { return b.path("scale.json") }

func (b *scaleBench) save() error {
	data, err := json.MarshalIndent(b.state, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(b.stateFile(), data, 0o600)
}

// resume reads the state of an earlier run, or creates a consortium.
func (b *scaleBench) resume() error {
	data, err := os.ReadFile(b.stateFile())
	if errors.Is(err, fs.ErrNotExist) {
		b.state.Cores, b.state.NotBefore = runtime.NumCPU(), b.begun.Truncate(time.Second)
		if b.state.Addresses, err = freeport.Find(8); err == nil {
			err = b.create()
		}
	} else if err == nil {
		err = json.Unmarshal(data, &b.state)
	}
	if err != nil {
		return err
	}
	if err := b.open(); err != nil {
		return err
	}
	if b.admins, err = b.adminKeys("acme-cells"); err != nil {
		return err
	}
	b.fleet, err = newFleet(b.state.NotBefore)
	return errors.Join(err, b.save())
}

func (b *scaleBench) run() (_ figures, err error) {
	if b.dir, err = filepath.Abs(cmp.Or(b.keep, b.dir)); err == nil {
		err = b.runSteps()
	}
	if err == nil && b.plotFile != "" {
		err = os.WriteFile(b.plotFile, b.state.plot(), 0o644)
	}
	return &b.state.scaleFigures, err
}

func (b *scaleBench) runSteps() error {
	if err := os.MkdirAll(b.dir, 0o700); err != nil {
		return err
	}
	lock, err := vfs.Default.Lock(b.path("lock"))
	if err != nil {
		return fmt.Errorf("another run is using %s: %w", b.dir, err)
	}
	defer lock.Close()
	if err := b.resume(); err != nil {
		return err
	}
	if err := b.defineParties(); err != nil {
		return err
	}
	defer func() { b.stop(b.parties()...) }()
	for b.nextStep() {
		b.logf("step to %d devices", b.step.Devices)
		if err := b.grow(); err != nil {
			return err
		}
		b.measureStep()
		if err := b.ctx.Err(); err != nil {
			return err
		}
		b.step.Done = true
		b.state.compare()
		if err := cmp.Or(b.save(), printTable(b.log, &b.state.scaleFigures)); err != nil {
			return err
		}
	}
	return nil
}

// nextStep selects the step to run, and reports whether there is one.
func (b *scaleBench) nextStep() bool {
	if n := len(b.state.Steps); n > 0 && b.step == nil {
		if b.step = b.state.Steps[n-1]; !b.step.Done || len(b.step.Failed) > 0 {
			b.step.Done, b.step.Failed = false, map[string]string{}
			// The user may have lowered the target.
			b.step.Devices = max(b.state.Published, min(b.step.Devices, b.target))
			return true
		}
	}
	if b.state.Published >= b.target {
		return false
	}
	devices := firstStep
	for devices <= b.state.Published {
		devices *= 10
	}
	b.step = &scaleStep{Devices: min(devices, b.target), Figures: map[string]float64{}, Failed: map[string]string{}}
	b.state.Steps = append(b.state.Steps, b.step)
	return true
}

// try runs one measurement with a time limit, once the member and the given parties run. It records a failure.
func (b *scaleBench) try(name string, measure func() error, needs ...*party) {
	outer := b.ctx
	if outer.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(outer, scaleTimeout)
	b.ctx = ctx
	defer func() { b.ctx = outer; cancel() }()
	b.logf("measuring: %s", name)
	b.state.Others += 1000 // The devices that a measurement publishes for itself must be new after an interruption too.
	b.serial = maxFleet + b.state.Others
	err := cmp.Or(b.save(), b.start(b.member), b.start(needs...))
	if err == nil {
		err = measure()
	}
	if err != nil && outer.Err() == nil {
		b.step.Failed[name] = strings.TrimSpace(fmt.Sprintf("%.2000s", err))
		b.logf("FAILED: %s: %s", name, b.step.Failed[name])
	}
}

// grow publishes the step's devices: first with the followers, then without them. Each follower then catches up alone.
func (b *scaleBench) grow() error {
	end, followers := b.step.Devices, []*party{b.replica, b.service, b.gateway}
	for _, p := range b.parties()[1:] {
		b.try(p.name+" start", func() error { return b.catchUp(p) })
	}
	if _, _, err := b.publishUpTo(end - min(end/2, maxAlone)); err != nil || b.state.Published >= end {
		return err
	}
	for _, p := range followers {
		b.try(p.name+" follow", func() error { return b.catchUp(p) })
	}
	b.stop(b.parties()[1:]...)
	time.Sleep(time.Second) // The followers' metrics show their progress in whole seconds.
	cpu := b.member.cpu()
	n, took, err := b.publishUpTo(end)
	if err != nil {
		return err
	}
	b.recordRate("member.publish", n, took, b.member.cpu()-cpu)
	for _, p := range followers {
		b.try(p.name+" catch-up", func() error {
			begin, cpu := time.Now(), p.cpu()
			err := b.catchUp(p)
			if err == nil {
				b.recordRate(p.name+".catch_up", n, time.Since(begin), p.cpu()-cpu)
			}
			return err
		})
	}
	return nil
}

// publishUpTo publishes the fleet's devices below a number. It returns how many those were, and the time without that
// for generating and revoking them.
func (b *scaleBench) publishUpTo(end int) (n int, took time.Duration, _ error) {
	defer func() { b.tolerated = nil }()
	for failures := 0; b.state.Published < end; {
		// An earlier attempt may have published a part of the first chunk.
		if b.tolerated = nil; n == 0 || failures > 0 {
			b.tolerated = []reason.Code{reason.AlreadyPublished, reason.AlreadyRevoked}
		}
		count := min(end-b.state.Published, maxChunk)
		one, err := b.publishChunk(b.state.Published, count)
		if err != nil {
			if failures++; failures == 3 || b.ctx.Err() != nil {
				return n, took, fmt.Errorf("publishing from device %d: %w", b.state.Published, err)
			}
			b.logf("publishing failed, and is tried again: %.2000s", err)
			continue
		}
		n, took, failures, b.state.Published = n+count, took+one, 0, b.state.Published+count
		var cpu []string
		for _, p := range b.parties() {
			cpu = append(cpu, fmt.Sprintf("%s %.0f", p.name, p.cpu().Seconds()))
		}
		b.logf("%d devices, %.0f/s; CPU seconds: %s", b.state.Published, float64(count)/one.Seconds(), cpu)
		if err := b.save(); err != nil {
			return n, took, err
		}
	}
	return n, took, nil
}

// publishChunk publishes n devices, and revokes those that isRevoked selects. It returns the time for publishing.
func (b *scaleBench) publishChunk(first, n int) (time.Duration, error) {
	ders := b.fleet.certificates(n, func(i int) int { return first + i })
	loads, err := b.transactions(ders)
	if err := cmp.Or(err, b.start(b.member)); err != nil {
		return 0, err
	}
	took, err := b.load(loads)
	if err != nil {
		return 0, err
	}
	var bodies [][]byte
	for i, der := range ders {
		if isRevoked(first + i) {
			bodies = append(bodies, keyRevocation(der))
		}
	}
	if err := b.operate(b.admins, bodies...); err != nil {
		return 0, fmt.Errorf("revoking: %w", err)
	}
	return took, nil
}

// recordRate records the rate of n operations, and the CPU time of one.
func (b *scaleBench) recordRate(name string, n int, took, cpu time.Duration) {
	maps.Copy(b.step.Figures, map[string]float64{name + ".per_second": float64(n) / took.Seconds(),
		name + ".cpu_us": float64(cpu.Microseconds()) / float64(n)})
}

func (b *scaleBench) recordLatency(name string, took []time.Duration) {
	d := distribute(took)
	b.step.Figures[name+".median_ms"], b.step.Figures[name+".p99_ms"] = d.Median, d.P99
}
