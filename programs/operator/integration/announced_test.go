package integration

import (
	"bytes"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"testing"

	"golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/operator"
)

// TestAnnouncedNodeAnswersOCSP checks that an announced node has its responder certificate before the service needs it.
func TestAnnouncedNodeAnswersOCSP(t *testing.T) {
	n := devnettest.Start(t, 2)
	op := operatorstest.StartOn(t, n, func(c *operator.Config) { c.Ledger.Nodes = n.Nodes[:1] }).OpOne
	issuer := op.Env.Issuer.Chain()[0]
	testkit.Check(t, op.Stop())
	request := testkit.Must(ocsp.CreateRequest(&x509.Certificate{SerialNumber: big.NewInt(7)}, issuer, nil))
	ask := func(base string) []byte {
		resp := testkit.Must(op.HTTP.Post(base+"/ocsp", "application/ocsp-request", bytes.NewReader(request)))
		defer resp.Body.Close()
		return testkit.Must(io.ReadAll(resp.Body))
	}
	answers := func(base string) bool {
		_, err := ocsp.ParseResponse(ask(base), issuer)
		return err == nil
	}
	start := func(node string, disabled ...string) *operator.Service {
		cfg := *op.Config
		cfg.Ledger.Nodes, cfg.Disabled, cfg.Outbound = []string{node}, disabled, outbound.Loopback()
		s := testkit.Must(operator.Start(t.Context(), &cfg, daemon.Options{}))
		t.Cleanup(func() { op.HTTP.CloseIdleConnections(); testkit.Check(t, s.Stop()) })
		return s
	}

	// The node's answer "unauthorized" would make a client give up.
	s := start(n.Nodes[1], "responders")
	testkit.Eventually(t, "the second node's refusal", func() bool {
		return bytes.Equal(ask(n.Nodes[1]), ocsp.UnauthorizedErrorResponse)
	})
	if got := ask(s.Env.HTTPURL); !bytes.Equal(got, ocsp.TryLaterErrorResponse) {
		t.Errorf("got %x for a node without a responder certificate, want tryLater", got)
	}
	op.HTTP.CloseIdleConnections()
	testkit.Check(t, s.Stop())

	// The first run saves the announcements, so that the second need not wait for a later renewal.
	own := n.Announcer(t)
	s = start(own.URL, "responders")
	testkit.Eventually(t, "the announcements", func() bool {
		s.Policy.CheckNodes(t.Context())
		return len(s.Env.Ledger.Nodes().All()) == 3
	})
	testkit.Check(t, s.Stop())
	// A service does not wait long for a node that it does not use, so a slow machine may need another start.
	testkit.Eventually(t, "an answer of the announced node", func() bool {
		s := start(own.URL)
		testkit.Check(t, errors.Join(s.WaitReady(t.Context()), s.Stop()))
		return answers(n.Nodes[1])
	})
}
