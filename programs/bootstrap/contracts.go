package bootstrap

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/disclosure"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/slicing"
	"github.com/quorate-pki/quorate/verify/login"
)

// A standardContract is a contract that a genesis file with "standard_contracts" deploys.
type standardContract struct {
	name       string
	source     string
	parameters map[string]any
}

// standardContracts returns the table of standard contracts. All of genesis must fit in ledger.MaxSubmission bytes.
//
// The test helper devnettest depends on this package. A package that provides a source here can therefore use devnettest
// only from an external test package.
func standardContracts() []standardContract {
	return []standardContract{
		{endpoints.Name, endpoints.Source, nil},
		{slicing.Name, slicing.Source, nil},
		{login.PersonsContract, person.Source, nil},
		{apps.Contract, apps.Source, nil},
		{disclosure.Contract, disclosure.Source, nil},
		{consent.Contract, consent.Source, nil},
		{credential.Contract, credential.Source, nil},
		{match.Contract, match.Source, nil},
		{numbers.Contract, numbers.Source, nil},
		{audittrail.Contract, audittrail.Source, nil},
		{sealedvalue.Contract, sealedvalue.Source, nil},
	}
}

// genesisContracts checks that each contract compiles and accepts its parameters, which validating genesis does not.
func genesisContracts(table []standardContract) (contracts []ledger.GenesisContract, _ error) {
	runtime := starlark.New()
	for _, c := range table {
		code, err := runtime.Load([]byte(c.source))
		if err != nil {
			return nil, fmt.Errorf("contract %s: %w", c.name, err)
		}
		parameters, err := contract.EncodeValue(c.parameters)
		if err == nil {
			_, err = contract.DecodeFields(parameters, code.Declaration().Parameters)
		}
		if err != nil {
			return nil, fmt.Errorf("parameters of contract %s: %w", c.name, err)
		}
		contracts = append(contracts, ledger.GenesisContract{Name: c.name, Source: []byte(c.source), Parameters: parameters})
	}
	return contracts, nil
}

// IsStandard reports whether a deployment has the name, the source and the parameters of a standard contract of this build.
func IsStandard(d *ledger.Deploy) bool {
	return slices.ContainsFunc(standardContracts(), func(c standardContract) bool {
		_, parts := ledger.SplitSource([]byte(c.source))
		parameters, err := contract.EncodeValue(c.parameters)
		return err == nil && c.name == d.Name && slices.Equal(parts, d.Parts) && bytes.Equal(parameters, d.Parameters)
	})
}
