// Package standard holds the contracts that a genesis file with "standard_contracts" deploys. It imports no other
// package of this module, so that a node does not link the services that call the contracts.
package standard

import _ "embed" // for the sources

// The Starlark sources of the standard contracts.
var (
	// Endpoints records the services and keys in organisations' DID documents.
	//go:embed endpoints.star
	Endpoints string

	// Slicing records trust anchors and the links between operators' 5G slices.
	//go:embed slicing.star
	Slicing string

	// Persons records each subscriber's home operator, status and commitment.
	//go:embed persons.star
	Persons string

	// Apps records the apps that people sign in to.
	//go:embed apps.star
	Apps string

	// Disclosure records regulators' requests for disclosure, and their approvals.
	//go:embed disclosure.star
	Disclosure string

	// Consent records the commitments of people's consents.
	//go:embed consent.star
	Consent string

	// Credentials records the status lists of subscribers' credentials.
	//go:embed credentials.star
	Credentials string

	// Match records the operators that exchange fraud warnings.
	//go:embed match.star
	Match string

	// Numbers records the holders of ranges of phone numbers.
	//go:embed numbers.star
	Numbers string

	// Audit records the anchors of operators' audit trails.
	//go:embed audit.star
	Audit string

	// SealedValues records encryption keys and the values that are sealed to them.
	//go:embed sealed-values.star
	SealedValues string
)

// A Contract is a standard contract. Genesis deploys it with the defaults of its parameters.
type Contract struct {
	Name   string // on the ledger
	Source string // in Starlark
}

// All returns the standard contracts in the order of their deployment. Together with the rest of genesis, they must fit
// in ledger.MaxSubmission bytes.
func All() []Contract {
	return []Contract{
		{"endpoints", Endpoints},
		{"slicing", Slicing},
		{"persons", Persons},
		{"apps", Apps},
		{"disclosure", Disclosure},
		{"consent", Consent},
		{"credentials", Credentials},
		{"match", Match},
		{"numbers", Numbers},
		{"audit", Audit},
		{"sealed-values", SealedValues},
	}
}
