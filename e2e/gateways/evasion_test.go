//go:build e2e

package gateways

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/ipseclab"
)

// fetchFromCore is a command that succeeds on a cell only through a tunnel.
const fetchFromCore = ` curl -sS -m 5 http://` + ipseclab.CoreAddress + `:8080/`

// statusProxy starts or replaces the recipe's proxy for charon's OCSP and CRL requests, with a server's host:port.
func (s *site) statusProxy(server string) {
	if s.killProxy != nil {
		s.killProxy()
	}
	s.install("strongswan/status-proxy.cfg", "status-proxy.cfg")
	s.run(`sed -i "s/pki.op-one.example:80/` + server + `/" status-proxy.cfg`)
	_, s.killProxy = s.background("haproxy", "-db", "-f", "status-proxy.cfg")
	s.eventually(`: < /dev/tcp/127.0.0.1/8459`, `ok$`)
}

// operatorHTTP is the argument of statusProxy for the operator's real service.
const operatorHTTP = `${OP_ONE_HTTP#http://}`

// faultyStatus is a server for OCSP and CRLs that fails in the way that its argument names.
const faultyStatus = `import http.server, sys, time
class Handler(http.server.BaseHTTPRequestHandler):
    def fail(self, status):
        if sys.argv[1] == "late-error":
            time.sleep(2)
            self.wfile.write(b"HTTP/1.0 %d X\r\nContent-Length: 5\r\n\r\n\x30\x03\x0a\x01\x03" % status)
        if sys.argv[1] == "half-answer":
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 900\r\n\r\n0")
        time.sleep(600)
    def do_POST(self): self.fail(200)
    def do_GET(self): self.fail(503)
http.server.ThreadingHTTPServer(("127.0.0.1", 81), Handler).serve_forever()
`

// TestThiefStallsCharon revokes a cell while OCSP and the CRL fail in each of three ways. The thief keeps handshakes
// waiting for them, which holds every termination back. Meanwhile it rekeys, so that its tunnel gets another id.
func TestThiefStallsCharon(t *testing.T) {
	s, onCell := newIPsecSite(t)
	s.replacements = append(s.replacements, "_action = start", "_action = none", "_action = restart", "_action = clear")
	s.install("strongswan/cell-swanctl.conf", "cell/operator.conf")
	config := "include operator.conf\n"
	var connections []string
	for n := range 40 {
		connection, text := ipseclab.Peer(n, "cell.pem", "%any")
		connections = append(connections, connection)
		config += text
	}
	s.write("cell/swanctl.conf", config)
	s.write("faulty.py", faultyStatus)
	for n, fault := range []string{"silence", "half-answer", "late-error"} {
		t.Log(fault)
		cell := fmt.Sprint("THIEF", n)
		s.statusProxy(operatorHTTP)
		testkit.Check(t, s.lab.Cell.RestartCharon())
		s.run(fmt.Sprintf(`deliver %[1]s; enrol %[1]s
			cp %[1]s/op.pem cell/x509/cell.pem; cp %[1]s/op.key cell/private/cell.key
			%[2]s swanctl --load-all`, cell, onCell))
		s.eventually(onCell+` swanctl --initiate --child core --timeout 20; `+onCell+fetchFromCore, `tunnel ok$`)

		_, stopServer := s.background("python3", "faulty.py", fault)
		s.eventually(`: < /dev/tcp/127.0.0.1/81`, `ok$`)
		s.statusProxy("127.0.0.1:81")
		s.run(`swanctl --flush-certs; : > segw/charon.log`)
		stopThief := s.stallAndRekey(connections)
		s.eventually(`cat segw/charon.log`, `requesting ocsp status.*rekeyed between`)
		s.expect(onCell+fetchFromCore, `tunnel ok$`)
		s.run(`quorate cert revoke $VENDOR ` + cell + `/cert.pem`)
		s.eventually(onCell+fetchFromCore, `failed$`)
		stopThief()
		stopServer()
	}

	// The proxy must end its pause by itself, although requests keep coming.
	s.background("python3", "-m", "http.server", "--bind", "127.0.0.1", "--directory", "www", "81")
	const ask = `curl -s -o /dev/null -w '%{http_code}' http://127.0.0.1:8459/`
	s.eventually(ask, `^200 ok$`)
	s.eventually(ask+` -d x`, `^501 ok$`) // This server knows no POST.
}

// stallAndRekey makes the cell rekey its tunnel ten times a second, and start a handshake every two seconds. More
// handshakes would take all of charon's threads, which would stop the rekeying too.
func (s *site) stallAndRekey(connections []string) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var playing sync.WaitGroup
	playing.Go(func() {
		tick := time.Tick(100 * time.Millisecond)
		for n := 0; ctx.Err() == nil; n++ {
			if n%20 == 0 {
				// The security gateway refuses each of these handshakes in the end.
				playing.Go(func() { _ = s.lab.Cell.Initiate(ctx, connections[n/20%len(connections)]) })
			}
			_ = s.lab.Cell.Rekey(ctx, "operator") // The tunnel may have ended.
			<-tick
		}
	})
	return func() {
		cancel()
		playing.Wait()
	}
}

// TestThiefOutgrowsList opens CHILD SAs until charon cannot list their IKE SA. The gateway starts only then, and with
// one connection that charon lacks. It must report that name, and still end the tunnel.
func TestThiefOutgrowsList(t *testing.T) {
	s, onCell := newIPsecSite(t)
	s.killGateway()
	const children = 1700
	var config strings.Builder
	for n := range children {
		fmt.Fprintf(&config, "extra%d { remote_ts = %s[udp/%d] }\n", n, ipseclab.CoreAddress, 20000+n)
	}
	s.replacements = append(s.replacements, "_action = start", "_action = none",
		"children {", "children {\n"+config.String(), `["cells"]`, `["cels", "cells"]`,
		"127.0.0.1:8451", "127.0.0.1:82")
	s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
	s.run(`cp REVOKED/op.pem cell/x509/cell.pem; cp REVOKED/op.key cell/private/cell.key
		` + onCell + ` sh -c 'swanctl --load-all && swanctl --initiate --child core --timeout 20'`)
	for n := range children {
		testkit.Check(t, s.lab.Cell.InitiateChild(t.Context(), fmt.Sprint("extra", n)))
	}
	s.expect(`swanctl --list-sas | wc -l`, `^0 ok$`)

	s.gateway("strongswan")
	const probe = `curl -sS -w '%{http_code}' http://127.0.0.1:82/readyz/strongswan`
	s.eventually(probe, `charon lacks .*cels.*503 ok$`)
	s.expect(onCell+fetchFromCore, `tunnel ok$`)
	s.run(`quorate cert revoke $VENDOR REVOKED/cert.pem`)
	s.eventually(onCell+fetchFromCore, `failed$`)

	s.run(`echo 'connections { cels { version = 1 } }' >> segw/swanctl.conf; swanctl --load-conns`)
	s.eventually(probe, `200 ok$`)
}
