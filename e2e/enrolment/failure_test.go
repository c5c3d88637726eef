//go:build e2e

package enrolment

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	xacme "golang.org/x/crypto/acme"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// A gate stands between a service and a node.
type gate struct {
	node   http.Handler
	closed atomic.Bool // drop every connection
	hold   atomic.Bool // send the next transaction to held, and never to the node
	held   chan []byte
}

// newGate starts a gate in front of the consortium's only node, and sets GATE to its URL.
func newGate(s *shell) *gate {
	node, err := url.Parse(s.run(`echo $QUORATE_NODE`))
	testkit.Check(s.t, err)
	proxy := testkit.Proxy(node)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	g := &gate{node: proxy, held: make(chan []byte, 1)}
	server := httptest.NewServer(g)
	s.t.Cleanup(server.Close)
	s.setenv("GATE", server.URL)
	return g
}

func (g *gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case g.closed.Load():
		panic(http.ErrAbortHandler)
	case strings.HasSuffix(r.URL.Path, "/transactions") && g.hold.Swap(false):
		body, _ := io.ReadAll(r.Body)
		g.held <- body
		<-r.Context().Done()
	default:
		g.node.ServeHTTP(w, r)
	}
}

func TestLedgerDownAndCrash(t *testing.T) {
	s, _ := newShell(t, "--members", "1", "--no-services")
	g := newGate(s)
	s.useOwnService()
	s.run(`create_service --node $GATE; deliver A; deliver B`)
	running := s.serve()
	s.run(`cmp_ir A`)

	// While the ledger is down, clients are told to retry and the last CRL is still served.
	g.closed.Store(true)
	s.run(`est_post B`, `^HTTP/1.1 503`, `Retry-After: \d`)
	s.fails(`cmp_ir B`, `systemUnavail`)
	s.eventually(`curl -sS -w '%{http_code}' $HTTP/readyz`, `(?s)"ready":false.*503$`)
	s.run(`curl -fsS $HTTP/healthz $HTTP/readyz/crl`, `"ready":true`)
	s.run(`fetch A/op.pem '\.crl' | openssl crl -inform DER -noout`)
	g.closed.Store(false)

	// The service is killed after it has signed a certificate and before the ledger has it.
	g.hold.Store(true)
	answer := make(chan string, 1)
	go func() {
		out, _ := s.try(`est_post B`)
		answer <- out
	}()
	var transaction []byte
	select {
	case transaction = <-g.held:
	case out := <-answer:
		t.Fatalf("the service answered without a transaction: %s", out)
	}
	running.kill()
	if out := <-answer; strings.Contains(out, "HTTP/1.1 200") {
		t.Fatalf("the client got an unpublished certificate: %s", out)
	}

	// After a restart, the journal publishes that same certificate.
	s.serve()
	s.eventually(`est_post B`, `^HTTP/1.1 200`)
	s.run(`openssl base64 -d -in B/answer | openssl pkcs7 -inform DER -print_certs | openssl x509 -out B/op.pem; `+
		`statuses B/op.pem`, good)
	der, err := input.ReadCertificate(s.path("B/op.pem"))
	testkit.Check(t, err)
	if !bytes.Contains(transaction, der) {
		t.Error("the service signed a second certificate for the request")
	}
}

// TestTwoInstances sends the requests of one ACME client alternately to two processes that share a PostgreSQL database.
func TestTwoInstances(t *testing.T) {
	database := storetest.Postgres(t)
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.setenv("DATABASE", database)
	s.run(`create_service; quorate serve move-database --config svc/quorate.json --database "$DATABASE"`)
	first, second := s.copyInstance()
	instances := []string{first.HTTPS.Listen, second.HTTPS.Listen}
	s.serve()
	s.start("quorate", "serve", "--config", "svc2/quorate.json")

	var credential enroll.Credential
	testkit.Check(t, json.Unmarshal([]byte(s.run(`quorate authority credential add --allow www.op-one.example --json`)),
		&credential))
	secret, err := base64.RawURLEncoding.DecodeString(credential.Secret)
	testkit.Check(t, err)
	ctx := t.Context()
	client := &xacme.Client{
		Key:          newKey(t),
		DirectoryURL: first.HTTPS.URL + "/acme/directory",
		HTTPClient:   alternating(s, instances),
	}
	account := &xacme.Account{ExternalAccountBinding: &xacme.ExternalAccountBinding{KID: credential.ID, Key: secret}}
	_, err = client.Register(ctx, account, xacme.AcceptTOS)
	testkit.Check(t, err)
	order, err := client.AuthorizeOrder(ctx, xacme.DomainIDs("www.op-one.example"))
	testkit.Check(t, err)
	csr, err := x509.CreateCertificateRequest(rand.Reader,
		&x509.CertificateRequest{DNSNames: []string{"www.op-one.example"}}, newKey(t))
	testkit.Check(t, err)
	chain, _, err := client.CreateOrderCert(ctx, order.FinalizeURL, csr, false)
	testkit.Check(t, err)
	testkit.Check(t,
		os.WriteFile(s.path("www.pem"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[0]}), 0o600))
	s.run(`statuses www.pem`, good)
	testkit.Check(t, client.RevokeCert(ctx, nil, chain[0], xacme.CRLReasonSuperseded))
	s.eventually(`statuses www.pem`, revoked)

	// The rest of the journal also works on PostgreSQL: confirmation, and following a bulk revocation.
	s.run(`deliver A; cmp_ir A; quorate key public q/orgs/acme-cells/line.key > line.pub; ` +
		`quorate org key revoke $VENDOR line.pub`)
	s.eventually(`statuses A/op.pem`, revoked)
}

// alternating returns a client that sends each request to the next address.
func alternating(s *shell, addresses []string) *http.Client {
	root, err := os.ReadFile(s.path("svc/root.pem"))
	testkit.Check(s.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	var requests atomic.Int64
	return &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true,
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, addresses[int(requests.Add(1))%len(addresses)])
			}},
	}
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Check(t, err)
	return key
}
