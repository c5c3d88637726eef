package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ledger"
)

func newBenchRevoke() *cobra.Command {
	b := &revokeBench{}
	cmd := b.command(b.onConsortium(b.run), &cobra.Command{
		Use:   "revoke [--members 4] [--samples 200] [--json]",
		Short: "Time until every member reports a revocation",
		Long: `Run a temporary consortium on this machine. Revoke certificates one at a time, each through the next
member, while polling every member by OCSP. Report the minimum, median, p90, p99 and maximum time from submission
until:

  first   one member answers "revoked"
  final   every member answers "revoked"

For comparison, the same run measures one bare Raft commit with the same storage. Each member is polled over one
connection, with a pause of one millisecond between requests. Every response's signature is verified.

Clients and members share this machine's CPUs and disk, and there is no network delay between them.`,
		Example: "  quorate-bench revoke\n  quorate-bench revoke --members 7 --json",
	})
	cmd.members(&b.members)
	cmd.count(&b.samples, "samples", 200, 1, 10_000, "certificates to revoke")
	return cmd.Command
}

// revokeFigures is the output of "quorate-bench revoke --json".
type revokeFigures struct {
	Members int `json:"members"`
	Cores   int `json:"cores"`
	Samples int `json:"samples"`

	First distribution `json:"first"` // until one member reports the revocation
	Final distribution `json:"final"` // until all members report it

	RaftCommit distribution `json:"raft_commit"`
	Ratio      float64      `json:"ratio"` // median of Final / median of RaftCommit
}

// distribution summarises durations, in milliseconds.
type distribution struct {
	Min    float64 `json:"min_ms"`
	Median float64 `json:"median_ms"`
	P90    float64 `json:"p90_ms"`
	P99    float64 `json:"p99_ms"`
	Max    float64 `json:"max_ms"`
}

// distribute sorts and summarises the samples. There must be at least one.
func distribute(took []time.Duration) distribution {
	slices.Sort(took)
	at := func(percent int) float64 {
		return float64(took[min(len(took)*percent/100, len(took)-1)].Microseconds()) / 1000
	}
	return distribution{Min: at(0), Median: at(50), P90: at(90), P99: at(99), Max: at(100)}
}

func (r *revokeFigures) table(w table) {
	fmt.Fprintf(w, "%d members, %d cores, %d revocations: ms\tMIN\tMEDIAN\tP90\tP99\tMAX\n",
		r.Members, r.Cores, r.Samples)
	for _, row := range []struct {
		what string
		distribution
	}{
		{"first member", r.First},
		{"every member", r.Final},
		{"one bare Raft commit", r.RaftCommit},
	} {
		fmt.Fprintf(w, "%s\t%.1f\t%.1f\t%.1f\t%.1f\t%.1f\n", row.what, row.Min, row.Median, row.P90, row.P99, row.Max)
	}
	fmt.Fprintf(w, "final / bare Raft, medians\t\t%.1f\n", r.Ratio)
}

// revokeBench is one run of "quorate-bench revoke".
type revokeBench struct {
	bench
	samples int

	admins     []ledger.Signer
	responders []*x509.Certificate // one per member
}

// revokePoll is the pause between a member's response and the next request to it.
const revokePoll = time.Millisecond

func (b *revokeBench) run() (_ figures, err error) {
	if err := b.readKeys(); err != nil {
		return nil, err
	}
	ders, indexes, err := b.publish(b.samples + 1)
	if err != nil {
		return nil, err
	}
	bare, err := newRaftBaseline(b.path("raft"), b.members, nil)
	if err != nil {
		return nil, err
	}
	defer bare.Close()
	var first, final, commits []time.Duration
	for i, der := range ders {
		raw, err := b.revocation(der, indexes[i])
		if err != nil {
			return nil, err
		}
		begin := time.Now()
		if err := bare.Commit(raw); err != nil {
			return nil, err
		}
		commit := time.Since(begin)
		took, err := b.revoke(i, der, raw)
		if err != nil {
			return nil, fmt.Errorf("revocation %d: %w", i, err)
		}
		if i == 0 {
			continue // The first sample is a warm-up.
		}
		first, final = append(first, slices.Min(took)), append(final, slices.Max(took))
		commits = append(commits, commit)
	}
	r := &revokeFigures{
		Members:    b.members,
		Cores:      runtime.NumCPU(),
		Samples:    b.samples,
		First:      distribute(first),
		Final:      distribute(final),
		RaftCommit: distribute(commits),
	}
	r.Ratio = r.Final.Median / r.RaftCommit.Median
	return r, nil
}

func (b *revokeBench) readKeys() (err error) {
	if b.admins, err = b.adminKeys("acme-cells"); err == nil {
		b.responders, err = b.readResponders()
	}
	return err
}

func (b *revokeBench) revocation(der []byte, index uint64) ([]byte, error) {
	return b.signed([][]byte{
		ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeCertificate,
			Target: keyOf(der), LogIndex: &index, Reason: ledger.Superseded}),
	}, b.admins...)
}

// revoke submits a revocation to one member. It returns the time from then until each member reports it.
func (b *revokeBench) revoke(i int, der, raw []byte) ([]time.Duration, error) {
	request, err := statusRequest(der, der)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	for at := range b.running { // Open the connections and check the status before timing starts.
		got, _, err := b.ask(ctx, at, request)
		if err != nil {
			return nil, err
		}
		if got.Status != xocsp.Good {
			return nil, fmt.Errorf("%s: got OCSP status %d, want good", b.running[at].Name, got.Status)
		}
	}
	observed, errs := make([]time.Duration, len(b.running)), make([]error, len(b.running)+1)
	begin := time.Now()
	var wg sync.WaitGroup
	wg.Go(func() {
		if _, errs[len(b.running)] = b.submit(i, raw); errs[len(b.running)] != nil {
			cancel()
		}
	})
	for at := range b.running {
		wg.Go(func() { observed[at], errs[at] = b.watch(ctx, at, request, begin) })
	}
	wg.Wait()
	return observed, errors.Join(errs...)
}

// watch polls one member until it reports the revocation, and returns the time since begin.
func (b *revokeBench) watch(
	ctx context.Context, at int, request []byte, begin time.Time,
) (took time.Duration, err error) {
	err = poll(ctx, revokePoll, func() (bool, error) {
		got, when, err := b.ask(ctx, at, request)
		if err != nil {
			return false, err
		}
		took = when.Sub(begin)
		return got.Status == xocsp.Revoked && got.RevocationReason == xocsp.Superseded, nil
	})
	if err != nil {
		return 0, fmt.Errorf("waiting for %s to report the revocation: %w", b.running[at].Name, err)
	}
	return took, nil
}

// ask sends an OCSP request to a member and verifies the response's signature. It also returns the time of arrival.
func (b *revokeBench) ask(ctx context.Context, at int, request []byte) (*xocsp.Response, time.Time, error) {
	host := b.running[at].URL[len("http://"):]
	_, body, err := askOCSP(ctx, http.MethodPost, host, request)
	if err != nil {
		return nil, time.Time{}, err
	}
	when := time.Now()
	got, err := xocsp.ParseResponse(body, b.responders[at])
	return got, when, err
}
