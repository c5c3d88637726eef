//go:build unix

package policies

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// BenchmarkEvaluate measures what a rule with seven checks costs for each certificate, and compares that with one P-256
// verification on the same machine.
func BenchmarkEvaluate(b *testing.B) {
	text, err := os.ReadFile("testdata/rules/small-cells.star")
	if err != nil {
		b.Fatal(err)
	}
	p, c := compile(b, string(text)), cell()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		b.Fatal(err)
	}
	digest := sha256.Sum256([]byte("a certificate"))
	sig, err := ecdsa.SignASN1(rand.Reader, key, digest[:])
	if err != nil {
		b.Fatal(err)
	}
	// a tenth of a node's heap with a million certificates; without it, GC runs every 3,000 calls
	heap := make([]byte, 32<<20)
	defer runtime.KeepAlive(heap)
	const verifications = 200
	begun := cpuTime(b)
	for range verifications {
		if !ecdsa.VerifyASN1(&key.PublicKey, digest[:], sig) {
			b.Fatal("the signature does not verify")
		}
	}
	verify := float64(cpuTime(b)-begun) / verifications
	b.ReportAllocs()
	begun = cpuTime(b)
	for b.Loop() {
		if v := p.Evaluate(c); v.Code != reason.Accepted {
			b.Fatal(v)
		}
	}
	each := float64(cpuTime(b)-begun) / float64(b.N)
	b.ReportMetric(each/1000, "us/certificate")
	b.ReportMetric(verify/1000, "us/P-256-verification")
	b.ReportMetric(each/verify, "verifications/certificate")
}

// cpuTime returns the CPU time of this process so far. It includes garbage collection, and excludes other processes.
func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(syscall.TimevalToNsec(u.Utime) + syscall.TimevalToNsec(u.Stime))
}

// BenchmarkCompile measures a cost that is paid once for each text.
func BenchmarkCompile(b *testing.B) {
	text, err := os.ReadFile("testdata/rules/small-cells.star")
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		compile(b, string(text))
	}
}

// BenchmarkHostile measures the worst case of one evaluation, with rules that reach each limit.
func BenchmarkHostile(b *testing.B) {
	for _, row := range hostile {
		b.Run(row.name, func(b *testing.B) {
			p, c := compile(b, row.text), largestCandidate()
			for b.Loop() {
				p.Evaluate(c)
			}
		})
	}
}
