package verify_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A tlsWorld is a log with devices that connect to each other.
type tlsWorld struct {
	*world
	t *testing.T
}

func newTLSWorld(t *testing.T) *tlsWorld {
	w := newWorld(t, 4)
	for _, s := range []string{"ACME-1", "ACME-2", "ACME-REVOKED", "ACME-SUSPENDED"} {
		w.device(s, time.Time{})
	}
	w.device("ACME-ENDED", ledgertest.Start.Add(30*time.Minute))
	w.certs["ACME-SERVER"] = withUsage(t, w, "ACME-SERVER", x509.ExtKeyUsageServerAuth)
	w.certs["ACME-CLIENT"] = withUsage(t, w, "ACME-CLIENT", x509.ExtKeyUsageClientAuth)
	w.publish("ACME-1", "ACME-2", "ACME-REVOKED", "ACME-SUSPENDED", "ACME-ENDED", "ACME-SERVER", "ACME-CLIENT")
	w.change(ledger.Revoke, ledger.KeyCompromise, "ACME-REVOKED")
	w.change(ledger.Suspend, ledger.CertificateHold, "ACME-SUSPENDED")
	return &tlsWorld{w, t}
}

// withUsage returns a certificate with one extended key usage.
func withUsage(t *testing.T, w *world, serial string, usage x509.ExtKeyUsage) []byte {
	key := w.c.Key("device/" + serial)
	subject := pkix.Name{
		ExtraNames: []pkix.AttributeTypeAndValue{{Type: asn1.ObjectIdentifier{2, 5, 4, 5}, Value: serial}},
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(77),
		Subject:      subject,
		NotBefore:    ledgertest.Start.Add(-time.Hour),
		NotAfter:     ledgertest.Start.AddDate(1, 0, 0),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{usage},
		DNSNames:     []string{strings.ToLower(serial) + ".acme-cells.example"},
	}
	der, err := x509.CreateCertificate(bytes.NewReader(make([]byte, 64)), template, template, key.Public(), key)
	testkit.Check(t, err)
	return der
}

// proofs returns a device's receipt and status proof, cosigned at asOf.
func (w *tlsWorld) proofs(serial string) verify.Evidence {
	index, size := w.indexOf[serial], w.size()
	var cause uint64
	switch serial {
	case "ACME-REVOKED":
		cause = w.indexOf["change/1/ACME-REVOKED"]
	case "ACME-SUSPENDED":
		cause = w.indexOf["change/2/ACME-SUSPENDED"]
	}
	return verify.Evidence{
		Receipt: w.receiptOf(index, size, w.certs[serial]).file(),
		Status:  w.statusOf(index, size, cause).file(),
	}
}

// fakeSource is a responder's source that returns a fixed status and fixed proofs for every certificate.
type fakeSource struct {
	status ocsp.CertStatus
	proofs ocsp.Proofs
}

func (s fakeSource) Freshness(context.Context) (ocsp.Freshness, error) {
	return ocsp.Freshness{Time: time.Unix(asOf, 0)}, nil
}
func (s fakeSource) Status(context.Context, ocsp.CertID) (ocsp.CertStatus, error) {
	return s.status, nil
}
func (s fakeSource) Issuers(context.Context) ([]ocsp.RegisteredCA, error) { return nil, nil }
func (s fakeSource) Proofs(context.Context, uint64) (ocsp.Proofs, error)  { return s.proofs, nil }

// answer returns an OCSP answer about a self-issued certificate, signed by key. It includes the proofs in e, if any.
func answer(t testing.TB, key ed25519.PrivateKey, der []byte, state ocsp.State, e verify.Evidence) []byte {
	t.Helper()
	return answerBy(t, key, der, der, state, e)
}

