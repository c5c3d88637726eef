package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
)

const (
	loadTime    = 3 * time.Second // of one rate
	ocspSample  = 180_000         // certificates; a third for the warm-up, and the rest for the load
	authSample  = 200             // certificates that a gateway meets
	revocations = 100
	enrolments  = 500
)

// measureStep measures every party at the current size of the log. The restarts come last, because a node reads its
// whole index in the background after one.
func (b *scaleBench) measureStep() {
	b.try("baseline", b.measureBaseline, b.gateway)
	load := &ocspBench{bench: b.bench}
	b.try("OCSP requests", func() error { return load.remember(b.sample(ocspSample)) })
	for _, p := range []*party{b.member, b.replica} {
		b.try(p.name+" OCSP", func() error { return b.measureOCSP(p, load) }, p)
	}
	b.try("fresh light gateway", func() error {
		b.stop(b.light)
		return cmp.Or(os.RemoveAll(b.light.dir), b.timeStart(b.light, "light.fresh_ready_seconds"))
	})
	for _, p := range []*party{b.gateway, b.light} {
		b.try(p.name+" forward auth", func() error { return b.measureAuth(p) }, p)
		b.try(p.name+" revocation", func() error { return b.measureRefusal(p) }, p)
	}
	b.try("snapshot", b.measureSnapshot)
	b.try("enrolment", b.measureEnrolment, b.service)
	b.try("clone", b.measureClone, b.service)
	for _, p := range slices.Backward(b.parties()) {
		b.try(p.name+" restart", func() error {
			b.stop(p)
			b.step.Figures[p.name+".disk_mb"] = float64(diskBytes(p.dir)) / 1e6
			return b.timeStart(p, p.name+".restart_seconds")
		}, p)
	}
}

// timeStart starts a party, and records how long it takes to be ready.
func (b *scaleBench) timeStart(p *party, figure string) error {
	begin := time.Now()
	err := b.start(p)
	if err == nil {
		b.step.Figures[figure] = time.Since(begin).Seconds()
	}
	return err
}

// sample returns the certificates of up to n random devices of the whole fleet that are not revoked.
func (b *scaleBench) sample(n int) [][]byte {
	numbers := make([]int, min(n, b.state.Published))
	for i, part := 0, b.state.Published/len(numbers); i < len(numbers); i++ {
		numbers[i] = i*b.state.Published/len(numbers) + rand.IntN(part)
	}
	numbers = slices.DeleteFunc(numbers, isRevoked)
	rand.Shuffle(len(numbers), func(i, j int) { numbers[i], numbers[j] = numbers[j], numbers[i] })
	return b.fleet.certificates(len(numbers), func(i int) int { return numbers[i] })
}

// measureLoad records the rate at which a party answers 16 connections, after a short warm-up.
func (b *scaleBench) measureLoad(name string, p *party, ask func(until time.Time) (int, error)) error {
	load := &ocspBench{bench: b.bench, connections: 16, slice: loadTime / 6}
	if _, err := load.loadWith(ask); err != nil {
		return err
	}
	cpu := p.cpu()
	load.slice = loadTime
	done, err := load.loadWith(ask)
	if err == nil {
		b.recordRate(name, done.answers, done.wall, p.cpu()-cpu)
	}
	return err
}

// measureEach records the latency of do, which it calls for the numbers below n in turn.
func (b *scaleBench) measureEach(name string, n int, do func(i int) error) error {
	var took []time.Duration
	for i := range n {
		begin := time.Now()
		if err := do(i); err != nil {
			return err
		}
		took = append(took, time.Since(begin))
	}
	b.recordLatency(name, took)
	return nil
}

