package gateway_test

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
)

func pairOf(d devnettest.Device) tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{d.DER}, PrivateKey: d.Key}
}

// installCertificate makes a device's identity the gateway's own certificate.
func installCertificate(t *testing.T, dir string, d devnettest.Device) *daemon.TLSFiles {
	_ = os.Remove(filepath.Join(dir, "own.key"))
	testkit.Check(t, ca.WriteKey(filepath.Join(dir, "own.key"), d.Key))
	testkit.Check(t, durable.WriteFile(filepath.Join(dir, "own.crt"), ca.EncodeCertificate(d.DER), 0o600))
	return &daemon.TLSFiles{Certificate: "own.crt", Key: "own.key"}
}

// startBackend runs a server that sends the identity in the PROXY header, and then echoes. After the client's end of
// file it says goodbye, and leaves the connection open.
func startBackend(t *testing.T) net.Listener {
	l := testkit.Must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	go func() {
		for raw, err := l.Accept(); err == nil; raw, err = l.Accept() {
			go func() {
				defer raw.Close()
				conn := proxyproto.NewConn(raw)
				if header := conn.ProxyHeader(); header != nil {
					tlvs := testkit.Must(header.TLVs())
					ssl, _ := tlvparse.FindSSL(tlvs)
					name, _ := ssl.ClientCN()
					fmt.Fprintf(conn, "%s %s %s %s\n", name, tlvs[1].Value, tlvs[2].Value, header.SourceAddr)
				}
				io.Copy(raw, conn)
				fmt.Fprintln(raw, "goodbye")
				<-t.Context().Done()
			}()
		}
	}()
	return l
}

// A session is a connection through the TLS proxy.
type session struct {
	*tls.Conn
	t     *testing.T
	lines *bufio.Reader
}

func (r *running) connect(t *testing.T, config *tls.Config) *session {
	raw := testkit.Must(net.Dial("tcp", r.TLSProxyAddrs[0].String()))
	t.Cleanup(func() { raw.Close() })
	testkit.Check(t, raw.SetDeadline(time.Now().Add(time.Minute)))
	config.InsecureSkipVerify = true
	conn := tls.Client(raw, config)
	return &session{conn, t, bufio.NewReader(conn)}
}

// open connects a device, and waits for the backend's greeting.
func (r *running) open(t *testing.T, d devnettest.Device) *session {
	t.Helper()
	s := r.connect(t, &tls.Config{Certificates: []tls.Certificate{pairOf(d)}})
	wantIn(t, s.line(), "did:")
	return s
}

// line returns the next line, or the error that ends the connection.
func (s *session) line() string {
	line, err := s.lines.ReadString('\n')
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.t.Fatal("the connection stays open and silent")
	} else if err != nil {
		return "ended: " + err.Error()
	}
	return line
}

func (s *session) wantOpen() {
	s.t.Helper()
	fmt.Fprintln(s, "ping")
	wantIn(s.t, s.line(), "ping")
}

// wantEnded waits until the gateway has closed a connection, and has logged the reason with the connection's address.
func (r *running) wantEnded(s *session, slug string) {
	s.t.Helper()
	wantIn(s.t, s.line(), "ended")
	r.wantLogged(s.t, s, slug)
}

func (r *running) wantLogged(t *testing.T, conn net.Conn, slug string) {
	t.Helper()
	want := fmt.Sprintf("reason=%s address=%s ", slug, conn.LocalAddr())
	testkit.Eventually(t, "the log has "+want, func() bool { return strings.Contains(r.file("log"), want) })
}

