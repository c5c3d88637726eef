package daemon

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

const request = "GET / HTTP/1.1\r\nHost: x\r\n\r\n"

// served reports whether the server answers text on a connection.
func served(c net.Conn, text string) bool {
	c.Write([]byte(text))
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err == nil {
		_, err = io.ReadAll(resp.Body)
	}
	return err == nil
}

func awaitConnections(t *testing.T, d *Daemon, n int) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint(n, " connections are open"), func() bool {
		return strings.Contains(scrape(d), fmt.Sprintf("connections{listener=\"public\"} %d\n", n))
	})
}

func TestConnections(t *testing.T) {
	for name, proxies := range map[string]map[string]string{"direct": nil, "proxied": {"127.0.0.9": ProxyProtocol}} {
		t.Run(name, func(t *testing.T) {
			limits := Limits{Connections: 4, ClientConnections: 2}
			d, address := start(t, Settings{TrustedProxies: proxies, Limits: limits}, echoClient)
			open := func(client string, total int) net.Conn {
				from, text := client, request
				if proxies != nil {
					from, text = "127.0.0.9", "PROXY TCP4 "+client+" 127.0.0.1 1 2\r\n"+request
				}
				c := testkit.Must(dialerFrom(from).Dial("tcp", address))
				t.Cleanup(func() { c.Close() })
				if !served(c, text) {
					t.Fatalf("a new connection from %s is not served", client)
				}
				awaitConnections(t, d, total)
				return c
			}
			small, first := open("127.0.0.3", 1), open("127.0.0.2", 2)
			second := open("127.0.0.2", 3)
			open("127.0.0.2", 3)
			// The server marks a connection as idle only after its answer, so either may have been idle for longer.
			if served(first, request) && served(second, request) {
				t.Error("a client has more connections than its limit")
			}
			open("127.0.0.4", 4)
			open("127.0.0.5", 4)
			if !served(small, request) {
				t.Error("the oldest connection was evicted, although another client had more")
			}
			wantIn(t, scrape(d), `{limit="client_connections",listener="public"} 1`,
				`{limit="connections",listener="public"} 1`)
			small.Close()
			awaitConnections(t, d, 3)
			open("127.0.0.2", 4)
		})
	}
}

func TestNewClientIsAnsweredDuringAFlood(t *testing.T) {
	for name, text := range map[string]string{
		"silent":      "",
		"slow header": "GET / HTTP/1.1\r\n",
		"slow body":   "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n1",
	} {
		t.Run(name, func(t *testing.T) {
			_, address := start(t, Settings{Limits: Limits{Connections: 4096}},
				func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) })
			testkit.Flood(t, address, text)
			wantIn(t, get("127.0.0.2", "http://"+address), "200 ")
			wantIn(t, get("127.0.0.2", "http://"+address+"/healthz"), "200 ")
		})
	}
}

func TestProtectedConnectionsStay(t *testing.T) {
	d := testkit.Must(New(Settings{Limits: Limits{Connections: 3}}, Options{Log: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { d.Stop() })
	address := testkit.Must(d.Accept(Listener{Name: "public", Address: "127.0.0.1:0"}, func(p *Port, c net.Conn) {
		defer c.Close()
		if addressOf(c.RemoteAddr().String()).String() == "127.0.0.2" {
			p.Protect(c)
		}
		io.Copy(c, c)
	}))
	d.Start()
	echoes := func(c net.Conn) bool {
		c.Write([]byte{1})
		_, err := c.Read(make([]byte, 1))
		return err == nil
	}
	var conns []net.Conn
	for _, from := range []string{"127.0.0.2", "127.0.0.2", "127.0.0.3", "127.0.0.4"} {
		c := testkit.Must(dialerFrom(from).Dial("tcp", address.String()))
		defer c.Close()
		if conns = append(conns, c); !echoes(c) {
			t.Fatalf("a new connection from %s is not served", from)
		}
	}
	for i, want := range []bool{true, true, false, true} {
		if echoes(conns[i]) != want {
			t.Errorf("connection %d: want open: %t", i, want)
		}
	}
}
