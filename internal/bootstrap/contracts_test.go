package bootstrap

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	starlark "github.com/quorate-pki/quorate/policies/contract"
)

func TestGenesisDeploysContracts(t *testing.T) {
	for _, bad := range []standardContract{{"a", "def (", nil}, {"a", starlark.Example, map[string]any{"undeclared": 1}}} {
		if _, err := foundingContracts([]standardContract{bad}); err == nil {
			t.Errorf("%.20q with parameters %v is accepted", bad.source, bad.parameters)
		}
	}
	g, err := ReadGenesisFile("", 1)
	if err != nil {
		t.Fatal(err)
	}
	f, governance, key, err := g.Keys(KeySource{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	parking, err := foundingContracts([]standardContract{{"parking", starlark.Example, nil}})
	if err != nil {
		t.Fatal(err)
	}
	f.Contracts, f.Time = append(f.Contracts, parking...), ledger.MillisOf(time.Now())
	raw, err := ledger.Found(*f, governance, key)
	if err != nil {
		t.Fatal(err)
	}
	block, err := ledger.ParseBlock(raw)
	if err != nil {
		t.Fatal(err)
	}
	executed, err := state.Execute(state.Empty(noRecords{}), block, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	folded, err := state.Fold(state.Empty(noRecords{}), executed.Leaves)
	if err != nil {
		t.Fatal(err)
	}
	get := func(kind ledger.RecordKind, key []byte) ([]byte, error) {
		return folded.Writes()[string(state.Key(kind, key))], nil
	}
	if c, err := ledger.ReadContract(get, "parking"); err != nil || c == nil || c.Code != ledger.Sum([]byte(starlark.Example)) {
		t.Errorf("got %+v, %v; want the example contract", c, err)
	}
}
