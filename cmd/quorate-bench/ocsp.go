package main

import (
	"crypto"
	"crypto/x509"
	"fmt"
	"net/http"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

func newBenchOCSP() *cobra.Command {
	b := &ocspBench{}
	b.members, b.filled = 1, b.rememberSome
	cmd := b.command(b.onConsortium(b.run), &cobra.Command{
		Use:   "ocsp [--certs 20000] [--json]",
		Short: "OCSP answers per second, against a bare server that signs and one that does not",
		Long: `Run one temporary member on this machine with --certs published certificates. Compare its OCSP
responder with limits that are measured in the same run:

  uncached  One GET request each for up to 50,000 certificates from all over the log, over loopback. Each needs a read
            from the index and a signature. The limit is a bare net/http server that signs with the same key.
  cached    GET and POST requests for random ones of 1,000 certificates. The limit is a bare net/http server that
            always returns the same headers and body.
  nonce     Requests with a nonce, which are signed each time. They go directly to the handler, on all cores. The limit
            is crypto/ecdsa signing with the same key.

If OpenSSL is installed, "openssl ocsp" is measured under the same load.

Each measurement is repeated in several turns, and the median is reported. The clients run in the same process, so
they do as little as possible. One response per turn is verified.`,
		Example: "  quorate-bench ocsp\n  quorate-bench ocsp --certs 1000000 --json",
	})
	cmd.count(&b.preload, "certs", 20_000, 1, 20_000_000, "certificates to publish")
	cmd.count(&b.turns, "turns", 25, 1, 1000, "repetitions of each measurement")
	cmd.Flags().DurationVar(&b.slice, "slice", 50*time.Millisecond,
		"duration of one cached load period; each server gets two per turn")
	cmd.count(&b.connections, "connections", 16, 1, 1000, "concurrent connections")
	cmd.Flags().StringVar(&b.profileFile, "cpuprofile", "", "write a CPU profile of the uncached turns to this file")
	cmd.checks = append(cmd.checks, func() error {
		return checkRange("slice", b.slice, 10*time.Millisecond, time.Minute)
	})
	return cmd.Command
}

// ocspFigures is the output of "quorate-bench ocsp --json".
type ocspFigures struct {
	Certs int `json:"certs"`
	Cores int `json:"cores"`

	Uncached methodFigures `json:"uncached"` // against a bare server that signs

	// These three are for cached answers, by the HTTP method with the lower ratio.
	AnswersPerSecond   float64 `json:"answers_per_second"`
	PlainHTTPPerSecond float64 `json:"plain_http_per_second"`
	Ratio              float64 `json:"ratio"` // median over turns of answers / plain HTTP

	Get  methodFigures `json:"get"`
	Post methodFigures `json:"post"`

	signingFigures

	// OpenSSLPerSecond is the rate of "openssl ocsp" under the same POST load, with one connection per request. It is
	// absent if OpenSSL is not installed.
	OpenSSLPerSecond float64 `json:"openssl_per_second,omitempty"`

	AnswerBytes int     `json:"answer_bytes"` // body
	ResidentMiB float64 `json:"resident_mib"`
}

// methodFigures are the results for one kind of request.
type methodFigures struct {
	AnswersPerSecond   float64   `json:"answers_per_second"`
	PlainHTTPPerSecond float64   `json:"plain_http_per_second"`
	Ratio              float64   `json:"ratio"`
	Ratios             []float64 `json:"ratios"`

	// These are the CPU time per response of the whole process, including the clients, or 0 if it is not available.
	// Compare them instead of the rates on a busy machine.
	AnswerCPUMicroseconds    float64 `json:"answer_cpu_us"`
	PlainHTTPCPUMicroseconds float64 `json:"plain_http_cpu_us"`
}

// summarise returns the medians of the turns. Each has the load of the responder and that of the bare server.
func summarise(turns [][2]loaded) (f methodFigures) {
	var rates, costs [2][]float64
	for _, sides := range turns {
		for i, side := range sides {
			rates[i], costs[i] = append(rates[i], side.perSecond()), append(costs[i], side.cpuMicroseconds())
		}
		f.Ratios = append(f.Ratios, sides[0].perSecond()/sides[1].perSecond())
	}
	f.AnswersPerSecond, f.PlainHTTPPerSecond = median(rates[0]), median(rates[1])
	f.Ratio = median(slices.Clone(f.Ratios))
	f.AnswerCPUMicroseconds, f.PlainHTTPCPUMicroseconds = median(costs[0]), median(costs[1])
	return f
}

func (f *methodFigures) table(w table, name, baseline string) {
	w.row(name+": answers", "%.0f/s", f.AnswersPerSecond)
	w.row(name+": "+baseline, "%.0f/s", f.PlainHTTPPerSecond)
	w.row(name+": ratio", "%.2f (turns %.2f)", f.Ratio, f.Ratios)
	w.row(name+": CPU time, including the client", "%.1f us, bare %.1f us",
		f.AnswerCPUMicroseconds, f.PlainHTTPCPUMicroseconds)
}

func (r *ocspFigures) table(w table) {
	w.row("certificates, cores", "%d, %d", r.Certs, r.Cores)
	r.Uncached.table(w, "uncached", "bare signing server")
	r.Get.table(w, "cached GET", "bare HTTP server")
	r.Post.table(w, "cached POST", "bare HTTP server")
	r.signingFigures.table(w)
	if r.OpenSSLPerSecond > 0 {
		w.row("openssl ocsp as the responder", "%.0f/s", r.OpenSSLPerSecond)
	}
	w.row("answer", "%d bytes", r.AnswerBytes)
	w.row("resident memory", "%.0f MiB", r.ResidentMiB)
}

// ocspBench is one run of "quorate-bench ocsp".
type ocspBench struct {
	bench
	turns, connections int
	slice              time.Duration
	profileFile        string

	requests [][]byte      // one DER request per certificate
	asked    *atomic.Int64 // if not nil, the requests are sent in order, so that the responder has not cached them
	seen     int           // preloaded certificates that rememberSome has seen
	hosts    [2]string     // of the responder and of the bare server
	key      crypto.Signer // the responder's
	header   http.Header   // of the response that the bare servers return
	body     []byte
	verified *x509.Certificate // the responder's certificate
}

func (b *ocspBench) run() (_ figures, err error) {
	r := &ocspFigures{Certs: b.preload, Cores: runtime.NumCPU()}
	if err := b.readResponse(); err != nil {
		return nil, err
	}
	if r.Uncached, err = b.uncached(); err != nil {
		return nil, fmt.Errorf("measuring uncached answers: %w", err)
	}
	if r.signingFigures, err = b.signing(); err != nil {
		return nil, fmt.Errorf("measuring signing: %w", err)
	}
	plain, err := b.startBare(nil)
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	r.AnswerBytes, b.requests = len(b.body), b.requests[:min(len(b.requests), maxCached)]
	for _, m := range []struct {
		method string
		out    *methodFigures
	}{{http.MethodGet, &r.Get}, {http.MethodPost, &r.Post}} {
		if *m.out, err = b.method(m.method); err != nil {
			return nil, fmt.Errorf("measuring %s: %w", m.method, err)
		}
	}
	if r.OpenSSLPerSecond, err = b.openssl(); err != nil {
		return nil, fmt.Errorf("measuring openssl: %w", err)
	}
	worse := r.Get
	if r.Post.Ratio < worse.Ratio {
		worse = r.Post
	}
	r.AnswersPerSecond, r.PlainHTTPPerSecond, r.Ratio = worse.AnswersPerSecond, worse.PlainHTTPPerSecond, worse.Ratio
	r.ResidentMiB = residentMiB()
	return r, nil
}

// remember builds an OCSP request for each certificate.
func (b *ocspBench) remember(ders [][]byte) error {
	for _, der := range ders {
		req, err := statusRequest(der, der)
		if err != nil {
			return err
		}
		b.requests = append(b.requests, req)
	}
	return nil
}

const (
	// maxAsked limits the certificates that the benchmark asks about, so that a large log takes no longer to measure.
	maxAsked = 50_000
	// maxCached is the number of certificates whose cached answers it measures.
	maxCached = 1000
)

// rememberSome is like remember, for at most maxAsked of the preloaded certificates at even distances.
func (b *ocspBench) rememberSome(ders [][]byte) error {
	var some [][]byte
	for _, der := range ders {
		if b.seen%((b.preload+maxAsked-1)/maxAsked) == 0 {
			some = append(some, der)
		}
		b.seen++
	}
	return b.remember(some)
}

// readResponse reads the responder's key and certificate, and one response for the bare servers to return.
func (b *ocspBench) readResponse() error {
	m := b.running[0]
	keys, err := member.ReadKeys(bootstrap.MemberPath(b.consortium.Dir, m.Name, bootstrap.NodeKeysDir))
	if err != nil {
		return err
	}
	responders, err := b.readResponders()
	if err != nil {
		return err
	}
	b.hosts[0], b.key, b.verified = m.URL[len("http://"):], keys.Responder, responders[0]
	b.header, b.body, err = b.answer(http.MethodGet, b.requests[0])
	return err
}

// startBare starts a baseline: an HTTP server with the responder's settings that always returns the same response. If
// key is not nil, it first signs that response as the responder would.
func (b *ocspBench) startBare(key crypto.Signer) (*http.Server, error) {
	get, post := http.Header{}, http.Header{}
	for name, value := range b.header {
		switch name {
		case "Date", "Content-Length": // net/http sets these.
			continue
		case "Content-Type":
			post[name] = value
		}
		get[name] = value
	}
	post["Cache-Control"] = []string{"no-store"}
	// The limits are those of a node.
	bare := &http.Server{ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 20 * time.Second,
		WriteTimeout: 2 * time.Minute, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if key != nil {
				if _, err := crypto.SignMessage(key, nil, b.body, crypto.SHA256); err != nil {
					http.Error(w, err.Error(), http.StatusInternalServerError)
					return
				}
			}
			h, from := w.Header(), get
			if req.Method == http.MethodPost {
				from = post
			}
			for name, value := range from {
				h[name] = value
			}
			_, _ = w.Write(b.body)
		})}
	address, err := serve(bare)
	if err != nil {
		return nil, err
	}
	b.hosts[1] = address.String()
	return bare, nil
}

