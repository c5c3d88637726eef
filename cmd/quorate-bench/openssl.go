package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/freeport"
)

// opensslCerts limits the certificates given to OpenSSL's responder, which keeps them in memory.
const opensslCerts = 10_000

// openssl measures "openssl ocsp" under the same POST load. It returns 0 if OpenSSL is not installed. OpenSSL serves
// one request per connection and signs every response. It runs as one process, because the workers of -multi outlive
// their parent.
func (b *ocspBench) openssl() (perSecond float64, err error) {
	program, err := exec.LookPath("openssl")
	if err != nil {
		b.logf("openssl is not installed")
		return 0, nil
	}
	dir := b.path("openssl")
	requests, err := opensslFiles(dir, min(b.preload, opensslCerts))
	if err != nil {
		return 0, err
	}
	addresses, err := freeport.Find(1)
	if err != nil {
		return 0, err
	}
	host := addresses[0]
	_, port, _ := net.SplitHostPort(host)
	ctx, stop := context.WithCancel(b.ctx)
	defer stop()
	cmd := exec.CommandContext(ctx, program, "ocsp", "-port", port, "-index", "index.txt", "-CA", "ca.pem",
		"-rsigner", "ca.pem", "-rkey", "key.pem", "-nmin", "15")
	var output bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &output
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	defer func() {
		stop()
		_ = cmd.Wait() // It was killed, so the error is expected.
		if err != nil {
			err = fmt.Errorf("%w; openssl printed %q", err, output.String())
		}
	}()
	// OpenSSL prints ACCEPT once it listens. It would block if nobody read its further output.
	lines := bufio.NewScanner(out)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), "ACCEPT") {
		continue
	}
	go func() { _, _ = io.Copy(io.Discard, out) }()
	var rates []float64
	for range b.turns {
		one, err := b.loadWith(func(until time.Time) (int, error) { return askOnce(host, requests, until) })
		if err != nil {
			return 0, err
		}
		rates = append(rates, one.perSecond())
	}
	b.logf("openssl ocsp: %.0f answers/s", median(rates))
	return median(rates), nil
}

// askOnce sends requests until the deadline, each over a new connection.
func askOnce(host string, requests [][]byte, until time.Time) (n int, err error) {
	request := func() []byte { return appendRequest(nil, http.MethodPost, host, requests[n%len(requests)]) }
	for ; err == nil && (n == 0 || time.Now().Before(until)); n++ {
		_, err = exchangeUntil(host, time.Time{}, request, readAnswer)
	}
	return n, err
}

// opensslFiles writes a CA and an index of n good certificates to dir, and returns a request for each.
func opensslFiles(dir string, n int) (requests [][]byte, err error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	key, err := newP256()
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "bench"},
		NotBefore:             now.Add(-time.Hour),
		NotAfter:              now.Add(24 * time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	var index bytes.Buffer
	leaf := *template
	leaf.IsCA = false
	for i := range n {
		leaf.SerialNumber = big.NewInt(int64(i) + 1000)
		cert, err := x509.CreateCertificate(rand.Reader, &leaf, template, &key.PublicKey, key)
		if err != nil {
			return nil, err
		}
		req, err := statusRequest(cert, der)
		if err != nil {
			return nil, err
		}
		requests = append(requests, req)
		serial := fmt.Sprintf("%04X", leaf.SerialNumber) // OpenSSL needs an even number of digits.
		fmt.Fprintf(&index, "V\t%s\t\t%s\tunknown\t/CN=device %s\n",
			leaf.NotAfter.UTC().Format("060102150405Z"), serial, serial)
	}
	return requests, errors.Join(ca.WriteCertificate(filepath.Join(dir, "ca.pem"), der),
		ca.WriteKey(filepath.Join(dir, "key.pem"), key),
		os.WriteFile(filepath.Join(dir, "index.txt"), index.Bytes(), 0o600))
}
