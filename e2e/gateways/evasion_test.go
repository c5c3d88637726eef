//go:build e2e

package gateways

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/ipseclab"
)

// fetchFromCore is a command that succeeds on a cell only through a tunnel.
const fetchFromCore = ` curl -sS -m 5 http://` + ipseclab.CoreAddress + `:8080/`

// askReady is a command that prints the gateway's probe for strongSwan, and then its status.
const askReady = `curl -sS -w '%{http_code}' http://127.0.0.1:82/readyz/strongswan`

// faultyStatus is a server for OCSP and CRLs that fails in the way that the URL's path names.
const faultyStatus = `import http.server, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        send = self.wfile.write
        if self.path.startswith("/late-"):
            time.sleep(2.5)
            return send(b"HTTP/1.0 %s X\r\nLocation: /silence\r\n\r\nnot a valid answer" % self.path[6:].encode())
        if self.path != "/silence":
            send(b"HTTP/1.0 200 OK\r\nContent-Length: 900000\r\n\r\n" + b"0" * 50000)
        while True:
            time.sleep(0.5)
            if self.path == "/trickle": send(b"0")
    do_POST = do_GET
http.server.ThreadingHTTPServer.handle_error = lambda *_: None
http.server.ThreadingHTTPServer(("127.0.0.1", 81), Handler).serve_forever()
`

// newThiefSite is like newIPsecSite, but the cell opens no tunnel by itself. It has further connections for
// handshakes. Those have a second stolen certificate, which nobody revokes.
func newThiefSite(t *testing.T) (s *site, onCell string, connections []string) {
	s, onCell = newIPsecSite(t)
	s.replacements = append(s.replacements, "_action = start", "_action = none", "_action = restart", "_action = clear")
	s.install("strongswan/cell-swanctl.conf", "cell/operator.conf")
	config := "include operator.conf\n"
	for n := range 40 {
		connection, text := ipseclab.Peer(n, "other.pem", "%any")
		connections = append(connections, connection)
		config += text
	}
	s.write("cell/swanctl.conf", config)
	s.run(`deliver OTHER; enrol OTHER; cp OTHER/op.pem cell/x509/other.pem; cp OTHER/op.key cell/private/other.key`)
	s.write("faulty.py", faultyStatus)
	s.background("python3", "faulty.py")
	s.eventually(`: < /dev/tcp/127.0.0.1/81`, `ok$`)
	return s, onCell, connections
}

// connectAs restarts the cell with the certificate of an enrolled device, and opens its tunnel.
func (s *site) connectAs(onCell, device string) {
	testkit.Check(s.t, s.lab.Cell.RestartCharon())
	s.run(fmt.Sprintf(`cp %[1]s/op.pem cell/x509/cell.pem; cp %[1]s/op.key cell/private/cell.key
		%[2]s swanctl --load-all`, device, onCell))
	s.eventually(onCell+` swanctl --initiate --child core --timeout 20; `+onCell+fetchFromCore, `tunnel ok$`)
}

// breakStatus makes each handshake wait for faultyStatus, until the next "swanctl --load-all". The URL is the root's,
// because charon gets no answer about the issuing CA that it could cache.
func (s *site) breakStatus(fault string) {
	s.write("segw/faulty.conf", fmt.Sprintf(`authorities { root { cacert = root.pem
		ocsp_uris = http://127.0.0.1:81/%[1]s
		crl_uris = http://127.0.0.1:81/%[1]s } }`, fault))
	s.run(`swanctl --load-authorities --file $PWD/segw/faulty.conf; swanctl --flush-certs; : > segw/charon.log`)
}

// restartCharon restarts the security gateway's charon with its configuration.
func (s *site) restartCharon() {
	testkit.Check(s.t, s.lab.Gateway.RestartCharon())
	s.run(`swanctl --load-all`)
}

