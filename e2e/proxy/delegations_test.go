package proxy

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"testing"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// TestProxyKeepsDelegations: a node that says that it took a responder certificate, and did not, is found out: with no
// certificate of the CA, and with an earlier one.
func TestProxyKeepsDelegations(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.registered()
	args := []string{"--key", w.caFile() + ".key", w.caFile()}
	var given []byte
	keeps := func(class string, request []byte, a *answer) []byte {
		switch {
		case class != "delegations":
			return request
		case a == nil:
			given = bytes.Clone(request)
			return []byte("something else")
		}
		sum := ledger.Sum(given)
		said, err := json.Marshal(wire.Delegated{Certificate: hex.EncodeToString(sum[:])})
		if err != nil {
			t.Error(err)
		}
		body(said)(a)
		a.header.Set("Content-Type", "application/json")
		return nil
	}
	w.expect("nothing was given", keeps, []int{cli.ExitNo}, "ca responders", args...)
	w.must("ca responders", args...)
	w.expect("an earlier one was given", keeps, []int{cli.ExitNo}, "ca responders", args...)
	w.expect("it is given on", nil, []int{cli.ExitYes}, "ca responders", args...)
}
