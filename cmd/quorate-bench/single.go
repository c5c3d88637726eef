package main

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// singleClients is the number of devices that submit at the same time.
const singleClients = 256

func newBenchSingle() *cobra.Command {
	b := &singleBench{}
	cmd := b.command(b.run, &cobra.Command{
		Use:   "single [--clients 256] [--certs 10000] [--turns 3] [--json]",
		Short: "The cost of one certificate in each transaction",
		Long: `Run one member in a process of its own, and publish certificates in two ways, in turns:

  single  Each client submits a transaction with one certificate, fetches its receipt, and repeats.
  batch   Four clients submit full transactions, and fetch no receipts.

Report the median rate and the member's CPU time for a certificate. The CPU time is reported only on Linux.`,
		Example: "  quorate-bench single\n  quorate-bench single --clients 1 --certs 500 --json",
	})
	cmd.count(&b.concurrency, "clients", singleClients, 1, 512, "concurrent clients")
	cmd.count(&b.perTurn, "certs", 10_000, 1, 1_000_000, "certificates of each kind in a turn")
	cmd.count(&b.turns, "turns", 3, 1, 1000, "repetitions of the measurement")
	cmd.Flags().StringVar(&b.profileFile, "cpuprofile", "",
		"write the member's CPU profile for further single certificates to this file")
	cmd.AddCommand(childCommand("member", 3, profiledMemberChild))
	return cmd.Command
}

// profiledMemberChild is like memberChild, and serves CPU profiles at the address in the third argument.
func profiledMemberChild(cmd *cobra.Command, args []string) (stop func() error, _ error) {
	if _, err := serve(&http.Server{Addr: args[2], Handler: http.HandlerFunc(pprof.Profile)}); err != nil {
		return nil, err
	}
	return memberChild(cmd, args)
}

// singleFigures is the output of "quorate-bench single --json".
type singleFigures struct {
	Clients int `json:"clients"`
	Cores   int `json:"cores"`

	SinglePerSecond float64 `json:"single_per_second"`
	BatchPerSecond  float64 `json:"batch_per_second"`

	SingleCPUMicroseconds float64 `json:"single_cpu_us"`
	BatchCPUMicroseconds  float64 `json:"batch_cpu_us"`
	CPURatio              float64 `json:"cpu_ratio"` // single / batch; 0 if the CPU time is not available
}

func (r *singleFigures) table(w table) {
	w.row("clients, cores", "%d, %d", r.Clients, r.Cores)
	w.row("one certificate in each transaction", "%.0f/s, %.0f us of the member's CPU time each",
		r.SinglePerSecond, r.SingleCPUMicroseconds)
	w.row("full transactions", "%.0f/s, %.0f us", r.BatchPerSecond, r.BatchCPUMicroseconds)
	w.row("ratio of the CPU times", "%.2f", r.CPURatio)
}

// singleBench is one run of "quorate-bench single".
type singleBench struct {
	bench
	concurrency, perTurn, turns int
	profileFile                 string

	member  *process
	senders []*client.Client
}

func (b *singleBench) run() (figures, error) {
	b.members = 1
	at, err := freeport.Find(2)
	if err := errors.Join(err, b.create(), b.open()); err != nil {
		return nil, err
	}
	cmd, err := selfCommand("single", "member", b.consortium.Dir, at[0], at[1])
	if err != nil {
		return nil, err
	}
	url := "http://" + at[0]
	if b.member, err = startProcess(b.ctx, cmd, outbound.Named(), url+"/readyz"); err != nil {
		return nil, err
	}
	defer b.member.stop()
	if b.senders, err = deviceClients(&b.bench, url, b.concurrency); err != nil {
		return nil, err
	}
	b.clients = b.senders
	r, err := b.measure()
	if err == nil && b.profileFile != "" {
		err = b.profile("http://" + at[1] + "/?seconds=30")
	}
	return r, err
}

