package integration

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	quorateocsp "github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// TestDishonestNode runs a service whose first node misbehaves at one path.
func TestDishonestNode(t *testing.T) {
	testtier.Slow(t)
	n := operatorstest.Start(t, 4)
	op, ctx := n.OpOne, t.Context()
	device, issuer := n.Deliver(t, "ACME-1", op), op.Env.Issuer.Chain()[0]
	enroller := &cmp.Client{URL: op.Env.HTTPURL + cmp.Path, Roots: op.Roots}
	cert := testkit.Must(enroller.Enroll(ctx, testkit.Must(x509.ParseCertificate(device.DER)), device.Key, device.Key))
	second := testkit.Must(enroller.Enroll(ctx, testkit.Must(x509.ParseCertificate(device.DER)), device.Key,
		devnettest.NewKey(t)))
	third := testkit.Must(enroller.Enroll(ctx, testkit.Must(x509.ParseCertificate(device.DER)), device.Key,
		devnettest.NewKey(t)))
	request := testkit.Must(ocsp.CreateRequest(cert, issuer, nil))
	post := func(base string) []byte {
		resp := testkit.Must(op.HTTP.Post(base+"/ocsp", "application/ocsp-request", bytes.NewReader(request)))
		defer resp.Body.Close()
		return testkit.Must(io.ReadAll(resp.Body))
	}
	get := func(base string) []byte {
		_, body := fetch(t, op.HTTP, "GET", base+"/ocsp/"+url.QueryEscape(base64.StdEncoding.EncodeToString(request)))
		return []byte(body)
	}
	statusIn := func(response []byte) int {
		answer, err := ocsp.ParseResponseForCert(response, cert, issuer)
		if err != nil {
			return ocsp.ServerFailed
		}
		return answer.Status
	}
	await := func(node string, status int) []byte {
		for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
			if response := post(node); statusIn(response) == status {
				return response
			}
		}
		t.Fatalf("%s does not report the status %d", node, status)
		return nil
	}
	good := await(n.Nodes[0], ocsp.Good)
	// A member can sign any status with its responder key.
	responderKey := testkit.Must(keystore.Open(
		bootstrap.MemberPath(n.Dir, "ca-a", bootstrap.NodeKeysDir+"/responder.key")))
	responder := testkit.Must(x509.ParseCertificate(testkit.Must(quorateocsp.DelegatedResponder(issuer,
		testkit.Must(keystore.Open(op.Env.Path(op.Config.CA.Key))),
		responderKey.Public(), "member", time.Now().Add(-time.Minute), time.Now().Add(time.Hour), rand.Reader))))
	claim := func(status int, lasts time.Duration) []byte {
		return testkit.Must(ocsp.CreateResponse(issuer, responder, ocsp.Response{
			Status: status, SerialNumber: cert.SerialNumber, Certificate: responder, RevokedAt: time.Now(),
			ThisUpdate: time.Now(), NextUpdate: time.Now().Add(lasts),
		}, responderKey))
	}
	testkit.Check(t, op.Env.Issuer.Revoke(ctx, nil, cert.SerialNumber, ocsp.Superseded))
	for _, node := range n.Nodes {
		await(node, ocsp.Revoked)
	}
	forged := bytes.Clone(await(n.Nodes[0], ocsp.Revoked))
	forged[bytes.Index(forged, testkit.Must(ocsp.ParseResponse(forged, issuer)).Signature)+10] ^= 1
	testkit.Check(t, op.Stop())

	// The first node has two URLs, which must not count as two members.
	withFirstNode := func(t *testing.T, path string, h http.HandlerFunc) *operator.Service {
		proxy := testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))
		first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, path) {
				h(w, r)
			} else {
				proxy.ServeHTTP(w, r)
			}
		}))
		alias := httptest.NewServer(first.Config.Handler)
		t.Cleanup(first.Close)
		t.Cleanup(alias.Close)
		cfg := *op.Config
		cfg.Ledger.Nodes = slices.Concat([]string{first.URL, alias.URL}, n.Nodes[1:])
		cfg.Disabled = []string{"responders"}
		s := testkit.Must(operator.Start(ctx, &cfg, daemon.Options{}))
		t.Cleanup(func() { op.HTTP.CloseIdleConnections(); testkit.Check(t, s.Stop()) })
		testkit.Check(t, s.Env.Mirror.Await(ctx, testkit.Must(n.Client.Head(ctx)).Size))
		return s
	}
	answer := func(body []byte) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/ocsp-response")
			w.Write(body)
		}
	}
	internal := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the relay followed a redirect")
	}))
	defer internal.Close()
	for _, test := range []struct {
		name string
		node http.HandlerFunc
		ask  func(base string) []byte
	}{
		{"old answer", answer(good), post},
		{"old answer to GET", answer(good), get},
		{"bad signature", answer(forged), post},
		{"error", answer(ocsp.InternalErrorErrorResponse), post},
		{"redirect", http.RedirectHandler(internal.URL, http.StatusTemporaryRedirect).ServeHTTP, post},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := withFirstNode(t, "/ocsp", test.node)
			if status := statusIn(test.ask(s.Env.HTTPURL)); status != ocsp.Revoked {
				t.Errorf("the relay reports the status %d, want revoked", status)
			}
		})
	}

	cert = second
	request = testkit.Must(ocsp.CreateRequest(cert, issuer, nil))
	for _, node := range n.Nodes {
		await(node, ocsp.Good)
	}
	for name, status := range map[string]int{"false revocation": ocsp.Revoked, "false unknown": ocsp.Unknown} {
		t.Run(name, func(t *testing.T) {
			s := withFirstNode(t, "/ocsp", answer(claim(status, time.Hour)))
			if status := statusIn(post(s.Env.HTTPURL)); status != ocsp.Good {
				t.Errorf("the relay reports the status %d, want good", status)
			}
		})
	}
	t.Run("good for a week", func(t *testing.T) {
		lasting := claim(ocsp.Good, 7*24*time.Hour)
		got := post(withFirstNode(t, "/ocsp", answer(lasting)).Env.HTTPURL)
		if bytes.Equal(got, lasting) || statusIn(got) != ocsp.Good {
			t.Error("the relay did not ask another node")
		}
	})
	t.Run("fresh revocation", func(t *testing.T) {
		// Only the first node answers OCSP, so the relay must confirm the revocation on the log.
		nodes := slices.Clone(n.Nodes)
		for i := 1; i < len(nodes); i++ {
			nodes[i] = "http://127.0.0.1:1"
		}
		cfg := *op.Config
		cfg.Ledger.Nodes, cfg.Disabled = nodes, []string{"responders"}
		s := testkit.Must(operator.Start(ctx, &cfg, daemon.Options{}))
		defer func() { op.HTTP.CloseIdleConnections(); testkit.Check(t, s.Stop()) }()
		testkit.Check(t, s.Env.Mirror.Sync(ctx))
		testkit.Check(t, s.Env.Issuer.Revoke(ctx, nil, cert.SerialNumber, ocsp.Superseded))
		await(n.Nodes[0], ocsp.Revoked)
		if status := statusIn(post(s.Env.HTTPURL)); status != ocsp.Revoked {
			t.Errorf("the relay reports the status %d, want revoked", status)
		}
	})

	// The thief of a CA's key signs a certificate that it cannot publish, and one member reports it as good.
	cert = &x509.Certificate{SerialNumber: big.NewInt(0xbad)}
	request = testkit.Must(ocsp.CreateRequest(cert, issuer, nil))
	t.Run("never published", func(t *testing.T) {
		s := withFirstNode(t, "/ocsp", answer(claim(ocsp.Good, time.Hour)))
		if status := statusIn(post(s.Env.HTTPURL)); status != ocsp.Unknown {
			t.Errorf("the relay reports the status %d, want unknown", status)
		}
	})
	cert = third
	request = testkit.Must(ocsp.CreateRequest(cert, issuer, nil))
	t.Run("published but not in the journal", func(t *testing.T) {
		s := withFirstNode(t, "/ocsp", answer(claim(ocsp.Unknown, time.Hour)))
		testkit.Must(s.Env.DB.ExecContext(ctx, "DELETE FROM enroll_requests"))
		if status := statusIn(post(s.Env.HTTPURL)); status != ocsp.Good {
			t.Errorf("the relay reports the status %d, want good", status)
		}
	})

	empty := func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"records": []}`) }
	t.Run("denied namespaces", func(t *testing.T) {
		s := withFirstNode(t, fmt.Sprintf("/v1/main/records/%c", record.KindNamespace), empty)
		testkit.Check(t, s.Env.Issuer.CheckNames(ctx, "", enroll.Names{DNS: []string{"www.op-one.example"}}))
	})

	t.Run("false anchor", func(t *testing.T) {
		denier := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			problem.Write(w, reason.New(reason.UnknownContract, ""))
		}))
		defer denier.Close()
		forger := httptest.NewServer(answer([]byte("{}")))
		defer forger.Close()
		latest := func(trail string, nodes ...string) (audittrail.Anchor, error) {
			c := testkit.Must(client.New(client.Config{Nodes: nodes, Policy: n.Client.Trust().File()}))
			return audittrail.Connection{Client: c, Organisation: "op-one", Trail: trail}.Latest(ctx)
		}
		if a, err := latest(op.Config.Audit.Trail, denier.URL, "http://127.0.0.1:1"); err == nil {
			t.Errorf("one node has passed off %+v as the newest anchor, which would hide a restore", a)
		}
		alias := httptest.NewServer(testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0]))))
		defer alias.Close()
		if _, err := latest("new", n.Nodes[0], alias.URL, denier.URL, "http://127.0.0.1:1"); err == nil {
			t.Error("one member with two URLs has shown that there is no anchor")
		}
		if _, err := latest("new", append([]string{forger.URL}, n.Nodes[1:]...)...); err != nil {
			t.Errorf("one node keeps a new service from starting: %v", err)
		}
	})

	t.Run("denied holder", func(t *testing.T) {
		first := httptest.NewServer(http.HandlerFunc(empty))
		defer first.Close()
		own := n.PublishUnproven(t, "acme-cells", "small-cell", "ACME-2", devnettest.NewKey(t).Public(), "op-one")
		c := testkit.Must(client.New(client.Config{
			Nodes:  []string{first.URL, n.Nodes[0]},
			Policy: n.Client.Trust().File(),
		}))
		// The honest node may be a block behind the one that published the device.
		for deadline := time.Now().Add(time.Minute); testkit.Must(c.HeldDevice(ctx, own.KeyID,
			op.Env.Organisation.ID)) == nil; {
			if time.Now().After(deadline) {
				t.Fatal("one node has hidden an unproven device")
			}
		}
	})

	t.Run("denied CA", func(t *testing.T) {
		first := httptest.NewServer(http.HandlerFunc(empty))
		defer first.Close()
		_, err := testkit.Must(client.New(client.Config{Nodes: []string{first.URL, n.Nodes[1]}})).Registry().
			EndorsingCA(ctx, ledger.Sum(issuer.Raw))
		testkit.Check(t, err)
	})

	t.Run("denied device", func(t *testing.T) {
		first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			json.NewEncoder(w).Encode(wire.Devices{Devices: make([]wire.DeviceState, 1)})
		}))
		defer first.Close()
		c := testkit.Must(client.New(client.Config{
			Nodes:  []string{first.URL, n.Nodes[1]},
			Policy: n.Client.Trust().File(),
		}))
		key := ledger.Sum(testkit.Must(x509.ParseCertificate(device.DER)).RawSubjectPublicKeyInfo)
		if testkit.Must(c.Devices(ctx, []ledger.Hash{key}))[0] == nil {
			t.Error("one node has hidden a device")
		}
	})
}
