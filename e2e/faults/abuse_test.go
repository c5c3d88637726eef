//go:build e2e

package faults

import (
	"bufio"
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/ocsp"
)

// TestAbuse checks that one abusive client cannot deny service to others. The abuser sends every member incomplete
// requests, endless bodies, garbage and OCSP requests for unpublished certificates. It leaves responses unread, opens
// too many connections, requests large batches and many proofs, and holds idle connections to the peer port. Meanwhile
// other clients must be able to publish and revoke, and each member must answer them.
func TestAbuse(t *testing.T) {
	testtier.Soak(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	c := newCluster(t, ctx, 4)
	for i := range c.members {
		c.start(i)
	}
	for i := range c.members {
		c.ready(i)
	}
	load := newWorkload(c)
	load.start()
	load.awaitProgress()

	a := newAbuser(c)
	defer a.stop()
	question := unpublishedOCSPRequest(t)
	for i, p := range c.members {
		flooded := make(chan struct{})
		onFlood := sync.OnceFunc(func() { close(flooded) })
		a.each(2, func() { a.floodOCSP(i, question, onFlood) })
		select {
		case <-flooded:
		case <-ctx.Done():
			t.Fatal("the abuser's flood of OCSP requests never gets going")
		}
		for range 5 {
			if err := c.probe(ctx, i, question); err != nil {
				t.Fatalf("during the flood, %s fails another client: %v", p.name, err)
			}
		}
	}
	published := load.pick(func(*trackedCert) bool { return true })
	for i, p := range c.members {
		bundle := a.bundle(i)
		a.each(12, func() { a.unreadResponses(i, bundle) })
		if !a.awaitRateLimit(i, bundle) {
			t.Errorf("%s never rate-limits the abuser's requests for entry bundles", p.name)
		}
	}
	a.each(8, func() { a.largestBatches(busyMember, published.der) })
	stopFlood := a.startFlood(published.found.LogIndex)
	defer stopFlood()
	for round := range 5 {
		load.awaitProgress()
		for i, p := range c.members {
			if err := c.probe(ctx, i, question); err != nil {
				t.Fatalf("round %d: %s: %v", round, p.name, err)
			}
		}
	}
	stopFlood()
	a.stop()
	for i, p := range c.members {
		if most := c.peakMemory(i); most > 1<<30 {
			t.Errorf("%s used %d MiB of memory, want at most 1 GiB", p.name, most>>20)
		}
	}
	if a.cut.Load() == 0 {
		t.Error("no member closed a connection of the abuser")
	}
	if a.refused.Load() == 0 || a.answered.Load() == 0 {
		t.Errorf("%d of the abuser's requests were rate-limited and %d were answered, want some of each",
			a.refused.Load(), a.answered.Load())
	}
	load.awaitProgress()
	load.stop()
	load.check()
	c.stopAndCheck()
	t.Logf("the abuser opened %d connections, of which %d were closed; %d requests were refused and %d answered; "+
		"others published %d certificates and revoked %d",
		a.opened.Load(), a.cut.Load(), a.refused.Load(), a.answered.Load(), len(load.published), load.revoked)
}

// unpublishedOCSPRequest returns an OCSP request for a certificate that is not published.
func unpublishedOCSPRequest(t *testing.T) []byte {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ocsp.SelfSignedResponder(key, "nobody", time.Now(), time.Now().Add(time.Hour), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	id, err := ocsp.NewCertID(crypto.SHA1, cert, cert)
	if err != nil {
		t.Fatal(err)
	}
	request, err := ocsp.NewRequest(nil, id)
	if err != nil {
		t.Fatal(err)
	}
	return request.Raw
}

// probe checks that member i serves an ordinary client. It sends one request of each kind, each on a new connection.
// The argument ocspRequest must ask for an unpublished certificate.
func (c *cluster) probe(ctx context.Context, i int, ocspRequest []byte) error {
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, question := range []struct{ method, path, body string }{
		{"GET", "/readyz", ""},
		{"GET", "/v1/main/checkpoint", ""},
		{"GET", "/log/main/0/tile/entries/000.p/1", ""},
		{"GET", "/v1/main/status/1", ""},
		{"GET", "/v1/main/history/certificate/1", ""},
		{"POST", "/v1/main/dry-run", "no transaction"},
		{"POST", "/v1/main/status", `{"log_indexes": [1]}`},
		{"GET", "/ocsp/responder.pem", ""},
		{"POST", "/ocsp", string(ocspRequest)},
	} {
		path := question.path
		req, err := http.NewRequestWithContext(ctx, question.method, c.members[i].url+path,
			strings.NewReader(question.body))
		if err != nil {
			return err
		}
		if path == "/ocsp" {
			req.Header.Set("Content-Type", "application/ocsp-request")
		}
		resp, err := web.Do(req)
		if err != nil {
			return err
		}
		output, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if path == "/ocsp" && err == nil {
			if got, err := xocsp.ParseResponse(output, nil); err != nil || got.Status != xocsp.Unknown {
				return fmt.Errorf("OCSP response for an unpublished certificate: got %+v, %v, want unknown", got, err)
			}
		}
		if err != nil || resp.StatusCode == http.StatusTooManyRequests || resp.StatusCode >= 500 {
			return fmt.Errorf("%s: %s, %v: %s", path, resp.Status, err, output)
		}
	}
	return nil
}

// peakMemory returns the largest resident set size that member i has had, in bytes.
func (c *cluster) peakMemory(i int) uint64 {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.members[i].cmd.Process.Pid))
	if err != nil {
		c.t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		if f := strings.Fields(line); f[0] == "VmHWM:" {
			n, err := strconv.ParseUint(f[1], 10, 64)
			if err != nil {
				c.t.Fatal(err)
			}
			return n << 10
		}
	}
	c.t.Fatal("the process status has no VmHWM line")
	return 0
}