func (b *singleBench) measure() (*singleFigures, error) {
	var costs [2][]float64
	rates, err := compare(b.turns, func(side int) (float64, error) {
		done, err := b.turn(side == 0)
		costs[side] = append(costs[side], done.cpuMicroseconds())
		b.logf("%s: %.0f/s, %.0f us", []string{"single", "batch"}[side], done.perSecond(), done.cpuMicroseconds())
		return done.perSecond(), err
	})
	if err != nil {
		return nil, err
	}
	r := &singleFigures{Clients: b.concurrency, Cores: runtime.NumCPU(),
		SingleCPUMicroseconds: median(costs[0][1:]), BatchCPUMicroseconds: median(costs[1][1:])}
	r.SinglePerSecond, r.BatchPerSecond, _ = rates.medians()
	if r.BatchCPUMicroseconds > 0 {
		r.CPURatio = r.SingleCPUMicroseconds / r.BatchCPUMicroseconds
	}
	return r, nil
}

// turn publishes new certificates, either singly or in full transactions, and returns the member's effort.
func (b *singleBench) turn(singly bool) (done loaded, err error) {
	var txs [][]byte
	if singly {
		txs, err = singles(&b.bench, b.perTurn)
	} else {
		_, txs, err = b.publications(b.perTurn)
	}
	if err != nil {
		return done, err
	}
	before := b.member.cpuTime()
	if singly {
		done.wall, err = loadSingles(&b.bench, b.senders, txs)
	} else {
		done.wall, err = b.load(txs)
	}
	done.answers, done.cpu = b.perTurn, b.member.cpuTime()-before
	return done, err
}

// profile submits single certificates until the member has returned a CPU profile from url.
func (b *singleBench) profile(url string) error {
	saved := make(chan error, 1)
	go func() {
		raw, err := outbound.Get(b.ctx, newWebClient(nil, 1), url, maxBody)
		if err == nil {
			err = os.WriteFile(b.profileFile, raw, 0o600)
		}
		saved <- err
	}()
	for len(saved) == 0 {
		if _, err := b.turn(true); err != nil {
			return err
		}
	}
	return <-saved
}

// singles returns n transactions that each publish one new certificate.
func singles(b *bench, n int) ([][]byte, error) {
	txs, err := b.devices(n)
	if err != nil {
		return nil, err
	}
	_, err = onAllCores(n, func(i int) (err error) {
		txs[i], err = b.transaction(txs[i : i+1])
		return err
	})
	return txs, err
}

// deviceClients returns n clients of the node at url, each with a connection of its own. On Linux they also have their
// own loopback addresses, because a node limits the concurrent requests of each address.
func deviceClients(b *bench, url string, n int) ([]*client.Client, error) {
	clients := make([]*client.Client, n)
	for i := range clients {
		dialer := &net.Dialer{}
		if runtime.GOOS == "linux" {
			dialer.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 1, byte(i/250), byte(1+i%250))}
		}
		var err error
		clients[i], err = client.New(client.Config{Nodes: []string{url}, Policy: b.consortium.Set.Policy(0),
			HTTP: &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext}}})
		if err != nil {
			return nil, err
		}
	}
	return clients, nil
}

// loadSingles lets each client submit one transaction at a time, and returns the time until all have their receipts.
func loadSingles(b *bench, clients []*client.Client, txs [][]byte) (time.Duration, error) {
	idle := make(chan *client.Client, len(clients))
	for _, c := range clients {
		idle <- c
	}
	begin := time.Now()
	err := inParallel(len(clients), len(txs), func(i int) error {
		c := <-idle
		defer func() { idle <- c }()
		_, _, err := submitForReceipt(b, c, txs[i])
		return err
	})
	return time.Since(begin), err
}

// submitForReceipt submits a transaction with one certificate, and fetches the receipt without verifying it.
func submitForReceipt(b *bench, c *client.Client, raw []byte) (res ledger.Result, receipt []byte, err error) {
	if res, err = b.submitWith(c, reason.Accepted, raw); err != nil {
		return res, nil, err
	}
	if receipt, err = c.Receipt(b.ctx, res.Verdicts[0].LogIndex); err != nil {
		return res, nil, fmt.Errorf("fetching a receipt: %w", err)
	}
	return res, receipt, nil
}
