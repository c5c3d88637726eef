//go:build unix

package state_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
)

// skipSignatures skips signature verification, which is the baseline that the other costs are compared with.
type skipSignatures struct{ state.Direct }

func (skipSignatures) Operation(_ ledger.Hash, body []byte) *state.Examined {
	x := state.Examine(body)
	x.KnownSelfSigned()
	return x
}

func (skipSignatures) Transaction([]byte, ledger.Signature) bool { return true }

// full is the number of certificates in each measured block.
const full = 800

// fullBlock returns the encoding of a full next block. Its certificates use P-256 and are valid for a year, so the rule
// of BenchmarkRule accepts them.
func fullBlock(x *chain) []byte {
	var bodies [][]byte
	for i := range full {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			x.t.Fatal(err)
		}
		der := issue(x.t, key, fmt.Sprintf("ACME-%d", i), []string{fmt.Sprintf("acme-%d.%s", i, dns)},
			x.now.AddDate(1, 0, 0))
		bodies = append(bodies, ledgertest.Publish(der))
	}
	signed := x.next(x.tx(bodies, "acme-cells/line"))
	return ledger.EncodeBlock(signed.Signed, nil, signed.Txs)
}

// executeFull executes a full block and returns the CPU time that it took. This includes garbage collection, and
// excludes other processes.
func executeFull(x *chain, raw []byte) time.Duration {
	begun := cpuTime(x.t)
	block, err := ledger.ParseBlock(raw)
	if err != nil {
		x.t.Fatal(err)
	}
	e, err := state.Execute(x.head, block, skipSignatures{facts})
	if err != nil || len(e.Entries) != full+2 {
		x.t.Fatal(err, "or a certificate was refused")
	}
	return cpuTime(x.t) - begun
}

func cpuTime(t testing.TB) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(syscall.TimevalToNsec(u.Utime) + syscall.TimevalToNsec(u.Stime))
}

// microsPerCertificate returns the microseconds per certificate, given the total time of b.N full blocks.
func microsPerCertificate(b *testing.B, all time.Duration) float64 {
	return float64(all.Nanoseconds()) / 1000 / float64(b.N) / full
}

// BenchmarkExecute measures the execution of a full block, from its bytes to its entries and records, without signature
// verification.
func BenchmarkExecute(b *testing.B) {
	x := start(b, 4, plenty, nil)
	raw := fullBlock(x)
	b.ReportAllocs()
	for b.Loop() {
		executeFull(x, raw)
	}
	b.ReportMetric(microsPerCertificate(b, b.Elapsed()), "us/certificate")
}

// BenchmarkRule reports the time that an admission rule with seven checks adds to each certificate, including the
// preparation of its input. The target is 10 us. The benchmark in package policies measures the rule alone.
func BenchmarkRule(b *testing.B) {
	text, err := os.ReadFile("../../policies/testdata/rules/small-cells.star")
	if err != nil {
		b.Fatal(err)
	}
	free, ruled := start(b, 4, plenty, nil), start(b, 4, plenty, nil)
	ruled.wantState(ruled.decide(ruled.proposal(1, ruleBody(1, nil, string(text), ""))), ledger.ProposalInForce)
	without, with := fullBlock(free), fullBlock(ruled)
	heap := make([]byte, 32<<20) // makes garbage collection about as rare as in a node
	defer runtime.KeepAlive(heap)
	var added time.Duration
	for b.Loop() { // alternate, so that load on the machine affects both equally
		added -= executeFull(free, without)
		added += executeFull(ruled, with)
	}
	b.ReportMetric(microsPerCertificate(b, added), "us/certificate-for-the-rule")
	b.ReportMetric(10, "us/certificate-bound")
}
