package offer_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/offer"
)

func TestCommonHalt(t *testing.T) {
	halted := func(tx string) wire.Health {
		return wire.Health{Member: "ca-a", Height: 6, Halted: &wire.Halt{Height: 7, Block: "b", Transaction: tx}}
	}
	for name, tc := range map[string]struct {
		reports []wire.Health
		want    string // part of the error
	}{
		"all agree":       {[]wire.Health{halted("1"), halted("1")}, ""},
		"one is behind":   {[]wire.Health{{Height: 6}, halted("1")}, ""},
		"none has halted": {[]wire.Health{{Height: 6}}, "none of the nodes"},
		"one survived": {[]wire.Health{halted("1"), {Member: "ca-b", Height: 7}},
			`"ca-b" has executed height 7`},
		"one blames another":    {[]wire.Health{halted("1"), halted("2")}, "agree on the transactions"},
		"outside a transaction": {[]wire.Health{halted("")}, "a statement cannot help"},
	} {
		_, err := offer.CommonHalt(tc.reports)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, want %q", name, err, tc.want)
		}
	}
}
