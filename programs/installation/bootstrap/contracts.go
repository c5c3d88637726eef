package bootstrap

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/policies/standard"
)

// genesisContracts checks that each contract compiles and needs no parameters, which validating genesis does not.
func genesisContracts(table []standard.Contract) (contracts []ledger.GenesisContract, _ error) {
	runtime := starlark.New()
	for _, c := range table {
		code, err := runtime.Load([]byte(c.Source))
		if err != nil {
			return nil, fmt.Errorf("contract %s: %w", c.Name, err)
		}
		parameters, err := contract.EncodeValue(map[string]any{})
		if err != nil {
			return nil, fmt.Errorf("parameters of contract %s: %w", c.Name, err)
		}
		if _, err := contract.DecodeFields(parameters, code.Declaration().Parameters); err != nil {
			return nil, fmt.Errorf("parameters of contract %s: %w", c.Name, err)
		}
		contracts = append(contracts, ledger.GenesisContract{
			Name:       c.Name,
			Source:     []byte(c.Source),
			Parameters: parameters,
		})
	}
	return contracts, nil
}

// IsStandard reports whether a deployment has the name, the source and the parameters of a standard contract of this
// build.
func IsStandard(d *ledger.Deploy) bool {
	return slices.ContainsFunc(standard.All(), func(c standard.Contract) bool {
		_, parts := ledger.SplitSource([]byte(c.Source))
		parameters, err := contract.EncodeValue(map[string]any{})
		return err == nil && c.Name == d.Name && slices.Equal(parts, d.Parts) && bytes.Equal(parameters, d.Parameters)
	})
}
