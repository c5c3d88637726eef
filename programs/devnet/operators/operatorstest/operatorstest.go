// Package operatorstest runs the development consortium with the operators' services inside a test's process.
//
// It imports every component of a service. A component's tests that use it must therefore be in an external test
// package.
package operatorstest

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/operator"
)

// A Net is a running consortium with the services that "quorate up" starts.
type Net struct {
	*devnettest.Net
	OpOne, OpTwo Operator
}

// An Operator is a running service with clients for it.
type Operator struct {
	*operators.Operator
	Roots *x509.CertPool // has its root certificate
	HTTP  *http.Client   // trusts Roots
	Admin *admin.Client
}

// Start runs a new consortium and its services until the test ends. One member is enough for most tests.
func Start(t testing.TB, members int) *Net {
	t.Helper()
	return StartOn(t, devnettest.Start(t, members))
}

// StartWithoutLogin is like Start, but disables the OpenID provider and the other components for people.
// The services start faster, because each provider would generate an RSA key.
func StartWithoutLogin(t testing.TB, members int) *Net {
	t.Helper()
	return StartOn(t, devnettest.Start(t, members), func(cfg *operator.Config) {
		cfg.Disabled = []string{"persons", "match", "login", "credentials"}
	})
}

// StartOn runs the services of a consortium until the test ends.
func StartOn(t testing.TB, consortium *devnettest.Net, adjust ...func(*operator.Config)) *Net {
	t.Helper()
	n := &Net{Net: consortium}
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	running, err := operators.Start(t.Context(), n.Dir, n.Nodes, log, adjust...)
	testkit.Check(t, err)
	t.Cleanup(func() { testkit.Check(t, operators.Stop(running)) })
	n.OpOne, n.OpTwo = withClients(t, running[0]), withClients(t, running[1])
	return n
}

func withClients(t testing.TB, running *operators.Operator) Operator {
	t.Helper()
	o := Operator{Operator: running, Roots: x509.NewCertPool()}
	chain := running.Env.Issuer.Chain()
	o.Roots.AddCert(chain[len(chain)-1])
	o.HTTP = &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: o.Roots}},
		Timeout:   time.Minute,
	}
	t.Cleanup(o.HTTP.CloseIdleConnections)
	var err error
	o.Admin, err = admin.Open(running.AdminFile())
	testkit.Check(t, err)
	return o
}

// Deliver publishes a small cell of acme-cells and transfers it to an operator, which can then enrol it.
func (n *Net) Deliver(t testing.TB, serial string, to Operator) devnettest.Device {
	t.Helper()
	return n.PublishFor(t, serial, to.Name)
}
