package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/programs/member"
)

// ocspRequest returns an OCSP request for a normal HTTP client.
func ocspRequest(ctx context.Context, method, host string, der []byte) *http.Request {
	u := &url.URL{Scheme: "http", Host: host, Path: member.OCSPPrefix}
	req := (&http.Request{Method: method, URL: u, Host: host, Header: http.Header{}}).WithContext(ctx)
	if method == http.MethodGet {
		encoded := base64.StdEncoding.EncodeToString(der)
		u.Path, u.RawPath = member.OCSPPrefix+"/"+encoded, member.OCSPPrefix+"/"+url.QueryEscape(encoded)
		return req
	}
	req.Header.Set("Content-Type", "application/ocsp-request")
	req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(der)), int64(len(der))
	return req
}

// askOCSP sends an OCSP request with a normal HTTP client, and returns the response's header and body.
func askOCSP(ctx context.Context, method, host string, der []byte) (http.Header, []byte, error) {
	web := outbound.Named()
	defer web.CloseIdleConnections()
	resp, err := web.Do(ocspRequest(ctx, method, host, der))
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.Header, body, err
}

// statusRequest returns the OCSP request for a certificate, in DER. It uses SHA-1, as OpenSSL does.
func statusRequest(der, issuer []byte) ([]byte, error) {
	id, err := ocsp.NewCertID(crypto.SHA1, der, issuer)
	if err != nil {
		return nil, err
	}
	req, err := ocsp.NewRequest(nil, id)
	if err != nil {
		return nil, err
	}
	return bytes.Clone(req.Raw), nil
}

// loaded is the result of one period of load.
type loaded struct {
	answers   int
	wall, cpu time.Duration // cpu covers the whole process, including the clients
}

func (l *loaded) add(m loaded) {
	l.answers, l.wall, l.cpu = l.answers+m.answers, l.wall+m.wall, l.cpu+m.cpu
}

func (l *loaded) perSecond() float64 { return float64(l.answers) / l.wall.Seconds() }

// cpuMicroseconds returns the CPU time per response.
func (l *loaded) cpuMicroseconds() float64 {
	return float64(l.cpu.Nanoseconds()) / 1000 / float64(l.answers)
}

// load sends requests to a host for the duration b.slice.
func (b *ocspBench) load(method, host string) (loaded, error) {
	return b.loadWith(func(until time.Time) (int, error) { return b.ask(method, host, until) })
}

// loadWith runs ask concurrently, once per connection, for the duration b.slice.
func (b *ocspBench) loadWith(ask func(until time.Time) (answers int, err error)) (loaded, error) {
	var answers atomic.Int64
	begin, cpu := time.Now(), processorTime()
	err := inParallel(b.connections, b.connections, func(int) error {
		n, err := ask(begin.Add(b.slice))
		answers.Add(int64(n))
		return err
	})
	return loaded{int(answers.Load()), time.Since(begin), processorTime() - cpu}, errors.Join(err, b.ctx.Err())
}

// requestRate sends random requests to a host for the duration b.slice, and returns the responses per second.
func (b *ocspBench) requestRate(host string, requests [][]byte) (float64, error) {
	done, err := b.loadWith(func(until time.Time) (int, error) { return requestUntil(host, requests, until) })
	return done.perSecond(), err
}

// requestEach sends each request once, to fill the host's caches.
func requestEach(host string, requests [][]byte) error {
	return inParallel(1, len(requests), func(i int) error {
		_, err := requestUntil(host, requests[i:i+1], time.Time{})
		return err
	})
}

// requestUntil sends random requests over one connection until the deadline.
func requestUntil(host string, requests [][]byte, until time.Time) (int, error) {
	return exchangeUntil(host, until, func() []byte { return requests[rand.IntN(len(requests))] },
		func(in *bufio.Reader) error {
			length, err := readHeader(in)
			if err == nil {
				_, err = in.Discard(length)
			}
			return err
		})
}

// ask requests the status of random certificates over one connection until the deadline.
func (b *ocspBench) ask(method, host string, until time.Time) (int, error) {
	var out []byte
	return exchangeUntil(host, until, func() []byte {
		next := rand.IntN(len(b.requests))
		if b.asked != nil {
			next = int(b.asked.Add(1)) % len(b.requests)
		}
		out = appendRequest(out[:0], method, host, b.requests[next])
		return out
	}, readAnswer)
}

// exchangeUntil sends requests over one connection until the deadline, and returns how many were answered. It sends at
// least one, so that a rate is never zero. It writes HTTP by hand, because a net/http client would use more CPU than
// the server under test.
func exchangeUntil(
	host string, until time.Time, request func() []byte, read func(*bufio.Reader) error,
) (n int, _ error) {
	conn, err := net.Dial("tcp", host)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	in := bufio.NewReaderSize(conn, 16<<10)
	for ; n == 0 || time.Now().Before(until); n++ {
		if _, err := conn.Write(request()); err != nil {
			return n, err
		}
		if err := read(in); err != nil {
			return n, fmt.Errorf("response %d: %w", n, err)
		}
	}
	return n, nil
}

// appendRequest appends an OCSP request in HTTP/1.1 wire format.
func appendRequest(out []byte, method, host string, der []byte) []byte {
	if method == http.MethodGet {
		out = append(out, "GET "+member.OCSPPrefix+"/"...)
		at := len(out)
		out = base64.StdEncoding.AppendEncode(out, der)
		// Escape as nginx does. A trailing "=" alone needs no escaping.
		if bytes.ContainsAny(out[at:], "+/") {
			escaped := url.QueryEscape(string(out[at:]))
			out = append(out[:at], escaped...)
		}
		return append(append(append(out, " HTTP/1.1\r\nHost: "...), host...), "\r\n\r\n"...)
	}
	out = append(append(append(out, "POST "+member.OCSPPrefix+" HTTP/1.1\r\nHost: "...), host...),
		"\r\nContent-Type: application/ocsp-request\r\nContent-Length: "...)
	out = append(strconv.AppendInt(out, int64(len(der)), 10), "\r\n\r\n"...)
	return append(out, der...)
}

var errNoAnswer = errors.New("not a successful OCSP answer")

// readHeader reads the header of a successful HTTP response and returns its Content-Length, or -1.
func readHeader(in *bufio.Reader) (length int, err error) {
	length = -1
	for first := true; ; first = false {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return 0, err
		}
		// OpenSSL uses HTTP/1.0.
		if first &&
			(len(line) < 13 || !bytes.Equal(line[:7], []byte("HTTP/1.")) || !bytes.Equal(line[8:13], []byte(" 200 "))) {
			return 0, fmt.Errorf("the request failed: %q", line)
		}
		if len(line) == 2 {
			return length, nil
		}
		if value, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return 0, err
			}
		}
	}
}

// readAnswer reads one OCSP response over HTTP, and fails unless its status is "successful".
func readAnswer(in *bufio.Reader) error {
	length, err := readHeader(in)
	if err != nil {
		return err
	}
	head, err := in.Peek(7)
	if err != nil || length < 7 {
		return fmt.Errorf("%w: %d bytes, %v", errNoAnswer, length, err)
	}
	// An OCSPResponse with status "successful".
	if !bytes.Equal(head[:2], []byte{0x30, 0x82}) || !bytes.Equal(head[4:], []byte{0x0a, 0x01, 0x00}) {
		return fmt.Errorf("%w: %x", errNoAnswer, head)
	}
	_, err = in.Discard(length)
	return err
}
