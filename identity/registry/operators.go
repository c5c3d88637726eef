package registry

import (
	"context"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

// ActiveOperators returns the sorted short names of the operators that are neither suspended nor ended. Their
// registrations are verified. Their states and the completeness of the list are reported by a node.
func ActiveOperators(ctx context.Context, c *client.Client) (names []string, err error) {
	organisations, err := c.Organisations(ctx)
	if err != nil {
		return nil, err
	}
	for _, o := range organisations {
		if o.Roles&ledger.RoleOperator != 0 && o.State == ledger.OrgActive {
			names = append(names, o.Name)
		}
	}
	slices.Sort(names)
	return names, nil
}