// TestThiefStallsCharon revokes a cell while a server for OCSP and CRLs fails in each of several ways. The thief keeps
// handshakes waiting for it, which holds every termination back. Meanwhile it rekeys, so that its tunnel gets another
// id. Each next thief first connects as a good cell, which shows that the gateway has ended its pause.
func TestThiefStallsCharon(t *testing.T) {
	s, onCell, connections := newThiefSite(t)
	for n, fault := range []string{"silence", "half-answer", "trickle", "late-200", "late-302", "late-404", "late-503"} {
		cell := fmt.Sprint("THIEF", n)
		s.run(`swanctl --load-all; deliver ` + cell + `; enrol ` + cell)
		s.connectAs(onCell, cell)
		s.breakStatus(fault)
		stopThief := s.stallAndRekey(connections)
		s.eventually(`cat segw/charon.log`, fault+`.*rekeyed between`)
		s.expect(onCell+fetchFromCore, `tunnel ok$`)
		s.run(`quorate cert revoke $VENDOR ` + cell + `/cert.pem`)
		revoked := time.Now()
		s.eventually(onCell+fetchFromCore+` -m 1`, `failed$`)
		took := time.Since(revoked)
		t.Logf("%s: the tunnel was gone after %v", fault, took)
		if took > 15*time.Second { // The guide says three seconds, and one stalled handshake takes twenty.
			t.Fatal("the gateway has waited for the handshakes")
		}
		s.expect(onCell+fetchFromCore, `failed$`)
		stopThief()
	}
	s.eventually(askReady, `200 ok$`)
}

// newSlowSite is like newThiefSite, but the gateway reaches charon through slowSocket. steal connects as a device, lets
// it rekey as fast as it can, and revokes it.
func newSlowSite(t *testing.T) (s *site, onCell string, steal func(device string) (stop func())) {
	s, onCell, connections := newThiefSite(t)
	s.write("slow.py", slowSocket)
	s.write("delays", "0 0")
	s.background("python3", "slow.py")
	s.killGateway()
	s.replacements = append([]string{"/run/charon.vici", s.path("slow.vici")}, s.replacements...)
	s.gateway("strongswan")
	return s, onCell, func(device string) func() {
		s.connectAs(onCell, device)
		s.eventually(onCell+` swanctl --initiate --ike peer1 --timeout 20`, `ok$`)
		s.eventually(askReady, `200 ok$`)
		stop := s.stallAndRekey(connections[:1])
		s.run(`quorate cert revoke $VENDOR ` + device + `/cert.pem`)
		return stop
	}
}

// TestThiefRekeysFast revokes a cell that can rekey several times before each termination reaches charon. That stands
// for any load. The tunnel must end all the same, and the good cell peer1 must keep its own.
func TestThiefRekeysFast(t *testing.T) {
	s, onCell, steal := newSlowSite(t)
	for n, tt := range []struct{ name, settings, delays string }{
		{"slower than the recipe's delay", s.lab.Gateway.Settings, "5 0"},
		{"without the recipe's delay", "", "1 0"},
		// Dead peer detection must not end the tunnel in the gateway's place.
		{"slower than the gateway's first time limits", "charon { retransmit_tries = 1000 }", "32 6"},
	} {
		t.Log(tt.name)
		device := fmt.Sprint("THIEF", n)
		s.run(`deliver ` + device + `; enrol ` + device)
		s.write("delays", tt.delays)
		s.lab.Gateway.Settings = tt.settings
		s.restartCharon()
		s.run(`: > delayed`)
		stop := steal(device)
		// charon returns the address to its pool once the tunnel is gone. One termination may run out of time.
		const count = `grep -c terminate delayed`
		gone := `grep -aq "` + device + `.* went offline" segw/charon.log`
		for attempt := 1; attempt <= 7; attempt++ {
			s.eventually(fmt.Sprintf(`%s || [ $(%s) -ge %d ]`, gone, count, attempt), `ok$`)
		}
		s.expect(gone, `ok$`)
		t.Logf("the tunnel was gone after %s terminations", s.run(count))
		s.expect(onCell+fetchFromCore, `failed$`)
		stop()
		s.eventually(askReady, `200 ok$`)
		s.expect(`nft list tables`, `^ ok$`)
		s.expect(onCell+` swanctl --list-sas --ike peer1`, `ESTABLISHED`)
	}
}

