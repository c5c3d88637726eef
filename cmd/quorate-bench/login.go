package main

import (
	"context"
	"fmt"
	"net/http"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

const (
	maxVisitors    = 1024 // subscribers who sign in
	enrolmentBatch = 1000 // subscribers in one request
)

// loginBench measures an operator's OpenID Connect provider against the library that it is built on.
type loginBench struct {
	serviceBench
	subscribers int
	// visitors queues the subscribers who sign in. A client takes one out for a login, so no phone has two requests.
	visitors chan *subscriber.Subscriber
}

func newBenchLogin() *cobra.Command {
	b := &loginBench{}
	cmd := b.command(b.onSeparateNodes(b.run), &cobra.Command{
		Use:   "login [--subscribers 100000] [--clients 64] [--sync-delay 10ms] [--json]",
		Short: "Complete logins per second, beside the bare OpenID Connect library",
		Long: `Run a consortium and an operator's service, each in a process of its own. Enrol the subscribers, and sign
some of them in by CIBA and by the code flow. In turns, measure the same flows against the bare library, which runs
in another process, keeps its state in memory and approves everything. Each rate is the median of its turns.

With --sync-delay, the members and the service get a slow disk, and the benchmark counts their syncs.
docs/reference/performance.md has the details.`,
		Example: "  quorate-bench login\n  quorate-bench login --subscribers 1000 --turns 1 --json",
	})
	cmd.count(&b.members, "members", 1, 1, ledger.MaxMembers,
		"members of the consortium; only enrolments and first logins need them")
	cmd.count(&b.subscribers, "subscribers", 100_000, 1, 10_000_000, "subscribers to enrol")
	cmd.count(&b.concurrency, "clients", 64, 1, 1000, "logins at the same time")
	cmd.count(&b.perTurn, "logins", 512, 1, 100_000, "logins for each flow in each turn")
	cmd.count(&b.turns, "turns", 3, 1, 20, "turns of each flow")
	cmd.checks = append(cmd.checks, func() error { return checkRange("clients", b.concurrency, 1, b.subscribers) })
	return cmd.Command
}

// loginFigures is what "quorate-bench login --json" prints. Memory and CPU figures are 0 where the system has no /proc.
type loginFigures struct {
	Members              int       `json:"members"`
	Cores                int       `json:"cores"`
	Clients              int       `json:"clients"`
	Subscribers          int       `json:"subscribers"`
	EnrolmentsPerSecond  float64   `json:"enrolments_per_second"`
	FirstLoginsPerSecond float64   `json:"first_logins_per_second"` // by CIBA; each writes a consent to the ledger
	CIBA                 loginFlow `json:"ciba"`
	Code                 loginFlow `json:"code_flow"`
	LedgerEntries        uint64    `json:"ledger_entries"` // that the log gained during the turns
	ServicePeakMiB       float64   `json:"service_peak_mib"`
}

// A loginFlow compares the service with the bare library in one flow.
type loginFlow struct {
	Service  issuance `json:"service"`
	Bare     issuance `json:"bare"`
	Ratio    float64  `json:"ratio"`     // the service's rate / the library's rate
	CPURatio float64  `json:"cpu_ratio"` // the library's CPU time / the service's, both with their clients
}

func (f *loginFlow) compare() {
	f.Ratio = f.Service.PerSecond / f.Bare.PerSecond
	if f.Service.cpuMS() > 0 {
		f.CPURatio = (f.Bare.cpuMS() + f.Bare.ClientMS) / (f.Service.cpuMS() + f.Service.ClientMS)
	}
}

func (r *loginFigures) table(w table) {
	flow := func(name string, f loginFlow) {
		f.Service.rows(w, name)
		f.Bare.rows(w, name+": bare library")
		w.row(name+": ratio", "%.2f; by CPU time %.2f", f.Ratio, f.CPURatio)
	}
	w.row("members, cores, clients, subscribers", "%d, %d, %d, %d", r.Members, r.Cores, r.Clients, r.Subscribers)
	w.row("enrolments", "%.0f/s", r.EnrolmentsPerSecond)
	w.row("first logins, with a new consent", "%.0f/s", r.FirstLoginsPerSecond)
	flow("CIBA", r.CIBA)
	flow("code flow", r.Code)
	w.row("log entries written during the turns", "%d", r.LedgerEntries)
	w.row("peak memory of the service", "%.0f MiB", r.ServicePeakMiB)
}

func (b *loginBench) run() (_ figures, err error) {
	r := &loginFigures{Members: b.members, Cores: runtime.NumCPU(), Clients: b.concurrency, Subscribers: b.subscribers}
	service, err := b.startService()
	if err != nil {
		return nil, fmt.Errorf("starting the service: %w", err)
	}
	defer service.stop()
	app, err := b.prepare(service, r)
	if err != nil {
		return nil, err
	}
	bare, credentials, err := startBare(b.ctx, service.web)
	if err != nil {
		return nil, fmt.Errorf("starting the bare library: %w", err)
	}
	defer bare.stop()
	bareApp, err := newLoginApp(b.ctx, credentials, service.web)
	if err != nil {
		return nil, err
	}
	r.LedgerEntries, err = b.measureLogins([]workload{
		{"CIBA", service.process, b.byVisitor(app.ciba), &r.CIBA.Service},
		{"bare CIBA", bare, byNobody(bareApp.ciba), &r.CIBA.Bare},
		{"code flow", service.process, b.byVisitor(app.codeFlow), &r.Code.Service},
		{"bare code flow", bare, byNobody(bareApp.codeFlow), &r.Code.Bare}})
	r.CIBA.compare()
	r.Code.compare()
	r.ServicePeakMiB = service.peakMiB()
	return r, err
}

// measureLogins runs the workloads and returns how many entries the log gained meanwhile.
func (b *loginBench) measureLogins(workloads []workload) (uint64, error) {
	_, before, err := b.clients[0].Checkpoint(b.ctx)
	if err != nil {
		return 0, err
	}
	if err := b.measure(workloads); err != nil {
		return 0, err
	}
	_, after, err := b.clients[0].Checkpoint(b.ctx)
	if err != nil {
		return 0, err
	}
	return after.Size - before.Size, nil
}

// prepare enrols the subscribers, registers an app, and has each visitor consent to it.
func (b *loginBench) prepare(s *serviceProcess, r *loginFigures) (*loginApp, error) {
	api, err := admin.Open(s.adminFile)
	if err != nil {
		return nil, err
	}
	b.logf("enrolling %s", cli.Count(b.subscribers, "subscriber"))
	begin := time.Now()
	if err := b.enrol(s, api); err != nil {
		return nil, err
	}
	r.EnrolmentsPerSecond = float64(b.subscribers) / time.Since(begin).Seconds()

	var credentials oidc.Client
	registration := oidc.Registration{Name: "Benchmark", RedirectURIs: []string{loginRedirect}, CIBA: true}
	if err := api.Call(b.ctx, http.MethodPost, signin.AppsPath, registration, &credentials); err != nil {
		return nil, fmt.Errorf("registering the app: %w", err)
	}
	app, err := newLoginApp(b.ctx, credentials, s.web)
	if err != nil {
		return nil, err
	}
	n := len(b.visitors)
	b.logf("first logins of %s; the service has needed %.0f MiB so far", cli.Count(n, "subscriber"), s.peakMiB())
	begin = time.Now()
	err = b.issue(workload{name: "first login", request: b.byVisitor(app.ciba)}, n)
	r.FirstLoginsPerSecond = float64(n) / time.Since(begin).Seconds()
	return app, err
}

func phoneNumber(i int) string { return fmt.Sprintf("+86138%08d", i) }

// enrol registers all subscribers through the admin API, each with a key of their own. The visitors are spread evenly
// among them.
func (b *loginBench) enrol(s *serviceProcess, api *admin.Client) error {
	b.visitors = make(chan *subscriber.Subscriber, min(b.subscribers, maxVisitors))
	stride := b.subscribers / cap(b.visitors)
	var next atomic.Int64
	send := func(ctx context.Context, _ int) error {
		var batch []person.Enrolment
		end := int(next.Add(enrolmentBatch))
		for i := end - enrolmentBatch; i < min(end, b.subscribers); i++ {
			key, err := newP256()
			if err != nil {
				return err
			}
			e := person.Enrolment{
				Phone:  phoneNumber(i),
				Claims: map[string]any{"name": fmt.Sprintf("Subscriber %d", i)},
			}
			if e.Possession, err = person.ProvePossession(key, e.Phone); err != nil {
				return err
			}
			if batch = append(batch, e); i%stride == 0 && i/stride < cap(b.visitors) {
				client, err := phone.New(phone.Config{Issuer: s.issuer, Card: key, HTTP: s.web})
				if err != nil {
					return err
				}
				b.visitors <- &subscriber.Subscriber{Number: e.Phone, Phone: client}
			}
		}
		return subscriber.EnrolAll(ctx, api, batch...)
	}
	// Three requests at a time keep this process, the database and the ledger busy together.
	senders := serviceBench{bench: b.bench, concurrency: 3}
	return senders.issue(workload{name: "enrolment", request: send}, (b.subscribers+enrolmentBatch-1)/enrolmentBatch)
}

// A flowFunc completes one login.
type flowFunc func(context.Context, *subscriber.Subscriber) error

func (b *loginBench) byVisitor(flow flowFunc) requestFunc {
	return func(ctx context.Context, _ int) error {
		who := <-b.visitors
		defer func() { b.visitors <- who }()
		return flow(ctx, who)
	}
}

func byNobody(flow flowFunc) requestFunc {
	return func(ctx context.Context, _ int) error { return flow(ctx, nil) }
}
