//go:build e2e

package slicing

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/enroll"
	ours "github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/roaming"
	"github.com/quorate-pki/quorate/slicing"
)

// tlsConfig is for a client of operator two's gate, with the certificate of that name.
func (w *world) tlsConfig(name string) *tls.Config {
	c := &tls.Config{
		Certificates: []tls.Certificate{testkit.Must(tls.LoadX509KeyPair(w.path(name+".chain"), w.path(name+".key")))},
		RootCAs:      x509.NewCertPool(),
		ServerName:   "sepp.5gc.mnc002.mcc001.3gppnetwork.org",
		NextProtos:   []string{"h2"},
	}
	c.RootCAs.AppendCertsFromPEM(testkit.Must(os.ReadFile(w.path("two-root.pem"))))
	return c
}

// connect opens an HTTP/2 connection to operator two's gate, and waits for the server's first frame.
func (w *world) connect(config *tls.Config) (*tls.Conn, error) {
	conn, err := tls.Dial("tcp", w.home.address, config)
	if err != nil {
		return nil, err
	}
	w.t.Cleanup(func() { conn.Close() })
	_, err = io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
	if err == nil {
		_, err = readFrame(conn)
	}
	return conn, err
}

func readFrame(conn *tls.Conn) (kind byte, err error) {
	var header [9]byte
	_ = conn.SetReadDeadline(time.Now().Add(harness.Patience))
	if _, err = io.ReadFull(conn, header[:]); err == nil {
		_, err = io.CopyN(io.Discard, conn, int64(header[0])<<16|int64(header[1])<<8|int64(header[2]))
	}
	return header[3], err
}

// open waits until the gate accepts a connection.
func (w *world) open(config *tls.Config) (conn *tls.Conn) {
	w.t.Helper()
	eventually(w.t, "^<nil>$", func() string {
		var err error
		conn, err = w.connect(config)
		return fmt.Sprint(err)
	})
	return conn
}

// awaitClose reads frames without answering until the gate closes the connection. It reports whether it saw GOAWAY.
func (w *world) awaitClose(conn *tls.Conn) (goAway bool) {
	w.t.Helper()
	for end := time.Now().Add(harness.Patience); ; {
		kind, err := readFrame(conn)
		if errors.Is(err, os.ErrDeadlineExceeded) || time.Now().After(end) {
			w.t.Fatal("the gate keeps the connection open")
		} else if err != nil {
			return goAway
		}
		goAway = goAway || kind == 7
	}
}

// underLoad runs steps while h2load creates sessions through both gates. No request may fail. A whole batch of requests
// passes before the first step and after each one.
func (w *world) underLoad(slice slicing.Slice, steps ...func()) {
	testtier.Peer(w.t, "h2load")
	session := roaming.NewSession(slice)
	w.write("session.json", []byte(session.Body))
	url := "http://" + w.visited.address + roaming.SessionsPath
	transport := &http.Transport{Protocols: roaming.HTTP2()}
	defer transport.CloseIdleConnections()
	testkit.Must(session.Await(w.t.Context(), transport, url, http.StatusCreated))
	script := fmt.Sprintf("h2load -n 100 -c 2 -m 4 -d session.json -H 'Content-Type: "+
		"application/json' -H 'Authorization: Bearer %s' "+
		"-H '3gpp-Sbi-Target-apiRoot: https://smf.5gc.mnc002.mcc001.3gppnetwork.org' %s", session.Token, url)
	var batches atomic.Int64
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	wg.Go(func() {
		for ; !stop.Load(); batches.Add(1) {
			if out, _ := w.try(script); !strings.Contains(out, "status codes: 100 2xx") && !w.t.Failed() {
				w.t.Errorf("requests were lost:\n%s", out)
			}
		}
	})
	for _, step := range append([]func(){func() {}}, steps...) {
		step()
		next := batches.Load() + 2
		eventually(w.t, "true", func() string { return fmt.Sprint(batches.Load() >= next) })
	}
}

