//go:build e2e && unix

package silence

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
)

// A service is the service of op-one, which a row runs as a process. The ledger and op-two run in the test's process.
type service struct {
	*operatorstest.Net
	file *installation.File // a row may change it before start
	env  []string           // more variables for the process

	program string // the binary to run

	device devnettest.Device
	issued atomic.Pointer[x509.Certificate] // by the last enrolment
}

// newService returns a service that is registered, holds a device, and does not run.
func newService(t *testing.T, adjust ...func(*operator.Config)) *service {
	s := &service{Net: operatorstest.StartOn(t, devnettest.Start(t, 1), adjust...), program: "quorate"}
	s.device = s.Deliver(t, "ACME-1", s.OpOne)
	testkit.Check(t, s.OpOne.Stop())
	s.file = testkit.Must(installation.ReadFile(filepath.Join(s.OpOne.Config.Dir, installation.ConfigName)))
	s.file.Monitor = freeAddress()
	s.file.CA.Limits.Device = -1
	return s
}

// start runs "quorate serve", and waits until it is ready.
func (s *service) start(t *testing.T) *process {
	path := filepath.Join(s.OpOne.Config.Dir, installation.ConfigName)
	testkit.Check(t, s.file.Write(path))
	cmd := exec.Command(s.program, "serve", "--config", path)
	cmd.Env = append(os.Environ(), s.env...)
	p := startProcess(t, s.file.Monitor, cmd)
	eventually(t, "the service is ready", func(ctx context.Context) error {
		_, err := getOK(ctx, s.file.HTTP.URL+"/readyz")
		return err
	})
	return p
}

// enrol gets a certificate for the device by CMP.
func (s *service) enrol(ctx context.Context) error {
	identity, err := x509.ParseCertificate(s.device.DER)
	if err != nil {
		return err
	}
	c := &cmp.Client{URL: s.file.HTTP.URL + cmp.Path, Roots: s.OpOne.Roots}
	issued, err := c.Enroll(ctx, identity, s.device.Key, s.device.Key)
	if err != nil {
		return err
	}
	s.issued.Store(issued)
	return nil
}

// serveCRL fetches the CRL of the last certificate, as a client behind a load balancer would: only if its probe passes.
func (s *service) serveCRL(ctx context.Context) error {
	if _, err := getOK(ctx, s.file.HTTP.URL+"/readyz/crl"); err != nil {
		return err
	}
	der, err := getOK(ctx, s.issued.Load().CRLDistributionPoints[0])
	if err != nil {
		return err
	}
	_, err = x509.ParseRevocationList([]byte(der))
	return err
}

// behindHTTPS serves a handler with a certificate that the service trusts, and returns a relay to it. The server speaks
// HTTP/2, as most do. That is the harder case, because a request that times out leaves its connection in use.
func (s *service) behindHTTPS(t *testing.T, handler http.Handler) *relay {
	server := httptest.NewUnstartedServer(handler)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	roots := filepath.Join(t.TempDir(), "roots.pem")
	block := &pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}
	testkit.Check(t, os.WriteFile(roots, pem.EncodeToMemory(block), 0o600))
	s.env = append(s.env, "SSL_CERT_FILE="+roots)
	return newRelay(t, "tcp", server.Listener.Addr().String())
}
