package ledger_test

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// FuzzLeaderRequest checks that no changed request has a signer.
func FuzzLeaderRequest(f *testing.F) {
	c := ledgertest.Bootstrap(1, 4)
	genuine := ledger.LeaderRequest{Member: c.Set.ByName("ca-b").Number, Time: 1, Transaction: []byte("waiting")}
	testkit.Check(f, genuine.Sign(c.Channel, c.Key("ca-b/block")))
	f.Add(ledger.Encode(genuine))
	f.Fuzz(func(t *testing.T, raw []byte) {
		var r ledger.LeaderRequest
		if ledger.Decode(raw, &r) != nil {
			return
		}
		if signer := r.Signer(c.Channel, c.Set); (signer != "") != (string(raw) == string(ledger.Encode(genuine))) {
			t.Errorf("the signer of %+v is %q", r, signer)
		}
	})
}