// answerBy is like answer, for a certificate with an issuer.
func answerBy(t testing.TB, key ed25519.PrivateKey, der, issuer []byte, state ocsp.State, e verify.Evidence) []byte {
	t.Helper()
	own, err := ocsp.SelfSignedResponder(key, "responder", ledgertest.Start, ledgertest.Start.Add(24*time.Hour),
		bytes.NewReader(make([]byte, 64)))
	testkit.Check(t, err)
	s := fakeSource{
		status: ocsp.CertStatus{Known: state != 0, State: state, At: ledgertest.Start},
		proofs: ocsp.Proofs{Receipt: e.Receipt, Status: e.Status, State: ocsp.Good},
	}
	r, err := ocsp.New(ocsp.Config{
		Source: s, Key: key, Certificate: own, Now: func() time.Time { return time.Unix(asOf+1, 0) },
	})
	testkit.Check(t, err)
	id, err := ocsp.NewCertID(5, der, issuer) // SHA-256
	testkit.Check(t, err)
	req, err := ocsp.NewProofsRequest(nil, id)
	if len(e.Receipt)+len(e.Status) == 0 {
		req, err = ocsp.NewRequest(nil, id)
	}
	testkit.Check(t, err)
	hr := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(req.Raw))
	hr.Header.Set("Content-Type", "application/ocsp-request")
	w := httptest.NewRecorder()
	r.ServeHTTP(w, hr)
	return w.Body.Bytes()
}

// peers returns a configuration that trusts the world's policy.
func (w *tlsWorld) peers() verify.Peers {
	return verify.Peers{Policy: w.c.Policy(), MaxAge: time.Hour, Now: func() time.Time { return time.Unix(asOf+60, 0) },
		Admit: func(*verify.Peer) error { return nil }}
}

// withStaple returns a device's TLS certificate with the given staple.
func (w *tlsWorld) withStaple(serial string, staple []byte) tls.Certificate {
	return tls.Certificate{
		Certificate: [][]byte{w.certs[serial]},
		PrivateKey:  w.c.Key("device/" + serial),
		OCSPStaple:  staple,
	}
}

// stapled returns a device's TLS certificate with its proofs stapled.
func (w *tlsWorld) stapled(serial string) tls.Certificate {
	return w.withStaple(serial, answer(w.t, w.c.Key("ca-a/responder"), w.certs[serial], ocsp.Good, w.proofs(serial)))
}

// handshake connects a server and a client, and exchanges one byte. It returns the error of each side.
func handshake(t *testing.T, server, client *tls.Config) (s, c error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Check(t, err)
	defer l.Close()
	ended := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			defer conn.Close()
			err = exchangeByte(tls.Server(conn, server))
		}
		ended <- err
	}()
	conn, err := net.Dial("tcp", l.Addr().String())
	testkit.Check(t, err)
	defer conn.Close()
	c = exchangeByte(tls.Client(conn, client))
	return <-ended, c
}

func exchangeByte(conn *tls.Conn) error {
	if err := conn.Handshake(); err != nil {
		return err
	}
	if _, err := conn.Write([]byte{1}); err != nil {
		return err
	}
	_, err := conn.Read(make([]byte, 1))
	return err
}

const serverName = "acme-1.acme-cells.example"

// slug returns the reason name of a handshake's result.
func slug(err error) string {
	if err == nil {
		return "good"
	}
	if code, ok := reason.CodeOf(err); ok {
		return code.String()
	}
	return err.Error()
}

type sourceFunc func(der []byte) (*verify.Evidence, error)

func (f sourceFunc) Evidence(_ context.Context, der []byte) (*verify.Evidence, error) { return f(der) }

