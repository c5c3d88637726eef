package main

import (
	"crypto/rand"
	"crypto/x509"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/programs/installation"
)

// A startBench measures how soon a new CA issues its first certificate.
type startBench struct {
	bench
	turns int
	idle  time.Duration
}

func newBenchStart() *cobra.Command {
	b := &startBench{}
	cmd := b.command(b.run, &cobra.Command{
		Use:   "start [--turns 5] [--idle 10s] [--json]",
		Short: "Time from init to the first certificate, and idle memory, beside step-ca",
		Long: `Run "quorate init" and "quorate serve" from the PATH, and order one certificate by ACME as soon as the
service answers. Then leave the daemon idle, and read its resident memory. If step and step-ca are on the PATH,
measure "step ca init" and step-ca in the same way, in turns. Each figure is the median of its turns.
docs/reference/performance.md has the details.`,
		Example: "  quorate-bench start\n  quorate-bench start --turns 1 --json",
	})
	cmd.count(&b.turns, "turns", 5, 1, 100, "turns of each CA")
	cmd.Flags().DurationVar(&b.idle, "idle", 10*time.Second, "how long each daemon idles before its memory is read")
	return cmd.Command
}

// startFigures is what "quorate-bench start --json" prints. Memory is 0 where the system has no /proc.
type startFigures struct {
	Cores   int          `json:"cores"`
	Quorate startup      `json:"quorate"`
	StepCA  *stepCAStart `json:"step_ca"` // nil if step or step-ca is not on the PATH
}

type stepCAStart struct {
	Version string `json:"version"`
	startup
	TimeRatio   float64 `json:"time_ratio"`   // Quorate's time to the first certificate / step-ca's
	MemoryRatio float64 `json:"memory_ratio"` // Quorate's idle memory / step-ca's
}

// A startup is the result for one CA.
type startup struct {
	FirstCertificateMS float64 `json:"first_certificate_ms"`
	IdleMiB            float64 `json:"idle_mib"`

	times, memory []float64 // of each turn
}

func (r *startFigures) table(w table) {
	w.row("cores", "%d", r.Cores)
	w.row("from init to the first certificate", "%.0f ms", r.Quorate.FirstCertificateMS)
	w.row("idle memory", "%.0f MiB", r.Quorate.IdleMiB)
	s := r.StepCA
	if s == nil {
		w.row("step-ca", "step or step-ca is not on the PATH")
		return
	}
	w.row("step-ca", "%s", s.Version)
	w.row("step-ca: to the first certificate", "%.0f ms", s.FirstCertificateMS)
	w.row("step-ca: idle memory", "%.0f MiB", s.IdleMiB)
	w.row("ratio of the times", "%.2f", s.TimeRatio)
	w.row("ratio of the memory", "%.2f", s.MemoryRatio)
}

// A firstCertificateFunc sets a CA up in a new directory, starts it and obtains one certificate. The caller calls stop.
type firstCertificateFunc func(program, dir string) (ca *process, stop func(), _ error)

func (b *startBench) run() (figures, error) {
	quorate, err := exec.LookPath("quorate")
	if err != nil {
		return nil, input.Usage(errors.New("quorate is not on the PATH; run: go install ./cmd/quorate"))
	}
	r := &startFigures{Cores: runtime.NumCPU()}
	step, err := exec.LookPath("step-ca")
	if _, noCLI := exec.LookPath("step"); err == nil && noCLI == nil {
		r.StepCA = &stepCAStart{Version: versionOf(step)}
	}
	for range b.turns {
		if err := b.turn(&r.Quorate, quorate, b.firstFromQuorate); err != nil {
			return nil, err
		}
		if s := r.StepCA; s != nil {
			if err := b.turn(&s.startup, step, b.firstFromStepCA); err != nil {
				return nil, err
			}
			if s.TimeRatio = r.Quorate.FirstCertificateMS / s.FirstCertificateMS; s.IdleMiB > 0 {
				s.MemoryRatio = r.Quorate.IdleMiB / s.IdleMiB
			}
		}
	}
	return r, nil
}

// versionOf returns the version of a Go program.
func versionOf(program string) string {
	if info, err := buildinfo.ReadFile(program); err == nil {
		return info.Main.Version
	}
	return "unknown version"
}

