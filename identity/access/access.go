// Package access says which standard contracts an organisation's main service key needs, and in which of them it needs
// a role. Genesis, a new service and "quorate org key register --kind service" all set a key up from this table.
package access

import "github.com/quorate-pki/quorate/ledger"

// Role is the role that every command of an identity contract requires of the submitting key. The key's own
// organisation must have given it.
const Role = "identity"

// Standard returns the call rights and roles that suit the service key of an organisation. kinds is a set of bits such
// as ledger.RoleOperator. An operator's key may also call the contract slicing, whose roles the admins give separately.
func Standard(kinds uint64) (calls []ledger.CallRight, roles []ledger.InitialRole) {
	names := []string{"endpoints", "sealed-values"}
	if kinds&(ledger.RoleOperator|ledger.RoleRegulator) != 0 {
		names = append(names, "disclosure")
	}
	if kinds&ledger.RoleOperator != 0 {
		names = append(names, "apps", "audit", "consent", "credentials", "match", "numbers", "persons")
	}
	for _, name := range names {
		calls = append(calls, ledger.CallRight{Contract: name})
		roles = append(roles, ledger.InitialRole{Contract: name, Role: Role})
	}
	if kinds&ledger.RoleOperator != 0 {
		calls = append(calls, ledger.CallRight{Contract: "slicing"})
	}
	return calls, roles
}