// An abuser is a hostile client with one IP address.
type abuser struct {
	c      *cluster
	dialer net.Dialer
	ctx    context.Context
	stop   func() // stops all loops and waits for them
	wg     sync.WaitGroup

	opened, cut, refused, answered atomic.Int64
}

func newAbuser(c *cluster) *abuser {
	a := &abuser{
		c:      c,
		dialer: net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 66)}, Timeout: 5 * time.Second},
	}
	ctx, cancel := context.WithCancel(c.ctx)
	a.ctx, a.stop = ctx, func() {
		cancel()
		a.wg.Wait()
	}
	return a
}

// each starts n goroutines that call do repeatedly. Each calls it at most twice per second, and together they call it
// at most 1,000 times per second.
func (a *abuser) each(n int, do func()) {
	for range n {
		a.wg.Go(func() {
			for pause := time.NewTicker(max(500*time.Millisecond, time.Duration(n)*time.Millisecond)); ; {
				do()
				select {
				case <-pause.C:
				case <-a.ctx.Done():
					pause.Stop()
					return
				}
			}
		})
	}
}

// with calls do with a new connection. It closes the connection when do returns or the abuser stops.
func (a *abuser) with(address string, do func(net.Conn) error) {
	conn, err := a.dialer.DialContext(a.ctx, "tcp", address)
	if err != nil {
		return
	}
	a.opened.Add(1)
	over := context.AfterFunc(a.ctx, func() { _ = conn.Close() })
	defer over()
	defer conn.Close()
	if do(conn) != nil && a.ctx.Err() == nil {
		a.cut.Add(1)
	}
}

func (a *abuser) to(i int, do func(net.Conn) error) {
	a.with(strings.TrimPrefix(a.c.members[i].url, "http://"), do)
}

// httpHost follows the method and the path of a handwritten request. A member on the loopback interface refuses any
// other host name before it routes the request, so that an attack would not reach its target.
const httpHost = " HTTP/1.1\r\nHost: localhost\r\n"

// dripInterval is the time between two bytes of a request that never completes.
const dripInterval = 200 * time.Millisecond

// drip writes the same text repeatedly, until the server closes the connection or the abuser stops.
func (a *abuser) drip(conn net.Conn, what string, every time.Duration) error {
	for pause := time.NewTicker(every); ; {
		if _, err := io.WriteString(conn, what); err != nil {
			pause.Stop()
			return err
		}
		select {
		case <-pause.C:
		case <-a.ctx.Done():
			pause.Stop()
			return nil
		}
	}
}