// readResponders returns the certificate of each member's OCSP responder.
func (b *bench) readResponders() ([]*x509.Certificate, error) {
	return input.ReadChain(filepath.Join(b.consortium.Dir, bootstrap.ResponderName))
}

// answer sends a request with a normal HTTP client, and verifies the response.
func (b *ocspBench) answer(method string, der []byte) (http.Header, []byte, error) {
	header, body, err := askOCSP(b.ctx, method, b.hosts[0], der)
	if err != nil {
		return nil, nil, err
	}
	got, err := xocsp.ParseResponse(body, b.verified)
	if err != nil {
		return nil, nil, err
	}
	if got.Status != xocsp.Good {
		return nil, nil, fmt.Errorf("got OCSP status %d, want good", got.Status)
	}
	return header, body, nil
}

// method measures cached answers by one HTTP method. Each turn runs the responder, the baseline twice, and the
// responder again, so that background load affects both equally. The first turn is a warm-up.
func (b *ocspBench) method(method string) (methodFigures, error) {
	turns := make([][2]loaded, b.turns+1)
	for turn := range turns {
		if _, _, err := b.answer(method, b.requests[turn%len(b.requests)]); err != nil {
			return methodFigures{}, err
		}
		for _, side := range []int{0, 1, 1, 0} {
			runtime.GC() // Do not charge this side for the other side's garbage.
			one, err := b.load(method, b.hosts[side])
			if err != nil {
				return methodFigures{}, err
			}
			turns[turn][side].add(one)
		}
		b.logTurn("cached "+method, turn, turns[turn])
	}
	return summarise(turns[1:]), nil
}

func (b *ocspBench) logTurn(name string, turn int, sides [2]loaded) {
	answers, bare := sides[0].perSecond(), sides[1].perSecond()
	b.logf("%s, turn %d: %.0f answers/s, bare %.0f/s, ratio %.2f", name, turn, answers, bare, answers/bare)
}
