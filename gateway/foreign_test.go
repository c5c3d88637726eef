package gateway

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
)

func TestForeignDeviceNeedsARuleThatNamesItsOperator(t *testing.T) {
	now := time.Now()
	c := &mirror.Certificate{
		Status: ledger.Good, NotAfter: now, Profiles: []string{"iot"}, Operator: "op-two", Holder: "op-two",
		Vendor: "op-two/foreign-acme", Foreign: true,
	}
	for _, test := range []struct {
		rule     Rule
		admitted bool
	}{
		{Rule{Profiles: []string{"iot"}}, false},
		{Rule{Vendors: []string{"op-two", "foreign-acme", "op-one/foreign-acme"}}, false},
		{Rule{Vendors: []string{"op-two/foreign-acme"}}, true},
		{Rule{Profiles: []string{"iot"}, Holders: []string{"op-two"}}, true},
	} {
		if refusal := (Rules{test.rule}).Decide(c, now); (refusal == nil) != test.admitted {
			t.Errorf("%+v: got %v", test.rule, refusal)
		}
	}
}