func TestTLSProxy(t *testing.T) {
	t.Parallel()
	n := &operatorstest.Net{Net: devnettest.Start(t, 1)}
	good, other := n.Publish(t, "ACME-GOOD"), n.Publish(t, "ACME-OTHER")
	revoked, suspended, late := n.Publish(t, "ACME-REVOKED"), n.Publish(t, "ACME-SUSPENDED"), n.Publish(t, "ACME-LATE")
	dir, backend := t.TempDir(), startBackend(t)
	cfg := gateway.Config{
		Settings: daemon.Settings{TLS: installCertificate(t, dir, other)},
		Nodes:    n.Nodes,
		Policy:   n.Policy,
		State:    "state",
		TLSProxies: []gateway.TLSProxyConfig{
			{Listen: "127.0.0.1:0", Backend: backend.Addr().String(), ProxyProtocol: true, DeviceConnections: 2},
		},
	}
	setRule := func(rule gateway.Rule) {
		cfg.Rules = gateway.Rules{rule}
		testkit.Check(t, durable.WriteFile(filepath.Join(dir, "gateway.json"), testkit.Must(json.Marshal(cfg)), 0o600))
	}
	setRule(gateway.Rule{Vendors: []string{"acme-cells"}})
	g := start(t, testkit.Must(gateway.ReadConfig(filepath.Join(dir, "gateway.json"))))
	testkit.Check(t, g.WaitReady(t.Context()))
	bystander := g.connect(t, &tls.Config{Certificates: []tls.Certificate{pairOf(good)}})
	wantIn(t, bystander.line(),
		"did:quorate:quorate.example:device:acme-cells:ACME-GOOD acme-cells ACME-GOOD "+bystander.LocalAddr().String())
	run := func(name string, test func(t *testing.T)) {
		t.Run(name, test)
		bystander.wantOpen()
	}

	run("a device with the largest ML-DSA key connects", func(t *testing.T) {
		device := n.PublishKind(t, "ACME-LATTICE", profile.MLDSA87)
		testkit.Eventually(t, "the gateway admits the device", func() bool {
			s := g.connect(t, &tls.Config{Certificates: []tls.Certificate{pairOf(device)}})
			defer s.Close()
			return strings.Contains(s.line(), "ACME-LATTICE")
		})
	})

	run("a revocation ends open and half-closed connections, and no session resumes", func(t *testing.T) {
		config := &tls.Config{
			Certificates:       []tls.Certificate{pairOf(revoked)},
			ClientSessionCache: tls.NewLRUClientSessionCache(1),
			ServerName:         "gateway",
		}
		open := g.connect(t, config)
		wantIn(t, open.line(), "ACME-REVOKED")
		half := g.connect(t, config)
		if half.line(); half.ConnectionState().DidResume {
			t.Error("the session was resumed")
		}
		testkit.Check(t, half.CloseWrite())
		wantIn(t, half.line(), "goodbye")
		revoke(t, n, revoked)
		g.wantEnded(open, "peer-revoked")
		g.wantEnded(half, "peer-revoked")
		wantIn(t, g.connect(t, config).line(), "bad certificate")
	})
	run("a suspension ends a connection whose peer does not read", func(t *testing.T) {
		s := g.open(t, suspended)
		failed := make(chan error)
		go func() {
			var err error
			for data := make([]byte, 1<<20); err == nil; {
				_, err = s.Write(data)
			}
			failed <- err
		}()
		n.Operate(t, ledger.OpStatus, ledger.StatusChange{
			Action:   ledger.Suspend,
			Scope:    ledger.ScopeCertificate,
			Target:   ledger.Sum(testkit.Must(ca.SPKI(suspended.Key.Public()))),
			LogIndex: &suspended.LogIndex,
			Reason:   ledger.CertificateHold,
		}, n.Admins(t, "acme-cells")...)
		if err := <-failed; errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the connection stays open")
		}
		g.wantLogged(t, s, "peer-suspended")
	})
	run("a revocation during the handshake counts", func(t *testing.T) {
		witness := g.open(t, late)
		// In TLS 1.2, the gateway checks the certificate before it reads the Finished message, whose end is held back.
		raw := &heldConn{Conn: testkit.Must(net.Dial("tcp", g.TLSProxyAddrs[0].String())), marker: late.DER,
			hold: func() { revoke(t, n, late); g.wantEnded(witness, "peer-revoked") }}
		defer raw.Close()
		conn := tls.Client(raw, &tls.Config{
			InsecureSkipVerify: true,
			MaxVersion:         tls.VersionTLS12,
			Certificates:       []tls.Certificate{pairOf(late)},
		})
		g.wantEnded(&session{conn, t, bufio.NewReader(conn)}, "peer-revoked")
	})
	run("a device's oldest connection gives way, but not to a stranger with its certificate", func(t *testing.T) {
		first, second := g.open(t, other), g.open(t, other)
		stranger := tls.Certificate{Certificate: [][]byte{other.DER}, PrivateKey: good.Key}
		g.wantEnded(g.connect(t, &tls.Config{Certificates: []tls.Certificate{stranger}}), "peer-handshake-failed")
		first.wantOpen()
		g.open(t, other)
		g.wantEnded(first, "peer-connection-limit")
		second.wantOpen()
	})
	run("bad handshakes end", func(t *testing.T) {
		g.wantEnded(g.connect(t, &tls.Config{}), "peer-handshake-failed")
		huge := tls.Certificate{Certificate: append([][]byte{other.DER}, make([]byte, 200<<10)), PrivateKey: other.Key}
		g.wantEnded(g.connect(t, &tls.Config{Certificates: []tls.Certificate{huge}}), "peer-handshake-failed")
		wantIn(t, g.file("log"), "the handshake has more than")
		plain := g.connect(t, &tls.Config{}).NetConn()
		fmt.Fprint(plain, "GET / HTTP/1.1\r\n\r\n")
		g.wantLogged(t, plain, "peer-handshake-failed")
	})
	run("the gateway's own certificate changes", func(t *testing.T) {
		installCertificate(t, dir, good)
		testkit.Eventually(t, "it is loaded", func() bool { return bytes.Equal(g.Certificate().Leaf.Raw, good.DER) })
		if !bytes.Equal(g.open(t, other).ConnectionState().PeerCertificates[0].Raw, good.DER) {
			t.Error("the gateway presents its old certificate")
		}
	})
	run("the rules change", func(t *testing.T) {
		setRule(gateway.Rule{Profiles: []string{"small-cell", "iot"}})
		testkit.Eventually(t, "they are loaded", func() bool {
			return strings.Contains(g.file("log"), "using the changed rules")
		})
	})
	g.ahead.Store(int64(25 * time.Hour))
	g.wantEnded(bystander, "stale")
	g.ahead.Store(0)

	last := g.open(t, good)
	backend.Close()
	g.wantEnded(g.connect(t, &tls.Config{Certificates: []tls.Certificate{pairOf(good)}}), "backend-unreachable")
	setRule(gateway.Rule{Vendors: []string{"bolt-sensors"}})
	g.wantEnded(last, "peer-not-allowed")
}

