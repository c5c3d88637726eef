package bootstrap

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/policies/standard"
)

func TestGenesisDeploysContracts(t *testing.T) {
	for _, bad := range []string{"def (", starlark.Example + "\nPARAMETERS = parameters(needed = int)\n"} {
		if _, err := genesisContracts([]standard.Contract{{Name: "a", Source: bad}}); err == nil {
			t.Errorf("%.20q is accepted", bad)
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
	parking, err := genesisContracts([]standard.Contract{{Name: "parking", Source: starlark.Example}})
	if err != nil {
		t.Fatal(err)
	}
	f.Contracts, f.Time = append(f.Contracts, parking...), ledger.MillisOf(time.Now())
	raw, err := ledger.BuildGenesis(*f, governance, key)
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
	folded, err := state.Fold(state.Empty(noRecords{}), executed.Entries)
	if err != nil {
		t.Fatal(err)
	}
	get := func(kind record.Kind, key []byte) ([]byte, error) {
		return folded.Writes()[string(state.Key(kind, key))], nil
	}
	if c, err := record.ReadContract(get, "parking"); err != nil || c == nil ||
		c.Code != ledger.Sum([]byte(starlark.Example)) {
		t.Errorf("got %+v, %v; want the example contract", c, err)
	}
}

func TestIsStandard(t *testing.T) {
	contracts, err := genesisContracts(standard.All()[:1])
	if err != nil {
		t.Fatal(err)
	}
	c := contracts[0]
	for source, want := range map[string]bool{string(c.Source): true, string(c.Source) + "\nBACKDOOR = 1\n": false} {
		_, parts := ledger.SplitSource([]byte(source))
		got := IsStandard(&ledger.Deploy{Name: c.Name, Version: 1, Parts: parts, Parameters: c.Parameters})
		if got != want {
			t.Errorf("a source of %d bytes: got %t, want %t", len(source), got, want)
		}
	}
}
