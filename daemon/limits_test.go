package daemon

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestRate(t *testing.T) {
	l, now := newLimiter(Limits{ClientRate: 2, Exempt: []string{"10.1.0.0/16"}}, Limits{ClientRate: 50}), time.Now()
	for _, c := range []struct {
		from  string
		after time.Duration
		want  int // of 100 requests
	}{
		{"10.0.0.1", 0, 20},
		{"10.0.0.1", 3 * time.Second, 6},
		{"10.0.0.2", 0, 20},
		{"10.1.0.1", 0, 100},
		{"2001:db8:0:100::1", 0, 20},
		{"2001:db8:0:1ff::2", 0, 0},
		{"2001:db8:0:200::1", 0, 20},
		{"10.0.0.1", time.Hour, 20},
	} {
		now = now.Add(c.after)
		got := 0
		for range 100 {
			if u, exceeded := l.begin(netip.MustParseAddr(c.from), now); exceeded == "" {
				got++
				l.end(u)
			}
		}
		if got != c.want {
			t.Errorf("%s: %d requests passed, want %d", c.from, got, c.want)
		}
	}
}

func TestManyClientsUseBoundedMemory(t *testing.T) {
	l, now := newLimiter(Limits{ClientRequests: 1}, Limits{}), time.Now()
	busy := netip.MustParseAddr("9.0.0.1")
	l.begin(busy, now)
	ip := netip.MustParseAddr("10.0.0.0")
	for range 3 * maxClients {
		ip = ip.Next()
		u, exceeded := l.begin(ip, now)
		if l.end(u); exceeded != "" {
			t.Fatalf("the new client %s is refused", ip)
		}
	}
	if _, exceeded := l.begin(busy, now); len(l.clients) > maxClients || exceeded == "" {
		t.Errorf("the table has %d clients, and the busy client is over the limit %q", len(l.clients), exceeded)
	}
}

func TestRequestsInProgress(t *testing.T) {
	began, finish := make(chan struct{}), make(chan struct{})
	d, address := start(t, Settings{Limits: Limits{ClientRequests: 1}}, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(began)
			<-finish
		}
	})
	url := "http://" + address
	go get("127.0.0.2", url+"/slow")
	<-began
	wantIn(t, get("127.0.0.2", url), "429 after 1 ", "rate-limited", "client_requests")
	wantIn(t, get("127.0.0.2", url+"/readyz"), "200 ")
	wantIn(t, get("127.0.0.3", url), "200 ")
	wantIn(t, scrape(d), `quorate_http_limited_total{limit="client_requests",listener="public"} 1`)
	close(finish)
	testkit.Eventually(t, "the client is served again", func() bool { return get("127.0.0.2", url) == "200 " })
}

// stepsInTurn is the number of calls of step that use up a turn.
const stepsInTurn = 10

// step keeps the processor busy, as a request or a part of a handshake does.
func step() {
	for begin := time.Now(); time.Since(begin) < turnLength/stepsInTurn; {
	}
}

// roundsFor returns the least number of times that other work must run during a client's steps. It allows for a
// scheduler that is not quite fair.
func roundsFor(steps int) int { return steps / stepsInTurn / clientTurns / 5 }

func TestCheapRequestsShareATurn(t *testing.T) {
	u := newLimiter(Limits{}, Limits{}).attribute(netip.MustParseAddr("192.0.2.1"), time.Now())
	if u.takeTurn(); u.turnEnds.Load() == nil {
		t.Fatal("the first request has started no turn")
	}
	u.turnEnds.Store(new(time.Now().Add(time.Hour)))
	for range clientTurns {
		u.turns <- struct{}{}
	}
	u.takeTurn() // It would block if it needed another turn.
}

// TestBusyClientLeavesTimeForOtherWork counts how often a goroutine gets the only processor while one client sends
// requests on many connections.
func TestBusyClientLeavesTimeForOtherWork(t *testing.T) {
	const connections, requests = 200, 4000
	d, _ := start(t, Settings{}, echoClient)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for _, path := range []string{"/", "/healthz"} {
		var answered atomic.Int64
		for range connections {
			r := httptest.NewRequest(http.MethodGet, path, nil)
			go func() {
				for range requests / connections {
					d.ports[0].server.Handler.ServeHTTP(httptest.NewRecorder(), r)
					step()
					answered.Add(1)
				}
			}()
		}
		rounds := 0
		for ; answered.Load() < requests; rounds++ {
			runtime.Gosched()
		}
		if want := roundsFor(requests); rounds < want {
			t.Errorf("other work ran %d times during %d requests for %s, want at least %d",
				rounds, requests, path, want)
		}
	}
}