func (a *abuser) slowHeader(i int) {
	a.to(i, func(conn net.Conn) error {
		if _, err := io.WriteString(conn, "GET /"+httpHost+"X: "); err != nil {
			return err
		}
		return a.drip(conn, "x", dripInterval)
	})
}

// slowBody sends a submission that never completes. It occupies a concurrency slot until the server's timeout.
func (a *abuser) slowBody(i int) {
	a.to(i, func(conn net.Conn) error {
		_, err := fmt.Fprintf(conn, "POST /v1/main/transactions"+httpHost+"Content-Length: %d\r\n\r\n",
			ledger.MaxSubmission)
		if err != nil {
			return err
		}
		return a.drip(conn, "\x83", dripInterval)
	})
}

// unreadResponses sends many requests on one connection and reads no response.
func (a *abuser) unreadResponses(i int, paths ...string) {
	var each strings.Builder
	for _, path := range paths {
		fmt.Fprintf(&each, "GET %s"+httpHost+"\r\n", path)
	}
	request := []byte(strings.Repeat(each.String(), 100))
	a.to(i, func(conn net.Conn) error {
		// A small buffer leaves more data at the server.
		if err := conn.(*net.TCPConn).SetReadBuffer(4096); err != nil {
			return err
		}
		for range 1000 {
			if _, err := conn.Write(request); err != nil {
				return err
			}
		}
		return nil
	})
}