// TestRekeyFilter holds a termination back while the gateway's firewall rules are in place, to see whom they affect.
func TestRekeyFilter(t *testing.T) {
	s, onCell, steal := newSlowSite(t)
	s.write("delays", "5 0")
	// The good cell belongs to a connection that the gateway does not watch.
	s.run(`echo 'connections { unwatched : connections.cells { remote { id = "'$(openssl x509 -in OTHER/op.pem -noout \
		-subject -nameopt sep_comma_plus_space | cut -d= -f2-)'" } } }' >> segw/swanctl.conf; swanctl --load-conns`)
	stop := steal("REVOKED")
	s.expect(`swanctl --list-sas`, `unwatched: #`)
	s.eventually(`nft list tables`, `quorate_gateway`)
	s.killGateway() // The rules stay.
	s.expect(`nft list tables`, `quorate_gateway`)
	testkit.Check(t, s.lab.Cell.Rekey(t.Context(), "peer1"))
	s.eventually(`cat cell/charon.log`, `peer1\[\d+\] rekeyed between`)
	stop()

	// A thief can choose its port and its address family. The script needs charon's ports.
	s.lab.Gateway.Settings = "charon { port = 501\n port_nat_t = 4501 }"
	s.restartCharon()
	s.write("send.py", sendAnswers)
	s.run(`python3 send.py`)
	s.gateway("strongswan")
	s.eventually(`nft list tables`, `^ ok$`)

	// If the rules have no effect, the thief wins, and the gateway must say so.
	s.lab.Gateway.Settings = ""
	s.restartCharon()
	s.write("delays", "1 0")
	s.write("bin/nft", "#!/bin/sh\ncat > /dev/null\n")
	stop = steal("SUSPENDED")
	s.eventually(askReady, `failed to check or end.*503 ok$`)
	s.expect(onCell+fetchFromCore, `tunnel ok$`)
	s.expect(`curl -sS http://127.0.0.1:82/metrics | grep peer-revoked`, `^ failed$`)
	s.run(`rm bin/nft`)
	s.eventually(askReady, `200 ok$`)
	s.expect(onCell+fetchFromCore, `failed$`)
	stop()

	// The operator must learn of a missing privilege before there is a thief.
	s.killGateway()
	for _, tt := range []struct{ capabilities, want string }{
		{"-all,+dac_override,+net_bind_service", `not permitted.*CAP_NET_ADMIN.*503 ok$`},
		{"-all,+dac_override,+net_bind_service,+net_admin", `200 ok$`},
	} {
		_, kill := s.background("setpriv", "--no-new-privs", "--inh-caps=-all", "--bounding-set="+tt.capabilities,
			"quorate", "gateway", "--config", "etc/quorate/gateway.json")
		s.eventually(askReady, tt.want)
		kill()
	}
}

// sendAnswers sends IKE messages of an unknown SA in each of charon's encodings. It fails unless the firewall drops
// exactly those of the exchange CREATE_CHILD_SA.
const sendAnswers = `import itertools, socket
for (family, host), source, to, exchange in itertools.product(
        [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")], [500, 4500], [500, 4500, 9], [34, 35, 36, 37]):
    marker = b"" if 500 in (source, to) else bytes(4)
    with socket.socket(family, socket.SOCK_DGRAM) as s:
        s.bind((host, source))
        try: sent = s.sendto(marker + bytes(7) + b"x" * 9 + bytes([46, 0x20, exchange, 0x20]) + bytes(99), (host, to))
        except PermissionError: sent = 0
    assert (sent == 0) == (exchange == 36), (host, source, to, exchange)
`

// slowSocket relays connections to charon. The file "delays" says for how many seconds it holds back each command
// "terminate", and the subscription to an event. The file "delayed" lists those requests.
const slowSocket = `import socket, socketserver, threading, time
def copy(source, to):
    try:
        while data := source.recv(65536):
            for request, delay in zip([b"\x00\x09terminate", b"\x03\x09ike-rekey"], open("delays").read().split()):
                if request in data:
                    with open("delayed", "a") as log: print(request, file=log)
                    time.sleep(int(delay))
            to.sendall(data)
        to.shutdown(socket.SHUT_RDWR)
    except OSError: pass
class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        charon = socket.socket(socket.AF_UNIX)
        charon.connect("segw/charon.vici")
        threading.Thread(target=copy, args=(self.request, charon)).start()
        copy(charon, self.request)
socketserver.ThreadingUnixStreamServer("slow.vici", Handler).serve_forever()
`

// TestCharonWithoutProxy checks that the first good cell reveals a charon that fetches by itself.
func TestCharonWithoutProxy(t *testing.T) {
	s, onCell, _ := newThiefSite(t)
	recipe := s.lab.Gateway.Env
	for _, tt := range []struct {
		env  []string
		want string
	}{{nil, `install the recipe's status-proxy.conf.*503 ok$`}, {recipe, `200 ok$`}} {
		s.lab.Gateway.Env = tt.env
		s.restartCharon()
		s.eventually(askReady, `200 ok$`)
		s.connectAs(onCell, "GOOD")
		s.eventually(askReady, tt.want)
	}
}