// A floodConn is a connection from 192.0.2.1 that always has bytes to read.
type floodConn struct{ net.Conn }

func (floodConn) Read(b []byte) (int, error) { return len(b), nil }
func (floodConn) RemoteAddr() net.Addr       { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

// TestBusyConnectionsLeaveTimeForOtherWork counts how often a goroutine gets the only processor while one client sends
// bytes that never become a request, as it does in a flood of TLS handshakes.
func TestBusyConnectionsLeaveTimeForOtherWork(t *testing.T) {
	const reads = 4000
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for name, c := range map[string]struct {
		limits      Limits
		connections int
		wantTurns   bool
	}{
		"many connections": {Limits{}, 200, true},
		"few connections":  {Limits{}, fewConnections, false},
		"an exempt client": {Limits{Exempt: []string{"192.0.2.1"}}, 200, true},
		"no limit":         {ForOneClient(), 200, false},
	} {
		port := &Port{limiter: newLimiter(c.limits, Limits{})}
		var finished atomic.Int64
		for range c.connections {
			flood := &conn{Conn: floodConn{}, raw: floodConn{}, port: port}
			flood.identify()
			go func() {
				for range reads / c.connections {
					flood.Read(make([]byte, 1))
					step()
				}
				finished.Add(1)
			}()
		}
		rounds := 0
		for ; finished.Load() < int64(c.connections); rounds++ {
			runtime.Gosched()
		}
		if tookTurns := rounds >= roundsFor(reads); tookTurns != c.wantTurns {
			t.Errorf("%s: other work ran %d times during %d reads, want turns: %t", name, rounds, reads, c.wantTurns)
		}
	}
}

func TestRequestsThatWaitForATurnAreLimited(t *testing.T) {
	d, address := start(t, Settings{Limits: Limits{ClientRequests: 1}}, func(http.ResponseWriter, *http.Request) {})
	l, url := d.ports[0].limiter, "http://"+address
	u := l.attribute(netip.MustParseAddr("127.0.0.2"), time.Now())
	for range clientTurns {
		u.turns <- struct{}{}
	}
	first := make(chan string, 1)
	go func() { first <- get("127.0.0.2", url) }()
	testkit.Eventually(t, "the first request waits", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return u.waiting == 1
	})
	wantIn(t, get("127.0.0.2", url), "429 after 1 ", "client_requests")
	wantIn(t, get("127.0.0.2", url+"/readyz"), "200 ")
	wantIn(t, get("127.0.0.3", url), "200 ")
	<-u.turns
	wantIn(t, <-first, "200 ")
}

func TestExemptRequestsWaitForTurnsWithoutALimit(t *testing.T) {
	const requests = 3
	limits := Limits{ClientRequests: 1, Exempt: []string{"127.0.0.2"}}
	d, address := start(t, Settings{Limits: limits}, func(http.ResponseWriter, *http.Request) {})
	l := d.ports[0].limiter
	u := l.attribute(netip.MustParseAddr("127.0.0.2"), time.Now())
	if u == nil {
		t.Fatal("an exempt client has no turns")
	}
	for range clientTurns {
		u.turns <- struct{}{}
	}
	answers := make(chan string, requests)
	for range requests {
		go func() { answers <- get("127.0.0.2", "http://"+address) }()
	}
	testkit.Eventually(t, "all requests wait", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return u.waiting == requests
	})
	<-u.turns
	for range requests {
		wantIn(t, <-answers, "200 ")
	}
}

func TestContextNamesTheClient(t *testing.T) {
	_, address := start(t, Settings{}, func(w http.ResponseWriter, r *http.Request) {
		w.Write([]byte(share.ClientOf(r.Context())))
	})
	wantIn(t, get("127.0.0.2", "http://"+address), "200 ", "127.0.0.2")
}

// BenchmarkRequest measures what the frame adds to each request.
func BenchmarkRequest(b *testing.B) {
	d := testkit.Must(New(Settings{Limits: Limits{ClientRate: 1 << 30}}, Options{}))
	defer d.Stop()
	port := testkit.Must(d.open(Listener{Name: "public", Address: "127.0.0.1:0", Probes: true}))
	defer port.Close()
	handler := port.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).Handler
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/ocsp", nil)
	for b.Loop() {
		handler.ServeHTTP(w, r)
	}
}