// measureBaseline measures what this machine can do without Quorate: verifying certificates, and answering HTTP
// requests with and without a signature.
func (b *scaleBench) measureBaseline() error {
	ders := b.sample(firstStep)
	rate, cpu, err := verifiedPerSecond(ders)
	b.step.Figures["baseline.verify.per_second"], b.step.Figures["baseline.verify.cpu_us"] = rate, cpu.Seconds()*1e6
	for name, request := range map[string][]byte{"baseline.http": authRequest(ders[0]),
		"baseline.sign": []byte("GET " + signPath + " HTTP/1.1\r\nHost: bare\r\n\r\n")} {
		err = cmp.Or(err, b.measureLoad(name, b.gateway, func(until time.Time) (int, error) {
			return requestUntil(b.bare, [][]byte{request}, until)
		}))
	}
	return err
}

// measureOCSP measures answers that the responder has not cached. The warm-up asks about other certificates.
func (b *scaleBench) measureOCSP(p *party, all *ocspBench) error {
	third := len(all.requests) / 3
	if err := b.warmUp(p, all.requests[:third]); err != nil {
		return fmt.Errorf("warming up: %w", err)
	}
	load := &ocspBench{bench: b.bench, requests: all.requests[third:], asked: new(atomic.Int64)}
	load.hosts[0] = p.address
	err := b.measureEach(p.name+".ocsp", 200, func(int) error {
		_, _, err := load.answer(http.MethodGet, load.requests[load.asked.Add(1)])
		return err
	})
	return cmp.Or(err, b.measureLoad(p.name+".ocsp", p, func(until time.Time) (int, error) {
		return load.ask(http.MethodGet, p.address, until)
	}))
}

// warmUp brings a node into the state in which it spends most of its life. It waits until the node has finished
// compacting its index, and then sends each OCSP request about once, so that the node has opened its tables.
func (b *scaleBench) warmUp(p *party, requests [][]byte) error {
	const pause = 500 * time.Millisecond
	err := p.process.await(b.ctx, "the end of its background work", func() bool {
		before := p.cpu()
		time.Sleep(pause)
		return p.cpu()-before < pause/10
	})
	load := &ocspBench{bench: b.bench, connections: 16, slice: loadTime / 30, requests: requests,
		asked: new(atomic.Int64)}
	for err == nil && load.asked.Load() < int64(len(requests)) {
		_, err = load.loadWith(func(until time.Time) (int, error) { return load.ask(http.MethodGet, p.address, until) })
	}
	return err
}

// awaitAnswer waits a limited time until a gateway answers with a status about a certificate.
func (b *scaleBench) awaitAnswer(p *party, der []byte, status int) error {
	ctx, cancel := context.WithTimeout(b.ctx, enforcementTimeout)
	defer cancel()
	return awaitStatus(ctx, p.address, der, status)
}

// measureAuth measures a gateway's first answer about each of some certificates, and then its rate for those.
func (b *scaleBench) measureAuth(p *party) error {
	ders := b.sample(authSample)
	var requests [][]byte
	err := b.measureEach(p.name+".first_auth", len(ders), func(i int) error {
		requests = append(requests, authRequest(ders[i]))
		return b.awaitAnswer(p, ders[i], http.StatusOK)
	})
	if err != nil {
		return err
	}
	return b.measureLoad(p.name+".auth", p, func(until time.Time) (int, error) {
		return requestUntil(p.address, requests, until)
	})
}

// keyRevocation returns an operation that revokes the key of a valid certificate.
func keyRevocation(der []byte) []byte {
	return ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey,
		Target: keyOf(der), Reason: ledger.Superseded})
}

// measureRefusal measures the time from submitting a revocation until a gateway refuses the device.
func (b *scaleBench) measureRefusal(p *party) error {
	ders, _, err := b.publish(revocations)
	for _, der := range ders {
		if err == nil {
			err = b.awaitAnswer(p, der, http.StatusOK)
		}
	}
	if err != nil {
		return err
	}
	return b.measureEach(p.name+".revocation", revocations, func(i int) error {
		return errors.Join(b.operate(b.admins, keyRevocation(ders[i])), b.awaitAnswer(p, ders[i], http.StatusForbidden))
	})
}

