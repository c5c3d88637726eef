package main

import (
	"errors"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

func newBenchDistance() *cobra.Command {
	b := &distanceBench{}
	cmd := b.command(b.run, &cobra.Command{
		Use:   "distance [--round-trip 50ms] [--samples 20] [--devices 24000] [--json]",
		Short: "What the distance between members costs",
		Long: `Run a temporary consortium whose members reach each other through proxies that delay TCP. The proxies do not
limit throughput, and clients are next to their member. Measure each of these without the delay, and then with it:

  receipt     from submitting one certificate until its receipt arrives
  revocation  from submitting a revocation until every member answers "revoked"
  Raft        one bare Raft commit, through the same kind of proxies
  batch       "quorate batch submit" at a follower, until the receipts are on disk
  singles     256 clients at a follower, with one certificate in each transaction

The number of round trips is the difference between the two medians, divided by --round-trip. The protocol needs 2.5
at the leader and 3 at a follower. A bare Raft commit needs one.`,
		Example: "  quorate-bench distance\n  quorate-bench distance --round-trip 200ms --json",
	})
	cmd.count(&b.members, "members", bootstrap.DefaultMembers, 2, ledger.MaxMembers, "members of the consortium")
	cmd.count(&b.samples, "samples", 20, 1, 10_000, "repetitions of each latency measurement")
	cmd.count(&b.batchSize, "devices", benchCertificates, 10, 1_000_000, "devices in a batch; a tenth as many submit singly")
	cmd.Flags().DurationVar(&b.roundTrip, "round-trip", 50*time.Millisecond, "round-trip time between any two members")
	cmd.checks = append(cmd.checks, func() error {
		return checkRange("round-trip", b.roundTrip, time.Millisecond, 300*time.Millisecond)
	})
	return cmd.Command
}

// distanceFigures is the output of "quorate-bench distance --json".
type distanceFigures struct {
	Members     int     `json:"members"`
	RoundTripMS float64 `json:"round_trip_ms"`

	ReceiptAtLeader      delayedLatency `json:"receipt_at_leader"`
	ReceiptAtFollower    delayedLatency `json:"receipt_at_follower"`
	RevocationAtLeader   delayedLatency `json:"revocation_at_leader"`
	RevocationAtFollower delayedLatency `json:"revocation_at_follower"`
	RaftCommit           delayedLatency `json:"raft_commit"`

	Batch   delayedRate `json:"batch"`
	Singles delayedRate `json:"singles"`
}

type delayedLatency struct {
	Near       distribution `json:"near"`
	Far        distribution `json:"far"`
	RoundTrips float64      `json:"round_trips"`
}

type delayedRate struct {
	NearPerSecond float64 `json:"near_per_second"`
	FarPerSecond  float64 `json:"far_per_second"`
	Ratio         float64 `json:"ratio"`
}

func (r *distanceFigures) table(w table) {
	fmt.Fprintf(w, "%d members, %.0f ms round trip\tNO DELAY\tDELAY\tP90\tROUND TRIPS\n", r.Members, r.RoundTripMS)
	latency := func(what string, l delayedLatency) {
		w.row(what, "%.1f ms\t%.1f ms\t%.1f ms\t%.2f", l.Near.Median, l.Far.Median, l.Far.P90, l.RoundTrips)
	}
	latency("receipt at the leader", r.ReceiptAtLeader)
	latency("receipt at a follower", r.ReceiptAtFollower)
	latency("revocation at the leader", r.RevocationAtLeader)
	latency("revocation at a follower", r.RevocationAtFollower)
	latency("one bare Raft commit", r.RaftCommit)
	w.row("", "\t\t\tRATIO")
	w.row("batch submit", "%.0f/s\t%.0f/s\t\t%.2f", r.Batch.NearPerSecond, r.Batch.FarPerSecond, r.Batch.Ratio)
	w.row("single certificates", "%.0f/s\t%.0f/s\t\t%.2f", r.Singles.NearPerSecond, r.Singles.FarPerSecond,
		r.Singles.Ratio)
}

// distanceBench is one run of "quorate-bench distance".
type distanceBench struct {
	revokeBench
	batchSize int
	roundTrip time.Duration
	line      delayLine
	lots      int // the batches so far
}

func (b *distanceBench) run() (_ figures, err error) {
	defer func() { err = errors.Join(err, member.StopAll(b.running), b.line.close()) }()
	if err := b.startBehindProxies(); err != nil {
		return nil, err
	}
	r := &distanceFigures{Members: b.members, RoundTripMS: 1000 * b.roundTrip.Seconds()}
	if err := b.latencies(r); err != nil {
		return nil, fmt.Errorf("measuring latency: %w", err)
	}
	if r.Batch, err = b.rates(b.batchRate); err != nil {
		return nil, fmt.Errorf("submitting a batch: %w", err)
	}
	r.Singles, err = b.rates(b.singleRate)
	return r, err
}

// startBehindProxies creates and starts a consortium whose members know only the addresses of each other's proxies.
func (b *distanceBench) startBehindProxies() error {
	if err := errors.Join(b.create(), b.open()); err != nil {
		return err
	}
	names, proxies := b.consortium.Set.Names(), map[string]string{}
	listeners := make([]net.Listener, len(names))
	for i, name := range names {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		listeners[i] = l
		if proxies[name], err = b.line.to(l.Addr().String()); err != nil {
			return err
		}
	}
	devnet.ShareProcessors(b.members)
	started := make([]*member.Member, len(names))
	err := inParallel(len(names), len(names), func(i int) (err error) {
		started[i], err = b.startMember(names[i], listeners[i], proxies)
		return err
	})
	if b.running = slices.DeleteFunc(started, func(m *member.Member) bool { return m == nil }); err != nil {
		return err
	}
	for _, name := range names {
		chain, err := input.ReadChain(bootstrap.MemberPath(b.consortium.Dir, name, bootstrap.ResponderFile))
		if err != nil {
			return err
		}
		b.responders = append(b.responders, chain[0])
	}
	b.admins, err = b.adminKeys("acme-cells")
	return errors.Join(err, b.connect())
}

func (b *distanceBench) startMember(name string, l net.Listener, peers map[string]string) (*member.Member, error) {
	file, err := member.ReadConfig(bootstrap.MemberPath(b.consortium.Dir, name, bootstrap.ConfigName))
	if err != nil {
		return nil, err
	}
	file.Listen, file.ListenPeers, file.Monitor = "127.0.0.1:0", "", ""
	file.Peers, file.FixedPeers = peers, slices.Collect(maps.Keys(peers))
	file.NoConsole, file.Limits.ClientRate = true, 1_000_000 // All simulated clients have one address.
	cfg, err := file.MemberConfig()
	if err != nil {
		return nil, err
	}
	cfg.Peers, cfg.Now, cfg.Log = l, time.Now, bootstrap.QuietLog()
	return member.Start(b.ctx, cfg)
}

// position returns the index of the leader plus offset among the running members. An offset of 1 gives a follower.
func (b *distanceBench) position(offset int) (at int, err error) {
	err = poll(b.ctx, 10*time.Millisecond, func() (bool, error) {
		health, err := b.running[0].Node.Health(b.ctx)
		at = slices.IndexFunc(b.running, func(m *member.Member) bool { return m.Name == health.Orderer.Leader })
		return at >= 0, err
	})
	return (at + offset) % len(b.running), err
}

// latencies measures each latency without the delay, and then with it.
func (b *distanceBench) latencies(r *distanceFigures) error {
	bare, err := newRaftBaseline(b.path("raft"), b.members, b.line.to)
	if err != nil {
		return err
	}
	defer bare.Close()
	rows := []*delayedLatency{
		&r.ReceiptAtLeader, &r.RevocationAtLeader, &r.ReceiptAtFollower, &r.RevocationAtFollower, &r.RaftCommit,
	}
	for _, roundTrip := range []time.Duration{0, b.roundTrip} {
		b.logf("latencies with a round trip of %v", roundTrip)
		b.line.set(roundTrip)
		samples := make([][]time.Duration, len(rows))
		for range b.samples {
			took, err := b.sample(bare)
			if err != nil {
				return err
			}
			for i := range rows {
				samples[i] = append(samples[i], took[i])
			}
		}
		for i, row := range rows {
			row.Near, row.Far = row.Far, distribute(samples[i])
			row.RoundTrips = (row.Far.Median - row.Near.Median) / r.RoundTripMS
		}
	}
	return nil
}

// sample returns the times for a receipt and a revocation at the leader, the same at a follower, and a Raft commit.
func (b *distanceBench) sample(bare *raftBaseline) (took []time.Duration, _ error) {
	ders, err := b.devices(2)
	if err != nil {
		return nil, err
	}
	var raw []byte
	for offset, der := range ders {
		at, err := b.position(offset)
		if err != nil {
			return nil, err
		}
		if raw, err = b.transaction([][]byte{der}); err != nil {
			return nil, err
		}
		b.pause()
		begin := time.Now()
		res, _, err := submitForReceipt(&b.bench, b.clients[at], raw)
		if err != nil {
			return nil, err
		}
		receipt := time.Since(begin)
		if raw, err = b.revocation(der, res.Verdicts[0].LogIndex); err != nil {
			return nil, err
		}
		if err := b.awaitHeight(res.Height); err != nil {
			return nil, err
		}
		b.pause()
		reported, err := b.revoke(at, der, raw)
		if err != nil {
			return nil, err
		}
		took = append(took, receipt, slices.Max(reported))
	}
	begin := time.Now()
	err = bare.Commit(raw)
	return append(took, time.Since(begin)), err
}

// pause lets the consortium become idle. Its length is random, so that the samples meet each timer in every phase.
func (b *distanceBench) pause() {
	time.Sleep(b.line.oneWay() + mathrand.N(20*b.line.oneWay()+time.Millisecond))
}

// rates measures a rate at a follower without the delay, and then with it.
func (b *distanceBench) rates(rate func(at int) (float64, error)) (r delayedRate, _ error) {
	for _, roundTrip := range []time.Duration{0, b.roundTrip} {
		b.line.set(roundTrip)
		at, err := b.position(1)
		if err != nil {
			return r, err
		}
		r.NearPerSecond = r.FarPerSecond
		if r.FarPerSecond, err = rate(at); err != nil {
			return r, err
		}
		b.logf("%.0f certificates/s with a round trip of %v", r.FarPerSecond, roundTrip)
	}
	r.Ratio = r.FarPerSecond / r.NearPerSecond
	return r, nil
}

// batchRate makes a batch, and submits it to one member.
func (b *distanceBench) batchRate(at int) (float64, error) {
	b.lots++
	lot := fmt.Sprint("lot", b.lots)
	if _, err := newBatch(&b.bench, lot, (b.lots-1)*b.batchSize+1, b.batchSize); err != nil {
		return 0, err
	}
	submitted, err := submitBatch(&b.bench, lot, b.running[at].URL)
	return float64(b.batchSize) / submitted.Seconds, err
}

// singleRate submits certificates to one member, each in a transaction of its own.
func (b *distanceBench) singleRate(at int) (float64, error) {
	txs, err := singles(&b.bench, b.batchSize/10)
	if err != nil {
		return 0, err
	}
	clients, err := deviceClients(&b.bench, b.running[at].URL, singleClients)
	if err != nil {
		return 0, err
	}
	took, err := loadSingles(&b.bench, clients, txs)
	return float64(len(txs)) / took.Seconds(), err
}
