package contract_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

// TestRevocationsAmongCalls checks that both revocations and calls become final when four members receive them
// together.
func TestRevocationsAmongCalls(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	n := devnettest.Start(t, 4)
	n.Deploy(t, "store", storeSource, nil)
	admins := n.AdminKeys(t, "acme-cells")
	put(t, n, "a", 0)
	for i := range 3 {
		device := n.Publish(t, fmt.Sprint("ACME-", i))
		cert, err := profile.Read(device.DER)
		testkit.Check(t, err)
		body := ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{
			Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(cert.SPKI),
			LogIndex: &device.LogIndex, Reason: ledger.Superseded,
		})
		revoked := make(chan error, 1)
		go func() {
			result, err := n.Client.Operate(t.Context(), [][]byte{body}, ledger.EachAlone, time.Now(), admins...)
			if err == nil && result.Verdicts[0].Code != reason.Accepted {
				err = reason.New(result.Verdicts[0].Code, "")
			}
			revoked <- err
		}()
		put(t, n, "a", i)
		testkit.Check(t, <-revoked)
	}
}
