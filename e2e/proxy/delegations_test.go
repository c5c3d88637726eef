//go:build e2e

package proxy

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
)

// TestProxyDropsDelegation checks that "org ca responders" detects a node that acknowledges a responder certificate
// without storing it. It covers a node with no certificate from the CA, and one with an earlier certificate.
func TestProxyDropsDelegation(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.registeredCA()
	args := []string{"--key", w.caFile() + ".key", w.caFile()}
	var given []byte
	drops := func(class string, request []byte, a *answer) []byte {
		switch {
		case class != "delegations":
			return request
		case a == nil:
			given = bytes.Clone(request)
			return []byte("something else")
		}
		sum := ledger.Sum(given)
		reply, err := json.Marshal(wire.Delegated{Certificate: hex.EncodeToString(sum[:])})
		if err != nil {
			t.Error(err)
		}
		body(reply)(a)
		a.header.Set("Content-Type", "application/json")
		return nil
	}
	w.expect("node has no certificate", drops, []int{cli.ExitNo}, "org ca responders", args...)
	w.must("org ca responders", args...)
	w.expect("node has an earlier certificate", drops, []int{cli.ExitNo}, "org ca responders", args...)
	w.expect("proxy forwards the certificate", nil, []int{cli.ExitYes}, "org ca responders", args...)
}