// A countingTransport counts the bytes of response bodies.
type countingTransport struct{ bytes atomic.Int64 }

func (c *countingTransport) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return len(p), nil
}

func (c *countingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err == nil {
		resp.Body = struct {
			io.Reader
			io.Closer
		}{io.TeeReader(resp.Body, c), resp.Body}
	}
	return resp, err
}

// measureSnapshot records the size of a snapshot, and what a client downloads to update it after one revocation.
func (b *scaleBench) measureSnapshot() error {
	counter := new(countingTransport)
	c, err := b.clientOf(b.member, &http.Client{Transport: counter})
	if err != nil {
		return err
	}
	ders, _, err := b.publish(1)
	if err != nil {
		return err
	}
	first, err := c.Snapshot(b.ctx, nil, nil)
	if err := cmp.Or(err, b.operate(b.admins, keyRevocation(ders[0]))); err != nil {
		return err
	}
	counter.bytes.Store(0)
	if _, err = c.Snapshot(b.ctx, first, nil); err == nil {
		b.step.Figures["snapshot.full_kb"], b.step.Figures["snapshot.update_kb"] = float64(len(first.Encode()))/1e3,
			float64(counter.bytes.Load())/1e3
	}
	return err
}

func (b *scaleBench) measureEnrolment() error {
	cfg, err := installation.ReadService(b.service.args[1])
	if err != nil {
		return err
	}
	root, err := os.ReadFile(cfg.Path(installation.RootName))
	id, _ := hex.DecodeString(cfg.Organisation.ID) // ReadConfig has checked it.
	s := &serviceProcess{id: ledger.OrgID(id), url: cfg.HTTPS.URL, roots: x509.NewCertPool()}
	s.roots.AppendCertsFromPEM(root)
	e := &serviceBench{bench: b.bench, concurrency: 32, perTurn: enrolments, turns: 1}
	s.web = newWebClient(s.roots, e.concurrency)
	defer s.web.CloseIdleConnections()
	devices, failed := e.published(s)
	if err := cmp.Or(err, failed); err != nil {
		return err
	}
	var result issuance
	if err := e.measure([]workload{{"CMP", b.service.process, s.enrolments(devices), &result}}); err != nil {
		return err
	}
	b.step.Figures["service.enrol.per_second"], b.step.Figures["service.enrol.cpu_us"] = result.PerSecond,
		1000*result.Server.CPUMS
	return nil
}

// measureClone measures the time to copy the service's mirror to a new instance and to start that. The new instance
// uses the same database and addresses, so the old one stops in between.
func (b *scaleBench) measureClone() error {
	clone := serviceParty("clone", b.service.dir+"-clone", b.service.monitor)
	defer os.RemoveAll(clone.dir)
	defer b.stop(clone)
	cfg, err := installation.ReadService(b.service.args[1])
	if err != nil {
		return err
	}
	files, err := os.ReadDir(cfg.StatePath("."))
	state := filepath.Join(clone.dir, installation.StateDir)
	err = errors.Join(err, os.RemoveAll(clone.dir), os.MkdirAll(state, 0o700))
	for _, f := range files {
		if strings.HasSuffix(f.Name(), ".key") || strings.HasSuffix(f.Name(), ".pem") {
			err = errors.Join(err, os.Link(cfg.StatePath(f.Name()), filepath.Join(state, f.Name())))
		}
	}
	api, failed := admin.Open(cfg.Path(installation.AdminFile))
	cfg.Database, cfg.Dir = cfg.Path(cfg.Database), clone.dir
	if err := errors.Join(err, failed, (&installation.File{Config: *cfg}).Write(clone.args[1])); err != nil {
		return err
	}
	begin := time.Now()
	if _, err := operator.Clone(b.ctx, cfg, api); err != nil {
		return err
	}
	b.stop(b.service)
	if err = b.catchUp(clone); err == nil {
		b.step.Figures["clone.ready_seconds"] = time.Since(begin).Seconds()
	}
	return err
}