// enrol gets a SEPP certificate from an operator's ACME service (3GPP TS 33.310 Annex J), and anchors the service's CA.
// It writes OPERATOR-acme.chain and OPERATOR-acme.key.
func (w *world) enrol(operator string, plmn slicing.PLMN) {
	ctx, as, prefix := w.t.Context(), "as "+operator+"; ", "$OP_"+strings.ToUpper(operator)
	host, instance := "sepp."+plmn.Network().Domain(), "4ace9d34-2c69-4f99-92d5-a73a3fe8e2"+string(plmn[4:])
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(w.run("cat " + prefix + "_CA")))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	c := &acme.Client{
		Directory:  w.run("echo "+prefix+"_URL") + "/acme/directory",
		HTTPClient: &http.Client{Transport: transport},
	}

	var credential enroll.Credential
	testkit.Must(0,
		json.Unmarshal([]byte(w.run(as+"quorate authority credential add --template sepp --json --allow "+host)),
			&credential))
	account := acme.Account{PrivateKey: enrolltest.NewKey(w.t), TermsOfServiceAgreed: true}
	testkit.Must(0,
		account.SetExternalAccountBinding(ctx, c, acme.EAB{KeyID: credential.ID, MACKey: credential.Secret}))
	account = testkit.Must(c.NewAccount(ctx, account))
	order := testkit.Must(c.NewOrder(ctx, account, acme.Order{
		Identifiers: []acme.Identifier{{Type: "NfInstanceId", Value: instance}, {Type: "dns", Value: host}},
	}))
	challenge := testkit.Must(c.GetAuthorization(ctx, account, order.Authorizations[0])).Challenges[0]
	challenge.Payload = map[string]string{
		"tkauth": w.run(as +
			fmt.Sprintf("quorate authority acme token --nf-type SEPP --nf-instance-id %s --thumbprint='%s'",
				instance, testkit.Must(ours.Fingerprint(account.PrivateKey.Public())))),
	}
	testkit.Must(c.InitiateChallenge(ctx, account, challenge))
	key := enrolltest.NewKey(w.t)
	order = testkit.Must(c.FinalizeOrder(ctx, account, order, testkit.Must(acmez.NewCSR(key, []string{host})).Raw))
	w.write(operator+"-acme.chain", testkit.Must(c.GetCertificateChain(ctx, account, order.Certificate))[0].ChainPEM)
	w.write(operator+"-acme.key", pem.EncodeToMemory(&pem.Block{
		Type:  "PRIVATE KEY",
		Bytes: testkit.Must(x509.MarshalPKCS8PrivateKey(key)),
	}))
	w.run(as + "quorate slice anchor $SIGNER --plmn $PLMN q/services/op-" + operator + "/state/chain.pem")
}

// A withholder is a dishonest node. While frozen, it repeats its first answer about each position of the log.
type withholder struct {
	URL    string
	frozen atomic.Bool
	stuck  atomic.Bool // it has repeated an answer, so its client learns nothing more
}

func (w *world) withholder() *withholder {
	node, liar := w.run("as two; echo $QUORATE_NODE"), new(withholder)
	var answers sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		from, frozen := r.URL.Query().Get("from"), liar.frozen.Load() && strings.HasSuffix(r.URL.Path, "/events")
		if old, ok := answers.Load(from); ok && frozen {
			liar.stuck.Store(true)
			_, _ = out.Write(old.([]byte))
			return
		}
		request := testkit.Must(http.NewRequestWithContext(r.Context(), r.Method,
			node+strings.Replace(r.RequestURI, "wait=2", "wait=0", 1), r.Body))
		request.Header.Set("Content-Type", r.Header.Get("Content-Type"))
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			out.WriteHeader(http.StatusBadGateway)
			return
		}
		defer answer.Body.Close()
		var body bytes.Buffer
		if _, err := body.ReadFrom(answer.Body); err == nil && frozen && answer.StatusCode == http.StatusOK {
			answers.Store(from, body.Bytes())
		}
		out.WriteHeader(answer.StatusCode)
		_, _ = out.Write(body.Bytes())
	}))
	w.t.Cleanup(server.Close)
	liar.URL = server.URL
	return liar
}