// TestThiefInAnotherShard lets charon fall back from OCSP to CRLs. A good cell fills its cache, and a revoked one from
// another shard follows.
func TestThiefInAnotherShard(t *testing.T) {
	s, onCell, _ := newThiefSite(t)
	s.lab.Gateway.Settings += "\ncharon { plugins { revocation { enable_ocsp = no } } }"
	s.restartCharon()
	s.run(`shard() { openssl x509 -in $1/op.pem -noout -ext crlDistributionPoints; }
		while [ "$(shard GOOD)" = "$(shard REVOKED)" ]; do enrol GOOD; done
		quorate cert revoke $VENDOR REVOKED/cert.pem`)
	s.connectAs(onCell, "GOOD")
	s.eventually(`swanctl --list-sas`, `established [23]\ds ago`) // The gateway flushes the cache until then.
	s.connectAs(onCell, "GOOD")
	testkit.Check(t, s.lab.Cell.RestartCharon())
	s.expect(`cp REVOKED/op.pem cell/x509/cell.pem; cp REVOKED/op.key cell/private/cell.key
		`+onCell+` sh -c 'swanctl --load-all && swanctl --initiate --child core --timeout 20'`,
		`AUTHENTICATION_FAILED.* failed$`)
}

// TestThiefWithStaleAnswers lets charon fetch a valid CRL or OCSP response from before a revocation. The revoked
// certificate's cell also has a good one, so the identity alone does not give the thief away.
func TestThiefWithStaleAnswers(t *testing.T) {
	s, onCell, _ := newThiefSite(t)
	s.run(`cp -r GOOD STOLEN; enrol GOOD
		shard=$(openssl x509 -in STOLEN/op.pem -noout -ext crlDistributionPoints | grep -o 'http.*')
		curl -fsS -o crl ${shard%/*}/all.crl
		openssl ocsp -issuer segw/x509ca/issuer.pem -cert STOLEN/op.pem -no_nonce -noverify -respout ocsp \
			-url $(openssl x509 -in STOLEN/op.pem -noout -ocsp_uri)
		quorate cert revoke --signer STOLEN/op.key STOLEN/op.pem`)
	s.background("python3", "-c", `from http.server import *
class Handler(SimpleHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()
HTTPServer(("127.0.0.1", 83), Handler).serve_forever()`)
	s.connectAs(onCell, "SUSPENDED")
	s.eventually(`swanctl --list-sas`, `established (2[5-9]|[3-9]\d)s ago`) // The gateway expects a lag until then.
	for _, kind := range []string{"ocsp", "crl"} {
		if kind == "crl" {
			s.lab.Gateway.Settings += "\ncharon { plugins { revocation { enable_ocsp = no } } }"
			s.restartCharon()
			s.eventually(askReady, `200 ok$`)
		}
		s.write("segw/stale.conf", fmt.Sprintf(`authorities { issuer { cacert = issuer.pem
			%[1]s_uris = http://127.0.0.1:83/%[1]s } }`, kind))
		testkit.Check(t, s.lab.Cell.RestartCharon())
		s.run(`swanctl --load-authorities --file $PWD/segw/stale.conf; swanctl --flush-certs; : > segw/charon.log
			cp STOLEN/op.pem cell/x509/cell.pem; cp STOLEN/op.key cell/private/cell.key
			` + onCell + ` sh -c 'swanctl --load-all; swanctl --initiate --child core --timeout 20' || true`)
		s.eventually(`cat segw/charon.log`, `established between.*ACME-GOOD`)
		s.eventually(`swanctl --list-sas > sas; ! grep ACME-GOOD sas`, `ok$`)
	}
	s.eventually(`swanctl --list-certs --type x509_crl`, `^ ok$`) // The gateway flushes the stale CRL by itself.
	s.run(`swanctl --load-all`)
	s.connectAs(onCell, "GOOD")
}

