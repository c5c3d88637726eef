//go:build e2e

package integration

import (
	"bytes"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/operator"
)

// A balancer is HAProxy with the configuration of a guide.
type balancer struct {
	t          *testing.T
	url, stats string // url stands for the port of plain HTTP
	https      string
}

// startBalancer runs a guide's haproxy.cfg with free ports, after replacing each old string with its new one.
func startBalancer(t *testing.T, guide string, oldnew ...string) balancer {
	free := testkit.Must(freeport.Find(4))
	oldnew = append(oldnew, "bind :8080", "bind "+free[0], "bind :8442", "bind "+free[0],
		"bind :8443", "bind "+free[1], "bind :8444", "bind "+free[2])
	config := string(testkit.Must(os.ReadFile("../../../docs/guides/" + guide + "/haproxy.cfg")))
	config = strings.NewReplacer(oldnew...).Replace(config)
	config += "frontend stats\n mode http\n stats uri /\n bind " + free[3]
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	testkit.Check(t, os.WriteFile(file, []byte(config+"\n"), 0o600))
	cmd := exec.CommandContext(t.Context(), testtier.Peer(t, "haproxy"), "-db", "-f", file)
	cmd.Stderr = t.Output()
	testkit.Check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return balancer{t, "http://" + free[0], "http://" + free[3] + "/;csv",
		"https://" + strings.Replace(free[1], "127.0.0.1", "localhost", 1)}
}

// await waits until HAProxy has given a server, named like "ocsp,one", the state "UP" or "DOWN" after a probe.
func (b balancer) await(server, state string) {
	b.t.Helper()
	line := regexp.MustCompile(`(?m)^` + server + `,.*,` + state + `,.*,L[47](OK|STS|CON),`)
	testkit.Eventually(b.t, server+" is "+state, func() bool {
		_, table := read(http.Get(b.stats))
		return line.MatchString(table)
	})
}

// read returns the status and the body of a response, or 0 if there is none.
func read(resp *http.Response, err error) (status int, body string) {
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	return resp.StatusCode, string(testkit.Must(io.ReadAll(resp.Body)))
}

// TestBalancers checks that the guides' balancers keep serving OCSP from nodes and from a service after the quorum is
// lost. They must stop when the answers are stale, and still serve CRLs then.
func TestBalancers(t *testing.T) {
	testtier.Peer(t, "haproxy")
	var ahead atomic.Int64
	now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	n := operatorstest.StartOn(t, devnettest.StartWithClock(t, 2, now))
	op := n.OpOne
	device := n.Deliver(t, "ACME-1", op)
	cert := testkit.Must((&cmp.Client{URL: op.Env.HTTPURL + cmp.Path, Roots: op.Roots}).Enroll(t.Context(),
		testkit.Must(x509.ParseCertificate(device.DER)), device.Key, device.Key))
	issuer := op.Env.Issuer.Chain()[0]
	ask := func(b balancer) (status int, good bool) {
		request := testkit.Must(ocsp.CreateRequest(cert, issuer, nil))
		status, body := read(http.Post(b.url+"/ocsp", "application/ocsp-request", bytes.NewReader(request)))
		answer, err := ocsp.ParseResponseForCert([]byte(body), cert, issuer)
		return status, err == nil && answer.Status == ocsp.Good
	}
	testkit.Eventually(t, "ca-b has the certificate", func() bool {
		_, good := ask(balancer{url: n.Nodes[1]})
		return good
	})

	testkit.Check(t, op.Stop())
	cfg := *op.Config
	cfg.Monitor, cfg.TrustedProxies = "127.0.0.1:0", map[string]string{"127.0.0.1": "proxy-protocol"}
	s := testkit.Must(operator.Start(t.Context(), &cfg, daemon.Options{Now: now}))
	defer func() { testkit.Check(t, s.Stop()) }()
	testkit.Check(t, s.WaitReady(t.Context()))
	testkit.Check(t, n.Members[0].Stop())
	testkit.Eventually(t, "ca-b cannot write", func() bool {
		status, _ := read(http.Get(n.Nodes[1] + "/readyz"))
		return status == http.StatusServiceUnavailable
	})

	const missing = "(unreachable: ca-a; at least 1 of them must return)"
	readyz := "http://" + s.MonitorAddr.String() + "/readyz"
	testkit.Eventually(t, "the service warns", func() bool {
		status, body := read(http.Get(readyz))
		return status == http.StatusOK && strings.Contains(body, "no quorum "+missing)
	})

	host := func(of string) string { return testkit.Must(url.Parse(of)).Host }
	nodes := startBalancer(t, "member", "node-1.example:8440", host(n.Nodes[0]),
		"node-2.example:8440", host(n.Nodes[1]))
	_, monitor, _ := net.SplitHostPort(s.MonitorAddr.String())
	service := startBalancer(t, "operator", "port 8449", "port "+monitor,
		"instance-1.example:8442", cfg.HTTP.Listen, "instance-2.example:8442", cfg.HTTP.Listen,
		"instance-1.example:8443", cfg.HTTPS.Listen, "instance-2.example:8443", cfg.HTTPS.Listen,
		"instance-1.example", "127.0.0.1", "instance-2.example", "127.0.0.1")
	service.await("enrolment,one", "DOWN")
	service.await("enrolment,two", "DOWN")
	service.await("https,one", "DOWN")
	service.await("https,two", "DOWN")
	service.await("https-without-enrolment,one", "UP")
	if status, body := read(op.HTTP.Get(service.https + "/ca/root.pem")); status != http.StatusOK {
		t.Errorf("without a quorum, the root certificate by HTTPS: %d %s", status, body)
	}
	op.HTTP.CloseIdleConnections()
	nodes.await("ocsp,one", "DOWN")
	for name, b := range map[string]balancer{"nodes": nodes, "service": service} {
		b.await("ocsp,two", "UP")
		if status, good := ask(b); !good {
			t.Errorf("without a quorum, the %s gave no good answer: status %d", name, status)
		}
	}

	ahead.Store(int64(16 * time.Minute))
	for name, b := range map[string]balancer{"nodes": nodes, "service": service} {
		b.await("ocsp,one", "DOWN")
		b.await("ocsp,two", "DOWN")
		// A service still gets the requests, because it answers for imported certificates without a node.
		if status, good := ask(b); good || name == "nodes" && status != http.StatusServiceUnavailable {
			t.Errorf("the balancer still asks the stale %s: status %d", name, status)
		}
	}
	for _, backend := range []string{"current-crl", "current-crl-and-database"} {
		service.await(backend+",one", "DOWN")
		service.await(backend+",two", "DOWN")
	}
	crl := testkit.Must(url.Parse(cert.CRLDistributionPoints[0])).Path
	if status, body := read(http.Get(service.url + crl)); status != http.StatusOK {
		t.Errorf("the CRL: %d %s", status, body)
	}
	if _, body := read(http.Get(readyz + "/ledger")); !strings.Contains(body, missing) {
		t.Errorf("the service does not name the member: %s", body)
	}
}