// A heldConn calls hold before it writes the last byte of the data that contains a marker.
type heldConn struct {
	net.Conn
	marker []byte
	hold   func()
}

func (c *heldConn) Write(data []byte) (int, error) {
	if !bytes.Contains(data, c.marker) {
		return c.Conn.Write(data)
	}
	n, _ := c.Conn.Write(data[:len(data)-1])
	c.hold()
	last, err := c.Conn.Write(data[n:])
	return n + last, err
}

func TestExpiryEndsAConnection(t *testing.T) {
	t.Parallel()
	n := operatorstest.Start(t, 1)
	d, dir, issuer := n.Deliver(t, "ACME-A", n.OpOne), t.TempDir(), n.OpOne.Env.Issuer
	client := testkit.Must(issuer.Authenticate(t.Context(), testkit.Must(x509.ParseCertificate(d.DER))))
	d.Key = devnettest.NewKey(t)
	d.DER = testkit.Must(issuer.Issue(t.Context(), enroll.Request{
		ID: "test", Evidence: []byte("test"), PublicKey: d.Key.Public(), Client: client,
	})).Certificate.Raw
	g := start(t, &gateway.Config{
		Settings: daemon.Settings{Dir: dir, TLS: installCertificate(t, dir, d)},
		Nodes:    n.Nodes,
		Policy:   n.Policy,
		State:    "state",
		MaxAge:   "20000h",
		Rules:    gateway.Rules{{Vendors: []string{"acme-cells"}}},
		TLSProxies: []gateway.TLSProxyConfig{
			{Listen: "127.0.0.1:0", Backend: startBackend(t).Addr().String(), ProxyProtocol: true},
		},
	})
	testkit.Check(t, g.WaitReady(t.Context()))
	s := g.open(t, d)
	g.ahead.Store(int64(time.Until(testkit.Must(x509.ParseCertificate(d.DER)).NotAfter) + time.Second))
	g.wantEnded(s, "peer-outside-validity")
}

func TestRemoteForwardAuth(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	device, proxy, dir := n.Publish(t, "ACME-A"), n.Publish(t, "ACME-PROXY"), t.TempDir()
	trust := func(d devnettest.Device) {
		testkit.Check(t, durable.WriteFile(filepath.Join(dir, "proxies.pem"), ca.EncodeCertificate(d.DER), 0o600))
	}
	trust(proxy)
	g := start(t, &gateway.Config{
		Settings:    daemon.Settings{Dir: dir, TLS: installCertificate(t, dir, proxy)},
		Nodes:       n.Nodes,
		Policy:      n.Policy,
		State:       "state",
		Rules:       gateway.Rules{{Vendors: []string{"acme-cells"}}},
		ForwardAuth: &gateway.ForwardAuthConfig{Listen: ":0", Format: "rfc9440", ProxyCertificates: "proxies.pem"},
	})
	testkit.Check(t, g.WaitReady(t.Context()))
	as := func(pairs ...tls.Certificate) *http.Client {
		return &http.Client{
			Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: pairs}},
		}
	}
	ask := func(client *http.Client, header http.Header) string {
		req := testkit.Must(http.NewRequest(http.MethodGet,
			fmt.Sprint("https://127.0.0.1:", g.ForwardAuthAddr.(*net.TCPAddr).Port), nil))
		req.Header = header
		resp := testkit.Must(client.Do(req))
		resp.Body.Close()
		return resp.Status[:4] + resp.Header.Get(gateway.HeaderReason) + resp.Header.Get(gateway.HeaderSerial)
	}
	text := base64.StdEncoding.EncodeToString(device.DER)
	value, client := ":"+text+":", as(pairOf(proxy))
	header := http.Header{"Client-Cert": {value}}
	wantIn(t, ask(client, header), "200 ACME-A")
	wantIn(t, ask(client, http.Header{"Client-Cert": {value, value}}), "403 peer-no-certificate")
	wantIn(t, ask(client, http.Header{gateway.HeaderCertificate: {text}, "X-Forwarded-Tls-Client-Cert": {text}}),
		"403 peer-no-certificate")
	wantIn(t, ask(as(), header), "403 proxy-not-authenticated")
	wantIn(t, ask(as(pairOf(device)), header), "403 proxy-not-authenticated")
	trust(device)
	testkit.Eventually(t, "the removed proxy is refused", func() bool {
		return ask(client, header) == "403 proxy-not-authenticated"
	})
}
