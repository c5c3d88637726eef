package main

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"runtime"
	"slices"

	"github.com/quorate-pki/quorate/ocsp"
)

// signingFigures are the results for responses that are signed on demand. On a busy machine, compare the CPU times
// instead of the rates.
type signingFigures struct {
	SignedPerSecond     float64 `json:"signed_per_second"`     // responses to requests with a nonce, without a network
	SignaturesPerSecond float64 `json:"signatures_per_second"` // bare signatures with the same key
	SigningRatio        float64 `json:"signing_ratio"`

	SignedCPUMicroseconds    float64 `json:"signed_cpu_us"`
	SignatureCPUMicroseconds float64 `json:"signature_cpu_us"`
}

func (f *signingFigures) table(w table) {
	w.row("nonce: answers, no network", "%.0f/s", f.SignedPerSecond)
	w.row("nonce: bare signatures", "%.0f/s", f.SignaturesPerSecond)
	w.row("nonce: ratio", "%.2f", f.SigningRatio)
	w.row("nonce: CPU time", "%.1f us, bare %.1f us", f.SignedCPUMicroseconds, f.SignatureCPUMicroseconds)
}

const (
	// signedInTurn is the minimum number of responses per turn, if there are enough certificates. Fewer would be too
	// quick to time.
	signedInTurn = 200
	// signedAtOnce is the number of requests that are built at a time. They are then still in the CPU cache when they
	// are answered, like a request that was just read from a connection.
	signedAtOnce = 500
)

// signing measures responses to requests with a nonce, and bare signatures. Each turn uses a different part of the
// certificates, and together the turns use all of them.
func (b *ocspBench) signing() (signingFigures, error) {
	turns := make([][2]loaded, max(1, min(b.turns, len(b.requests)/signedInTurn)))
	for turn := range turns {
		runtime.GC()
		part := b.requests[turn*len(b.requests)/len(turns) : (turn+1)*len(b.requests)/len(turns)]
		for some := range slices.Chunk(part, signedAtOnce) {
			measured, err := b.signed(some)
			if err != nil {
				return signingFigures{}, err
			}
			for side := range measured {
				turns[turn][side].add(measured[side])
			}
		}
		b.logTurn("nonce", turn+1, turns[turn])
	}
	f := summarise(turns)
	return signingFigures{SignedPerSecond: f.AnswersPerSecond, SignaturesPerSecond: f.PlainHTTPPerSecond,
		SigningRatio: f.Ratio, SignedCPUMicroseconds: f.AnswerCPUMicroseconds,
		SignatureCPUMicroseconds: f.PlainHTTPCPUMicroseconds}, nil
}

// signed measures one response with a nonce and one bare signature for each request.
func (b *ocspBench) signed(requests [][]byte) (sides [2]loaded, err error) {
	asked, err := b.withNonces(requests)
	if err != nil {
		return sides, err
	}
	handler := b.running[0]
	if sides[0], err = onAllCores(len(asked), func(i int) error {
		w := &sink{header: http.Header{}}
		handler.ServeHTTP(w, asked[i])
		if w.status != 0 || w.n < 100 {
			return fmt.Errorf("answered %d with %d bytes", w.status, w.n)
		}
		return nil
	}); err != nil {
		return sides, err
	}
	digest := sha256.Sum256(requests[0])
	sides[1], err = onAllCores(len(requests), func(int) error {
		_, err := b.key.Sign(rand.Reader, digest[:], crypto.SHA256)
		return err
	})
	return sides, err
}

// withNonces builds each HTTP request with a nonce. This is the client's work, so it is not timed.
func (b *ocspBench) withNonces(requests [][]byte) (fresh []*http.Request, err error) {
	for _, der := range requests {
		parsed, err := ocsp.ParseRequest(der)
		if err != nil {
			return nil, err
		}
		nonce := make([]byte, 32)
		rand.Read(nonce)
		own, err := ocsp.NewRequest(nonce, slices.Clone(parsed.Certs)...)
		if err != nil {
			return nil, err
		}
		fresh = append(fresh, ocspRequest(b.ctx, http.MethodPost, "", bytes.Clone(own.Raw)))
	}
	return fresh, nil
}

// sink is an http.ResponseWriter that only counts bytes.
type sink struct {
	header http.Header
	status int // 0 if the handler did not call WriteHeader
	n      int
}

// Header implements http.ResponseWriter.
func (s *sink) Header() http.Header { return s.header }

// WriteHeader implements http.ResponseWriter.
func (s *sink) WriteHeader(status int) { s.status = status }

// Write implements http.ResponseWriter.
func (s *sink) Write(p []byte) (int, error) { s.n += len(p); return len(p), nil }