// turn measures one start, and adds it to result.
func (b *startBench) turn(result *startup, program string, first firstCertificateFunc) error {
	name, begin := filepath.Base(program), time.Now()
	ca, stop, err := first(program, b.path(fmt.Sprint(name, "-", len(result.times))))
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	defer stop()
	ms := time.Since(begin).Seconds() * 1000
	if !daemon.Sleep(b.ctx, b.idle) {
		return b.ctx.Err()
	}
	mib := memoryMiB(ca.cmd.Process.Pid, "VmRSS")
	b.logf("%s: %.0f ms, %.0f MiB", name, ms, mib)
	result.times, result.memory = append(result.times, ms), append(result.memory, mib)
	result.FirstCertificateMS, result.IdleMiB = median(result.times), median(result.memory)
	return nil
}

// initOutput is the part of the output of "quorate init --json" that an ACME client needs.
type initOutput struct {
	Config     string `json:"config"`
	Root       string `json:"root_certificate"`
	Directory  string `json:"acme_directory"`
	Credential struct{ ID, Secret, Name string }
}

// runInit runs "quorate init", and keeps its context out of the user's configuration.
func (b *startBench) runInit(program, dir string) (out initOutput, _ error) {
	port, err := freeport.Range(installation.PortCount)
	if err != nil {
		return out, err
	}
	cmd := exec.CommandContext(b.ctx, program, "init", dir, "--dns", "corp.example", "--host", "localhost",
		"--port", strconv.Itoa(port), "--json")
	cmd.Env, cmd.Stderr = append(os.Environ(), "QUORATE_CONFIG="+b.path("contexts.json")), b.log
	printed, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("init: %w", err)
	}
	err = json.Unmarshal(printed, &out)
	return out, err
}

func (b *startBench) firstFromQuorate(program, dir string) (*process, func(), error) {
	out, err := b.runInit(program, dir)
	if err != nil {
		return nil, nil, err
	}
	roots, err := readRoot(out.Root)
	if err != nil {
		return nil, nil, err
	}
	web := newWebClient(roots, 1)
	p, err := startProcess(b.ctx, exec.Command(program, "serve", "--config", out.Config), web, out.Directory)
	if err != nil {
		return nil, nil, err
	}
	account, err := newACMEAccount(b.ctx, web, out.Directory,
		&acme.EAB{KeyID: out.Credential.ID, MACKey: out.Credential.Secret})
	if err == nil {
		account.name = out.Credential.Name
		err = account.order(b.ctx)
	}
	if err != nil {
		p.stop()
		return nil, nil, err
	}
	return p, p.stop, nil
}

func readRoot(path string) (*x509.CertPool, error) {
	root, err := os.ReadFile(path)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	return roots, err
}

// runStepInit runs "step ca init". It is a [stepSetup].
func (b *startBench) runStepInit(dir, address string) (*x509.CertPool, []string, error) {
	password := b.path("step-password")
	if err := os.WriteFile(password, []byte(rand.Text()), 0o600); err != nil {
		return nil, nil, err
	}
	cmd := exec.CommandContext(b.ctx, "step", "ca", "init", "--deployment-type", "standalone", "--name", "Benchmark",
		"--dns", "127.0.0.1", "--address", address, "--provisioner", stepProvisioner, "--acme",
		"--password-file", password)
	cmd.Env = append(os.Environ(), "STEPPATH="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, nil, fmt.Errorf("step ca init: %w: %s", err, out)
	}
	roots, err := readRoot(filepath.Join(dir, "certs", "root_ca.crt"))
	return roots, []string{"--password-file", password, filepath.Join("config", "ca.json")}, err
}

func (b *startBench) firstFromStepCA(program, dir string) (*process, func(), error) {
	s := new(stepCA)
	if err := s.start(&b.bench, program, dir, 1, b.runStepInit); err != nil {
		return nil, nil, err
	}
	order, err := s.orders(b.ctx, 1)
	if err == nil {
		err = order(b.ctx, 0)
	}
	if err != nil {
		s.stop()
		return nil, nil, err
	}
	return s.process, s.stop, nil
}
