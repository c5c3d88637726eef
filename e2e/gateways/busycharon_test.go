//go:build e2e

package gateways

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/programs/ipseclab"
)

const (
	fleetCells     = 40
	tunnelsPerCell = 10
	leastTunnels   = 300 // that are open at each revocation
	// outage is longer than the 15 seconds after which the guide says that the gateway ends a tunnel again.
	outage = 22 * time.Second

	// charon does not say which certificate a peer has used. So each of a cell's two certificates has its own address.
	firstAddress, renewedAddress = "192.0.2.2", "192.0.2.3"
)

// TestBusyCharon searches for a revoked certificate that keeps a tunnel, and for a good one that loses more tunnels
// than the guide allows. Hundreds of IKE SAs open, rekey and close all the time. The test withdraws a certificate in
// each of three ways during each kind of trouble, in a random order.
func TestBusyCharon(t *testing.T) {
	s, _ := newIPsecSite(t)
	seed := ledgertest.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	f := &fleet{site: s, random: rand.New(rand.NewPCG(seed, 1))}
	withProxy := s.lab.Gateway.Env
	troubles := []struct {
		name       string
		begin, end func()
	}{
		{"nothing fails", func() {}, func() {}},
		{"the gateway is down", func() { s.killGateway() }, func() {
			f.churnFor(outage)
			f.allowGap()
			s.gateway("strongswan")
		}},
		{"the gateway is frozen", func() {
			// The harder case is a charon without the proxy, because thieves can then still authenticate.
			s.lab.Gateway.Env = nil
			f.restartCharon()
			f.awaitGoodCells()
			testkit.Check(t, s.gatewayProcess.Signal(syscall.SIGSTOP))
		}, func() {
			f.churnFor(outage)
			testkit.Check(t, s.gatewayProcess.Signal(syscall.SIGCONT))
		}},
		{"charon has restarted", func() {
			f.restartCharon()
			f.awaitGoodCells()
		}, func() {}},
	}
	cells := random.Perm(fleetCells)
	renewed, others := cells[:len(troubles)], cells[len(troubles):]
	f.enrol(renewed)
	f.start()

	for step, i := range random.Perm(len(troubles)) {
		trouble, stolen, revoked, suspended := troubles[i], renewed[step], others[2*step], others[2*step+1]
		t.Logf("%s: revoking the first certificate of C%d, revoking C%d and suspending C%d", trouble.name, stolen,
			revoked, suspended)
		f.awaitGoodCells()
		trouble.begin()
		f.withdraw(stolen, `quorate cert revoke $OPERATOR --reason keyCompromise cell/x509/C%d.pem`)
		f.withdraw(revoked, `quorate cert revoke $VENDOR C%d/cert.pem`)
		f.withdraw(suspended, `quorate cert suspend $VENDOR C%d/cert.pem`)
		trouble.end()
		f.awaitNoWithdrawnTunnel()
		// A peer could come back while charon's answers are old.
		f.churnFor(outage)
		f.awaitNoWithdrawnTunnel()
		f.checkLosses()
		if s.lab.Gateway.Env == nil {
			s.lab.Gateway.Env = withProxy
			f.restartCharon()
		}
	}
	f.awaitGoodCells()
	s.eventually(askReady, `200 ok$`)

	log := s.run(`cat segw/charon.log`)
	for _, step := range []string{"] established between", "] rekeyed between", "received DELETE", "vici terminate"} {
		n := strings.Count(log, step)
		t.Logf("charon has logged %q %d times", step, n)
		if n == 0 {
			t.Error("that kind of step never took effect")
		}
	}
}

// A fleet is the peers of a security gateway. One charon plays them all.
type fleet struct {
	*site

	mu     sync.Mutex // held for a whole round
	random *rand.Rand
	peers  []*peer
	rounds int
}

// A peer tries to keep one IKE SA open with one certificate of a cell.
type peer struct {
	connection string
	cell       int
	address    string

	withdrawn     bool // its certificate is revoked or suspended
	reconnects    bool // in every round
	open          bool // as far as the peer knows
	lost, mayLose int  // IKE SAs that the peer has not closed itself
}

// enrol gives each cell a certificate, and the renewed cells a second one.
func (f *fleet) enrol(renewed []int) {
	var config strings.Builder
	add := func(cell int, file, address string) {
		f.run(fmt.Sprintf(`enrol C%d; mv C%[1]d/op.pem cell/x509/%s.pem; mv C%[1]d/op.key cell/private/%[2]s.key`,
			cell, file))
		for range tunnelsPerCell {
			connection, text := ipseclab.Peer(len(f.peers), file+".pem", address)
			config.WriteString(text)
			f.peers = append(f.peers, &peer{connection: connection, cell: cell, address: address})
		}
	}
	f.run(fmt.Sprintf(`deliver C{0..%d}`, fleetCells-1))
	for cell := range fleetCells {
		add(cell, fmt.Sprint("C", cell), firstAddress)
	}
	for _, cell := range renewed {
		add(cell, fmt.Sprint("renewed", cell), renewedAddress)
	}
	f.write("cell/swanctl.conf", config.String())
	testkit.Must(f.lab.Cell.Run("ip", "address", "add", renewedAddress+"/24", "dev", "link0"))
	testkit.Must(f.lab.Cell.Run("swanctl", "--load-all"))
}

