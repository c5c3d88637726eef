package state_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

func TestMemberCannotStoreTextsWithoutLimit(t *testing.T) {
	x := start(t, 4, plenty, nil)
	part := func(i int) []byte {
		return ledger.EncodeBody(ledger.OpSource, ledger.Source{Text: fmt.Append(nil, "# ", i)})
	}
	proposal := func(n byte) *ledger.Propose {
		p := x.proposal(1, ruleBody(0, nil, admit("return True"), ""))
		p.Nonce[15] = n
		return p
	}
	x.propose(proposal(1), govA)
	var parts [][]byte
	for i := range ledger.MaxDailyTexts {
		parts = append(parts, part(i))
	}
	verdicts := x.block(x.tx(parts, govA)).Results[0].Verdicts
	expect(t, verdicts[len(parts)-2], reason.Accepted)
	expect(t, verdicts[len(parts)-1], reason.QuotaDay)
	x.reload()
	expect(t, x.one(part(-1), govA, govB), reason.QuotaDay)
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, proposal(2)), govA), reason.QuotaDay)
	expect(t, x.one(part(-1), govB), reason.Accepted)
	x.now = x.now.Add(24 * time.Hour)
	expect(t, x.one(part(-2), govA), reason.Accepted)
}
