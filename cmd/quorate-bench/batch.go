package main

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	batchcmd "github.com/quorate-pki/quorate/programs/cli/batch"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

func newBenchBatch() *cobra.Command {
	b := &batchBench{}
	cmd := b.command(b.run, &cobra.Command{
		Use:   "batch [--devices 24000] [--members 4] [--json]",
		Short: "Speed and memory of making and submitting a batch",
		Long: `Run "quorate batch new", "check" and "submit" in processes of their own, against a consortium on this
machine.

  make    against generating a P-256 key and signing a certificate with crypto/x509, on all cores
  submit  from the file to verified receipts on disk, against the load of "quorate-bench publish", which fetches no
          receipts. That load runs before and after the batch.
  station "quorate batch station" signs CSRs from 16 clients, stores them durably and closes batches, offline, against
          the target of 1,000 requests a second
  foreign the first CMP enrolments of foreign devices, against those of published devices

Then restart the members, and report their disk, memory and restart time. A million devices need about 15 GB of disk.`,
		Example: "  quorate-bench batch\n  quorate-bench batch --devices 1000000 --json",
	})
	cmd.count(&b.count, "devices", benchCertificates, 1, 20_000_000, "devices in the batch")
	cmd.members(&b.members)
	return cmd.Command
}

// batchFigures is what "batch --json" prints. Memory is 0 where the system does not report it.
type batchFigures struct {
	Devices int `json:"devices"`
	Members int `json:"members"`
	Cores   int `json:"cores"`

	MakePerSecond float64 `json:"make_per_second"`
	// a key and a certificate by crypto/x509, which also verifies the signature
	BarePerSecond  float64 `json:"bare_per_second"`
	ECDSAPerSecond float64 `json:"ecdsa_per_second"` // a key and one signature, without a certificate
	MakeRatio      float64 `json:"make_ratio"`       // make / bare
	CheckPerSecond float64 `json:"check_per_second"`

	SubmitPerSecond  float64 `json:"submit_per_second"`
	PublishPerSecond float64 `json:"publish_per_second"`
	SubmitRatio      float64 `json:"submit_ratio"`

	StationPerSecond float64 `json:"station_per_second"`
	StationRatio     float64 `json:"station_ratio"` // to the target
	StationPeakMiB   float64 `json:"station_peak_mib"`

	FirstContactPerSecond float64 `json:"first_contact_per_second"`
	CMPPerSecond          float64 `json:"cmp_per_second"`
	FirstContactRatio     float64 `json:"first_contact_ratio"`

	MakePeakMiB   float64 `json:"make_peak_mib"`
	CheckPeakMiB  float64 `json:"check_peak_mib"`
	SubmitPeakMiB float64 `json:"submit_peak_mib"`

	BatchBytes    int64 `json:"batch_bytes_per_certificate"`
	ReceiptsBytes int64 `json:"receipts_bytes_per_certificate"`
	NodeDiskBytes int64 `json:"node_disk_bytes_per_certificate"`

	// The members share a process, so a node's memory is the process's divided by their number.
	NodeLoadedMiB    float64 `json:"node_loaded_mib"`
	NodeRestartedMiB float64 `json:"node_restarted_mib"`
	RestartSeconds   float64 `json:"restart_seconds"` // until all members, starting side by side, serve again
}

