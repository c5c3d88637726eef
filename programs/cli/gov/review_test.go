package gov

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
)

func TestOnlyChangedParametersAreNamed(t *testing.T) {
	got := changedParameters([]byte(`{"fee": 1, "limits": [1, 2], "payee": "op-one"}`),
		[]byte(`{"limits":[1,2],"payee":"mallory","tip":3}`))
	want := []string{
		`changes the parameter "fee" from 1 to nothing`,
		`changes the parameter "payee" from "op-one" to "mallory"`,
		`changes the parameter "tip" from nothing to 3`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNewKeysOfAMemberAreAWarning(t *testing.T) {
	set := func(key byte) *ledger.MemberSet {
		return &ledger.MemberSet{Members: []ledger.Member{
			{Number: 1, Name: "ca-a", Keys: map[uint64][]byte{ledger.KeyGovernance: {1}}},
			{Number: 2, Name: "ca-b", Keys: map[uint64][]byte{ledger.KeyGovernance: {key}}},
		}}
	}
	var out strings.Builder
	if warnOfNewKeys(&out, set(2), set(3)); out.String() != "! member ca-b gets new keys; confirm their ids with it\n" {
		t.Errorf("the warning is %q", &out)
	}
}