// TestThiefQueuesTasks lets a cell leave charon's requests unanswered. The test queues them by a command, where a thief
// would wait for the timers of many CHILD SAs. The gateway must end such a tunnel while it can still see it, and must
// not be ready if it comes too late.
func TestThiefQueuesTasks(t *testing.T) {
	s, onCell, _ := newThiefSite(t)
	s.lab.Gateway.Settings += "\ncharon { retransmit_tries = 1000 }"
	s.restartCharon()
	queue := func(tasks int) {
		s.run(onCell + ` ip link set link0 up`)
		s.connectAs(onCell, "GOOD")
		s.killGateway()
		s.run(onCell + ` ip link set link0 down`)
		for range tasks {
			testkit.Check(t, s.lab.Gateway.RekeyChildren(t.Context(), "core"))
		}
	}
	const counts = `swanctl --stats | grep IKE_SAs; swanctl --list-sas | wc -l`
	queue(6000)
	s.gateway("strongswan")
	s.eventually(`curl -sS http://127.0.0.1:82/metrics`, `reason="peer-backlog"} 1`)
	s.expect(counts, ` 0 total`)

	queue(38_000)
	s.eventually(counts, ` 1 total.*\n0 ok$`)
	s.gateway("strongswan")
	s.eventually(askReady, `does not list.*503 ok$`)
	s.restartCharon()
	s.eventually(askReady, `200 ok$`)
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
				connection := connections[n/20%len(connections)]
				playing.Go(func() { // The results do not matter.
					_ = s.lab.Cell.Terminate(ctx, connection)
					_ = s.lab.Cell.Initiate(ctx, connection)
				})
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
// one connection that charon lacks. It must report that name, and still end the tunnel. A starved charon then needs
// longer to remove the CHILD SAs than the gateway waits for its answer, and the gateway must not be ready meanwhile.
func TestThiefOutgrowsList(t *testing.T) {
	s, onCell := newIPsecSite(t)
	s.lab.Gateway.Settings = "" // With the recipe's delay, the thief would need an hour.
	s.restartCharon()
	const children = 1700
	var config strings.Builder
	for n := range children {
		fmt.Fprintf(&config, "extra%d { remote_ts = %s[udp/%d] }\n", n, ipseclab.CoreAddress, 20000+n)
	}
	s.replacements = append(s.replacements, "_action = start", "_action = none",
		"children {", "children {\n"+config.String(), `["cells"]`, `["cels", "cells"]`)
	s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
	s.run(`cp REVOKED/op.pem cell/x509/cell.pem; cp REVOKED/op.key cell/private/cell.key
		` + onCell + ` sh -c 'swanctl --load-all && swanctl --initiate --child core --timeout 20'`)
	s.killGateway()
	for n := range children {
		testkit.Check(t, s.lab.Cell.InitiateChild(t.Context(), fmt.Sprint("extra", n)))
	}
	s.expect(`swanctl --list-sas | wc -l`, `^0 ok$`)

	s.gateway("strongswan")
	s.eventually(askReady, `charon lacks .*cels.*503 ok$`)
	s.expect(onCell+fetchFromCore, `tunnel ok$`)
	feed := s.starveCharon()
	s.run(`quorate cert revoke $VENDOR REVOKED/cert.pem`)
	s.eventually(`swanctl --stats`, `IKE_SAs: 0 total`)
	s.run(`echo 'connections { cels { version = 1 } }' >> segw/swanctl.conf; swanctl --load-conns`)
	feed()
	testkit.Check(t, s.lab.Gateway.SignalCharon(syscall.SIGSTOP))
	s.eventually(askReady, `answer to terminate.*503 ok$`)

	feed = s.starveCharon()
	s.eventually(askReady, `still removing.*503 ok$|200 ok$`)
	const gone = `grep -aq 'went offline' segw/charon.log`
	s.expect(gone, `failed$`)
	s.expect(askReady, `503 ok$`)
	feed()
	s.eventually(askReady, `200 ok$`)
	s.expect(gone, `ok$`)
	s.expect(onCell+fetchFromCore, `failed$`)
}

// starveCharon lets the security gateway's charon run for a hundredth of the time, until the caller calls feed.
func (s *site) starveCharon() (feed func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var starving sync.WaitGroup
	starving.Go(func() {
		for ctx.Err() == nil {
			_ = s.lab.Gateway.SignalCharon(syscall.SIGSTOP) // The test notices if charon has ended.
			<-time.After(200 * time.Millisecond)
			_ = s.lab.Gateway.SignalCharon(syscall.SIGCONT)
			<-time.After(2 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		starving.Wait()
	}
}
