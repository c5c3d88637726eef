package ledger_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

func TestMemberSetRefusesMLDSAForTLSAndOCSP(t *testing.T) {
	c := ledgertest.Bootstrap(9, 2)
	for _, purpose := range []uint64{ledger.KeyTLS, ledger.KeyResponder} {
		next := c.Set.Successor()
		next.Members[0].Keys[purpose] = next.Members[1].Keys[ledger.KeyMLDSA]
		next.Members, next.Quorum = next.Members[:1], 1
		_, refusal := ledger.ParseMemberSetStrict(ledger.Encode(next))
		if refusal == nil || !strings.Contains(refusal.Error(), "TLS and OCSP clients cannot verify") {
			t.Errorf("key %d: got %v", purpose, refusal)
		}
	}
}