// TestPeersRefusals checks that both sides refuse every kind of bad peer with the right reason.
func TestPeersRefusals(t *testing.T) {
	w := newTLSWorld(t)
	other := &tlsWorld{newWorld(t, 4), t} // has the same keys
	other.device("ACME-1", time.Time{})
	other.publish("ACME-1")
	key := w.c.Key("ca-a/responder")
	good := w.proofs("ACME-1")
	older := func(p *verify.Peers) {
		p.Status = func(uint64) (*verify.VerifiedStatus, error) { return nil, reason.New(reason.IndexNotCovered, "") }
	}
	staple := func(serial string, state ocsp.State, e verify.Evidence) tls.Certificate {
		return w.withStaple(serial, answer(t, key, w.certs[serial], state, e))
	}
	mutated := func(change func(e *verify.Evidence)) verify.Evidence {
		e := good
		change(&e)
		return e
	}
	for _, c := range []struct {
		name, want string
		peer       tls.Certificate
		change     func(*verify.Peers)
	}{
		{"good", "good", w.stapled("ACME-1"), nil},
		{"revoked", "revoked", w.stapled("ACME-REVOKED"), nil},
		{"suspended", "suspended", w.stapled("ACME-SUSPENDED"), nil},
		{"a suspension that the proofs do not show", "good", staple("ACME-1", ocsp.Suspended, good), nil},
		{"ended", "validity-ended", w.stapled("ACME-ENDED"), nil},
		{"stale", "stale", w.stapled("ACME-1"), func(p *verify.Peers) { p.MaxAge = time.Second }},
		{"from the future", "from-the-future", w.stapled("ACME-1"), func(p *verify.Peers) {
			p.Now = func() time.Time { return time.Unix(asOf-3600, 0) }
		}},
		{"a policy past its expiry", "policy-expired", w.stapled("ACME-1"), func(p *verify.Peers) {
			old := *p.Policy
			old.Expires = asOf
			p.Policy = &old
		}},
		{"no staple", "no-evidence", w.withStaple("ACME-1", nil), nil},
		{"a staple without proofs, from a member", "no-evidence", staple("ACME-1", ocsp.Good, verify.Evidence{}), nil},
		{"a malformed staple", "bad-ocsp-answer", w.withStaple("ACME-1", []byte("good")), nil},
		{"tryLater", "ocsp-not-answered", w.withStaple("ACME-1", []byte{0x30, 3, 0x0a, 1, 3}), nil},
		{"a staple for another certificate", "bad-ocsp-answer", w.withStaple("ACME-1", w.stapled("ACME-2").OCSPStaple),
			nil},
		{"another certificate's receipt", "not-included", staple("ACME-1", ocsp.Good, mutated(func(e *verify.Evidence) {
			e.Receipt = w.proofs("ACME-2").Receipt
		})), nil},
		{"a changed status", "chunk-not-in-root", staple("ACME-1", ocsp.Good, mutated(func(e *verify.Evidence) {
			d := w.statusOf(w.indexOf["ACME-1"], w.size(), 0)
			chunk := ledger.Chunk(d.status.Chunk)
			chunk.Set(w.indexOf["ACME-2"], ledger.Revoked)
			d.status.Chunk = chunk[:]
			e.Status = d.file()
		})), nil},
		{"no status", "status-not-checked",
			staple("ACME-1", ocsp.Good, mutated(func(e *verify.Evidence) { e.Status = nil })), nil},
		{"a forged cosignature", "quorum-not-reached", staple("ACME-1", ocsp.Good, mutated(func(e *verify.Evidence) {
			d := w.receiptOf(w.indexOf["ACME-1"], w.size(), w.certs["ACME-1"])
			d.members[0].key = "stranger"
			e.Receipt = d.file()
		})), nil},
		{"a forged cosignature of the status", "quorum-not-reached",
			staple("ACME-1", ocsp.Good, mutated(func(e *verify.Evidence) {
				d := w.statusOf(w.indexOf["ACME-1"], w.size(), 0)
				d.members[0].key = "stranger"
				e.Status = d.file()
			})), nil},
		{"another log", "wrong-origin", staple("ACME-1", ocsp.Good, mutated(func(e *verify.Evidence) {
			d := w.receiptOf(w.indexOf["ACME-1"], w.size(), w.certs["ACME-1"])
			d.c.Origin = "other.example/main/0"
			e.Receipt = d.file()
		})), nil},
		{"two certificates", "peer-certificate", func() tls.Certificate {
			c := w.stapled("ACME-1")
			c.Certificate = append(c.Certificate, w.certs["ACME-2"])
			return c
		}(), nil},
		{"a key that is not the certificate's", "tls: invalid signature", func() tls.Certificate {
			c := w.stapled("ACME-1")
			c.PrivateKey = w.c.Key("device/ACME-2")
			return c
		}(), nil},
		{"not admitted", "not today", w.stapled("ACME-1"), func(p *verify.Peers) {
			p.Admit = func(*verify.Peer) error { return errors.New("not today") }
		}},
		{"no staple, and the source is down", "fetching the peer's proofs: connection refused",
			w.withStaple("ACME-1", nil), func(p *verify.Peers) {
				p.Source = sourceFunc(func([]byte) (*verify.Evidence, error) {
					return nil, errors.New("connection refused")
				})
			}},
		{"no staple, and a source", "good", w.withStaple("ACME-1", nil), func(p *verify.Peers) {
			p.Source = sourceFunc(func([]byte) (*verify.Evidence, error) { return &good, nil })
		}},
		{"a source that lies", "not-included", w.withStaple("ACME-2", nil), func(p *verify.Peers) {
			p.Source = sourceFunc(func([]byte) (*verify.Evidence, error) { return &good, nil })
		}},
		{"a stale staple, and a source that has nothing newer", "stale", w.stapled("ACME-1"), func(p *verify.Peers) {
			p.MaxAge = time.Second
			p.Source = sourceFunc(func([]byte) (*verify.Evidence, error) { return &good, nil })
		}},
		{"a revoked staple is final", "revoked", w.stapled("ACME-REVOKED"), func(p *verify.Peers) {
			p.Source = sourceFunc(func([]byte) (*verify.Evidence, error) { return nil, errors.New("asked") })
		}},
		{"revoked by a snapshot, good by the staple", "revoked", w.stapled("ACME-1"), func(p *verify.Peers) {
			p.Status = func(index uint64) (*verify.VerifiedStatus, error) {
				return &verify.VerifiedStatus{
					LogIndex: index, Status: ledger.Revoked, AsOf: time.Unix(asOf-600, 0),
				}, nil
			}
		}},
		{"no status in the staple, a snapshot", "good",
			staple("ACME-1", ocsp.Good, mutated(func(e *verify.Evidence) { e.Status = nil })), func(p *verify.Peers) {
				p.Status = func(index uint64) (*verify.VerifiedStatus, error) {
					return &verify.VerifiedStatus{LogIndex: index, Status: ledger.Good, AsOf: time.Unix(asOf, 0)}, nil
				}
			}},
		{"published after the snapshot, with a status in the staple", "good", w.stapled("ACME-1"), older},
		{"published after the snapshot, without one", "index-not-covered",
			staple("ACME-1", ocsp.Good, mutated(func(e *verify.Evidence) { e.Status = nil })), older},
		{"a snapshot that cannot be read", "no-evidence", w.stapled("ACME-1"), func(p *verify.Peers) {
			p.Status = func(index uint64) (*verify.VerifiedStatus, error) {
				return nil, reason.New(reason.NoEvidence, "")
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := w.peers()
			if c.change != nil {
				c.change(&p)
			}
			// A server checks a client.
			server, err := p.Server(&tls.Config{Certificates: []tls.Certificate{w.stapled("ACME-1")}})
			testkit.Check(t, err)
			client := &tls.Config{
				InsecureSkipVerify: true,
				GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
					return &c.peer, nil
				},
			}
			if got, _ := handshake(t, server, client); !strings.HasPrefix(slug(got), c.want) {
				t.Errorf("a server says %s, want %s", slug(got), c.want)
			}
			// A client checks a server.
			cert, err := x509.ParseCertificate(c.peer.Certificate[0])
			testkit.Check(t, err)
			client, err = p.Client(&tls.Config{ServerName: cert.DNSNames[0]})
			testkit.Check(t, err)
			_, got := handshake(t, &tls.Config{Certificates: []tls.Certificate{c.peer}}, client)
			if !strings.HasPrefix(slug(got), c.want) {
				t.Errorf("a client says %s, want %s", slug(got), c.want)
			}
		})
	}
}

