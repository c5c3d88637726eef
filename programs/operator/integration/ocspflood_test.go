package integration

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"testing"

	"golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/operator"
)

// TestRelayedFloodLeavesUnknownAnswers checks that clients cannot use up the unknown answers of a service. The others
// would get tryLater for a certificate that was never published, and some clients accept that.
func TestRelayedFloodLeavesUnknownAnswers(t *testing.T) {
	op := operatorstest.StartOn(t, devnettest.Start(t, 1), func(*operator.Config) {}).OpOne
	issuer := op.Env.Issuer.Chain()[0]
	request := testkit.Must(ocsp.CreateRequest(&x509.Certificate{SerialNumber: big.NewInt(7)}, issuer, nil))
	// answered returns the number of signed answers that an address gets before the first refusal.
	answered := func(from string, requests int) int {
		dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		web := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext}}
		defer web.CloseIdleConnections()
		for n := range requests {
			resp := testkit.Must(web.Post(op.Env.HTTPURL+"/ocsp", "application/ocsp-request", bytes.NewReader(request)))
			body := testkit.Must(io.ReadAll(resp.Body))
			resp.Body.Close()
			if _, err := ocsp.ParseResponse(body, nil); err != nil {
				return n
			}
		}
		return requests
	}
	testkit.Eventually(t, "the first answer", func() bool { return answered("127.0.0.1", 1) == 1 })
	for host := range 8 {
		answered(fmt.Sprint("127.0.0.", 66+host), 300)
	}
	for _, from := range []string{"127.0.0.2", "127.0.0.66"} {
		if got := answered(from, 50); got != 50 {
			t.Errorf("after the flood, %s got %d of 50 answers", from, got)
		}
	}
}
