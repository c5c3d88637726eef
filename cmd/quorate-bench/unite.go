package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
)

func newBenchUnite() *cobra.Command {
	b := &uniteBench{}
	cmd := b.command(b.run, &cobra.Command{
		Use:   "unite [--devices 24000] [--json]",
		Short: "Speed and memory of copying a vendor's devices to another ledger",
		Long: `Submit one lot to a ledger with one member, and then copy it to another one as "quorate unite" does.
The time includes starting the old node, writing the new batch and comparing both ledgers. Writes stop for that
long. Its memory includes the old node, which runs in the same process.`,
		Example: "  quorate-bench unite\n  quorate-bench unite --devices 1000000 --json",
	})
	cmd.count(&b.count, "devices", benchCertificates, 1, 20_000_000, "devices to copy")
	return cmd.Command
}

// uniteFigures is what "unite --json" prints.
type uniteFigures struct {
	Devices         int     `json:"devices"`
	SubmitPerSecond float64 `json:"submit_per_second"`
	UnitePerSecond  float64 `json:"unite_per_second"`
	Ratio           float64 `json:"ratio"`
	UniteSeconds    float64 `json:"unite_seconds"`
	UnitePeakMiB    float64 `json:"unite_peak_mib"`
	SurveySeconds   float64 `json:"survey_seconds"`
}

func (r *uniteFigures) table(w table) {
	w.row("devices", "%d", r.Devices)
	w.row("batch submit", "%.0f/s", r.SubmitPerSecond)
	w.row("uniting", "%.0f/s, at most %.0f MiB with the old node", r.UnitePerSecond, r.UnitePeakMiB)
	w.row("ratio", "%.2f", r.Ratio)
	w.row("writes stop for", "%.1f s", r.UniteSeconds)
	w.row("the survey before the vote", "%.1f s", r.SurveySeconds)
}

// uniteBench is one run of "unite". Its own consortium is the old ledger, and the new one is in the subdirectory "new".
type uniteBench struct{ batchBench }

func (b *uniteBench) run() (figures, error) {
	b.members = 1
	r, there := &uniteFigures{Devices: b.count}, b.bench
	if _, err := b.onConsortium(func() (figures, error) { return nil, b.submit(r) })(); err != nil {
		return nil, err
	}
	there.dir = b.path("new")
	return there.onConsortium(func() (figures, error) {
		b.logf("uniting")
		cost, err := b.step(append([]string{"unite", b.dir}, there.urls()...)...)
		r.UniteSeconds, r.UnitePeakMiB, r.UnitePerSecond = cost.Seconds, cost.MiB, float64(b.count)/cost.Seconds
		r.Ratio = r.UnitePerSecond / r.SubmitPerSecond
		return r, err
	})()
}

// submit makes the lot, submits it to the old ledger, and surveys that.
func (b *uniteBench) submit(r *uniteFigures) error {
	line := b.path("consortium", "orgs", "acme-cells", "line.key")
	_, err := b.step("batch", "new", "--org=acme-cells", fmt.Sprintf("--range=ACME-B%08d..%d", 1, b.count),
		"--signer", line, "--out", b.path("lot.batch"), "--key-archive", b.path("keys.tar"))
	if err = cmp.Or(err, os.Remove(b.path("keys.tar"))); err != nil {
		return err
	}
	submitted, err := b.step("batch", "submit", "--node", strings.Join(b.urls(), ","),
		"--policy", b.path("consortium", bootstrap.PolicyName), "--signer", line, b.path("lot.batch"))
	org, orgErr := b.clients[0].Registry().Organisation(b.ctx, "acme-cells")
	if err := cmp.Or(err, orgErr); err != nil {
		return err
	}
	begin := time.Now()
	_, err = uniting.Survey(b.ctx, b.clients[0], org.ID, begin)
	r.SurveySeconds, r.SubmitPerSecond = time.Since(begin).Seconds(), float64(b.count)/submitted.Seconds
	return err
}

// uniteStep copies acme-cells from the old ledger to the nodes. dir is the directory of a uniteBench.
func uniteStep(ctx context.Context, old record.Reader, dir string, nodes []string) (err error) {
	there := bench{dir: filepath.Join(dir, "new")}
	var left []error
	var line record.RegisteredKey
	cfg := uniting.Config{
		Old:      old,
		Dir:      filepath.Join(dir, "united"),
		Left:     func(what, why string) { left = append(left, fmt.Errorf("%s stayed behind: %s", what, why)) },
		Progress: func(int, int) {},
		Now:      time.Now,
		Successor: func(ledger.Hash) (ledger.Signer, []byte, error) { // The vendor has one line key.
			return input.ReadSigner(there.path("consortium", "orgs", "acme-cells", "line.key"))
		},
	}
	policy, err := input.ReadPolicy(there.path("consortium", bootstrap.PolicyName))
	if err != nil {
		return err
	}
	if cfg.New, err = client.New(client.Config{Nodes: nodes, Policy: policy}); err != nil {
		return err
	}
	key, _, err := input.ReadSigner(filepath.Join(dir, "consortium", "orgs", "acme-cells", "line.key"))
	if err != nil {
		return err
	}
	id := key.KeyID()
	_, err1 := record.GetterOf(ctx, old).Into(record.KindRegistry, id[:], &line)
	org, err2 := cfg.New.Registry().Organisation(ctx, "acme-cells")
	admins, err3 := there.adminKeys("acme-cells")
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	cfg.From, cfg.To, cfg.Admins = line.Owner, org.ID, admins
	steps := []func(context.Context, uniting.Config) error{uniting.Statuses, uniting.Devices, uniting.Compare}
	for _, step := range steps {
		if err := step(ctx, cfg); err != nil {
			return err
		}
	}
	return cmp.Or(left...)
}