// TestPeersCheckNameAndUsage checks that a client accepts a server only for the name that it dialled, and that each
// extended key usage is valid for one side only.
func TestPeersCheckNameAndUsage(t *testing.T) {
	w := newTLSWorld(t)
	for _, c := range []struct {
		serial, serverName, name, want string
	}{
		{"ACME-1", serverName, "", "good"},
		{"ACME-2", serverName, "", "peer-name"},
		{"ACME-1", "", "", "peer-name"},
		{"ACME-1", "", serverName, "good"},
		{"ACME-1", serverName, "acme-2.acme-cells.example", "peer-name"},
		{"ACME-1", "127.0.0.1", "", "peer-name"},
		{"ACME-SERVER", "acme-server.acme-cells.example", "", "good"},
		{"ACME-CLIENT", "acme-client.acme-cells.example", "", "peer-usage"},
	} {
		p := w.peers()
		p.Name = c.name
		client, err := p.Client(&tls.Config{ServerName: c.serverName})
		testkit.Check(t, err)
		_, got := handshake(t, &tls.Config{Certificates: []tls.Certificate{w.stapled(c.serial)}}, client)
		if slug(got) != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
	for serial, want := range map[string]string{"ACME-CLIENT": "good", "ACME-SERVER": "peer-usage"} {
		server, err := w.peers().Server(&tls.Config{Certificates: []tls.Certificate{w.stapled("ACME-1")}})
		testkit.Check(t, err)
		got, _ := handshake(t, server, &tls.Config{
			InsecureSkipVerify: true,
			Certificates:       []tls.Certificate{w.stapled(serial)},
		})
		if slug(got) != want {
			t.Errorf("%s as a client: %v", serial, got)
		}
	}
}

// TestMutualTLSWithStaples checks that two devices accept each other by their staples alone, and that sessions are not
// resumed. A client without a certificate is refused by crypto/tls.
func TestMutualTLSWithStaples(t *testing.T) {
	w := newTLSWorld(t)
	asked := 0
	p := w.peers()
	p.Admit = func(peer *verify.Peer) error {
		asked++
		if peer.Published.LogIndex != w.indexOf["ACME-2"] || peer.Status.Status != ledger.Good {
			t.Errorf("admitting %+v", peer)
		}
		return nil
	}
	hooked := 0
	another, err := x509.ParseCertificate(w.stapled("ACME-1").Certificate[0])
	testkit.Check(t, err)
	before := x509.NewCertPool() // the CA pool of an earlier configuration
	before.AddCert(another)
	server, err := p.Server(&tls.Config{Certificates: []tls.Certificate{w.stapled("ACME-1")}, ClientCAs: before,
		VerifyConnection: func(tls.ConnectionState) error { hooked++; return nil }})
	testkit.Check(t, err)
	client, err := w.peers().Client(&tls.Config{
		ServerName:         serverName,
		Certificates:       []tls.Certificate{w.stapled("ACME-2")},
		ClientSessionCache: tls.NewLRUClientSessionCache(4),
	})
	testkit.Check(t, err)
	for range 2 {
		if s, c := handshake(t, server, client); s != nil || c != nil {
			t.Fatal(s, c)
		}
	}
	if asked != 2 || hooked != 2 {
		t.Errorf("Admit was called %d times, and the caller's hook %d times", asked, hooked)
	}
	old := client.Clone()
	old.Certificates = nil
	if s, _ := handshake(t, server, old); s == nil {
		t.Error("a client without a certificate was served")
	}
}

// TestPeersRefuseTLS12 checks that TLS 1.2 is refused even with a source, which needs no staple.
func TestPeersRefuseTLS12(t *testing.T) {
	w := newTLSWorld(t)
	e := w.proofs("ACME-1")
	p := w.peers()
	p.Source = sourceFunc(func([]byte) (*verify.Evidence, error) { return &e, nil })
	server, err := p.Server(&tls.Config{Certificates: []tls.Certificate{w.stapled("ACME-1")}})
	testkit.Check(t, err)
	client := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{w.stapled("ACME-1")}}
	if s, c := handshake(t, server, client); s != nil || c != nil {
		t.Fatal(s, c)
	}
	client.MaxVersion = tls.VersionTLS12
	if s, _ := handshake(t, server, client); s == nil {
		t.Error("a TLS 1.2 handshake succeeded")
	}
}

func TestPeersRejectIncompleteConfig(t *testing.T) {
	w := newTLSWorld(t)
	for name, change := range map[string]func(*verify.Peers){
		"no policy": func(p *verify.Peers) { p.Policy = nil },
		"no clock":  func(p *verify.Peers) { p.Now = nil },
		"no age":    func(p *verify.Peers) { p.MaxAge = 0 },
		"an unsafe quorum": func(p *verify.Peers) {
			weak := *p.Policy
			weak.Quorum = 2
			p.Policy = &weak
		},
		"no Admit function": func(p *verify.Peers) { p.Admit = nil },
	} {
		p := w.peers()
		change(&p)
		if _, err := p.Server(&tls.Config{}); err == nil {
			t.Errorf("%s: Server returned no error", name)
		}
		if _, err := p.Client(&tls.Config{}); (err == nil) != (name == "no Admit function") {
			t.Errorf("%s: Client returned %v", name, err)
		}
	}
	_, err := w.peers().Server(&tls.Config{
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, nil },
	})
	if err == nil {
		t.Error("a configuration with GetConfigForClient was accepted")
	}
}