func (r *batchFigures) table(w table) {
	w.row("devices, members, cores", "%d, %d, %d", r.Devices, r.Members, r.Cores)
	w.row("batch new", "%.0f/s, at most %.0f MiB", r.MakePerSecond, r.MakePeakMiB)
	w.row("a key and a certificate by crypto/x509", "%.0f/s (a key and one ECDSA signature: %.0f/s)",
		r.BarePerSecond, r.ECDSAPerSecond)
	w.row("ratio", "%.2f", r.MakeRatio)
	w.row("batch check", "%.0f/s, at most %.0f MiB", r.CheckPerSecond, r.CheckPeakMiB)
	w.row("batch submit, to verified receipts on disk", "%.0f/s, at most %.0f MiB", r.SubmitPerSecond, r.SubmitPeakMiB)
	w.row("the load of quorate-bench publish", "%.0f/s", r.PublishPerSecond)
	w.row("ratio", "%.2f", r.SubmitRatio)
	w.row("batch station, CSRs from 16 clients", "%.0f/s, at most %.0f MiB", r.StationPerSecond, r.StationPeakMiB)
	w.row("ratio to the target of 1,000/s", "%.2f", r.StationRatio)
	w.row("first contact of foreign devices by CMP", "%.0f/s (published devices: %.0f/s)",
		r.FirstContactPerSecond, r.CMPPerSecond)
	w.row("ratio", "%.2f", r.FirstContactRatio)
	w.row("bytes per certificate", "%d in the batch, %d in the receipts, %d on a node's disk",
		r.BatchBytes, r.ReceiptsBytes, r.NodeDiskBytes)
	w.row("memory per node", "%.0f MiB after the batch, %.0f MiB after a restart", r.NodeLoadedMiB, r.NodeRestartedMiB)
	w.row("restart of all members", "%.2f s", r.RestartSeconds)
}

// batchBench is one run of "batch".
type batchBench struct {
	bench
	count int
}

func (b *batchBench) run() (figures, error) {
	r := &batchFigures{Devices: b.count, Members: b.members, Cores: runtime.NumCPU()}
	if err := b.establish(); err != nil {
		return nil, err
	}
	err := b.make(r)
	if err == nil {
		err = b.upload(r)
	}
	if err == nil {
		err = b.firstContact(r)
	}
	if err := errors.Join(err, member.StopAll(b.running)); err != nil {
		return nil, err
	}
	if err := b.station(r); err != nil {
		return nil, err
	}
	b.logf("restarting")
	restart, err := b.step("restart", b.path("consortium"))
	if err != nil {
		return nil, err
	}
	r.RestartSeconds, r.NodeRestartedMiB = restart.Seconds, restart.MiB/float64(b.members)
	r.BatchBytes, r.ReceiptsBytes = diskBytes(b.path("lot.batch"))/int64(b.count),
		diskBytes(b.path("lot.receipts"))/int64(b.count)
	r.NodeDiskBytes = diskBytes(b.path("consortium", "members")) / int64(b.members*(b.count+b.serial))
	return r, nil
}

func (b *batchBench) make(r *batchFigures) error {
	b.logf("making %s", cli.Count(b.count, "device"))
	before, err1 := b.perSecond(bareCertificate)
	made, err2 := newBatch(&b.bench, "lot", 1, b.count)
	after, err3 := b.perSecond(bareCertificate)
	raw, err4 := b.perSecond(bareSignature)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	r.MakePerSecond, r.MakePeakMiB, r.BarePerSecond, r.ECDSAPerSecond = float64(b.count)/made.Seconds, made.MiB,
		(before+after)/2, raw
	r.MakeRatio = r.MakePerSecond / r.BarePerSecond
	checked, err := b.step("batch", "check", b.path("lot.batch"))
	r.CheckPerSecond, r.CheckPeakMiB = float64(b.count)/checked.Seconds, checked.MiB
	return err
}

// newBatch runs "quorate batch new" for n devices from the number first on, and writes the file name.batch.
func newBatch(b *bench, name string, first, n int) (cost, error) {
	made, err := b.step("batch", "new", "--org=acme-cells", fmt.Sprintf("--range=ACME-B%08d..%d", first, first+n-1),
		"--signer", b.path("consortium", "orgs", "acme-cells", "line.key"), "--out", b.path(name+".batch"),
		"--key-archive", b.path("keys.tar"))
	return made, errors.Join(err, os.Remove(b.path("keys.tar")))
}

// submitBatch runs "quorate batch submit" for a batch from newBatch.
func submitBatch(b *bench, name string, nodes ...string) (cost, error) {
	return b.step("batch", "submit", "--node", strings.Join(nodes, ","),
		"--policy", b.path("consortium", bootstrap.PolicyName),
		"--signer", b.path("consortium", "orgs", "acme-cells", "service.key"), "--report", b.path(name+".csv"),
		b.path(name+".batch"))
}