// endlessBody sends a chunked body that exceeds every limit.
func (a *abuser) endlessBody(i int) {
	paths := []string{
		"/v1/main/transactions", "/v1/main/dry-run", "/v1/main/status", "/v1/main/history/certificate", "/ocsp",
		"/nowhere",
	}
	for _, path := range paths {
		a.to(i, func(conn net.Conn) error {
			_, err := fmt.Fprintf(conn, "POST %s"+httpHost+"Content-Type: application/ocsp-request\r\n"+
				"Transfer-Encoding: chunked\r\n\r\n", path)
			if err != nil {
				return err
			}
			chunk := append([]byte("10000\r\n"), append(bytes.Repeat([]byte("x"), 1<<16), "\r\n"...)...)
			for range 512 { // 32 MiB
				if _, err := conn.Write(chunk); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// garbage sends bytes that are not HTTP, and HTTP requests with malformed bodies.
func (a *abuser) garbage(i int) {
	for _, junk := range []string{
		"\x16\x03\x01\x02\x00\x01\x00",
		"GET\r\n\r\n",
		strings.Repeat("A", 100_000),
		"POST /v1/main/transactions" + httpHost + "Content-Length: 3\r\n\r\n\xff\xff\xff",
		"POST /ocsp" + httpHost + "Content-Type: application/ocsp-request\r\nContent-Length: 2\r\n\r\n0\x80",
	} {
		a.to(i, func(conn net.Conn) error {
			if _, err := io.WriteString(conn, junk); err != nil {
				return err
			}
			if err := conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
				return err
			}
			_, err := io.Copy(io.Discard, conn)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				return nil
			}
			return err
		})
	}
}

// bundle returns the path of the first entry bundle of member i's log.
func (a *abuser) bundle(i int) string {
	h, err := a.c.health(i)
	tile, ok := tlog.TileAt(tlog.EntriesLevel, 0, h.Size)
	if err != nil || !ok {
		a.c.t.Fatalf("no entry bundle in a log of %d entries: %v", h.Size, err)
	}
	return "/log/main/0/" + tile.Path()
}

// pipeline sends the given number of GET requests in one write, and discards the responses.
func (a *abuser) pipeline(i, times int, paths ...string) {
	var requests strings.Builder
	for n := range times {
		last := ""
		if n == times-1 {
			last = "Connection: close\r\n"
		}
		fmt.Fprintf(&requests, "GET %s"+httpHost+"%s\r\n", paths[n%len(paths)], last)
	}
	a.to(i, func(conn net.Conn) error {
		if _, err := io.WriteString(conn, requests.String()); err != nil {
			return err
		}
		_, err := io.Copy(io.Discard, conn)
		return err
	})
}

// awaitRateLimit repeats a request until it is rate-limited, which happens while the abuser's other requests occupy all
// its concurrency slots. It reports whether that happened within a minute.
func (a *abuser) awaitRateLimit(i int, path string) bool {
	web := &http.Client{Transport: &http.Transport{DialContext: a.dialer.DialContext, DisableKeepAlives: true}}
	enough := time.After(time.Minute)
	for pause := time.NewTicker(20 * time.Millisecond); ; {
		before := a.refused.Load()
		if a.ask(web, i, http.MethodGet, path, nil); a.refused.Load() > before { // No other loop calls ask yet.
			pause.Stop()
			return true
		}
		select {
		case <-pause.C:
		case <-enough:
			pause.Stop()
			return false
		}
	}
}

// largestBatches sends the largest batch requests that a member allows. It names only entries that exist, because a
// single missing entry makes the member refuse the whole batch.
func (a *abuser) largestBatches(i int, published []byte) {
	web := &http.Client{Transport: &http.Transport{DialContext: a.dialer.DialContext, DisableKeepAlives: true}}
	note := a.ask(web, i, http.MethodGet, "/v1/main/checkpoint", nil)
	if note == nil {
		return
	}
	checkpoint, _, err := tlog.ParseNote(note)
	if err != nil {
		a.c.t.Error(err)
		return
	}
	newest := func(most uint64) []byte { // The last entry has no status yet.
		last := checkpoint.Size - 1
		var q wire.LogIndexes
		for n := last - min(last, most); n < last; n++ {
			q.LogIndexes = append(q.LogIndexes, n)
		}
		question, err := json.Marshal(q)
		if err != nil {
			a.c.t.Error(err)
		}
		return question
	}
	a.ask(web, i, http.MethodPost, "/v1/main/status", newest(wire.MaxStatuses))
	a.ask(web, i, http.MethodPost, "/v1/main/receipts", newest(ledger.MaxOperations))
	a.ask(web, i, http.MethodPost, "/v1/main/history/certificate", published)
}

// ask sends one request and returns the response body, or nil. The member may answer, rate-limit the request or close
// the connection. Any other result fails the test, because it means that the request was invalid and caused no load.
func (a *abuser) ask(web *http.Client, i int, method, path string, question []byte) []byte {
	req, err := http.NewRequestWithContext(a.ctx, method, a.c.members[i].url+path, bytes.NewReader(question))
	if err != nil {
		a.c.t.Error(err)
		return nil
	}
	a.opened.Add(1)
	resp, err := web.Do(req)
	var output []byte
	if err == nil {
		output, err = io.ReadAll(resp.Body)
		_ = resp.Body.Close()
	}
	switch {
	case a.ctx.Err() != nil:
	case err != nil:
		a.cut.Add(1)
	case resp.StatusCode == http.StatusOK:
		a.answered.Add(1)
		return output
	case resp.StatusCode == http.StatusTooManyRequests:
		a.refused.Add(1)
	default:
		a.c.t.Errorf("the abuser's request for %s got %s: %.300s", path, resp.Status, output)
	}
	return nil
}

// floodOCSP sends an OCSP request 500 times per second. It calls flooded when a connection has had 1,000 responses.
func (a *abuser) floodOCSP(i int, question []byte, flooded func()) {
	a.to(i, func(conn net.Conn) error {
		go func() { // The goroutine ends with the connection.
			r := bufio.NewReader(conn)
			for responses := 1; ; responses++ {
				resp, err := http.ReadResponse(r, nil)
				if err != nil {
					return
				}
				if _, err := io.Copy(io.Discard, resp.Body); err != nil {
					return
				}
				if responses == 1000 {
					flooded()
				}
			}
		}()
		return a.drip(conn, fmt.Sprintf("POST /ocsp"+httpHost+"Content-Type: application/ocsp-request\r\n"+
			"Content-Length: %d\r\n\r\n%s", len(question), question), 2*time.Millisecond)
	})
}

// silentPeer connects to the peer port and sends nothing.
func (a *abuser) silentPeer(i int) { a.with(a.c.members[i].cfg.ListenPeers, awaitClose) }

// awaitClose waits until the other side closes the connection.
func awaitClose(conn net.Conn) error {
	_, err := io.Copy(io.Discard, conn)
	if err == nil {
		err = io.EOF
	}
	return err
}
