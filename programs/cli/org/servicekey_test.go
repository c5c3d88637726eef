package org

import (
	"context"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

func TestWarnOfUnknownCalls(t *testing.T) {
	lookUp := func(_ context.Context, name string) (*wire.Contract, error) {
		if name != "tools" {
			return nil, reason.New(reason.UnknownContract, "%q", name)
		}
		return &wire.Contract{Declaration: &contract.Declaration{Commands: []contract.Function{{Name: "borrow"}}}}, nil
	}
	for call, want := range map[string]string{
		"tools":             "",
		"tools:borrow":      "",
		"tools:borrow,lend": "warning: contract tools has no command lend",
		"toolz:borrow":      "warning: no contract toolz is deployed",
	} {
		var out strings.Builder
		err := warnOfUnknownCalls(t.Context(), &out, lookUp, []string{call})
		if got, _, _ := strings.Cut(out.String(), ";"); err != nil || got != want {
			t.Errorf("--call %s: got %q and %v, want %q", call, got, err, want)
		}
	}
}