// TestBalancerAvoidsAnInstanceWithoutDatabase checks that one healthy instance is enough for CMP and SCEP. The service
// of op-two plays the broken instance.
func TestBalancerAvoidsAnInstanceWithoutDatabase(t *testing.T) {
	testtier.Peer(t, "haproxy")
	t.Parallel()
	n := operatorstest.StartOn(t, devnettest.Start(t, 1), func(cfg *operator.Config) {
		cfg.Monitor, cfg.TrustedProxies = "127.0.0.1:0", map[string]string{"127.0.0.1": "proxy-protocol"}
	})
	device := n.Deliver(t, "ACME-1", n.OpOne)
	testkit.Check(t, n.OpTwo.Env.DB.Close())
	server := func(op operatorstest.Operator) string {
		_, monitor, _ := net.SplitHostPort(op.MonitorAddr.String())
		return op.Config.HTTP.Listen + " port " + monitor
	}
	b := startBalancer(t, "operator", "instance-1.example:8442", server(n.OpOne),
		"instance-2.example:8442", server(n.OpTwo),
		"instance-1.example", "127.0.0.1", "instance-2.example", "127.0.0.1")
	b.await("enrolment,one", "UP")
	b.await("enrolment,two", "DOWN")
	b.await("crl,two", "UP")
	b.await("current-crl,two", "UP")
	b.await("current-crl-and-database,one", "UP")
	b.await("current-crl-and-database,two", "DOWN")
	identity := testkit.Must(x509.ParseCertificate(device.DER))
	enrolment := &cmp.Client{URL: b.url + cmp.Path, Roots: n.OpOne.Roots}
	for range 2 {
		_, err := enrolment.Enroll(t.Context(), identity, device.Key, device.Key)
		testkit.Check(t, err)
	}
	for range 2 {
		if status, body := read(http.Get(b.url + "/scep?operation=GetCACert")); status != http.StatusOK {
			t.Errorf("SCEP: %d %s", status, body)
		}
	}
}

// TestBalancerPrefersCurrentCRLs checks that no request for a CRL reaches an instance that is cut off from the nodes,
// with or without the database. The service of op-two plays that instance, so it would answer 404.
func TestBalancerPrefersCurrentCRLs(t *testing.T) {
	testtier.Peer(t, "haproxy")
	t.Parallel()
	n := operatorstest.StartOn(t, devnettest.Start(t, 1), func(cfg *operator.Config) {
		cfg.Monitor, cfg.TrustedProxies = "127.0.0.1:0", map[string]string{"127.0.0.1": "proxy-protocol"}
	})
	var cut atomic.Bool
	proxy := testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))
	toNode := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cut.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	defer toNode.Close()
	testkit.Check(t, n.OpTwo.Stop())
	cfg := *n.OpTwo.Config
	cfg.Ledger.Nodes = []string{toNode.URL}
	two := testkit.Must(operator.Start(t.Context(), &cfg, daemon.Options{}))
	defer func() { testkit.Check(t, two.Stop()) }()
	testkit.Check(t, two.WaitReady(t.Context()))
	cut.Store(true)

	_, monitorOne, _ := net.SplitHostPort(n.OpOne.MonitorAddr.String())
	_, monitorTwo, _ := net.SplitHostPort(two.MonitorAddr.String())
	b := startBalancer(t, "operator", "instance-1.example:8442", n.OpOne.Config.HTTP.Listen+" port "+monitorOne,
		"instance-2.example:8442", cfg.HTTP.Listen+" port "+monitorTwo,
		"instance-1.example", "127.0.0.1", "instance-2.example", "127.0.0.1")
	crl := b.url + path.Join(ca.CRLPath(n.OpOne.Env.Issuer.Chain()[0]), "0.crl")
	fetchFrom := func(backend string) {
		b.await(backend+",two", "DOWN")
		b.await(backend+",one", "UP")
		for range 4 {
			if status, body := read(http.Get(crl)); status != http.StatusOK {
				t.Errorf("the CRL from %s: %d %s", backend, status, body)
			}
		}
	}
	b.await("crl,two", "UP")
	fetchFrom("current-crl-and-database")
	testkit.Check(t, n.OpOne.Env.DB.Close())
	b.await("current-crl-and-database,one", "DOWN")
	fetchFrom("current-crl")
}