// perSecond runs work on all cores, and returns how often it ran in a second.
func (b *batchBench) perSecond(work func(*ecdsa.PrivateKey) error) (float64, error) {
	done, err := onAllCores(min(b.count, benchCertificates), func(int) error {
		key, err := newP256()
		if err != nil {
			return err
		}
		return work(key)
	})
	return done.perSecond(), err
}

func bareCertificate(key *ecdsa.PrivateKey) error {
	t := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{Organization: []string{"acme-cells"}, SerialNumber: "ACME-B00000001"},
		NotBefore:    time.Now(),
		NotAfter:     time.Now().AddDate(20, 0, 0),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		DNSNames:     []string{"acme-b00000001.acme-cells.example"},
	}
	_, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	return err
}

func bareSignature(key *ecdsa.PrivateKey) error {
	digest := sha256.Sum256(nil)
	_, err := ecdsa.SignASN1(rand.Reader, key, digest[:])
	return err
}

func (b *batchBench) upload(r *batchFigures) error {
	if _, err := b.publishRate(min(b.count, benchCertificates/6)); err != nil { // warms caches and connections
		return err
	}
	before, err := b.publishRate(min(b.count, benchCertificates))
	if err != nil {
		return err
	}
	b.logf("submitting the batch")
	submitted, err := submitBatch(&b.bench, "lot", b.urls()...)
	if err != nil {
		return err
	}
	r.NodeLoadedMiB = residentMiB() / float64(b.members)
	after, err := b.publishRate(min(b.count, benchCertificates))
	r.SubmitPerSecond, r.SubmitPeakMiB, r.PublishPerSecond = float64(b.count)/submitted.Seconds, submitted.MiB,
		(before+after)/2
	r.SubmitRatio = r.SubmitPerSecond / r.PublishPerSecond
	return err
}

// diskBytes returns the size of a file or directory. It skips what it cannot read.
func diskBytes(path string) (n int64) {
	_ = filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			n += info.Size()
		}
		return nil
	})
	return n
}

// cost is the time and the peak memory of a step.
type cost struct{ Seconds, MiB float64 }

// step runs this program's hidden command "step" in a new process, so that its memory is measured alone.
func (b *bench) step(args ...string) (c cost, err error) {
	self, err := os.Executable()
	if err != nil {
		return c, err
	}
	cmd := exec.CommandContext(b.ctx, self, append([]string{"step"}, args...)...)
	cmd.Stderr = b.log
	out, err := cmd.Output()
	if err != nil {
		return c, fmt.Errorf("%s %s: %w", args[0], args[1], err)
	}
	return c, json.Unmarshal(out, &c)
}

// newStep returns the command that runs "batch ...", "restart DIR" or "unite DIR URL...", and prints its cost.
func newStep() *cobra.Command {
	return &cobra.Command{Use: "step", Hidden: true, DisableFlagParsing: true, Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			begin := time.Now()
			var members []*member.Member
			switch args[0] {
			case "restart":
				members, err = startMembers(cmd.Context(), args[1], "127.0.0.1:0")
			case "unite":
				members, err = startMembers(cmd.Context(), filepath.Join(args[1], "consortium"), "127.0.0.1:0")
				if err == nil {
					err = uniteStep(cmd.Context(), members[0].Node, args[1], args[2:])
				}
			default:
				root := cli.Root(cli.Noun("quorate", "", batchcmd.New()))
				root.SetArgs(args)
				root.SetOut(cmd.ErrOrStderr())
				err = root.ExecuteContext(cmd.Context())
			}
			if err != nil {
				return err
			}
			return errors.Join(cli.PrintJSON(cmd.OutOrStdout(),
				cost{time.Since(begin).Seconds(), memoryMiB(os.Getpid(), "VmHWM")}), member.StopAll(members))
		}}
}
