package node_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies"
)

func TestMissingEngineFailsAtStartUp(t *testing.T) {
	all := policies.NewEngines()
	for want, engines := range map[string]state.Engines{
		"no engine for contracts":       {Rules: all.Rules},
		"no engine for admission rules": {Contracts: all.Contracts},
	} {
		_, opening := node.Open(t.Context(), node.Config{Engines: engines})
		_, _, checking := fsck.Check(fsck.Config{Engines: engines})
		for _, err := range []error{opening, checking} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}
}