// start plays rounds until the test ends.
func (f *fleet) start() {
	ctx := f.t.Context()
	var playing sync.WaitGroup
	playing.Go(func() {
		for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
			f.playRound(ctx)
		}
	})
	f.t.Cleanup(playing.Wait)
}

// playRound lets each peer take at most one step.
func (f *fleet) playRound(ctx context.Context) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rounds++
	list, err := f.lab.Cell.Run("swanctl", "--list-sas")
	if err != nil {
		f.t.Error(err)
		return
	}
	for _, p := range f.peers {
		if p.open && !strings.Contains(list, p.connection+": #") {
			// The list can miss an SA that is just being rekeyed.
			p.open = f.lab.Cell.Rekey(ctx, p.connection) == nil
			if !p.open {
				p.lost++
			}
		}
		chance := f.random.IntN(100)
		switch {
		case p.withdrawn && !p.open && chance >= 5: // A refused peer tries again only now and then.
		case !p.open, p.reconnects, !p.withdrawn && chance < 1:
			_ = f.lab.Cell.Terminate(ctx, p.connection) // It may have no SA.
			p.open = f.lab.Cell.Initiate(ctx, p.connection) == nil
		case p.withdrawn, chance < 6:
			_ = f.lab.Cell.Rekey(ctx, p.connection) // The gateway may just have ended the SA.
		}
	}
}

// churnFor lets the peers play for a time, and for one more whole round. The thieves then keep what they have.
func (f *fleet) churnFor(d time.Duration) {
	end := time.Now().Add(d)
	var last int
	testkit.Eventually(f.t, "the peers' rounds", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		if time.Now().Before(end) {
			last = f.rounds
		}
		return f.rounds > last+1
	})
	f.each(func(p *peer) { p.reconnects = false })
}

// each calls do for each peer, between two rounds.
func (f *fleet) each(do func(*peer)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.peers {
		do(p)
	}
}

// withdraw runs a command that revokes or suspends a cell's first certificate. The guide says that a renewed cell then
// loses its tunnel twice.
func (f *fleet) withdraw(cell int, command string) {
	f.each(func(p *peer) {
		switch {
		case p.cell != cell:
		case p.address == firstAddress:
			p.withdrawn = true
			// A thief tries to look newer than the revocation. Some reconnect for that, and the others rekey.
			p.reconnects = f.random.IntN(2) == 0
		default:
			p.mayLose = 2
		}
	})
	f.run(fmt.Sprintf(command, cell))
}

// allowGap records that the gateway has missed events. The guide says that a cell with a revoked certificate may then
// lose one tunnel.
func (f *fleet) allowGap() {
	f.each(func(p *peer) {
		if p.mayLose > 0 {
			p.mayLose++
		}
	})
}

// restartCharon kills the security gateway's charon and starts it again. The peers do not wait for dead peer detection.
func (f *fleet) restartCharon() {
	f.allowGap()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.site.restartCharon()
	for _, p := range f.peers {
		p.open = false
	}
}

var listedPeer = regexp.MustCompile(`(?:ESTABLISHED|REKEYING), .*\n.*\n *remote '.*ACME-C(\d+)\b.*' @ ([\d.]+)`)

// await waits until wrong returns "" for each peer. Its arguments count the security gateway's IKE SAs: those with the
// peer's certificate, and all.
func (f *fleet) await(wrong func(p *peer, own, all int) string) {
	f.t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for tick := time.Tick(time.Second); ; <-tick {
		late := time.Now().After(deadline) // f.each can wait for a long round, after which the list is old.
		listed := listedPeer.FindAllStringSubmatch(f.run(`swanctl --list-sas`), -1)
		count := map[string]int{}
		for _, match := range listed {
			count[match[1]+" "+match[2]]++
		}
		var failure string
		f.each(func(p *peer) {
			if text := wrong(p, count[fmt.Sprint(p.cell, " ", p.address)], len(listed)); text != "" {
				failure = fmt.Sprintf("C%d at %s %s", p.cell, p.address, text)
			}
		})
		if failure == "" {
			return
		}
		if late {
			f.t.Fatal(failure)
		}
	}
}

func (f *fleet) awaitGoodCells() {
	f.t.Helper()
	f.await(func(p *peer, own, all int) string {
		if !p.withdrawn && (!p.open || own == 0 || all < leastTunnels) {
			return fmt.Sprintf("is good, but has only %d of %d tunnels", own, all)
		}
		return ""
	})
}

func (f *fleet) awaitNoWithdrawnTunnel() {
	f.t.Helper()
	f.await(func(p *peer, own, _ int) string {
		if p.withdrawn && own > 0 {
			return fmt.Sprintf("is withdrawn, but keeps %d tunnels", own)
		}
		return ""
	})
}

func (f *fleet) checkLosses() {
	f.t.Helper()
	f.each(func(p *peer) {
		if !p.withdrawn && p.lost > p.mayLose {
			f.t.Fatalf("%s of the good cell C%d has lost %d tunnels, want at most %d", p.connection, p.cell, p.lost,
				p.mayLose)
		}
	})
}
